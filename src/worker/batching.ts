/** Gives `LeaseCore` the terms on which a lease waits for its batch, and wakes the driver when a batch is due. */
import type { BatchSettings } from '../model/batches.js';
import type { taskd } from '../net/wire/generated/messages.js';
import type { Timer } from '../runtime/clock.js';
import type { Runtime } from '../runtime/runtime.js';
import type { BatchTerms } from './batch-queue.js';

/** A batch is due this long before the deadline of one of its runs, because that start must first be confirmed. */
const deadlineMarginMs = 1_000;
/**
 * A test server can't skip time while a run has a lease. So there a batch is due once no run has come for this long.
 */
const testQuietMs = 100;

export class Batching {
  readonly #runtime: Runtime;
  readonly #settings: ReadonlyMap<string, BatchSettings>;
  readonly #wake: () => void;
  #timer: Timer | undefined;
  #timerMs = Number.POSITIVE_INFINITY;
  #hasWarned = false;

  constructor(runtime: Runtime, settings: ReadonlyMap<string, BatchSettings>, wake: () => void) {
    this.#runtime = runtime;
    this.#settings = settings;
    this.#wake = wake;
  }

  /** Undefined for the dispatch of an ordinary processor. */
  termsOf(dispatch: taskd.Dispatch, nowMs: number, skipsTime: boolean): BatchTerms | undefined {
    const { processor, startByMs, alone, attempt } = dispatch;
    const settings = this.#settings.get(processor);
    if (settings === undefined) return undefined;
    if (alone == null) this.#warnOfOldScheduler();
    return {
      processor,
      // An older scheduler doesn't say which attempt is the last, so each retry may be it.
      size: (alone ?? attempt > 1) ? 1 : settings.size,
      latestMs: Math.min(nowMs + settings.waitMs, (startByMs ?? Number.POSITIVE_INFINITY) - deadlineMarginMs),
      quietMs: skipsTime ? testQuietMs : Number.POSITIVE_INFINITY,
    };
  }

  /** Replaces the timer. An infinite `dueMs` only cancels it. */
  wakeAt(dueMs: number): void {
    if (dueMs === this.#timerMs) return;
    const { clock } = this.#runtime;
    this.#timer?.cancel();
    this.#timerMs = dueMs;
    if (dueMs === Number.POSITIVE_INFINITY) return;
    this.#timer = clock.timer(Math.max(0, Math.ceil(dueMs - clock.monotonicMs())), () => {
      this.#timerMs = Number.POSITIVE_INFINITY;
      this.#wake();
    });
  }

  #warnOfOldScheduler(): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const problem = 'the scheduler is too old for batches: it sends about one run for each slot, so batches stay small';
    this.#runtime.logger.warn({ processors: [...this.#settings.keys()] }, `${problem}; update all schedulers`);
  }
}
