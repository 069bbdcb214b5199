import { taskd } from '../../../../../net/wire/generated/messages.js';
import { nextSpec } from '../../derived/attempt-settings.js';
import { HotWriter } from '../../formats/hot-records.js';
import { type App, isTurnOfOldest, type ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Shortage } from '../decisions/shortage.js';
import type { LeaseCheck } from '../holds/hold.js';
import { holds, holdsIn, maskOf } from '../holds/holds.js';
import { JobSpread } from '../routing/external-ids.js';
import type { Fleet, Session } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';
import { AwaitedBatches } from './awaited-batches.js';
import { OpenQueue, OpenQueues } from './open-queues.js';

interface OpenApp {
  readonly fleet: Fleet;
  /** A queue is removed when it is empty or held, or when none of its workers has room for another run. */
  readonly queues: OpenQueues;
}

/**
 * Gives leases to workers, for the runs that no hold stops. Apps take turns. In each app, the run with the highest priority
 * comes first, but see `isTurnOfOldest`.
 */
export class Dispatcher {
  readonly #state: ShardState;
  readonly #owner: Owner;
  readonly #spread: JobSpread;
  readonly #batches: AwaitedBatches;
  readonly #writer: HotWriter = new HotWriter();
  #nextApp = 0;
  /** How many more leases the disk has room for. */
  #leasesLeft = 0;

  constructor(state: ShardState, owner: Owner) {
    this.#state = state;
    this.#owner = owner;
    this.#spread = new JobSpread(state, owner.router);
    this.#batches = new AwaitedBatches(state, owner);
  }

  decide(shortage: Shortage | undefined): void {
    const owner = this.#owner;
    this.#leasesLeft = shortage?.leases ?? Number.POSITIVE_INFINITY;
    owner.sessions.pools.sweep(owner.monoMs);
    owner.avoidance.health.review(owner.monoMs);
    for (const hold of holds) hold.beforeLeases?.(this.#state, owner, shortage);
    const apps = this.#openApps();
    while (apps.length > 0 && this.#hasRoom) {
      const at = this.#nextApp++ % apps.length;
      if (!this.#leaseOne(apps[at]!)) apps.splice(at, 1);
    }
    for (const hold of holds) hold.afterLeases?.(this.#state, owner);
    this.#batches.review();
  }

  /** The run gets its turn again. */
  handedBack(row: number): void {
    const fleet = this.#owner.sessions.fleetOf(this.#state.queues.of(row).app.id);
    fleet.picks = Math.max(0, fleet.picks - 1);
  }

  get #hasRoom(): boolean {
    return this.#leasesLeft > 0 && this.#owner.decisions.room > 0;
  }

  /** Leases the suspects, and lists the other queues that may get leases. */
  #openApps(): OpenApp[] {
    const { sessions, monoMs } = this.#owner;
    const apps: OpenApp[] = [];
    for (const appId of sessions.appIds()) {
      const app = this.#state.queues.apps.get(appId);
      if (app === undefined) continue;
      const fleet = sessions.fleetOf(appId);
      const needsIdleWorker = app.suspectQueues.size > 0 && this.#leaseSuspects(app);
      if (!needsIdleWorker && fleet.hasReserved) sessions.endReservations(app, monoMs);
      if (app.busy.length === 0) continue;
      if (fleet.isolatedMs !== undefined) sessions.limitIsolation(app, monoMs);
      const queues: OpenQueue[] = [];
      for (const queue of app.busy) {
        const open = queue.isStalled || !this.#mayFindWorker(queue) ? undefined : this.#open(queue);
        if (open !== undefined && !this.#isFull(open)) queues.push(open);
      }
      if (queues.length > 0) apps.push({ fleet, queues: new OpenQueues(this.#state.runs, queues) });
    }
    return apps;
  }

  /** Returns false if the app gets no further lease in this round. */
  #leaseOne(app: OpenApp): boolean {
    const { runs } = this.#state;
    const wantsOldest = isTurnOfOldest(app.fleet.picks);
    for (;;) {
      const open = wantsOldest ? app.queues.oldest() : app.queues.top(app.fleet.picks + 1);
      if (open === undefined) return false;
      if (open.mask !== 0 && this.#isFull(open)) {
        app.queues.remove(open);
        continue;
      }
      const row = open.queue.next(runs, wantsOldest);
      const outcome = row === 0 ? 'wait' : this.#tryLease(open, row);
      if (outcome === 'wait' || open.queue.size === 0) app.queues.remove(open);
      else app.queues.changed(open);
      if (outcome === 'start') {
        app.fleet.picks++;
        return true;
      }
      if (outcome === 'moved' && !this.#owner.decisions.countSkip()) return false;
    }
  }

  #tryLease(open: OpenQueue, row: number): LeaseCheck {
    const { queue, mask } = open;
    const check = mask === 0 ? 'start' : this.#check(open, row, true);
    if (check !== 'start') return check;
    if (this.#owner.avoidance.applies(queue, row)) return this.#tryAvoiding(open, row);
    const session = this.#workerFor(queue, row);
    if (session === undefined) return 'wait';
    this.#lease(open, row, session);
    return 'start';
  }

  /** The run avoids some workers, so a run behind it may get the lease. */
  #tryAvoiding(open: OpenQueue, first: number): LeaseCheck {
    const { avoidance, monoMs } = this.#owner;
    const placed = avoidance.place(open.queue, first, monoMs);
    if (placed === undefined) return 'wait';
    const check = placed.row === first ? 'start' : this.#check(open, placed.row, false);
    if (check !== 'start') return check;
    avoidance.leased(open.queue, placed.session, monoMs);
    this.#lease(open, placed.row, placed.session);
    return 'start';
  }

  // Holds.

  /** Undefined if a hold closes the queue. */
  #open(queue: ReadyQueue): OpenQueue | undefined {
    const mask = maskOf(this.#state, this.#owner, queue);
    return mask !== 0 && this.#owner.isClosed(queue) ? undefined : new OpenQueue(queue, mask);
  }

  #isFull({ queue, mask }: OpenQueue): boolean {
    for (const hold of holdsIn(mask)) if (hold.isFull?.(this.#state, this.#owner, queue)) return true;
    return false;
  }

  #check({ mask }: OpenQueue, row: number, isNext: boolean): LeaseCheck {
    for (const hold of holdsIn(mask)) {
      const check = hold.check?.(this.#state, this.#owner, row, isNext) ?? 'start';
      if (check !== 'start') return check;
    }
    return 'start';
  }

  // Workers.

  #mayFindWorker(queue: ReadyQueue): boolean {
    const { router, sessions, avoidance, monoMs } = this.#owner;
    if (!router.isNeededFor(queue)) return sessions.candidates(queue) > 0;
    return router.hasRoom(queue, monoMs) || avoidance.applies(queue, queue.first());
  }

  #workerFor(queue: ReadyQueue, row: number): Session | undefined {
    const { router, sessions, monoMs } = this.#owner;
    if (sessions.takesAny(queue.app)) return this.#spread.pick(queue, row, monoMs);
    if (queue.route === undefined) return sessions.pick(queue, monoMs);
    return router.pick(queue, row, monoMs);
  }

  // Suspects.

  /**
   * Leases each suspect (see `isSuspect`) to an idle worker, so that another crash affects no other runs. Returns false if
   * all were held, so that no worker need be kept free.
   */
  #leaseSuspects(app: App): boolean {
    const { avoidance, sessions, monoMs } = this.#owner;
    let isFound = false;
    for (const queue of app.suspectQueues) {
      const open = this.#open(queue);
      for (let row = 0; open !== undefined && (row = this.#nextSuspect(open)) !== 0;) {
        isFound = true;
        if (!this.#hasRoom || this.#isFull(open)) break;
        const isNarrowed = avoidance.applies(queue, row) || sessions.takesAny(app);
        const among = isNarrowed ? avoidance.workersFor(queue, row, monoMs) : undefined;
        const others = app.busy.filter((each) => !each.isStalled && !this.#owner.isClosed(each));
        const session = sessions.pickIdle(queue, others, monoMs, among);
        if (session === undefined) break;
        if (among !== undefined) avoidance.leased(queue, session, monoMs);
        if (this.#lease(open, row, session)) sessions.isolate(session, monoMs);
      }
    }
    return isFound;
  }

  /** Moves the first suspect that no hold skips to the front. Returns its row if the holds let it start, otherwise 0. */
  #nextSuspect(open: OpenQueue): number {
    const { runs } = this.#state;
    const { suspects } = open.queue;
    const isSkipped = (row: number): boolean =>
      holdsIn(open.mask).some((hold) => hold.skipsSuspect?.(this.#state, this.#owner, row));
    do {
      let row = suspects.head;
      while (row !== 0 && isSkipped(row)) row = runs.next.get(row);
      if (row === 0) return 0;
      suspects.remove(runs, row);
      suspects.insertBefore(runs, row, suspects.head);
      const check = this.#check(open, row, true);
      if (check !== 'moved') return check === 'start' ? row : 0;
    } while (this.#owner.decisions.countSkip());
    return 0;
  }

  // Leases.

  /**
   * Takes the run out of its queue, and adds its RunLeased. The lease counts against all limits before it is read back. If
   * a decision on the run is pending, returns false, and the run stays out of its queue until that is read back.
   */
  #lease({ queue, mask }: OpenQueue, row: number, session: Session): boolean {
    const { decisions, sessions, lateStarts, monoMs } = this.#owner;
    queue.take(this.#state.runs, row);
    lateStarts.expireIfLate(row);
    if (decisions.isPending(row)) return false;
    this.#leasesLeft--;
    session.lacks?.leased(queue.processor, monoMs);
    const batch = session.batchOf(queue);
    if (batch !== undefined) {
      batch.granted(monoMs);
      this.#batches.granted(row, queue.app);
    }
    sessions.useCredit(session, queue);
    // The lease may have begun a batch, which has room for more runs.
    if (batch !== undefined) sessions.unpark(session, monoMs);
    session.fleet.leasing++;
    session.leasing++;
    if (mask !== 0) for (const hold of holdsIn(mask)) hold.granted?.(this.#state, this.#owner, row);
    decisions.addOnRun(row, taskd.RecordType.RUN_LEASED, this.#encodeLease(row, session), session, queue);
    return true;
  }

  #encodeLease(row: number, session: Session): Uint8Array {
    const { runs, workers, specs, ownership } = this.#state;
    const { lateStarts } = this.#owner;
    const { bytes, incarnation } = workers.at(session.worker);
    const own = specs.at(runs.spec.get(row));
    const completed = nextSpec(this.#state, row);
    const { attemptsMax, timeoutMs } = completed ?? own;
    const isGuarded = attemptsMax === 1 || session.info.adopter !== undefined || lateStarts.applies(row);
    return this.#writer.leased(
      ownership.epoch,
      runs.id.get(row),
      runs.attempts.get(row) + 1,
      runs.lost.get(row),
      bytes,
      incarnation,
      timeoutMs,
      isGuarded,
      completed?.retry,
    );
  }
}
