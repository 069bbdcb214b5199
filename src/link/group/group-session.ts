/**
 * Maintains a member's session with the coordinator of its group: opens the stream, sends heartbeats, and rejoins after
 * interruptions. `member-core.ts` makes the decisions.
 *
 * The core's effects are performed in the order in which the core returns them, and a heartbeat always comes last. This
 * order matters when the member loses a partition: first the consumer is asked to stop working on it, and only then
 * does a heartbeat report that the member no longer holds it.
 */
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { isUnverifiedServer } from '../../base/unverified.js';
import type { NodeFacts } from '../../discovery/known-nodes.js';
import { Backoff } from '../../net/rpc/backoff.js';
import type { Caller, ClientStream } from '../../net/rpc/caller.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { groupBeat, joinGroup, leaveGroup } from '../../net/wire/methods.js';
import type { Timer } from '../../runtime/clock.js';
import type { Address, Credentials } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { LoopSignals } from '../watchdog/loop-signals.js';
import { watchLoop } from '../watchdog/watch-loop.js';
import type { LeaderCaller } from './leader-caller.js';
import { byTopic, type Holding, type MemberCore, type MemberEffect, type PartitionId } from './member-core.js';

export interface MemberOptions {
  readonly group: string;
  readonly memberId: string;
  readonly instanceId: string;
  readonly topics: readonly string[];
  readonly assignor: string;
  readonly sessionTimeoutMs: number;
  readonly releaseTimeoutMs: number;
  readonly credentials: Credentials | undefined;
  /** If true, another thread sends the heartbeats while this event loop is blocked. */
  readonly beatsWhileBlocked: boolean;
  /** The heartbeat thread looks up the brokers here, because a broker can restart at another address. */
  readonly nameServers?: readonly Address[] | undefined;
  readonly nodes?: NodeFacts | undefined;
  /**
   * If true, the coordinator removes this member as soon as its connection closes, so that other members get its
   * partitions at once. `#closed` in roles/broker/groups/coordinator.ts lists the exceptions.
   */
  readonly leavesOnClose?: boolean;
  /**
   * Returns the load of each partition that this member holds. Heartbeats carry it to the `least-dispatched` assignor.
   */
  readonly load?: () => taskd.IPartitionWork[];
}

export interface SessionEvents<W> {
  take(holdings: readonly Holding<W>[]): void;
  /**
   * Asks the consumer to release these partitions. After releasing each one, the consumer must pass it to
   * `MemberCore.released` and then call `GroupSession.perform`.
   */
  release(holdings: readonly Holding<W>[]): void;
  lose(holdings: readonly Holding<W>[]): void;
  /** Called when handlers may start or resume, because the coordinator has confirmed this member's session. */
  mayStart(): void;
  /** An error from which the session recovers by itself. */
  trouble(error: TaskdError): void;
  /** The group has rejected this member permanently. No callbacks follow. */
  fatal(error: TaskdError): void;
}

const findMs = 10_000;
const backoffFirstMs = 50;
const backoffMaxMs = 2_000;
/** Minimum interval between `trouble` calls during one outage. */
const reportMs = 500;
const leaveMs = 3_000;
/**
 * The event loop counts as blocked if it hasn't run for this long (two heartbeat intervals). If 40 % of the session
 * timeout is shorter, that time is used instead.
 */
const stallMs = 2_000;
/**
 * Flow control: how many messages (*pushes*) the coordinator can send on the stream before it must wait for more
 * credit. This member renews half of it at a time, so that a heartbeat's confirmation needs no answer.
 */
const pushCredit = 64;

/** Errors that rejoining can't fix. */
const finalCodes: readonly ErrorCode[] = [
  ErrorCode.INVALID,
  ErrorCode.CONFLICT,
  ErrorCode.FORBIDDEN,
  ErrorCode.UNAUTHENTICATED,
  ErrorCode.TOO_LARGE,
  ErrorCode.MALFORMED,
  ErrorCode.UNKNOWN_METHOD,
  ErrorCode.MEMBER_FENCED,
  ErrorCode.QUOTA,
];

export class GroupSession<W> {
  readonly #runtime: Runtime;
  readonly #leaders: LeaderCaller;
  readonly #options: MemberOptions;
  readonly #core: MemberCore<W>;
  readonly #events: SessionEvents<W>;
  readonly #backoff: Backoff;
  #stream: ClientStream | undefined;
  #caller: Caller | undefined;
  /** Number of the current attempt to join. Events of earlier attempts are ignored. */
  #round = 0;
  /** How many pushes the current stream has brought. */
  #pushes = 0;
  #retry: Timer | undefined;
  #beat: Timer | undefined;
  readonly #signals = new LoopSignals();
  /** The last heartbeat passed to `#watch`, as JSON. Used to detect changes. */
  #watched = '';
  /** Stops the backup thread that sends heartbeats while this event loop is blocked. */
  #unwatch: (() => void) | undefined;
  #reportDueMs = 0;
  #hasJoined = false;
  #isClosed = false;

  constructor(
    runtime: Runtime,
    leaders: LeaderCaller,
    core: MemberCore<W>,
    events: SessionEvents<W>,
    options: MemberOptions,
  ) {
    this.#runtime = runtime;
    this.#leaders = leaders;
    this.#core = core;
    this.#events = events;
    this.#options = options;
    this.#backoff = new Backoff(runtime.random, backoffFirstMs, backoffMaxMs);
  }

  start(): void {
    this.#core.join();
    this.perform();
  }

  /** Rejoins the group. Call this when a commit fails with UNKNOWN_MEMBER. */
  unknown(): void {
    if (this.#isClosed) return;
    this.#core.fenced(this.#runtime.clock.monotonicMs());
    this.#core.join();
    this.perform();
  }

  /** Performs the effects that the core has requested. */
  perform(): void {
    if (this.#isClosed) return;
    for (let effects = this.#core.take(); effects.length > 0; effects = this.#core.take()) {
      for (const effect of effects) this.#do(effect);
    }
    this.#plan();
    this.#signals.heartbeat(this.#runtime.clock.monotonicMs());
  }

  /**
   * Leaves the group permanently. A static member (one with an instance id) only disconnects, and keeps its partitions
   * until its session times out.
   */
  async leave(): Promise<void> {
    const { group, memberId, instanceId } = this.#options;
    this.#end();
    if (instanceId !== '') return;
    try {
      await this.#leaders.askCoordinator(group, leaveGroup, { group, memberId }, leaveMs);
    } catch (error) {
      // The group has refused this member, so there is nothing to leave.
      if (isTaskdError(error, ErrorCode.FORBIDDEN, ErrorCode.UNAUTHENTICATED)) return;
      if (isTaskdError(error)) this.#events.trouble(error);
      else throw error;
    }
  }

  #end(): void {
    this.#isClosed = true;
    this.#core.close();
    this.#round++;
    this.#retry?.cancel();
    this.#beat?.cancel();
    this.#stream?.cancel();
    this.#stream = undefined;
    this.#unwatch?.();
  }

  #do(effect: MemberEffect<W>): void {
    switch (effect.kind) {
      case 'join':
        void this.#join(effect.epoch, effect.owned);
        break;
      case 'lose':
        this.#events.lose(effect.holdings);
        break;
      case 'release':
        this.#events.release(effect.holdings);
        break;
      case 'take':
        this.#events.take(effect.holdings);
        break;
      case 'beat': {
        const { group, memberId } = this.#options;
        const owned = byTopic(effect.owned);
        const { number } = effect;
        const beat = { group, memberId, memberEpoch: effect.epoch, owned };
        const { load, beatsWhileBlocked } = this.#options;
        this.#caller?.send(groupBeat, { ...beat, number, load: load?.() ?? [] });
        if (beatsWhileBlocked) void this.#watch(beat);
        break;
      }
    }
  }

  /** Arranges for another thread to send `beat` whenever a CPU-bound handler blocks this event loop. */
  async #watch(beat: taskd.GroupBeat.$Properties): Promise<void> {
    const json = JSON.stringify(beat);
    if (json === this.#watched) return;
    this.#watched = json;
    const [server, ...others] = await this.#leaders.possibleCoordinators(this.#options.group).catch(() => []);
    if (this.#isClosed || json !== this.#watched) return;
    if (server === undefined) {
      this.#watched = ''; // Retry with the next heartbeat.
      return;
    }
    this.#unwatch?.();
    this.#unwatch = watchLoop(this.#runtime, {
      memory: this.#signals.memory,
      stallMs: Math.min(stallMs, this.#options.sessionTimeoutMs * 0.4),
      self: { clientId: this.#options.memberId, kind: 'client', credentials: this.#options.credentials },
      session: beat,
      server,
      others,
      nameServers: this.#options.nameServers ?? [],
      nodes: this.#options.nodes,
    });
  }

  #plan(): void {
    this.#beat?.cancel();
    const waitMs = this.#core.dueMs - this.#runtime.clock.monotonicMs();
    if (waitMs === Number.POSITIVE_INFINITY) return;
    this.#beat = this.#runtime.clock.timer(Math.max(0, waitMs), () => {
      this.#core.tick(this.#runtime.clock.monotonicMs());
      this.perform();
    });
  }

  async #join(epoch: number, owned: readonly PartitionId[]): Promise<void> {
    const round = ++this.#round;
    this.#stream?.cancel();
    this.#stream = undefined;
    this.#retry?.cancel();
    const { group, memberId, instanceId, topics, assignor, sessionTimeoutMs, releaseTimeoutMs } = this.#options;
    let caller: Caller;
    try {
      caller = await this.#leaders.coordinator(group, this.#runtime.clock.monotonicMs() + findMs);
    } catch (error) {
      this.#ended(round, error);
      return;
    }
    if (this.#round !== round) return;
    const request = {
      group,
      memberId,
      instanceId,
      topics: [...topics],
      assignor,
      sessionTimeoutMs,
      releaseTimeoutMs,
      memberEpoch: epoch,
      owned: byTopic(owned),
      clientId: memberId,
      leavesOnClose: this.#options.leavesOnClose ?? false,
    };
    this.#caller = caller;
    this.#pushes = 0;
    this.#watched = ''; // The coordinator may have a new address.
    this.#core.opened(this.#runtime.clock.monotonicMs());
    this.#stream = caller.open(joinGroup, request, pushCredit, {
      push: (push) => this.#pushed(round, push),
      end: (error) => this.#ended(round, error),
    });
  }

  #pushed(round: number, push: taskd.GroupPush): void {
    if (this.#round !== round) return;
    this.#hasJoined = true;
    this.#backoff.succeeded();
    if (++this.#pushes % (pushCredit / 2) === 0) this.#stream?.credit(pushCredit / 2);
    const nowMs = this.#runtime.clock.monotonicMs();
    const couldStart = this.#core.isIn && this.#core.mayStart(nowMs);
    if (push.unchanged) this.#core.heard(push.heard);
    else {
      const assigned = flat(push.assigned);
      const { memberEpoch, heartbeatMs, sessionTimeoutMs, heard } = push;
      this.#core.pushed({ epoch: memberEpoch, assigned, heartbeatMs, sessionTimeoutMs, heard }, nowMs);
      this.perform();
    }
    if (!couldStart && this.#core.isIn && this.#core.mayStart(nowMs)) this.#events.mayStart();
  }

  #isFinal(error: TaskdError): boolean {
    // If this member has joined before, keep retrying when the server's certificate can't be verified. The earlier join
    // shows that the client is configured correctly. So verification must be failing because of the server or a wrong
    // clock, and both can be temporary.
    if (this.#hasJoined && isUnverifiedServer(error)) return false;
    return finalCodes.includes(error.code) && error.retry === Retry.NEVER;
  }

  #ended(round: number, error: unknown): void {
    if (this.#round !== round || this.#isClosed) return;
    this.#stream = undefined;
    const nowMs = this.#runtime.clock.monotonicMs();
    if (error !== undefined && !isTaskdError(error)) {
      this.#events.fatal(new TaskdError(ErrorCode.INTERNAL, 'the group could not be joined', { cause: error }));
      return;
    }
    if (error?.code === ErrorCode.UNKNOWN_MEMBER) {
      this.#events.trouble(error);
      this.#core.fenced(nowMs);
    } else if (error !== undefined && this.#isFinal(error)) {
      this.#core.fenced(nowMs);
      this.perform();
      this.#end();
      this.#events.fatal(error);
      return;
    } else {
      this.#core.disconnected(nowMs);
      this.#leaders.coordinatorIsStale();
      if (error !== undefined && (this.#backoff.failures === 0 || nowMs >= this.#reportDueMs)) {
        this.#reportDueMs = nowMs + reportMs;
        this.#events.trouble(error);
      }
    }
    this.perform();
    // Reconnect immediately the first time, because most interruptions are short.
    const failures = this.#backoff.failures;
    const drawnMs = this.#backoff.failed();
    const waitMs = Math.max(failures === 0 ? 0 : drawnMs, error?.retryAfterMs ?? 0);
    this.#retry = this.#runtime.clock.timer(waitMs, () => {
      this.#core.join();
      this.perform();
    });
  }
}

function flat(topics: readonly taskd.ITopicPartitions[]): PartitionId[] {
  return topics.flatMap(({ topicId, partitions }) =>
    (partitions ?? []).map((partition) => ({ topicId: topicId ?? 0, partition })),
  );
}
