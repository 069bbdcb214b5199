import { ErrorCode, isTaskdError, Retry, TaskdError } from '../base/errors.js';
import type { Caller } from '../rpc/caller.js';
import { dataReplaced } from './data-replaced.js';
import { confirmMarks, type LogMark } from './log-mark.js';
import { outcomeIsOpen } from './send-outcome.js';

/**
 * Sends the batches of one partition in order, each only after the broker has confirmed the marks of its records. The
 * request names the start of the broker that confirmed them, so a broker that was restarted since refuses it.
 */
export class MarkGuard {
  /** Number of batches that wait for a check. */
  #waiting = 0;
  #lastCheck: Promise<unknown> = Promise.resolve();

  /** Calls either `produce` or `fail`. The error is DATA_REPLACED if one of the marks is no longer in its log. */
  send(
    caller: Caller,
    marks: readonly LogMark[],
    produce: (startId: number) => void,
    fail: (error: unknown) => void,
  ): void {
    const startId = commonStart(marks);
    if (startId !== undefined && this.#waiting === 0) {
      produce(startId);
      return;
    }
    this.#waiting++;
    this.#lastCheck = this.#lastCheck
      .then(() => confirmedStart(caller, marks))
      .then(produce, fail)
      .finally(() => this.#waiting--);
  }

  /**
   * Call this if the produce request has failed. Calls `fail` with the error for the batch. Does so synchronously if the
   * batch may be repeated, because the queue must see such answers in the order of their arrival.
   */
  refused(caller: Caller, marks: readonly LogMark[], error: unknown, fail: (error: unknown) => void): void {
    if (isTaskdError(error, ErrorCode.NOT_READY)) for (const mark of marks) mark.startId = undefined;
    if (marks.length > 0 && isTaskdError(error, ErrorCode.FORBIDDEN)) {
      // A scheduler checks rights before the broker sees the batch, and the id of an app may now belong to another app.
      confirmMarks(caller, [...new Set(marks)]).then(
        (isSame) => fail(isSame ? error : dataReplaced(error)),
        () => fail(error),
      );
    } else fail(error);
  }
}

/** The start of the broker in which all marks were confirmed, if there is one. */
function commonStart(marks: readonly LogMark[]): number | undefined {
  if (marks.length === 0) return 0;
  const { startId } = marks[0]!;
  for (const mark of marks) if (mark.startId !== startId) return undefined;
  return startId;
}

async function confirmedStart(caller: Caller, marks: readonly LogMark[]): Promise<number> {
  const distinct = [...new Set(marks)];
  for (;;) {
    const startId = commonStart(distinct);
    if (startId !== undefined) return startId;
    const unchecked = distinct.filter((mark) => mark.startId === undefined);
    try {
      if (!(await confirmMarks(caller, unchecked.length > 0 ? unchecked : distinct))) throw dataReplaced();
    } catch (error) {
      if (!isTaskdError(error) || !outcomeIsOpen(error)) throw error;
      // Only the outcome of the check is unknown. The batch was not sent.
      throw new TaskdError(ErrorCode.NOT_SENT, error.message, { retry: Retry.OTHER, cause: error });
    }
  }
}
