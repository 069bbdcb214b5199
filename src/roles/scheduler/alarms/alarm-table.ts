import type { AlarmChange, AlarmKind } from '../../../model/alarm-rules.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { Shard } from '../../../storage/state-machine/shard-runtime.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { tryDecode } from '../core/formats/hot-records.js';

/** Maximum length of `Outbox.waiting`. Further changes are merged into the last entry. */
const waitingMax = 1_000;
/** A record in taskd.alarms that is still needed is written again at this age, so that retention doesn't lose it. */
export const refreshMs: number = 10 * 24 * 3_600_000;

/** An *active* alarm: one that has begun and hasn't ended. */
export interface LastingAlarm {
  readonly alarm: taskd.Alarm;
  /** When the alarm's latest record was written. */
  readonly writtenMs: number;
}

/** A *change* is the beginning or the end of an alarm. Changes wait in an `Outbox` until they are sent. */
export interface WaitingChange {
  readonly offset: number;
  readonly atMs: number;
  readonly count: number;
  readonly change: AlarmChange;
  /**
   * Set only in a *merged* entry. When an outbox is full, further changes are merged into its last entry, which keeps
   * the details of only one of them in `change`. `changeOffset` is the offset of the kept change. `offset` is the
   * offset of the newest merged change.
   */
  readonly changeOffset?: number;
  /** Set only in a merged entry: the time of its newest change. `atMs` is the time of its oldest. */
  readonly newestMs?: number;
}

/**
 * One receiver's unsent changes for one alarm kind, oldest first. Beginnings and ends have separate outboxes. One
 * message covers all changes of an outbox that are ready to be sent (see `AlarmTable.sendable`).
 */
export interface Outbox {
  readonly receiver: string;
  readonly kind: AlarmKind;
  /** True if this outbox holds ends of alarms, false if it holds beginnings. */
  readonly isOver: boolean;
  waiting: WaitingChange[];
}

interface ReadPosition {
  readonly offset: number;
  readonly writtenMs: number;
}

export interface ReceiverFailure {
  readonly error: string;
  readonly sinceMs: number;
}

/**
 * The alarms of all shards, according to the topic taskd.alarms. Every scheduler reads this topic, so a scheduler that
 * takes over a shard knows which alarms have begun, and which messages were sent.
 */
export class AlarmTable implements Shard<void> {
  readonly #lasting = new Map<number, Map<string, LastingAlarm>>();
  readonly #read = new Map<number, ReadPosition>();
  readonly #outboxes = new Map<string, Outbox>();
  readonly #failures = new Map<string, ReceiverFailure>();
  readonly #changed: () => void;
  readonly #lost: () => void;

  /** `changed` is called after new records were replayed. `lost` is called if the log can't be read any further. */
  constructor(changed: () => void, lost: () => void) {
    this.#changed = changed;
    this.#lost = lost;
  }

  /** The active alarms of a shard, by key. */
  lastingIn(shard: number): ReadonlyMap<string, LastingAlarm> {
    return this.#lasting.get(shard) ?? new Map();
  }

  /** All active alarms, newest first. */
  lasting(): taskd.Alarm[] {
    const all = [...this.#lasting.values()].flatMap((alarms) => [...alarms.values()].map(({ alarm }) => alarm));
    return all.sort((a, b) => b.sinceMs - a.sinceMs);
  }

  /** How far the shard's log has been scanned for dead letters, or undefined if it has never been scanned. */
  readIn(shard: number): ReadPosition | undefined {
    return this.#read.get(shard);
  }

  /** Returns the receiver's non-empty outboxes. Those for new alarms come before those for ended alarms. */
  outboxesOf(receiver: string): Outbox[] {
    const own = [...this.#outboxes.values()].filter((each) => each.receiver === receiver && each.waiting.length > 0);
    return own.sort((a, b) => Number(a.isOver) - Number(b.isOver));
  }

  /**
   * Returns the changes at the front of the outbox that may be sent now. An alarm's beginning and end wait in different
   * outboxes, but must be sent in order. For example, an alarm's end must wait while its beginning is still in the
   * other outbox. In general, a change is held back while the other outbox has an older change of the same alarm. All
   * changes behind it in its own outbox wait too. A merged entry doesn't list its alarms, so it counts as a change of
   * every alarm.
   */
  sendable(outbox: Outbox): WaitingChange[] {
    const idOf = ({ change: { alarm } }: WaitingChange): string => `${alarm.shard} ${alarm.key}`;
    const opposite = this.#opposite(outbox).waiting;
    const earliest = new Map(opposite.toReversed().map((each) => [idOf(each), each]));
    const firstMerged = opposite.find(isMerged);
    // Hold back the last entry of a full outbox, because further changes could be merged into it while the message is
    // in flight.
    const waiting = outbox.waiting.slice(0, waitingMax - 1);
    const end = waiting.findIndex(
      (each) => isBefore(firstMerged, each) || isBefore(isMerged(each) ? opposite[0] : earliest.get(idOf(each)), each),
    );
    return end < 0 ? waiting : waiting.slice(0, end);
  }

  /** Undefined if the last message to this receiver was delivered. */
  failureOf(receiver: string): ReceiverFailure | undefined {
    return this.#failures.get(receiver);
  }

  replay({ value, offset }: StoredRecord, { batchClass, appendTimestampMs }: CommittedBatch): void {
    if (batchClass !== BatchClass.OWNER || value === undefined) return;
    const record = tryDecode(taskd.AlarmRecord, value);
    if (record === undefined) return;
    const { began, kept, ended, read, sent, failed } = record;
    if (began != null) this.#begin(began as taskd.Alarm, offset, appendTimestampMs);
    else if (kept != null) this.#keep(kept as taskd.Alarm, appendTimestampMs);
    else if (ended != null) this.#end(ended as taskd.AlarmEnded, offset, appendTimestampMs);
    else if (read != null) {
      const { shard, offset } = read as taskd.AlarmsRead;
      this.#read.set(shard, { offset, writtenMs: appendTimestampMs });
    } else if (sent != null) this.#sent(sent as taskd.AlarmsSent);
    else if (failed != null) {
      const { receiver, error, sinceMs } = failed as taskd.ReceiverFailed;
      this.#failures.set(receiver, { error, sinceMs });
    }
  }

  replayed(): void {
    this.#changed();
  }

  lost(): void {
    this.#lost();
  }

  #begin(alarm: taskd.Alarm, offset: number, atMs: number): void {
    if (alarm.count === 0) {
      // Ignore duplicates. Two schedulers may report the same alarm while the shard moves from one to the other.
      if (this.lastingIn(alarm.shard).has(alarm.key)) return;
      this.#keep(alarm, atMs);
    }
    this.#post(alarm, false, '', offset, atMs);
  }

  #keep(alarm: taskd.Alarm, writtenMs: number): void {
    let alarms = this.#lasting.get(alarm.shard);
    if (alarms === undefined) this.#lasting.set(alarm.shard, (alarms = new Map<string, LastingAlarm>()));
    alarms.set(alarm.key, { alarm, writtenMs });
  }

  #end({ shard, key, reason }: taskd.AlarmEnded, offset: number, atMs: number): void {
    const lasting = this.#lasting.get(shard)?.get(key);
    if (lasting === undefined) return;
    this.#lasting.get(shard)?.delete(key);
    this.#post(lasting.alarm, true, reason, offset, atMs);
  }

  /** Puts the change into the outboxes of the alarm's receivers. */
  #post(alarm: taskd.Alarm, isOver: boolean, reason: string, offset: number, atMs: number): void {
    const count = Math.max(1, alarm.count);
    for (const receiver of alarm.receivers) {
      const outbox = this.#outbox(receiver, alarm.kind as AlarmKind, isOver);
      if (this.#cancelsFlap(outbox, alarm)) continue;
      const waiting = { offset, atMs, count, change: { alarm, reason } };
      const last = outbox.waiting.at(-1);
      if (last === undefined || outbox.waiting.length < waitingMax) outbox.waiting.push(waiting);
      else outbox.waiting[waitingMax - 1] = merged(last, waiting, isOver);
    }
  }

  /**
   * Keeps a flapping alarm from building a backlog. Three unsent changes of the same alarm are reduced to the first
   * one: "began, ended, began" becomes "began", and "ended, began, ended" becomes "ended". Returns true if the new
   * change must be dropped.
   */
  #cancelsFlap(outbox: Outbox, alarm: taskd.Alarm): boolean {
    const isSame = ({ change }: WaitingChange): boolean =>
      change.alarm.key === alarm.key && change.alarm.shard === alarm.shard;
    const { waiting } = this.#opposite(outbox);
    const at = waiting.findLastIndex(isSame);
    if (at < 0 || isMerged(waiting[at]!)) return false;
    if (!outbox.waiting.some((each) => isSame(each) && each.offset < waiting[at]!.offset)) return false;
    waiting.splice(at, 1);
    return true;
  }

  #opposite({ receiver, kind, isOver }: Outbox): Outbox {
    return this.#outbox(receiver, kind, !isOver);
  }

  #sent({ receiver, kind, over, next, givenUp }: taskd.AlarmsSent): void {
    const outbox = this.#outbox(receiver, kind as AlarmKind, over);
    outbox.waiting = outbox.waiting.filter(({ offset }) => offset >= next);
    if (!givenUp) this.#failures.delete(receiver);
  }

  #outbox(receiver: string, kind: AlarmKind, isOver: boolean): Outbox {
    const key = `${kind} ${isOver} ${receiver}`;
    let outbox = this.#outboxes.get(key);
    if (outbox === undefined) this.#outboxes.set(key, (outbox = { receiver, kind, isOver, waiting: [] }));
    return outbox;
  }
}

/**
 * Merges two entries of an outbox. If the outbox holds alarm beginnings, the result keeps the older entry's change. If
 * it holds alarm ends, the result keeps the newer entry's change.
 *
 * `sendable` orders a merged entry by the offset of the kept change. In that order, a merged beginning keeps its place
 * or moves earlier, and a merged end keeps its place or moves later. So an end is never sent before its beginning.
 */
function merged(older: WaitingChange, newer: WaitingChange, isOver: boolean): WaitingChange {
  const { change, offset, changeOffset = offset } = isOver ? newer : older;
  const count = older.count + newer.count;
  return { offset: newer.offset, atMs: older.atMs, newestMs: newer.atMs, count, change, changeOffset };
}

function isMerged({ changeOffset }: WaitingChange): boolean {
  return changeOffset !== undefined;
}

function isBefore(a: WaitingChange | undefined, b: WaitingChange): boolean {
  return a !== undefined && (a.changeOffset ?? a.offset) < (b.changeOffset ?? b.offset);
}
