/**
 * The *heir* of a run that lacks its task's `debounce` or `overlap: 'skip'` is the run that does its work instead. The owner
 * names the heir in the RunPrepared, and replay checks it. See start-settings.ts.
 */

import { Bit } from '../../../../model/setting-origins.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { scopeOf } from '../tables/relations/debounces.js';
import { Flag, Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import type { TaskEntry } from '../tables/tasks/task-table.js';
import { isCancelled } from './rivals.js';
import { skips } from './start-settings.js';

type State = Tables<'runs' | 'queues' | 'journals' | 'relations' | 'debounces' | 'lines' | 'scheduledRivals'>;

/** What workers have computed. */
export type Keys = Partial<Pick<taskd.RunPrepared, 'key' | 'debounce'>>;

/** Returns the id of the heir, if the run has one. `bits` are the settings that it lacks. */
export function heirOf(state: State, row: number, task: TaskEntry, bits: number, keys: Keys): number | undefined {
  let heir = 0;
  if (bits & Bit.debounce) heir = debouncedHeir(state, row, debounceScope(task, keys));
  else if (bits & Bit.overlap && skips(task) && !state.runs.hasFlag(row, Flag.IS_REPLAY)) {
    const key = bits & Bit.key ? task.current!.policy!.key || keys.key : state.runs.policyOf(row)?.key;
    heir = skippingHeir(state, row, task, key || task.name);
  }
  return heir === 0 ? undefined : state.runs.id.get(heir);
}

/** Undefined if the run has no debounce key, because only workers that can't compute it accept its arguments. */
export function debounceScope({ appId, name, current }: TaskEntry, keys: Keys): string | undefined {
  const key = current!.debounce!.key || keys.debounce;
  return key ? scopeOf(appId, name, key) : undefined;
}

/** True if the debounced run `other` has the arguments of a submit that came after that of the run in `row`. */
export function hasNewerArguments(
  { runs, journals }: Tables<'runs' | 'journals'>,
  other: number,
  row: number,
): boolean {
  // The arguments of a restart are not those of a submit.
  return (journals.facts.restarts(other) > 0 ? runs.id.get(other) : runs.argumentsAt(other)) > runs.id.get(row);
}

/** True if `other` was submitted after the run in `row`, and would have acted on it with `overlap` if that had had its key. */
export function isLaterRival({ runs }: Tables<'runs'>, other: number, row: number, overlap: taskd.Overlap): boolean {
  if (runs.id.get(other) < runs.id.get(row) || runs.hasFlag(other, Flag.IS_REPLAY)) return false;
  const own = runs.policyOf(other)!.overlap;
  return own === overlap || (own === 0 && runs.hasTrait(other, Trait.TAKES_OVERLAP));
}

function debouncedHeir(state: State, row: number, scope: string | undefined): number {
  const newest = scope === undefined ? 0 : state.debounces.newest(scope);
  return newest !== 0 && (state.debounces.isOpen(newest) || hasNewerArguments(state, newest, row)) ? newest : 0;
}

function skippingHeir(state: State, row: number, { appId, name }: TaskEntry, key: string): number {
  const { runs, queues, lines, scheduledRivals } = state;
  // If the run has its key already, the later runs of its line find it themselves.
  const before = runs.policyOf(row)?.key === key ? row : 0;
  for (const rival of lines.rivals(queues.app(appId), name, key, before)) {
    const counts = runs.id.get(rival) < runs.id.get(row) || isLaterRival(state, rival, row, taskd.Overlap.OVERLAP_SKIP);
    if (counts && !isCancelled(state, rival)) return rival;
  }
  return scheduledRivals.scheduled(appId, name, key).find((rival) => !isCancelled(state, rival)) ?? 0;
}
