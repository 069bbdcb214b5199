/**
 * Opens a worker's session with the scheduler that owns the app's shard, and reconnects whenever the session ends.
 *
 * `SEEKING ── dialled ──► OPEN ── disconnect, timeout or new owner ──► SEEKING`, with backoff between sessions. After
 * `close`, no new session is opened. If the cluster rejects the access token or the declarations of a worker that has
 * never had a session, `SessionEvents.refused` is called and the worker doesn't retry.
 *
 * A new session begins with three messages: attach, ping, and claim (the list of leases that the worker still holds).
 * Before sending them, a reconnecting worker checks that its leases still exist, because the broker may have been
 * restored from a backup.
 */

import { ErrorCode, errorCodeName, isTaskdError, mayRepeat } from '../base/errors.js';
import type { InMs } from '../base/time-options.js';
import { isTokenRefused, isUnverifiedServer } from '../base/unverified.js';
import { confirmMarks } from '../link/log-mark.js';
import { appFields } from '../link/schedulers.js';
import { LoopSignals } from '../link/watchdog/loop-signals.js';
import type { BatchSettings } from '../model/batches.js';
import { withFittingSchemas } from '../model/task-declaration.js';
import { pauseLimitMs } from '../net/rpc/backoff.js';
import type { ClientStream } from '../net/rpc/caller.js';
import type { taskd } from '../net/wire/generated/messages.js';
import {
  attach,
  checkShardMarks,
  claim,
  draining,
  sessionPing,
  startedLeases,
  storeRunLogs,
} from '../net/wire/methods.js';
import type { Timer } from '../runtime/clock.js';
import { formatAddress } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import type { Attempt } from './attempts/attempt.js';
import type { LogTarget } from './attempts/run-logs.js';
import type { LeaseCore } from './lease-core.js';
import type { AppLocation, OwnerLink, SessionConnection } from './owner-link.js';
import type { Lookahead, Succession } from './proxy.js';
import { removeReplaced } from './replaced-leases.js';

const pingMs = 1_000;
/** Once a ping has gone unanswered for this long, the worker starts polling for a new owner. */
const answerLateMs = 500;
const lookAgainMs = 200;
const backoffMinMs = 20;
const backoffMaxMs = 1_000;
/** How often a standby asks for the session. See adoption.ts. */
const standbyMs = 1_000;
/** Delay before the first warning that the worker has no session. Also the minimum time between two such warnings. */
const reportMs = 500;
/** Maximum backoff after the cluster rejects the worker's token. It is long because the fix needs an operator. */
const refusedMs = 60_000;
/**
 * Flow control: how many messages the owner may push on the session's stream before it needs more credit. The worker
 * replenishes the credit when half is used.
 */
const pushCredit = 128;

/** What the owner must know about a worker. Sent with `attach`. */
export interface WorkerProfile {
  readonly workerId: string;
  /** A number that grows each time the worker's process starts. */
  readonly incarnation: number;
  readonly processors: readonly string[];
  /** The slot limit of each entry in `processors`, or 0 if only the worker-wide `slots` limit applies. */
  readonly processorSlots: readonly number[];
  /** The batch processors among `processors`. Each must join its runs with `batched` of processors/batch-call.ts. */
  readonly batches?: ReadonlyMap<string, InMs<BatchSettings>>;
  /** See `AttachRequest.tasks`. */
  readonly declarations?: readonly taskd.TaskDeclaration.$Properties[];
  /** See `AttachRequest.job_set`. */
  readonly jobSet?: taskd.JobSet.$Properties | undefined;
  /** An HTTP worker has had a session through an earlier login. See `AttachRequest.is_reconnecting`. */
  readonly isResuming?: boolean;
  readonly slots: number;
  readonly prefetch: number;
  readonly tags?: readonly string[];
  readonly zone?: string;
  readonly weight?: number;
  /** False if the worker must not get runs that have stored steps. Default: true. */
  readonly takesSteps?: boolean;
  /** False if the worker must not get runs with a step or a call that has an undo. Default: true. */
  readonly takesMarks?: boolean;
  /** See `AttachRequest.software`. */
  readonly software?: string;
  /** See `AttachRequest.any_processor`. */
  readonly takesAny?: boolean;
  /** Called for each ping. See `SessionPingRequest.is_serial`. */
  readonly isSerial?: () => boolean;
  /** See `AttachRequest.adopter`. */
  readonly adopter?: number;
  readonly succession?: Succession | undefined;
  readonly lookahead?: Lookahead;
}

export type WorkerSize = Required<Pick<WorkerProfile, 'slots' | 'prefetch' | 'weight'>>;

export interface SessionEvents {
  pushed(push: taskd.SessionPush, location: AppLocation): void;
  /**
   * The owner has answered the claim, so the session can get runs. `gone` lists the running attempts whose leases this
   * worker has lost.
   */
  claimed(gone: readonly Attempt[]): void;
  /** The broker was restored from an older copy of its data, and the leases of `attempts` no longer exist. */
  replaced(attempts: readonly Attempt[]): void;
  /**
   * Called when a session has opened or a ping was answered. The worker should check whether it can now start runs or
   * send messages.
   */
  changed(): void;
  /** Called for each ping reply, with the extra shards in which the app has runs. */
  extraShards(shards: readonly number[]): void;
  /** The session has ended. Discard its unsent messages, so that they don't go out on the next session. */
  ended(): void;
  /** For an adopter: another process has the worker's session. */
  standsBy(): void;
  /** See `ClaimRequest.unstarted`. */
  unstarted(): number[];
  /** See `ClaimRequest.inherited`. */
  inherited(shard: number): number[];
  trouble(error: unknown, message: string, fields: object): void;
  /**
   * The worker's first session was refused, because the access token is invalid or lacks a right, or a declaration is bad.
   * If this callback is set, the worker doesn't retry.
   */
  readonly refused: ((error: Error) => void) | undefined;
  /** If set, this replaces `trouble` until the first session, because the worker logs what its start waits for. */
  readonly startDelayed?: ((error: unknown) => void) | undefined;
}

interface OpenSession {
  readonly connection: SessionConnection;
  readonly location: AppLocation;
  stream: ClientStream | undefined;
  pushesTaken: number;
  pingDueMs: number;
  /** See `SessionPingRequest.is_full`. */
  isFull: boolean;
  /** See `SessionPingRequest.has_held`. */
  hasHeld: boolean;
  /** When to ask whether another scheduler owns the app; undefined if all pings are answered. */
  ownerCheckDueMs: number | undefined;
  readonly signals: LoopSignals;
  /** Undefined until the owner has answered the claim. */
  logTarget: LogTarget | undefined;
}

export class OwnerSession {
  /** Sent with each ping. See `SessionPingRequest.is_deadlocked`. */
  isDeadlocked = false;
  readonly #runtime: Runtime;
  readonly #link: OwnerLink;
  readonly #core: LeaseCore<Attempt>;
  #profile: WorkerProfile;
  readonly #events: SessionEvents;
  #session: OpenSession | undefined;
  /** True if the last claim was answered by a test server. See `ClaimResponse.skips_time`. */
  skipsTime = false;
  /** The watchdog of the last claimed session. It outlasts that session, because a processor can block at any time. */
  #watch: { readonly signals: LoopSignals; readonly end: () => void } | undefined;
  #location: AppLocation | undefined;
  #isConnecting = false;
  #isClosed = false;
  #isResting = false;
  #failures = 0;
  #lastFailure: unknown;
  #reportDueMs = 0;
  #hasReported = false;
  #hasHadSession = false;
  #retry: Timer | undefined;

  constructor(
    runtime: Runtime,
    link: OwnerLink,
    core: LeaseCore<Attempt>,
    profile: WorkerProfile,
    events: SessionEvents,
  ) {
    this.#runtime = runtime;
    this.#link = link;
    this.#core = core;
    this.#profile = profile;
    this.#events = events;
  }

  /** The app's shard and its owner, as found when the worker last connected. */
  get location(): AppLocation | undefined {
    return this.#location;
  }

  /** The connection for messages to the owner, or undefined if there is no session. */
  get connection(): SessionConnection | undefined {
    return this.#session?.connection;
  }

  /** Where `RunLogs` sends the log lines of runs. Undefined until there is a session whose claim has been answered. */
  get logTarget(): LogTarget | undefined {
    return this.#session?.logTarget;
  }

  /**
   * Shared with the thread that watches the event loop. `LeaseDriver` must record every run start here. Undefined if
   * there is no session.
   */
  get signals(): LoopSignals | undefined {
    return this.#session?.signals;
  }

  /** Says why no claim has been answered yet. */
  get delayCause(): string {
    const owner = this.#session?.location.owner;
    if (owner !== undefined)
      return `the scheduler at ${formatAddress(owner)} has not yet accepted the worker and its declarations`;
    const failure = this.#link.problem ?? this.#lastFailure;
    if (failure instanceof Error) return failure.message;
    if (this.#location !== undefined) return `the scheduler at ${formatAddress(this.#location.owner)} does not answer`;
    return 'no scheduler was found: check that one is running, and that these servers answer';
  }

  /** Opens a session, if there is none. Retries until it succeeds. */
  connect(): void {
    if (this.#isConnecting || this.#session !== undefined || this.#isClosed || this.#isResting) return;
    this.#isConnecting = true;
    this.#open().then(
      () => {
        this.#isConnecting = false;
      },
      (error: unknown) => {
        this.#isConnecting = false;
        this.#connectLater(error);
      },
    );
  }

  /**
   * If `isResting` is true, closes this shard's session, and doesn't reconnect until `rest(false)` is called. The
   * worker uses this to leave an extra shard of a split app once that shard has no more runs for it. Call this before
   * `tick`.
   */
  rest(isResting: boolean): void {
    this.#isResting = isResting;
    if (isResting) this.#unwatch();
    if (isResting && this.#session !== undefined) this.#lost(this.#session, new Error('the shard has no runs'));
    else if (this.#retry === undefined) this.connect();
  }

  /**
   * Announces the starts to the scheduler, before a processor is called. If a processor then kills this process, the
   * scheduler knows that the run had started, and counts the lost attempt. Otherwise this run could kill one worker
   * after another without limit. Needs an open session. Returns false if the watchdog has shut it.
   */
  announce(attempts: readonly Attempt[]): boolean {
    const { connection, location, signals } = this.#session!;
    if (!signals.announce(attempts)) return false;
    // `sendNow` writes the announcement before any processor runs. Unlike `send`, it also schedules no later write on
    // this connection. The reports of these attempts would join such a write. So if a processor submitted a new run,
    // the processor's report would be sent before that submit.
    connection.sendNow(startedLeases, { shard: location.shard, numbers: attempts.map(({ number }) => number) });
    return true;
  }

  /** Asks the owner to send no more runs. */
  drain(): void {
    const session = this.#session;
    if (session !== undefined) session.connection.send(draining, { shard: session.location.shard });
  }

  /** Must be called every few hundred milliseconds. Sends pings, and ends the session if the replies stop. */
  tick(now: number, isFull: boolean): void {
    // After a block, the watchdog goes on until the next claim. A busy event loop can take long to reconnect.
    if (this.#watch?.signals.isShut === false) this.#watch.signals.heartbeat(now);
    const session = this.#session;
    if (session === undefined) return;
    if (isFull !== session.isFull) session.pingDueMs = now;
    session.isFull = isFull;
    if (session.signals.isShut) this.renew();
    else if (this.#core.isSilent(now)) this.#lost(session, new Error('the scheduler does not answer'));
    else if (now >= session.pingDueMs) this.#ping(session, now);
    if (session.ownerCheckDueMs !== undefined && now >= session.ownerCheckDueMs) {
      session.ownerCheckDueMs = now + lookAgainMs;
      void this.#findNewOwner(session);
    }
  }

  /** Ends the session if the app has a new owner, as happens when the old owner is paused or unreachable. */
  async #findNewOwner(session: OpenSession): Promise<void> {
    const { owner } = await this.#link.locate(session.location.owner).catch(() => session.location);
    if (formatAddress(owner) === formatAddress(session.location.owner)) return;
    this.#lost(session, new Error('another scheduler owns the app'));
  }

  /**
   * Opens a new session after the event loop was blocked. The thread that watches the event loop has reported the
   * stall, so the scheduler has already requeued this worker's unstarted runs.
   */
  renew(): void {
    if (this.#session !== undefined) this.#lost(this.#session, new Error('the event loop was blocked'));
  }

  /** Call this before `connect`. */
  bring(brought: Pick<WorkerProfile, 'declarations' | 'jobSet'>): void {
    this.#profile = { ...this.#profile, ...brought };
  }

  /** Only `attach` can tell the owner the worker's size, so this opens a new session. Running attempts keep their leases. */
  resize(size: WorkerSize): void {
    this.#profile = { ...this.#profile, ...size };
    if (this.#session !== undefined) this.#lost(this.#session, new Error('the number of slots has changed'));
  }

  /** Sends the queued messages, and then closes the session. After that, no new session is opened. */
  close(): void {
    this.#isClosed = true;
    this.#retry?.cancel();
    const session = this.#session;
    this.#session = undefined;
    this.#core.closed();
    this.#unwatch();
    session?.stream?.cancel();
    session?.connection.close();
  }

  #unwatch(): void {
    this.#watch?.end();
    this.#watch = undefined;
  }

  #connectLater(error: unknown): void {
    if (this.#isClosed || this.#isResting || this.#retry !== undefined) return;
    // If the worker has never had a session, authentication errors are fatal. That includes a failure to verify a
    // server's identity, unless another server has been verified, which shows that the connection string is right.
    const hasVerified = this.#location !== undefined || mayRepeat(error);
    const isInvalid = isTaskdError(error, ErrorCode.INVALID, ErrorCode.QUOTA, ErrorCode.TOO_LARGE) && !mayRepeat(error);
    const failsStart = isTokenRefused(error) || isInvalid || (isUnverifiedServer(error) && !hasVerified);
    if (failsStart && !this.#hasHadSession && this.#events.refused !== undefined) {
      this.#events.refused(error as Error);
      return;
    }
    if (this.#profile.adopter !== undefined && isTaskdError(error, ErrorCode.CONFLICT)) {
      this.#failures = 0;
      this.#events.standsBy();
      this.#retryAfter(standbyMs);
      return;
    }
    if (this.#profile.succession !== undefined && isTaskdError(error, ErrorCode.CONFLICT)) {
      this.#profile.succession.replaced();
      return;
    }
    const isRefused = isTokenRefused(error);
    const limit = isRefused ? refusedMs : pauseLimitMs(backoffMinMs, backoffMaxMs, this.#failures);
    this.#failures++;
    this.#lastFailure = error;
    const delayMs = 1 + (isRefused ? 0.5 + this.#runtime.random.unit() / 2 : this.#runtime.random.unit()) * limit;
    const reason = isTaskdError(error) ? errorCodeName(error.code) : undefined;
    const fields = { worker: this.#profile.workerId, reason };
    const nowMs = this.#runtime.clock.monotonicMs();
    if (this.#failures === 1) this.#reportDueMs = nowMs + reportMs;
    if (nowMs >= this.#reportDueMs || isRefused) {
      this.#reportDueMs = nowMs + reportMs;
      const startDelayed = this.#hasHadSession ? undefined : this.#events.startDelayed;
      this.#hasReported = startDelayed === undefined;
      if (startDelayed !== undefined) startDelayed(error);
      else this.#events.trouble(error, 'no session with a scheduler; trying again', fields);
    }
    this.#retryAfter(delayMs);
  }

  #retryAfter(delayMs: number): void {
    this.#retry = this.#runtime.clock.timer(delayMs, () => {
      this.#retry = undefined;
      this.connect();
    });
  }

  async #open(): Promise<void> {
    const location = await this.#link.locate();
    if (this.#isClosed) return;
    const { adopter, succession, lookahead } = this.#profile;
    this.#location = location;
    this.#core.follow(location.jobsTopicId);
    if (lookahead !== undefined) await lookahead.settled();
    const connection = await this.#link.dial(location.owner);
    await this.#checkLeases(connection);
    if (this.hasClosed()) {
      connection.close();
      return;
    }
    const now = this.#runtime.clock.monotonicMs();
    const signals = new LoopSignals();
    const session: OpenSession = {
      connection,
      location,
      stream: undefined,
      pushesTaken: 0,
      pingDueMs: now,
      isFull: false,
      hasHeld: false,
      ownerCheckDueMs: undefined,
      signals,
      logTarget: undefined,
    };
    this.#session = session;
    connection.onDrain(() => this.#lost(session, new Error('the scheduler is shutting down')));
    connection.onClose((error) => this.#lost(session, error ?? new Error('connection closed')));
    const inherited = this.#hasHadSession ? [] : this.#events.inherited(location.shard);
    const { workerId, incarnation, processors, processorSlots, slots, prefetch } = this.#profile;
    const { tags = [], zone = '', weight = slots, takesSteps = true, takesMarks = true } = this.#profile;
    session.stream = connection.open(
      attach,
      {
        ...appFields(location),
        workerId,
        incarnation,
        processors: [...processors],
        capacity: slots + prefetch,
        weight,
        zone,
        tags: [...tags],
        slots,
        announces: true,
        readsArtifacts: true,
        takesSteps,
        takesMarks: takesSteps && takesMarks,
        software: this.#profile.software ?? null,
        anyProcessor: this.#profile.takesAny === true,
        processorSlots: [...processorSlots],
        jobSet: this.#profile.jobSet ?? null,
        isReconnecting: this.#hasHadSession || this.#profile.isResuming === true,
        tasks: withFittingSchemas(this.#profile.declarations ?? []),
        batches: Array.from(this.#profile.batches ?? [], ([processor, { size, waitMs }]) => ({
          processor,
          size,
          waitMs,
        })),
        ...(adopter === undefined ? {} : { adopter }),
        ...(succession && { generation: succession.generation }),
      },
      pushCredit,
      {
        push: (message) => this.#pushed(session, message),
        end: (error) => this.#lost(session, error ?? new Error('the scheduler ended the session')),
      },
    );
    const lists = this.#core.opened(now);
    this.#ping(session, now);
    const answered = connection.call(claim, {
      shard: location.shard,
      incarnation,
      running: [...lists.running],
      unreported: [...lists.unreported],
      ...(succession && { inherited }),
      ...(adopter === undefined ? {} : { unstarted: this.#events.unstarted() }),
      acknowledgedOffset: lists.acknowledgedOffset ?? null,
    });
    if (this.#core.isDraining) this.drain();
    this.#events.changed();
    let message: taskd.ClaimResponse;
    try {
      message = (await answered).message;
    } catch (error) {
      // A session gets no runs until its claim is answered, so reconnect.
      this.#lost(session, error instanceof Error ? error : new Error(String(error)));
      return;
    }
    if (this.#session !== session) return;
    if (this.#hasReported) {
      // Log the recovery at the same level as the outage, so that a log filtered to warnings shows both.
      const fields = { worker: this.#profile.workerId, scheduler: formatAddress(location.owner) };
      this.#runtime.logger.warn(fields, 'reconnected to a scheduler');
    }
    this.#noteMark(location, message);
    this.#failures = 0;
    this.#hasReported = false;
    this.#hasHadSession = true;
    const { shard } = location;
    session.logTarget = {
      shard,
      folder: this.#core.folder,
      store: (request) => connection.call(storeRunLogs, request),
    };
    this.skipsTime = message.skipsTime;
    this.#unwatch();
    // An adopter whose event loop is blocked must lose its session to a standby.
    if (adopter === undefined) {
      signals.heartbeat(this.#runtime.clock.monotonicMs());
      const { processors, tags = [] } = this.#profile;
      const watched = { key: message.sessionKey, incarnation, processors: [...processors], tags: [...tags] };
      this.#watch = { signals, end: this.#link.watch(location, watched, signals.memory) };
    }
    if (message.held.length > 0) void this.#hold(session, message.held);
    this.#events.claimed(this.#core.claimed(message.epoch, message.kept));
  }

  /** Keeps these attempts from beginning further steps, and then tells the owner. Doesn't wait for running steps. */
  async #hold(session: OpenSession, tokens: readonly number[]): Promise<void> {
    await Promise.all(tokens.map((token) => this.#core.lease(token)?.flow.hold()));
    session.hasHeld = true;
    if (this.#session === session) this.#ping(session, this.#runtime.clock.monotonicMs());
  }

  /**
   * Checks whether the shard's log was restored from a backup, and removes any leases that the restore lost. If the
   * check fails, closes `connection` and rethrows.
   */
  async #checkLeases(connection: SessionConnection): Promise<void> {
    try {
      const removed = await removeReplaced(this.#core.folder, (mark) =>
        confirmMarks(connection, [mark], checkShardMarks),
      );
      if (removed !== undefined && !this.#isClosed) this.#events.replaced(removed);
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  #noteMark(
    { jobsTopicId: topicId, shard: partition }: AppLocation,
    { readOffset: offset, readAppendMs: appendMs }: taskd.SessionPush | taskd.ClaimResponse,
  ): void {
    if (appendMs > 0) this.#core.folder.mark = { topicId, partition, offset, appendMs, startId: undefined };
  }

  /** Reads `#isClosed` through a method, because TypeScript would keep it narrowed to false across an `await`. */
  hasClosed(): boolean {
    return this.#isClosed;
  }

  #pushed(session: OpenSession, push: taskd.SessionPush): void {
    if (this.#session !== session) return;
    this.#noteMark(session.location, push);
    this.#events.pushed(push, session.location);
    if (++session.pushesTaken >= pushCredit / 2) {
      session.stream?.credit(session.pushesTaken);
      session.pushesTaken = 0;
    }
    if (push.notOwner) this.#lost(session, new Error('another scheduler owns the app'));
  }

  #lost(session: OpenSession, error: Error): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    this.#core.closed();
    this.#events.ended();
    session.stream?.cancel();
    session.connection.close();
    this.#runtime.logger.debug({ worker: this.#profile.workerId, error: error.message }, 'session over');
    this.#connectLater(error);
  }

  #ping(session: OpenSession, now: number): void {
    session.pingDueMs = now + pingMs;
    session.ownerCheckDueMs ??= now + answerLateMs;
    const { location, isFull } = session;
    const ping = {
      shard: location.shard,
      sentMonotonicMs: now,
      isFull,
      ...(session.hasHeld && { hasHeld: true }),
      ...(this.#profile.isSerial?.() && { isSerial: true }),
    };
    session.connection.call(sessionPing, this.isDeadlocked ? { ...ping, isDeadlocked: true } : ping).then(
      ({ message }) => {
        if (this.#session !== session) return;
        session.ownerCheckDueMs = undefined;
        this.#core.pingAnswered(message.sentMonotonicMs, this.#runtime.clock.monotonicMs());
        this.#events.extraShards(message.extraShards);
        this.#events.changed();
      },
      (error: unknown) => {
        // Ignore timeouts, because `tick` ends a session that stays silent. End the session on any other error, for
        // example if this scheduler is no longer the owner.
        if (isTaskdError(error, ErrorCode.DEADLINE)) return;
        this.#lost(session, error instanceof Error ? error : new Error(String(error)));
      },
    );
  }
}
