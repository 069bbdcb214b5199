/**
 * Decides when background reads may begin, so that they hardly delay syncs. Background reads come from the scrub (the
 * periodic check for bit rot) and from readers that are far behind the end of a log.
 *
 * ```
 * free ── a sync begins ──► beside ── no sync for 1 s ──► free
 *                            │  ▲
 *     after 900 ms of reads  │  │  after 100 ms without reads
 *                            ▼  │
 *                           clear
 * ```
 *
 * - *free*: there are no syncs. Up to 8 reads run at the same time.
 * - *beside*: reads share the disk with syncs. One read runs at a time, subject to a rate limit. If a sync is running,
 *   a read waits for it to end, but for at most 2 ms.
 * - *clear*: no reads begin, so that the duration of undisturbed syncs can be measured.
 *
 * The rate limit adapts to the disk. The baseline is the 99th percentile of sync latency in the *clear* state. A sync
 * is late if it takes over 1.5 times the baseline. Each late sync lowers the limit by a tenth, and each on-time sync
 * raises it by a thousandth. So the limit settles where about 1 % of the syncs are late. It never falls below a
 * minimum, so reads always make progress.
 *
 * A sync can be delayed not only by the disk, but also by busy CPUs or file system locks. To include these delays, the
 * measured duration of a sync ends only when its result is back in the event loop.
 */

import { DecayingHistogram } from '../base/decaying-histogram.js';
import { assert } from '../base/errors.js';

/** Larger reads are split into parts of this size. On common disks, one part takes less than half a millisecond. */
export const backgroundReadBytesMax: number = 256 * 1024;
/** Maximum number of concurrent reads in the state *free*. */
export const freeReadsMax = 8;
/** The rate limit for all background reads together never falls below this. */
export const backgroundBytesPerSecondMin: number = 32 * 1024 * 1024;
/** The rate limit never rises above this, which is faster than most disks. */
const bytesPerSecondMax = 2 * 1024 * 1024 * 1024;
/** After this long without a sync, the state becomes *free*. */
const restMs = 1_000;
/** A read waits at most this long for running syncs to end. Otherwise, constant syncs could block reads forever. */
export const yieldMsMax = 2;
/** Time from the end of one *clear* period to the start of the next. */
const besideMs = 900;
/** Length of a *clear* period. */
export const clearMs = 100;
/** A sync counts as undisturbed if it begins at least this long after the last read has ended. */
const settleMs = 20;
/** Allows short bursts. Time in which no read used the rate limit is saved for later reads, up to this much. */
const catchUpMs = 4;
/** Minimum number of undisturbed syncs needed as a baseline. */
const clearSyncsMin = 64;
/** Approximate number of recent undisturbed syncs in the baseline. */
const clearSyncsMax = 2_048;
const lateFactor = 1.5;
const fall = 0.9;
const rise = 1.001;

export class ReadPace {
  /** Durations of recent undisturbed syncs. The baseline is their 99th percentile. */
  readonly #clearMs = new DecayingHistogram(clearSyncsMax);
  #syncs = 0;
  #lastSyncMs = Number.NEGATIVE_INFINITY;
  #reads = 0;
  #lastReadMs = Number.NEGATIVE_INFINITY;
  #bytesPerSecond = bytesPerSecondMax;
  #lastFallMs = Number.NEGATIVE_INFINITY;
  /** Earliest start time of the next read under the rate limit. */
  #dueMs = Number.NEGATIVE_INFINITY;
  /** End of the latest *clear* period. */
  #clearUntilMs = Number.NEGATIVE_INFINITY;
  /** When the next *clear* period is due. */
  #nextClearMs = Number.NEGATIVE_INFINITY;

  /** Current rate limit for all reads together; undefined in the state *free*. */
  bytesPerSecond(nowMs: number): number | undefined {
    return this.#isFree(nowMs) ? undefined : this.#bytesPerSecond;
  }

  syncBegan(): void {
    this.#syncs++;
  }

  syncEnded(beganMs: number, nowMs: number): void {
    assert(this.#syncs > 0, 'a sync ended that never began');
    this.#syncs--;
    this.#lastSyncMs = nowMs;
    const tookMs = nowMs - beganMs;
    if (this.#reads === 0 && beganMs >= this.#lastReadMs + settleMs) this.#clearMs.record(tookMs);
    else if (this.#clearMs.count >= clearSyncsMin) this.#judge(beganMs, tookMs, nowMs);
  }

  /**
   * Returns how many milliseconds a read that was requested at `askedMs` must still wait. Call this again after that
   * time, and whenever a sync or a read ends. 0: the read may begin now. Infinity: another read must end first.
   */
  waitMs(askedMs: number, nowMs: number): number {
    if (this.#isFree(nowMs)) return this.#reads < freeReadsMax ? 0 : Number.POSITIVE_INFINITY;
    if (this.#reads > 0) return Number.POSITIVE_INFINITY;
    const fromMs = Math.max(askedMs, this.#dueMs, this.#clearUntil(nowMs));
    if (fromMs > nowMs) return fromMs - nowMs;
    return this.#syncs === 0 ? 0 : Math.max(0, fromMs + yieldMsMax - nowMs);
  }

  readBegan(bytes: number, nowMs: number): void {
    this.#reads++;
    this.#dueMs = Math.max(this.#dueMs, nowMs - catchUpMs) + (bytes * 1_000) / this.#bytesPerSecond;
  }

  readEnded(nowMs: number): void {
    assert(this.#reads > 0, 'a read ended that never began');
    this.#reads--;
    this.#lastReadMs = nowMs;
  }

  #isFree(nowMs: number): boolean {
    return this.#syncs === 0 && nowMs - this.#lastSyncMs >= restMs;
  }

  /** Returns the end of the latest *clear* period. Begins a new period when it is due. */
  #clearUntil(nowMs: number): number {
    if (nowMs >= this.#nextClearMs) {
      // Skip the *clear* period if there were no recent reads, since the latest syncs were undisturbed anyway.
      const isRested = nowMs - this.#lastReadMs >= clearMs;
      if (!isRested) this.#clearUntilMs = nowMs + clearMs;
      this.#nextClearMs = nowMs + clearMs + besideMs;
    }
    return this.#clearUntilMs;
  }

  #judge(beganMs: number, tookMs: number, nowMs: number): void {
    if (tookMs <= lateFactor * this.#clearMs.percentile(99)) {
      this.#bytesPerSecond = Math.min(bytesPerSecondMax, this.#bytesPerSecond * rise);
    } else if (beganMs >= this.#lastFallMs) {
      // Syncs that were late at the same time probably had the same cause, so only one of them lowers the limit.
      this.#bytesPerSecond = Math.max(backgroundBytesPerSecondMin, this.#bytesPerSecond * fall);
      this.#lastFallMs = nowMs;
    }
  }
}
