/**
 * A bulk action chooses runs by their state, which can change before its records arrive. Replay can't check that state,
 * because a run becomes READY without a record. So a record names the *phase* in which its run was found: the part of the
 * state that only records change. See `RunPhase` in proto/scheduler-records.proto.
 */
import { replayRulesOutcomes } from '../../../../model/replay-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { Flag } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

type State = Tables<'runs' | 'journals' | 'rules'>;
type Phase = taskd.RunPhase.$Properties;

export const phaseChanged = 'it has changed since it was selected';

/** Undefined for a run that has ended, and if replay would ignore the phase. */
export function phaseOf({ runs, journals, rules }: State, row: number, withEntries: boolean): Phase | undefined {
  if (rules < replayRulesOutcomes || row === 0 || !runs.isLive(row)) return undefined;
  return {
    lease: runs.lease.get(row) + 1,
    mayExecute: runs.isLeased(row) && !runs.hasFlag(row, Flag.UNBEGUN),
    entries: withEntries ? (journals.of(row)?.length ?? 0) : null,
  };
}

/** True if the record names a phase, and its run is no longer in it. */
export function hasLeftPhase(state: State, { run, phase }: taskd.RunCancel | taskd.RunHurry): boolean {
  if (phase == null || state.rules < replayRulesOutcomes) return false;
  const now = phaseOf(state, state.runs.find(run), phase.entries != null);
  if (now === undefined) return true;
  return now.lease !== phase.lease || now.mayExecute !== phase.mayExecute || now.entries !== (phase.entries ?? null);
}
