/**
 * Runs a `Broker`, with all its services, while this process is the leading broker.
 *
 * ```
 *  following ──elected──▶ starting ──it leads all partitions──▶ serving
 *      ▲                     │                                     │ deposed, hands over, or loses a partition
 *      └──────────────────── stopping ◀────────────────────────────┘
 * ```
 *
 * Each period as the leader gets a new `Broker`. So after a leader change, groups, delayed records, the history and
 * artifacts recover from their logs, just as they do after a restart of a single broker.
 */

import { MetricSet } from '../../../base/counters.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { inEnglish, type OwnReason } from '../../../base/reason-sentences.js';
import type { RpcServer } from '../../../net/rpc/server.js';
import type { Peer, ServiceRegistry } from '../../../net/rpc/service.js';
import type { Timer } from '../../../runtime/clock.js';
import { type Address, formatAddress } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import type { LogStore } from '../../../storage/log/log-store.js';
import { Broker } from '../broker.js';
import type { FileMirror } from '../mirror/file-mirror.js';
import type { MirrorTerm } from '../mirror/mirror-term.js';
import { olderScheduler } from '../older-scheduler.js';
import { Partitions } from '../partitions/partitions.js';
import type { Scrub } from '../partitions/scrub.js';
import type { Link } from './link.js';
import { successorOf } from './problems.js';
import type { ReplicaSet } from './replica-set.js';
import { SwitchedServices } from './switched-services.js';

const pollMs = 2;
/**
 * A planned handover begins at least this long after it was announced. Meanwhile clients connect to the next leader,
 * and the snapshots reach it. That work would otherwise slow down its start.
 */
const noticeMs = 250;
/** Maximum wait for the snapshots before a planned handover. */
const savingMsMax = 1_000;
/**
 * A new leader that is still starting holds the probes of clients for up to this long. They then learn at once when it
 * serves, and don't take its time by asking again.
 */
const holdMsMax = 250;
/** Maximum wait before a handover, so that records that were already appended can be committed. */
const settleMs = 100;
/** Time limit for a handover. Longer than Raft's own limit for a transfer of the leadership. */
const handOverMs = 1_000;
/** The pause before the next try, after a `Broker` has failed to start. */
const restartMs = 1_000;
/** Minimum time between two handovers that are caused by a problem of this broker. */
const handOverPauseMs = 5_000;
/**
 * How long a former leader keeps reporting that it could not load a partition. The report needs a time limit, because
 * followers load no partitions, and so can't detect a repair.
 */
const loadProblemMs = 600_000;
/** A leader whose previous `Broker` takes longer than this to stop can't serve, so it hands over. */
const stopMsMax = 5_000;
/** A new leader waits at most this long for all partitions to open. Then it serves those that are ready. */
const openingMsMax = 3_000;
/** A new leader reads the history only after this delay, because clients wait for its first answers. */
const historyDelayMs = 500;

/** What lasts as long as the process. Each `TermBroker` uses it, and none closes it. */
interface SharedStore {
  readonly store: LogStore;
  readonly logs: ReplicaSet;
  readonly scrub: Scrub;
  readonly mirror: FileMirror;
}

export type TermsServer = ServiceRegistry & Pick<RpcServer, 'standby' | 'peers'>;

export class Terms {
  /** The metrics of the `Broker` that is serving. */
  metrics: MetricSet = new MetricSet();
  /** Counts the starts of a `Broker`, for metrics. */
  count = 0;
  /** Called when a peer may be searching for the leader, while this broker doesn't serve. */
  onProbe: (peer: Peer) => void = () => {};
  readonly #runtime: Runtime;
  readonly #server: TermsServer;
  readonly #addresses: readonly Address[];
  readonly #create: () => TermBroker;
  #shared: SharedStore | undefined;
  /**
   * The running `Broker`, or the one that will run when this process next becomes the leader. A `Broker` is created in
   * advance, because its constructor registers the request handlers.
   */
  #broker: TermBroker;
  #state: 'following' | 'starting' | 'serving' | 'stopping' = 'following';
  #stopping: Promise<void> = Promise.resolve();
  /** When the latest stop began. */
  #stopBeganMs = 0;
  /** The Raft term of `__cluster` in which the most recent `Broker` was started. */
  #term = 0;
  /** The start id of that `Broker`. See `LogMark.startId`. */
  #startId = 0;
  /** The broker to which this one is handing over, if any. */
  #successor: number | undefined;
  #held: (() => void)[] = [];
  #holdTimer: Timer | undefined;
  #handedOverMs: number = Number.NEGATIVE_INFINITY;
  /** Time of the last check that found a failed partition. */
  #failedMs: number = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(
    runtime: Runtime,
    server: TermsServer,
    addresses: readonly Address[],
    create: (services: ServiceRegistry) => TermBroker,
  ) {
    this.#runtime = runtime;
    this.#addresses = addresses;
    this.#server = server;
    const services = new SwitchedServices(
      server,
      (peer) => this.refusal() ?? olderScheduler(peer, this.#shared!.store.needs),
      (answer, peer) => {
        if (!this.isServing) this.onProbe(peer);
        this.#hold(answer);
      },
    );
    this.#create = () => create(services);
    this.#broker = this.#create();
  }

  get isServing(): boolean {
    return this.#state === 'serving';
  }

  /** Number of failed partitions in the `Broker` that is serving. */
  get failedCount(): number {
    return this.isServing ? this.#broker.failedCount : 0;
  }

  get #isHandingOver(): boolean {
    return this.#successor !== undefined;
  }

  /** True if this broker was elected, or the leader is handing over to it. */
  get #isNext(): boolean {
    if (this.#shared === undefined) return false;
    const { leader, members, contact, control } = this.#shared.logs;
    const leadersTerm = (control.raft?.term ?? 0) - Number(leader === undefined);
    return leader === members.self || contact.handover?.term === leadersTerm;
  }

  attach(shared: SharedStore): void {
    this.#shared = shared;
  }

  wasDeleted(topicId: number): boolean {
    return this.isServing && this.#broker.wasDeleted(topicId);
  }

  /** Call this when the leading broker has changed. */
  update(): void {
    const shared = this.#shared!;
    if (!shared.logs.isLeading) this.end();
    else if (this.#state === 'following' && !this.#isHandingOver && !this.#isClosed) void this.#begin(shared);
  }

  /**
   * Stops the `Broker`. Appends that are not committed yet fail with OUTCOME_UNKNOWN. The next `Broker` starts no
   * sooner than `pauseMs` after the stop.
   */
  end(pauseMs = 0): void {
    this.#stop(pauseMs);
    // `release` ends the `Broker`'s access to the logs, which makes its pending operations fail. Call it only after
    // `#stop`, because services that are still running would treat those failures as faults.
    this.#shared?.logs.release();
  }

  /** Call this regularly. Returns a problem while a partition has failed and for `loadProblemMs` afterwards. */
  checkFailedPartitions(): OwnReason | undefined {
    const nowMs = this.#runtime.clock.monotonicMs();
    if (this.isServing) this.#failedMs = this.failedCount > 0 ? nowMs : Number.NEGATIVE_INFINITY;
    if (nowMs - this.#failedMs >= loadProblemMs) return undefined;
    return { code: 'loadFailed', minutes: loadProblemMs / 60_000 };
  }

  /** Hands the leadership over if this broker has a problem and another broker is healthy. */
  check(links: readonly Link[]): void {
    const { logs } = this.#shared!;
    const { clock, logger } = this.#runtime;
    const nowMs = clock.monotonicMs();
    const isStuck = this.#state === 'stopping' && nowMs - this.#stopBeganMs > stopMsMax;
    const problem: OwnReason | undefined = isStuck ? { code: 'servicesStuck' } : logs.problemReason;
    if (!logs.isLeading || problem === undefined || nowMs - this.#handedOverMs < handOverPauseMs) return;
    const to = successorOf(links, problem);
    if (to === undefined || this.#isHandingOver) return;
    logger.warn(
      { to: to.id, problem: inEnglish(problem) },
      'this broker has a problem, so it hands over to another one',
    );
    void this.handOver(to);
  }

  /** Prepares the clients and broker `to` for a handover. This broker keeps serving meanwhile. */
  async announce(to: Link): Promise<void> {
    const { clock } = this.#runtime;
    this.#server.standby(to.address);
    let isSaved = !this.isServing;
    if (!isSaved) void this.#broker.saveStates().then(() => (isSaved = true));
    await this.#until(savingMsMax, () => isSaved);
    await elapse(clock, noticeMs);
  }

  /** Hands the leadership over to broker `to`. Resolves with true if another broker leads afterwards. */
  async handOver(to: Link): Promise<boolean> {
    const { logs } = this.#shared!;
    if (this.#isHandingOver || logs.leader !== logs.members.self) return false;
    this.#successor = to.id;
    if (this.isServing) to.flush({ handover: { term: this.#term, startId: this.#startId } });
    this.#handedOverMs = this.#runtime.clock.monotonicMs();
    this.#stop(0);
    await this.#until(settleMs, () => [...logs.all()].every(({ raft }) => raft?.log.committedEnd === raft?.log.end));
    logs.release();
    logs.control.raft?.transfer(to.id);
    logs.control.wake();
    const hasMoved = (): boolean => logs.leader !== undefined && logs.leader !== logs.members.self;
    // Wait until all partitions have moved. The new leader may still need this broker's votes and records.
    await this.#until(
      handOverMs,
      () => hasMoved() && [...logs.all()].every(({ raft }) => raft?.leader === logs.leader),
    );
    this.#successor = undefined;
    this.update();
    return hasMoved();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.end();
    this.#answerHeld();
    await this.#stopping;
    await this.#broker.stop();
  }

  async #begin(shared: SharedStore): Promise<void> {
    const { control } = shared.logs;
    if (control.raft!.term === this.#term) {
      // A `Broker` was already started in this term, so resign to force a new term. Artifact file numbers are unique
      // only if each `Broker` has its own term.
      control.raft!.resign();
      return control.wake();
    }
    this.#term = control.raft!.term;
    const { logger, clock, random } = this.#runtime;
    const { handover } = shared.logs.contact;
    this.#startId = handover?.term === this.#term - 1 ? handover.startId : random.u32() || 1;
    const broker = this.#broker;
    const beganMs = clock.monotonicMs();
    this.#state = 'starting';
    this.count++;
    try {
      await broker.start(shared, this.#startId);
    } catch (error) {
      if (broker !== this.#broker || this.#state !== 'starting') return;
      const level = isTaskdError(error, ErrorCode.NOT_LEADER) ? 'debug' : 'error';
      logger[level](
        { reason: loggedText(error) },
        'this broker is the leader, but could not start its services; trying again',
      );
      return this.end(restartMs);
    }
    if (broker !== this.#broker || this.#state !== 'starting') return;
    this.#state = 'serving';
    broker.registerMetrics(this.metrics);
    this.#answerHeld();
    logger.info({ startMs: Math.round(clock.monotonicMs() - beganMs) }, 'this broker is the leader');
  }

  #stop(pauseMs: number): void {
    if (this.#state !== 'starting' && this.#state !== 'serving') return;
    const { logger, clock } = this.#runtime;
    if (this.isServing) logger.info({}, 'this broker no longer serves as the leader');
    this.#state = 'stopping';
    this.#stopBeganMs = clock.monotonicMs();
    this.metrics = new MetricSet();
    this.#stopping = this.#broker
      .stop()
      .catch((error: unknown) => logger.error({ error }, "a broker's services did not stop cleanly"))
      .then(() => (pauseMs === 0 ? undefined : elapse(clock, pauseMs)))
      .then(() => {
        this.#broker = this.#create();
        this.#state = 'following';
        this.update();
      });
  }

  #hold(answer: () => void): void {
    if (!this.#isNext || this.isServing || this.#isHandingOver || this.#isClosed) return void answer();
    this.#held.push(answer);
    this.#holdTimer ??= this.#runtime.clock.timer(holdMsMax, () => this.#answerHeld());
  }

  #answerHeld(): void {
    this.#holdTimer?.cancel();
    this.#holdTimer = undefined;
    for (const answer of this.#held.splice(0)) answer();
  }

  async #until(limitMs: number, isDone: () => boolean): Promise<void> {
    const { clock } = this.#runtime;
    const endMs = clock.monotonicMs() + limitMs;
    while (!isDone() && clock.monotonicMs() < endMs) await elapse(clock, pollMs);
  }

  /** Returns NOT_LEADER, with the leader's address if it is known. Returns undefined while this broker serves. */
  refusal(): TaskdError | undefined {
    const logs = this.#shared?.logs;
    if (this.#state === 'serving' && logs!.hasLease) return undefined;
    if (this.#successor !== undefined) {
      const hint = formatAddress(this.#addresses[this.#successor - 1]!);
      return new TaskdError(ErrorCode.NOT_LEADER, `the broker at ${hint} is taking over`, { retry: Retry.OTHER, hint });
    }
    const leader = logs?.leader;
    if (leader === undefined) {
      const message = 'the brokers have no leader: a majority of them must be running and connected';
      return new TaskdError(ErrorCode.NOT_LEADER, message, { retry: Retry.OTHER });
    }
    if (leader !== logs!.members.self && !logs!.contact.isRecent) {
      const message = 'this broker has lost contact with the leader; try again in a moment';
      return new TaskdError(ErrorCode.NOT_LEADER, message, { retry: Retry.OTHER });
    }
    const hint = formatAddress(this.#addresses[leader - 1]!);
    const message =
      leader === logs!.members.self
        ? 'this broker leads, but is starting or has lost contact with the others; try again in a moment'
        : `the broker at ${hint} is the leader`;
    return new TaskdError(ErrorCode.NOT_LEADER, message, { retry: Retry.OTHER, hint });
  }
}

/** The `Broker` of one term as the leader. */
export class TermBroker extends Broker {
  #partitions: Partitions | undefined;
  #mirrorTerm: MirrorTerm | undefined;

  /** See `Partitions.failedCount`. */
  get failedCount(): number {
    return this.#partitions?.failedCount ?? 0;
  }

  /** If `stop` is called while this is in progress, the promise rejects or never settles. */
  async start({ store, logs, scrub, mirror }: SharedStore, startId: number): Promise<void> {
    const mirrorTerm = mirror.lead();
    const partitions = new Partitions(store, this.runtime.logger, startId, logs);
    this.#mirrorTerm = mirrorTerm;
    this.#partitions = partitions;
    const { timers, history } = await this.open({ store, partitions, scrub, mirrorTerm });
    const opened = Promise.allSettled(this.topics.map((topic) => partitions.openTopic(topic)));
    await Promise.race([opened, new Promise<void>((resolve) => timers.after(openingMsMax, resolve))]);
    await this.serve();
    this.assertRunning();
    this.groups.expectSchedulers(logs.formerSilentMs);
    history.startAfter(historyDelayMs);
  }

  /** See `Partitions.saveStates`. */
  async saveStates(): Promise<void> {
    await this.#partitions?.saveStates();
  }

  override async stop(): Promise<void> {
    await Promise.all([super.stop(), this.#mirrorTerm?.stop()]);
  }
}
