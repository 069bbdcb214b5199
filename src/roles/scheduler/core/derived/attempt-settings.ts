/** A run's `retry` and `timeoutMs` follow the current declaration of its task. The RunLeased of each attempt has the result. */

import { attemptsDefault, ladderDefaultMs } from '../../../../model/retry-defaults.js';
import { Bit, inheritable, isOwn } from '../../../../model/setting-origins.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { attemptBits, declaredSpec, encodedRetry, type RunSpec, type TakenSpec } from '../tables/runs/retry-policy.js';
import type { Tables } from '../tables/shard-state.js';
import type { TaskEntry } from '../tables/tasks/task-table.js';
import { taskOf } from './fixed-settings.js';

/** By declaration, by the run's spec, and by the bits of the removed settings. Null: nothing changes. */
const cache = new WeakMap<taskd.TaskDeclaration, WeakMap<RunSpec, (TakenSpec | null)[]>>();

/** The bits of the settings that a deploy has removed since the record at `offset`. */
export function removedBits(task: TaskEntry, offset: number): number {
  let bits = 0;
  for (let i = 0; i < task.removedAt.length && i < inheritable.length; i++)
    if (task.hasRemoved(1 << i, offset)) bits |= 1 << i;
  return bits & ~task.bits;
}

/** Returns `spec` with the task's current values, or undefined if it has them. `since` is the offset of its record. */
export function followedSpec(spec: RunSpec, task: TaskEntry, since: number): TakenSpec | undefined {
  const removed = (removedBits(task, since) | spec.outdated | spec.fromTask) & attemptBits;
  if (((task.bits | removed) & attemptBits) === 0) return undefined;
  let bySpec = cache.get(task.current!);
  if (bySpec === undefined) cache.set(task.current!, (bySpec = new WeakMap()));
  let results = bySpec.get(spec);
  if (results === undefined) bySpec.set(spec, (results = []));
  if (results[removed] === undefined) results[removed] = followed(spec, task, removed);
  return results[removed] ?? undefined;
}

function followed(spec: RunSpec, { current, bits }: TaskEntry, removed: number): TakenSpec | null {
  const origins = { inherited: spec.inherited | spec.fromTask, explicit: spec.explicit };
  const free = (bit: number, hasValue: boolean): number => (isOwn(origins, bit, hasValue) ? 0 : bit);
  const taken =
    (bits | removed) &
    (free(Bit.attemptsMax, spec.attemptsMax !== attemptsDefault) |
      free(Bit.delaysMs, spec.delaysMs !== ladderDefaultMs) |
      free(Bit.timeoutMs, spec.timeoutMs !== 0));
  const declared = declaredSpec(current!);
  const { attemptsMax } = taken & Bit.attemptsMax ? declared : spec;
  const { delaysMs } = taken & Bit.delaysMs ? declared : spec;
  const { timeoutMs } = taken & Bit.timeoutMs ? declared : spec;
  const isSame =
    attemptsMax === spec.attemptsMax && timeoutMs === spec.timeoutMs && `${delaysMs}` === `${spec.delaysMs}`;
  if (isSame) return null;
  const inherited = (origins.inherited & ~taken) | (taken & bits);
  const outdated = spec.outdated & ~attemptBits;
  const next = { ...spec, attemptsMax, delaysMs, timeoutMs, inherited, outdated, fromTask: 0 };
  return { ...next, retry: encodedRetry(next) };
}

/** The settings of a waiting run's next lease, or undefined if they are those that the run has. */
export function nextSpec(
  state: Tables<'runs' | 'queues' | 'specs' | 'tasks' | 'journals'>,
  row: number,
): TakenSpec | undefined {
  const { runs, specs, journals } = state;
  const task = taskOf(state, row);
  const next = task && followedSpec(specs.at(runs.spec.get(row)), task, runs.id.get(row));
  if (next === undefined || journals.isResumed(row)) return undefined;
  const attempt = runs.attempts.get(row) + 1;
  if (attempt <= next.attemptsMax) return next;
  // The run was promised this attempt, which is now its last.
  const last = { ...next, attemptsMax: attempt };
  return { ...last, retry: encodedRetry(last) };
}
