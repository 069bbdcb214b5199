import { BoundedMap } from '../../../../../base/bounded-map.js';
import { settingName } from '../../../../../base/setting-names.js';
import { describeThrown } from '../../../../../base/thrown.js';
import type { Picker } from '../../../../../discovery/picker.js';
import type { WorkerCandidate } from '../../../../../discovery/plugin.js';
import { pluginPrefix } from '../../../../../model/policy-rules.js';
import { SeededRandom } from '../../../../../runtime/seeded-random.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { Route } from '../../tables/apps/route.js';
import type { Job } from '../../tables/jobs/job-table.js';
import { Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import { Rotation } from '../sessions/rotation.js';
import type { Session, SessionFilter } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { SessionTree } from '../sessions/session-tree.js';
import type { Tier } from '../sessions/tier.js';

/** Creates the picker with this name. Returns undefined if there is none. */
export type PickerSource = (name: string) => Picker | undefined;

const memoriesMax = 10_000;

/** What a strategy remembers of a route. It must outlive the queue, which ends whenever the route has no run or job. */
interface Memory {
  picker: Picker | undefined;
  /** For the runs without a job, by tier. */
  readonly rotations: Rotation[];
}

/** The sessions among which a strategy chooses: those of `tiers` that `among` accepts. */
interface Eligible {
  readonly tiers: readonly Tier[];
  readonly among: SessionFilter | undefined;
}

/** The name of one of a tier's shortlists. */
type ListName = 'serving' | 'responsive' | 'free';

type State = Tables<'runs' | 'jobs' | 'logClock' | 'relations' | 'ownership'>;

/**
 * Chooses the worker for a run whose ready queue has a route, or whose app has a worker that takes any processor. Other
 * queues use `SessionTable.pick`, unless the run avoids some workers (see avoidance.ts).
 *
 * A worker that takes any processor is a *stand-in*. It counts only while no connected worker names the processor, and
 * while it is not known to lack it (see lacks.ts).
 *
 * `consistent-hash`, `failover` and `failover-last` are *sticky*: they rank the workers, and a run waits for the
 * top-ranked one even if it is busy. Other strategies choose among the workers that have room for another lease. All
 * strategies prefer workers in the route's zone.
 *
 * A choice searches an index of the queue's workers (see pools.ts). Only a plugin's strategy and the methods that return
 * lists visit all of them.
 */
export class Router {
  readonly #state: State;
  readonly #sessions: SessionTable;
  readonly #pickers: PickerSource;
  /** By app, processor and route. Routes that differ only in `Route.bucket` share one. */
  readonly #memories = new BoundedMap<string, Memory>(memoriesMax, 'clear');
  readonly #memoryByQueue = new WeakMap<ReadyQueue, Memory>();
  /** By the kind of lease, and then by tier. A summary or a resumed flow must not use up the turns of the starts. */
  readonly #jobRotations = new WeakMap<Job, Record<string, Rotation[]>>();
  /** Gives each new rotation its first turn, so that jobs that fire together begin at different workers. */
  readonly #firstTurns = new WeakMap<SessionTree, Rotation>();
  readonly #problems = new WeakMap<ReadyQueue, string>();
  readonly #pinnedSessions = new WeakMap<ReadyQueue, Session>();
  #seeded: SeededRandom | undefined;
  #settledMs = 0;

  constructor(state: State, sessions: SessionTable, pickers: PickerSource) {
    this.#state = state;
    this.#sessions = sessions;
    this.#pickers = pickers;
  }

  /** Sticky strategies and broadcasts choose no worker before `monoMs`, so that all workers can reconnect first. */
  settleAt(monoMs: number): void {
    this.#settledMs = monoMs;
  }

  isSettled(monoMs: number): boolean {
    return monoMs >= this.#settledMs;
  }

  /** True just after a takeover, when more workers may be about to connect. */
  mayReconnect(monoMs: number): boolean {
    return this.#state.ownership.generation > 1 && !this.isSettled(monoMs);
  }

  /** False if `SessionTable.pick` can choose the workers of this queue. */
  isNeededFor(queue: ReadyQueue): boolean {
    return queue.route !== undefined || this.#sessions.takesAny(queue.app);
  }

  /** True if a run can't leave a stand-in that lacks its processor. The part of a broadcast can: see orphans.ts. */
  isTied({ route }: ReadyQueue, row: number): boolean {
    return Boolean(route?.worker) && !this.#state.relations.pinned.has(row);
  }

  /** The connected stand-ins for a queue, including those that lack its processor. */
  standIns(queue: ReadyQueue): Session[] {
    const tiers = this.#sessions.pools.of(queue).standIns ?? [];
    return listOf({ tiers, among: undefined }, 'serving', this.#state.logClock.monoMs);
  }

  /** The connected workers that may get the runs of a queue, busy or not. In the order of their ids, the route's zone first. */
  serving(queue: ReadyQueue): Session[] {
    return listOf(this.#eligible(queue), 'serving', this.#state.logClock.monoMs);
  }

  /** True if `serving` is not empty. */
  isServed(queue: ReadyQueue, among?: SessionFilter): boolean {
    return hasAny(this.#eligible(queue, among), 'serving', this.#state.logClock.monoMs);
  }

  /** Those of `serving` that answer. */
  responsive(queue: ReadyQueue, monoMs: number): Session[] {
    return listOf(this.#eligible(queue), 'responsive', monoMs);
  }

  hasResponsive(queue: ReadyQueue, monoMs: number, among?: SessionFilter): boolean {
    return hasAny(this.#eligible(queue, among), 'responsive', monoMs);
  }

  /** True if one of `responsive` has room, whether or not the strategy would choose it. */
  hasFree(queue: ReadyQueue, monoMs: number, among?: SessionFilter): boolean {
    return hasAny(this.#eligible(queue, among), 'free', monoMs);
  }

  /** True if a worker that the strategy may choose has room. */
  hasRoom(queue: ReadyQueue, monoMs: number, among?: SessionFilter): boolean {
    const pinned = this.#pinned(queue);
    if (pinned !== undefined) return this.#sessions.hasRoomAt(pinned, queue, monoMs) && among?.(pinned) !== false;
    return isSticky(queue.route)
      ? this.#freeSticky(queue, monoMs, among) !== undefined
      : this.hasFree(queue, monoMs, among);
  }

  /** Narrows a filter to the sessions that may get the runs of the queue. */
  restrict(queue: ReadyQueue, filter: SessionFilter): SessionFilter {
    const { tiers, among } = this.#eligible(queue, filter);
    return (session) => tiers.some((tier) => session.tiers.has(tier)) && among!(session);
  }

  /** Returns the session for the run in `row`, or undefined if the run must wait. */
  pick(queue: ReadyQueue, row: number, monoMs: number, filter?: SessionFilter): Session | undefined {
    const pinned = this.#pinned(queue);
    if (pinned !== undefined)
      return this.#sessions.hasRoomAt(pinned, queue, monoMs) && filter?.(pinned) !== false ? pinned : undefined;
    if (isSticky(queue.route)) return this.#freeSticky(queue, monoMs, filter);
    const strategy = queue.route?.strategy ?? '';
    const { tiers, among } = this.#eligible(queue, filter);
    for (let at = 0; at < tiers.length; at++) {
      const free = tiers[at]!.free(monoMs);
      let session: Session | undefined;
      if (strategy === '') {
        session = tiers[at]!.collecting(monoMs)?.search(monoMs, among, first) ?? free.search(monoMs, among, least);
      } else if (strategy === 'round-robin') {
        session = free.search(monoMs, among, (tree, accepts) => this.#nextInTurn(queue, row, at, tree, accepts));
      } else if (strategy === 'random') {
        session = free.search(monoMs, among, (tree, accepts) => tree.draw(this.#random, accepts));
      } else {
        const sessions = free.search(monoMs, among, all);
        if (sessions.length > 0) return this.#ask(queue, row, sessions);
      }
      if (session !== undefined) return session;
    }
    return undefined;
  }

  /** For a sticky strategy, the session that gets the runs of the queue now. */
  sticky(queue: ReadyQueue, monoMs: number, filter?: SessionFilter): Session | undefined {
    if (!isSticky(queue.route) || !this.isSettled(monoMs)) return undefined;
    const { strategy, bucket } = queue.route!;
    const { tiers, among } = this.#eligible(queue, filter);
    for (const tier of tiers) {
      const session =
        strategy === 'consistent-hash'
          ? tier.hashed(monoMs).search(monoMs, among, (index, accepts) => index.best(bucket, accepts))
          : tier.responsive(monoMs).search(monoMs, among, strategy === 'failover' ? first : last);
      if (session !== undefined) return session;
    }
    return undefined;
  }

  /** Why the strategy of a queue doesn't work, or empty. */
  problem(queue: ReadyQueue): string {
    return this.#problems.get(queue) ?? '';
  }

  /** A short cut that needs no pool: the session of the route's only worker, if the strategy is the default. */
  #pinned(queue: ReadyQueue): Session | undefined {
    if (!queue.route?.worker || queue.route.strategy !== '') return undefined;
    const known = this.#pinnedSessions.get(queue);
    if (known?.isCurrent && !known.isPaused) return known;
    const session = this.#sessions.current(queue.app.id, queue.route.worker);
    if (!session?.names(queue) || session.isBarredFrom(queue)) return undefined;
    this.#pinnedSessions.set(queue, session);
    return session;
  }

  #freeSticky(queue: ReadyQueue, monoMs: number, filter?: SessionFilter): Session | undefined {
    const session = this.sticky(queue, monoMs, filter);
    return session !== undefined && this.#sessions.hasRoomAt(session, queue, monoMs) ? session : undefined;
  }

  /** Seeded from the core's inputs, so that the core stays deterministic. */
  get #random(): SeededRandom {
    return (this.#seeded ??= new SeededRandom(this.#state.logClock.nowMs * 1_000 + this.#state.ownership.epoch));
  }

  #nextInTurn(
    queue: ReadyQueue,
    row: number,
    tier: number,
    free: SessionTree,
    accepts: SessionFilter,
  ): Session | undefined {
    if (queue.route!.worker !== '') return free.first(accepts);
    const rotation = (this.#rotationsOf(queue, row)[tier] ??= new Rotation());
    if (rotation.hasBegun) return rotation.next(free, accepts);
    let firstTurns = this.#firstTurns.get(free);
    if (firstTurns === undefined) {
      // Otherwise each shard and each new owner would begin with the same worker.
      const drawn = free.draw(this.#random, accepts);
      if (drawn === undefined) return undefined;
      this.#firstTurns.set(free, (firstTurns = new Rotation()));
      firstTurns.beginAt(drawn);
    }
    const session = firstTurns.next(free, accepts);
    if (session !== undefined) rotation.moveTo(firstTurns);
    return session;
  }

  #rotationsOf(queue: ReadyQueue, row: number): Rotation[] {
    const index = this.#state.runs.job.get(row);
    if (index === 0) return this.#memoryOf(queue).rotations;
    const job = this.#state.jobs.at(index);
    let rotations = this.#jobRotations.get(job);
    if (rotations === undefined) this.#jobRotations.set(job, (rotations = {}));
    const { runs } = this.#state;
    const kind = queue.route!.steps ?? (runs.attempts.get(row) > 0 ? 'retry' : 'start');
    return (rotations[runs.hasTrait(row, Trait.PART) ? `${kind} of a part` : kind] ??= []);
  }

  /** Asks a plugin's strategy. `free` is a part of `serving`, in the same order. */
  #ask(queue: ReadyQueue, row: number, free: readonly Session[]): Session | undefined {
    const { strategy } = queue.route!;
    let nextFree = 0;
    const candidates = this.serving(queue).map((session): WorkerCandidate => {
      const { workerId: id, zone = '', incarnation, tags = [] } = session.info;
      const isDisabled = session !== free[nextFree];
      if (!isDisabled) nextFree++;
      return {
        id,
        weight: session.weight,
        isSuspect: false,
        isDisabled,
        zone,
        incarnation,
        tags,
        leases: session.inUse,
      };
    });
    let chosen: Session | undefined;
    let problem = '';
    try {
      const name = strategy.startsWith(pluginPrefix) ? strategy.slice(pluginPrefix.length) : strategy;
      const picker = (this.#memoryOf(queue).picker ??= this.#pickers(name));
      const id = picker?.pick(this.#state.runs.policyOf(row)?.key || undefined, candidates)?.id;
      chosen = free.find(({ info }) => info.workerId === id);
      if (picker === undefined)
        problem = `${strategy} is unknown: name the module that defines this strategy in ${settingName('--plugin')}, and restart the scheduler`;
      else if (chosen === undefined) problem = `${strategy} did not choose any of the workers with a free slot`;
    } catch (error) {
      // A faulty plugin must not stop the other runs of the shard.
      problem = `${strategy} has thrown ${describeThrown(error, 200).split('\n', 1)[0]}`;
    }
    this.#problems.set(queue, problem);
    return chosen;
  }

  #memoryOf(queue: ReadyQueue): Memory {
    let memory = this.#memoryByQueue.get(queue);
    if (memory !== undefined) return memory;
    const key = JSON.stringify([queue.app.id, queue.processor, { ...queue.route, bucket: 0 }]);
    memory = this.#memories.get(key);
    if (memory === undefined) {
      this.#memories.set(key, (memory = { picker: undefined, rotations: [] }));
    }
    this.#memoryByQueue.set(queue, memory);
    return memory;
  }

  #eligible(queue: ReadyQueue, among?: SessionFilter): Eligible {
    const { named, standIns } = this.#sessions.pools.of(queue);
    const { monoMs } = this.#state.logClock;
    if (standIns === undefined || hasAny({ tiers: named, among: undefined }, 'serving', monoMs))
      return { tiers: named, among };
    // No other worker can take these runs, so they fail at once with this worker's error.
    if (this.isTied(queue, queue.first() || queue.suspects.head)) return { tiers: standIns, among };
    // The worker that names the processor may not have reconnected yet.
    const mayCome = this.mayReconnect(monoMs) || this.#sessions.blocked.isAwaitedFor(queue, monoMs);
    if (mayCome && !queue.route?.worker) return { tiers: named, among };
    return { tiers: standIns, among: (each) => each.lacks!.mayGet(queue.processor, monoMs) && among?.(each) !== false };
  }
}

const first = (tree: SessionTree, accepts: SessionFilter): Session | undefined => tree.first(accepts);
const last = (tree: SessionTree, accepts: SessionFilter): Session | undefined => tree.last(accepts);
const least = (tree: SessionTree, accepts: SessionFilter): Session | undefined => tree.least(accepts);
const some = (tree: SessionTree, accepts: SessionFilter): boolean => tree.some(accepts);
const all = (tree: SessionTree, accepts: SessionFilter): Session[] => tree.filter(accepts);

function hasAny({ tiers, among }: Eligible, list: ListName, monoMs: number): boolean {
  return tiers.some((tier) => tier[list](monoMs).search(monoMs, among, some));
}

function listOf({ tiers, among }: Eligible, list: ListName, monoMs: number): Session[] {
  return ([] as Session[]).concat(...tiers.map((tier) => tier[list](monoMs).search(monoMs, among, all)));
}

export const isSticky = (route: Route | undefined): boolean =>
  route?.strategy === 'consistent-hash' || route?.strategy === 'failover' || route?.strategy === 'failover-last';
