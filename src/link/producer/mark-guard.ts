import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { Mutex } from '../../base/mutex.js';
import type { Caller } from '../../net/rpc/caller.js';
import { confirmMarks, dataReplaced, type LogMark } from '../log-mark.js';
import { mayBeStored } from '../send-outcome.js';

/**
 * Keeps a partition's batches out of a log that was restored from an older copy.
 *
 * A batch can depend on earlier records. Each of them is identified by a *mark*: its offset and append time (see
 * `log-mark.ts`). The guard holds batches back, in order, until the broker confirms that those records still exist.
 *
 * A log can be restored only while the broker is stopped, so a confirmation is valid until the broker restarts. The
 * broker picks a random `startId` at each start, and returns it with the confirmation. The produce request includes
 * this id. If the broker has restarted since, it refuses the request with NOT_READY, and the marks are checked again.
 */
export class MarkGuard {
  /** Number of batches waiting for their marks to be checked. */
  #waiting = 0;
  readonly #checking = new Mutex();

  /**
   * Calls `produce` once the marks are confirmed, and `fail` otherwise. The error is DATA_REPLACED if a marked record
   * is no longer in its log.
   */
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
    void this.#checking
      .run(() => confirmedStart(caller, marks))
      .then(produce, fail)
      .finally(() => this.#waiting--);
  }

  /**
   * Handles a failed produce request by calling `fail` with the batch's error. After FORBIDDEN, the marks are checked
   * first. After any other error, `fail` is called synchronously, because the send queue must see retriable errors in
   * the order in which they arrived.
   */
  refused(caller: Caller, marks: readonly LogMark[], error: unknown, fail: (error: unknown) => void): void {
    if (isTaskdError(error, ErrorCode.NOT_READY)) for (const mark of marks) mark.startId = undefined;
    if (marks.length > 0 && isTaskdError(error, ErrorCode.FORBIDDEN)) {
      // A client with a token sends its batches through a scheduler. After a restore, the batch's app id may belong to
      // a different app. The scheduler then returns FORBIDDEN, and the broker never sees the batch. Check the marks so
      // that this case is reported as DATA_REPLACED.
      confirmMarks(caller, [...new Set(marks)]).then(
        (isSame) => fail(isSame ? error : dataReplaced(error)),
        () => fail(error),
      );
    } else fail(error);
  }
}

/**
 * Returns the `startId` shared by all marks, or 0 if there are no marks. Returns undefined if the ids differ or a mark
 * is unchecked.
 */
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
      if (!isTaskdError(error) || !mayBeStored(error)) throw error;
      // The caller would take this error to mean that the batch might have been stored. But only the check of the marks
      // was sent, not the batch. So report NOT_SENT.
      throw new TaskdError(ErrorCode.NOT_SENT, error.message, { retry: Retry.OTHER, cause: error });
    }
  }
}
