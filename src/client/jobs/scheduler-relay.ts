/**
 * Lets a producer store its batches through the schedulers instead of the broker. Clients with a token need this,
 * because only a scheduler can check whether the token permits access to the apps in a batch.
 *
 * The schedulers forward the batches unchanged, including the producer's sequence numbers, so a retried batch is stored
 * only once even if two schedulers received it.
 *
 * Any scheduler will do. One in the process of the leading broker is preferred, because it needs no network to forward.
 */

import { doubledMs } from '../../base/doubling.js';
import { ErrorCode, isTaskdError, Retry } from '../../base/errors.js';
import type { Limit } from '../../link/deadline.js';
import type { LeadingBroker } from '../../link/leading-broker.js';
import { callDeadlineMs, type SchedulerNetwork } from '../../link/schedulers.js';
import type { CallerSource, LeaderDirectory, TopicDirectory, TopicMetadata } from '../../link/topic-directory.js';
import type { Answer, Caller, CallOptions, ClientStream, StreamEvents } from '../../net/rpc/caller.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { appendRecords, checkMarks, checkShardMarks, type Method, produce } from '../../net/wire/methods.js';
import { type Address, formatAddress } from '../../runtime/net.js';
import { elapse } from '../../runtime/waiting.js';

const retryMs = 200;
/**
 * Initial timeout of a call to a scheduler. After a timeout, the relay switches to another scheduler and doubles the
 * timeout. A successful call resets the timeout to this value.
 */
const silentMsMin = 2_000;
/** Placeholder metadata for taskd.jobs. It lists no partition leaders, because the schedulers look those up. */
const jobsTopic: TopicMetadata = {
  topicId: 0,
  name: 'taskd.jobs',
  partitions: Number.MAX_SAFE_INTEGER,
  replicas: 1,
  internal: true,
  leaders: [],
};

/** Acts as a producer's `LeaderDirectory` and `CallerSource`, and routes its batches through a scheduler. */
export class SchedulerRelay implements LeaderDirectory, CallerSource {
  readonly #network: SchedulerNetwork;
  readonly #topics: TopicDirectory;
  readonly #leading: LeadingBroker;
  readonly #listeners = new Set<() => void>();
  #scheduler: Address | undefined;
  /** The scheduler of the last failed call. */
  #failed: Address | undefined;
  #isSearching = false;
  #timeouts = 0;

  constructor(network: SchedulerNetwork, topics: TopicDirectory, leading: LeadingBroker) {
    this.#network = network;
    this.#topics = topics;
    this.#leading = leading;
    leading.onChange(() => void this.#followLeader());
  }

  known(): TopicMetadata {
    return jobsTopic;
  }

  locate(): Address | undefined {
    if (this.#scheduler === undefined) void this.#findScheduler();
    return this.#scheduler;
  }

  forget(): void {}

  /**
   * The producer calls this after a failed call. Picks a new scheduler, unless the relay has already switched away from
   * the one that failed.
   */
  stale(): void {
    const failed = this.#failed;
    if (failed !== undefined && this.#scheduler !== undefined && !isSame(failed, this.#scheduler)) return;
    this.#scheduler = undefined;
    void this.#findScheduler(failed);
    this.#leading.check();
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  ask<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, limit?: Limit): Promise<A> {
    return this.#topics.ask(method, request, limit);
  }

  to(address: Address): Caller {
    return new RelayCaller(this.#network.callerTo(address), (call, deadlineMs) =>
      this.#timed(address, call, deadlineMs),
    );
  }

  /**
   * Makes a call with the timeout described at `silentMsMin`. Switches to another scheduler if it times out, because the
   * one at `address` might be paused or unreachable. Also switches after NOT_READY, because that scheduler might be cut
   * off from the broker. With `Retry.SAME`, NOT_READY comes from the broker, so the scheduler is kept.
   */
  async #timed<A>(address: Address, call: TimedCall<A>, deadlineMs: number): Promise<A> {
    try {
      const answer = await call(doubledMs(silentMsMin, deadlineMs, this.#timeouts));
      this.#timeouts = 0;
      return answer;
    } catch (error) {
      this.#failed = address;
      if (this.#scheduler === undefined || !isSame(address, this.#scheduler)) throw error;
      if (isTaskdError(error, ErrorCode.DEADLINE)) {
        this.#timeouts++;
        this.#network.report?.(address, error);
        this.stale();
      } else if (isTaskdError(error, ErrorCode.NOT_READY) && error.retry !== Retry.SAME) this.stale();
      throw error;
    }
  }

  /**
   * Chooses a scheduler, and notifies the listeners. After a failure, it is the one that is listed after `failed`, so
   * that all get a turn.
   */
  async #findScheduler(failed?: Address): Promise<void> {
    if (this.#isSearching) return;
    this.#isSearching = true;
    const all = await this.#network.schedulers().catch(() => []);
    const next =
      failed === undefined
        ? (this.#besideLeader(all) ?? all[0])
        : all[(all.findIndex((each) => isSame(each, failed)) + 1) % all.length];
    if (next === undefined) await elapse(this.#network.clock, retryMs);
    this.#isSearching = false;
    this.#scheduler = next;
    for (const listener of this.#listeners) listener();
  }

  async #followLeader(): Promise<void> {
    if (this.#scheduler === undefined && !this.#isSearching) return;
    const next = this.#besideLeader(await this.#network.schedulers().catch(() => []));
    if (next === undefined) return;
    this.#scheduler = next;
    for (const listener of this.#listeners) listener();
  }

  #besideLeader(schedulers: readonly Address[]): Address | undefined {
    const leader = this.#leading.current();
    return leader && schedulers.find((each) => isSame(each, leader));
  }
}

const isSame = (a: Address, b: Address): boolean => formatAddress(a) === formatAddress(b);

type TimedCall<A> = (deadlineMs: number) => Promise<A>;
type Timed = <A>(call: TimedCall<A>, deadlineMs: number) => Promise<A>;

/** Translates `broker.produce` and `broker.checkMarks` calls into the equivalent scheduler calls. */
class RelayCaller implements Caller {
  readonly #caller: Caller;
  readonly #timed: Timed;

  constructor(caller: Caller, timed: Timed) {
    this.#caller = caller;
    this.#timed = timed;
  }

  call<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, options?: CallOptions<A>): Promise<Answer<A>> {
    if (method.id === checkMarks.id) {
      return this.#call(checkShardMarks as unknown as typeof method, request, options);
    }
    if (method.id !== produce.id) return this.#call(method, request, options);
    const { topicId, partition, batchClass, startId, findRuns } = request as taskd.ProduceRequest.$Properties;
    const append = appendRecords as unknown as Method<Q, A, object, AIn>;
    return this.#call(append, { shard: partition, batchClass, startId, findRuns, jobsTopicId: topicId }, options);
  }

  #call<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, options?: CallOptions<A>): Promise<Answer<A>> {
    const call = (deadlineMs: number) => this.#caller.call(method, request, { ...options, deadlineMs });
    return this.#timed(call, options?.deadlineMs ?? callDeadlineMs);
  }

  send<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, payload?: readonly Uint8Array[]): void {
    this.#caller.send(method, request, payload);
  }

  open<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    credit: number,
    events: StreamEvents<A>,
  ): ClientStream {
    return this.#caller.open(method, request, credit, events);
  }
}
