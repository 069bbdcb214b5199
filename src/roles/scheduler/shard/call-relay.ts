/**
 * Carries remote calls between shards. calls.proto shows the records.
 *
 * Every scheduler follows all shards, so nothing is sent. The owner of a shard compares its calls and guests with the
 * other shard's state, and appends what is missing to its own log. So a lost append, a takeover or a restored backup
 * needs no recovery: the next comparison finds the difference.
 *
 * Usually only the calls that have changed are compared. A *sweep* compares all calls between two shards, a round at a
 * time. It follows a takeover, and replaces a list of changes that has become too long.
 *
 * A call gets only one child, for three reasons:
 * - A CallTaken is void while the call has a guest, and the guest stays until the call is closed.
 * - A new owner first reads the other shard to its end. So it never sees a call open that an earlier owner saw closed.
 * - The records have the epoch in which they were decided, so a deposed owner's late appends are void.
 */

import { loggedText } from '../../../base/logged-error.js';
import { isBreak, type Sliced } from '../../../base/sliced.js';
import { flagsOf } from '../../../model/marks.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { runSlices } from '../../../runtime/slices.js';
import { elapse } from '../../../runtime/waiting.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import type { TaskLog } from '../../../storage/state-machine/task-log.js';
import type { AppDirectory } from '../apps/app-directory.js';
import {
  type Call,
  type CallId,
  callKey,
  changesMax,
  type Guest,
  peerOf,
  type RemoteCall,
} from '../core/tables/relations/calls.js';
import type { WindDown } from '../core/tables/relations/wind-downs.js';
import { childIn } from '../core/tables/runs/arguments-cache.js';
import { childOutcome, erasedChild } from '../queries/run-view.js';
import type { RecordReader } from './record-reader.js';
import type { ShardDriver } from './shard-driver.js';

const { RecordType } = taskd;

/** Maximum number of calls in one append. */
const roundCallsMax = 512;
/** An append takes no more records once it has this size. */
const roundBytesMax = 2 * 1024 * 1024;
const laneLinksMax = 65_536;
const retryMs = 1_000;

/** What the relay uses of a shard's driver. */
export interface RelayedShard extends Pick<ShardDriver, 'shard' | 'core' | 'checkedMs' | 'checkLog'> {
  readonly log: RelayedLog;
  readonly records: Pick<RecordReader, 'undamagedAt'>;
}

interface RelayedLog extends Pick<TaskLog, 'pressure'> {
  append(
    records: readonly NewRecord[],
    batchClass: BatchClass,
    sources?: readonly RelayedLog[],
  ): Promise<readonly number[]>;
}

/** A remote call, and the shard of its child. */
interface Link {
  readonly call: CallId;
  readonly childShard: number;
}

/** The work of one epoch in which this process owns a shard. */
interface Term {
  readonly own: RelayedShard;
  readonly epoch: number;
  /** By the monotonic clock. */
  readonly sinceMs: number;
  /** By the other shard. A shard that can't be read holds up only its own lane. */
  readonly lanes: Map<number, Lane>;
}

interface Lane {
  readonly term: Term;
  readonly other: RelayedShard;
  /**
   * The links of the next round, by `callKey`. Those of sweeps follow, and then `links`. This order matters, because
   * ordered children must be created in the order of their calls.
   */
  readonly next: Map<string, Link>;
  /** The sweep that has begun, if any, and at most one more. Undefined is a break. */
  readonly sweeps: Iterator<Link | undefined, undefined>[];
  /** The links that have changed, by `callKey`. */
  readonly links: Map<string, Link>;
  /** True while `next` is filled, during a round, and during the pause after it. */
  isBusy: boolean;
  /** The next round begins when the own shard has been replayed up to here. */
  writtenEnd: number;
  /** True once the other shard has been asked to check the end of its log. */
  isPoked: boolean;
  isFailing: boolean;
}

export class CallRelay {
  readonly #runtime: Pick<Runtime, 'clock' | 'logger'>;
  readonly #apps: Pick<AppDirectory, 'nameOf'>;
  readonly #drivers: () => readonly RelayedShard[];
  /** By the shard. */
  readonly #terms = new Map<number, Term>();
  /** The lanes that have links. */
  readonly #waiting = new Set<Lane>();

  constructor(
    runtime: Pick<Runtime, 'clock' | 'logger'>,
    apps: Pick<AppDirectory, 'nameOf'>,
    drivers: () => readonly RelayedShard[],
  ) {
    this.#runtime = runtime;
    this.#apps = apps;
    this.#drivers = drivers;
  }

  /** True while calls are waiting to be compared, or their records are being written. */
  get isBusy(): boolean {
    for (const { lanes } of this.#terms.values()) {
      for (const lane of lanes.values()) if (lane.isBusy || hasWork(lane)) return true;
    }
    return false;
  }

  /** Call this in each turn of each shard. */
  turn(driver: RelayedShard): void {
    const { shard, core } = driver;
    const term = this.#terms.get(shard);
    if (term === undefined || !isCurrent(term)) this.#renew(driver);
    if (core.calls.changes.length > 0) this.#note(shard, core.calls.changes.splice(0));
    if (this.#waiting.size > 0) for (const lane of this.#waiting) this.#proceed(lane);
  }

  /** Begins a term if this process owns the shard, and compares everything. */
  #renew(own: RelayedShard): void {
    const { shard, core } = own;
    this.#terms.delete(shard);
    if (!core.isActive) return;
    this.#terms.set(shard, { own, epoch: core.epoch, sinceMs: this.#runtime.clock.monotonicMs(), lanes: new Map() });
    for (const other of this.#drivers()) this.#sweep(shard, other.shard);
  }

  /** Queues these calls and guests of `shard` on both sides. */
  #note(shard: number, changes: readonly (RemoteCall | Guest)[]): void {
    if (changes.length === changesMax) {
      for (const other of this.#drivers()) {
        this.#sweep(shard, other.shard);
        if (other.shard !== shard) this.#sweep(other.shard, shard);
      }
      return;
    }
    for (const change of changes) {
      const link = linkOf(shard, change);
      this.#queue(link.call.shard, link.childShard, link);
      this.#queue(link.childShard, link.call.shard, link);
    }
  }

  #queue(shard: number, otherShard: number, link: Link): void {
    const links = this.#waitingLane(shard, otherShard)?.links.set(callKey(link.call), link);
    if (links?.size === laneLinksMax) this.#sweep(shard, otherShard);
  }

  #sweep(shard: number, otherShard: number): void {
    const lane = this.#waitingLane(shard, otherShard);
    if (lane === undefined) return;
    lane.links.clear();
    if (lane.sweeps.length < 2) lane.sweeps.push(linksBetween(lane.term.own, lane.other));
  }

  /** Returns the lane, in order to give it work. Undefined if this process doesn't own `shard`. */
  #waitingLane(shard: number, otherShard: number): Lane | undefined {
    const term = this.#terms.get(shard);
    const other = this.#drivers()[otherShard];
    if (term === undefined || other === undefined) return undefined;
    let lane = term.lanes.get(otherShard);
    if (lane === undefined) {
      const work = { next: new Map(), sweeps: [], links: new Map() };
      lane = { term, other, ...work, isBusy: false, writtenEnd: 0, isPoked: false, isFailing: false };
      term.lanes.set(otherShard, lane);
    }
    this.#waiting.add(lane);
    return lane;
  }

  #proceed(lane: Lane): void {
    const { term, other } = lane;
    if (lane.isBusy && isCurrent(term)) return;
    if (!isCurrent(term) || !hasWork(lane)) this.#waiting.delete(lane);
    else if (lane.sweeps.length > 0 && lane.next.size < roundCallsMax) {
      lane.isBusy = true;
      runSlices(this.#runtime.clock, takeSwept(lane), () => this.#resume(lane), rethrow);
    } else if (other.checkedMs < term.sinceMs) {
      if (!lane.isPoked) other.checkLog();
      lane.isPoked = true;
    } else if (term.own.core.nextOffset >= lane.writtenEnd) void this.#round(lane);
  }

  #resume(lane: Lane): void {
    lane.isBusy = false;
    this.#proceed(lane);
  }

  /** Compares the lane's oldest links, and appends the differences. */
  async #round(lane: Lane): Promise<void> {
    const { own } = lane.term;
    for (const [key, link] of lane.links) {
      if (lane.next.size === roundCallsMax) break;
      lane.links.delete(key);
      lane.next.set(key, link);
    }
    const links = [...lane.next.values()];
    lane.next.clear();
    lane.isBusy = true;
    let done = 0;
    try {
      done = await this.#write(lane, links);
      lane.isFailing = false;
    } catch (error) {
      const fields = { shard: own.shard, other: lane.other.shard, error: loggedText(error) };
      const level = lane.isFailing || !isCurrent(lane.term) ? 'debug' : 'warn';
      this.#runtime.logger[level](fields, 'calls between two shards are held up: trying again');
      lane.isFailing = true;
    }
    if (!isCurrent(lane.term)) return;
    for (const link of links.slice(done)) lane.next.set(callKey(link.call), link);
    if (done === 0) await elapse(this.#runtime.clock, retryMs);
    // A round without differences waits for nothing, so the next one would be in the same turn.
    if (done === roundCallsMax) this.#runtime.clock.defer(() => this.#resume(lane));
    else this.#resume(lane);
  }

  /** Resolves with the number of links, from the first on, that need nothing more. */
  async #write(lane: Lane, links: readonly Link[]): Promise<number> {
    const { term, other } = lane;
    const { log } = term.own;
    const differences = await Promise.all(links.map((link) => this.#difference(term, link)));
    let roomBytes =
      log.pressure === undefined ? Number.POSITIVE_INFINITY : log.pressure.roomBytes - log.pressure.keptBytes;
    let bytes = 0;
    const records: NewRecord[] = [];
    let done = 0;
    for (; done < links.length && bytes < roundBytesMax; done++) {
      const record = differences[done];
      if (record === undefined) continue;
      if ((roomBytes -= record.value!.length) < 0) break;
      bytes += record.value!.length;
      records.push(record);
    }
    if (records.length === 0 || !isCurrent(term)) return done;
    const offsets = await log.append(records, BatchClass.OWNER, [log, other.log]);
    lane.writtenEnd = offsets.at(-1)! + 1;
    return done;
  }

  /** Resolves with the record that the own shard lacks, if any. */
  async #difference({ own, epoch }: Term, link: Link): Promise<NewRecord | undefined> {
    const { call: id, childShard } = link;
    const from = this.#drivers()[id.shard]!;
    const to = this.#drivers()[childShard]!;
    const call = openCall(from, link);
    const guest = to.core.calls.guests.get(callKey(id));
    const windDown = linked(from.core.windDowns.byId, link);
    if (windDown !== undefined && guest !== undefined && guest.state !== 0) {
      if (own !== from) return undefined;
      const isLate = guest.state === taskd.RunState.SUCCEEDED && from.core.windDowns.awaitsResult(windDown);
      if (!isLate) return windDownChange(epoch, windDown, from, to, guest);
      return this.#answer(epoch, link, from.core.calls.callerOf(windDown.waiter!).appId, guest);
    }
    if (own === to && windDown !== undefined) {
      const value = taskd.CallDropped.encode({ epoch, call: id, windsDown: true }).finish();
      return { type: RecordType.CALL_DROPPED, value };
    }
    if (own === to && call === undefined && guest !== undefined) {
      return { type: RecordType.CALL_DROPPED, value: taskd.CallDropped.encode({ epoch, call: id }).finish() };
    }
    if (own === to && call?.cancelAt !== undefined && guest?.state === 0 && !guest.isCancelled) {
      // Within one shard, the call may still lack the child's id.
      this.#queue(childShard, id.shard, link);
      const value = taskd.CallDropped.encode({ epoch, call: id, isOwnCancel: true }).finish();
      return { type: RecordType.CALL_DROPPED, value };
    }
    if (own === to && call !== undefined && guest === undefined) {
      const record = await from.records.undamagedAt(id.id);
      if (openCall(from, link) === undefined) return undefined;
      const callerAppId = from.core.calls.callerOf(call.run).appId;
      const app = callerAppId === call.appId ? '' : this.#apps.nameOf(callerAppId);
      if (app === '' && callerAppId !== call.appId) throw new Error("a caller's app is not in the list of apps yet");
      const { caller } = from.core.calls.callerOf(call.run, { shard: id.shard, app });
      const child = (record && childIn(record)) ?? null;
      const origin = from.core.calls.originOf(call.run, from.core.calls.nameOf(call), from === to ? -1 : id.shard)!;
      const earlier = to.core.calls.earlierChild(call.appId, origin) ?? null;
      if (earlier !== null && from.core.calls.isCorrected(call.run)) earlier.isCorrected = true;
      // The record is void if the earlier child changes first, so compare again.
      if (earlier !== null) this.#queue(childShard, id.shard, link);
      const taken = { epoch, call: id, caller: { ...caller, ...origin, shard: id.shard }, callerAppId, child, earlier };
      return { type: RecordType.CALL_TAKEN, value: taskd.CallTaken.encode(taken).finish() };
    }
    if (own !== from || call === undefined || guest === undefined) return undefined;
    if (guest.state === 0 && guest.child === call.child) return undefined;
    return this.#answer(epoch, link, from.core.calls.callerOf(call.run).appId, guest, call.cancelAt !== undefined);
  }

  async #answer(
    epoch: number,
    { call, childShard }: Link,
    callerAppId: number,
    guest: Guest,
    isCancelled = false,
  ): Promise<NewRecord> {
    const to = this.#drivers()[childShard]!;
    const { state, appId } = guest;
    const cause = guest.cause === 0 ? undefined : await to.records.undamagedAt(guest.cause);
    const { hasUndos = null, ...flags } = flagsOf(guest.left);
    const outcome =
      state === 0
        ? null
        : {
            ...(guest.cause === 0 ? erasedChild : childOutcome(state, cause)),
            app: appId === callerAppId ? '' : this.#apps.nameOf(appId),
            ...flags,
            ...(isCancelled && state !== taskd.RunState.SUCCEEDED && { isOwnCancel: true }),
          };
    const windsDown = to.core.windDowns.byId.has(guest.child) || null;
    const answer = { epoch, call: call.id, childShard, child: guest.child, outcome, windsDown, appId, hasUndos };
    return { type: RecordType.CALL_ANSWERED, value: taskd.CallAnswered.encode(answer).finish() };
  }
}

const isCurrent = ({ own, epoch }: Term): boolean => own.core.isActive && own.core.epoch === epoch;

const hasWork = ({ next, sweeps, links }: Lane): boolean => next.size + sweeps.length + links.size > 0;

function rethrow(error: unknown): never {
  throw error;
}

/** `end` belongs to `shard`. */
function linkOf(shard: number, end: RemoteCall | Guest): Link {
  if ('call' in end) return { call: end.call, childShard: shard };
  return { call: { shard, id: end.id, appendMs: end.appendMs }, childShard: end.shard };
}

function* linksBetween(own: RelayedShard, other: RelayedShard): Generator<Link | undefined, undefined> {
  yield* linksTo(own, other.shard);
  if (other !== own) yield* linksTo(other, own.shard);
}

function* linksTo({ shard, core: { calls, windDowns } }: RelayedShard, peer: number): Generator<Link | undefined> {
  for (const ends of calls.peers.has(peer) ? [calls.open, windDowns.byId, calls.guests] : [windDowns.byId]) {
    // What is added meanwhile is a change, and must not keep the sweep from ending.
    const { size } = ends;
    let index = 0;
    for (const end of ends.values()) {
      if (peerOf(end) === peer) yield linkOf(shard, end);
      if (isBreak(index++)) yield;
      if (index === size) break;
    }
  }
}

/** Fills the lane's next round from its sweeps. */
function* takeSwept({ next, sweeps }: Lane): Sliced {
  while (sweeps.length > 0 && next.size < roundCallsMax) {
    const { done, value } = sweeps[0]!.next();
    if (done) sweeps.shift();
    else if (value === undefined) yield;
    else next.set(callKey(value.call), value);
  }
}

/** Returns the record that makes a caller's wind-down follow that of its ended guest in `to`, if they differ. */
function windDownChange(
  epoch: number,
  windDown: WindDown,
  from: RelayedShard,
  to: RelayedShard,
  guest: Guest,
): NewRecord | undefined {
  const { id, remote } = windDown;
  const ofGuest = to.core.windDowns.byId.get(guest.child);
  const found = ofGuest && to.core.windDowns.awaited(ofGuest);
  const awaited = found ? { shard: found.shard < 0 ? to.shard : found.shard, run: found.run } : null;
  const hasStopped = from.core.windDowns.awaitsOnlyStop(windDown) && !to.core.windDowns.isAtWork(guest.child);
  if (awaited?.shard === remote!.shard && awaited.run === remote!.run && !hasStopped) return undefined;
  const change = { epoch, id, awaited, hasStopped: hasStopped || null, ...flagsOf(guest.left) };
  return { type: RecordType.WIND_DOWN_CHANGED, value: taskd.WindDownChanged.encode(change).finish() };
}

const openCall = ({ core }: RelayedShard, link: Link): Call | undefined => linked(core.calls.open, link);

function linked<T extends RemoteCall>(
  calls: { get(id: number): T | undefined },
  { call: { id, appendMs }, childShard }: Link,
): T | undefined {
  const call = calls.get(id);
  return call?.appendMs === appendMs && call.shard === childShard ? call : undefined;
}
