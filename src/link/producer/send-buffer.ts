/**
 * Limits the memory of a producer. A *call* is one request to send records. The buffer admits calls while there is
 * room, and queues the rest. A call is *over* once all its records are stored or have failed. `whenOver` reports when
 * all calls made so far are over, which the producer needs for its `flush`. The buffer does no I/O and has no clock:
 * the caller passes in the time.
 *
 * ```
 *  arrive ──room, and no call waits──▶ admitted ──leave──▶ over
 *     │                                   ▲
 *     ├──too many bytes wait──▶ refused with BUSY
 *     └──▶ waiting ──room─────────────────┘
 *             └──timeout or close──▶ refused
 * ```
 *
 * At most `bytesMax` bytes are admitted, and at most `waitingBytesMax` are queued. So a program that never awaits its
 * sends gets BUSY instead of running out of memory. A single call can exceed these limits: an empty buffer admits a
 * call of any size, and an empty queue accepts a call of any size.
 */
import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import type { BatchClass } from '../../storage/batch/header.js';
import type { NewRecord } from '../../storage/batch/record.js';
import type { Marks } from '../log-mark.js';

/** The calls that arrived between one flush (`whenOver`) and the next. */
interface FlushGroup {
  /** Number of these calls that are still pending. */
  left: number;
  /** Callbacks to run once all calls in this group and in earlier groups have succeeded or failed. */
  readonly over: (() => void)[];
}

/** Where and when one record was stored, or why it has failed. */
export type RecordOutcome =
  { readonly offset: number; readonly appendTimestampMs: number; readonly run?: number | undefined } | TaskdError;

/** Maximum number of waiting calls. */
const waitingMax = 65_536;
/** Maximum number of bytes in waiting calls. */
const waitingBytesMax = 64 * 1024 * 1024;

/**
 * The records of one call to a producer. They may be spread over several batches.
 *
 * This class uses `private` instead of `#` members, because every call allocates an instance and V8 is slower to create
 * objects with `#` members.
 */
export class BufferedCall {
  readonly topicId: number;
  readonly partition: number;
  readonly batchClass: BatchClass;
  readonly bytes: number;
  /** When the call was made. */
  readonly sinceMs: number;
  /**
   * Identifies the earlier records that this call depends on (see `log-mark.ts`). If one of them is gone, for example
   * because its log was restored from a backup, the call's records must not be stored.
   */
  readonly mark: Marks | undefined;
  /**
   * The group of calls to which this call belongs. A flush waits for all calls of a group. `SendBuffer` sets this field
   * while the call is pending.
   */
  group: FlushGroup | undefined;
  /** Emptied once the records are in batches. */
  records: readonly NewRecord[];
  /** Offset of each record, by its index in the call. */
  readonly offsets: number[];
  /** The latest append time of these records. */
  appendTimestampMs = 0;
  /** See `ProduceResponse.deleted_targets`. Undefined if there are none. */
  deletedTargets: readonly number[] | undefined;
  /** If set, gets `ProduceResponse.runs`, by the record's index in the call. Undefined stands for 0. */
  runs: (number | undefined)[] | undefined;
  error: TaskdError | undefined;
  /** If set, gets the outcome of each record, by its index in the call. A refused call leaves it empty. */
  outcomes: RecordOutcome[] | undefined;
  private left: number;
  private isStored = false;
  private readonly done: (call: BufferedCall) => void;

  /**
   * `done` is called once, when every record has been stored or has failed. It should read `offsets` only if `error` is
   * undefined.
   */
  constructor(
    topicId: number,
    partition: number,
    records: readonly NewRecord[],
    batchClass: BatchClass,
    bytes: number,
    sinceMs: number,
    done: (call: BufferedCall) => void,
    mark?: Marks,
  ) {
    this.topicId = topicId;
    this.partition = partition;
    this.batchClass = batchClass;
    this.bytes = bytes;
    this.sinceMs = sinceMs;
    this.records = records;
    this.offsets = records.length === 1 ? [0] : new Array<number>(records.length).fill(0);
    this.left = records.length;
    this.done = done;
    this.mark = mark;
  }

  /** Fails a call that never got room in the `SendBuffer`. */
  refuse(error: TaskdError): void {
    this.error = error;
    this.done(this);
  }

  /**
   * Marks `count` records, starting at index `from`, as stored at consecutive offsets from `baseOffset`. If the call
   * was spread over several batches, their acknowledgements can arrive in any order. Returns true if every record of
   * the call has now been stored or has failed.
   */
  stored(from: number, count: number, baseOffset: number, appendTimestampMs: number): boolean {
    for (let i = 0; i < count; i++) this.offsets[from + i] = baseOffset + i;
    if (this.outcomes !== undefined) {
      for (let i = 0; i < count; i++) {
        this.outcomes[from + i] = { offset: baseOffset + i, appendTimestampMs, run: this.runs?.[from + i] };
      }
    }
    this.appendTimestampMs = Math.max(this.appendTimestampMs, appendTimestampMs);
    this.isStored = true;
    return this.settle(count);
  }

  /** Like `stored`, for records that have failed. */
  failed(from: number, count: number, error: TaskdError): boolean {
    if (this.outcomes !== undefined) for (let i = 0; i < count; i++) this.outcomes[from + i] = error;
    this.error ??= error;
    return this.settle(count);
  }

  private settle(count: number): boolean {
    this.left -= count;
    if (this.left > 0) return false;
    if (this.error !== undefined && this.isStored && this.error.code !== ErrorCode.OUTCOME_UNKNOWN) {
      const message = `some of the records were stored, others were not: ${this.error.message}`;
      this.error = new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { cause: this.error });
    }
    this.done(this);
    return true;
  }
}

export class SendBuffer {
  readonly #bytesMax: number;
  readonly #waitingBytesMax: number;
  readonly #admitted: (call: BufferedCall) => void;
  #bytes = 0;
  #waitingBytes = 0;
  #waiting: BufferedCall[] = [];
  /** The flush groups, oldest first. New calls join the last group. */
  #groups: FlushGroup[] = [{ left: 0, over: [] }];
  #roomWaiters: (() => void)[] = [];

  /** The callback `admitted` runs each time the buffer admits a call. */
  constructor(bytesMax: number, admitted: (call: BufferedCall) => void, bytesWaitingMax: number = waitingBytesMax) {
    this.#bytesMax = bytesMax;
    this.#admitted = admitted;
    this.#waitingBytesMax = bytesWaitingMax;
  }

  /** Bytes of the admitted calls. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Bytes of the waiting calls. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** Admits the call, or queues it behind the other waiting calls. Throws BUSY if too much is waiting already. */
  arrive(call: BufferedCall): void {
    const isIn = this.#waiting.length === 0 && this.#hasRoom(call.bytes);
    if (!isIn && this.#waiting.length > 0) {
      if (this.#waiting.length >= waitingMax || this.#waitingBytes + call.bytes > this.#waitingBytesMax) {
        throw busy(this.#waiting.length, this.#waitingBytes);
      }
    }
    call.group = this.#groups[this.#groups.length - 1]!;
    call.group.left++;
    if (isIn) this.#admit(call);
    else {
      this.#waiting.push(call);
      this.#waitingBytes += call.bytes;
    }
  }

  /**
   * Frees the space of an admitted call. Use it once per call, after every record of that call is stored or has failed.
   */
  leave(call: BufferedCall): void {
    this.#bytes -= call.bytes;
    let admitted = 0;
    while (admitted < this.#waiting.length && this.#hasRoom(this.#waiting[admitted]!.bytes)) {
      const next = this.#waiting[admitted++]!;
      this.#waitingBytes -= next.bytes;
      this.#admit(next);
    }
    if (admitted > 0) this.#waiting = this.#waiting.slice(admitted);
    this.#depart(call);
    this.#notifyRoom();
  }

  /** Refuses the waiting calls that were made at `beforeMs` or earlier. */
  expire(beforeMs: number, error: () => TaskdError): void {
    while (this.#waiting.length > 0 && this.#waiting[0]!.sinceMs <= beforeMs) this.#refuse(error());
  }

  /** Refuses all waiting calls, and calls the callbacks of `whenRoom`. */
  close(error: TaskdError): void {
    while (this.#waiting.length > 0) this.#refuse(error);
    for (const callback of this.#roomWaiters.splice(0)) callback();
  }

  /** Runs the callback once every call made so far has succeeded or failed. The callback may run synchronously. */
  whenOver(over: () => void): void {
    const last = this.#groups[this.#groups.length - 1]!;
    if (this.#groups.length === 1 && last.left === 0) over();
    else {
      last.over.push(over);
      this.#groups.push({ left: 0, over: [] });
      this.#endGroups();
    }
  }

  /** Runs `callback` once the buffer is not full and no call is waiting. The callback might run synchronously. */
  whenRoom(callback: () => void): void {
    this.#roomWaiters.push(callback);
    this.#notifyRoom();
  }

  /** An empty buffer admits a call of any size. */
  #hasRoom(bytes: number): boolean {
    return this.#bytes === 0 || this.#bytes + bytes <= this.#bytesMax;
  }

  #admit(call: BufferedCall): void {
    this.#bytes += call.bytes;
    this.#admitted(call);
  }

  #refuse(error: TaskdError): void {
    const call = this.#waiting.shift()!;
    this.#waitingBytes -= call.bytes;
    call.refuse(error);
    this.#depart(call);
  }

  #depart(call: BufferedCall): void {
    const { group } = call;
    call.group = undefined;
    if (group === undefined) return;
    group.left--;
    if (group.left === 0) this.#endGroups();
  }

  #endGroups(): void {
    while (this.#groups.length > 1 && this.#groups[0]!.left === 0)
      for (const callback of this.#groups.shift()!.over) callback();
  }

  #notifyRoom(): void {
    if (this.#roomWaiters.length === 0 || this.#waiting.length > 0 || this.#bytes >= this.#bytesMax) return;
    for (const callback of this.#roomWaiters.splice(0)) callback();
  }
}

function busy(calls: number, bytes: number): TaskdError {
  const message =
    `${calls} calls with ${bytes} bytes are waiting for buffer space (limits: ${waitingMax} calls, ${waitingBytesMax} bytes): ` +
    'await those calls or room() before sending more';
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 100 });
}
