/**
 * The owner's choice of the current declarations, of one kind: tasks or job sets. See ranks.ts.
 *
 * - A declaration that the shard has never seen becomes current at once.
 * - Otherwise the highest of those that connected workers have is current.
 * - Without workers, the current one stays, unless its `Office` withdraws it.
 *
 * A worker counts from its attach until it drains or disconnects. A new owner doesn't know which workers will connect
 * again, so for `absenceMs` it replaces a declaration that it has inherited only by a new one.
 */

import { dayMs, hourMs } from '../../../../../base/typed-numbers.js';
import { absenceMs, type Offered, type Ranks } from '../../tables/tasks/ranks.js';
import type { Session } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';
import type { NamedTimers } from '../timers/timer-sets.js';
import { Follows } from '../timers/timers.js';

/** What differs between the kinds of declarations. */
export interface Office<Declaration> {
  /** False if the shard's rules have no declarations, or it is an extra shard of the app. Undefined if that isn't known yet. */
  decidesFor(appId: number): boolean | undefined;
  /** By name. */
  offersOf(session: Session): ReadonlyMap<string, Offered<Declaration>> | undefined;
  ranksOf(appId: number): ReadonlyMap<string, Ranks<Declaration>>;
  /**
   * Adds the record that makes `offered` current, or withdraws the current declaration. Its replay must call `settled`.
   * Returns false if it has added none. The declaration is then tried again after `absenceMs`.
   */
  elect(appId: number, name: string, offered: Offered<Declaration> | undefined): boolean;
  /**
   * Gets the current declarations that no worker has had for at least `absenceMs`, and returns the names to withdraw. Is asked
   * again at each `review`, and after a day.
   */
  abandoned(appId: number, vacantMsByName: ReadonlyMap<string, number>): Iterable<string>;
  /** The `connected` declarations or their order have changed. Without `isComplete`, a new owner may not know them all. */
  regrouped?(appId: number, name: string, isComplete: boolean): void;
}

interface Candidate<Declaration> {
  readonly offered: Offered<Declaration>;
  workers: number;
  /** When its first worker has joined, and when its last one has left. Monotonic clock. */
  joinedMs: number;
  leftMs: number;
  /** True if it was current when its last worker left, and no new declaration has come since. */
  isMissed: boolean;
  /** True once it has had a rank. It may lose that to a hundred newer ones, and must not count as new then. */
  isKnown: boolean;
  /** `Office.elect` has refused it, so it doesn't count before this time. */
  retryMs: number;
}

const never = Number.NEGATIVE_INFINITY;
const newCandidate = { workers: 0, joinedMs: never, leftMs: never, isMissed: false, isKnown: false, retryMs: never };
/** No deploy takes this long. */
const mixedMs = hourMs;

/** The declarations with one name that workers have, or have had within `absenceMs`. */
class Seat<Declaration> {
  /** By hash, in the order of their arrival. */
  readonly candidates: Map<string, Candidate<Declaration>> = new Map();
  /** When the last worker of any of them has left. Monotonic clock. */
  leftMs: number = never;
  isPending = false;
  /** True until this owner has elected a declaration. */
  isInherited = true;
  /** True if `Office.regrouped` is due. */
  hasChanged = true;
}

type OwnerParts = Pick<Owner, 'timers' | 'decisions' | 'monoMs' | 'activeSinceMs'>;

export class Elections<Declaration> {
  readonly #owner: OwnerParts;
  readonly #office: Office<Declaration>;
  readonly #seats = new Map<number, Map<string, Seat<Declaration>>>();
  readonly #counted = new WeakSet<Session>();
  /** The apps to look at in the next round. */
  readonly #changed = new Set<number>();
  readonly #timers: NamedTimers<number, number>;

  constructor(owner: OwnerParts, office: Office<Declaration>) {
    this.#owner = owner;
    this.#office = office;
    this.#timers = owner.timers.named();
  }

  /** Looks at the app in the next round. After a takeover, call this for each app that has declarations. */
  review(appId: number): void {
    this.#changed.add(appId);
  }

  /** The equal declaration that another worker has brought, if there is one. Otherwise `offered`. */
  shared(appId: number, name: string, offered: Offered<Declaration>): Offered<Declaration> {
    return this.#seats.get(appId)?.get(name)?.candidates.get(offered.hash)?.offered ?? offered;
  }

  joined(session: Session): void {
    const offers = this.#office.offersOf(session);
    if (offers === undefined) return;
    const { appId } = session.info;
    this.#counted.add(session);
    for (const [name, offered] of offers) {
      const seat = this.#seat(appId, name);
      const candidate = seat.candidates.get(offered.hash) ?? { offered, ...newCandidate };
      seat.candidates.set(offered.hash, candidate);
      if (candidate.workers++ > 0) continue;
      candidate.joinedMs = this.#owner.monoMs;
      if (this.#rankOf(appId, name, candidate) < 0) for (const each of seat.candidates.values()) each.isMissed = false;
      seat.hasChanged = true;
      this.review(appId);
    }
  }

  /** May be called twice for a session. */
  left(session: Session): void {
    if (!this.#counted.delete(session)) return;
    const { appId } = session.info;
    for (const [name, { hash }] of this.#office.offersOf(session)!) {
      const seat = this.#seat(appId, name);
      const candidate = seat.candidates.get(hash)!;
      seat.leftMs = candidate.leftMs = this.#owner.monoMs;
      if (--candidate.workers > 0) continue;
      candidate.isMissed ||= this.#office.ranksOf(appId).get(name)?.newest === hash;
      seat.hasChanged = true;
      this.review(appId);
    }
  }

  /** The hashes of the declarations that are or were current, and of which a worker has left within `absenceMs`. */
  expectedBack(appId: number, name: string): string[] {
    const newest = this.#office.ranksOf(appId).get(name)?.newest;
    return this.#candidatesOf(appId, name).flatMap(({ offered: { hash }, isMissed, leftMs }) =>
      (isMissed || hash === newest) && this.#owner.monoMs < leftMs + absenceMs ? hash : [],
    );
  }

  /** Until when a worker with this declaration is expected back. Infinite while one is connected. Monotonic clock. */
  expectedUntilMs(appId: number, name: string, hash: string): number {
    const { workers, leftMs } = this.#seats.get(appId)?.get(name)?.candidates.get(hash) ?? newCandidate;
    return workers > 0 ? Number.POSITIVE_INFINITY : leftMs + absenceMs;
  }

  /** The declarations that connected workers have, lowest rank first. */
  connected(appId: number, name: string): Offered<Declaration>[] {
    return this.#candidatesOf(appId, name)
      .filter(({ workers }) => workers > 0)
      .sort((a, b) => this.#rankOf(appId, name, a) - this.#rankOf(appId, name, b))
      .map(({ offered }) => offered);
  }

  /** Yields the names for which two declarations have both been connected for `mixedMs`. */
  *mixed(): Generator<[appId: number, name: string]> {
    const isOld = ({ workers, joinedMs }: Candidate<Declaration>): boolean =>
      workers > 0 && this.#owner.monoMs >= joinedMs + mixedMs;
    for (const [appId, seats] of this.#seats) {
      if (this.#office.decidesFor(appId) !== true) continue;
      for (const [name, { candidates }] of seats)
        if (candidates.size > 1 && [...candidates.values()].filter(isOld).length > 1) yield [appId, name];
    }
  }

  /** Call this when a record from `Office.elect` was read back. */
  settled(appId: number, name: string): void {
    const seat = this.#seats.get(appId)?.get(name);
    if (seat?.isPending) Object.assign(seat, { isPending: false, hasChanged: true });
    this.review(appId);
  }

  /** Call this when replay has dropped the app's ranks. The declarations of its workers are new again. */
  forgotten(appId: number): void {
    for (const { candidates } of this.#seats.get(appId)?.values() ?? [])
      for (const candidate of candidates.values()) candidate.isKnown = false;
    this.review(appId);
  }

  /** True if one of the session's declarations is about to become current. */
  isAwaitedBy(session: Session): boolean {
    const { appId } = session.info;
    if (!this.#counted.has(session) || this.#office.decidesFor(appId) === false) return false;
    if (this.#changed.has(appId)) return true;
    return [...this.#office.offersOf(session)!.keys()].some((name) => this.#seat(appId, name).isPending);
  }

  decide(): void {
    for (let appId: number | undefined; (appId = this.#timers.takeDue()) !== undefined;) this.review(appId);
    for (const appId of this.#changed) {
      const decides = this.#office.decidesFor(appId);
      if (decides === undefined) this.#owner.timers.lookAgainIn(100);
      else if (this.#decideApp(appId, decides)) this.#changed.delete(appId);
    }
  }

  /** Returns false if the batch has had no room for all decisions. */
  #decideApp(appId: number, decides: boolean): boolean {
    const { monoMs, activeSinceMs, decisions } = this.#owner;
    const all = decides ? this.#office.ranksOf(appId) : undefined;
    for (const [name, { current }] of all ?? []) if (current !== undefined) this.#seat(appId, name);
    const seats = this.#seats.get(appId) ?? new Map<string, Seat<Declaration>>();
    const vacant = new Map<string, number>();
    for (const [name, seat] of seats) {
      if (decisions.room === 0) return false;
      if (seat.isPending) continue;
      const ranks = all?.get(name);
      this.#dropAbsent(appId, seat);
      while (decides && !seat.isPending) {
        const winner = this.#winner(appId, seat, ranks);
        if (winner === undefined) break;
        if (!this.#elect(appId, name, winner.offered)) winner.retryMs = monoMs + absenceMs;
      }
      if (seat.hasChanged && !seat.isPending && ranks?.current !== undefined) this.#regroup(appId, name, seat);
      if (seat.candidates.size > 0) continue;
      const vacantMs = monoMs - Math.max(seat.leftMs, activeSinceMs);
      if (ranks?.current === undefined) seats.delete(name);
      else if (vacantMs >= absenceMs) vacant.set(name, vacantMs);
      else this.#reviewAt(appId, activeSinceMs + absenceMs);
    }
    if (seats.size === 0) this.#seats.delete(appId);
    if (vacant.size === 0) return true;
    for (const name of this.#office.abandoned(appId, vacant)) this.#elect(appId, name, undefined);
    this.#reviewAt(appId, monoMs + dayMs);
    return true;
  }

  #regroup(appId: number, name: string, seat: Seat<Declaration>): void {
    const knownMs = this.#knownMs(seat);
    seat.hasChanged = this.#owner.monoMs < knownMs;
    if (seat.hasChanged) this.#reviewAt(appId, knownMs);
    this.#office.regrouped?.(appId, name, !seat.hasChanged);
  }

  /** From when on the owner knows all workers. Monotonic clock. */
  #knownMs({ isInherited }: Seat<Declaration>): number {
    return this.#owner.activeSinceMs + (isInherited ? absenceMs : 0);
  }

  #dropAbsent(appId: number, { candidates }: Seat<Declaration>): void {
    for (const [hash, { workers, leftMs }] of candidates) {
      if (workers > 0) continue;
      if (this.#owner.monoMs >= leftMs + absenceMs) candidates.delete(hash);
      else this.#reviewAt(appId, leftMs + absenceMs);
    }
  }

  /** The candidate that must become current now. */
  #winner(appId: number, seat: Seat<Declaration>, ranks?: Ranks<Declaration>): Candidate<Declaration> | undefined {
    const { monoMs } = this.#owner;
    const rankOf = ({ offered }: Candidate<Declaration>): number => ranks?.rankOf(offered.hash) ?? -1;
    let first: Candidate<Declaration> | undefined;
    let highest: Candidate<Declaration> | undefined;
    for (const candidate of seat.candidates.values()) {
      candidate.isKnown ||= rankOf(candidate) >= 0;
      if (candidate.workers === 0) continue;
      if (monoMs < candidate.retryMs) this.#reviewAt(appId, candidate.retryMs);
      else if (!candidate.isKnown) first ??= candidate;
      else if (highest === undefined || rankOf(candidate) > rankOf(highest)) highest = candidate;
    }
    const winner = first ?? highest;
    if (winner === undefined) return undefined;
    const isNewest = winner.offered.hash === ranks?.newest;
    if (isNewest && ranks.current !== undefined) return undefined;
    const earliestMs = first !== undefined || isNewest ? monoMs : this.#knownMs(seat);
    if (monoMs >= earliestMs) return winner;
    this.#reviewAt(appId, earliestMs);
    return undefined;
  }

  #elect(appId: number, name: string, offered: Offered<Declaration> | undefined): boolean {
    const seat = this.#seat(appId, name);
    seat.isPending = this.#office.elect(appId, name, offered);
    seat.isInherited &&= !seat.isPending;
    return seat.isPending;
  }

  #reviewAt(appId: number, monoMs: number): void {
    const { timers } = this.#owner;
    this.#timers.bringForward(appId, appId, timers.now(Follows.ELAPSED) + Math.max(1, monoMs - this.#owner.monoMs));
  }

  #candidatesOf(appId: number, name: string): Candidate<Declaration>[] {
    return [...(this.#seats.get(appId)?.get(name)?.candidates.values() ?? [])];
  }

  #rankOf(appId: number, name: string, { offered }: Candidate<Declaration>): number {
    return this.#office.ranksOf(appId).get(name)?.rankOf(offered.hash) ?? -1;
  }

  #seat(appId: number, name: string): Seat<Declaration> {
    let seats = this.#seats.get(appId);
    if (seats === undefined) this.#seats.set(appId, (seats = new Map()));
    let seat = seats.get(name);
    if (seat === undefined) seats.set(name, (seat = new Seat()));
    return seat;
  }
}
