/**
 * The *start settings* of a task are `delayMs`, `overlap` and `debounce`. They decide when a submit executes, and whether it
 * needs a run of its own. This file says which of them a run lacks. Replay rules 38 or later.
 *
 * A caller that has the task puts them into its record, and they act at the submit. Any other submit has returned its run's
 * id by then, so it always creates a run. That gets a declared delay at once, and the rest with its RunPrepared: see
 * heirs.ts and late-starter.ts. The times count from the submit.
 *
 * A deploy that adds one of these settings doesn't concern the runs that already wait, because it could drop accepted work.
 * Only a run from before its task's first declaration takes them all later.
 */

import { hasParts } from '../../../../model/policy-rules.js';
import { Bit, mapRefusal } from '../../../../model/setting-origins.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import type { TaskEntry } from '../tables/tasks/task-table.js';

/** With these, the outcome of a submit depends on other runs. */
export const rivalryBits: number = Bit.overlap | Bit.debounce;
export const startBits: number = rivalryBits | Bit.delayMs;

/** The start settings that the run must still take. Leaves out those that contradict the run's own settings. */
export function openStartBits(
  { runs, specs, relations }: Tables<'runs' | 'specs' | 'relations'>,
  row: number,
  task: TaskEntry,
): number {
  if (!runs.hasTrait(row, Trait.TAKES_TIME | Trait.TAKES_OVERLAP)) return 0;
  const { inherited, explicit } = specs.at(runs.spec.get(row));
  let bits = task.bits & startBits & ~(inherited | explicit);
  if (!runs.hasTrait(row, Trait.TAKES_TIME)) bits &= Bit.overlap;
  if (!runs.hasTrait(row, Trait.TAKES_OVERLAP)) bits &= ~Bit.overlap;
  const own = runs.policyOf(row);
  if (own !== undefined && (own.overlap !== 0 || hasParts(own))) bits &= ~rivalryBits;
  if (own?.ordered || own?.startWithinMs) bits &= ~Bit.debounce;
  // Each call needs a child of its own.
  if (relations.callers.has(row)) bits &= skips(task) ? Bit.delayMs : ~Bit.debounce;
  return bits;
}

/** Says why the new map in `row` would go without a setting of its task, or returns ''. Its own key replaces the task's. */
export function mapProblem(
  { runs, specs }: Tables<'runs' | 'specs'>,
  row: number,
  task: TaskEntry,
  key: string,
): string {
  const bits = task.bits & ~specs.at(runs.spec.get(row)).explicit & ~(key === '' ? 0 : Bit.idempotencyKey);
  return mapRefusal(task.name, (name) => (bits & Bit[name]) !== 0);
}

export const skips = ({ current }: TaskEntry): boolean => current!.policy?.overlap === taskd.Overlap.OVERLAP_SKIP;
