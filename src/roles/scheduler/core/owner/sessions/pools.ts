/**
 * A *pool* indexes the sessions that serve a ready queue, so router.ts visits only a few of them for a lease. Whatever
 * gives a session room must call `SessionTable.makeAvailable`.
 */
import { SetMap } from '../../../../../base/set-map.js';
import { workerNameIn } from '../../../../../base/worker-name.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Session } from './session.js';
import { type Availability, Tier } from './tier.js';

/** There is a sweep this often, and after `newPoolsMax` new pools, or as many as have a queue if that is more. */
const sweepMs = 30_000;
const newPoolsMax = 4_096;

/** The attached sessions that serve a ready queue. Queues that differ only in strategy, bucket or budgets share a pool. */
export interface Pool {
  readonly key: string;
  /** The rarest trait that all its sessions must have. See `traitsOf`. */
  readonly trait: string;
  /** The sessions that name the processor. With a preferred zone, the first tier has those in it, and a second the others. */
  readonly named: readonly Tier[];
  /** The same for the sessions that take any processor. Undefined if there has been none. */
  standIns: readonly Tier[] | undefined;
  /** The queue that used the pool last. */
  queue: ReadyQueue;
  /** 'idle': not used since the last sweep. */
  state: 'used' | 'idle' | 'dropped';
}

type State = Tables<'queues'>;

/**
 * Builds pools on demand, and updates them when a session comes or goes.
 *
 * If runs come one at a time, each has a new queue. So a pool outlives its queues, until it is idle between two sweeps.
 */
export class Pools {
  readonly #state: State;
  readonly #availability: Availability;
  readonly #byKey = new Map<string, Pool>();
  readonly #byQueue = new WeakMap<ReadyQueue, Pool>();
  readonly #byTrait = new SetMap<string, Pool>();
  readonly #sessionsByTrait = new SetMap<string, Session>();
  #sweptMs = 0;
  #sweepSize = newPoolsMax;

  constructor(state: State, availability: Availability) {
    this.#state = state;
    this.#availability = availability;
  }

  of(queue: ReadyQueue): Pool {
    let pool = this.#byQueue.get(queue);
    if (pool === undefined || pool.state === 'dropped') {
      const key = keyOf(queue);
      this.#byQueue.set(queue, (pool = this.#byKey.get(key) ?? this.#build(key, queue)));
    }
    pool.queue = queue;
    pool.state = 'used';
    return pool;
  }

  attach(session: Session): void {
    // `Session.names` knows a queue without a route by its identity, and a pool may still have that queue's predecessor.
    for (const queue of session.queues) {
      const pool = this.#byKey.get(keyOf(queue));
      if (pool !== undefined) pool.queue = queue;
    }
    for (const trait of new Set(traitsOfWorker(session))) {
      this.#sessionsByTrait.add(trait, session);
      for (const pool of this.#byTrait.get(trait)) this.#admit(pool, session);
    }
  }

  detach(session: Session): void {
    for (const trait of traitsOfWorker(session)) this.#sessionsByTrait.delete(trait, session);
    for (const tier of session.tiers) tier.delete(session);
  }

  /** If a sweep is due, drops the idle pools whose queue is gone. */
  sweep(monoMs: number): void {
    if (this.#byKey.size === 0) return;
    if (monoMs - this.#sweptMs < sweepMs && this.#byKey.size < this.#sweepSize) return;
    const queues = new Set(this.#state.queues.table.values());
    let withQueue = 0;
    for (const pool of this.#byKey.values()) {
      if (queues.has(pool.queue)) withQueue++;
      else if (pool.state === 'idle') this.#drop(pool);
      else pool.state = 'idle';
    }
    this.#sweptMs = monoMs;
    this.#sweepSize = this.#byKey.size + Math.max(newPoolsMax, withQueue);
  }

  #build(key: string, queue: ReadyQueue): Pool {
    const sessions = this.#sessionsByTrait;
    const trait = traitsOf(queue.app.id, queue.route?.worker, queue.route?.tags).reduce((rarest, each) =>
      sessions.get(each).size <= sessions.get(rarest).size ? each : rarest,
    );
    const pool: Pool = { key, trait, named: this.#tiersFor(queue), standIns: undefined, queue, state: 'used' };
    for (const session of sessions.get(trait)) this.#admit(pool, session);
    this.#byKey.set(key, pool);
    this.#byTrait.add(trait, pool);
    return pool;
  }

  #tiersFor(queue: ReadyQueue): Tier[] {
    const first = new Tier(queue, this.#availability);
    return queue.route?.zone ? [first, new Tier(queue, this.#availability)] : [first];
  }

  #admit(pool: Pool, session: Session): void {
    const { queue } = pool;
    if (!session.serves(queue)) return;
    const tiers = session.names(queue) ? pool.named : (pool.standIns ??= this.#tiersFor(queue));
    tiers.at(session.info.zone === queue.route?.zone ? 0 : -1)!.add(session);
  }

  #drop(pool: Pool): void {
    pool.state = 'dropped';
    this.#byKey.delete(pool.key);
    this.#byTrait.delete(pool.trait, pool);
    for (const tier of [...pool.named, ...(pool.standIns ?? [])]) tier.release();
  }
}

function keyOf({ app, processor, needsArtifacts, route }: ReadyQueue): string {
  const requirements = route && [route.steps !== undefined, route.marks, route.libraryRules];
  const place = route && [route.tags, route.worker, route.zone, route.isTrial];
  return JSON.stringify([app.id, processor, needsArtifacts, requirements, place]);
}

/** The *traits* that a worker has, or that a route asks for: the app, each tag, and the worker's id. */
function traitsOf(appId: number, workerId = '', tags: readonly string[] = []): string[] {
  const traits = [`${appId}`, ...tags.map((tag) => `${appId}#${tag}`)];
  if (workerId !== '') traits.push(`${appId}/${workerId}`);
  return traits;
}

/** Includes the name in the worker's id, for which a trial may ask. */
function traitsOfWorker({ info: { appId, workerId, tags } }: Session): string[] {
  const traits = traitsOf(appId, workerId, tags);
  const name = workerNameIn(workerId);
  if (name !== undefined) traits.push(`${appId}/${name}`);
  return traits;
}
