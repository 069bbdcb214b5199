import { type AbortOptions, abortable } from '../../base/abortable.js';
import { ErrorCode, invalid, isTaskdError, mayRepeat, Retry, TaskdError } from '../../base/errors.js';
import { checkNotMisplaced } from '../../base/options.js';
import type { Moment } from '../../link/broker-clock.js';
import { Deadline } from '../../link/deadline.js';
import { type Delivered, Producer } from '../../link/producer/producer.js';
import { type ProducerOptions, type ProducerSettings, producerSettings } from '../../link/producer/producer-options.js';
import { type BrokerNetwork, recheckMs, type TopicMetadata } from '../../link/topic-directory.js';
import { delayLevelFor, delayTopicName, lastDelayLevel } from '../../model/delay-level.js';
import { within } from '../../runtime/waiting.js';
import { BatchClass } from '../../storage/batch/header.js';
import { type NewRecord, recordLength } from '../../storage/batch/record.js';
import { cancelDelivery, type Delay, deliverAtOf, openLevel, sendDelayed } from './delayed.js';
import { newRecord, type OutgoingRecord } from './outgoing-record.js';
import { PartitionChooser } from './partition-chooser.js';

/** Lookup state for a destination topic or a *delay level* (an internal topic where delayed records wait). */
interface Target {
  readonly name: string;
  readonly find: (deadline: Deadline) => Promise<TopicMetadata>;
  /** Undefined until the topic has been looked up, and after it was deleted. */
  metadata: TopicMetadata | undefined;
  /** When the brokers were last asked about this topic. */
  checkedMs: number;
  chooser: PartitionChooser | undefined;
  /** Sends that wait for the lookup, in order; undefined when no lookup is running. */
  pending: Pending[] | undefined;
}

/** A record and its destination. */
interface Wanted {
  readonly made: NewRecord;
  readonly partition: number | undefined;
  /** Undefined if the record is not delayed. */
  readonly delay: Delay | undefined;
  /** When `send` was called. */
  readonly since: Moment;
  /** True if a delayed record is sent for the second time, after a new lookup of its topic. */
  readonly isResent?: boolean;
}

interface Pending {
  readonly bytes: number;
  /** When `send` was called. */
  readonly sinceMs: number;
  go(metadata: TopicMetadata): void;
  fail(error: unknown): void;
}

/** Maximum bytes of records that wait for the lookup of their topic or delay level. */
const pendingBytesMax = 16 * 1024 * 1024;
/** Maximum number of cached topics. When it is reached, the oldest entry is removed. */
const targetsMax = 8_192;
const closeWaitMs = 5_000;
/**
 * When the broker rejects a delayed record, we refresh our estimate of its clock. Resend the record only if the
 * estimate moved by at least this much.
 */
const clockChangeMs = 1_000;

/**
 * Stores records in topics. One producer serves any number of topics and concurrent calls. Records that are sent in the
 * same turn of the event loop share batches. Each record is stored once, and the records of one partition are stored in
 * call order. This holds even if connections break or brokers restart.
 *
 * The promise of a record resolves once the record is on the broker's disk. In a topic with a flush interval, it
 * resolves earlier: when the broker has accepted the record.
 *
 * The promise rejects with a `TaskdError`. If its code is OUTCOME_UNKNOWN, the record may have been stored. With any
 * other code, the record was not stored.
 */
export class TopicProducer {
  readonly #network: BrokerNetwork;
  readonly #producer: Producer;
  readonly #settings: ProducerSettings;
  readonly #targets = new Map<string, Target>();
  readonly #levels = new Map<number, Target>();
  readonly #onClosed: (producer: TopicProducer) => void;
  /** Sends of delayed records that have not resolved or rejected yet. */
  readonly #delayed = new Set<Promise<Delivered>>();
  #pendingBytes = 0;
  #isClosed = false;

  /** `onClosed` is called once, after `close` has finished. @internal */
  constructor(
    network: BrokerNetwork,
    options: ProducerOptions = {},
    onClosed: (producer: TopicProducer) => void = () => {},
  ) {
    this.#network = network;
    this.#onClosed = onClosed;
    this.#settings = producerSettings(options);
    this.#producer = new Producer(network.runtime, network.callers, network.topics, options);
  }

  /** Bytes of the records whose `send` has not resolved or rejected yet. */
  get bufferedBytes(): number {
    return this.#producer.bufferedBytes + this.#pendingBytes;
  }

  /**
   * Stores one record. Rejects with NOT_FOUND if the topic does not exist, with INVALID or TOO_LARGE for an invalid
   * record, and with BUSY if too many bytes already wait for room in the buffer.
   */
  send(topic: string, record: OutgoingRecord, misplaced?: never): Promise<Delivered> {
    try {
      checkNotMisplaced(misplaced, 'send', 'two', 'put settings such as delayMs into the record');
      const made = newRecord(record);
      const { topics } = this.#network;
      const since = topics.clock.now();
      const sinceMs = since.monoMs;
      // Copy the delay fields. They are read again later, and by then the caller may have modified `record`.
      const { deliverAtMs, delayMs, delayLevel } = record;
      const delay = isDelayed(record) ? ({ deliverAtMs, delayMs, delayLevel } as Delay) : undefined;
      if (delay !== undefined) {
        deliverAtOf(delay, topics.clock.delayFrom(since));
        // If our estimate of the broker's clock may be wrong, force a topic lookup. Its response includes the broker's
        // current time.
        if (topics.clock.isDoubtful || topics.clock.isOld) topics.forgetNamed(topic);
      }
      const wanted = { made, partition: record.partition, delay, since };
      const target = this.#target(topic);
      const metadata = this.#knownTopic(target, sinceMs, record.partition);
      if (metadata !== undefined) return this.#sendTo(target, metadata, wanted);
      return this.#whenFound(target, made, sinceMs, (found) => this.#sendTo(target, found, wanted));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Stores several records. Resolves with their positions, in the given order. If some records were stored and others
   * were not, it rejects with OUTCOME_UNKNOWN. If none was stored, it rejects with the error of one of them.
   */
  async sendAll(topic: string, records: readonly OutgoingRecord[], misplaced?: never): Promise<readonly Delivered[]> {
    checkNotMisplaced(misplaced, 'sendAll', 'two', 'put settings such as delayMs into each record');
    // Check all records before sending the first.
    const { clock } = this.#network.topics;
    const nowMs = clock.delayFrom(clock.now());
    for (const record of records) {
      newRecord(record);
      deliverAtOf(record, nowMs);
    }
    const outcomes = await Promise.allSettled(records.map((record) => this.send(topic, record)));
    const failures = outcomes.filter((outcome) => outcome.status === 'rejected');
    const failed = failures.find(({ reason }) => isTaskdError(reason, ErrorCode.OUTCOME_UNKNOWN)) ?? failures[0];
    if (failed === undefined) return outcomes.map((outcome) => (outcome as PromiseFulfilledResult<Delivered>).value);
    const error = failed.reason as TaskdError;
    const stored = outcomes.filter(({ status }) => status === 'fulfilled').length;
    if (stored === 0 || error.code === ErrorCode.OUTCOME_UNKNOWN) throw error;
    const message = `${stored} of ${records.length} records were stored, but the rest failed: ${error.message}`;
    throw new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { cause: error });
  }

  /**
   * Resolves once the buffer has room for another `send`. To send as fast as the broker accepts records, await this
   * instead of each `send`.
   */
  room(options?: AbortOptions): Promise<void> {
    if (options?.signal !== undefined) return abortable(options.signal, () => this.room());
    // Records that wait for a lookup aren't in the buffer yet, so `#producer.room()` doesn't count them. Wait if they
    // would fill the buffer, or take up half of `pendingBytesMax`. The other half leaves room for one more record of
    // the maximum size.
    if (this.#pendingBytes >= Math.min(this.#settings.bufferBytesMax, pendingBytesMax / 2)) {
      const waiting = [...this.#targets.values(), ...this.#levels.values()].filter(
        ({ pending }) => pending !== undefined,
      );
      return Promise.race(waiting.map((target) => this.#lookedUp(target))).then(() => this.room());
    }
    return this.#producer.room();
  }

  /**
   * Resolves once every record sent so far is stored or has failed. A record's error is reported only by the promise
   * that `send` returned. An abort ends the wait, but the records are still sent.
   */
  async flush(options?: AbortOptions): Promise<void> {
    if (options?.signal !== undefined) return abortable(options.signal, () => this.flush());
    // A delayed record waits for two lookups before it reaches `#producer`: first its topic, then its delay level.
    for (const targets of [this.#targets, this.#levels]) {
      await Promise.all([...targets.values()].map((target) => this.#lookedUp(target)));
    }
    await this.#producer.flush();
    if (this.#delayed.size === 0) return;
    await Promise.allSettled(this.#delayed);
    // The promises that `send` returned settle a few microtasks after those in `#delayed`. Wait until the end of the
    // event loop turn, so that callbacks on the promises from `send` run before `flush` resolves.
    await new Promise<void>((resolve) => this.#network.runtime.clock.defer(resolve));
  }

  /**
   * Waits up to 5 seconds for the records that were sent, then closes the producer. Any remaining sends reject. To wait
   * without a limit, call `flush` first.
   */
  async close(): Promise<void> {
    const { clock } = this.#network.runtime;
    await within(clock, clock.monotonicMs() + closeWaitMs, this.flush());
    if (this.#isClosed) return;
    this.#isClosed = true;
    const error = new TaskdError(ErrorCode.CANCELLED, 'the producer was closed before the topic was found');
    for (const target of [...this.#targets.values(), ...this.#levels.values()]) this.#settle(target, { error });
    this.#producer.close();
    this.#onClosed(this);
  }

  #target(name: string): Target {
    let target = this.#targets.get(name);
    if (target === undefined) {
      if (typeof name !== 'string' || name === '') throw invalid('give the name of a topic');
      if (this.#targets.size >= targetsMax) this.#forgetOne();
      target = newTarget(name, (deadline) => this.#network.topics.lookUp(name, deadline, 'produce'));
      this.#targets.set(name, target);
    }
    return target;
  }

  #level(level: number): Target {
    let target = this.#levels.get(level);
    if (target === undefined) {
      target = newTarget(delayTopicName(level), (deadline) => openLevel(this.#network.topics, level, deadline));
      this.#levels.set(level, target);
    }
    return target;
  }

  #forgetOne(): void {
    for (const { name, pending } of this.#targets.values()) {
      if (pending !== undefined) continue;
      this.#targets.delete(name);
      return;
    }
  }

  /** Calls the `send` callback once the topic has been looked up. Waiting callbacks run in order of arrival. */
  #whenFound(
    target: Target,
    made: NewRecord,
    sinceMs: number,
    send: (metadata: TopicMetadata) => Promise<Delivered>,
  ): Promise<Delivered> {
    return new Promise((resolve, reject) => {
      const bytes = recordLength(made);
      this.#await(target, { bytes, sinceMs, go: (metadata) => send(metadata).then(resolve, reject), fail: reject });
    });
  }

  /** Returns the cached topic, or undefined if it must be looked up. */
  #knownTopic(target: Target, sinceMs: number, partition?: number): TopicMetadata | undefined {
    if (target.metadata === undefined || target.pending !== undefined) return undefined;
    const { topics } = this.#network;
    const { topicId } = target.metadata;
    let metadata = topics.known(topicId);
    if (metadata !== undefined && partition !== undefined && partition >= metadata.partitions) {
      // The topic may have gained partitions since the last lookup.
      topics.forget(topicId);
      metadata = undefined;
    }
    target.metadata = metadata;
    if (target.checkedMs + recheckMs < sinceMs) {
      target.checkedMs = sinceMs;
      topics.stale(topicId);
    }
    return metadata;
  }

  #sendTo(target: Target, metadata: TopicMetadata, wanted: Wanted): Promise<Delivered> {
    const { made, delay, since } = wanted;
    const partition = wanted.partition ?? this.#choose(target, metadata, made);
    if (!Number.isInteger(partition) || partition < 0 || partition >= metadata.partitions) {
      const last = metadata.partitions - 1;
      return Promise.reject(invalid(`topic "${target.name}" has no partition ${partition}, only 0 to ${last}`));
    }
    const { topicId } = metadata;
    if (delay === undefined) return this.#producer.send(topicId, partition, made, BatchClass.CLIENT, since.monoMs);
    // NOT_FOUND can concern this record's topic, its delay level, or the topic of another record in its batch. So look
    // the topic up, and try once more.
    const sent = this.#delay({ topicId, partition }, made, delay, since).catch((error: unknown) => {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      this.#network.topics.forget(topicId);
      if (wanted.isResent) throw error;
      const again = { ...wanted, isResent: true };
      return this.#whenFound(target, made, since.monoMs, (found) => this.#sendTo(target, found, again));
    });
    this.#delayed.add(sent);
    return sent.finally(() => this.#delayed.delete(sent));
  }

  /**
   * Stores a record in a delay level. The level is chosen from our estimate of the broker's time. If a clock has
   * jumped, the estimate is wrong, and the broker may reject the record with INVALID. This method then refreshes the
   * estimate, and retries once if the estimate has changed by at least `clockChangeMs`.
   */
  async #delay(
    target: { readonly topicId: number; readonly partition: number },
    made: NewRecord,
    delay: Delay,
    since: Moment,
  ): Promise<Delivered> {
    const { clock } = this.#network.topics;
    const aheadMs = (): number => clock.delayFrom(since) - since.wallMs;
    const beforeMs = aheadMs();
    const sent = this.#storeInLevel(target, made, delay, since);
    const delivered = await sent.catch(async (error: unknown) => {
      if (!isTaskdError(error, ErrorCode.INVALID)) throw error;
      await this.#network.topics.find(delayTopicName(lastDelayLevel));
      if (Math.abs(aheadMs() - beforeMs) < clockChangeMs) throw error;
      return this.#storeInLevel(target, made, delay, since);
    });
    if (delivered.deletedTargets === undefined) return delivered;
    // The stored copy would go to `dlq.delay`, although the record is sent again or refused. That is no reason to fail.
    await cancelDelivery(this.#network.topics, delivered.delayedId!).catch(() => {});
    throw new TaskdError(ErrorCode.NOT_FOUND, 'the topic of a delayed record was deleted: create it again');
  }

  async #storeInLevel(
    target: { readonly topicId: number; readonly partition: number },
    made: NewRecord,
    delay: Delay,
    since: Moment,
  ): Promise<Delivered> {
    const sinceMs = since.monoMs;
    const { clock } = this.#network.topics;
    const dueMs = deliverAtOf(delay, clock.delayFrom(since))!;
    const level = delayLevelFor(dueMs - clock.delayFrom(clock.now()));
    const through = this.#level(level);
    const send = (found: TopicMetadata): Promise<Delivered> =>
      sendDelayed(this.#producer, found, level, target, made, dueMs, sinceMs);
    const metadata = this.#knownTopic(through, sinceMs);
    return metadata === undefined ? this.#whenFound(through, made, sinceMs, send) : send(metadata);
  }

  #choose(target: Target, metadata: TopicMetadata, record: NewRecord): number {
    target.chooser ??= new PartitionChooser(
      this.#network.runtime.random,
      metadata.partitions,
      this.#settings.batchBytes,
      {
        queued: (partition) => this.#producer.queued(target.metadata!.topicId, partition),
        hasLeader: (partition) => target.metadata!.leaders[partition] !== undefined,
        isSlow: (partition) => this.#producer.isSlow(target.metadata!.topicId, partition),
      },
    );
    target.chooser.resize(metadata.partitions);
    return target.chooser.choose(record.key, recordLength(record));
  }

  #await(target: Target, pending: Pending): void {
    if (this.#isClosed) throw new TaskdError(ErrorCode.CANCELLED, 'the producer is closed');
    if (this.#pendingBytes + pending.bytes > pendingBytesMax) throw tooMuch();
    this.#pendingBytes += pending.bytes;
    if (target.pending !== undefined) {
      target.pending.push(pending);
      return;
    }
    target.pending = [pending];
    void this.#lookUp(target, pending.sinceMs);
  }

  /** Looks the topic up until it is found, or the delivery timeout of each waiting send has passed. */
  async #lookUp(target: Target, sinceMs: number): Promise<void> {
    const deadline = new Deadline(this.#network.runtime.clock, this.#settings.deliveryTimeoutMs, sinceMs);
    for (;;) {
      try {
        return this.#settle(target, { metadata: await target.find(deadline) });
      } catch (error) {
        const waiting = target.pending ?? [];
        const later = waiting.findIndex((each) => each.sinceMs > deadline.sinceMs + deadline.limitMs / 20);
        if (later < 0 || !mayRepeat(error)) return this.#settle(target, { error });
        const remaining = waiting.splice(later);
        this.#settle(target, { error });
        target.pending = remaining;
        deadline.renew(remaining[0]!.sinceMs);
      }
    }
  }

  /** Ends a lookup: continues the sends that waited for it, in order, or fails them with `error`. */
  #settle(target: Target, { metadata, error }: { metadata?: TopicMetadata; error?: unknown }): void {
    const waited = target.pending ?? [];
    target.pending = undefined;
    target.metadata = metadata;
    target.checkedMs = this.#network.runtime.clock.monotonicMs();
    for (const each of waited) {
      this.#pendingBytes -= each.bytes;
      if (metadata === undefined) each.fail(error);
      else each.go(metadata);
    }
  }

  #lookedUp(target: Target): Promise<void> {
    if (target.pending === undefined) return Promise.resolve();
    const over = { bytes: 0, sinceMs: 0 };
    return new Promise((resolve) => target.pending!.push({ ...over, go: () => resolve(), fail: () => resolve() }));
  }
}

function newTarget(name: string, find: (deadline: Deadline) => Promise<TopicMetadata>): Target {
  return { name, find, metadata: undefined, checkedMs: 0, chooser: undefined, pending: undefined };
}

function isDelayed({ deliverAtMs, delayMs, delayLevel }: OutgoingRecord): boolean {
  return deliverAtMs !== undefined || delayMs !== undefined || delayLevel !== undefined;
}

function tooMuch(): TaskdError {
  const message = `more than ${pendingBytesMax} bytes of records are waiting for topic lookups; await some sends, or room(), first`;
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 100 });
}
