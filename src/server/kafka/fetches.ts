/** Reads records from partition leaders. All readers that wait for new records share one long poll per broker. */

import { createAPI, type Reader } from '@platformatic/kafka';
import { fetchV13 } from '@platformatic/kafka/apis';
import type { TaskdError } from '../../base/errors.js';
import { type Decoded, decodeBatches } from './batches.js';
import { byTopic, type KafkaBrokers, type KafkaPartition } from './brokers.js';
import { refusal, unavailable } from './connection.js';
import { fromKafka, toKafka } from './offset-map.js';

/**
 * Maximum wait of a long poll. Keep it short, because a reader that arrives during a poll must wait for the next poll.
 */
const pollMs = 200;
const answerMs = 10_000;
/**
 * Soft limit on the bytes fetched from one partition. Kafka always includes the first batch in its response, even if
 * that batch exceeds the limits. So a reader never gets stuck at a large batch.
 */
export const partitionBytesMax: number = 1024 * 1024;
/** Soft limit on the bytes of a whole response. */
const answerBytesMax = 8 * 1024 * 1024;

/**
 * The result of a fetch. Kafka returns whole batches, so the result can include records before the requested offset.
 */
export interface Fetched extends Decoded {
  readonly highWatermark: number;
  /** The leader's epoch. */
  readonly epoch: number;
}

interface Position {
  readonly partition: KafkaPartition;
  readonly offset: number;
}

interface Waiter extends Position {
  readonly isClosed: () => boolean;
  readonly resolve: (fetched: Fetched) => void;
  readonly reject: (error: TaskdError) => void;
}

interface PartitionAnswer {
  readonly errorCode: number;
  readonly highWatermark: number;
  readonly records: Uint8Array | null;
}

/**
 * Parses a fetch response. Unlike the library's parser, leaves the records as bytes. Each key of the map is a topic's
 * uuid and a partition's index, separated by a space.
 */
function parseAnswer(_id: number, _key: number, _version: number, reader: Reader): Map<string, PartitionAnswer> {
  const answers = new Map<string, PartitionAnswer>();
  reader.skip(4 + 2 + 4); // throttle time, and the error and id of a fetch session
  reader.readArray(() => {
    const uuid = reader.readUUID();
    reader.readArray(() => {
      const index = reader.readInt32();
      const errorCode = reader.readInt16();
      const highWatermark = Number(reader.readInt64());
      reader.skip(8 + 8); // last stable offset, log start
      reader.readArray(() => reader.skip(8 + 8)); // aborted transactions
      reader.skip(4); // preferred replica
      answers.set(`${uuid} ${index}`, { errorCode, highWatermark, records: reader.readNullableBytes() });
    });
  });
  return answers;
}

const fetch = createAPI<fetchV13.FetchRequest, Map<string, PartitionAnswer>>(
  1,
  13,
  fetchV13.createRequest,
  parseAnswer,
);

export class Fetches {
  readonly #brokers: KafkaBrokers;
  /**
   * The waiting readers, by the broker id of their partition's leader. A broker has an entry only while `#poll` is
   * running for it.
   */
  readonly #waiters = new Map<number, Set<Waiter>>();

  constructor(brokers: KafkaBrokers) {
    this.#brokers = brokers;
  }

  /**
   * Reads from `offset` on, without waiting for new records. Returns at least one batch, unless `offset` is at the end.
   */
  async now(partition: KafkaPartition, offset: number, bytesMax: number = partitionBytesMax): Promise<Fetched> {
    return (await this.#request(partition.leader, 'reads', 0, bytesMax, [{ partition, offset }]))(partition);
  }

  /**
   * Waits until there are records at `offset`, and resolves with them. If `isClosed` returns true at the start of a
   * poll, the reader is dropped and the promise never settles.
   */
  next(partition: KafkaPartition, offset: number, isClosed: () => boolean): Promise<Fetched> {
    return new Promise((resolve, reject) => {
      const { leader } = partition;
      const waiter = { partition, offset, isClosed, resolve, reject };
      if (this.#waiters.get(leader)?.add(waiter) !== undefined) return;
      this.#waiters.set(leader, new Set([waiter]));
      void this.#poll(leader);
    });
  }

  async #poll(leader: number): Promise<void> {
    const waiters = this.#waiters.get(leader)!;
    for (;;) {
      // Yield, so that the readers that were just served can call `next` again and join the next request. Those readers
      // are added at the end of `waiters`, so the request lists their partitions after the ones that got nothing. Kafka
      // fills its response in that order. This way, no partition is starved when responses hit the size limit.
      await new Promise<void>((resolve) => this.#brokers.runtime.clock.defer(resolve));
      const positions = new Map<KafkaPartition, Position>();
      for (const waiter of waiters) {
        const { partition, offset } = waiter;
        if (waiter.isClosed()) waiters.delete(waiter);
        else if (partition.leader !== leader) {
          waiters.delete(waiter);
          waiter.reject(unavailable('the leader of a partition has changed', 'NOT_LEADER_OR_FOLLOWER'));
        } else if (offset < (positions.get(partition)?.offset ?? Number.POSITIVE_INFINITY))
          positions.set(partition, waiter);
      }
      if (positions.size === 0) break;
      const fetchedOf = await this.#request(leader, 'polls', pollMs, partitionBytesMax, [...positions.values()]);
      for (const waiter of waiters) {
        const asked = positions.get(waiter.partition)?.offset;
        if (asked === undefined || waiter.offset < asked) continue;
        try {
          const fetched = fetchedOf(waiter.partition);
          if (fetched.end <= waiter.offset) continue;
          waiter.resolve(fetched);
        } catch (error) {
          waiter.reject(error as TaskdError);
        }
        waiters.delete(waiter);
      }
    }
    this.#waiters.delete(leader);
  }

  /**
   * Sends one fetch request for all `positions`. Never rejects. Resolves with a function that returns a partition's
   * result, or throws if that partition could not be read.
   */
  async #request(
    leader: number,
    purpose: string,
    waitMs: number,
    bytesMax: number,
    positions: readonly Position[],
  ): Promise<(partition: KafkaPartition) => Fetched> {
    const epochs = new Map(positions.map(({ partition }) => [partition, partition.epoch]));
    const topics = byTopic(positions, ({ partition }) => partition).map(([{ uuid }, list]) => ({
      topicId: uuid,
      partitions: list.map(({ partition, offset }) => ({
        partition: partition.index,
        currentLeaderEpoch: partition.epoch,
        fetchOffset: BigInt(toKafka(partition, offset)),
        lastFetchedEpoch: -1,
        partitionMaxBytes: bytesMax,
      })),
    }));
    let answers: Map<string, PartitionAnswer>;
    try {
      const connection = this.#brokers.to(leader, purpose);
      answers = await connection.call(answerMs, (to) =>
        fetch.async(to, waitMs, 1, answerBytesMax, 0, 0, -1, topics, [], ''),
      );
    } catch (error) {
      return () => {
        throw error;
      };
    }
    return (partition) => {
      const { topic, uuid, index } = partition;
      const answer = answers.get(`${uuid} ${index}`);
      // Kafka omits the partitions from its response if a quota is exceeded.
      if (answer === undefined) throw unavailable("Kafka has throttled a fetch: raise the quota of taskd's Kafka user");
      if (answer.errorCode !== 0) throw refusal(answer.errorCode, `the topic ${topic}`);
      const decoded = answer.records === null ? { batches: [], end: 0 } : decodeBatches(answer.records, partition);
      return { ...decoded, highWatermark: fromKafka(partition, answer.highWatermark), epoch: epochs.get(partition)! };
    };
  }
}
