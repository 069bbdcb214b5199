/**
 * Which runs a new run cancels if its job has `overlap: 'cancel-previous'`. Replay uses this, so it reads only replayed
 * state.
 *
 * Backfills and replays are *spared*: no fire cancels them. The regular runs that they hold up get the trait DELAYED,
 * and wait. The first of those runs loses the trait at the next fire. If it is still there at the fire after that, the
 * job is too slow by itself, and that fire cancels all regular runs.
 */

import { replayRulesJobChanges } from '../../../../../model/replay-rules.js';
import { delayedRunsMax, hasStarted } from '../../derived/overlap.js';
import type { Job } from '../../tables/jobs/job-table.js';
import { Flag, Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';

/** Call this before the run in `newRow` joins its job. Updates the trait DELAYED, and returns the rows to cancel, newest first. */
export function replacePrevious(
  state: Tables<'runs' | 'journals' | 'relations' | 'rules'>,
  job: Job,
  newRow: number,
): number[] {
  const { runs } = state;
  const rows = job.liveRuns().map((id) => runs.find(id));
  if (state.rules < replayRulesJobChanges) return rows.filter((row) => !runs.hasTrait(row, Trait.BACKFILL));
  const isSpared = (row: number): boolean => runs.hasTrait(row, Trait.BACKFILL) || runs.hasFlag(row, Flag.IS_REPLAY);
  const isActive = (row: number): boolean => runs.hasFlag(row, Flag.OCCUPIES);
  const isExecuting = (row: number): boolean =>
    state.journals.isUnderway(row) || (runs.hasTrait(row, Trait.PARENT) && hasStarted(state, row));
  const spared = rows.filter(isSpared);
  const regular = rows.filter((row) => !isSpared(row));
  const active = regular.filter(isActive);
  const first = active.find(isExecuting) ?? active.at(-1);

  let kept: number[] = [];
  if (spared.some(isExecuting) && !active.some(isExecuting)) {
    kept = active.slice(0, delayedRunsMax);
    for (const row of kept) runs.setTrait(row, Trait.DELAYED);
  } else if (first !== undefined && runs.hasTrait(first, Trait.DELAYED)) {
    kept = active.slice(0, delayedRunsMax);
    runs.clearTrait(first, Trait.DELAYED);
  }
  runs.setTrait(newRow, Trait.DELAYED, kept.length > 0 || spared.some((row) => isExecuting(row) || isActive(row)));
  const keptRows = new Set(kept);
  return regular.filter((row) => !keptRows.has(row));
}
