import { type BatchHeader, isControl } from '../batch/header.js';
import type { Caller } from '../rpc/caller.js';
import { confirmMarks, type LogMark } from './log-mark.js';

/** What a reader has seen of a partition. With it, the reader finds out whether a restarted broker has the same log. */
export class ReaderMarks {
  /** The record before the reader's position. */
  last: LogMark | undefined;
  readonly #topicId: number;
  readonly #partition: number;
  /** The reader has seen only control batches after this record. */
  #lastDelivered: LogMark | undefined;
  /** The start of the broker that sent the latest answer. */
  #startId = 0;

  constructor(topicId: number, partition: number) {
    this.#topicId = topicId;
    this.#partition = partition;
  }

  /** An answer begins. Returns false if it must be ignored, because `confirm` is needed first. */
  accepts(startId: number): boolean {
    this.#startId = startId;
    return this.last === undefined || this.last.startId === startId;
  }

  read(header: BatchHeader): void {
    this.last = this.#before(header.baseOffset + header.recordCount, header.appendTimestamp);
    if (this.#lastDelivered === undefined || !isControl(header)) this.#lastDelivered = this.last;
  }

  /** The reader is at the end of the log. It needs a mark even if it has begun there. */
  atEnd(end: number, appendMs: number): void {
    this.last ??= this.#before(end, appendMs);
    this.#lastDelivered ??= this.last;
  }

  /** Resolves with true if the log still has everything that was read. */
  confirm(broker: Caller): Promise<boolean> {
    return confirmMarks(broker, this.last === undefined ? [] : [this.last]);
  }

  /** Resolves with the end of the delivered records, if the log still has all of them. */
  async intactEnd(broker: Caller): Promise<number | undefined> {
    const mark = this.#lastDelivered;
    return mark !== undefined && (await confirmMarks(broker, [mark])) ? mark.offset + 1 : undefined;
  }

  #before(end: number, appendMs: number): LogMark {
    return { topicId: this.#topicId, partition: this.#partition, offset: end - 1, appendMs, startId: this.#startId };
  }
}
