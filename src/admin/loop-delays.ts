import { createHistogram, type Histogram } from 'node:perf_hooks';
import { type Clock, type Timer, untilMultiple } from '../runtime/clock.js';

const sampleMs = 10;
const idleCheckMs = 500;
/** The process counts as busy if it used this much CPU time within `idleCheckMs`. The sampling itself takes far less. */
const busyMs = 50;

/**
 * Records how long a timer of 10 ms really takes, as Node's `monitorEventLoopDelay` does. That monitor wakes an idle
 * process 100 times a second. This one sleeps for up to 500 ms while the process is idle, and counts the samples
 * that it skipped as on time. So it can miss a single delay of less than 500 ms that ends an idle period.
 */
export class LoopDelays {
  readonly #clock: Clock;
  readonly #activeMs: () => number;
  readonly #histogram = createHistogram();
  #timer: Timer | undefined;
  #isBusy = false;
  #checkedMs = 0;
  #checkedActiveMs = 0;

  /** `activeMs` returns the CPU time of the process. The loop's utilization would also count waits for a free core. */
  constructor(clock: Clock, activeMs: () => number) {
    this.#clock = clock;
    this.#activeMs = activeMs;
  }

  start(): void {
    const nowMs = this.#clock.monotonicMs();
    if (!this.#isBusy || nowMs - this.#checkedMs >= idleCheckMs) {
      const activeMs = this.#activeMs();
      this.#isBusy = activeMs - this.#checkedActiveMs >= busyMs;
      this.#checkedMs = nowMs;
      this.#checkedActiveMs = activeMs;
    }
    const waitMs = this.#isBusy ? sampleMs : untilMultiple(this.#clock, idleCheckMs);
    this.#timer = this.#clock.timer(waitMs, () => {
      const lateMs = Math.max(0, this.#clock.monotonicMs() - nowMs - waitMs);
      for (let skippedMs = sampleMs; skippedMs < waitMs; skippedMs += sampleMs) this.#histogram.record(sampleMs * 1e6);
      this.#histogram.record(Math.round((sampleMs + lateMs) * 1e6));
      this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Passes the samples since the last call to `read`, in nanoseconds. With no samples, there was no delay. */
  take(read: (samples: Histogram) => void): void {
    if (this.#histogram.count === 0) this.#histogram.record(sampleMs * 1e6);
    read(this.#histogram);
    this.#histogram.reset();
  }
}
