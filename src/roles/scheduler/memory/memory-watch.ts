/**
 * Compares a scheduler's memory with its budget (see base/memory-budget.ts). The constants below say what happens at
 * which share of the budget. The drivers call `check` in their turns, so there is no timer.
 *
 * A cheap reading includes garbage, so it can only lower the known use. The use rises only after a garbage collection.
 * The watch forces one when a reading is high, and so never while there is plenty of memory.
 */
import type { MetricSet } from '../../../base/counters.js';
import { notReady, type TaskdError } from '../../../base/errors.js';
import {
  cacheBytesOf,
  fillOf,
  finishingBytesOf,
  isExhausted,
  type MemoryFill,
  type MemoryLimits,
  type MemoryUse,
} from '../../../base/memory-budget.js';
import type { Problem } from '../../../model/problem.js';
import type { MemoryGauge } from '../../../runtime/memory.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { Shortage } from '../core/shortage.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { LoadProgress } from './load-progress.js';
import { describeFill, memoryRefusal, memoryRemedy, tooLargeText } from './memory-texts.js';

/** From here on memory is *short*: shards forget ended runs that the history has. */
const shortShare = 0.7;
/** The cluster is unhealthy. */
const fillingShare = 0.8;
/** Memory is *low*: new runs and jobs are refused, and fires are held. */
const lowShare = 1;
/** Parts and calls wait too. Up to here they go on, because accepted runs can't finish without them. */
const criticalShare = 1.3;
/** The alarm and the refusals end this far below where they began. */
const hysteresis = 0.05;
/**
 * A smaller backlog is not what fills the memory. Refusing runs would free nothing, and so would never end. Above
 * `criticalShare`, they are refused whatever the cause.
 */
const backlogMin = 1_000;

const readingMs = 20;
const limitsMs = 10_000;
/** While the shards load, one new run is accepted for this many bytes of the budget. */
const loadingRunBytes = 4_096;

export class MemoryWatch {
  /** Called when memory becomes low, with the figures, and with undefined when that ends. */
  onLow: (fill: string | undefined) => void = () => {};
  /** Returns the error for new runs while another scheduler's memory is low. */
  peerRefusal: () => TaskdError | undefined = () => undefined;
  readonly #runtime: Runtime;
  readonly #gauge: MemoryGauge;
  readonly #nodeId: string;
  readonly #emptyUse: MemoryUse;
  #limits: MemoryLimits;
  #drivers: readonly ShardDriver[] = [];
  /** The last reading, with garbage. */
  #reading: MemoryFill;
  /** The lowest reading since the last collection. */
  #fill: MemoryFill;
  #collected = { atMs: Number.NEGATIVE_INFINITY, tookMs: 0, runs: 0, backlog: 0, unfinished: 0, spareBytes: 0 };
  #readMs = Number.NEGATIVE_INFINITY;
  #limitsReadMs: number;
  #isFilling = false;
  #isLow = false;
  #isLoading = true;
  #progress: LoadProgress | undefined;
  #runsWhileLoading = 0;

  constructor(runtime: Runtime, gauge: MemoryGauge, nodeId: string) {
    this.#runtime = runtime;
    this.#gauge = gauge;
    this.#nodeId = nodeId;
    this.#limits = gauge.limits();
    this.#limitsReadMs = runtime.clock.monotonicMs();
    this.#emptyUse = gauge.use();
    this.#reading = this.#fill = fillOf(this.#limits, { totalBytes: 0, heapBytes: 0 });
  }

  get cacheBytes(): number {
    return cacheBytesOf(this.#limits);
  }

  /** True if the memory of any scheduler is low. */
  get isLow(): boolean {
    return this.#isLow || this.peerRefusal() !== undefined;
  }

  get isFilling(): boolean {
    return this.#isFilling;
  }

  get isShort(): boolean {
    return this.#fill.share >= shortShare || this.isLow;
  }

  get isCritical(): boolean {
    return this.#isLow && this.#fill.share >= criticalShare;
  }

  /** Undefined unless memory is low. */
  get shortage(): Shortage['memory'] {
    return this.isLow ? { isCritical: this.isCritical, refusal: () => this.#refusal()?.message ?? '' } : undefined;
  }

  /** Call this before the drivers start. */
  watch(drivers: readonly ShardDriver[]): void {
    this.#drivers = drivers;
  }

  /** Throws if there is no room for a request. `newRuns` counts the runs in it, and is rarely called. */
  admit(newRuns: () => number): void {
    const count = this.isLow || this.#isLoading ? newRuns() : 0;
    if (count === 0) return;
    const refusal = this.#refusal();
    if (refusal !== undefined) throw refusal;
    // Otherwise each start of a full server would let a flood of runs in.
    if (this.#runsWhileLoading * loadingRunBytes > this.#reading.budgetBytes) {
      throw notReady(
        'the server accepts more runs when it has loaded its shards, and knows how much memory is free',
        200,
      );
    }
    this.#runsWhileLoading += count;
  }

  check(): void {
    const nowMs = this.#runtime.clock.monotonicMs();
    if (nowMs - this.#readMs < readingMs && !this.#isLoading) return;
    this.#readMs = nowMs;
    this.#isLoading &&= this.#drivers.some(({ checkedMs, isDamaged }) => !Number.isFinite(checkedMs) && !isDamaged);
    if (nowMs - this.#limitsReadMs >= limitsMs) {
      this.#limitsReadMs = nowMs;
      this.#limits = this.#gauge.limits();
    }
    this.#read();
    if (this.#reading.share < this.#fill.share) this.#fill = this.#reading;
    if (this.#isLoading && this.#reading.share >= shortShare / 4) this.#progress ??= new LoadProgress(this.#drivers);
    if (this.#isCollectionDue(nowMs)) this.#collect(nowMs);
    this.#judge();
  }

  problems(): Problem[] {
    if (!this.#isFilling) return [];
    const state = this.#isLow ? 'nearly full, so new runs are refused' : 'filling, and new runs will be refused';
    const text = `its memory is ${state} (${describeFill(this.#fill)}): ${memoryRemedy}`;
    return [{ key: this.#isLow ? 'memory-full' : 'memory-filling', text }];
  }

  addMetrics(metrics: MetricSet): void {
    metrics.gauge('memory_budget_bytes', 'Memory for data; above it, new runs are refused', () =>
      Math.round(this.#reading.budgetBytes),
    );
    metrics.gauge('memory_used_bytes', 'Memory that data takes; below 70 % of the budget, it includes garbage', () =>
      Math.round((this.#reading.share < shortShare ? this.#reading : this.#fill).usedBytes),
    );
    metrics.gauge('memory_low', '1 while new runs are refused for lack of memory', () => Number(this.isLow));
  }

  #refusal(): TaskdError | undefined {
    return this.#isLow ? memoryRefusal(this.#nodeId, describeFill(this.#fill)) : this.peerRefusal();
  }

  #read(): void {
    const { heapBytes, totalBytes } = this.#gauge.use();
    const { unfinished, spareBytes } = this.#collected;
    const reservedBytes = finishingBytesOf(this.#limits, Math.min(unfinished, this.#runs()));
    this.#reading = fillOf(this.#limits, { heapBytes, totalBytes: totalBytes + reservedBytes }, spareBytes);
  }

  #runs(): number {
    return this.#drivers.reduce((sum, { core }) => sum + core.memory.runs, 0);
  }

  #isCollectionDue(nowMs: number): boolean {
    const { share, budgetBytes } = this.#reading;
    const { atMs, tookMs, runs, spareBytes } = this.#collected;
    // New runs may have taken the spare room.
    if (share + spareBytes / budgetBytes < shortShare) return false;
    const step = this.#isLow && !this.#isLoading ? 0.3 : 0.15;
    if (share >= Math.max(lowShare, this.#fill.share + step)) return true;
    // Other collections take at most 5 % of the time, and much less while the number of runs stays the same.
    const hasChanged = Math.abs(this.#runs() - runs) > runs / 50;
    return nowMs - atMs >= Math.max(1_000, 20 * tookMs) * (hasChanged ? 1 : 10);
  }

  #collect(atMs: number): void {
    const { clock } = this.#runtime;
    let [backlog, unfinished, spareBytes] = [0, 0, 0];
    for (const { core } of this.#drivers) {
      const shard = core.memory.tidy(clock.wallMs());
      backlog += shard.backlog;
      unfinished += shard.unfinished;
      spareBytes += shard.spareBytes;
    }
    this.#gauge.collect();
    // A pause of the process must not delay the next collection for long.
    const tookMs = Math.min(clock.monotonicMs() - atMs, 2_000);
    this.#collected = { atMs, tookMs, runs: this.#runs(), backlog, unfinished, spareBytes };
    this.#read();
    this.#fill = this.#reading;
    if (this.#isLoading) this.#haltIfTooLarge();
  }

  #haltIfTooLarge(): void {
    const fill = fillOf(this.#limits, this.#gauge.use());
    if (fill.share < criticalShare || !(isExhausted(fill) || this.#gauge.isNearKill())) return;
    const emptyBytes = fill.source === 'heap' ? this.#emptyUse.heapBytes : this.#emptyUse.totalBytes;
    const neededBytes = emptyBytes + (fill.usedBytes - emptyBytes) / (this.#progress?.share ?? 1);
    this.#runtime.logger.error({}, tooLargeText(fill, Math.max(neededBytes, fill.usedBytes)));
    this.#isLoading = false;
    this.#runtime.process.halt('failed');
  }

  #judge(): void {
    const { logger } = this.#runtime;
    const isExcused = this.#collected.backlog < backlogMin && this.#fill.share < criticalShare;
    const share = isExcused ? 0 : this.#fill.share;
    const [wasFilling, wasLow] = [this.#isFilling, this.#isLow];
    this.#isFilling = share >= fillingShare - (wasFilling ? hysteresis : 0);
    this.#isLow = share >= lowShare - (wasLow ? hysteresis : 0);
    if (this.#isFilling === wasFilling && this.#isLow === wasLow) return;
    const memory = describeFill(this.#fill);
    if (this.#isFilling && !wasFilling) logger.warn({ memory }, `memory is filling: ${memoryRemedy}`);
    if (this.#isLow === wasLow) return;
    if (this.#isLow) logger.error({ memory }, 'memory is nearly full: new runs are refused, and jobs fire late');
    else logger.info({ memory }, 'there is enough memory again: new runs are accepted');
    this.onLow(this.#isLow ? memory : undefined);
  }
}
