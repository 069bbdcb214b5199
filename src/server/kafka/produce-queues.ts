/** Sends batches to their partition leaders, with `acks=all`. Never retries: that is up to the callers. */

import { createAPI, Writer } from '@platformatic/kafka';
import { initProducerIdV4, produceV9 } from '@platformatic/kafka/apis';
import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import { byTopic, type KafkaBrokers, type KafkaPartition } from './brokers.js';
import { refusal, retryMs } from './connection.js';
import { tooLarge } from './message-limit.js';
import { fromKafka } from './offset-map.js';

/** How long the partition leader waits for its followers to replicate a batch. */
const replicationMs = 10_000;
const answerMs = replicationMs + 2_000;
const producerIdMs = 3_000;
/** Kafka's error code MESSAGE_TOO_LARGE. */
const messageTooLarge = 10;
const requestBytesMax = 16 * 1024 * 1024;

export interface Produced {
  readonly baseOffset: number;
  readonly appendTimestampMs: number;
}

interface Queued {
  readonly partition: KafkaPartition;
  readonly bytes: Buffer;
  readonly resolve: (produced: Produced) => void;
  readonly reject: (error: TaskdError) => void;
}

/**
 * Kafka errors that prove that the batch was not stored, with their taskd codes. After any other error, the batch may
 * have been stored.
 */
const notStored: Readonly<Record<string, ErrorCode>> = {
  OUT_OF_ORDER_SEQUENCE_NUMBER: ErrorCode.OUT_OF_ORDER_SEQUENCE,
  UNKNOWN_PRODUCER_ID: ErrorCode.UNKNOWN_PRODUCER,
  INVALID_PRODUCER_EPOCH: ErrorCode.PRODUCER_FENCED,
  RECORD_LIST_TOO_LARGE: ErrorCode.TOO_LARGE,
  INVALID_RECORD: ErrorCode.INVALID,
  NOT_ENOUGH_REPLICAS: ErrorCode.NOT_READY,
  TOPIC_AUTHORIZATION_FAILED: ErrorCode.NOT_READY,
};

/**
 * Encodes a Produce request. Unlike the encoder in @platformatic/kafka, this takes batches that are already encoded.
 */
function produceRequest(batches: readonly Queued[]): Writer {
  const writer = Writer.create().appendString(null).appendInt16(-1).appendInt32(replicationMs);
  writer.appendArray(
    byTopic(batches, ({ partition }) => partition),
    (_, [{ topic }, list]) => {
      writer.appendString(topic);
      writer.appendArray(list, (_, { partition, bytes }) => writer.appendInt32(partition.index).appendBytes(bytes));
    },
  );
  return writer.appendTaggedFields();
}

const produce = createAPI<[readonly Queued[]], produceV9.ProduceResponse>(
  0,
  9,
  produceRequest,
  produceV9.parseResponse,
);

export class ProduceQueues {
  /**
   * Called when Kafka has answered a request, before the `send` promises of its batches are settled. If this callback
   * returns a promise, the batches wait for it before they are settled.
   */
  beforeAnswers: () => Promise<void> | undefined = () => undefined;
  /**
   * Called when Kafka has refused a batch as too large, to update `messageBytesMax` before the batch fails. Must not
   * reject.
   */
  lookUpLimit: (partition: KafkaPartition) => Promise<void> = async () => {};
  readonly #brokers: KafkaBrokers;
  /**
   * The unsent batches, in one queue per leader and purpose. A queue exists while it has a request in flight, or is
   * about to send one.
   */
  readonly #queues = new Map<string, Queued[]>();
  #bytes = 0;
  readonly #bytesMax: number;

  constructor(brokers: KafkaBrokers, bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#brokers = brokers;
  }

  /** Asks Kafka for a producer id that has never been used. */
  async newProducerId(broker: number): Promise<number> {
    const connection = this.#brokers.to(broker, 'ids');
    const answer = await connection.call(producerIdMs, (to) => initProducerIdV4.api.async(to, null, 0, -1n, -1));
    if (answer.errorCode !== 0) throw refusal(answer.errorCode, 'a producer id');
    return Number(answer.producerId);
  }

  /**
   * Sends a batch after all earlier ones with the same partition and `purpose`. `purpose` selects the connection to the
   * leader (see `KafkaBrokers.to`).
   *
   * Rejects with OUTCOME_UNKNOWN if Kafka might have stored the batch, or might still store it. Any other error means
   * that this call has stored nothing.
   */
  send(purpose: string, partition: KafkaPartition, bytes: Buffer): Promise<Produced> {
    return new Promise((resolve, reject) => {
      if (this.#bytes > this.#bytesMax) {
        const message = `more than ${this.#bytesMax} bytes are waiting for Kafka`;
        throw new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: retryMs });
      }
      const { leader } = partition;
      const key = `${leader} ${purpose}`;
      const batch = { partition, bytes, resolve, reject };
      this.#bytes += bytes.length;
      if (this.#queues.get(key)?.push(batch) !== undefined) return;
      this.#queues.set(key, [batch]);
      this.#brokers.runtime.clock.defer(() => void this.#drain(key, leader, purpose));
    });
  }

  async #drain(key: string, leader: number, purpose: string): Promise<void> {
    for (let batches = this.#take(key); batches.length > 0; batches = this.#take(key)) {
      let isSent = false;
      try {
        const { responses } = await this.#brokers.to(leader, purpose).call(answerMs, (to) => {
          isSent = true;
          return produce.async(to, batches);
        });
        await this.beforeAnswers();
        for (const batch of batches) {
          const answer = answerFor(batch.partition, responses);
          if (answer?.errorCode === messageTooLarge) await this.lookUpLimit(batch.partition);
          settle(batch, answer);
        }
      } catch (error) {
        // Keep only the message, not the error code. If Kafka rejects taskd's login, a client must not conclude that
        // its own token was rejected.
        const { message } = error as TaskdError;
        for (const { reject } of batches)
          reject(failure(isSent ? ErrorCode.OUTCOME_UNKNOWN : ErrorCode.NOT_READY, message));
        for (const { reject, bytes } of this.#queues.get(key)!.splice(0)) {
          this.#bytes -= bytes.length;
          reject(failure(ErrorCode.NOT_READY, message));
        }
      }
      // Yield, so that the callers that were just answered can queue their next batches in time for the next request.
      await new Promise<void>((resolve) => this.#brokers.runtime.clock.defer(resolve));
    }
    this.#queues.delete(key);
  }

  /** Dequeues the batches for one request. A request can hold only one batch per partition. */
  #take(key: string): Queued[] {
    const taken = new Map<KafkaPartition, Queued>();
    let bytes = 0;
    const rest = this.#queues.get(key)!.filter((batch) => {
      if (bytes >= requestBytesMax || taken.has(batch.partition)) return true;
      taken.set(batch.partition, batch);
      bytes += batch.bytes.length;
      return false;
    });
    this.#queues.set(key, rest);
    this.#bytes -= bytes;
    return [...taken.values()];
  }
}

type Answers = produceV9.ProduceResponse['responses'];
type Answer = Answers[number]['partitionResponses'][number] | undefined;

function answerFor({ topic, index }: KafkaPartition, responses: Answers): Answer {
  return responses.find(({ name }) => name === topic)?.partitionResponses.find((each) => each.index === index);
}

function settle({ partition, bytes, resolve, reject }: Queued, answer: Answer): void {
  const { topic } = partition;
  if (answer?.errorCode === messageTooLarge) {
    reject(tooLarge(partition, `a batch of ${bytes.length} bytes`, bytes.length));
    return;
  }
  if (answer?.errorCode === 0) {
    resolve({
      baseOffset: fromKafka(partition, Number(answer.baseOffset)),
      appendTimestampMs: Number(answer.logAppendTimeMs),
    });
    return;
  }
  const { message, hint } = refusal(answer?.errorCode ?? -1, `the topic ${topic}`, answer?.errorMessage);
  reject(failure(notStored[hint] ?? ErrorCode.OUTCOME_UNKNOWN, message, hint));
}

function failure(code: ErrorCode, message: string, hint = ''): TaskdError {
  const isTemporary = code === ErrorCode.NOT_READY || code === ErrorCode.OUTCOME_UNKNOWN;
  return new TaskdError(code, message, isTemporary ? { retry: Retry.AFTER, retryAfterMs: retryMs, hint } : { hint });
}
