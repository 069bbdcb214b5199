import { deleteRecordsV2 } from '@platformatic/kafka/apis';
import { isTaskdError } from '../../base/errors.js';
import { poolBytes } from '../../base/pool-sizes.js';
import type { Timer } from '../../runtime/clock.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { KafkaBrokers, type KafkaPartition } from './brokers.js';
import { type KafkaAccess, refusal, unavailable } from './connection.js';
import { Fetches } from './fetches.js';
import { toKafka } from './offset-map.js';
import { KafkaOffsets } from './offsets.js';
import { ProduceQueues } from './produce-queues.js';

/**
 * Interval at which each reader asks Kafka for the end offset of its log. One timer triggers all readers, so that they
 * share requests.
 */
const checkMs = 500;
const trimMs = 10_000;

/**
 * The Kafka connections and request queues that all logs of a process share. The methods take taskd offsets. See
 * offset-map.ts.
 */
export class KafkaClient {
  readonly runtime: Runtime;
  readonly brokers: KafkaBrokers;
  readonly offsets: KafkaOffsets;
  readonly fetches: Fetches;
  readonly queues: ProduceQueues;
  /** The open readers of all logs. */
  readonly readers: Set<{ poke(): void; close(): void }> = new Set();
  #timer: Timer | undefined;

  constructor(runtime: Runtime, bootstrap: readonly Address[], access: KafkaAccess) {
    this.runtime = runtime;
    this.brokers = new KafkaBrokers(runtime, bootstrap, access);
    this.offsets = new KafkaOffsets(this.brokers);
    this.fetches = new Fetches(this.brokers);
    this.queues = new ProduceQueues(this.brokers, poolBytes(runtime, 'produce'));
    this.#planCheck();
  }

  /**
   * True if Kafka has lost the record that was appended at this offset and time, for example in a power loss of all
   * replicas. A record that was trimmed doesn't count as lost. See also link/log-mark.ts.
   */
  async isReplaced(partition: KafkaPartition, offset: number, appendMs: number): Promise<boolean> {
    if (offset >= (await this.offsets.end(partition))) return true;
    if (offset < partition.base) return false;
    try {
      const { batches, end } = await this.fetches.now(partition, offset, 1);
      if (end <= offset) throw unavailable('a new leader has not committed its log yet', 'OFFSET_NOT_AVAILABLE');
      return batches.findLast(({ baseOffset }) => baseOffset <= offset)?.appendTimestampMs !== appendMs;
    } catch (error) {
      if (isTaskdError(error) && error.hint === 'OFFSET_OUT_OF_RANGE') return false;
      throw error;
    }
  }

  /** Moves the start of a partition to `offset`. Kafka frees the disk space later, in whole segments. */
  async trim(partition: KafkaPartition, offset: number): Promise<void> {
    const { topic, index, base, leader } = partition;
    if (offset <= base) return;
    const topics = [
      { name: topic, partitions: [{ partitionIndex: index, offset: BigInt(toKafka(partition, offset)) }] },
    ];
    const connection = this.brokers.to(leader, 'trims');
    const answer = await connection.call(2 * trimMs, (to) => deleteRecordsV2.api.async(to, topics, trimMs));
    const errorCode = answer.topics[0]?.partitions[0]?.errorCode ?? -1;
    if (errorCode !== 0) throw refusal(errorCode, `deleting old records of the topic ${topic}`);
  }

  close(): void {
    this.#timer?.cancel();
    for (const reader of [...this.readers]) reader.close();
    this.brokers.close();
  }

  #planCheck(): void {
    this.#timer = this.runtime.clock.timer(checkMs, () => {
      this.#planCheck();
      for (const reader of this.readers) reader.poke();
    });
  }
}
