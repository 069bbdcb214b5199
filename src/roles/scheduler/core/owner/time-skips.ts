import { inEnglish } from '../../../../base/reason-sentences.js';
import { atOnce } from '../../../../base/sliced.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { ReadyQueue } from '../tables/apps/ready-queue.js';
import type { ShardState } from '../tables/shard-state.js';
import { waitReason } from './holds/holds.js';
import type { Ownership } from './ownership.js';

const { RunState } = taskd;

/** A run that a message to the author of a test names. */
export interface NamedRun {
  readonly run: number;
  readonly appId: number;
  readonly processor: string;
  /** Empty while its processor executes. */
  readonly waitsFor: string;
}

/**
 * Lets a test move the time of a shard: see server/time-skipper.ts and worker/testing/memory-shard.ts. The core adds
 * `ShardState.skippedMs` to each monotonic time that it gets, so a skip shortens all of its waits alike.
 */
export class TimeSkips {
  readonly #state: ShardState;
  readonly #currentOwner: () => Ownership;

  constructor(state: ShardState, owner: () => Ownership) {
    this.#state = state;
    this.#currentOwner = owner;
  }

  get #owner(): Ownership {
    return this.#currentOwner();
  }

  get areEnabled(): boolean {
    return this.#state.skipsTime;
  }

  /**
   * Call this before the first run. Retries then have no jitter, and workers suspend a run as soon as it only waits,
   * because a lease holds up the time.
   */
  enable(): void {
    this.#state.skipsTime = true;
  }

  /** For `runProcessor`, whose worker is never silent: no lease of this owner expires, so time can be skipped during one. */
  keepLeases(): void {
    this.#owner.leaseEnds.stopExpiring();
  }

  /** True if a run has a lease and doesn't only wait to pay, or may get one as soon as a connected worker has answered. */
  get isAtWork(): boolean {
    const { apps } = this.#state.queues;
    const { sessions, monoMs } = this.#owner;
    let leases = 0;
    for (const { counts } of apps.values()) leases += counts[RunState.RUNNING]! + counts[RunState.CANCELLING]!;
    if (leases > 0 && leases > this.#leasesThatWaitToPay()) return true;
    for (const session of sessions.attached()) {
      const hasReady = (apps.get(session.info.appId)?.counts[RunState.READY] ?? 0) > 0;
      if (hasReady && !session.isDraining && !sessions.isResponsive(session, monoMs)) return true;
    }
    return false;
  }

  /** Counts the leases of batches that wait for budgets. A skip would end those with a timeout, so they don't count. */
  #leasesThatWaitToPay(): number {
    const { runs, queues, specs, payments } = this.#state;
    const { sessions, starts } = this.#owner;
    let count = 0;
    for (const session of sessions.attached()) {
      for (const row of session.info.batches?.length ? session.leases.rows(runs) : []) {
        const waits = session.batchOf(queues.of(row))?.isWaiting === true && starts.isWaiting(row);
        const isPaid = payments.chargesOf(runs.lease.get(row)).length > 0;
        if (waits && !isPaid && specs.at(runs.spec.get(row)).timeoutMs === 0) count++;
      }
    }
    return count;
  }

  /** Call this only while `isAtWork` is false or after `keepLeases`, and move the wall clock by the same amount. */
  skip(ms: number): void {
    this.#state.skippedMs += ms;
    this.#owner.skipped(ms);
  }

  /** Returns a run that has a lease. */
  leased(): NamedRun | undefined {
    return this.#find((row) => this.#state.runs.isLeased(row));
  }

  /** Returns a ready run that no connected worker can execute. */
  unserved(): NamedRun | undefined {
    const { runs, queues } = this.#state;
    const isUnserved = (queue: ReadyQueue): boolean => !this.#owner.router.isServed(queue);
    if (![...queues.apps.values()].some(({ busy }) => busy.some(isUnserved))) return undefined;
    return this.#find((row) => runs.state.get(row) === RunState.READY && isUnserved(queues.of(row)));
  }

  #find(matches: (row: number) => boolean): NamedRun | undefined {
    const { runs, queues } = this.#state;
    let found = 0;
    atOnce(
      runs.eachRow((row) => {
        if (found === 0 && matches(row)) found = row;
      }),
    );
    if (found === 0) return undefined;
    const { app, processor } = queues.of(found);
    const waitsFor = inEnglish(waitReason(this.#state, this.#owner, found));
    return { run: runs.id.get(found), appId: app.id, processor, waitsFor };
  }
}
