import type { Clock, Timer } from '../runtime/clock.js';
import type { Report } from '../worker/attempts/report.js';

/** A report has about 64 KiB at most. */
const reportsMax = 2_000;

/** Keeps trying to store the reports of callbacks, because pyxxl and the Go executor soon give up. */
export class KeptReports {
  readonly #clock: Clock;
  readonly #retryMs: number;
  /** By `logId`. */
  readonly #kept = new Map<number, { readonly report: Report; timer?: Timer }>();
  #isClosed = false;

  constructor(clock: Clock, retryMs: number) {
    this.#clock = clock;
    this.#retryMs = retryMs;
  }

  /**
   * Calls `write`, and settles as it does. After a rejection, repeats it until it succeeds, unless too many reports wait.
   * The first report of an attempt counts: pyxxl follows a success that it couldn't deliver with a failure.
   */
  async store(logId: number, report: Report, write: (report: Report) => Promise<void>): Promise<void> {
    const kept = this.#kept.get(logId) ?? { report };
    if (this.#kept.size < reportsMax) this.#kept.set(logId, kept);
    try {
      await write(kept.report);
      kept.timer?.cancel();
      this.#kept.delete(logId);
    } catch (error) {
      if (this.#kept.get(logId) === kept) this.storeAfter(this.#retryMs, logId, report, write);
      throw error;
    }
  }

  /** Calls `store` after `delayMs`. Returns false if the report can't be kept. */
  storeAfter(delayMs: number, logId: number, report: Report, write: (report: Report) => Promise<void>): boolean {
    if (this.#isClosed || (!this.#kept.has(logId) && this.#kept.size >= reportsMax)) return false;
    const kept = this.#kept.get(logId) ?? { report };
    this.#kept.set(logId, kept);
    kept.timer?.cancel();
    kept.timer = this.#clock.timer(delayMs, () => void this.store(logId, report, write).catch(() => {}));
    return true;
  }

  close(): void {
    this.#isClosed = true;
    for (const { timer } of this.#kept.values()) timer?.cancel();
  }
}
