/**
 * The state of one partition of the last delay level. Delayed records first wait in the *fixed-wait levels* (see
 * model/delay-level.ts). The last level then delivers them to their target partitions when they are due. Its log also
 * holds *Fires*, which list the due records before each delivery, and *Cancels*, which each withdraw one record. A
 * record's *origin* is a number that identifies it in all levels. Pure: the only inputs are the log and the time.
 *
 * ```
 *  arrived ──▶ pending ──due──▶ ready ──Fire appended──▶ named ──Fire read back──▶ open ──produced──▶ done
 *     │           │               │                        │                       │ target deleted
 *     │           └───── Cancel read back: dropped ────────┘                       └─▶ open for dlq.delay
 *     └── Cancel read back earlier: dropped
 * ```
 *
 * If memory is short, `divert` *parks* ready records whose target is unavailable: they go back to a fixed-wait level.
 *
 * Only reading the log back (`arrived`, `fired`, `fireDone`, `cancelled`) changes the durable state. The states *ready*
 * and *named* (listed in a Fire) exist only in memory. A Fire takes effect when it is read back, because only then is
 * it known to be committed. Its records are then no longer pending, and only parked ones can still be cancelled.
 *
 * A trim of the log must keep pending records, Fires that are not done, and Cancels whose record may still arrive. If a
 * Cancel precedes its record in the log, a trim must remove both or neither. If only the Cancel were removed, the
 * record would be delivered after a restart.
 */

import { isPartition, partitionKey } from '../../../base/partition-key.js';
import { countMax, type MemoryLimited } from '../../../base/pool-sizes.js';
import { lastDelayLevel } from '../../../model/delay-level.js';
import { setBackMsMax } from '../../../storage/batch/append-time.js';
import { TimingWheel } from '../../../timer/timing-wheel.js';
import { aheadMsMax, type Delayed, originOf } from './delayed-record.js';
import { type Cancel, type Fire, type FireDone, isFor } from './fire-records.js';
import { byDue, FireTarget, type OpenFire, type Pending } from './fire-target.js';

/** A Fire to be appended, with its records. */
export interface NewFire extends Fire {
  readonly records: readonly Pending[];
}

/**
 * A Cancel is *live* while its record has not arrived in the last level. If a record has several Cancels, only the one
 * with the latest due time is kept.
 */
interface LiveCancel {
  readonly offset: number;
  readonly dueMs: number;
  /** See `Cancel.topicId`. */
  readonly topicId: number;
}

/** Maximum number of live Cancels per delay partition. */
export const liveCancelsMax = 1_000_000;
/** With this many records in memory, movers can't add more. Records that are already in the log are still loaded. */
const heldMax = 100_000;
/** Maximum bytes of records kept in memory. Records that don't fit are read from the log again when they are due. */
const payloadBytesMax = 16 * 1024 * 1024;
/** Keep a Cancel at least this long after its record was due. */
const cancelKeepMs = 30_000;

export class LastLevelCore {
  readonly #pending = new Map<number, Pending>();
  readonly #byOrigin = new Map<number, Pending>();
  readonly #targets = new Map<number, FireTarget>();
  readonly #open = new Map<number, OpenFire>();
  /** Live Cancels in log order, keyed by the origin of their record (see `originOf`). */
  readonly #cancels = new Map<number, LiveCancel>();
  /** Origins of live Cancels whose due time is at least `cancelKeepMs` ago. See `dropCancels` for their removal. */
  #expiredCancels: number[] = [];
  /**
   * Cancelled or fired records, by origin, that the log's timestamps show as not due yet. Later Cancels of them are
   * refused. A fired record is listed only if the clock was set back. A trim must keep the log from offset `low` on.
   */
  readonly #early = new Map<number, { readonly dueMs: number; readonly low: number }>();
  /** Offsets of a Cancel (`from`) and of the later record that it cancelled (`to`). A trim must not separate them. */
  #spans: { readonly from: number; readonly to: number }[] = [];
  /** Targets to check for work: a Fire to append, to produce or to mark as done. */
  readonly #busy = new Set<FireTarget>();
  readonly #wheel: TimingWheel;
  readonly #cancelWheel: TimingWheel;
  readonly #heldMax: number;
  readonly #payloadBytesMax: number;
  /** Makes records wait on disk in the earlier levels. Reading them back from this level would take more memory. */
  readonly #pendingBytesMax: number;
  #pendingBytes = 0;
  #payloadBytes = 0;
  #openRecords = 0;
  #nowMs: number;
  #isActive = false;
  /** Counters for metrics. */
  fires = 0;
  cancelledCount = 0;

  constructor(nowMs: number, limits: { heldMax?: number; payloadBytesMax?: number } = {}, server: MemoryLimited = {}) {
    this.#nowMs = nowMs;
    this.#wheel = new TimingWheel(nowMs);
    this.#cancelWheel = new TimingWheel(nowMs);
    this.#heldMax = limits.heldMax ?? countMax(server, 'dueRecords', heldMax);
    this.#payloadBytesMax = limits.payloadBytesMax ?? payloadBytesMax;
    this.#pendingBytesMax = countMax(server, 'dueBytes', Number.POSITIVE_INFINITY);
  }

  /** Number of records that have arrived, and are neither cancelled nor listed in a committed Fire. */
  get pending(): number {
    return this.#pending.size;
  }

  /** Number of records in memory: pending records, and the records of Fires that have not been produced. */
  get held(): number {
    return this.#pending.size + this.#openRecords;
  }

  get liveCancels(): number {
    return this.#cancels.size;
  }

  get payloadBytes(): number {
    return this.#payloadBytes;
  }

  get hasRoom(): boolean {
    return this.held < this.#heldMax && this.#pendingBytes < this.#pendingBytesMax;
  }

  /** True if memory is short, in which case records for unavailable targets should be diverted. */
  get isCrowded(): boolean {
    return this.held * 2 >= this.#heldMax || this.#pendingBytes * 2 >= this.#pendingBytesMax;
  }

  /** Number of target partitions that have pending records, or Fires that are not done. */
  get targets(): number {
    return this.#targets.size;
  }

  /** The next time at which `advance` has work to do. Undefined if no record waits for its due time. */
  get nextDueMs(): number | undefined {
    return this.#wheel.nextDueMs();
  }

  /** True if there is something to check every second, even when no record becomes due. */
  get hasWork(): boolean {
    return this.#busy.size > 0 || this.#cancels.size > 0;
  }

  /** The offset of the oldest pending record. */
  get firstPending(): number | undefined {
    return this.#pending.keys().next().value;
  }

  isPending(offset: number): boolean {
    return this.#pending.has(offset);
  }

  /** True if the record is not due yet, but has been cancelled. Also true if it was fired before the clock was set back. */
  isCancelled(origin: number, targetTopicId: number): boolean {
    const cancel = this.#cancels.get(origin);
    return this.#early.has(origin) || (cancel !== undefined && isFor(cancel.topicId, targetTopicId));
  }

  /** True if a Fire to one of the chosen topics lists the record, and has not been produced yet. */
  isFiredTo(origin: number, isChosen: (topicId: number) => boolean): boolean {
    const lists = ({ target, records }: OpenFire): boolean =>
      isChosen(target.topicId) && records.some((record) => record.origin === origin);
    return this.#open.values().some(lists);
  }

  // Input: records read back from the log

  /**
   * Notes a delayed record. If there is a live Cancel for it, drops both. The Cancel is no longer needed, because the
   * record can't arrive again: clients can't set origins, and repeated moves between levels are deduplicated. A parked
   * record does arrive again (see parked-record.ts), but a dropped record is never parked.
   *
   * A trim can remove a record but keep the later Cancel that dropped it. After a restart, that Cancel waits for a
   * record that never arrives. `dropCancels` eventually removes it.
   */
  arrived({ offset, record, timestampMs, bytes }: Delayed): void {
    const origin = record.origin === 0 ? originOf(lastDelayLevel, offset) : record.origin;
    const cancel = this.#cancels.get(origin);
    this.#cancels.delete(origin);
    if (cancel !== undefined && isFor(cancel.topicId, record.targetTopicId)) {
      this.#spans.push({ from: cancel.offset, to: offset });
      this.#early.set(origin, { dueMs: record.deliverAtMs, low: cancel.offset });
      this.cancelledCount++;
      return;
    }
    const target = this.#target(record.targetTopicId, record.targetPartition);
    const dueMs = record.deliverAtMs;
    const isKept = this.#payloadBytes + bytes <= this.#payloadBytesMax;
    if (isKept) this.#payloadBytes += bytes;
    const kept = isKept ? record : undefined;
    const pending = { offset, origin, dueMs, target, timestampMs, bytes, record: kept, isOver: false };
    this.#pending.set(offset, pending);
    this.#pendingBytes += bytes;
    this.#byOrigin.set(origin, pending);
    target.pending++;
    if (this.#isActive) this.#wheel.add(dueMs, offset);
  }

  /**
   * Notes a Fire. From now on, Cancels of its records must be refused. Normally `cancelled` refuses them because they
   * were appended at or after the due time. But if the clock was set back, a Cancel can follow the Fire and still have
   * a timestamp before the due time. For that case, the fired records are added to `#early`.
   */
  fired(offset: number, fire: Fire, appendTimestampMs: number): void {
    this.#forgetEarly(appendTimestampMs);
    const target = this.#target(fire.topicId, fire.partition);
    const before = fire.insteadOf === undefined ? undefined : this.#open.get(fire.insteadOf);
    let records: Pending[] = [];
    if (fire.insteadOf === undefined) {
      target.isAppended = false;
      this.fires++;
      for (const each of fire.offsets) {
        const record = this.#pending.get(each);
        if (record === undefined) continue;
        this.#removePending(record);
        if (record.target !== target) this.#forgetIdle(record.target);
        records.push(record);
        const { origin, dueMs } = record;
        if (dueMs > appendTimestampMs) this.#early.set(origin, { dueMs, low: each });
      }
      records.sort(byDue);
      this.#openRecords += records.length;
    } else {
      if (before === undefined) {
        this.#forgetIdle(target);
        return;
      }
      this.#open.delete(before.offset);
      before.target.open = before.target.open.filter((each) => each !== before);
      records = before.records;
      this.#busy.add(before.target);
    }
    const low = records.reduce((least, record) => Math.min(least, record.offset), offset);
    const isProduced = records.length === 0;
    const open = { offset, records, low, target, isProduced, isBusy: false };
    target.open.push(open);
    this.#open.set(offset, open);
    this.#busy.add(target);
    if (before !== undefined) this.#forgetIdle(before.target);
  }

  fireDone({ topicId, partition, upTo }: FireDone): void {
    const target = this.#targets.get(targetKey(topicId, partition));
    if (target === undefined) return;
    target.loggedUpTo = Math.max(target.loggedUpTo, upTo);
    for (const fire of target.open) {
      if (fire.offset > upTo) continue;
      this.#open.delete(fire.offset);
      this.#forgetPayload(fire);
    }
    target.open = target.open.filter(({ offset }) => offset > upTo);
    this.#forgetIdle(target);
  }

  /** Notes a Cancel. Returns true if it drops a pending record or becomes live. A duplicate Cancel returns false. */
  cancelled(offset: number, { origin, dueMs, carried, topicId = 0 }: Cancel, appendTimestampMs: number): boolean {
    this.#forgetEarly(appendTimestampMs);
    const record = this.#byOrigin.get(origin);
    if (record !== undefined) {
      if (!isFor(topicId, record.target.topicId)) return false;
      this.#removePending(record);
      this.#drop(record);
      this.#forgetIdle(record.target);
      if (record.dueMs > appendTimestampMs) this.#early.set(origin, { dueMs: record.dueMs, low: record.offset });
      this.cancelledCount++;
      return true;
    }
    if (!carried && (appendTimestampMs >= dueMs || this.#early.has(origin))) return false;
    // No record can be due this far ahead. Ignore the Cancel, which would only occupy memory until that time.
    if (dueMs > appendTimestampMs + aheadMsMax) return false;
    // Keep the Cancel with the later due time. Clients supply that time, and a wrong one must not hasten expiry.
    const known = this.#cancels.get(origin);
    if (known !== undefined && known.dueMs > dueMs) return false;
    // Delete the earlier Cancel first, because the map must stay in log order.
    this.#cancels.delete(origin);
    this.#cancels.set(origin, { offset, dueMs, topicId });
    if (this.#isActive && known === undefined) this.#cancelWheel.add(dueMs + cancelKeepMs, origin);
    return known?.dueMs !== dueMs;
  }

  // Decisions, made by the driver

  /** Must be called when the log has been read to its end. Before this call, `advance` marks no record as ready. */
  activate(): void {
    this.#isActive = true;
    for (const { offset, dueMs } of this.#pending.values()) this.#wheel.add(dueMs, offset);
    for (const [origin, { dueMs }] of this.#cancels) this.#cancelWheel.add(dueMs + cancelKeepMs, origin);
  }

  /**
   * Call this when the clock was `byMs` ahead and has been corrected. Records created while it was ahead have due times
   * that are too late. Reschedules a record `byMs` earlier if its timestamp and due time are both in the future.
   */
  clockWasAhead(byMs: number): void {
    for (const { offset, dueMs, timestampMs } of this.#pending.values()) {
      if (Math.min(dueMs, timestampMs) > this.#nowMs + setBackMsMax) this.#wheel.add(dueMs - byMs, offset);
    }
  }

  /** Marks the records that are due by `nowMs` as ready. */
  advance(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#wheel.advance(nowMs, (offset) => {
      const record = this.#pending.get(offset);
      if (record === undefined) return;
      record.target.due(record);
      this.#busy.add(record.target);
    });
    this.#cancelWheel.advance(nowMs, (origin) => {
      if (this.#isOutlived(origin)) this.#expiredCancels.push(origin);
    });
  }

  /**
   * Returns the Fires to append now. Their records enter the *named* state. If `takes(target)` returns false, that
   * target gets no Fire. Its records stay *ready*, so that they can still be diverted.
   */
  compose(takes: (target: FireTarget) => boolean = () => true): NewFire[] {
    const fires: NewFire[] = [];
    for (const target of this.#busy) {
      if (!target.hasReady || !takes(target) || target.isFiring) continue;
      const fire = this.#newFire(target, target);
      if (fire !== undefined) fires.push(fire);
    }
    return fires;
  }

  /**
   * Returns a Fire that sends the ready records of `target` to another partition. Returns undefined if another Fire to
   * that partition is in flight. Records that are already listed in a Fire can't be diverted: `target` may have stored
   * them, even if it answered with an error.
   */
  divert(target: FireTarget, topicId: number, partition: number): NewFire | undefined {
    const instead = this.#target(topicId, partition);
    const fire = instead.isFiring ? undefined : this.#newFire(target, instead);
    this.#forgetIdle(instead);
    return fire;
  }

  /** Must be called if a Fire of `compose` or `divert` could not be appended. Its records become ready again. */
  notAppended({ topicId, partition, records }: NewFire): void {
    const target = this.#target(topicId, partition);
    target.isAppended = false;
    for (const record of records) {
      record.target.due(record);
      this.#busy.add(record.target);
    }
    this.#forgetIdle(target);
  }

  /** The Fires to produce now, at most one per target. Also removes targets with no work left from `#busy`. */
  toProduce(): OpenFire[] {
    const fires: OpenFire[] = [];
    for (const target of this.#busy) {
      const fire = target.current;
      if (fire === undefined) {
        if (!target.hasReady && target.doneUpTo === undefined) this.#busy.delete(target);
      } else if (!fire.isBusy) fires.push(fire);
    }
    return fires;
  }

  /**
   * Fills in the Fire's records that were not kept in memory. `found` holds the records that the driver has read from
   * the log again. A record that is missing there is lost, and is removed from the Fire.
   */
  readBack(fire: OpenFire, found: ReadonlyMap<number, Delayed>): void {
    for (let i = fire.records.length - 1; i >= 0; i--) {
      const pending = fire.records[i]!;
      if (pending.record !== undefined) continue;
      pending.record = found.get(pending.offset)?.record;
      if (pending.record === undefined) {
        fire.records.splice(i, 1);
        this.#openRecords--;
      } else this.#payloadBytes += pending.bytes;
    }
    if (fire.records.length === 0) fire.isProduced = true;
  }

  /** Notes that the Fire's batch is committed in its target. */
  produced(fire: OpenFire): void {
    fire.isBusy = false;
    fire.isProduced = true;
    this.#forgetPayload(fire);
  }

  /** The `FireDone` records to write now. */
  dones(): FireDone[] {
    const dones: FireDone[] = [];
    for (const target of this.#busy) {
      const upTo = target.doneUpTo;
      if (upTo !== undefined) dones.push({ topicId: target.topicId, partition: target.partition, upTo });
    }
    return dones;
  }

  /**
   * Drops expired Cancels whose record can't arrive any more. The callback `hasPassed(dueMs)` must return true only if
   * no fixed-wait level still holds a record that is due at or before `dueMs`.
   */
  dropCancels(hasPassed: (dueMs: number) => boolean): void {
    if (this.#expiredCancels.length === 0) return;
    this.#expiredCancels = this.#expiredCancels.filter((origin) => {
      // Meanwhile, another Cancel of the same record may have set a later due time.
      if (!this.#isOutlived(origin)) return false;
      if (!hasPassed(this.#cancels.get(origin)!.dueMs)) return true;
      this.#cancels.delete(origin);
      return false;
    });
  }

  /** The offset up to which the log may be trimmed. `next` is the offset after the last record that was read back. */
  low(next: number): number {
    let low = next;
    for (const offset of this.#pending.keys()) {
      low = Math.min(low, offset);
      break;
    }
    for (const fire of this.#open.values()) low = Math.min(low, fire.low);
    for (const early of this.#early.values()) low = Math.min(low, early.low);
    for (const { offset } of this.#cancels.values()) {
      low = Math.min(low, offset);
      break;
    }
    for (let i = this.#spans.length - 1; i >= 0; i--) {
      const { from, to } = this.#spans[i]!;
      if (from < low && low <= to) low = from;
    }
    return low;
  }

  /** Notes that the log now begins at `logStart`. */
  trimmed(logStart: number): void {
    this.#spans = this.#spans.filter(({ to }) => to >= logStart);
  }

  /**
   * Returns copies of at most `max` live Cancels below `offset`. The caller appends the copies to the log. Once they
   * are read back, they replace the originals, which can then be trimmed.
   */
  carried(offset: number, max: number): Cancel[] {
    const carried: Cancel[] = [];
    for (const [origin, cancel] of this.#cancels) {
      if (cancel.offset >= offset || carried.length === max) break;
      carried.push({ origin, dueMs: cancel.dueMs, carried: true, topicId: cancel.topicId });
    }
    return carried;
  }

  /** True if the live Cancel of `origin` has been kept long enough. If not, schedules the next check. */
  #isOutlived(origin: number): boolean {
    const cancel = this.#cancels.get(origin);
    if (cancel === undefined) return false;
    const keptMs = cancel.dueMs + cancelKeepMs;
    if (keptMs <= this.#nowMs) return true;
    this.#cancelWheel.add(keptMs, origin);
    return false;
  }

  #target(topicId: number, partition: number): FireTarget {
    const key = targetKey(topicId, partition);
    let target = this.#targets.get(key);
    if (target === undefined) {
      target = new FireTarget(topicId, partition);
      this.#targets.set(key, target);
    }
    return target;
  }

  /** Removes a target if it no longer has any records or Fires. */
  #forgetIdle(target: FireTarget): void {
    if (!target.isIdle) return;
    this.#targets.delete(targetKey(target.topicId, target.partition));
    this.#busy.delete(target);
  }

  #newFire(from: FireTarget, to: FireTarget): NewFire | undefined {
    const records = from.takeReady();
    if (records.length === 0) return undefined;
    to.isAppended = true;
    const { topicId, partition } = to;
    const offsets = records.map(({ offset }) => offset).sort((a, b) => a - b);
    return { topicId, partition, offsets, insteadOf: undefined, records };
  }

  #removePending(record: Pending): void {
    record.isOver = true;
    this.#pending.delete(record.offset);
    this.#pendingBytes -= record.bytes;
    this.#byOrigin.delete(record.origin);
    record.target.pending--;
  }

  /**
   * Removes the oldest entries of `#early` that are due by `logTimeMs`. Stops at the first entry that is not due, so
   * the entries after it may stay longer than needed.
   */
  #forgetEarly(logTimeMs: number): void {
    for (const [origin, { dueMs }] of this.#early) {
      if (dueMs > logTimeMs) return;
      this.#early.delete(origin);
    }
  }

  #drop(record: Pending): void {
    if (record.record === undefined) return;
    record.record = undefined;
    this.#payloadBytes -= record.bytes;
  }

  #forgetPayload(fire: OpenFire): void {
    for (const record of fire.records) this.#drop(record);
    this.#openRecords -= fire.records.length;
    fire.records.length = 0;
  }
}

/**
 * Returns the key of a target. The log may hold records for partition numbers that no topic can have, because earlier
 * versions of taskd accepted such numbers for deleted topics. Such records go to `dlq.delay`.
 */
function targetKey(topicId: number, partition: number): number {
  return partitionKey(topicId, isPartition(partition) ? partition : 0);
}
