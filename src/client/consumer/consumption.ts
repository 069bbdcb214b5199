/**
 * Starts and stops the partition readers that fill the work queue. Used by consumers with and without a group.
 *
 * ```
 *   open ──► READING ── drain ──► no new records are handled ──► idle ── forget ──► (removed)
 *              │  └── offset out of range, or lost data: continues at another offset, or stops with a problem
 *              └─────────────────── forget: immediately, aborting its handlers ──► (removed)
 * ```
 */
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { describeError } from '../../link/dead-records/failure.js';
import { failingReportMs } from '../../link/fetcher/fetcher.js';
import type { LeaderCaller } from '../../link/group/leader-caller.js';
import type { BrokerNetwork, TopicMetadata } from '../../link/topic-directory.js';
import { elapse } from '../../runtime/waiting.js';
import { describeBlocking, isFullByCount, stallingRecord } from './blocked-keys.js';
import type { ConsumerSettings, LostData } from './consumer-options.js';
import type { ConsumerRecord } from './consumer-record.js';
import { FormerOffsets } from './former-offsets.js';
import type { AbortCause, Handling } from './handler-context.js';
import type { HandlerRunner } from './handler-runner.js';
import type { InPlaceRetries } from './in-place-retries.js';
import type { OpenPartition, TopicPartition } from './open-partition.js';
import { PartitionReader } from './partition-reader.js';
import { offsetOf } from './positions.js';
import { RetriedOffsets } from './retried-offsets.js';
import { aheadMax, type PartitionWork, type WorkQueue } from './work-queue.js';

export interface ConsumptionEvents {
  /** Called when records have been handled, or a reader has reached the end of its partition. */
  progress(): void;
  /** A failed record has stalled a partition. */
  held(): void;
  /** The consumer can't continue. */
  failed(error: unknown): void;
  /** Reading the partition has stopped permanently. */
  stopped(partition: OpenPartition, error: TaskdError): void;
  /** The partition and its topic no longer exist. Reading has ended. */
  gone(partition: OpenPartition): void;
  /** Reports a problem that doesn't itself stop the consumer. */
  trouble(error: Error, partition: TopicPartition | undefined): void;
}

const leastShareBytes = 64 * 1024;
/** A release or a close aborts the running handlers after this share of its time limit. */
export const abortShare = 0.8;
/** Time limit for asking the broker for a partition's end offset. */
const endMs = 60_000;
/** How often to check whether the partitions of a deleted topic have been released. */
const replacedCheckMs = 50;

export class Consumption {
  readonly #network: BrokerNetwork;
  readonly #leaders: LeaderCaller;
  readonly #queue: WorkQueue<ConsumerRecord>;
  readonly #runner: HandlerRunner;
  readonly #inPlace: InPlaceRetries | undefined;
  readonly #settings: ConsumerSettings;
  /** Maps the name of each retry topic to the name of its original topic. */
  readonly #retryTopics: ReadonlyMap<string, string>;
  readonly #events: ConsumptionEvents;
  readonly #byWork = new Map<PartitionWork<ConsumerRecord>, OpenPartition>();
  readonly partitions: Set<OpenPartition> = new Set<OpenPartition>();
  readonly formerOffsets: FormerOffsets = new FormerOffsets();
  readonly retriedOffsets: RetriedOffsets = new RetriedOffsets();
  /** Number of times a reader's offset was reset because it was out of range. */
  resetsTotal = 0;
  /** The earliest monotonic time of the next report of failing fetches. */
  #fetchReportDueMs = Number.NEGATIVE_INFINITY;

  constructor(
    network: BrokerNetwork,
    leaders: LeaderCaller,
    queue: WorkQueue<ConsumerRecord>,
    runner: HandlerRunner,
    inPlace: InPlaceRetries | undefined,
    settings: ConsumerSettings,
    retryTopics: ReadonlyMap<string, string>,
    events: ConsumptionEvents,
  ) {
    this.#network = network;
    this.#leaders = leaders;
    this.#queue = queue;
    this.#runner = runner;
    this.#inPlace = inPlace;
    this.#settings = settings;
    this.#retryTopics = retryTopics;
    this.#events = events;
  }

  open(partition: OpenPartition, offset: number): void {
    const { topicId, topic, partition: number } = partition;
    const { group, prefetchBytes } = this.#settings;
    const work = this.#queue.open(topicId, number, offset);
    // After a truncation, the saved retries are about other records.
    const ledger = this.#inPlace?.open(work, partition.work === undefined ? partition.note.retries : '');
    partition.work = work;
    partition.ledger = ledger;
    partition.startOffset = offset;
    partition.deferredEnd = -1;
    this.#byWork.set(work, partition);
    if (partition.isPaused) this.#queue.pause(work, true);
    const origin = this.#retryTopics.get(topic);
    partition.reader = new PartitionReader(
      this.#network,
      this.#queue,
      work,
      {
        added: () => {
          this.#runner.plan();
          this.#checkStall(partition, work);
        },
        caughtUp: () => this.#events.progress(),
        outOfRange: (at, logStart, error) => void this.#outOfRange(partition, at, logStart, error),
        rewound: (end) => this.#reopen(partition, work, Math.min(end, work.doneEnd)),
        gone: () => this.#events.gone(partition),
        dataLost: (lost) => this.#dataLost(partition, lost),
        trouble: (error) => this.#network.runtime.logger.debug({ partition: partition.name, error }, 'a fetch failed'),
        keepsFailing: (error, forMs) => this.#reportFailingFetches(partition, error, forMs),
      },
      {
        topic: origin ?? topic,
        retryOf: origin === undefined ? undefined : group,
        ledger,
        // An examination must begin with the partition's first record.
        resume: (task, saved) => void this.#inPlace!.resume(task, saved, partition.isSuspect),
        bytesMax: () => Math.max(leastShareBytes, Math.floor(prefetchBytes / Math.max(1, this.partitions.size))),
      },
    );
  }

  /** Called before a handler gets records that have failed before. */
  delivering(handling: Handling): void {
    const partition = this.#byWork.get(handling.tasks[0]!.work);
    if (partition !== undefined && this.#retryTopics.has(partition.topic)) this.retriedOffsets.delivered(handling);
  }

  /** Called when a handler for this partition has finished. */
  finished(work: PartitionWork<ConsumerRecord>): void {
    const partition = this.#byWork.get(work);
    if (partition === undefined) return;
    partition.reader?.balance();
    this.#checkStall(partition, work);
    this.#failIfExpired(partition);
    if (partition.idle !== undefined && this.#queue.isIdle(work)) partition.idle();
    this.#events.progress();
  }

  /**
   * Stops reading the partition, and resolves once all of its handlers have finished.
   *
   * Queued records are dropped, except those that precede a record whose handler has already started. For example, if
   * record 7 has started and record 5 is still queued, record 5 is handled too. Otherwise record 7 could not be
   * committed, because a commit covers all earlier records.
   *
   * After 50 % of `limitMs`, no more handlers are started. After 80 %, the signals of running handlers are aborted.
   */
  async drain(partition: OpenPartition, limitMs: number, cause: AbortCause): Promise<void> {
    const { work, reader } = partition;
    if (work === undefined) return;
    const { clock } = this.#network.runtime;
    reader?.close();
    this.#queue.stop(work);
    this.#runner.plan();
    if (this.#queue.isIdle(work)) return;
    const drop = clock.timer(limitMs * 0.5, () => {
      this.#queue.drop(work);
      this.finished(work);
    });
    const abort = clock.timer(limitMs * abortShare, () => this.#runner.abort(cause, work));
    await new Promise<void>((resolve) => {
      partition.idle = resolve;
    });
    drop.cancel();
    abort.cancel();
  }

  /** The open partitions of a deleted topic that had the same name. */
  replacedBy({ name, topicId }: TopicMetadata): OpenPartition[] {
    return [...this.partitions].filter((each) => each.topic === name && each.topicId !== topicId);
  }

  /**
   * Waits until the partitions that `topic` replaces are released, and removes them after `releaseTimeoutMs`. Programs
   * name partitions in commits, pauses and callbacks, so a name must stand for one partition at a time.
   */
  async awaitReplaced(topic: TopicMetadata): Promise<void> {
    const { clock } = this.#network.runtime;
    const limitMs = clock.monotonicMs() + this.#settings.releaseTimeoutMs;
    const replaced = this.replacedBy(topic).filter(({ holding }) => holding?.isReleasing);
    while (replaced.some(({ isOver }) => !isOver)) {
      if (clock.monotonicMs() >= limitMs) for (const partition of replaced) this.forget(partition, 'revoked');
      await elapse(clock, replacedCheckMs);
    }
  }

  /** Removes the partition immediately. The signals of running handlers are aborted with `cause`. */
  forget(partition: OpenPartition, cause: AbortCause): void {
    if (partition.isOver) return;
    partition.isOver = true;
    this.formerOffsets.closed(partition);
    partition.reader?.close();
    this.partitions.delete(partition);
    const { work } = partition;
    if (work !== undefined) {
      this.#queue.close(work);
      this.#byWork.delete(work);
      this.#runner.abort(cause, work);
    }
    partition.idle?.();
  }

  /**
   * Calls `trouble` if the partition is stalled, which means that both of these are true:
   * - Its reader has paused because too much is queued.
   * - All queued records are blocked by a failed record that waits to be retried in place (without a retry topic).
   *
   * Each failed record that causes a stall is reported only once.
   */
  #checkStall(partition: OpenPartition, work: PartitionWork<ConsumerRecord>): void {
    if (work.blocking.size === 0 || work.isStopped || partition.reader?.isFull !== true) return;
    if (work.runningCount > 0 || work.ready.length > 0) return;
    const task = stallingRecord(work);
    if (task === partition.stalledBy) return;
    partition.stalledBy = task;
    this.#events.held();
    const limit = isFullByCount(work) ? `${aheadMax} uncommitted records` : 'its share of prefetchBytes';
    const remedy = 'reading continues when that record succeeds or becomes a dead letter';
    const message = `${partition.name} has reached ${limit}, so all its keys wait for ${describeBlocking(task)}; ${remedy}`;
    this.#events.trouble(new TaskdError(ErrorCode.BUSY, message), partition);
  }

  /** Waits for the queued records, because they have expired too: only this consumer can still handle them. */
  #failIfExpired({ hasExpired, work, problem }: OpenPartition): void {
    if (hasExpired && work!.tasks.length === 0) this.#events.failed(problem);
  }

  /** Limits the rate for the whole consumer, because the fetches of all partitions can fail at the same time. */
  #reportFailingFetches(partition: OpenPartition, cause: TaskdError, forMs: number): void {
    const nowMs = this.#network.runtime.clock.monotonicMs();
    if (nowMs < this.#fetchReportDueMs) return;
    this.#fetchReportDueMs = nowMs + failingReportMs;
    const what = `fetches of ${partition.name} have failed for ${Math.floor(forMs / 1_000)} s (${cause.message})`;
    const message = `${what}: check the broker and its log; the consumer keeps trying`;
    this.#events.trouble(new TaskdError(cause.code, message, { cause }), partition);
  }

  async #outOfRange(partition: OpenPartition, at: number, logStart: number, error: TaskdError): Promise<void> {
    const { group, outOfRange } = this.#settings;
    const hasBegun = !partition.isNew || at > partition.startOffset;
    if (outOfRange === undefined && group !== '' && at < logStart && hasBegun) {
      partition.problem = expired(group, partition, at, logStart);
      partition.hasExpired = true;
      this.#events.trouble(partition.problem, partition);
      this.#failIfExpired(partition);
      return;
    }
    const policy = this.#retryTopics.has(partition.topic) ? 'earliest' : (outOfRange ?? 'earliest');
    if (policy === 'error') {
      this.#stop(partition, error, 'reset the group with "taskctl groups reset", or set outOfRange');
      return;
    }
    const { work } = partition;
    try {
      const to = policy === 'earliest' ? logStart : await offsetOf(this.#leaders, partition, 'latest', endMs);
      if (partition.isOver || work === undefined || work.isStopped) return;
      this.resetsTotal++;
      const what = at < logStart ? `it begins at ${logStart}` : error.message;
      const message = `${partition.name} has no record at offset ${at} (${what}): the consumer continues at ${to}`;
      this.#events.trouble(new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, message), partition);
      if (to > at) {
        partition.reader?.continueAt(to);
        return;
      }
      this.#reopen(partition, work, to);
    } catch (problem) {
      this.#stop(partition, problem as Error, 'start the consumer again');
    }
  }

  /**
   * Discards the queued records and restarts at `offset`. Used after the log was truncated, because new records then
   * reuse old offsets.
   */
  #reopen(partition: OpenPartition, work: PartitionWork<ConsumerRecord>, offset: number): void {
    this.formerOffsets.truncated(partition);
    this.#byWork.delete(work);
    this.#queue.close(work);
    this.open(partition, offset);
  }

  #dataLost(partition: OpenPartition, lost: Omit<LostData, keyof TopicPartition>): void {
    const { topic, partition: number } = partition;
    const { from, to, error, isGivenUp } = lost;
    const decision = this.#decide({ topic, partition: number, ...lost }, partition);
    const at = partition.work?.fetchedEnd ?? from;
    if (decision === 'skip' && to > at) {
      this.#events.trouble(error, partition);
      partition.reader?.continueAt(to);
      return;
    }
    if (error.code === ErrorCode.MALFORMED) {
      const range = `offsets ${at} to ${to - 1} were written in an unreadable format`;
      this.#stop(partition, error, `${range}; to skip them, return 'skip' from onDataLoss`);
      return;
    }
    if (isGivenUp) {
      this.#stop(partition, error, "to skip the lost records, return 'skip' from onDataLoss");
      return;
    }
    const range = to > at ? `offsets ${from} to ${to - 1} are gone` : 'the size of the loss is unknown';
    this.#stop(partition, error, `${range}; see "taskctl log inspect", or return 'skip' from onDataLoss`);
  }

  #decide(lost: LostData, partition: OpenPartition): 'skip' | 'stop' {
    try {
      return this.#settings.callbacks.onDataLoss?.(lost) ?? 'stop';
    } catch (cause) {
      const message = `onDataLoss failed: ${describeError(cause)}`;
      this.#events.trouble(new TaskdError(ErrorCode.INTERNAL, message, { cause }), partition);
      return 'stop';
    }
  }

  /** Stops reading the partition. Records that were already read are still handled and committed. */
  #stop(partition: OpenPartition, cause: Error, remedy: string): void {
    partition.reader?.close();
    const code = isTaskdError(cause) ? cause.code : ErrorCode.INTERNAL;
    const message = `${partition.name} is no longer being consumed: ${cause.message}; ${remedy}`;
    partition.problem = new TaskdError(code, message, { cause });
    this.#events.stopped(partition, partition.problem as TaskdError);
  }
}

function expired(group: string, { name, topic, partition }: OpenPartition, from: number, to: number): TaskdError {
  const what = `records of ${name} have expired before the group ${group} read them (offsets ${from} to ${to - 1})`;
  const reset = `taskctl groups reset ${group} --topic ${topic} --partition ${partition} --to earliest`;
  const remedy = `to continue without them, stop the group's consumers and run "${reset}", or set outOfRange: 'earliest'`;
  return new TaskdError(
    ErrorCode.OFFSET_OUT_OF_RANGE,
    `${what}: ${remedy}; "taskctl problems" names all such partitions`,
  );
}
