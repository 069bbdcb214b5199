import { addCount } from '../../../../../base/counts.js';
import { Heap } from '../../../../../base/heap.js';
import { SetMap } from '../../../../../base/set-map.js';
import { chunkRows } from '../../containers/chunk-list.js';
import { WordColumn } from '../../containers/columns.js';
import type { App, ReadyQueue } from '../../tables/apps/ready-queue.js';
import { leaseMs } from '../../tables/runs/lease-times.js';
import type { Tables } from '../../tables/shard-state.js';
import { BlockedWorkers } from './blocked-workers.js';
import { Pools } from './pools.js';
import { Fleet, type Offer, reservationMsMin, Session, type SessionFilter, type SessionInfo } from './session.js';

/**
 * A session gets new leases only if the owner has answered one of its pings within this time. Without a recent answer,
 * the worker doesn't know whether this process still owns the shard, and would return the leases.
 */
const answeredWithinMs = 4_000;
/**
 * After a session's reservation has timed out, there is a pause before the session can be reserved again. The pause is
 * the timeout multiplied by this number. For example, a timeout of 5 s is followed by a pause of 20 s. `pickIdle`
 * explains reservations.
 */
const pausesPerReservation = 4;
const soleIsolationMs = 10_000;
const toUtf8 = new TextEncoder();
const isBefore = (a: Offer, b: Offer): boolean => a.rank < b.rank;

/** The sessions that serve a ready queue and can accept more runs. */
class Offers extends Heap<Offer> {
  /** The session that was picked last, if it runs the queue's processor in batches. */
  collector: Session | undefined;
}

type State = Tables<'runs' | 'queues' | 'workers'>;

/** All sessions of a shard, the current session of each worker, and the sessions that can get leases. */
export class SessionTable {
  readonly blocked: BlockedWorkers = new BlockedWorkers();
  readonly pools: Pools;
  readonly #state: State;
  readonly #byId: Map<number, Session> = new Map<number, Session>();
  readonly #byIndex: (Session | undefined)[] = [undefined];
  readonly #countByApp: Map<number, number> = new Map<number, number>();
  /** The same for the sessions that take any processor. */
  readonly #anyByApp: Map<number, number> = new Map<number, number>();
  readonly #free: number[] = [];
  readonly #current: Map<string, Session> = new Map<string, Session>();
  readonly #byWorker = new SetMap<string, Session>();
  readonly #heaps = new WeakMap<ReadyQueue, Offers>();
  readonly #fleets = new Map<number, Fleet>();
  /** The index of the session that holds each lease, by row. */
  readonly #holders = new WordColumn();
  #rows = 0;
  readonly #removed: (session: Session) => void;

  /** The callback `freed` gets each session that `removeIfUnused` removes. */
  constructor(state: State, freed: (session: Session) => void) {
    this.#state = state;
    this.#removed = freed;
    this.pools = new Pools(state, this);
  }

  get size(): number {
    return this.#byId.size;
  }

  /** Returns undefined if the session is closed or unknown. */
  find(sessionId: number): Session | undefined {
    return this.#byId.get(sessionId);
  }

  at(index: number): Session | undefined {
    return this.#byIndex[index];
  }

  /** The session that holds the run's lease. Undefined if it has none, or no worker has claimed it. */
  holderOf(row: number): Session | undefined {
    return row < this.#rows ? this.#byIndex[this.#holders.get(row)] : undefined;
  }

  addLease(session: Session, row: number): void {
    for (; this.#rows <= row; this.#rows += chunkRows) this.#holders.grow();
    this.#holders.set(row, session.index);
    session.leases.push(this.#state.runs, row);
  }

  removeLease(session: Session, row: number): void {
    this.#holders.set(row, 0);
    session.leases.remove(this.#state.runs, row);
  }

  fleetOf(appId: number): Fleet {
    let fleet = this.#fleets.get(appId);
    if (fleet === undefined) this.#fleets.set(appId, (fleet = new Fleet()));
    return fleet;
  }

  /** The number of the app's leases that are decided but not read back. */
  leasing(appId: number): number {
    return this.#fleets.get(appId)?.leasing ?? 0;
  }

  /** Returns a worker's newest session, or undefined if that session is closed. */
  current(appId: number, workerId: string): Session | undefined {
    return this.#current.get(`${appId}/${workerId}`);
  }

  /** A worker's sessions among `all`. */
  ofWorker(appId: number, workerId: string): Session[] {
    return [...this.#byWorker.get(`${appId}/${workerId}`)];
  }

  /**
   * True if `info` is of a proxy that a later one has replaced, or of an adopter that must wait, because another one has a
   * live session (see lease-notes.ts).
   */
  isLocked({ appId, workerId, adopter, generation }: SessionInfo, monoMs: number): boolean {
    if (generation !== undefined) {
      return this.ofWorker(appId, workerId).some(({ info }) => (info.generation ?? 0) > generation);
    }
    const holder = adopter === undefined ? undefined : this.current(appId, workerId);
    if (holder === undefined || holder.isFenced || holder.info.adopter === adopter) return false;
    return monoMs - Math.max(holder.attachedMs, holder.lastPongMs) < leaseMs;
  }

  /** True if the session's worker is in touch, whether or not it takes more runs. */
  isHeard(session: Session | undefined, monoMs: number): boolean {
    return session?.isCurrent === true && monoMs - session.lastPongMs < answeredWithinMs;
  }

  attach(info: SessionInfo, monoMs = 0): Session {
    const { queues, workers } = this.#state;
    this.blocked.remove(info);
    const name = toUtf8.encode(info.workerId);
    const worker = workers.intern(name, 0, name.length, info.incarnation);
    const served = [false, true].flatMap((needsArtifacts) =>
      [...new Set(info.processors)].map((each) => queues.at(queues.internName(info.appId, each, needsArtifacts))),
    );
    const index = this.#free.pop() ?? this.#byIndex.length;
    const session = new Session(index, info, worker, served, this.fleetOf(info.appId));
    session.attachedMs = monoMs;
    session.isPaused = this.#isPaused(info);
    this.#byIndex[index] = session;
    this.#byId.set(info.sessionId, session);
    addCount(this.#countByApp, info.appId, 1);
    if (info.anyProcessor === true) addCount(this.#anyByApp, info.appId, 1);
    this.pools.attach(session);
    const key = `${info.appId}/${info.workerId}`;
    this.#byWorker.add(key, session);
    const previous = this.#current.get(key);
    if (previous !== undefined && previous.info.generation !== info.generation) previous.isFenced = true;
    if (previous !== undefined && previous.info.sessionId > info.sessionId) {
      // This request was sent on an older connection of the worker and arrived late.
      session.isSuperseded = true;
      return session;
    }
    if (previous !== undefined) {
      previous.isSuperseded = true;
      if (previous.info.adopter !== info.adopter) previous.isFenced = true;
      if (previous.info.incarnation === info.incarnation) session.inheritCredit(previous);
    }
    this.#current.set(key, session);
    return session;
  }

  detach(session: Session, isClosedByWorker = false): void {
    session.isClosed = true;
    session.isClosedByWorker = isClosedByWorker;
    if (this.#byId.delete(session.info.sessionId)) {
      addCount(this.#countByApp, session.info.appId, -1);
      if (session.info.anyProcessor === true) addCount(this.#anyByApp, session.info.appId, -1);
    }
    this.#withdraw(session);
    const key = `${session.info.appId}/${session.info.workerId}`;
    if (this.#current.get(key) === session) this.#current.delete(key);
    this.removeIfUnused(session);
  }

  /** Takes the session out of all indexes from which a worker is chosen. */
  #withdraw(session: Session): void {
    this.pools.detach(session);
    for (const offer of session.offers) {
      const heap = this.#heaps.get(offer.queue);
      heap?.remove(offer);
      if (heap?.collector === session) heap.collector = undefined;
    }
  }

  /**
   * Updates `Session.isPaused` in the app's sessions, and returns those that have just been paused. A paused session is in
   * no heap, and only in the pools of its trials, so the choice of a worker never has to look for a pause.
   */
  followPauses(appId: number, monoMs: number): Session[] {
    const changed = [...this.all()].filter(
      ({ info, isPaused }) => info.appId === appId && isPaused !== this.#isPaused(info),
    );
    for (const session of changed) {
      session.isPaused = !session.isPaused;
      if (session.isClosed) continue;
      session.isReserved = false;
      this.#withdraw(session);
      this.pools.attach(session);
      this.makeAvailable(session, monoMs);
    }
    return changed.filter(({ isPaused }) => isPaused);
  }

  #isPaused({ appId, workerId }: SessionInfo): boolean {
    return this.#state.queues.apps.get(appId)?.pauses?.coversWorker(workerId) === true;
  }

  /** The connected workers that would serve the queue if they weren't paused. */
  pausedFor(queue: ReadyQueue): Session[] {
    if (!queue.app.pauses?.workers.size) return [];
    return [...this.#byId.values()].filter(
      (each) => each.isBarredFrom(queue) && each.isCurrent && !each.isDraining && each.suits(queue),
    );
  }

  /** Removes the session if it is closed and holds no leases. */
  removeIfUnused(session: Session): void {
    if (!session.isClosed || session.leases.size > 0 || this.#byIndex[session.index] !== session) return;
    this.#byIndex[session.index] = undefined;
    this.#byWorker.delete(`${session.info.appId}/${session.info.workerId}`, session);
    this.#free.push(session.index);
    this.#removed(session);
    this.#state.workers.release(session.worker);
    for (const queue of session.queues) this.#state.queues.release(queue.index);
  }

  /** The ids of the apps that have attached sessions. */
  appIds(): IterableIterator<number> {
    return this.#countByApp.keys();
  }

  /** True if one of the app's attached sessions takes any processor. */
  takesAny(app: App): boolean {
    return this.#anyByApp.size > 0 && this.#anyByApp.has(app.id);
  }

  /** All attached sessions, and closed ones that still hold leases. */
  *all(): IterableIterator<Session> {
    for (const session of this.#byIndex) if (session !== undefined) yield session;
  }

  attached(): IterableIterator<Session> {
    return this.#byId.values();
  }

  mayLease(session: Session, monoMs: number): boolean {
    return (
      this.isResponsive(session, monoMs) &&
      !session.isReserved &&
      !session.isAlone &&
      session.hasRoom(undefined, monoMs)
    );
  }

  hasRoomAt(session: Session, queue: ReadyQueue, monoMs: number): boolean {
    return this.mayLease(session, monoMs) && session.hasRoom(queue, monoMs);
  }

  isResponsive(session: Session, monoMs: number): boolean {
    return (
      session.isCurrent &&
      !session.isDraining &&
      !session.isRecalled &&
      session.stall === undefined &&
      monoMs - session.lastPongMs < answeredWithinMs
    );
  }

  /**
   * Call this whenever a session may have become ready, responsive or free. Makes it a candidate again, for `pick` and in
   * the shortlists that have parked it.
   */
  makeAvailable(session: Session, monoMs: number): void {
    this.unpark(session, monoMs);
    if (session.isPaused || !this.mayLease(session, monoMs)) return;
    for (const offer of session.offers) {
      if (offer.index >= 0) continue;
      let heap = this.#heaps.get(offer.queue);
      if (heap === undefined) this.#heaps.set(offer.queue, (heap = new Offers(isBefore)));
      offer.rank = session.rank;
      heap.push(offer);
    }
  }

  /** Returns the session to the shortlists whose condition it meets again. */
  unpark(session: Session, monoMs: number): void {
    if (session.parkedIn.size > 0) for (const list of session.parkedIn) list.offer(session, monoMs);
  }

  /** Number of candidates for `pick`. Some of them may have no room any more. */
  candidates(queue: ReadyQueue): number {
    return this.#heaps.get(queue)?.size ?? 0;
  }

  /** See `Session.setFull`. */
  setFull(session: Session, isFull: boolean): void {
    if (!session.setFull(isFull)) return;
    for (const offer of session.offers) if (session.rank < offer.rank) this.#rerank(offer);
    for (const tier of session.tiers) tier.rerank(session);
  }

  /**
   * Chooses the session for the next run of this queue. Of the sessions that can accept the run, the one with the
   * lowest `Session.rank` wins. But a batch that has begun to collect is filled first, so that a trickle of runs isn't
   * spread over all workers. Returns undefined if no session can accept the run.
   */
  pick(queue: ReadyQueue, monoMs: number): Session | undefined {
    const heap = this.#heaps.get(queue);
    if (heap === undefined) return undefined;
    const { collector } = heap;
    if (collector?.batchOf(queue)?.isCollecting(monoMs)) {
      if (this.hasRoomAt(collector, queue, monoMs)) return collector;
    }
    for (let offer = heap.peek(); offer !== undefined; offer = heap.peek()) {
      const { session } = offer;
      if (!this.mayLease(session, monoMs) || !session.hasRoom(queue, monoMs)) heap.remove(offer);
      else if (session.rank > offer.rank) this.#rerank(offer);
      else {
        heap.collector = session.batchOf(queue) && session;
        return session;
      }
    }
    return undefined;
  }

  #rerank(offer: Offer): void {
    offer.rank = offer.session.rank;
    this.#heaps.get(offer.queue)?.changed(offer);
  }

  /**
   * Counts a lease against the session's limit, and advances the session's position in weighted fair queuing.
   *
   * `session.key` is the session's virtual finish time. The session with the lowest key gets the next run, and each
   * lease or full batch adds 1 / weight to its key. Before that addition, a key below the app's virtual time
   * (`fleet.pickedKey`) is raised to that time. Otherwise a new or idle session would have a far lower key than the
   * others, and would get every run until it caught up.
   */
  useCredit(session: Session, queue: ReadyQueue): void {
    const { fleet } = session;
    const from = Math.max(session.key, fleet.pickedKey);
    fleet.pickedKey = from;
    session.key = from + 1 / (session.weight * (session.batchOf(queue)?.settings.size ?? 1));
    session.useCredit(queue);
  }

  /** Frees a lease's credit, so that the worker can get another run. `hasEnded`: the lease's attempt has ended. */
  freeCredit(session: Session, queue: ReadyQueue, hasEnded: boolean, monoMs: number): void {
    if (hasEnded) session.attemptEnded(queue, monoMs);
    else session.freeCredit(queue);
    if (session.inUse === 0 && session.isAlone) {
      session.isAlone = false;
      session.wasAlone = true;
    }
    this.makeAvailable(session, monoMs);
  }

  /**
   * Returns an idle session on which a suspect (see `isSuspect`) can run alone. If no session is idle, returns
   * undefined and reserves the least busy one. A reserved session gets no new leases, so it becomes idle when its
   * attempts end. No further session is reserved if half of the app's responsive sessions (rounded down, but at least
   * one) are already reserved or executing a suspect.
   *
   * Two rules keep suspects from blocking other runs:
   * - After a suspect, a session must take an ordinary run before the next suspect, unless no ordinary run is ready for
   *   it.
   * - A reservation times out if a long attempt keeps the session busy. After a pause, the session can be reserved
   *   again with twice the timeout, so the suspect runs eventually.
   *
   * `others` are the queues whose ordinary runs could start. If `among` is given, only these sessions can be returned or reserved.
   */
  pickIdle(
    queue: ReadyQueue,
    others: readonly ReadyQueue[],
    monoMs: number,
    among?: SessionFilter,
  ): Session | undefined {
    let responsive = 0;
    let reserved = 0;
    let least: Session | undefined;
    for (const session of this.#byId.values()) {
      if (session.info.appId !== queue.app.id || !this.isResponsive(session, monoMs)) continue;
      if (session.isBarredFrom(queue)) continue;
      responsive++;
      const isWanted = others.some((each) => session.serves(each));
      if (session.isReserved && isWanted && monoMs - session.reservedMs >= session.reservationMs) {
        session.isReserved = false;
        session.pausedUntilMs = monoMs + pausesPerReservation * session.reservationMs;
        session.reservationMs *= 2;
        this.makeAvailable(session, monoMs);
      }
      if (session.isAlone || session.isReserved) reserved++;
      if (session.isAlone || (session.wasAlone && isWanted) || !session.serves(queue)) continue;
      if (among?.(session) === false) continue;
      if (session.inUse === 0) {
        session.reservationMs = reservationMsMin;
        session.pausedUntilMs = Number.NEGATIVE_INFINITY;
        return session;
      }
      if (
        !session.isReserved &&
        monoMs >= session.pausedUntilMs &&
        (least === undefined || session.inUse < least.inUse)
      )
        least = session;
    }
    if (least !== undefined && reserved < Math.max(1, responsive >> 1)) {
      least.isReserved = true;
      least.reservedMs = monoMs;
      least.fleet.hasReserved = true;
    }
    return undefined;
  }

  /** Call this when a session's only run is a suspect. The session gets no other runs meanwhile. */
  isolate(session: Session, monoMs: number): void {
    session.isReserved = false;
    session.isAlone = true;
    session.fleet.isolatedMs = monoMs;
  }

  /**
   * If the app has only one responsive worker, limits how long a suspect (see `pickIdle`) has that worker to itself.
   * After `soleIsolationMs`, the worker gets ordinary runs again, even though the suspect is still running. Otherwise
   * one long-running suspect would block the whole app. Other suspects still wait until the worker is idle.
   */
  limitIsolation(app: App, monoMs: number): void {
    const fleet = this.fleetOf(app.id);
    if (fleet.isolatedMs === undefined || monoMs - fleet.isolatedMs < soleIsolationMs) return;
    const sessions = [...this.#byId.values()].filter(
      (session) => session.info.appId === app.id && !session.isPaused && this.isResponsive(session, monoMs),
    );
    if (!sessions.some(({ isAlone }) => isAlone)) fleet.isolatedMs = undefined;
    else if (sessions.length === 1) {
      sessions[0]!.isAlone = false;
      this.makeAvailable(sessions[0]!, monoMs);
    }
  }

  /** Ends the app's reservations. Call this when the app has no suspects left (see `pickIdle`). */
  endReservations(app: App, monoMs: number): void {
    this.fleetOf(app.id).hasReserved = false;
    for (const session of this.#byId.values()) {
      if (!session.isReserved || session.info.appId !== app.id) continue;
      session.isReserved = false;
      this.makeAvailable(session, monoMs);
    }
  }

  /** Makes all leases unclaimed again, and releases what the sessions refer to. The table is unusable afterwards. */
  giveBack(): void {
    const { runs, workers, queues } = this.#state;
    for (const session of this.all()) {
      const { unclaimed } = workers.at(session.worker);
      for (let row = session.leases.head; row !== 0; row = session.leases.head) {
        session.leases.remove(runs, row);
        unclaimed.push(runs, row);
      }
      for (const queue of session.queues) queues.release(queue.index);
      workers.release(session.worker);
    }
  }
}
