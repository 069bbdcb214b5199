/**
 * Maps topics to their ids, partitions and leaders. Entries are cached without expiry, and refreshed when a caller
 * finds that a leader has changed. Only one refresh request is in flight at a time, but it can look up many topics.
 * With replicated brokers, all requests go to the leading broker (see `leading-broker.ts`).
 */

import { doubledMs } from '../base/doubling.js';
import { ErrorCode, isTaskdError, mayRepeat, Retry, standbyHint, TaskdError } from '../base/errors.js';
import { describedTopicsMax } from '../base/limits.js';
import { lacksRoute } from '../base/no-route.js';
import type { TopicConfig } from '../base/topic-config.js';
import type { NodeFacts } from '../discovery/known-nodes.js';
import { pauseLimitMs } from '../net/rpc/backoff.js';
import type { Caller } from '../net/rpc/caller.js';
import type { ConnectionKind } from '../net/rpc/connections.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { createTopic, deleteTopic, describeTopics, type Method } from '../net/wire/methods.js';
import { writeTopicConfig } from '../net/wire/topic-config.js';
import type { Address, Credentials } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { elapse } from '../runtime/waiting.js';
import { BrokerClock } from './broker-clock.js';
import { Deadline, type Limit } from './deadline.js';
import type { LeadingBroker } from './leading-broker.js';
import { mayBeStored } from './send-outcome.js';

/** Provides a `Caller`, which sends RPC requests to the server at an address. Implemented by `Connections`. */
export interface CallerSource {
  to(address: Address, kind?: ConnectionKind): Caller;
}

/** Source of broker addresses: discovery, or a fixed list. */
export interface BrokerSource {
  /** Brokers to ask, in order of preference; empty if none is known at present. */
  brokers(): Promise<readonly Address[]>;
  /** Called after each request to `broker`. `error` is set if the request failed. */
  report?(broker: Address, error?: unknown): void;
}

/** A fixed list of brokers, for tools, tests, and programs without discovery. */
export function fixedBrokers(...addresses: readonly Address[]): BrokerSource {
  return { brokers: () => Promise.resolve(addresses) };
}

/** Access to brokers, for producers and consumers. @internal */
export interface BrokerNetwork {
  readonly runtime: Runtime;
  readonly callers: CallerSource;
  readonly topics: TopicDirectory;
  readonly credentials?: Credentials | undefined;
  readonly nameServers?: readonly Address[];
  readonly nodes?: NodeFacts;
}

export interface TopicMetadata {
  readonly topicId: number;
  readonly name: string;
  readonly partitions: number;
  readonly replicas: number;
  readonly internal: boolean;
  /** Leader of each partition; undefined for a partition without one. */
  readonly leaders: readonly (Address | undefined)[];
}

const pauseFirstMs = 20;
const pauseMaxMs = 1_000;
export const lookupDeadlineMs = 15_000;
/** How long a "topic not found" result is cached. */
const freshMs = 1_000;
/** A topic is looked up again after this time, because it may have gained partitions or been created again. */
export const recheckMs = 60_000;

/** The part of the directory that a producer uses. */
export type LeaderDirectory = Pick<TopicDirectory, 'known' | 'locate' | 'forget' | 'stale' | 'onChange' | 'ask'>;

export class TopicDirectory {
  readonly clock: BrokerClock;
  readonly #runtime: Runtime;
  readonly #callers: CallerSource;
  readonly #source: BrokerSource;
  readonly #leading: LeadingBroker | undefined;
  readonly #byId = new Map<number, TopicMetadata>();
  readonly #byName = new Map<string, TopicMetadata>();
  /** Topics whose leaders must be looked up. */
  readonly #missing = new Set<number>();
  /** For each topic id: when `#refresh` last got an answer, even if the answer was that the topic does not exist. */
  readonly #answeredMs = new Map<number, number>();
  /** When a broker sent each cached entry. */
  readonly #learnedMs = new WeakMap<TopicMetadata, number>();
  readonly #listeners = new Set<(noRoute?: TaskdError) => void>();
  #isAsking = false;
  /** Lookups in a row that failed, or found a partition without a leader. */
  #failures = 0;
  #isClosed = false;

  constructor(runtime: Runtime, callers: CallerSource, source: BrokerSource, leading?: LeadingBroker) {
    this.#runtime = runtime;
    this.clock = new BrokerClock(runtime.clock);
    this.#callers = callers;
    this.#source = source;
    this.#leading = leading;
    leading?.onChange(() => this.#changed());
  }

  /**
   * Looks a topic up by name. If the topic does not exist and auto-creation is on, the broker creates it. If the topic
   * does not exist and isn't created, the call rejects with NOT_FOUND. `verb` is what the caller will do with the
   * topic. If the caller's access token doesn't allow `verb`, the call rejects with FORBIDDEN.
   */
  async named(
    name: string,
    limit: Limit = lookupDeadlineMs,
    verb: 'produce' | 'consume' | '' = '',
  ): Promise<TopicMetadata> {
    return this.knowsName(name) ? this.#byName.get(name)! : this.lookUp(name, limit, verb);
  }

  /**
   * Like `named`, but always asks a broker. For new producers and consumers: since the last lookup, the topic may have
   * gained partitions or been created again.
   */
  async lookUp(name: string, limit: Limit, verb: 'produce' | 'consume' | ''): Promise<TopicMetadata> {
    const { topics } = await this.ask(describeTopics, { names: [name], mayCreate: true, verb }, limit);
    const [metadata] = this.#learn(topics);
    if (metadata === undefined) throw notFound(name);
    return metadata;
  }

  /** Looks a topic up by name without creating it; undefined if it does not exist. */
  async find(name: string, limit?: Limit): Promise<TopicMetadata | undefined> {
    const { topics } = await this.ask(describeTopics, { names: [name] }, limit);
    return this.#learn(topics)[0];
  }

  /** Creates a topic. With `ifAbsent`, also succeeds if the topic exists and has the same number of partitions. */
  async create(name: string, partitions: number, ifAbsent: boolean, config: TopicConfig = {}): Promise<TopicMetadata> {
    const request = { name, partitions, replicas: 1, ifAbsent, config: writeTopicConfig(config) };
    const { topic } = await this.ask(createTopic, request);
    return this.#learn([topic ?? {}])[0]!;
  }

  /** The clock for the deadlines of calls. */
  get localClock(): Runtime['clock'] {
    return this.#runtime.clock;
  }

  get pageSizeMax(): number | undefined {
    return this.#runtime.pageSizeMax;
  }

  known(topicId: number): TopicMetadata | undefined {
    return this.#byId.get(topicId);
  }

  /** True if `named` would answer from the cache. */
  knowsName(name: string): boolean {
    const known = this.#byName.get(name);
    // An internal topic is never deleted.
    if (known === undefined || known.internal) return known !== undefined;
    return this.#runtime.clock.monotonicMs() - this.#learnedMs.get(known)! < recheckMs;
  }

  /**
   * Returns the leader of a partition. If it is unknown, returns undefined and starts a lookup in the background. Use
   * `onChange` to learn when to call again.
   */
  leader(topicId: number, partition: number): Address | undefined {
    let leader = this.#byId.get(topicId)?.leaders[partition];
    if (leader !== undefined && this.#leading?.isReplicated) leader = this.#leading.current();
    if (leader === undefined) this.#want(topicId);
    return leader;
  }

  /** Returns the brokers that lead the partition, or may lead it after a failover. Empty if none is known. */
  possibleLeaders(topicId: number, partition: number): Address[] {
    if (this.#leading?.isReplicated) return this.#leading.addresses;
    const leader = this.leader(topicId, partition);
    return leader === undefined ? [] : [leader];
  }

  /**
   * If the replicated brokers have no known leader, returns a promise that resolves when a leader is found, or after
   * `withinMs`. Otherwise returns undefined.
   */
  election(withinMs: number): Promise<unknown> | undefined {
    const leading = this.#leading;
    if (!leading?.isReplicated || leading.current() !== undefined) return undefined;
    return leading.find(withinMs).catch(() => {});
  }

  /**
   * Like `leader()`, but returns a NOT_FOUND error if a recent lookup showed that the topic or partition does not
   * exist. A lookup is recent if its answer is less than `freshMs` old.
   */
  locate(topicId: number, partition: number): Address | TaskdError | undefined {
    const metadata = this.#byId.get(topicId);
    if (metadata === undefined || partition >= metadata.partitions) {
      const answeredMs = this.#answeredMs.get(topicId);
      if (answeredMs !== undefined && this.#runtime.clock.monotonicMs() - answeredMs < freshMs) {
        return noSuch(topicId, partition, metadata);
      }
    }
    return this.leader(topicId, partition);
  }

  /** Removes a topic from the cache, so that its name is looked up again. Call this if a broker doesn't know the id. */
  forget(topicId: number): void {
    const metadata = this.#byId.get(topicId);
    if (metadata === undefined) return;
    this.#byId.delete(topicId);
    // Drop the timestamp too, or `locate` would report NOT_FOUND without a new lookup.
    this.#answeredMs.delete(topicId);
    if (this.#byName.get(metadata.name) === metadata) this.#byName.delete(metadata.name);
  }

  /** Like `forget`, but takes the topic's name. Call this after changing the topic. */
  forgetNamed(name: string): void {
    const metadata = this.#byName.get(name);
    if (metadata !== undefined) this.forget(metadata.topicId);
  }

  /**
   * Looks the topic up again in the background, and keeps the cached entry until the answer arrives. Call this if the
   * entry may be outdated, for example if the partition's leader doesn't answer or says that it is no longer the
   * leader.
   */
  stale(topicId: number): void {
    this.#leading?.check();
    this.#want(topicId);
  }

  /**
   * Calls `listener` when a background lookup was answered, and when the replicated brokers have a new leader. If a
   * lookup has found no route to the broker, the listener gets that error. Returns a function that removes the listener.
   */
  onChange(listener: (noRoute?: TaskdError) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  close(): void {
    this.#isClosed = true;
    this.#listeners.clear();
    this.#answeredMs.clear();
  }

  /** Calls `method` on the first broker that answers. See `anyBroker`. */
  ask<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, limit: Limit = lookupDeadlineMs): Promise<A> {
    let mayBeDone = false;
    const deadline = Deadline.of(this.#runtime.clock, limit);
    return this.anyBroker('calls', deadline, async (caller, leftMs) => {
      if (mayBeDone) return repeatCall(caller, method, request, leftMs);
      const askedMs = this.#runtime.clock.monotonicMs();
      const { message } = await caller.call(method, request, { deadlineMs: leftMs }).catch((error: unknown) => {
        deadline.noteEffect(method, error);
        mayBeDone = !method.idempotent && isTaskdError(error) && mayBeStored(error);
        throw error;
      });
      if (method.id === describeTopics.id) {
        this.clock.heard((message as taskd.DescribeTopicsResponse).serverTimeMs, askedMs);
      }
      return message;
    });
  }

  /**
   * Tries each broker in turn until one answers, with backoff between rounds. Rejects with the last error at the
   * deadline, or immediately on a permanent error. `call` must be safe to retry.
   */
  async anyBroker<T>(
    kind: ConnectionKind,
    limit: Limit,
    call: (caller: Caller, leftMs: number) => Promise<T>,
  ): Promise<T> {
    const deadline = Deadline.of(this.#runtime.clock, limit);
    for (let failures = 0; !this.#isClosed && !deadline.hasPassed; failures++) {
      let brokers: readonly Address[] = [];
      try {
        brokers = await this.#brokers(deadline);
      } catch (error) {
        // No name server answers, or the brokers have no leader. Try again, because a server may still be starting.
        if (!mayRepeat(error)) throw error;
        if (lacksRoute(error)) throw deadline.outcomeOf(error);
        deadline.failed(error);
      }
      let withoutRoute = 0;
      for (const address of brokers) {
        const { leftMs } = deadline;
        if (leftMs <= 0) break;
        try {
          const result = await call(this.#callers.to(address, kind), leftMs);
          this.#source.report?.(address);
          return result;
        } catch (error) {
          this.#source.report?.(address, error);
          if (!mayRepeat(error)) throw error;
          if (lacksRoute(error) && ++withoutRoute === brokers.length) throw deadline.outcomeOf(error);
          if (deadline.cause === undefined || error.hint !== standbyHint) deadline.failed(error);
          this.#leading?.check();
        }
      }
      // `Retry.OTHER` means that the request must go to another broker. Reset the backoff to keep the pause below
      // short, because `LeadingBroker` has its own backoff while it searches for the leader.
      if (this.#leading?.isReplicated && deadline.cause?.retry === Retry.OTHER) failures = 0;
      await deadline.pause(pauseLimitMs(pauseFirstMs, pauseMaxMs, failures));
    }
    throw deadline.outcomeOf(deadline.cause ?? noBroker());
  }

  /** Returns the brokers to ask. With replicated brokers, returns only the leader. */
  async #brokers(deadline: Deadline): Promise<readonly Address[]> {
    const listing = this.#source.brokers();
    // The addresses of replicated brokers are already known, so don't wait for a name server. The name server may have
    // failed together with the leader.
    const brokers = this.#leading?.isReplicated ? [] : await deadline.discover(listing);
    if (!this.#leading?.isReplicated) return brokers;
    listing.catch(() => {});
    // Limit the wait for a leader, because the list of brokers may change meanwhile. `anyBroker` then calls this method
    // again, and each call asks `#source` for the current list.
    return [await this.#leading.find(Math.min(pauseMaxMs, deadline.leftMs))];
  }

  #changed(noRoute?: TaskdError): void {
    for (const listener of [...this.#listeners]) listener(noRoute);
  }

  #want(topicId: number): void {
    this.#missing.add(topicId);
    if (this.#isAsking || this.#isClosed) return;
    this.#isAsking = true;
    void this.#refresh();
  }

  /**
   * Looks up the topics in `#missing` until the set is empty, and calls the listeners after each answer. Pauses if a
   * lookup fails, doesn't find a topic, or finds a partition without a leader.
   *
   * A topic is removed from `#missing` once a broker has answered, even if one of its partitions has no leader. The
   * next call of `leader()` for that partition adds the topic again.
   */
  async #refresh(): Promise<void> {
    while (this.#missing.size > 0 && !this.#isClosed) {
      const topicIds = [...this.#missing].slice(0, describedTopicsMax);
      let isComplete = false;
      try {
        const { topics } = await this.ask(describeTopics, { topicIds });
        const found = new Map(this.#learn(topics).map((metadata) => [metadata.topicId, metadata]));
        for (const id of topicIds) {
          this.#missing.delete(id);
          if (!found.has(id)) this.forget(id);
        }
        this.#noteAnswers(topicIds);
        isComplete = topicIds.every((id) => found.get(id)?.leaders.includes(undefined) === false);
        this.#changed();
      } catch (error) {
        // Move these topics to the end, so that the next request starts with different topics.
        for (const id of topicIds) if (this.#missing.delete(id)) this.#missing.add(id);
        this.#runtime.logger.debug({ error, topics: topicIds.length }, 'a topic lookup failed');
        if (lacksRoute(error)) this.#changed(error as TaskdError);
      }
      if (isComplete) this.#failures = 0;
      else await elapse(this.#runtime.clock, doubledMs(pauseFirstMs, pauseMaxMs, ++this.#failures));
    }
    this.#isAsking = false;
  }

  #noteAnswers(topicIds: readonly number[]): void {
    const nowMs = this.#runtime.clock.monotonicMs();
    for (const [id, answeredMs] of this.#answeredMs) if (nowMs - answeredMs >= freshMs) this.#answeredMs.delete(id);
    for (const id of topicIds) this.#answeredMs.set(id, nowMs);
  }

  #learn(topics: readonly taskd.ITopic[]): TopicMetadata[] {
    return topics.map((topic) => {
      const partitions = topic.partitions ?? 0;
      const metadata: TopicMetadata = {
        topicId: topic.topicId ?? 0,
        name: topic.name ?? '',
        partitions,
        replicas: topic.replicas ?? 1,
        internal: topic.internal ?? false,
        leaders: Array.from({ length: partitions }, (_, i) => {
          const leader = topic.leaders?.[i];
          return leader?.host ? { host: leader.host, port: leader.port ?? 0 } : undefined;
        }),
      };
      this.#learnedMs.set(metadata, this.#runtime.clock.monotonicMs());
      this.#byId.set(metadata.topicId, metadata);
      this.#byName.set(metadata.name, metadata);
      return metadata;
    });
  }
}

/**
 * Repeats a call whose earlier attempt has an unknown outcome, so the change may already be stored. For `createTopic`,
 * an existing topic counts as success. For `deleteTopic`, a missing topic does.
 */
async function repeatCall<Q, A, QIn, AIn>(
  caller: Caller,
  method: Method<Q, A, QIn, AIn>,
  request: QIn,
  deadlineMs: number,
): Promise<A> {
  const again = method.id === createTopic.id ? { ...request, ifAbsent: true } : request;
  try {
    return (await caller.call(method, again, { deadlineMs })).message;
  } catch (error) {
    if (method.id === deleteTopic.id && isTaskdError(error, ErrorCode.NOT_FOUND)) return {} as A;
    throw error;
  }
}

function noBroker(): TaskdError {
  return new TaskdError(
    ErrorCode.NOT_READY,
    'no broker is known: start one with "taskd --role=broker", or see its log',
    {
      retry: Retry.AFTER,
      retryAfterMs: 500,
    },
  );
}

function noSuch(topicId: number, partition: number, metadata: TopicMetadata | undefined): TaskdError {
  const message =
    metadata === undefined
      ? `there is no topic with id ${topicId} any more; was it deleted?`
      : `topic "${metadata.name}" has ${metadata.partitions} partitions, so there is no partition ${partition}`;
  return new TaskdError(ErrorCode.NOT_FOUND, message);
}

function notFound(name: string): TaskdError {
  return new TaskdError(ErrorCode.NOT_FOUND, `there is no topic "${name}"; create it first`);
}
