/**
 * The *fixed settings* of a task are those that a run gets once, before it begins. This file says which of them a run
 * lacks, and how they combine with the run's own. Replay rules 28 or later, because no task is declared before.
 *
 * start-settings.ts has the rules for `delayMs`, `overlap` and `debounce`.
 */

import { byName, type LabelList, mergedLabels } from '../../../../model/labels.js';
import { type Computable, isLackLabel } from '../../../../model/lack-labels.js';
import { hasParts } from '../../../../model/policy-rules.js';
import { replayRulesCancels, replayRulesDefaults } from '../../../../model/replay-rules.js';
import { catalogue, isSet } from '../../../../model/setting-catalogue.js';
import { Bit, isOwn } from '../../../../model/setting-origins.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { RunSpec } from '../tables/runs/retry-policy.js';
import { Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import type { TaskEntry } from '../tables/tasks/task-table.js';
import { openStartBits, startBits } from './start-settings.js';

/** The fixed settings in `RunPolicy` that have one value, and one origin. */
// biome-ignore format: a list
export const singleNames = [
  'key', 'ordered', 'strategy', 'tags', 'worker', 'workerZone', 'parts', 'broadcast', 'summary', 'allowFailures',
  'finishWithinMs',
] as const;
export const policyBits: number = singleNames.reduce((bits, name) => bits | Bit[name], Bit.uses);
export const fixedBits: number = policyBits | Bit.priority | Bit.labels;
export const computableBits: number = Bit.key | Bit.labels | Bit.uses;
export const partsBits: number = Bit.parts | Bit.broadcast | Bit.summary | Bit.allowFailures;
/** These can keep a run from executing. Only a run with `Trait.FOLLOWS_TASK` lacks them. */
const submitBits = Bit.idempotencyKey | Bit.startWithinMs;
export const noPolicy: taskd.RunPolicy = new taskd.RunPolicy();

export type Computed = Pick<taskd.RunPrepared, 'key' | 'labels' | 'uses'>;
export const noComputed: Computed = { key: '', labels: [], uses: [] };
export type FixedState = Tables<'runs' | 'queues' | 'specs' | 'tasks' | 'journals' | 'relations' | 'rules'>;

/** The bits of the fixed settings that are functions in this declaration. */
export function computedBits(declaration: taskd.TaskDeclaration | undefined): number {
  const has = (name: Computable): number => (declaration?.computed.includes(name) ? Bit[name] : 0);
  return has('key') | has('labels') | has('uses') | has('idempotencyKey') | has('debounce');
}

/** Undefined unless the run's processor has a current declaration. */
export function taskOf({ tasks, queues }: Tables<'tasks' | 'queues'>, row: number): TaskEntry | undefined {
  if (tasks.isEmpty) return undefined;
  const { app, processor } = queues.of(row);
  const task = tasks.find(app.id, processor);
  return task?.current === undefined ? undefined : task;
}

/** The bits of the fixed settings that a run must still take from its task. Once it has begun, only a key. */
export function lackedBits(state: FixedState, row: number, task: TaskEntry | undefined = taskOf(state, row)): number {
  const bits = task === undefined ? 0 : offeredBits(state, row, task);
  if (bits !== Bit.key || state.runs.policyOf(row)?.key) return bits;
  // Its limits count under the task's name anyway. So a deploy that adds one needs no record for each waiting run.
  const { key, share, overlap, strategy } = task!.current!.policy ?? noPolicy;
  return key === task!.name && !share && !overlap && !strategy && !needsKey(state.runs.policyOf(row) ?? noPolicy)
    ? 0
    : bits;
}

/** `lackedBits`, with those that are not worth a record of their own. */
export function offeredBits(state: FixedState, row: number, task: TaskEntry): number {
  const { runs, specs } = state;
  const spec = specs.at(runs.spec.get(row));
  let bits = unsettledBits(spec, task);
  if (task.bits & submitBits && runs.hasTrait(row, Trait.FOLLOWS_TASK)) bits |= openSubmitBits(state, row, task);
  if (task.bits & startBits) bits |= openStartBits(state, row, task);
  // A limit for each key can't hold for a retry without its key.
  if (bits !== 0 && hasBegun(state, row))
    bits &= isBetweenAttempts(state, row) && !runs.policyOf(row)?.key ? Bit.key : 0;
  return bits === 0 ? 0 : withoutOwn(state, task, bits, spec, runs.priority.get(row), runs.policyOf(row));
}

/** Those of the task's idempotency key and deadline to start that the run doesn't have yet. A summary gets neither. */
export function openSubmitBits({ runs, specs, relations, rules }: FixedState, row: number, task: TaskEntry): number {
  const { inherited, explicit } = specs.at(runs.spec.get(row));
  let bits = task.bits & submitBits & ~(inherited | explicit);
  if (bits === 0 || rules < replayRulesDefaults || relations.groups.has(row)) return 0;
  const { startWithinMs, overlap } = runs.policyOf(row) ?? noPolicy;
  if (startWithinMs > 0) bits &= ~Bit.startWithinMs;
  // The submit has already cancelled the run whose duplicate it would be.
  const hasReplaced = overlap === taskd.Overlap.OVERLAP_CANCEL_PREVIOUS;
  return hasReplaced || relations.keys.get(row) !== undefined ? bits & ~Bit.idempotencyKey : bits;
}

/** The fixed settings of the task that a run or job with this spec hasn't taken. Some may have values of its own. */
export function unsettledBits({ inherited, explicit, outdated }: RunSpec, task: TaskEntry): number {
  return ((task.bits & ~inherited) | outdated) & fixedBits & ~explicit;
}

export function withoutOwn(
  { rules }: Tables<'rules'>,
  task: TaskEntry,
  bits: number,
  spec: RunSpec,
  priority: number,
  policy: taskd.RunPolicy | undefined,
): number {
  if (isOwn(spec, Bit.priority, priority !== 0)) bits &= ~Bit.priority;
  if (policy === undefined) return bits;
  for (const name of singleNames) if (isOwn(spec, Bit[name], isSet(policy[name]))) bits &= ~Bit[name];
  return bits & Bit.key && countsInJob(task, spec, policy, rules) ? bits & ~Bit.key : bits;
}

/**
 * Before replay rules 38, a run has one gate. So a job with limits of its own and no key goes without its task's key, unless
 * an order or a choice of worker needs it.
 */
function countsInJob({ current }: TaskEntry, { inherited }: RunSpec, own: taskd.RunPolicy, rules: number): boolean {
  if (rules >= replayRulesCancels || own.key !== '' || inherited & Bit.key) return false;
  const { ordered, strategy } = current!.policy ?? noPolicy;
  if (ordered || strategy === 'consistent-hash') return false;
  return (own.concurrency > 0 && !(inherited & Bit.concurrency)) || (own.rate != null && !(inherited & Bit.rate));
}

function isBetweenAttempts({ runs, journals }: FixedState, row: number): boolean {
  return runs.isWaiting(row) && !runs.compensates(row) && !runs.hasTrait(row, Trait.PARENT) && !journals.isResumed(row);
}

/** A parent with parts has begun, but its summary begins anew. */
export function hasBegun({ runs, journals, relations }: FixedState, row: number): boolean {
  if (!runs.isWaiting(row) || runs.lease.get(row) >= 0 || runs.attempts.get(row) + runs.lost.get(row) > 0) return true;
  if (runs.compensates(row) || journals.isResumed(row)) return true;
  return runs.hasTrait(row, Trait.PARENT) && relations.groups.has(row);
}

/** Returns `own` with the task's values for `bits`. Leaves out those that contradict the run's own. */
export function fixedPolicy(
  own: taskd.RunPolicy,
  spec: RunSpec,
  { name: taskName, policy }: taskd.TaskDeclaration,
  computed: Computed,
  bits: number,
): taskd.RunPolicy {
  const declared = (policy ?? noPolicy) as taskd.RunPolicy;
  const merged = new taskd.RunPolicy(own);
  for (const name of singleNames) if (bits & Bit[name]) Reflect.set(merged, name, declared[name]);
  if (bits & Bit.startWithinMs) merged.startWithinMs = declared.startWithinMs;
  if (bits & Bit.overlap) merged.overlap = declared.overlap;
  if (bits & Bit.key) merged.key ||= computed.key;
  if (bits & Bit.uses)
    merged.uses = joined(catalogue.uses.max!, ownUsesIn(own.uses, spec), declared.uses, computed.uses);
  // The run's own choice of worker, and its own parts, win.
  if (bits & Bit.broadcast && (merged.parts > 0 || merged.worker !== '' || merged.strategy !== ''))
    merged.broadcast = false;
  if (merged.broadcast) Object.assign(merged, { parts: 0, worker: '', strategy: '' });
  if (bits & partsBits && (merged.overlap !== 0 || (merged.ordered && !(bits & Bit.ordered))))
    Object.assign(merged, { parts: 0, broadcast: false });
  if (!hasParts(merged)) merged.summary = '';
  if (merged.summary === '') merged.allowFailures = false;
  const isParallel = own.concurrency > 1 && isOwn(spec, Bit.concurrency, true);
  if (isParallel || (hasParts(merged) && !merged.map)) merged.ordered = false;
  // The function for the key may have returned none.
  if (
    merged.key === '' &&
    (merged.ordered || bits & Bit.overlap || (bits & Bit.key && (needsKey(merged) || needsKey(declared))))
  )
    merged.key = taskName;
  return merged;
}

const needsKey = ({ concurrency, rate, share, overlap, strategy }: taskd.RunPolicy): boolean =>
  concurrency + share + overlap > 0 || rate != null || strategy === 'consistent-hash';

/** The budgets that the run's caller has set. */
export function ownUsesIn(uses: taskd.Use.$Properties[], { inherited, ownUses }: RunSpec): taskd.Use.$Properties[] {
  return inherited & Bit.uses ? named(uses, ownUses) : uses;
}

/** The budgets that the replay of this run keeps. With other arguments, a worker computes those of the task again. */
export function usesOfReplay(
  state: Tables<'runs' | 'queues' | 'specs' | 'tasks'>,
  row: number,
  hasOtherArguments: boolean,
): taskd.Use.$Properties[] {
  const { runs, specs } = state;
  const { uses } = runs.policyOf(row) ?? noPolicy;
  const isComputed = hasOtherArguments && (computedBits(taskOf(state, row)?.current) & Bit.uses) !== 0;
  return isComputed ? ownUsesIn(uses, specs.at(runs.spec.get(row))) : uses;
}

/** The labels that the run's caller has set. */
export function ownLabelsIn(labels: LabelList, { inherited, ownLabels, passedLabels }: RunSpec): LabelList {
  if (inherited & Bit.labels) return named(labels, ownLabels);
  return labels.filter((label) => !passedLabels.includes(label.name!) && !isLackLabel(label));
}

/**
 * Returns the run's `labels` with those of the task in the place of any that it has from a task. Its lack labels stay.
 */
export function fixedLabels(labels: LabelList, spec: RunSpec, ofTask: LabelList): LabelList {
  const passed = named(labels, spec.passedLabels).filter((label) => !isLackLabel(label));
  return mergedLabels(
    joined(catalogue.labels.max!, ownLabelsIn(labels, spec), ofTask, passed),
    labels.filter(isLackLabel),
  );
}

interface Named {
  readonly name?: string | null;
}

export const namesOf = (list: readonly Named[]): string[] => list.map(({ name }) => name!);

export function named<T extends Named>(list: readonly T[], names: readonly string[]): T[] {
  return list.filter(({ name }) => names.includes(name!));
}

/** Takes the entries of the lists in their order, each name once, until it has `max`. Returns them sorted. */
export function joined<T extends Named>(max: number, ...lists: (readonly T[])[]): T[] {
  const all: T[] = [];
  for (const list of lists)
    for (const entry of list) if (all.length < max && !all.some(({ name }) => name === entry.name)) all.push(entry);
  return all.sort(byName);
}
