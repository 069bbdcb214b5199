/**
 * Compares a scheduler's memory with its budget (see base/memory-budget.ts). The constants below say what happens at
 * which share of the budget. The drivers call `check` in their turns, so there is no timer.
 *
 * A cheap reading includes garbage, so it can only lower the known use. The use rises only after a garbage collection.
 * The watch forces one when a reading is high, and so never while there is plenty of memory.
 *
 * A measurement sees only what was replayed. So the watch counts the estimated bytes of the records that it has admitted
 * until they are replayed. While these *pending* bytes might fill the budget, further records wait.
 */
import type { MetricSet } from '../../../base/counters.js';
import { busy } from '../../../base/errors.js';
import {
  budgetOf,
  cacheBytesOf,
  fillOf,
  finishingBytesOf,
  isExhausted,
  type MemoryFill,
  type MemoryLimits,
  type MemoryUse,
} from '../../../base/memory-budget.js';
import type { HealthProblem } from '../../../model/health-problem.js';
import {
  growthOf,
  type LowMemoryState,
  MemoryLevel,
  type StateAdmission,
  type TypedRecord,
} from '../../../model/state-growth.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { MemoryGauge } from '../../../runtime/memory.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { recordRowOf } from '../core/replay/records/record-types.js';
import { backlogMin } from '../core/shard-memory.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { LoadProgress } from './load-progress.js';
import { appRefusal, describeFill, memoryRefusal, memoryRemedy, tooLargeText } from './memory-texts.js';
import { assertRoom, heavyAppsOf, type Pressure } from './refusals.js';

/** From here on memory is *short*: shards forget ended runs that the history has. */
const shortShare = 0.7;
/** The cluster is unhealthy. */
const fillingShare = 0.8;
/** Where the levels LOW, CRITICAL and FULL begin. model/state-growth.ts says what each of them stops. */
const levelShares = [1, 1.15, 1.3] as const;
const [lowShare, , fullShare] = levelShares;
/** This much may be pending however full the memory is. Above the budget, it is measured after each such growth. */
const stepShare = 0.04;
/** This much may be admitted while the shards load. Otherwise each start of a full server would let a flood in. */
const loadingShare = 0.25;
/** The alarm and the refusals end this far below where they began. */
const hysteresis = 0.05;
const readingMs = 20;
const limitsMs = 10_000;
/** A record that is not in its log this long after its admission has probably failed to be stored. */
const pendingMsMax = 3_000;
/** Fewer apps take no memory worth a refusal. */
const fewApps = 1_000;

export class MemoryWatch implements StateAdmission {
  /** Called when this scheduler's level or its heavy apps change, with the figures. */
  onChange: (state: LowMemoryState, fill: string) => void = () => {};
  /** Undefined unless another scheduler's memory is low. */
  peerPressure: () => Pressure | undefined = () => undefined;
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
  /** See `ShardMemory.tidy`. This much is kept free for the next checkpoint. Each collection corrects it. */
  #copiedBytes = 0;
  #readMs = Number.NEGATIVE_INFINITY;
  #limitsReadMs: number;
  #isFilling = false;
  #level: MemoryLevel = MemoryLevel.ENOUGH;
  #heavyApps: ReadonlySet<number> | undefined;
  /** True if `#heavyApps` was chosen since the last collection. */
  #isWeighed = false;
  #isLoading = true;
  #progress: LoadProgress | undefined;
  #pendingBytes = 0;
  #admittedMs = 0;
  /** The estimated growth by replay since the last reading, and since the last collection. */
  #unreadBytes = 0;
  #grownBytes = 0;
  /** True if replay may have freed much since the last collection. */
  #hasFreed = false;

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

  /** What the copies of frozen states may take. They are measured like all data, and must not raise the alarm. */
  get copyRoomBytes(): number {
    this.check();
    return Math.max(0, fillingShare - hysteresis - this.#known.share) * budgetOf(this.#limits.totalBytes);
  }

  /** That of the heap, if the heap is fuller. */
  get budgetBytes(): number {
    return this.#fill.budgetBytes;
  }

  /** A low reading causes no collection, so it is more recent than `#fill`. */
  get #known(): MemoryFill {
    return this.#reading.share < shortShare ? this.#reading : this.#fill;
  }

  /** True if the memory of any scheduler is low. */
  get isLow(): boolean {
    return this.#isLow || this.peerPressure() !== undefined;
  }

  get isFilling(): boolean {
    return this.#isFilling;
  }

  get isShort(): boolean {
    return this.#fill.share >= shortShare || this.isLow;
  }

  /** That of the fullest scheduler. Undefined unless its memory is low. */
  get pressure(): Pressure | undefined {
    const peer = this.peerPressure();
    if (this.#level <= (peer?.level ?? MemoryLevel.ENOUGH)) return peer;
    const [level, heavyApps] = [this.#level, this.#heavyApps];
    return {
      level,
      heavyApps,
      refusal: () => memoryRefusal(this.#nodeId, describeFill(this.#fill), { level, heavyApps }),
    };
  }

  /** True while records that can wait must do so, until the pending ones have been measured. */
  get mustWait(): boolean {
    const { share, budgetBytes } = this.#reading;
    const freeShare = Math.min(lowShare - share, this.#isLoading ? loadingShare : lowShare);
    return this.#pendingBytes >= Math.max(stepShare, freeShare) * budgetBytes;
  }

  get #isLow(): boolean {
    return this.#level !== MemoryLevel.ENOUGH;
  }

  /** Call this before the drivers start, and when one was replaced. */
  watch(drivers: readonly ShardDriver[]): void {
    this.#drivers = drivers;
    this.#progress = undefined;
  }

  admit(shard: number, records: readonly TypedRecord[]): void {
    assertRoom(this.pressure, records, this.#drivers[shard]?.core.memory);
    if (this.mustWait && records.some(({ type }) => growthOf(type) !== 'none')) {
      throw busy('the server accepts more when it has read its logs, and knows how much memory is free', 20);
    }
    if (!this.#drivers[shard]?.isDamaged) this.charge(records);
  }

  /** Nothing frees the memory of an app, so apps must leave room for runs. `apps` is their number so far. */
  admitApp(apps: number): void {
    this.check();
    if (apps >= fewApps && this.isShort) throw appRefusal(this.#nodeId, apps, describeFill(this.#fill));
  }

  /** Counts records that are about to be stored as pending. */
  charge(records: readonly TypedRecord[]): void {
    // Steps never stop, and must not keep the bytes of lost records pending for ever.
    if (records.length > 0 && !this.mustWait) this.#admittedMs = this.#runtime.clock.monotonicMs();
    for (const record of records) this.#pendingBytes += growthBytes(record);
  }

  /** Call this with the records of each batch that a shard has replayed. */
  replayed(records: readonly TypedRecord[]): void {
    const isShort = this.#fill.share >= shortShare;
    let bytes = 0;
    for (const record of records) {
      bytes += growthBytes(record);
      if (isShort && recordRowOf(record.type)?.mayFreeMuch) this.#hasFreed = true;
      if (record.type === taskd.RecordType.JOB_PUT || record.type === taskd.RecordType.JOB_STAGED)
        this.#copiedBytes += record.value?.length ?? 0;
    }
    if (!this.#isLoading) this.#pendingBytes = Math.max(0, this.#pendingBytes - bytes);
    this.#grownBytes += bytes;
    this.#unreadBytes += bytes;
    if (this.#isReadingOutgrown) this.check();
  }

  get #isReadingOutgrown(): boolean {
    return this.#unreadBytes >= (stepShare / 2) * this.#reading.budgetBytes;
  }

  #hasReadLogs(afterMs: number): boolean {
    return this.#drivers.every(({ checkedMs, isDamaged }) => checkedMs > afterMs || isDamaged);
  }

  check(): void {
    const nowMs = this.#runtime.clock.monotonicMs();
    if (nowMs - this.#readMs < readingMs && !this.#isLoading && !this.#isReadingOutgrown) return;
    this.#readMs = nowMs;
    this.#unreadBytes = 0;
    if (this.#hasReadLogs(this.#isLoading ? Number.NEGATIVE_INFINITY : this.#admittedMs + pendingMsMax)) {
      this.#isLoading = false;
      this.#pendingBytes = 0;
    }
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

  problems(): HealthProblem[] {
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
      Math.round(this.#known.usedBytes),
    );
    metrics.gauge('memory_low', '1 while new runs are refused for lack of memory', () => Number(this.isLow));
  }

  #read(): void {
    const { heapBytes, totalBytes } = this.#gauge.use();
    const { unfinished, spareBytes } = this.#collected;
    const reservedBytes = this.#copiedBytes + finishingBytesOf(this.#limits, Math.min(unfinished, this.#runs()));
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
    const garbageShare = this.#isLow && !this.#isLoading ? 0.3 : 0.15;
    const step = this.#grownBytes >= stepShare * budgetBytes && !this.#isLoading ? stepShare : garbageShare;
    if (share >= Math.max(lowShare, this.#fill.share + step)) return true;
    // Other collections take at most 5 % of the time, and much less while the state seems to stay the same.
    const hasChanged = this.#hasFreed || Math.abs(this.#runs() - runs) > runs / 50;
    return nowMs - atMs >= Math.max(1_000, 20 * tookMs) * (hasChanged ? 1 : 10);
  }

  #collect(atMs: number): void {
    const { clock } = this.#runtime;
    let [backlog, unfinished, spareBytes] = [0, 0, 0];
    this.#copiedBytes = 0;
    for (const { core } of this.#drivers) {
      const shard = core.memory.tidy(clock.wallMs());
      backlog += shard.backlog;
      unfinished += shard.unfinished;
      spareBytes += shard.spareBytes;
      this.#copiedBytes += shard.copiedBytes;
    }
    this.#gauge.collect();
    this.#grownBytes = 0;
    this.#hasFreed = this.#isWeighed = false;
    // A pause of the process must not delay the next collection for long.
    const tookMs = Math.min(clock.monotonicMs() - atMs, 2_000);
    this.#collected = { atMs, tookMs, runs: this.#runs(), backlog, unfinished, spareBytes };
    this.#read();
    this.#fill = this.#reading;
    if (this.#isLoading) this.#haltIfTooLarge();
  }

  #haltIfTooLarge(): void {
    const fill = fillOf(this.#limits, this.#gauge.use());
    if (fill.share < fullShare || !(isExhausted(fill) || this.#gauge.isNearKill())) return;
    const emptyBytes = fill.source === 'heap' ? this.#emptyUse.heapBytes : this.#emptyUse.totalBytes;
    const neededBytes = emptyBytes + (fill.usedBytes - emptyBytes) / (this.#progress?.share ?? 1);
    this.#runtime.logger.error({}, tooLargeText(fill, Math.max(neededBytes, fill.usedBytes)));
    this.#isLoading = false;
    this.#runtime.process.halt('failed');
  }

  /** Chooses the heavy apps. While a shard loads, all count as heavy. Returns true if the choice has changed. */
  #weighApps(): boolean {
    const bytesByApp = new Map<number, number>();
    this.#isWeighed = !this.#drivers.some(({ isLoading }) => isLoading);
    if (this.#isWeighed && this.#isLow)
      for (const { core } of this.#drivers) core.memory.addAppBytes(bytesByApp, this.#runtime.clock.wallMs());
    const [before, heavy] = [this.#heavyApps, heavyAppsOf(bytesByApp, this.#level)];
    if (before?.size === heavy?.size && [...(heavy ?? [])].every((appId) => before!.has(appId))) return false;
    this.#heavyApps = heavy;
    return true;
  }

  #judge(): void {
    const { logger } = this.#runtime;
    const isExcused = this.#collected.backlog < backlogMin && this.#fill.share < fullShare;
    const share = isExcused ? 0 : this.#fill.share;
    const [wasFilling, wasLow, before] = [this.#isFilling, this.#isLow, this.#level];
    this.#isFilling = share >= fillingShare - (wasFilling ? hysteresis : 0);
    this.#level = levelShares.filter((from, i) => share >= from - (before > i ? hysteresis : 0)).length as MemoryLevel;
    const haveAppsChanged = (this.#level !== before || (this.#isLow && !this.#isWeighed)) && this.#weighApps();
    if (this.#isFilling === wasFilling && this.#level === before && !haveAppsChanged) return;
    const memory = describeFill(this.#fill);
    if (this.#isFilling && !wasFilling) logger.warn({ memory }, `memory is filling: ${memoryRemedy}`);
    if (this.#level !== before || haveAppsChanged)
      this.onChange({ level: this.#level, heavyApps: this.#heavyApps }, memory);
    if (this.#isLow === wasLow) return;
    if (this.#isLow)
      logger.error(
        { memory },
        'memory is nearly full: new runs are refused, and jobs fire late, first in the apps that use most',
      );
    else logger.info({ memory }, 'there is enough memory again: new runs are accepted');
  }
}

/**
 * A high estimate of the memory that a record takes once it is replayed. It counts only until the memory is measured,
 * so it can delay a request, but never causes a refusal.
 */
function growthBytes({ type, value }: TypedRecord): number {
  const row = recordRowOf(type);
  return row === undefined || row.growth === 'none' ? 0 : 1_024 + (value?.length ?? 0) * row.expansion;
}
