/**
 * Detects that an older copy of the broker's data folder was put back.
 *
 * Ids of apps, tokens of leases and positions of readers are offsets, and the copy gives these offsets to other records.
 * So a process keeps a mark with them: the offset and append time of a record that it has seen. If this record is still in
 * the log, all records before it are too. The folder can only be replaced while the broker is stopped, so a mark needs one
 * check for each start of the broker.
 */
import { ErrorCode, isTaskdError } from '../base/errors.js';
import { checkedMarksMax } from '../base/limits.js';
import type { Caller } from '../rpc/caller.js';
import { checkMarks } from '../wire/methods.js';

export interface LogMark {
  readonly topicId: number;
  readonly partition: number;
  readonly offset: number;
  readonly appendMs: number;
  /** The start of the broker in which the record was last found. 0: the server can't check marks. Undefined: not checked. */
  startId: number | undefined;
}

const checkMs = 3_000;

/** Resolves with false if one of the records was replaced. Otherwise updates `startId` of the marks. @internal */
export async function confirmMarks(
  caller: Pick<Caller, 'call'>,
  marks: readonly LogMark[],
  method: typeof checkMarks = checkMarks,
): Promise<boolean> {
  for (let from = 0; from < marks.length; from += checkedMarksMax) {
    const part = marks.slice(from, from + checkedMarksMax);
    let startId = 0;
    try {
      const { message } = await caller.call(method, { marks: part }, { deadlineMs: checkMs });
      if (message.replaced) return false;
      startId = message.startId;
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.UNKNOWN_METHOD)) throw error;
    }
    for (const mark of part) mark.startId = startId;
  }
  return true;
}
