import type { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { Claim, SessionInfo } from '../../../../src/roles/scheduler/core/owner/sessions/session.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { HeldLease, LeaseCore, LeasePhase, sessionValidMs } from '../../../../src/worker/lease-core.js';
import { Slots } from '../../../../src/worker/slots.js';
import type { SimProcess } from './event-queue.js';
import { appId, encode, Outcome } from './harness.js';
import { type LogWorld, Producer } from './simulated-producer.js';

const pingMs = 1_500;
const tickMs = 500;
const slots = 2;
const capacity = 3;

/** The messages that a worker can send to a scheduler. */
export interface SchedulerEnd extends SimProcess {
  onAttach(connection: SimConnection): boolean;
  onPing(sessionId: number, sentMs: number): void;
  onClaim(connection: SimConnection, claim: Claim): void;
  onReports(sessionId: number, reports: taskd.IRunReport[]): void;
  onReturned(sessionId: number, run: number, token: number): void;
  onStarted(sessionId: number, number: number): void;
  onBegin(sessionId: number, run: number, token: number): void;
  /** From the thread that watches the worker's event loop. */
  onStalled(sessionId: number, starts: number): void;
  /** The worker closed the connection. */
  onLeft(sessionId: number): void;
}

export type MessageClass = 'data' | 'heartbeat' | 'thread';

/** Moments at which a fault is most likely to reveal a bug. */
export type WorkerMoment = 'connecting' | 'returned' | 'acknowledged';

/** How an attempt will end. */
export interface Attempt {
  readonly isSuccess: boolean;
  readonly ranMs: number;
  /** The worker reports only that the attempt continues elsewhere. */
  readonly detaches?: boolean;
  /** The delay that the failure asks for. */
  readonly retryAfterMs?: number;
  /** The worker lacks something that the run needs. */
  readonly unfit?: boolean;
}

export interface WorkerWorld extends LogWorld {
  nextSession(): number;
  /** The scheduler to which a worker connects. */
  owner(): SchedulerEnd;
  send(connection: SimConnection, to: 'worker' | 'scheduler', messageClass: MessageClass, deliver: () => void): void;
  /** A worker calls a processor. */
  started(dispatch: DispatchEffect, worker: SimWorker): Attempt;
  sessionFields(worker: SimWorker): Partial<SessionInfo>;
  provokeWorker(worker: SimWorker, moment: WorkerMoment): void;
}

export interface SimConnection {
  readonly worker: SimWorker;
  readonly scheduler: SchedulerEnd;
  readonly workerIncarnation: number;
  readonly schedulerIncarnation: number;
  readonly info: SessionInfo;
  /** The session is valid until this time, by the worker's clock. */
  validUntilMs: number;
  isCut: boolean;
  /** The worker's event loop was blocked, so no more runs start on this connection. */
  isShut: boolean;
  /** Number of starts that the worker has announced. */
  starts: number;
  /** For each direction and class of messages, when the last message arrives. */
  readonly lastMs: Map<string, number>;
}

class SimLease extends HeldLease {
  connection: SimConnection;
  /** True if the attempt stops when its session is no longer valid. */
  readonly isExclusive: boolean;
  readonly dispatch: DispatchEffect;
  report: taskd.IRunReport | undefined;

  constructor(dispatch: DispatchEffect, connection: SimConnection) {
    super(dispatch.run, dispatch.token, dispatch.guarded);
    this.dispatch = dispatch;
    this.connection = connection;
    this.isExclusive = dispatch.arguments?.[0] === 1;
  }
}

/** A worker process: the real `LeaseCore` with a simple driver. */
export class SimWorker implements SimProcess {
  readonly id: string;
  readonly #world: WorkerWorld;
  /** False for a worker of the first release. */
  incarnation = 1;
  isUp = true;
  pausedUntilMs = 0;
  cutUntilMs = 0;
  connection: SimConnection | undefined;
  /** Called when the scheduler stops an attempt, before the worker reacts. */
  beforeCancel: (() => void) | undefined;
  #core!: LeaseCore<SimLease>;
  #producer!: Producer;
  #pingedMs = 0;

  constructor(world: WorkerWorld, id: string) {
    this.#world = world;
    this.id = id;
    this.boot();
  }

  boot(): void {
    const { events, random } = this.#world;
    this.#producer = new Producer(this.#world, this);
    this.#core = new LeaseCore(new Slots(slots), events.nowMs);
    this.connection = undefined;
    events.at(1 + random.below(300), () => this.#tick(), this);
  }

  /** True if an exclusive attempt of `run` is running here with a lease other than `besides`. */
  runsExclusively(run: number, besides: number): boolean {
    for (const lease of this.#core.held()) {
      if (lease.run !== run || lease.token === besides || !lease.isExclusive || lease.phase !== LeasePhase.RUNNING)
        continue;
      if (this.#nowMs <= lease.connection.validUntilMs) return true;
    }
    return false;
  }

  onNotOwner(connection: SimConnection): void {
    if (connection !== this.connection) return;
    this.#core.closed();
    connection.isCut = true;
    this.#world.events.at(300, () => this.connection === connection && this.#connect(), this);
  }

  onPong(connection: SimConnection, sentMs: number): void {
    this.#expire();
    if (connection !== this.connection || connection.isCut || sentMs < 0) return;
    this.#core.pingAnswered(sentMs, this.#nowMs);
    connection.validUntilMs = Math.max(connection.validUntilMs, sentMs + sessionValidMs);
    this.#world.events.at(connection.validUntilMs + 1 - this.#nowMs, () => this.#expire(), this);
    this.#pump();
  }

  onClaimed(connection: SimConnection, epoch: number, kept: readonly number[]): void {
    this.#expire();
    if (connection !== this.connection) return;
    for (const lease of this.#core.claimed(epoch, kept)) this.#finish(lease, Outcome.OUTCOME_ABANDONED);
    for (const token of kept) {
      const lease = this.#core.lease(token);
      if (lease !== undefined) lease.connection = connection;
    }
    this.#pump();
  }

  onCancel(connection: SimConnection, token: number): void {
    this.#expire();
    if (connection !== this.connection) return;
    this.beforeCancel?.();
    const lease = this.#core.lease(token);
    if (lease !== undefined) this.#finish(lease, Outcome.OUTCOME_CANCELLED);
    this.#pump();
  }

  onAcknowledged(connection: SimConnection, token: number, offset: number): void {
    if (connection === this.connection) this.#core.acknowledged([token], offset);
  }

  /** The start of a guarded lease is on disk. */
  onBegun(connection: SimConnection, token: number): void {
    this.#expire();
    if (connection !== this.connection || connection.isShut) return;
    const lease = this.#core.lease(token);
    if (lease !== undefined && this.#core.begun(lease, this.#nowMs)) this.#start(lease);
  }

  /** A processor blocks the event loop until `untilMs`. Only the thread that watches the event loop runs. */
  stall(untilMs: number): void {
    const { connection } = this;
    if (connection === undefined) return;
    this.pausedUntilMs = Math.max(this.pausedUntilMs, untilMs);
    const { events, random } = this.#world;
    const { scheduler, info, workerIncarnation } = connection;
    const sendHeartbeat = (): void => {
      const isHere = this.isUp && this.incarnation === workerIncarnation && this.connection === connection;
      if (!isHere || events.nowMs >= this.pausedUntilMs) return;
      if (!connection.isShut) {
        connection.isShut = true;
        const { starts } = connection;
        this.#world.send(connection, 'scheduler', 'thread', () => scheduler.onStalled(info.sessionId, starts));
      }
      this.#world.send(connection, 'scheduler', 'thread', () => scheduler.onPing(info.sessionId, -1));
      events.at(pingMs, sendHeartbeat);
    };
    events.at(1_000 + random.below(250), sendHeartbeat);
  }

  /** The operating system closes the connection of an ended process. */
  left(connection: SimConnection): void {
    const { scheduler, info } = connection;
    this.#world.send(connection, 'scheduler', 'data', () => scheduler.onLeft(info.sessionId));
  }

  onDispatch(connection: SimConnection, effect: DispatchEffect): void {
    this.#expire();
    if (connection !== this.connection) return;
    const { run, token, epoch } = effect;
    const lease = new SimLease(effect, connection);
    if (this.#core.dispatched(lease, epoch, this.#nowMs) === 'return') {
      const { scheduler, info } = connection;
      this.#world.provokeWorker(this, 'returned');
      this.#world.send(connection, 'scheduler', 'data', () => scheduler.onReturned(info.sessionId, run, token));
    }
    this.#pump();
  }

  /** The attempt fails now, and the worker appends the report to the log itself. */
  failNow(token: number): void {
    const lease = this.#core.lease(token);
    if (lease?.phase !== LeasePhase.RUNNING) return;
    this.#finish(lease, Outcome.OUTCOME_FAILED);
    this.#producer.append(encode.report(lease.report!), BatchClass.WORKER, (offset) => {
      this.#core.acknowledged([token], offset);
    });
  }

  /** Stops in order: starts no more runs, and hands back the running ones. The caller must end the process. */
  handBack(): void {
    this.#core.stop();
    for (const lease of [...this.#core.held()]) this.#finish(lease, Outcome.OUTCOME_ABANDONED, { workerStops: true });
    this.#pump();
  }

  /** Opens a new connection, as if the old one had been reset. */
  reconnect(): void {
    if (this.connection !== undefined) this.connection.isCut = true;
    this.#connect();
  }

  get #nowMs(): number {
    return this.#world.events.nowMs;
  }

  /** Stops exclusive attempts whose session is no longer valid. */
  #expire(): void {
    for (const lease of [...this.#core.held()]) {
      if (!lease.isExclusive || lease.phase !== LeasePhase.RUNNING) continue;
      if (this.#nowMs > lease.connection.validUntilMs) this.#finish(lease, Outcome.OUTCOME_ABANDONED);
    }
  }

  #pump(): void {
    const now = this.#nowMs;
    if (this.connection?.isShut === true) this.#connect();
    for (let lease = this.#core.next(now); lease !== undefined; lease = this.#core.next(now)) this.#start(lease);
    const { connection } = this;
    for (const { run, token } of this.#core.takeBeginning(now)) {
      const { scheduler, info } = connection!;
      this.#world.send(connection!, 'scheduler', 'data', () => scheduler.onBegin(info.sessionId, run, token));
    }
    const reports = this.#core.takeReports(100).map(({ report }) => report!);
    if (connection === undefined || reports.length === 0) return;
    const { scheduler, info } = connection;
    this.#world.send(connection, 'scheduler', 'data', () => scheduler.onReports(info.sessionId, reports));
  }

  #start(lease: SimLease): void {
    const { events } = this.#world;
    const { connection } = this;
    const { number } = lease.dispatch;
    if (number !== 0 && connection !== undefined) {
      const { scheduler, info } = connection;
      connection.starts++;
      this.#world.send(connection, 'scheduler', 'data', () => scheduler.onStarted(info.sessionId, number));
    }
    const {
      isSuccess,
      ranMs,
      detaches,
      retryAfterMs = null,
      unfit = false,
    } = this.#world.started(lease.dispatch, this);
    events.at(lease.connection.validUntilMs + 1 - this.#nowMs, () => this.#expire(), this);
    const outcome = isSuccess ? Outcome.OUTCOME_SUCCEEDED : Outcome.OUTCOME_FAILED;
    events.at(
      ranMs,
      () => {
        this.#expire();
        this.#finish(lease, detaches ? Outcome.OUTCOME_DETACHED : outcome, { retryAfterMs, unfit });
        this.#pump();
      },
      this,
    );
  }

  #connect(): void {
    const scheduler = this.#world.owner();
    if (this.connection !== undefined) this.left(this.connection);
    this.connection = undefined;
    this.#core.closed();
    if (!scheduler.isUp) return;
    const info = {
      sessionId: this.#world.nextSession(),
      appId,
      workerId: this.id,
      incarnation: this.incarnation,
      processors: ['p'],
      capacity,
      slots,
      weight: 100,
      ...this.#world.sessionFields(this),
    };
    const connection: SimConnection = {
      worker: this,
      scheduler,
      workerIncarnation: this.incarnation,
      schedulerIncarnation: scheduler.incarnation,
      info,
      validUntilMs: -1,
      isCut: false,
      isShut: false,
      starts: 0,
      lastMs: new Map(),
    };
    this.connection = connection;
    this.#world.provokeWorker(this, 'connecting');
    const claim = { incarnation: this.incarnation, ...this.#core.opened(this.#nowMs) };
    this.#world.send(connection, 'scheduler', 'data', () => scheduler.onClaim(connection, claim));
    this.#ping(connection);
    this.#pump();
  }

  #ping(connection: SimConnection): void {
    const sentMs = this.#nowMs;
    this.#pingedMs = sentMs;
    const { scheduler, info } = connection;
    this.#world.send(connection, 'scheduler', 'heartbeat', () => {
      if (scheduler.onAttach(connection)) scheduler.onPing(info.sessionId, sentMs);
    });
  }

  #tick(): void {
    this.#expire();
    const { connection } = this;
    const now = this.#nowMs;
    if (connection === undefined || connection.isCut || this.#core.isSilent(now)) this.#connect();
    else if (now - this.#pingedMs >= pingMs) this.#ping(connection);
    this.#pump();
    this.#appendOverdueToLog(now);
    this.#world.events.at(tickMs, () => this.#tick(), this);
  }

  #finish(lease: SimLease, outcome: taskd.Outcome, more: taskd.IRunReport = {}): void {
    if (this.#core.finish(lease, this.#nowMs)) lease.report = { run: lease.run, token: lease.token, outcome, ...more };
  }

  /** Appends overdue reports to the log. While the owner is silent, also appends heartbeats. */
  #appendOverdueToLog(now: number): void {
    for (const lease of this.#core.takeOverdue(now, 100)) {
      const { token } = lease;
      this.#producer.append(encode.report(lease.report!), BatchClass.WORKER, (offset) => {
        this.#core.acknowledged([token], offset);
        this.#world.provokeWorker(this, 'acknowledged');
      });
    }
    const running = this.#core.takeLogHeartbeat(now);
    if (running !== undefined)
      this.#producer.append(encode.alive(this.id, this.incarnation, running), BatchClass.WORKER);
  }
}
