import type { StoredRecord } from '../../batch/record.js';

/** A delayed record in the last level. */
export interface Pending {
  readonly offset: number;
  readonly origin: number;
  readonly dueMs: number;
  readonly target: FireTarget;
  readonly timestampMs: number;
  readonly bytes: number;
  /** Undefined if there was no memory for the record. It is then read from the log again when it is delivered. */
  record: StoredRecord | undefined;
  /** True once the record was fired or cancelled. */
  isOver: boolean;
}

/** A Fire (a logged decision to deliver some due records) that is committed, but has no `FireDone` record yet. */
export interface OpenFire {
  readonly offset: number;
  /** In the order of their due times. */
  readonly records: Pending[];
  /** The log must be kept from this offset on until the Fire is done. */
  readonly low: number;
  readonly target: FireTarget;
  /** True when its batch is committed in the target. */
  isProduced: boolean;
  /** True while its records are being read or produced, or while a Fire that replaces it is being appended. */
  isBusy: boolean;
}

const fireRecordsMax = 8_192;
const fireBytesMax = 1024 * 1024;

/**
 * The Fires for one target partition. At most one is in flight, from when it is appended until its batch is committed
 * in the target. Records that become due meanwhile wait in `ready` for the next Fire.
 */
export class FireTarget {
  readonly topicId: number;
  readonly partition: number;
  pending = 0;
  isAppended = false;
  /** Committed Fires that are not done, in the order of their offsets. */
  open: OpenFire[] = [];
  /** The highest `upTo` of the `FireDone` records in the log. -1 if there are none. */
  loggedUpTo = -1;
  #ready: Pending[] = [];
  #isSorted = true;

  constructor(topicId: number, partition: number) {
    this.topicId = topicId;
    this.partition = partition;
  }

  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  get isIdle(): boolean {
    return this.pending === 0 && !this.isAppended && this.open.length === 0;
  }

  /** The next Fire to produce. */
  get current(): OpenFire | undefined {
    return this.open.find(({ isProduced }) => !isProduced);
  }

  /** The `upTo` for the next `FireDone`: all Fires up to this offset are delivered. Undefined if already logged. */
  get doneUpTo(): number | undefined {
    let upTo = this.loggedUpTo;
    for (const { isProduced, offset } of this.open) {
      if (!isProduced) break;
      upTo = offset;
    }
    return upTo > this.loggedUpTo ? upTo : undefined;
  }

  /** Adds a record that has become due, or whose Fire could not be appended. */
  due(record: Pending): void {
    const last = this.#ready[this.#ready.length - 1];
    if (last !== undefined && isBefore(record, last)) this.#isSorted = false;
    this.#ready.push(record);
  }

  /** The earliest due time of the ready records. */
  get readySinceMs(): number {
    return this.#ready.reduce((first, { dueMs }) => Math.min(first, dueMs), Number.POSITIVE_INFINITY);
  }

  /** True if a Fire for this target is in flight. */
  get isFiring(): boolean {
    return this.isAppended || this.current !== undefined;
  }

  /** Removes and returns the records of the next Fire, in the order of their due times. */
  takeReady(): Pending[] {
    const ready = this.#ready.filter(({ isOver }) => !isOver);
    if (!this.#isSorted) ready.sort(byDue);
    this.#isSorted = true;
    let count = 0;
    let bytes = 0;
    while (count < ready.length && count < fireRecordsMax) {
      bytes += ready[count]!.bytes;
      if (count > 0 && bytes > fireBytesMax) break;
      count++;
    }
    this.#ready = ready.slice(count);
    return ready.slice(0, count);
  }
}

export function byDue(a: Pending, b: Pending): number {
  return a.dueMs - b.dueMs || a.offset - b.offset;
}

function isBefore(a: Pending, b: Pending): boolean {
  return byDue(a, b) < 0;
}
