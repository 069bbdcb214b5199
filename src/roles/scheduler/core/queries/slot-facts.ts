import { childOf, type RunAddress } from '../derived/run-address.js';
import type { Blockers, Search, ToldWait } from '../owner/holds/blockers.js';
import { blockersOf } from '../owner/holds/holds.js';
import type { Waiters } from '../owner/holds/waiters.js';
import { offers, type Session, type SessionInfo } from '../owner/sessions/session.js';
import type { Owner } from '../owner/shared/owner.js';
import type { Charge } from '../tables/apps/budget.js';
import type { ReadyQueue } from '../tables/apps/ready-queue.js';
import type { ShardState } from '../tables/shard-state.js';

/** What a live run needs in order to end. */
export interface Needs {
  readonly queue: ReadyQueue;
  /** Undefined unless the run is leased. */
  readonly lease: { readonly token: number; readonly workerId: string } | undefined;
  /** What the run's lease takes from its budgets. */
  readonly charges: readonly Charge[];
  /** The children or parts of a run that waits for nothing else. */
  readonly awaited: readonly RunAddress[];
}

export type Taker = Pick<Session, 'info' | 'isDraining'>;

/** Tells what runs need: a slot, a place in their app's limit or in a budget, or other runs. Changes no run. */
export class SlotFacts {
  readonly #state: ShardState;
  readonly #currentOwner: () => Owner;

  constructor(state: ShardState, owner: () => Owner) {
    this.#state = state;
    this.#currentOwner = owner;
  }

  get #owner(): Owner {
    return this.#currentOwner();
  }

  worker(sessionId: number): SessionInfo | undefined {
    return [...this.#owner.sessions.attached()].find(({ info }) => info.sessionId === sessionId)?.info;
  }

  /** The app's concurrency limit, or 0. */
  concurrency(appId: number): number {
    return this.#state.queues.apps.get(appId)?.limits?.concurrency ?? 0;
  }

  /** True if the app has a ready run that is not paused, and not known to lack a budget or a worker. */
  hasStartable(appId: number): boolean {
    const { isActive, router } = this.#owner;
    const app = this.#state.queues.apps.get(appId);
    const mayStart = (queue: ReadyQueue): boolean =>
      !this.#owner.isClosed(queue) && !queue.isStalled && (!isActive || router.isServed(queue));
    return app !== undefined && [...app.busy, ...app.suspectQueues].some(mayStart);
  }

  /** True if the run has a lease, and other runs wait for the concurrency of one of its budgets. */
  isBudgetNeeded(run: number): boolean {
    const row = this.#state.runs.find(run);
    return row !== 0 && this.#state.runs.isLeased(row) && this.#owner.budgetTurns.isAwaited(row);
  }

  childOf(shard: number, callId: number): RunAddress {
    return childOf(this.#state, shard, callId);
  }

  blockersOf(run: number, search: Search): Blockers | undefined {
    return blockersOf(this.#state, this.#owner, run, search);
  }

  addTold(waiters: Waiters, lease: ToldWait['leases'][number], told: ToldWait): void {
    waiters.addTold(this.#state, lease, told);
  }

  addUnpaid(waiters: Waiters, shard: number): void {
    waiters.addUnpaid(this.#state, this.#owner, shard);
  }

  /** Undefined if the run has ended, or can end without a worker. */
  needs({ shard, run }: RunAddress): Needs | undefined {
    const { runs, queues, workers, journals, relations, detached } = this.#state;
    const row = run < 0 ? 0 : runs.find(run);
    if (row === 0 || !runs.isLive(row) || detached.has(row)) return undefined;
    if (this.#owner.lateStarts.applies(row) && (!runs.isLeased(row) || this.#owner.starts.isWaiting(row)))
      return undefined;
    const queue = queues.of(row);
    const charges = this.#state.budgets.stakeOf(row);
    if (runs.isLeased(row)) {
      const { workerId } = workers.at(runs.worker.get(row));
      return { queue, lease: { token: runs.lease.get(row), workerId }, charges, awaited: [] };
    }
    const parts = relations.groups.get(row)?.parts ?? [];
    const awaited = journals.isSuspended(row)
      ? Array.from(journals.of(row)!.waits?.values() ?? [], ({ id }) => this.childOf(shard, id))
      : parts.flatMap((part) => (part?.state === 0 ? [{ shard, run: part.run }] : []));
    return { queue, lease: undefined, charges, awaited };
  }

  /**
   * The workers that may get the runs of a queue, which may be of another shard of the same app. Includes those
   * that are draining. Empty if this process may not know them all.
   */
  workersFor(queue: ReadyQueue): Taker[] {
    const { isActive, router, sessions, monoMs } = this.#owner;
    if (!isActive || router.mayReconnect(monoMs) || sessions.blocked.idsFor(queue, monoMs).length > 0) return [];
    const able = [...sessions.attached()].filter(
      ({ isCurrent, info }) => isCurrent && offers(info, queue) && !queue.bars(info.workerId),
    );
    const chosen = this.#state.queues.apps.get(queue.app.id) === queue.app ? router.sticky(queue, monoMs) : undefined;
    return chosen ? [chosen] : able;
  }
}
