/**
 * Finds the deadlocks of *callers*: attempts that keep their slots because a step's function awaits calls. The search
 * assumes that all callers are stuck. It then removes each one that awaits a child that could still end, until there
 * is none. Whatever this process can't see counts as able to end.
 */

import type { RunAddress } from '../core/derived/run-address.js';
import type { SessionInfo } from '../core/owner/sessions/session.js';
import type { Needs, SlotFacts, Taker } from '../core/queries/slot-facts.js';
import type { Budget, Charge } from '../core/tables/apps/budget.js';
import type { ReadyQueue } from '../core/tables/apps/ready-queue.js';

export interface Caller extends RunAddress {
  readonly token: number;
  readonly calls: readonly number[];
  readonly worker: SessionInfo;
}

export interface Shards {
  /** Undefined while this process is behind in that shard. */
  at(shard: number): SlotFacts | undefined;
  homeOf(appId: number): SlotFacts | undefined;
}

export function stuckCallers(shards: Shards, callers: readonly Caller[]): Caller[] {
  let stuck = callers.filter((caller) => {
    const { queue, lease } = shards.at(caller.shard)?.needs(caller) ?? {};
    const { appId, workerId } = caller.worker;
    return queue?.app.id === appId && lease?.token === caller.token && lease.workerId === workerId;
  });
  for (;;) {
    const standstill = new Standstill(shards, stuck);
    const still = stuck.filter(({ shard, calls }) =>
      standstill.blocksAll(calls.map((id) => shards.at(shard)!.childOf(shard, id))),
    );
    if (still.length === stuck.length) return still;
    stuck = still;
  }
}

/** Tells which runs can't end while certain callers keep their slots. */
class Standstill {
  readonly #shards: Shards;
  readonly #callers = new Set<string>();
  /** The number of callers by app, by app and worker, and by app, worker and processor. */
  readonly #counts = new Map<string, number>();
  /** What the callers hold of each budget. */
  readonly #costs = new Map<Budget, number>();
  readonly #workers = new Map<ReadyQueue, Taker[]>();

  constructor(shards: Shards, callers: readonly Caller[]) {
    this.#shards = shards;
    for (const caller of callers) {
      this.#callers.add(`${caller.shard}:${caller.run}`);
      const { appId, workerId } = caller.worker;
      const { queue, charges } = shards.at(caller.shard)!.needs(caller)!;
      const { processor } = queue;
      for (const { budget, cost } of charges) this.#costs.set(budget, (this.#costs.get(budget) ?? 0) + cost);
      for (const key of [`${appId}`, `${appId} ${workerId}`, `${appId} ${workerId} ${processor}`]) {
        this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
      }
    }
  }

  /** All must be blocked, because the code may be awaiting only the first that ends. */
  blocksAll(runs: readonly RunAddress[]): boolean {
    const open = [...runs];
    for (const address of open) {
      if (this.#callers.has(`${address.shard}:${address.run}`)) continue;
      const needs = this.#shards.at(address.shard)?.needs(address);
      if (needs === undefined) return false;
      if (this.#hasNoRoom(needs)) continue;
      if (needs.awaited.length === 0) return false;
      for (const each of needs.awaited) open.push(each);
    }
    return runs.length > 0;
  }

  #hasNoRoom({ queue, lease, charges }: Needs): boolean {
    if (lease === undefined && charges.some((charge) => this.#exhausts(charge))) return true;
    const home = this.#shards.homeOf(queue.app.id);
    if (home === undefined) return false;
    if (lease === undefined && this.#fills(`${queue.app.id}`, home.concurrency(queue.app.id))) return true;
    if (!this.#workers.has(queue)) this.#workers.set(queue, home.workersFor(queue));
    const all = this.#workers.get(queue)!;
    const serving = all.filter(({ isDraining }) => !isDraining).map(({ info }) => info);
    if (!serving.every((worker) => this.#isFull(worker, queue))) return false;
    // At a full worker the run is only prefetched. At a draining one it is running.
    if (lease !== undefined) return serving.some(({ workerId }) => workerId === lease.workerId);
    // Without a worker, the callers are the obstacle only if they keep a draining one from being replaced.
    return all.some(({ info }) => this.#counts.has(`${info.appId} ${info.workerId}`));
  }

  #isFull({ appId, workerId, slots, processors, processorSlots }: SessionInfo, { processor }: ReadyQueue): boolean {
    const poolSlots = processorSlots?.[processors.indexOf(processor)];
    return this.#fills(`${appId} ${workerId}`, slots) || this.#fills(`${appId} ${workerId} ${processor}`, poolSlots);
  }

  #exhausts({ budget, cost }: Charge): boolean {
    const held = this.#costs.get(budget);
    return held !== undefined && budget.concurrency > 0 && held + cost > budget.concurrency;
  }

  #fills(key: string, limit = 0): boolean {
    return limit > 0 && (this.#counts.get(key) ?? 0) >= limit;
  }
}
