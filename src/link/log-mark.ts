/**
 * Detects that the broker's data folder was restored from an older copy.
 *
 * App ids, lease tokens and reader positions are all log offsets. After a restore, the log assigns the lost offsets
 * again, to different records. So a process that remembers offsets also keeps a *mark*: the offset and append time of a
 * record that it has seen. If that record is still in the log, so are all earlier records. The folder can only be
 * replaced while the broker is stopped, so each mark needs to be checked only once per broker start.
 */
import { ErrorCode, TaskdError } from '../base/errors.js';
import { checkedMarksMax } from '../base/limits.js';
import type { Caller } from '../net/rpc/caller.js';
import { checkMarks } from '../net/wire/methods.js';

export interface LogMark {
  readonly topicId: number;
  readonly partition: number;
  readonly offset: number;
  readonly appendMs: number;
  /**
   * The start id of the broker process that last confirmed this mark. A broker picks a random start id each time it
   * starts. A replicated broker picks one when it begins to lead, unless the last leader has handed over to it.
   * Undefined if the mark still needs checking.
   */
  startId: number | undefined;
}

/** A single mark, or one mark per log. */
export type Marks = LogMark | readonly LogMark[];

const checkMs = 3_000;

/**
 * Asks the broker whether the marked records are still in their logs. If all are, updates each mark's `startId` and
 * resolves with true. Otherwise resolves with false.
 * @internal
 */
export async function confirmMarks(
  caller: Pick<Caller, 'call'>,
  marks: readonly LogMark[],
  method: typeof checkMarks = checkMarks,
): Promise<boolean> {
  for (let from = 0; from < marks.length; from += checkedMarksMax) {
    const part = marks.slice(from, from + checkedMarksMax);
    const { message } = await caller.call(method, { marks: part }, { deadlineMs: checkMs });
    if (message.replaced) return false;
    for (const mark of part) mark.startId = message.startId;
  }
  return true;
}

/**
 * Returns the error for a stale id, such as an app id or a run id. Ids become stale when the broker's data folder is
 * replaced or restored from a backup. `Schedulers.current` handles this error by looking the app up again.
 */
export function dataReplaced(cause?: unknown): TaskdError {
  const message =
    'the broker now uses a different data folder or an older copy, where this id means something else: ' +
    'start the broker with the right folder, or look the app up again';
  return new TaskdError(ErrorCode.DATA_REPLACED, message, { cause });
}
