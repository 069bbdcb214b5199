/**
 * Copies ended runs to the topic taskd.history, from all shards that this process owns. The writer works in *rounds*,
 * each of which writes at most one batch.
 *
 * Runs are written in the order in which they ended, with one batch in flight at a time. The broker tracks the last run
 * written for each shard, and a shard's new owner resumes after that run. So no run is skipped if a scheduler crashes.
 * If two schedulers write the same run, the broker ignores the second copy.
 *
 * A shard keeps only a limited number of ended runs and timelines in memory (see `UnwrittenRuns.keepAfter`). If it
 * forgets some before they are written, the writer gets them from the shard's log (see history-backlog.ts).
 */

import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { poolBytes } from '../../../base/pool-sizes.js';
import { historyTopicBytes } from '../../../model/history-limits.js';
import { historyTopicName } from '../../../model/system-topics.js';
import { aligned, type Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { inSlices } from '../../../runtime/slices.js';
import { elapse, orAfter } from '../../../runtime/waiting.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { RunSnapshot } from '../core/queries/snapshots.js';
import type { ShardCore } from '../core/shard-core.js';
import { type EndPosition, isAfter } from '../core/tables/ended/ended-runs.js';
import type { SchedulerDeps } from '../scheduler-deps.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { HistoryBacklog } from './history-backlog.js';
import { HistoryBatch } from './history-batch.js';

const roundMs = 250;
const retryMs = 1_000;
const readMsMax = 30_000;
/** After writing pieces of this size, the writer waits until the history has read them. */
const unreadBytesMax = historyTopicBytes / 16;
/** A batch is appended in parts of this size, so that a small disk can take a part of it. */
const appendBytes = 256 * 1024;
/** When a shard has this many runs to write, `#dispatched` starts the next round early. */
const earlyBatchMin = 256;
/** From this many unwritten runs on, the writer is far behind a shard. */
const farBehindRuns = 20_000;
/** How many runs of a shard are listed at a time. */
const queueRunsMax = 20_000;
/** Maximum wait for all shards to load at startup. After that, writing begins with the shards that are ready. */
const startMsMax = 60_000;
const beforeAll: EndPosition = { cause: -1, run: -1 };

/** The runs of one shard that must still be written. */
interface Queue {
  readonly driver: ShardDriver;
  /** Position of the last run that was put into a batch. That batch may still be in flight. */
  taken: EndPosition;
  /** The last run that was written. */
  written: EndPosition;
  /**
   * Reads runs from the shard's log. Set only while some unwritten runs have been evicted from the shard's memory.
   * `ids` and `head` then come from this backlog.
   */
  backlog: HistoryBacklog | undefined;
  /** Ids of the runs to write, in the order in which they ended. */
  ids: readonly number[];
  /** Index in `ids` of the run after `head`. */
  next: number;
  /** The next run to write. Set only within `#take`, because the run may be erased before the next round. */
  head: RunSnapshot | undefined;
}

export class HistoryWriter {
  readonly #runtime: Runtime;
  readonly #deps: SchedulerDeps;
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];
  readonly #startedMs: number;
  readonly #queues = new Map<ShardDriver, Queue>();
  /** Undefined during a round. */
  #timer: Timer | undefined;
  #isStopped = false;
  #hasFailed = false;
  #topicId: number | undefined;
  /** The size of the pieces that were written since the last `#awaitReader`. */
  #unreadBytes = 0;

  constructor(runtime: Runtime, deps: SchedulerDeps, apps: AppDirectory, drivers: readonly ShardDriver[]) {
    this.#runtime = runtime;
    this.#deps = deps;
    this.#apps = apps;
    this.#drivers = drivers;
    this.#startedMs = runtime.clock.monotonicMs();
  }

  start(): void {
    for (const driver of this.#drivers) this.watch(driver);
    this.#plan(roundMs);
  }

  /** Call this with a driver that replaces another. */
  watch(driver: ShardDriver): void {
    for (const former of this.#queues.keys()) if (former.shard === driver.shard) this.#queues.delete(former);
    driver.onDispatched = () => this.#dispatched(driver);
    driver.isHistoryBehind = () => this.#isBehind(driver);
    driver.historyLacksRuns = () => this.#lacksRuns(driver);
  }

  /** Stops without writing the remaining runs. Each shard's next owner writes them. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** True if the history has every run and every timeline that this shard has removed from its state. */
  hasAllEvictedRuns(driver: ShardDriver): boolean {
    const queue = this.#queues.get(driver);
    const { hasDropped, incomplete } = driver.core.unwritten;
    // No checkpoint should save a burst that is about to be evicted.
    return queue !== undefined && !hasDropped && !isAfter(incomplete, queue.written);
  }

  /** True if the writer is far behind this shard, and is working on it. A failure or a low disk stops the writer. */
  isCatchingUp(driver: ShardDriver): boolean {
    const queue = this.#queues.get(driver);
    if (queue === undefined || !driver.core.unwritten.hasAfter(queue.written.cause, farBehindRuns)) return false;
    return !this.#drivers.some(({ log }) => log.pressure?.wasLow);
  }

  /** Returns the shard's last run in the history. Undefined while evicted runs are still missing there. */
  written(driver: ShardDriver): EndPosition | undefined {
    return this.hasAllEvictedRuns(driver) ? this.#queues.get(driver)!.written : undefined;
  }

  /** Returns an offset of the shard's log. The history has all runs that ended before it. */
  writtenBefore(driver: ShardDriver): number {
    const written = this.#queues.get(driver)?.written;
    if (written === undefined) return 0;
    const isComplete = this.hasAllEvictedRuns(driver) && driver.core.unwritten.after(written, 0).count === 0;
    return isComplete ? driver.core.nextOffset : Math.max(0, written.cause);
  }

  /** See `ShardDriver.isHistoryBehind`. A low disk takes no history, so waiting for it would never end. */
  #isBehind(driver: ShardDriver): boolean {
    if (driver.state !== 'active' || this.#drivers.some(({ log }) => log.pressure?.wasLow)) return false;
    return this.#lacksRuns(driver);
  }

  #lacksRuns(driver: ShardDriver): boolean {
    return isAfter(driver.core.unwritten.evicted, this.#queues.get(driver)?.written ?? beforeAll);
  }

  #plan(delayMs: number): void {
    if (this.#isStopped) return;
    this.#timer = this.#runtime.clock.timer(delayMs, this.#run);
  }

  /**
   * Called when a shard has sent runs to its workers. While the workers execute those runs, the scheduler tends to be
   * idle, so this is a good time to write. If many ended runs are waiting, starts the next round now.
   */
  #dispatched({ core }: ShardDriver): void {
    if (this.#timer === undefined || this.#hasFailed || core.unwritten.payloads.size < earlyBatchMin) return;
    this.#timer.cancel();
    this.#timer = undefined;
    this.#runtime.clock.defer(this.#run);
  }

  readonly #run = (): void => {
    this.#timer = undefined;
    if (this.#isStopped) return;
    this.#round().then(
      (isBehind) => {
        this.#hasFailed = false;
        this.#plan(isBehind ? 0 : aligned(this.#runtime.clock, roundMs));
      },
      (error: unknown) => this.#failed(error),
    );
  };

  /**
   * Schedules a retry. The batch may have been stored despite the error, so the retry first asks the broker for the
   * last run written for each shard.
   */
  #failed(error: unknown): void {
    this.#queues.clear();
    if (!this.#isStopped && !this.#hasFailed) {
      this.#runtime.logger.warn({ error: loggedText(error) }, 'could not add ended runs to the history; retrying');
    }
    this.#hasFailed = true;
    this.#plan(retryMs);
  }

  /** Writes a batch. Returns true if there are more runs to write. */
  async #round(): Promise<boolean> {
    for (const driver of this.#drivers) {
      if (driver.state === 'active') {
        if (!this.#queues.has(driver)) driver.core.unwritten.keepAfter(-1);
      } else if (driver.state !== 'reading' && driver.state !== 'acquiring') {
        this.#queues.delete(driver);
        driver.core.unwritten.release();
      }
    }
    const active = this.#drivers.filter(({ state }) => state === 'active');
    // A low disk takes no history, and the records of a removed app must be free to go.
    if (active.some(({ log }) => log.pressure?.wasLow)) for (const { core } of active) core.unwritten.dropBursts();
    for (const { core } of active) {
      if (!core.unwritten.isSorted) await inSlices(this.#runtime.clock, core.unwritten.sorting());
    }
    if (active.length === 0 || !this.#mayStart()) return false;
    if (active.some((driver) => !this.#queues.has(driver))) await this.#findEnds(active);
    if (active.some(({ log }) => log.pressure?.wasLow)) return false;
    this.#deps.indexHistory?.();
    for (let behind = this.#behind(active); behind !== undefined; behind = this.#behind(active)) {
      await this.#readBacklog(behind);
      if (this.#isStopped) return false;
    }
    const batch = this.#take(active);
    if (batch.isEmpty) return false;
    const bytes = poolBytes(this.#runtime, 'historyBatch');
    const room = { bytes };
    // The size of the values is known only once they are read, and most batches are far below their worst case.
    await this.#write(batch, active, room).catch(async (error: unknown) => {
      if (room.bytes >= 0) throw error;
      for (const part of batch.split(bytes)) if (!this.#isStopped) await this.#write(part, active);
    });
    if (this.#isStopped) return false;
    const moved = [...this.#queues.values()].filter(({ taken, written }) => taken !== written);
    for (const queue of this.#queues.values()) {
      queue.written = queue.taken;
      queue.driver.core.unwritten.keepAfter(queue.taken.cause, queue.taken.run);
    }
    if (this.#unreadBytes >= unreadBytesMax) await this.#awaitReader(moved);
    return (
      batch.isFull ||
      moved.some(({ ids }) => ids.length === queueRunsMax) ||
      active.some((driver) => this.#queues.get(driver)?.backlog !== undefined)
    );
  }

  /** If the batch exceeds `room`, rejects before it appends anything. */
  async #write(batch: HistoryBatch, active: readonly ShardDriver[], room?: { bytes: number }): Promise<void> {
    const records = await batch.records((driver, offsets) => this.#withReadTimeout(driver.records.all(offsets, room)));
    const topicId = await this.#needTopic();
    if (this.#isStopped) return;
    const sources = active.map(({ log }) => log);
    for (let from = 0, to = 0; from < records.length; from = to) {
      for (let bytes = 0; to < records.length && bytes < appendBytes; to++) bytes += records[to]!.value!.length;
      await this.#deps.taskLog(topicId, 0).append(records.slice(from, to), BatchClass.OWNER, sources);
    }
    this.#unreadBytes += batch.pieceBytes;
  }

  /**
   * False while the app directory or a shard is still loading at startup. The wait for shards ends after `startMsMax`.
   *
   * The writer merges the runs of all shards in order of end time. A shard that is still loading could have the oldest
   * runs, so starting without that shard would break the order. This matters after an upgrade, when a data folder may
   * hold many unwritten runs.
   */
  #mayStart(): boolean {
    if (!this.#apps.isCaughtUp) return false;
    const isLate = this.#runtime.clock.monotonicMs() - this.#startedMs > startMsMax;
    return (
      isLate ||
      this.#drivers.every(({ state, isDamaged }) => isDamaged || (state !== 'reading' && state !== 'acquiring'))
    );
  }

  async #findEnds(active: readonly ShardDriver[]): Promise<void> {
    const ends = new Map((await this.#deps.historyEnds()).map((end) => [end.shard, end]));
    for (const driver of active) {
      if (this.#queues.has(driver)) continue;
      const taken = ends.get(driver.shard) ?? beforeAll;
      this.#queues.set(driver, {
        driver,
        taken,
        written: taken,
        backlog: undefined,
        ids: [],
        next: 0,
        head: undefined,
      });
    }
  }

  /**
   * Creates a backlog for each shard that has evicted unwritten runs, and removes backlogs that are no longer needed.
   * Stops at the first queue that is empty and must be refilled from its backlog, and returns that queue. Returns
   * undefined if no queue needs a refill.
   */
  #behind(active: readonly ShardDriver[]): Queue | undefined {
    for (const driver of active) {
      const queue = this.#queues.get(driver);
      if (queue === undefined) continue;
      const hasGap = isAfter(driver.core.unwritten.evicted, queue.taken);
      if (hasGap !== (queue.backlog !== undefined)) {
        queue.backlog = hasGap ? new HistoryBacklog(driver, this.#runtime.clock) : undefined;
        queue.ids = [];
        const text = hasGap
          ? 'copying older runs of a shard to the history'
          : 'finished copying older runs of a shard to the history';
        this.#runtime.logger.info({ shard: driver.shard }, text);
      }
      if (hasGap && isEmpty(queue)) return queue;
    }
    return undefined;
  }

  async #readBacklog(queue: Queue): Promise<void> {
    const { evicted } = queue.driver.core.unwritten;
    const backlog = queue.backlog!;
    const check = (): void => {
      if (this.#isStopped) throw new TaskdError(ErrorCode.CANCELLED, 'the scheduler has stopped');
    };
    const ids = await this.#withReadTimeout(backlog.next(queue.taken, queueRunsMax, check), () => backlog.progress);
    queue.ids = ids ?? [];
    queue.next = 0;
    // If the evicted runs are no longer in the log, they can't be recovered, so treat them as written. That happens if
    // the log was cleaned while the history was disabled.
    if (ids === undefined) queue.taken = queue.written = evicted;
  }

  /** Builds the next batch by merging the queues of all shards in order of end time. */
  #take(active: readonly ShardDriver[]): HistoryBatch {
    const queues = active.flatMap((driver) => this.#queues.get(driver) ?? []);
    for (const queue of queues) {
      if (!isEmpty(queue)) continue;
      queue.ids = queue.driver.core.unwritten.after(queue.taken, queueRunsMax).ids;
      queue.next = 0;
    }
    const waiting = queues.filter((queue) => !isEmpty(queue));
    const batch = new HistoryBatch(this.#apps);
    while (!batch.isFull) {
      let first: Queue | undefined;
      for (const queue of waiting) {
        while (queue.head === undefined && queue.next < queue.ids.length) {
          queue.head = coreOf(queue).views.run(queue.ids[queue.next++]!);
        }
        if (queue.head !== undefined && (first?.head === undefined || queue.head.endedMs < first.head.endedMs)) {
          first = queue;
        }
      }
      if (first?.head === undefined) break;
      const run = first.head;
      batch.add(first.driver, coreOf(first), run);
      first.taken = { cause: run.causeAt, run: run.run };
      first.head = undefined;
      // This queue must be refilled, so end the batch. Continuing with the other shards could break the order of end
      // times, because its next runs may have ended before the next runs of those shards.
      if ((first.backlog !== undefined || first.ids.length === queueRunsMax) && isEmpty(first)) break;
    }
    for (const queue of waiting) {
      if (queue.head !== undefined) queue.next--;
      queue.head = undefined;
    }
    return batch;
  }

  /**
   * Rejects after `readMsMax` without `progress`. An unavailable shard would otherwise block this round
   * forever. The next round skips the shard if it is no longer active.
   */
  #withReadTimeout<T>(reading: Promise<T>, progress: () => number = () => 0): Promise<T> {
    const before = progress();
    return orAfter(this.#runtime.clock, readMsMax, reading, () =>
      progress() === before
        ? Promise.reject(new TaskdError(ErrorCode.DEADLINE, 'timed out reading the log of a shard'))
        : this.#withReadTimeout(reading, progress),
    );
  }

  async #needTopic(): Promise<number> {
    if (this.#topicId === undefined) {
      const config = { retentionBytes: historyTopicBytes };
      this.#topicId = (await this.#deps.ensureTopic(historyTopicName, 1, config)).topicId;
      // The broker starts reading a new history topic only when it gets the first query about the history. So send a
      // query now, and ignore its answer.
      await this.#deps.historyEnds();
    }
    return this.#topicId;
  }

  /**
   * Waits until the history has read the topic up to the last run of each of these queues, or for `readMsMax`. The topic
   * has a size limit, so pieces that are written faster than they are read would push out unread runs.
   */
  async #awaitReader(queues: readonly Queue[]): Promise<void> {
    const { clock } = this.#runtime;
    for (const endMs = clock.monotonicMs() + readMsMax; clock.monotonicMs() < endMs && !this.#isStopped;) {
      const ends = await this.#deps.historyEnds();
      const isRead = ({ driver, taken }: Queue): boolean =>
        ends.some((end) => end.shard === driver.shard && !isAfter(taken, end));
      if (queues.every(isRead)) break;
      await elapse(clock, roundMs);
    }
    this.#unreadBytes = 0;
  }
}

const isEmpty = ({ head, next, ids }: Queue): boolean => head === undefined && next >= ids.length;
const coreOf = ({ backlog, driver }: Queue): ShardCore => (backlog ?? driver).core;
