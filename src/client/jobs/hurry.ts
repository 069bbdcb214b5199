import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { needing } from '../../link/needed-right.js';
import type { Schedulers } from '../../link/schedulers.js';
import { deadStates, finalStates, type Run } from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { ShardLog } from './shard-log.js';

/** Implements `runs.retryNow` and `runs.catchUp`. `find` looks the run up. For `phase`, see `RunHurry`. */
export async function hurry(
  how: 'retry' | 'catch-up',
  schedulers: Schedulers,
  log: ShardLog,
  id: string,
  find: (deadline: Deadline) => Promise<Run>,
  phase: taskd.RunPhase.$Properties | null = null,
): Promise<Run> {
  const { shard, run } = parseRunId(id);
  const deadline = schedulers.changeDeadline();
  const refusal = how === 'retry' ? refusalOfRetry : refusalOfCatchUp;
  const storing = schedulers.current(async () => {
    const before = await needing('submit', find(deadline));
    if (finalStates.has(before.state)) throw refusal(before, 'it has ended');
    const home = await schedulers.app(before.app, { deadline });
    const app = { ...home, shard };
    const value = taskd.RunHurry.encode({ run, catchUp: how === 'catch-up' || null, phase }).finish();
    return { app, stored: await log.append(app, taskd.RecordType.RUN_HURRY, value, deadline) };
  }, deadline);
  const { app, stored } = await schedulers.command(storing);
  try {
    await log.applied(app, `the ${how} of run ${id}`, stored, deadline);
  } catch (error) {
    throw isTaskdError(error, ErrorCode.CONFLICT) ? refusal(await find(deadline), error.message) : error;
  }
  return find(deadline).catch((error: unknown) => Promise.reject(deadline.outcomeOf(error)));
}

function refusalOfCatchUp({ id, state }: Run, why: string): TaskdError {
  const remedy = 'give the id of a run that waits for code that fits its steps';
  return new TaskdError(ErrorCode.CONFLICT, `run ${id} is ${state}, and can't catch up, because ${why}: ${remedy}`);
}

function refusalOfRetry({ id, state, waitsFor }: Run, why: string): TaskdError {
  const remedy = deadStates.includes(state)
    ? 'replay the dead letter instead'
    : finalStates.has(state)
      ? 'submit a new run instead'
      : waitsFor === ''
        ? 'wait for the end of its attempt, or cancel it'
        : `it waits for ${waitsFor}`;
  return new TaskdError(
    ErrorCode.CONFLICT,
    `run ${id} is ${state}, and has no delay to end, because ${why}: ${remedy}`,
  );
}
