/**
 * Collects the leases of a batch processor into batches. Pure, and a part of `LeaseCore`.
 *
 * ```
 *   open ── full ──► closed ── due, and a slot is free ──► has a slot ── its last lease leaves ──► slot freed
 *     └─────────────────────────────┘
 * ```
 * A lease of a batch is queued like any other until the batch has its slot. So a cancel, a drain or a new session
 * removes it in the usual way, and no attempt is used. An open batch that is due still takes leases while it waits for
 * a slot. A batch that pays waits for that too, and is *ready* when it is due and its payment is answered.
 */
import type { PaidCall } from './payments/corrections.js';
import type { Refusal } from './steps/journal-link.js';

/** How one lease waits for its batch. Times are on the monotonic clock. */
export interface BatchTerms {
  readonly processor: string;
  /** 1 if the lease must have a batch to itself. */
  readonly size: number;
  /** The batch is due at this time at the latest. */
  readonly latestMs: number;
  /** The batch is also due if no further lease arrives for this long. */
  readonly quietMs: number;
}

/** The payments of a batch whose processor has `batch.uses`. */
export interface BatchPayment<L> extends PaidCall {
  /** When the batch was paid or refused. Infinite until then. */
  readonly answeredMs: number;
  /** A lease has left the batch. It must not call the core. */
  left(): void;
  /** Another process adopts the leases. A call that has begun goes on, so it keeps its payment until they end. */
  passOn(): void;
  /** A call for these leases is about to be made. Returns why it must not be. Each further call must first pay. */
  begin(leases: readonly L[]): Refusal | undefined | Promise<Refusal | undefined>;
  /** The lease that must not end before the others of the call, because the payment could end with it. */
  lastToEnd(leases: readonly L[]): L | undefined;
}

export class LeaseBatch<L> {
  /** The leases that have neither ended nor been forgotten, in the order of arrival. */
  readonly leases: Set<L> = new Set<L>();
  /** From this time on, the batch waits only for its payment and a slot. */
  dueMs: number = Number.POSITIVE_INFINITY;
  /** The earliest `BatchTerms.latestMs` of its leases. */
  latestMs: number = Number.POSITIVE_INFINITY;
  /** Told of each lease that leaves. It must not call the core. */
  listener: { left(lease: L): void } | undefined;
  payment: BatchPayment<L> | undefined;
  /** True once the processor has returned its list. From then on, each lease ends by itself. */
  hasReturned = false;

  /** From this time on, the batch waits only for a slot. */
  get readyMs(): number {
    return this.payment === undefined ? this.dueMs : Math.max(this.dueMs, this.payment.answeredMs);
  }

  /** Makes the batch due. */
  stopCollecting(nowMs: number): void {
    this.dueMs = this.latestMs = Math.min(this.dueMs, nowMs);
  }

  leave(lease: L): void {
    this.leases.delete(lease);
    this.payment?.left();
    this.listener?.left(lease);
  }
}

/** The batches of one processor that have no slot yet. Each shard has its own queues. */
export class BatchQueue<L> {
  readonly #closed: LeaseBatch<L>[] = [];
  #open: LeaseBatch<L> | undefined;

  /** When the next batch is ready. Infinite if there is none, or if that isn't known yet. */
  get readyMs(): number {
    return this.#first()?.readyMs ?? Number.POSITIVE_INFINITY;
  }

  /** True if the next batch has its payment. */
  get isPaid(): boolean {
    return Number.isFinite(this.#first()?.payment?.answeredMs);
  }

  /** Returns the batch that the lease has joined. */
  add(lease: L, { size, latestMs, quietMs }: BatchTerms, nowMs: number): LeaseBatch<L> {
    const batch = size > 1 && this.#open?.leases.size ? this.#open : new LeaseBatch<L>();
    const isFull = batch.leases.add(lease).size >= size;
    batch.latestMs = Math.min(batch.latestMs, Math.max(nowMs, latestMs));
    batch.dueMs = Math.min(batch.latestMs, isFull ? nowMs : nowMs + quietMs);
    if (isFull) this.#closed.push(batch);
    if (size > 1) this.#open = isFull ? undefined : batch;
    return batch;
  }

  /** Removes and returns the batch that has been ready for the longest time. */
  take(nowMs: number): LeaseBatch<L> | undefined {
    const batch = this.#first();
    if (batch === undefined || batch.readyMs > nowMs) return undefined;
    if (batch === this.#open) this.#open = undefined;
    else this.#closed.splice(this.#closed.indexOf(batch), 1);
    return batch;
  }

  #first(): LeaseBatch<L> | undefined {
    while (this.#closed[0]?.leases.size === 0) this.#closed.shift();
    const closed = this.#closed.find(({ leases, readyMs }) => leases.size > 0 && Number.isFinite(readyMs));
    const open = this.#open?.leases.size ? this.#open : undefined;
    return closed === undefined || (open !== undefined && open.readyMs < closed.readyMs) ? open : closed;
  }
}
