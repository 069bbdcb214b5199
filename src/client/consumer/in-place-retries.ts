/**
 * Retries failed records in memory instead of through a retry topic, so that later records with the same key can't
 * overtake them. Between attempts, a record is *delayed* in the work queue. Later records with its key wait, and the
 * committed offset can't advance past it.
 *
 * The failures are saved with that offset (see `retry-ledger.ts`). The partition's next consumer reads the failed record
 * again, waits for the rest of its delay, and continues to count its attempts.
 */

import { type Failure, failedAgain } from '../../link/dead-records/failure.js';
import type { Clock } from '../../runtime/clock.js';
import { Timers } from '../../timer/timers.js';
import type { ConsumerSettings } from './consumer-options.js';
import { ConsumerRecord } from './consumer-record.js';
import { RetryLedger } from './retry-ledger.js';
import type { RetryTopics } from './retry-topics.js';
import type { SavedFailure } from './saved-retries.js';
import type { PartitionWork, Task, WorkQueue } from './work-queue.js';

export interface NextAttempt {
  /** The record with its new `attempt` and `failure`. */
  readonly record: ConsumerRecord;
  readonly delayMs: number;
}

export interface InPlaceEvents {
  /** A record's delay has ended. */
  due(): void;
  /** There is a new failure to save. */
  failed(): void;
}

/** @internal */
export class InPlaceRetries {
  readonly #clock: Clock;
  readonly #queue: WorkQueue<ConsumerRecord>;
  readonly #delays: Pick<RetryTopics, 'delayAfter'>;
  readonly #settings: ConsumerSettings;
  readonly #events: InPlaceEvents;
  readonly #timers: Timers;
  /** The timer of each set of records that are due together. */
  readonly #delayed = new Map<readonly Task<ConsumerRecord>[], number>();
  readonly #ledgers = new WeakMap<PartitionWork<ConsumerRecord>, RetryLedger>();

  constructor(
    clock: Clock,
    queue: WorkQueue<ConsumerRecord>,
    delays: Pick<RetryTopics, 'delayAfter'>,
    settings: ConsumerSettings,
    events: InPlaceEvents,
  ) {
    this.#clock = clock;
    this.#queue = queue;
    this.#delays = delays;
    this.#settings = settings;
    this.#events = events;
    this.#timers = new Timers(clock);
  }

  /** Call this for each partition before it is read. `saved` is from the note of its committed offset. */
  open(work: PartitionWork<ConsumerRecord>, saved: string): RetryLedger {
    const ledger = new RetryLedger(work, saved, this.#settings.autoCommit);
    this.#ledgers.set(work, ledger);
    return ledger;
  }

  /** False if the record's retries go through a retry topic. */
  covers(record: ConsumerRecord): boolean {
    return ConsumerRecord.keyOf(record) !== undefined || this.#settings.retriesInPlace === 'all';
  }

  /** Returns the next attempt, or undefined if none is left. Rejects if the topic's delays can't be looked up. */
  async nextAttempt(record: ConsumerRecord, error: string): Promise<NextAttempt | undefined> {
    const stored = record.asStored();
    const failure = this.#failureOf(stored, error);
    const delayMs = await this.#delays.delayAfter(failure);
    return delayMs === undefined ? undefined : { record: stored.after(failure), delayMs };
  }

  /** Saves the failures of one handler call, and starts their delays. The queue must have taken the records back. */
  delay(attempts: ReadonlyMap<Task<ConsumerRecord>, NextAttempt>): void {
    const byDelay = new Map<number, Task<ConsumerRecord>[]>();
    for (const [task, { record, delayMs }] of attempts) {
      this.#ledgers.get(task.work)!.failed(task, record.failure!);
      if (!byDelay.has(delayMs)) byDelay.set(delayMs, []);
      byDelay.get(delayMs)!.push(task);
    }
    for (const [delayMs, tasks] of byDelay) this.#retryAfter(delayMs, tasks);
    this.#events.failed();
  }

  /** Continues an earlier consumer's retries of a record. With `isDue`, it doesn't wait for the rest of the delay. */
  async resume(task: Task<ConsumerRecord>, saved: SavedFailure, isDue: boolean): Promise<void> {
    const record = task.record!;
    const failure = { ...this.#failureOf(record, ''), ...saved, offset: record.offset };
    this.#ledgers.get(task.work)!.failed(task, failure);
    this.#queue.resume(task, record.after(failure), !isDue);
    if (isDue) return;
    // If the delays can't be looked up, an early attempt is better than none.
    const delayMs = (await this.#delays.delayAfter(failure).catch(() => 0)) ?? 0;
    // The earlier consumer's clock may have been ahead.
    this.#retryAfter(delayMs - Math.max(0, this.#clock.wallMs() - failure.lastFailedAtMs), [task]);
  }

  /** Cancels the retry timers of dropped partitions. Otherwise the timers would keep those partitions in memory. */
  cancelDropped(): void {
    for (const [tasks, timer] of this.#delayed) {
      if (!tasks[0]!.work.isDropped) continue;
      this.#timers.cancel(timer);
      this.#delayed.delete(tasks);
    }
  }

  close(): void {
    this.#timers.close();
    this.#delayed.clear();
  }

  #failureOf(record: ConsumerRecord, error: string): Failure {
    return failedAgain(record.failure, this.#settings.group, record, error, this.#clock.wallMs());
  }

  #retryAfter(delayMs: number, tasks: readonly Task<ConsumerRecord>[]): void {
    if (tasks[0]!.work.isDropped) return;
    const timer = this.#timers.after(delayMs, () => {
      this.#delayed.delete(tasks);
      this.#queue.retry(tasks);
      this.#events.due();
    });
    this.#delayed.set(tasks, timer);
  }
}
