/** Changes a run only if it is still as a search has found it. See `RunPhase` in proto/scheduler-records.proto. */
import { doubledMs } from '../../base/doubling.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { needing } from '../../link/needed-right.js';
import type { Run } from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { elapse } from '../../runtime/waiting.js';
import { hurry } from './hurry.js';
import type { RunSources } from './run-lookup.js';
import type { ShardLog } from './shard-log.js';

/** A shard whose replay rules have no phases returns none. The change then has no condition. @internal */
export type PhasedRun = Run & { readonly phase?: taskd.RunPhase.$Properties };

/** @internal */
export type PhasedAction = 'cancel' | 'cancel unstarted' | 'retry' | 'catch-up';

/** A worker returns a prefetched run after a second. The polls for that take about 5 s. */
const pollsMax = 14;
const pollMsMin = 20;
const pollMsMax = 500;

/** Rejects with CONFLICT if the run has left its phase, or refuses the action. `find` looks it up. @internal */
export async function changeInPhase(
  { schedulers, clock }: Pick<RunSources, 'schedulers' | 'clock'>,
  log: ShardLog,
  action: PhasedAction,
  { id, state: found, phase }: PhasedRun,
  find: (deadline: Deadline) => Promise<Run>,
): Promise<unknown> {
  if (action === 'retry' || action === 'catch-up') return hurry(action, schedulers, log, id, find, phase);
  const { shard, run } = parseRunId(id);
  const deadline = schedulers.changeDeadline();
  const onlyUnstarted = (action === 'cancel unstarted' && found === 'READY' && phase?.mayExecute) || null;
  const storing = schedulers.current(async () => {
    const { app: name } = await needing('submit', find(deadline));
    const app = { ...(await schedulers.app(name, { deadline })), shard };
    const value = taskd.RunCancel.encode({ run, phase: phase ?? null, onlyUnstarted }).finish();
    return { app, stored: await log.append(app, taskd.RecordType.RUN_CANCEL, value, deadline) };
  }, deadline);
  const { app, stored } = await schedulers.command(storing);
  await log.applied(app, `the cancellation of run ${id}`, stored, deadline);
  if (!onlyUnstarted) return undefined;
  for (let polls = 0; ; polls++) {
    await elapse(clock, doubledMs(pollMsMin, pollMsMax, polls));
    const { state } = await find(deadline);
    if (state === 'CANCELLED' || state === 'CANCELLING') return undefined;
    if (state !== 'READY' || polls === pollsMax)
      throw new TaskdError(ErrorCode.CONFLICT, `run ${id} may have started, because its worker has not returned it`);
  }
}
