/** Searches the broker's history of ended runs. */

import { ErrorCode, isTaskdError, mayRepeat } from '../base/errors.js';
import { copyOutline, type OutputOutline } from '../model/output-outline.js';
import { type Run, runOf } from '../model/run.js';
import { attached } from '../model/values/detached.js';
import { shownPayload } from '../model/values/trailer.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { readRunDetail, searchHistory } from '../net/wire/methods.js';
import type { Deadline } from './deadline.js';
import type { TopicDirectory } from './topic-directory.js';

export type Ask = Pick<TopicDirectory, 'ask'>;

/** Ends a message about steps or large values that the history lacks. @internal */
export const detailsRemedy =
  'steps and large values are removed first when the history is full, so raise --history-detail-size to keep them longer (in startServer, historyDetailSize)';

/**
 * Looks up an old run that the scheduler has already evicted. Returns undefined if the history doesn't have it, or if
 * the search fails permanently, for example because the broker has no history. Temporary errors, DATA_LOSS and
 * CANCELLED are thrown.
 * @internal
 */
export function entryFromHistory(brokers: Ask, id: string, deadline?: Deadline): Promise<taskd.EndedRun | undefined> {
  return firstEntry(brokers, { id }, deadline);
}

/** Returns the replay of a dead run without its values, if the history has it. Throws like `entryFromHistory`. @internal */
export async function replayFromHistory(
  brokers: Ask,
  { id, app = '' }: Pick<Run, 'id'> & Partial<Pick<Run, 'app'>>,
  deadline: Deadline,
): Promise<Run | undefined> {
  const entry = await firstEntry(brokers, { app, replayOf: id }, deadline);
  return entry && runOf(entry.run as taskd.RunView);
}

async function firstEntry(
  brokers: Ask,
  conditions: taskd.SearchHistoryRequest.$Properties,
  deadline?: Deadline,
): Promise<taskd.EndedRun | undefined> {
  let before: number | null = null;
  do {
    let answer: taskd.SearchHistoryResponse;
    try {
      answer = await brokers.ask(searchHistory, { ...conditions, countMax: 1, before }, deadline);
    } catch (error) {
      if (mayRepeat(error) || isTaskdError(error, ErrorCode.DATA_LOSS, ErrorCode.CANCELLED)) throw error;
      return undefined;
    }
    if (answer.runs.length > 0) return answer.runs[0] as taskd.EndedRun;
    deadline?.renew();
    before = answer.next ?? null;
  } while (before !== null);
  return undefined;
}

/** Like `entryFromHistory`, but returns the run as `wholeRun` does. @internal */
export async function runFromHistory(brokers: Ask, id: string, deadline?: Deadline): Promise<Run | undefined> {
  const entry = await entryFromHistory(brokers, id, deadline);
  return entry && wholeRun(brokers, entry, deadline);
}

/** An ended run with the place of its output, for a scheduler. @internal */
export interface PastRun extends Run {
  readonly outputLeases?: readonly taskd.OutputLease[];
  readonly outputOutline?: OutputOutline | undefined;
}

/** Like `runFromHistory`, but doesn't load large arguments and results. @internal */
export async function pastRun(brokers: Ask, id: string): Promise<PastRun | undefined> {
  const view = (await entryFromHistory(brokers, id))?.run as taskd.RunView | undefined;
  if (view === undefined) return undefined;
  const outputOutline = view.outputOutline == null ? undefined : copyOutline(view.outputOutline);
  return { ...runOf(view), outputLeases: view.outputLeases as taskd.OutputLease[], outputOutline };
}

/**
 * Returns the run of an entry with its whole arguments, result and status. If the history has only the start of the
 * first two, the run has their full size. If anything is missing, it has a `warning`.
 * @internal
 */
export async function wholeRun(
  brokers: Ask,
  entry: Pick<taskd.EndedRun, 'run' | 'argumentsBytes' | 'resultBytes'> & { readonly statusBytes?: number },
  deadline?: Deadline,
): Promise<Run> {
  const { argumentsBytes, resultBytes, statusBytes = 0 } = entry;
  const view = entry.run as taskd.RunView;
  const run = runOf(view);
  if (argumentsBytes + resultBytes + statusBytes === 0) return run;
  const piece = await readPiece(brokers, view, 0, deadline);
  if (piece === undefined) {
    const what = [argumentsBytes > 0 ? 'the arguments' : [], resultBytes > 0 ? 'the result' : []].flat().join(' and ');
    const losses = [what && `only the first 8 KiB of ${what}`, statusBytes > 0 && 'dropped the large status'];
    const warning = `the history has ${losses.filter(Boolean).join(', and has ')}: ${detailsRemedy}`;
    return { ...run, ...(argumentsBytes > 0 && { argumentsBytes }), ...(resultBytes > 0 && { resultBytes }), warning };
  }
  const whole = (field: 'arguments' | 'result' | 'status'): Uint8Array =>
    shownPayload(attached(piece[field], view.trailers?.[field]));
  return {
    ...run,
    ...(argumentsBytes > 0 && { arguments: whole('arguments') }),
    ...(resultBytes > 0 && { result: whole('result') }),
    ...(statusBytes > 0 && { encodedStatus: whole('status') }),
  };
}

/** Returns a piece of a run's details, or undefined if the history doesn't have it. @internal */
export async function readPiece(
  brokers: Ask,
  { shard, run }: Pick<taskd.RunView, 'shard' | 'run'>,
  index: number,
  deadline?: Deadline,
): Promise<taskd.RunDetail | undefined> {
  const { detail } = await brokers.ask(readRunDetail, { shard, run, index }, deadline);
  return (detail as taskd.RunDetail | null) ?? undefined;
}
