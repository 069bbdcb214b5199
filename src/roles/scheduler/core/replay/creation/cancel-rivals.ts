/** Applies `overlap: 'cancel-previous'` to the rivals of a run. See rivals.ts. */
import { replayRulesBudgets } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { isLaterRival } from '../../derived/heirs.js';
import { isCancelled } from '../../derived/rivals.js';
import { Flag, Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { RunMachine } from '../runs/run-machine.js';

const { Overlap } = taskd;

/** Call this when a submitted run has begun to wait. With 'cancel-previous', cancels its earlier rivals. */
export function cancelRivals(
  state: Tables<'runs' | 'queues' | 'lines' | 'scheduledRivals' | 'relations' | 'rules'>,
  machine: RunMachine,
  row: number,
  appendMs: number,
): void {
  const { runs, queues, lines } = state;
  const policy = runs.policyOf(row);
  if (policy?.overlap !== Overlap.OVERLAP_CANCEL_PREVIOUS || state.rules < replayRulesBudgets) return;
  const { app, processor } = queues.of(row);
  const [, ...earlier] = lines.rivals(app, processor, policy.key);
  cancelAll(state, machine, [...earlier, ...state.scheduledRivals.before(row)], runs.id.get(row), appendMs);
}

/**
 * Like `cancelRivals`, for a run that has got 'cancel-previous' from the RunPrepared at `offset`. If a later run has
 * missed it for lack of its key, cancels the run itself instead, and returns false.
 */
export function cancelRivalsLate(
  state: Tables<'runs' | 'queues' | 'lines' | 'scheduledRivals' | 'relations'>,
  machine: RunMachine,
  row: number,
  offset: number,
  appendMs: number,
): boolean {
  const { runs, queues, lines, scheduledRivals } = state;
  const { app, processor } = queues.of(row);
  const ahead = [...lines.rivals(app, processor, runs.policyOf(row)!.key, row)];
  const isReplaced = ahead.some((each) => isLaterRival(state, each, row, Overlap.OVERLAP_CANCEL_PREVIOUS));
  const earlier = [...ahead, ...scheduledRivals.before(row)].filter((each) => runs.id.get(each) < runs.id.get(row));
  cancelAll(state, machine, isReplaced ? [row] : earlier, offset, appendMs);
  return !isReplaced;
}

/**
 * Call this when a job's run has its key, by the record at `offset`. With 'cancel-previous', cancels the runs that were
 * submitted before it. As among the job's own runs, a replay neither cancels nor is cancelled.
 */
export function cancelSubmittedRivals(
  state: Tables<'runs' | 'jobs' | 'relations' | 'scheduledRivals'>,
  machine: RunMachine,
  row: number,
  offset: number,
  appendMs: number,
): void {
  const { runs, jobs, scheduledRivals } = state;
  const isRegular = (each: number): boolean => !runs.hasFlag(each, Flag.IS_REPLAY);
  if (jobs.at(runs.job.get(row)).policy.overlap !== Overlap.OVERLAP_CANCEL_PREVIOUS || !isRegular(row)) return;
  const rivals = [...scheduledRivals.before(row)].filter(
    (each) => isRegular(each) && runs.id.get(each) < runs.id.get(row),
  );
  cancelAll(state, machine, rivals, offset, appendMs);
}

function cancelAll(
  state: Tables<'runs' | 'relations'>,
  machine: RunMachine,
  rivals: readonly number[],
  offset: number,
  appendMs: number,
): void {
  const { runs } = state;
  // Ids, because one cancel can end and evict several runs.
  for (const run of rivals.map((each) => runs.id.get(each))) {
    const rival = runs.find(run);
    if (rival === 0 || !runs.isLive(rival) || isCancelled(state, rival)) continue;
    // In a checkpoint, this trait shares its bit with one that only the runs of jobs have.
    if (runs.job.get(rival) === 0) runs.setTrait(rival, Trait.OVERLAPPED);
    machine.stops.cancelled(run, offset, appendMs);
  }
}
