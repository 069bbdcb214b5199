/**
 * Gives `LeaseCore` the terms on which a lease waits for its batch. When a batch is due, lets it pay if it has `uses`, and
 * wakes the driver.
 */

import type { InMs } from '../base/time-options.js';
import type { BatchSettings } from '../model/batches.js';
import { checkedUses } from '../model/budgets.js';
import type { taskd } from '../net/wire/generated/messages.js';
import type { Clock, Timer } from '../runtime/clock.js';
import type { Attempt } from './attempts/attempt.js';
import type { BatchTerms } from './batch-queue.js';
import { BatchPayer, type BatchPayers } from './payments/batch-payer.js';
import type { PayingStep } from './steps/journal-link.js';

/** A batch is due this long before the deadline of one of its runs, because that start must first be confirmed. */
const deadlineMarginMs = 1_000;
/**
 * How long after its `waitMs` a run with a timeout may still start. The owner counts the timeout from then on, with a
 * grace time that is longer than this.
 */
const payingMsMax = 10_000;
/**
 * A test server can't skip time while a run has a lease. So there a batch is due once no run has come for this long.
 */
const testQuietMs = 100;

export class Batching {
  readonly #clock: Clock;
  readonly #settings: ReadonlyMap<string, InMs<BatchSettings>>;
  readonly #wake: () => void;
  /** What a call costs, for each processor that pays. */
  readonly #costs = new Map<string, PayingStep>();
  readonly #payers: BatchPayers;
  #timer: Timer | undefined;
  #timerMs = Number.POSITIVE_INFINITY;

  constructor(
    clock: Clock,
    settings: ReadonlyMap<string, InMs<BatchSettings>>,
    channel: BatchPayers['channel'],
    wake: () => void,
  ) {
    this.#clock = clock;
    this.#settings = settings;
    this.#wake = wake;
    this.#payers = { clock, channel, unasked: new Set(), wake };
    for (const [name, { uses = {} }] of settings) {
      if (Object.keys(uses).length > 0) this.#costs.set(name, { name, uses: checkedUses(uses) });
    }
  }

  /** Undefined for the dispatch of an ordinary processor. */
  termsOf(dispatch: taskd.Dispatch, nowMs: number, skipsTime: boolean): BatchTerms | undefined {
    const { processor, startByMs, alone } = dispatch;
    const settings = this.#settings.get(processor);
    if (settings === undefined) return undefined;
    return {
      processor,
      size: alone ? 1 : settings.size,
      latestMs: Math.min(nowMs + settings.waitMs, (startByMs ?? Number.POSITIVE_INFINITY) - deadlineMarginMs),
      quietMs: skipsTime ? testQuietMs : Number.POSITIVE_INFINITY,
    };
  }

  /** Call this when the core has queued a lease. */
  queued(attempt: Attempt): void {
    const { batch, processorName } = attempt;
    const costs = this.#costs.get(processorName);
    if (costs === undefined) return;
    ((batch!.payment ??= new BatchPayer(batch!, costs, this.#payers)) as BatchPayer).joined(attempt);
  }

  /** True if a queued lease has waited so long for its payment that it must be returned, and leased anew. */
  isOverdue({ batch, timeoutMs, arrivedMs, processorName }: Attempt, nowMs: number): boolean {
    if (batch?.payment === undefined || timeoutMs === 0) return false;
    return nowMs - arrivedMs >= this.#settings.get(processorName)!.waitMs + payingMsMax;
  }

  /** Lets the due batches pay. Returns when the next one must. */
  payDue(nowMs: number): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const payer of this.#payers.unasked) {
      if (payer.batch.dueMs <= nowMs) payer.pay(nowMs);
      else nextMs = Math.min(nextMs, payer.batch.dueMs);
    }
    return nextMs;
  }

  /** Replaces the timer. An infinite `dueMs` only cancels it. */
  wakeAt(dueMs: number): void {
    if (dueMs === this.#timerMs) return;
    const clock = this.#clock;
    this.#timer?.cancel();
    this.#timerMs = dueMs;
    if (dueMs === Number.POSITIVE_INFINITY) return;
    this.#timer = clock.timer(Math.max(0, Math.ceil(dueMs - clock.monotonicMs())), () => {
      this.#timerMs = Number.POSITIVE_INFINITY;
      this.#wake();
    });
  }
}
