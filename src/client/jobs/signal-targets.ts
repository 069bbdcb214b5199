/** Asks the scheduler about the run that a signal names: before the signal is stored, or to explain its refusal. */
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import type { Deadline } from '../../link/deadline.js';
import { entryFromHistory } from '../../link/history-search.js';
import { appFields } from '../../link/schedulers.js';
import { runOf } from '../../model/run.js';
import { formatRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { findRun, readSteps } from '../../net/wire/methods.js';
import { RunLookup, type RunSources } from './run-lookup.js';
import type { KeyedRun, SignalMessage } from './signal-message.js';

const { CONFLICT, NOT_FOUND } = ErrorCode;
/** An index beyond the end of any journal. A request for it reads nothing from the log. */
const noEntry = 2 ** 32 - 1;

/** Reads an empty page of a run's journal, which names its app. Rejects with CONFLICT if only the history has the run. @internal */
export async function headOf(sources: RunSources, id: string, deadline: Deadline): Promise<taskd.ReadStepsResponse> {
  const request = { ...new RunLookup(sources, id).fields, from: noEntry };
  try {
    return await sources.schedulers.ask(request.shard, readSteps, request, deadline);
  } catch (error) {
    const ended = isTaskdError(error, NOT_FOUND) ? await entryFromHistory(sources.brokers, id, deadline) : undefined;
    if (ended === undefined) throw error;
    const { state } = runOf(ended.run as taskd.RunView);
    throw new TaskdError(CONFLICT, `run ${id} is already ${state}: only an unfinished run takes signals`);
  }
}

/** Returns the id of the run that has the key. */
async function holderOf({ schedulers }: RunSources, target: KeyedRun, deadline: Deadline): Promise<string> {
  const app = await schedulers.app(target.app, { deadline });
  const request = { ...appFields(app), idempotencyKey: target.idempotencyKey };
  try {
    return formatRunId(app.shard, (await schedulers.ask(app.shard, findRun, request, deadline)).run);
  } catch (error) {
    throw isTaskdError(error, NOT_FOUND) ? noHolder(target, error) : error;
  }
}

function noHolder({ app, idempotencyKey }: KeyedRun, cause: unknown): TaskdError {
  const problem = `no run of the app "${app}" has the idempotency key ${shown(idempotencyKey)}`;
  return new TaskdError(NOT_FOUND, `${problem}: check the key, or submit the run first`, { cause });
}

/**
 * Returns the error for a signal that was stored without a lookup. A shard can't tell whether a run that it has
 * forgotten is still in the history, and that decides between CONFLICT and NOT_FOUND.
 * @internal
 */
export async function explained(
  sources: RunSources,
  { target, start }: SignalMessage,
  refusal: unknown,
  deadline: Deadline,
): Promise<unknown> {
  const isById = typeof target === 'string';
  if (!isById && start === undefined && isTaskdError(refusal, NOT_FOUND)) return noHolder(target, refusal);
  if (!isTaskdError(refusal, isById ? NOT_FOUND : CONFLICT) || refusal.hint === 'otherTask') return refusal;
  const id = isById ? target : await holderOf(sources, target, deadline).catch(() => undefined);
  const found = id && (await headOf(sources, id, deadline).catch((error: unknown) => error));
  if (!isTaskdError(found, NOT_FOUND, CONFLICT)) return refusal;
  return start === undefined ? found : new TaskdError(found.code, refusal.message, { cause: found });
}
