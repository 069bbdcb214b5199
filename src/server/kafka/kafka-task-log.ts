import type { BatchClass } from '../../storage/batch/header.js';
import type { NewRecord } from '../../storage/batch/record.js';
import type { LogReader, LogSubscription, TaskLog } from '../../storage/state-machine/task-log.js';
import type { NewBatch } from './batches.js';
import type { KafkaPartition } from './brokers.js';
import type { KafkaClient } from './kafka-client.js';
import { LogAppender } from './log-appender.js';
import { KafkaLogReader } from './log-reader.js';

const answerMs = 10_000;

/** A `TaskLog` on one Kafka partition. */
export class KafkaTaskLog implements TaskLog {
  readonly partition: KafkaPartition;
  readonly #client: KafkaClient;
  readonly #appender: LogAppender;
  /** The open readers, oldest first. */
  readonly #readers = new Set<KafkaLogReader>();

  constructor(client: KafkaClient, partition: KafkaPartition) {
    this.partition = partition;
    this.#client = client;
    this.#appender = new LogAppender(client, partition, partition.topic);
  }

  append(
    records: readonly NewRecord[],
    batchClass: BatchClass,
    sources: readonly TaskLog[] = [this],
  ): Promise<readonly number[]> {
    // Before appending, verify that Kafka still has the records that were read from the `sources`.
    const readers = sources.flatMap((log) => (#readers in log ? (log.#oldestReader ?? []) : []));
    return this.#appender.append({ records, batchClass }, () =>
      readers.every(({ isVerified }) => isVerified) ? undefined : Promise.all(readers.map((each) => each.verify())),
    );
  }

  /** How long the oldest open reader has been unable to read. 0 if it can read, or if no reader is open. */
  get troubleMs(): number {
    const sinceMs = this.#oldestReader?.troubleSinceMs;
    return sinceMs === undefined ? 0 : this.#client.runtime.clock.monotonicMs() - sinceMs;
  }

  /** Appends a batch that is copied from another log, and keeps its original append time. */
  appendCopy(batch: Required<NewBatch>): Promise<readonly number[]> {
    return this.#appender.append(batch, () => undefined);
  }

  read(offset: number, reader: LogReader): LogSubscription {
    const subscription: KafkaLogReader = new KafkaLogReader(this.#client, this.partition, offset, reader, () =>
      this.#readers.delete(subscription),
    );
    this.#readers.add(subscription);
    return subscription;
  }

  /**
   * See `TaskLog.offsetAt`. The result can be too low if the log has batches from `appendCopy`, because Kafka indexes
   * those by the time of copying, not by their original append time.
   */
  offsetAt(timeMs: number): Promise<number> {
    const { brokers, offsets } = this.#client;
    return brokers.persist(answerMs, () =>
      timeMs <= 0 ? offsets.start(this.partition) : offsets.at(this.partition, timeMs),
    );
  }

  trimBefore(offset: number): Promise<void> {
    const reader = this.#oldestReader;
    return this.#client.brokers.persist(answerMs, async () => {
      await reader?.verify();
      await this.#client.trim(this.partition, offset);
    });
  }

  get #oldestReader(): KafkaLogReader | undefined {
    const [oldest] = this.#readers;
    return oldest;
  }
}
