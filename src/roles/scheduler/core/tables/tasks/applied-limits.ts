/**
 * The `concurrency`, `rate` and `share` that apply to a run or a job now. They are looked up, so a deploy rewrites no run.
 * The result depends only on the log.
 */
import { replayRulesCancels } from '../../../../../model/replay-rules.js';
import { Bit, isOwn, type Origins } from '../../../../../model/setting-origins.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { Job } from '../jobs/job-table.js';
import { Flag, type RunTable } from '../runs/run-table.js';
import type { TaskEntry, TaskTable } from './task-table.js';

/** 0 and null mean that there is no such limit. */
export type Limits = Readonly<Pick<taskd.RunPolicy, 'concurrency' | 'rate' | 'share'>>;

/** What the lookup uses of `ShardState`. */
export interface LimitState {
  readonly rules: number;
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly tasks: TaskTable;
  readonly specs: { at(index: number): Origins };
  readonly jobs: { at(index: number): Job };
  readonly relations: { readonly parts: { get(row: number): { readonly group: { parent: number } } | undefined } };
}

const noPolicy = new taskd.RunPolicy();
const limitBits = Bit.concurrency | Bit.rate | Bit.share;

/** True if these limits need a gate. */
export const isLimiting = ({ concurrency, rate }: Limits): boolean => concurrency > 0 || rate != null;

/** The constant settings of the task's current declaration. */
export const declaredPolicy = (task: TaskEntry | undefined): taskd.RunPolicy =>
  (task?.current?.policy as taskd.RunPolicy | null | undefined) ?? noPolicy;

/** The limits that count under the run's `limitKeyOf`. Those of `jobLimitsOf` don't replace the task's. */
export function limitsOf(state: LimitState, row: number): Limits {
  const applied = appliedLimitsOf(state, row);
  const ofJob = jobLimitsOf(state, row);
  if (ofJob === undefined) return applied;
  const { app, processor } = state.queues.of(row);
  const declared = declaredPolicy(state.tasks.find(app.id, processor));
  const { concurrency } = ofJob.concurrency > 0 ? declared : applied;
  const { rate = null } = ofJob.rate == null ? applied : declared;
  return { concurrency, rate, share: applied.share };
}

/** The own limits of the run's job, if the run has its task's key. They count only that job's runs: see job-gates.ts. */
export function jobLimitsOf(state: LimitState, row: number): Limits | undefined {
  const { runs, specs } = state;
  if (runs.job.get(row) === 0 || state.rules < replayRulesCancels) return undefined;
  const own = runs.policyOf(row) ?? noPolicy;
  if (own.key === '' || !isLimiting(own) || isOwn(specs.at(runs.spec.get(row)), Bit.key, true)) return undefined;
  const origins = specs.at(jobOf(state, row)?.spec ?? runs.spec.get(row));
  const concurrency = isOwn(origins, Bit.concurrency, true) ? own.concurrency : 0;
  const rate = isOwn(origins, Bit.rate, true) ? (own.rate ?? null) : null;
  return concurrency > 0 || rate !== null ? { concurrency, rate, share: 0 } : undefined;
}

/** The settings of the run in a row, or of the next run of a job: its own, and otherwise its task's. */
export function appliedLimitsOf(state: LimitState, of: number | Job): Limits {
  const { runs, tasks, specs } = state;
  const isRun = typeof of === 'number';
  const index = isRun ? runs.policy.get(of) : of.runPolicy;
  const own = index === 0 ? noPolicy : runs.policies.at(index);
  if (tasks.isEmpty) return own;
  const { app, processor } = isRun ? state.queues.of(of) : state.queues.at(of.queue);
  const task = tasks.find(app.id, processor);
  if (task === undefined || ((task.bits & limitBits) === 0 && task.removedAt.length === 0)) return own;
  // A limit for each key must not count all runs without a key together. A job's next run will get its key.
  const lacksKey = isRun && own.key === '' && !isLimiting(own) && task.current?.computed.includes('key') === true;
  if (lacksKey) return own;

  const declared = declaredPolicy(task);
  // A job's runs follow its limits: see job-changes.ts.
  const job = isRun ? jobOf(state, of) : of;
  const origins = specs.at(job?.spec ?? runs.spec.get(of as number));
  const since = task.removedAt.length === 0 ? 0 : (job?.version ?? inheritedAt(state, of as number));
  const { concurrency } = sourceOf(task, own, origins, since, Bit.concurrency, own.concurrency > 0);
  const { rate = null } = sourceOf(task, own, origins, since, Bit.rate, own.rate != null);
  const { share } = sourceOf(task, own, origins, since, Bit.share, own.share > 0);
  const isDeclared = concurrency === declared.concurrency && rate === declared.rate && share === declared.share;
  return isDeclared ? declared : { concurrency, rate, share };
}

/**
 * The key under which the run's limits count: its own, or else that of its task. '' if it has none, because the limits
 * are those of its job.
 */
export function limitKeyOf({ runs, queues, tasks }: LimitState, row: number): string {
  const own = runs.policyOf(row) ?? noPolicy;
  if (own.key !== '' || isLimiting(own)) return own.key;
  const { app, processor } = queues.of(row);
  return declaredPolicy(tasks.find(app.id, processor)).key || processor;
}

/** The run's policy with the limits that apply to it now. */
export function appliedPolicy(state: LimitState, row: number): taskd.RunPolicy | undefined {
  const own = state.runs.policyOf(row);
  const limits = appliedLimitsOf(state, row);
  if (limits === (own ?? noPolicy)) return own;
  const { concurrency, rate = null, share } = limits;
  return new taskd.RunPolicy({ ...own, concurrency, rate, share });
}

function sourceOf(
  task: TaskEntry,
  own: Limits,
  origins: Origins,
  since: number,
  bit: number,
  hasValue: boolean,
): Limits {
  if (isOwn(origins, bit, hasValue)) return own;
  return (task.bits & bit) !== 0 || task.hasRemoved(bit, since) ? declaredPolicy(task) : own;
}

function jobOf({ runs, jobs }: LimitState, row: number): Job | undefined {
  const job = runs.job.get(row) === 0 ? undefined : jobs.at(runs.job.get(row));
  return job?.isInForce ? job : undefined;
}

/** The offset of the record from which the run has its inherited values. 0 for a replay, whose record may be gone. */
function inheritedAt({ runs, relations }: LimitState, row: number): number {
  if (runs.hasFlag(row, Flag.IS_REPLAY)) return 0;
  return relations.parts.get(row)?.group.parent ?? runs.id.get(row);
}
