/** The brokers of a Kafka cluster, the connections to them, and the leaders of the partitions that taskd uses. */

import type { Connection } from '@platformatic/kafka';
import { apiVersionsV3, metadataV12 } from '@platformatic/kafka/apis';
import { ErrorCode, isTaskdError, type TaskdError } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import { LoggedReasons } from '../../base/logged-reasons.js';
import type { Timer } from '../../runtime/clock.js';
import { type Address, formatAddress } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { elapse } from '../../runtime/waiting.js';
import { type KafkaAccess, KafkaConnection, retryMs, unavailable } from './connection.js';
import type { OffsetMap, Unused } from './offset-map.js';

/**
 * A partition of a Kafka topic. `KafkaBrokers` keeps `leader`, `epoch` and `replicas` up to date. Other classes must
 * not change these fields.
 */
export interface KafkaPartition extends OffsetMap {
  readonly topic: string;
  /** Kafka's id of the topic. A topic that is deleted and created again gets a new one. */
  readonly uuid: string;
  readonly index: number;
  /** The id of the broker that leads the partition, or -1 if there is none. */
  leader: number;
  /** Grows with each change of the leader. */
  epoch: number;
  replicas: readonly number[];
  /** The topic's `min.insync.replicas`. */
  inSyncMin: number;
  /** The topic's `max.message.bytes`. */
  messageBytesMax: number;
}

/** The settings of a topic that its readers and writers need. */
export type TopicLimits = Pick<KafkaPartition, 'inSyncMin' | 'messageBytesMax'>;

/**
 * Interval for polling the partition leaders. Refreshing on errors isn't enough, because a hung leader returns no
 * error.
 */
const refreshMs = 500;
const metadataMs = 3_000;
/**
 * When a partition's leader changes, each connection to the old leader is dropped if its oldest request has already
 * waited this long. Must exceed `pollMs` in fetches.ts, so that a normal long poll doesn't cause a drop.
 */
const formerLeaderMs = 400;
/** An outage is over after this long without a failure. */
const outageMs = 15_000;
/** Transient errors that are expected when a leader changes, a broker starts or a topic is created. */
const routine =
  /^(?:NOT_LEADER_OR_FOLLOWER|\w+_LEADER_EPOCH|OFFSET_NOT_AVAILABLE|COORDINATOR_LOAD_IN_PROGRESS|CREATING|UNKNOWN_TOPIC_OR_PARTITION)$/;

/** A `routine` error is logged only if it persists for this long. */
const routineMs = 10_000;
/** The purpose of the connections that don't log in. */
const beforeLogin = 'versions';

export class KafkaBrokers {
  readonly runtime: Runtime;
  readonly #bootstrap: readonly Address[];
  readonly #access: KafkaAccess;
  readonly #addresses = new Map<number, Address>();
  /** The brokers listed in the last metadata response. */
  #running: readonly Address[] = [];
  /** Keyed by address, then by purpose (see `to`). */
  readonly #connections = new Map<string, Map<string, KafkaConnection>>();
  readonly #partitions = new Map<string, readonly KafkaPartition[]>();
  readonly #logged = new LoggedReasons();
  #failedMs = Number.NEGATIVE_INFINITY;
  /** For each routine error: when its current streak began, and when the error last occurred. */
  readonly #series = new Map<string, { readonly firstMs: number; lastMs: number }>();
  #askedMs = Number.NEGATIVE_INFINITY;
  #asks = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(runtime: Runtime, bootstrap: readonly Address[], access: KafkaAccess) {
    this.runtime = runtime;
    this.#bootstrap = bootstrap;
    this.#access = access;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Returns a connection to a broker. There is one connection per `purpose`. Kafka handles a connection's requests one
   * at a time, so use different purposes for requests that must not block each other. Throws NOT_READY if the broker is
   * unknown.
   */
  to(broker: number, purpose: string): KafkaConnection {
    const address = this.#addresses.get(broker);
    if (address !== undefined) return this.#connection(address, purpose);
    throw unavailable(
      broker < 0
        ? 'a partition has no leader: start the missing Kafka brokers'
        : `the Kafka broker ${broker} is not running`,
    );
  }

  /** Tries the brokers in turn until one answers. */
  async any<T>(timeoutMs: number, send: (connection: Connection) => Promise<T>, purpose = 'admin'): Promise<T> {
    const problems: TaskdError[] = [];
    const all = this.#candidates();
    const first = this.#asks++;
    for (let i = 0; i < all.length; i++) {
      try {
        return await this.#connection(all[(first + i) % all.length]!, purpose).call(timeoutMs, send);
      } catch (error) {
        problems.push(error as TaskdError);
      }
    }
    throw problems.find(({ code }) => code === ErrorCode.UNAUTHENTICATED) ?? problems[0];
  }

  /** Asks a broker which requests it supports. Doesn't log in, because the broker may lack the requests for that. */
  async versions(timeoutMs: number): Promise<apiVersionsV3.ApiVersionsResponse> {
    try {
      return await this.any(timeoutMs, (to) => apiVersionsV3.api.async(to, 'taskd', '1'), beforeLogin);
    } finally {
      for (const connections of this.#connections.values()) {
        connections.get(beforeLogin)?.close();
        connections.delete(beforeLogin);
      }
    }
  }

  async describe(topics: readonly string[]): Promise<metadataV12.MetadataResponse> {
    return this.#learn(await this.any(metadataMs, (to) => askMetadata(to, [...topics])));
  }

  /**
   * Returns the first `bases.length` partitions of a topic, and keeps their leaders up to date from now on. `bases` and
   * `unused` have the `OffsetMap` of each partition.
   */
  follow(
    topic: metadataV12.MetadataResponseTopic,
    bases: readonly number[],
    limits: TopicLimits,
    unused?: readonly (readonly Unused[])[],
  ): readonly KafkaPartition[] {
    const common = { topic: topic.name!, uuid: topic.topicId, leader: -1, epoch: -1, replicas: [], ...limits };
    const partitions = bases.map((base, index) => ({ ...common, index, base, unused: unused?.[index] }));
    this.#partitions.set(common.topic, partitions);
    this.#learnTopic(topic);
    if (this.#timer === undefined) this.#plan();
    return partitions;
  }

  /** Call this when a request has failed. Logs the reason once per outage, and looks up the leaders. */
  failed(error: unknown): void {
    if (this.#isClosed) return;
    if (!isTaskdError(error)) throw error;
    const { clock, logger } = this.runtime;
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#failedMs > outageMs) this.#logged.clear();
    this.#failedMs = nowMs;
    // A refused login is an error, because retries don't cure it.
    const level = error.code === ErrorCode.UNAUTHENTICATED ? 'error' : 'warn';
    if (!this.#isRoutine(error.hint, nowMs) && this.#logged.add(`${level} ${error.message}`)) {
      logger[level]({ reason: loggedText(error) }, 'a request to Kafka has failed; trying again');
    }
    if (nowMs - this.#askedMs >= retryMs / 2) this.#refresh();
  }

  /** Resolves when a failed request may be repeated. */
  pause(): Promise<void> {
    return elapse(this.runtime.clock, retryMs);
  }

  /** Calls `request`, and retries it for up to `withinMs` while it rejects with NOT_READY. */
  async persist<T>(withinMs: number, request: () => Promise<T>): Promise<T> {
    const { clock } = this.runtime;
    for (const endMs = clock.monotonicMs() + withinMs; ; await this.pause()) {
      try {
        return await request();
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.NOT_READY) || this.#isClosed || clock.monotonicMs() >= endMs) throw error;
        this.failed(error);
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    if (this.#access.sasl?.mechanism === 'OAUTHBEARER') this.#access.sasl.tokens.close();
    this.#timer?.cancel();
    for (const connections of this.#connections.values()) for (const each of connections.values()) each.close();
  }

  #isRoutine(name: string, nowMs: number): boolean {
    if (!routine.test(name)) return false;
    const known = this.#series.get(name);
    const series = known !== undefined && nowMs - known.lastMs < 2 * refreshMs ? known : { firstMs: nowMs, lastMs: 0 };
    series.lastMs = nowMs;
    this.#series.set(name, series);
    return nowMs - series.firstMs < routineMs;
  }

  #connection(address: Address, purpose: string): KafkaConnection {
    if (this.#isClosed) throw unavailable('the connection to Kafka is closed');
    const name = formatAddress(address);
    const connections = this.#connections.get(name) ?? new Map<string, KafkaConnection>();
    const access = purpose === beforeLogin ? { ...this.#access, sasl: undefined } : this.#access;
    const connection = connections.get(purpose) ?? new KafkaConnection(this.runtime.clock, address, access);
    this.#connections.set(name, connections.set(purpose, connection));
    return connection;
  }

  #candidates(): Address[] {
    return [...new Map([...this.#running, ...this.#bootstrap].map((each) => [formatAddress(each), each])).values()];
  }

  #plan(): void {
    this.#timer = this.runtime.clock.timer(refreshMs, () => {
      this.#plan();
      this.#refresh();
    });
  }

  /**
   * Refreshes the metadata. Rotates through the brokers, because a broker that is cut off from the others returns stale
   * data.
   */
  #refresh(): void {
    const idle = this.#candidates()
      .map((address) => this.#connection(address, 'metadata'))
      .filter(({ isBusy }) => !isBusy);
    this.#askedMs = this.runtime.clock.monotonicMs();
    idle[this.#asks++ % idle.length]
      ?.call(metadataMs, (to) => askMetadata(to, [...this.#partitions.keys()]))
      .then(
        (answer) => this.#learn(answer),
        () => {},
      );
  }

  #learn(answer: metadataV12.MetadataResponse): metadataV12.MetadataResponse {
    for (const { nodeId, host, port } of answer.brokers) this.#addresses.set(nodeId, { host, port });
    this.#running = answer.brokers.map(({ host, port }) => ({ host, port }));
    for (const topic of answer.topics) this.#learnTopic(topic);
    return answer;
  }

  #learnTopic({ name, topicId, errorCode, partitions }: metadataV12.MetadataResponseTopic): void {
    const known = this.#partitions.get(name ?? '');
    if (known === undefined || errorCode !== 0) return;
    for (const { partitionIndex, leaderId, leaderEpoch, replicaNodes } of partitions) {
      const partition = known[partitionIndex];
      if (partition === undefined) continue;
      // A different id means that the topic was recreated. Clear the leader: produce requests identify a topic by name,
      // and would otherwise write to the new topic.
      if (topicId !== partition.uuid) partition.leader = -1;
      if (topicId !== partition.uuid || leaderEpoch < partition.epoch) continue;
      const former = partition.leader;
      if (leaderEpoch > partition.epoch || leaderId >= 0) partition.leader = leaderId;
      partition.epoch = leaderEpoch;
      partition.replicas = replicaNodes;
      const address = former === partition.leader ? undefined : this.#addresses.get(former);
      if (address === undefined) continue;
      for (const each of this.#connections.get(formatAddress(address))?.values() ?? [])
        each.dropIfSilent(formerLeaderMs);
    }
  }
}

/**
 * Groups items by the topic of their partition, because Kafka's requests list partitions per topic. Returns one pair
 * per topic: the partition of the topic's first item, and all of the topic's items.
 */
export function byTopic<T>(items: Iterable<T>, partitionOf: (item: T) => KafkaPartition): [KafkaPartition, T[]][] {
  const topics = Map.groupBy(items, (item) => partitionOf(item).topic);
  return [...topics.values()].map((ofTopic) => [partitionOf(ofTopic[0]!), ofTopic]);
}

function askMetadata(to: Connection, topics: string[]): Promise<metadataV12.MetadataResponse> {
  const [createsTopics, listsOperations] = [false, false];
  return metadataV12.api.async(to, topics, createsTopics, listsOperations);
}
