/**
 * Keeps a due run SCHEDULED until other runs have ended. Replay does that in every process. Whatever keeps a run must
 * later call `RunWaiting.reconsider`, and has a hold in other-runs.ts that explains the wait.
 */
import { replayRulesUndo } from '../../../../../model/replay-rules.js';
import { Flag, Trait } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';

/**
 * How a due run stays SCHEDULED. Checkpoints list a `held` run as due. For a run that is `set aside`, its debounce key or
 * its job says that.
 */
export type Keeping = 'held' | 'set aside';

/** Only a run with a policy, a job, a debounce key or cancelled children has other runs to wait for. */
export function keepDue(state: ShardState, row: number): Keeping | undefined {
  const { runs, debounces, compensations } = state;
  if ((runs.policy.get(row) | runs.job.get(row) | debounces.size) === 0 && compensations.isEmpty) return undefined;
  const isParent = runs.hasTrait(row, Trait.PARENT);
  if (state.lines.predecessor(row) !== 0 && !isParent) return 'held';
  if (debounces.predecessor(row) !== 0 && !isParent) return 'set aside';
  if (runs.hasFlag(row, Flag.PARKED)) return 'set aside';
  if (state.windDowns.hold(row)) {
    // Its delay is over, so a new owner must set no timer for it.
    runs.waitsSince.set(row, 0);
    state.gates.release(row);
    return 'held';
  }
  if (runs.compensates(row) && state.journals.hasStoppingChildren(row) && state.rules >= replayRulesUndo) return 'held';
  if (!isParent) return undefined;
  state.relations.undecided.add(row);
  return 'held';
}
