/** Searches the broker's history of ended runs. */

import { ErrorCode, isTaskdError, mayRepeat, TaskdError } from '../base/errors.js';
import { type Run, runOf } from '../model/run.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { searchHistory } from '../net/wire/methods.js';
import type { Deadline } from './deadline.js';
import type { TopicDirectory } from './topic-directory.js';

export type Ask = Pick<TopicDirectory, 'ask'>;

/** Returns one page of results. */
export async function askHistory(
  brokers: Ask,
  request: taskd.ISearchHistoryRequest,
  deadline?: Deadline,
): Promise<taskd.SearchHistoryResponse> {
  try {
    return await brokers.ask(searchHistory, request, deadline);
  } catch (error) {
    if (!isTaskdError(error, ErrorCode.UNKNOWN_METHOD)) throw error;
    const message = 'the broker runs an older release, which has no run history: update it';
    throw new TaskdError(ErrorCode.UNKNOWN_METHOD, message, { cause: error });
  }
}

/**
 * Looks up an old run that the scheduler has already evicted. Returns undefined if the history doesn't have it, or if
 * the search fails permanently, for example because the broker has no history. Temporary errors, DATA_LOSS and
 * CANCELLED are thrown.
 * @internal
 */
export async function runFromHistory(brokers: Ask, id: string, deadline?: Deadline): Promise<Run | undefined> {
  let before: number | null = null;
  do {
    let answer: taskd.SearchHistoryResponse;
    try {
      answer = await askHistory(brokers, { id, countMax: 1, before }, deadline);
    } catch (error) {
      if (mayRepeat(error) || isTaskdError(error, ErrorCode.DATA_LOSS, ErrorCode.CANCELLED)) throw error;
      return undefined;
    }
    const [found] = answer.runs;
    if (found !== undefined) {
      const { run, argumentsBytes, resultBytes } = found as taskd.EndedRun;
      const cut = { ...(argumentsBytes > 0 ? { argumentsBytes } : {}), ...(resultBytes > 0 ? { resultBytes } : {}) };
      return { ...runOf(run as taskd.RunView), ...cut };
    }
    deadline?.renew();
    before = answer.next ?? null;
  } while (before !== null);
  return undefined;
}
