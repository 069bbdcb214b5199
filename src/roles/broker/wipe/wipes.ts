/**
 * Decides when to wipe: on request, and by itself if runs were erased or may have expired. Wipes run one at a time.
 *
 * Nothing about past wipes is stored. A wipe finds its work in the files, so repeating it is harmless, and each start of a
 * leader repeats it once. In a cluster that has never erased a run or set a retention, nothing is done.
 */

import type { MetricSet } from '../../../base/counters.js';
import { doubledMs } from '../../../base/doubling.js';
import { loggedText } from '../../../base/logged-error.js';
import { Mutex } from '../../../base/mutex.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { HistoryService } from '../history/history-service.js';
import { brokerStopping } from '../partitions/partition-errors.js';

const firstWipeMs = 5 * 60_000;
const wipeMs = 6 * 3_600_000;
/** The pause after the first failure. It doubles up to `wipeMs`. */
const retryMs = 60_000;
/** After a failure: how often to ask `WipeWork.isObstacleGone`. */
const obstacleCheckMs = 5_000;

export interface WipeOccasion {
  /** True if the previous wipe has succeeded, and no run can have been erased or have expired since it began. */
  readonly isRepetition: boolean;
  /** True if no client has asked for this wipe. */
  readonly isAutomatic: boolean;
  readonly stopping: AbortSignal;
}

export interface WipeWork {
  /** Wipes, and resolves with sentences about what it can't remove. */
  wipe(occasion: WipeOccasion): Promise<string[]>;
  /** True if the last failure had a cause that has ended, such as a broker that was down. */
  isObstacleGone?(): boolean;
}

export class Wipes {
  readonly #runtime: Runtime;
  readonly #history: Pick<HistoryService, 'erasures'>;
  readonly #work: WipeWork;
  readonly #stopping = new AbortController();
  /** The offset of the latest erasure that is wiped. Undefined after a failure. */
  #wipedOffset: number | undefined;
  /** True if the last wipe was an automatic repetition. One follows every other wipe, to remove the late records of erased runs. */
  #isSettled = false;
  #failures = 0;
  readonly #running = new Mutex();
  /** The wipe that has not begun yet. */
  #next: Promise<string[]> | undefined;
  #timer: Timer | undefined;

  constructor(runtime: Runtime, history: Pick<HistoryService, 'erasures'>, work: WipeWork) {
    this.#runtime = runtime;
    this.#history = history;
    this.#work = work;
  }

  /** Call this again if the history's files were exchanged for others. */
  start(): void {
    this.#wipedOffset = undefined;
    this.#plan(firstWipeMs);
  }

  registerMetrics(metrics: MetricSet): void {
    metrics.gauge('wipe_failures', 'Wipes of erased runs that have failed since one succeeded', () => this.#failures);
  }

  /** A running wipe ends soon after this. */
  stop(): void {
    this.#stopping.abort(brokerStopping());
    this.#timer?.cancel();
  }

  /** Resolves after a wipe that begins after this call. Calls that wait together share one. */
  wipe(): Promise<string[]> {
    if (this.#next === undefined) {
      this.#next = this.#running.run(() => {
        this.#next = undefined;
        return this.#wipe({ isAutomatic: false });
      });
    }
    return this.#next;
  }

  async #wipe({ isAutomatic }: Pick<WipeOccasion, 'isAutomatic'>): Promise<string[]> {
    const { signal } = this.#stopping;
    try {
      signal.throwIfAborted();
      const { lastOffset, hasRetention } = await this.#history.erasures();
      const isRepetition = lastOffset === this.#wipedOffset && !hasRetention;
      const isNeeded = lastOffset !== undefined && !(isAutomatic && isRepetition && this.#isSettled);
      const left = isNeeded ? await this.#work.wipe({ isRepetition, isAutomatic, stopping: signal }) : [];
      // A shard may have relayed the artifacts of a late duplicate during its sweep.
      if (isRepetition && (await this.#history.erasures()).lastOffset !== lastOffset)
        return this.#wipe({ isAutomatic });
      if (isNeeded && !isRepetition) this.#runtime.logger.info({ left }, 'erased and expired runs were wiped');
      this.#wipedOffset = lastOffset;
      this.#isSettled = isRepetition && isAutomatic;
      this.#failures = 0;
      this.#plan(wipeMs);
      return left;
    } catch (error) {
      signal.throwIfAborted();
      this.#runtime.logger.warn({ error: loggedText(error) }, 'erased runs could not be wiped: trying again later');
      this.#wipedOffset = undefined;
      this.#plan(doubledMs(retryMs, wipeMs, this.#failures++));
      throw error;
    }
  }

  #plan(delayMs: number): void {
    this.#timer?.cancel();
    if (this.#stopping.signal.aborted) return;
    const stepMs = this.#failures === 0 ? delayMs : Math.min(delayMs, obstacleCheckMs);
    this.#timer = this.#runtime.clock.timer(stepMs, () => {
      if (stepMs < delayMs && this.#work.isObstacleGone?.() !== true) this.#plan(delayMs - stepMs);
      else void this.#running.run(() => this.#wipe({ isAutomatic: true }));
    });
  }
}
