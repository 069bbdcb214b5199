import { ErrorCode, isTaskdError, mayRepeat, Retry, TaskdError } from '../../base/errors.js';
import { lacksRoute } from '../../base/no-route.js';
import { groupPartition, groupsTopic } from '../../model/group-partition.js';
import { Backoff } from '../../net/rpc/backoff.js';
import type { Caller } from '../../net/rpc/caller.js';
import type { Method } from '../../net/wire/methods.js';
import type { Address } from '../../runtime/net.js';
import { wokenWithin } from '../../runtime/waiting.js';
import { Deadline, type Limit } from '../deadline.js';
import type { BrokerNetwork, TopicMetadata } from '../topic-directory.js';

const lookMs = 1_000;
const looksMax = 10;
const retryFirstMs = 20;
const retryMaxMs = 1_000;

/** Finds the leaders of partitions and sends them requests. Requests are retried after temporary errors. */
export class LeaderCaller {
  readonly #network: BrokerNetwork;
  #isClosed = false;

  constructor(network: BrokerNetwork) {
    this.#network = network;
  }

  /**
   * Stops new requests and retries: they reject with CANCELLED. Doesn't interrupt a request that was already sent, or a
   * wait that has already begun.
   */
  close(): void {
    this.#isClosed = true;
  }

  /**
   * Returns the metadata of the topic with this id. If it isn't cached, asks the brokers once and waits for up to a
   * second. Returns undefined if the topic is still unknown then.
   */
  async look(topicId: number): Promise<TopicMetadata | undefined> {
    const { topics, runtime } = this.#network;
    const known = topics.known(topicId);
    if (known !== undefined || this.#isClosed) return known;
    topics.stale(topicId);
    await wokenWithin(runtime.clock, lookMs, (wake) => topics.onChange(wake));
    return topics.known(topicId);
  }

  /**
   * Returns the metadata of the topic with this id. Unlike `look`, asks the brokers repeatedly. Rejects with NOT_FOUND
   * if the topic is still unknown after `looksMax` lookups, which take up to a second each.
   */
  async topic(topicId: number): Promise<TopicMetadata> {
    for (let looks = 0; looks < looksMax; looks++) {
      const known = await this.look(topicId);
      if (known !== undefined) return known;
      this.#throwIfClosed();
    }
    throw new TaskdError(ErrorCode.NOT_FOUND, `there is no topic with the id ${topicId}: was it removed?`);
  }

  /** The leader of a partition. Waits for one, and rejects with NOT_READY if there is still none at `untilMs`. */
  async leader(topicId: number, partition: number, untilMs: number): Promise<Caller> {
    const { topics, runtime, callers } = this.#network;
    for (;;) {
      const address = topics.leader(topicId, partition);
      if (address !== undefined) return callers.to(address);
      this.#throwIfClosed();
      if (runtime.clock.monotonicMs() >= untilMs) {
        const message = `partition ${partition} of topic ${topics.known(topicId)?.name ?? topicId} has no leader now`;
        throw new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: retryMaxMs });
      }
      const waitMs = Math.min(lookMs, untilMs - runtime.clock.monotonicMs());
      let problem: unknown;
      await wokenWithin(runtime.clock, waitMs, (wake) =>
        topics.onChange((noRoute) => {
          problem = noRoute;
          wake();
        }),
      );
      if (lacksRoute(problem)) throw problem;
    }
  }

  /** The broker that coordinates a group. */
  async coordinator(group: string, untilMs: number): Promise<Caller> {
    const metadata = await this.groups(Math.max(1, untilMs - this.#network.runtime.clock.monotonicMs()));
    return this.leader(metadata.topicId, groupPartition(group, metadata.partitions), untilMs);
  }

  /** Returns the brokers that coordinate a group, or may do so after a failover. Empty if none is known. */
  async possibleCoordinators(group: string): Promise<Address[]> {
    const metadata = await this.groups();
    return this.#network.topics.possibleLeaders(metadata.topicId, groupPartition(group, metadata.partitions));
  }

  /**
   * Starts a new lookup of the groups' coordinators. Call this when a coordinator does not answer, or no longer
   * coordinates its group.
   */
  coordinatorIsStale(): void {
    void this.groups().then(
      ({ topicId }) => this.#network.topics.stale(topicId),
      () => {},
    );
  }

  /**
   * Sends a request to the group's coordinator, and retries after temporary errors. The method must be safe to retry.
   */
  askCoordinator<Q, A, QIn, AIn>(
    group: string,
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    limit: Limit,
  ): Promise<A> {
    const find = (untilMs: number): Promise<Caller> => this.coordinator(group, untilMs);
    return this.#ask(find, () => this.coordinatorIsStale(), method, request, limit);
  }

  /** Like `askCoordinator`, but sends the request to the leader of a partition. */
  async askLeader<Q, A, QIn, AIn>(
    partitionId: { readonly topicId: number; readonly partition: number },
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    limit: Limit,
  ): Promise<A> {
    const find = (untilMs: number): Promise<Caller> => this.leader(partitionId.topicId, partitionId.partition, untilMs);
    const { topics } = this.#network;
    try {
      return await this.#ask(find, () => topics.stale(partitionId.topicId), method, request, limit);
    } catch (error) {
      if (isTaskdError(error, ErrorCode.NOT_FOUND)) topics.forget(partitionId.topicId);
      throw error;
    }
  }

  /**
   * Returns the metadata of `__groups`, the internal topic that stores the state of groups. Each group maps to one
   * partition, whose leader is the group's coordinator.
   */
  groups(limit?: Limit): Promise<TopicMetadata> {
    return this.#network.topics.named(groupsTopic, limit);
  }

  async #ask<Q, A, QIn, AIn>(
    find: (untilMs: number) => Promise<Caller>,
    stale: () => void,
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    limit: Limit,
  ): Promise<A> {
    const { clock, random } = this.#network.runtime;
    const deadline = Deadline.of(clock, limit);
    const backoff = new Backoff(random, retryFirstMs, retryMaxMs);
    for (;;) {
      this.#throwIfClosed();
      try {
        const caller = await find(deadline.sinceMs + deadline.limitMs);
        const leftMs = Math.max(1, deadline.leftMs);
        return (await caller.call(method, request, { deadlineMs: Math.min(leftMs, method.deadlineMs) })).message;
      } catch (error) {
        if (!mayRepeat(error)) throw error;
        stale();
        if (lacksRoute(error)) throw deadline.outcomeOf(error);
        deadline.failed(error);
        deadline.noteEffect(method, error);
        await deadline.pause(Math.max(error.retryAfterMs, backoff.failed()));
        if (deadline.hasPassed) throw deadline.outcomeOf(deadline.cause);
      }
    }
  }

  #throwIfClosed(): void {
    if (this.#isClosed) throw new TaskdError(ErrorCode.CANCELLED, 'the consumer was closed');
  }
}
