/**
 * Asks Kafka for the start and the end of partitions.
 *
 * It is not safe to rely on the leader alone for the end offset. A leader that was paused or cut off doesn't know that
 * it has been replaced, and reports a stale offset. If a shard's owner trusted this offset, it could miss another
 * scheduler's takeover (an `Acquire` record).
 *
 * So we also ask the followers whether they are still in the same *leader epoch* (Kafka's equivalent of a term). Let R
 * be the number of replicas, and M be `min.insync.replicas`. A newer leader can commit a record only if M replicas know
 * the new epoch. If the leader and R − M followers confirm the old epoch, at most M − 1 replicas know a newer one, so
 * no newer leader has committed anything. With R = 3 and M = 2, one follower is enough. The check writes nothing, so
 * idle logs don't grow.
 */

import { listOffsetsV7 } from '@platformatic/kafka/apis';
import type { TaskdError } from '../../base/errors.js';
import { byTopic, type KafkaBrokers, type KafkaPartition } from './brokers.js';
import { refusal, unavailable } from './connection.js';
import { fromKafka } from './offset-map.js';

const answerMs = 5_000;
/** Special timestamp in a ListOffsets request: asks for the end offset. */
const latest = -1;
/** Special timestamp in a ListOffsets request: asks for the start offset. */
const earliest = -2;
/** Special replica id in a ListOffsets request: only the leader answers the request. */
const consumer = -1;
/** Special replica id in a ListOffsets request: any replica answers the request. */
const observer = -2;

type Outcome = number | TaskdError;

/**
 * Pending end-offset queries for one broker. One request is in flight at a time. Queries that arrive meanwhile are
 * combined into the next request.
 */
interface Questions {
  waiting: Map<KafkaPartition, ((outcome: Outcome) => void)[]>;
  isAsking: boolean;
}

export class KafkaOffsets {
  readonly #brokers: KafkaBrokers;
  readonly #questions = new Map<string, Questions>();

  constructor(brokers: KafkaBrokers) {
    this.#brokers = brokers;
  }

  /** Resolves with an offset that is above all records that were committed before this call. */
  end(partition: KafkaPartition): Promise<number> {
    const { leader, epoch, replicas, inSyncMin } = partition;
    const followers = replicas.filter((broker) => broker !== leader);
    const needed = Math.max(0, replicas.length - inSyncMin);
    return new Promise((resolve, reject) => {
      let end: number | undefined;
      let confirmed = 0;
      let failed = 0;
      const settle = (): void => {
        if (end === undefined || confirmed < needed) return;
        if (partition.epoch === epoch) resolve(end);
        else reject(unavailable('the leader of a partition has changed', 'FENCED_LEADER_EPOCH'));
      };
      this.#askEnd(leader, consumer, partition, (outcome) => {
        if (typeof outcome === 'number') end = outcome;
        else reject(outcome);
        settle();
      });
      for (const follower of needed === 0 ? [] : followers) {
        this.#askEnd(follower, observer, partition, (outcome) => {
          if (typeof outcome === 'number') confirmed++;
          else if (++failed > followers.length - needed) {
            reject(outcome.hint === '' ? tooFewReplicas(needed + 1, replicas.length) : outcome);
          }
          settle();
        });
      }
    });
  }

  /** Resolves with the first offset that was not deleted. */
  async start(partition: KafkaPartition): Promise<number> {
    const start = await this.#one(partition, earliest);
    // A log that begins with unused offsets was not trimmed.
    return start === fromKafka(partition, 0) ? partition.base : start;
  }

  /**
   * Resolves with the offset of the first record appended at `timeMs` or later, or with the end offset if there is
   * none.
   */
  async at(partition: KafkaPartition, timeMs: number): Promise<number> {
    // Get the end offset first. In the opposite order, the search by time could find nothing, a record could then
    // arrive, and the end offset would skip that record.
    const end = await this.end(partition);
    const offset = await this.#one(partition, Math.ceil(timeMs));
    return offset < partition.base ? end : offset;
  }

  async #one(partition: KafkaPartition, time: number): Promise<number> {
    const outcome = (await this.#request(partition.leader, 'reads', consumer, [partition], time))(partition);
    if (typeof outcome !== 'number') throw outcome;
    return outcome;
  }

  #askEnd(broker: number, replicaId: number, partition: KafkaPartition, done: (outcome: Outcome) => void): void {
    const key = `${broker} ${replicaId}`;
    const questions = this.#questions.get(key) ?? { waiting: new Map(), isAsking: false };
    this.#questions.set(key, questions);
    if (questions.waiting.get(partition)?.push(done) === undefined) questions.waiting.set(partition, [done]);
    if (questions.isAsking) return;
    questions.isAsking = true;
    this.#brokers.runtime.clock.defer(async () => {
      while (questions.waiting.size > 0) {
        const { waiting } = questions;
        questions.waiting = new Map();
        const outcomeOf = await this.#request(broker, 'ends', replicaId, [...waiting.keys()], latest);
        for (const [each, callbacks] of waiting) for (const callback of callbacks) callback(outcomeOf(each));
      }
      questions.isAsking = false;
    });
  }

  /**
   * Sends one ListOffsets request for all `partitions`. Never rejects. Resolves with a function that returns a
   * partition's offset or error. A broker reports an error for a partition if the leader epoch that it knows differs
   * from `partition.epoch`.
   */
  async #request(
    broker: number,
    purpose: string,
    replicaId: number,
    partitions: readonly KafkaPartition[],
    time: number,
  ): Promise<(partition: KafkaPartition) => Outcome> {
    const topics = byTopic(partitions, (each) => each).map(([{ topic }, list]) => ({
      name: topic,
      partitions: list.map(({ index, epoch }) => ({
        partitionIndex: index,
        currentLeaderEpoch: epoch,
        timestamp: BigInt(time),
      })),
    }));
    try {
      const connection = this.#brokers.to(broker, purpose);
      const answer = await connection.call(answerMs, (to) => listOffsetsV7.api.async(to, replicaId, 0, topics));
      const found = new Map(
        answer.topics.flatMap(({ name, partitions }) =>
          partitions.map((each) => [`${name} ${each.partitionIndex}`, each]),
        ),
      );
      return (partition) => {
        const { topic, index } = partition;
        const { errorCode = -1, offset = 0n } = found.get(`${topic} ${index}`) ?? {};
        return errorCode === 0 ? fromKafka(partition, Number(offset)) : refusal(errorCode, `the topic ${topic}`);
      };
    } catch (error) {
      return () => error as TaskdError;
    }
  }
}

function tooFewReplicas(needed: number, replicas: number): TaskdError {
  return unavailable(
    `fewer than ${needed} of the ${replicas} replicas of a partition can be reached: start the missing Kafka brokers, ` +
      'or correct their advertised.listeners',
  );
}
