import { ErrorCode, invalid, Retry, TaskdError } from '../../../base/errors.js';
import { nameLengthMax } from '../../../base/limits.js';
import { batchSizeMax, batchWaitMsMax } from '../../../model/batches.js';
import { paymentRequestsMax } from '../../../model/budget-rules.js';
import { tagsMax } from '../../../model/policy-rules.js';
import { libraryRulesOf } from '../../../model/releases.js';
import { replayRulesLibraries } from '../../../model/replay-rules.js';
import { formatRunId } from '../../../model/run-id.js';
import type { Peer, ServerCall, ServerStream } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { formatAddress } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import { authorOf } from '../audit/authors.js';
import { offeredSet } from '../core/owner/sessions/offered-set.js';
import { offeredTasks } from '../core/owner/sessions/offered-tasks.js';
import type { ShardCore } from '../core/shard-core.js';
import { type LastRead, SessionStream } from './session-stream.js';

/** Maximum number of leases per worker. */
const capacityMax = 4_096;
/** Maximum number of processors per worker. */
const processorsMax = 1_000;
const sessionsMax = 10_000;
/** The shard logs at most `stallsMax` warnings about workers' blocked event loops in each period of this length. */
const stallWindowMs = 10_000;
const stallsMax = 10;

/** What the service needs from the shard's driver. */
interface SessionServiceDeps {
  nextSessionId(): number;
  /** The error for a call on a connection without a session. */
  noSession(): TaskdError;
  notOwner(): TaskdError;
  /** Tells the driver that the core has new input to process. */
  changed(): void;
  /**
   * Triggers a check for new records in the log, which would show if another scheduler has taken over the shard. The
   * core answers a worker's ping or claim only after such a check.
   */
  checkLog(): void;
  append(records: readonly NewRecord[]): void;
}

/** The sessions of a shard's workers. Passes messages between workers and the core. */
export class SessionService {
  readonly lastRead: LastRead = { offset: 0, appendMs: 0 };
  readonly #runtime: Runtime;
  readonly #core: ShardCore;
  readonly #deps: SessionServiceDeps;
  readonly #byId = new Map<number, SessionStream>();
  readonly #byPeer = new Map<number, SessionStream>();
  readonly #byKey = new Map<number, SessionStream>();
  /** The newest session of each worker, by `SessionStream.worker`. */
  readonly #byWorker = new Map<string, SessionStream>();
  /** Sessions with messages to send at the end of this turn. */
  readonly #touched = new Set<SessionStream>();
  #stallsSinceMs: number = Number.NEGATIVE_INFINITY;
  #stallsLogged = 0;
  /** Number of reports received from workers. Used for metrics. */
  reportsTotal = 0;

  constructor(runtime: Runtime, core: ShardCore, host: SessionServiceDeps) {
    this.#runtime = runtime;
    this.#core = core;
    this.#deps = host;
  }

  get size(): number {
    return this.#byId.size;
  }

  find(sessionId: number): SessionStream | undefined {
    return this.#byId.get(sessionId);
  }

  /** Returns the session, and marks it for `flush` at the end of this turn. */
  touch(sessionId: number): SessionStream | undefined {
    const session = this.#byId.get(sessionId);
    if (session !== undefined) this.#touched.add(session);
    return session;
  }

  /**
   * Sends the buffered messages of the sessions marked by `touch`.
   *
   * Skips a session if it has only acknowledgements to send, and new leases for it are being written to the log. The
   * acknowledgements are sent later, together with the dispatches of those leases. Sending them now would take an extra
   * socket write, which would delay the dispatches.
   */
  flush(): void {
    for (const session of this.#touched) {
      if (!session.isUrgent && this.#core.views.isLeasing(session.id)) continue;
      this.#touched.delete(session);
      session.flush();
    }
  }

  /** Returns the address of a session's worker, or an empty string. */
  peerOf(sessionId: number): string {
    const session = this.#byId.get(sessionId);
    return session === undefined ? '' : formatAddress(session.peer.address);
  }

  /** Opens a worker's session. `extraShards` lists those of its app. Throws for a bad declaration. */
  attach(
    request: taskd.AttachRequest,
    stream: ServerStream<taskd.ISessionPush>,
    extraShards: () => readonly number[],
  ): void {
    if (this.#byId.size >= sessionsMax) {
      stream.end(
        new TaskdError(ErrorCode.QUOTA, `this shard already has ${sessionsMax} workers: use more apps`, {
          retry: Retry.AFTER,
          retryAfterMs: 10_000,
        }),
      );
      return;
    }
    const problem = attachProblem(request);
    if (problem !== undefined) {
      stream.end(new TaskdError(ErrorCode.INVALID, problem));
      return;
    }
    const tasks = offeredTasks(request, this.#core.tasks);
    // The key lets the worker's watchdog thread refer to this session (see `#sessionOf`). It has 48 random bits, which
    // are too many to guess and still fit in a safe integer.
    const key = 1 + Buffer.from(this.#runtime.random.bytes(6)).readUIntBE(0, 6);
    const session = new SessionStream(this.#deps.nextSessionId(), key, stream, this.lastRead, extraShards);
    const author = authorOf(stream.peer);
    const info = {
      sessionId: session.id,
      appId: request.appId,
      workerId: request.workerId,
      incarnation: request.incarnation,
      processors: [...request.processors],
      capacity: request.capacity,
      weight: request.weight,
      zone: request.zone,
      tags: [...request.tags],
      slots: request.slots,
      processorSlots: [...request.processorSlots],
      batches: request.batches.map(({ processor, size, waitMs }) => ({
        processor: processor!,
        size: size!,
        waitMs: waitMs!,
      })),
      tasks,
      jobSet: offeredSet(request, author),
      isStarting: !request.isReconnecting,
      author,
      takesSteps: request.takesSteps,
      takesMarks: request.takesMarks,
      libraryRules: libraryRulesOf(request.software ?? stream.peer.software ?? ''),
      anyProcessor: request.anyProcessor,
      adopter: request.adopter || undefined,
      generation: request.generation || undefined,
    };
    if (this.#core.isLocked(info)) {
      stream.end(new TaskdError(ErrorCode.CONFLICT, `another process stands in for the worker ${request.workerId}`));
      return;
    }
    if (!this.#core.attach(info)) {
      stream.end(this.#deps.notOwner());
      return;
    }
    const previous = this.#byPeer.get(stream.peer.id);
    if (previous !== undefined)
      this.end(previous, new TaskdError(ErrorCode.SUPERSEDED, 'the worker has attached again'));
    this.#byId.set(session.id, session);
    this.#byPeer.set(stream.peer.id, session);
    this.#byKey.set(key, session);
    session.worker = `${request.appId}/${request.workerId}`;
    session.appId = request.appId;
    session.processors = request.processors;
    session.incarnation = request.incarnation;
    session.libraryRules = info.libraryRules;
    this.#warnOfSameId(session, request.workerId);
    this.#byWorker.set(session.worker, session);
    stream.onClose(() => {
      if (!this.#remove(session)) return;
      session.closed();
      this.#core.detach(session.id, !stream.peer.isSentAway);
      this.#deps.changed();
    });
    this.#deps.changed();
  }

  #warnOfSameId(session: SessionStream, workerId: string): void {
    const other = this.#byWorker.get(session.worker);
    if (other === undefined || other.incarnation === session.incarnation || other.isDraining) return;
    this.#runtime.logger.warn(
      { worker: workerId, peer: this.peerOf(session.id), otherPeer: this.peerOf(other.id) },
      'two connected workers have the same id, so only one of them gets runs at a time: if both are alive, change --worker-id or workerId',
    );
  }

  ping(request: taskd.SessionPingRequest, call: ServerCall<taskd.ISessionPingResponse>): void {
    const session = this.#sessionOf(call.peer, request.sessionKey);
    const { workerId, sentMonotonicMs } = request;
    const nowMs = this.#runtime.clock.monotonicMs();
    if (session !== undefined) {
      if (request.hasHeld) this.#core.held(session.id);
      if (!session.awaitPong(sentMonotonicMs, call)) return;
      if (call.peer === session.peer) session.compareClocks(sentMonotonicMs, nowMs);
      this.#core.ping(session.id, sentMonotonicMs, nowMs, request.isFull, request.isDeadlocked, request.isSerial);
      this.#deps.checkLog();
    } else if (workerId !== '' && this.#core.workerAlive(request, nowMs)) {
      call.reply({ epoch: this.#core.epoch, sentMonotonicMs });
    } else call.fail(this.#deps.noSession());
  }

  claim(request: taskd.ClaimRequest, call: ServerCall<taskd.IClaimResponse>): void {
    const session = this.#byPeer.get(call.peer.id);
    if (session === undefined) {
      call.fail(this.#deps.noSession());
      return;
    }
    session.awaitClaim(call);
    const claim = {
      incarnation: request.incarnation,
      running: [...request.running],
      unreported: [...request.unreported],
      inherited: [...request.inherited],
      unstarted: [...request.unstarted],
      acknowledgedOffset: request.acknowledgedOffset ?? undefined,
    };
    this.#core.claim(session.id, claim, this.#runtime.clock.monotonicMs());
    this.#deps.checkLog();
    this.#deps.changed();
  }

  on(peer: Peer): SessionStream | undefined {
    return this.#byPeer.get(peer.id);
  }

  /** Like `on`, but throws if the connection has no session. */
  of(peer: Peer): SessionStream {
    const session = this.#byPeer.get(peer.id);
    if (session === undefined) throw this.#deps.noSession();
    return session;
  }

  report(request: taskd.Reports, peer: Peer): void {
    const session = this.#byPeer.get(peer.id);
    if (session === undefined) return;
    this.reportsTotal += request.reports.length;
    this.#deps.append(this.#core.report(session.id, request.reports as taskd.RunReport[]));
    this.#deps.changed();
  }

  returned(request: taskd.ReturnedLeases, peer: Peer): void {
    const session = this.#byPeer.get(peer.id);
    if (session === undefined) return;
    this.#core.returned(session.id, request.runs, request.tokens);
    this.#deps.changed();
  }

  /** See `ShardCore.requireLibrary`. */
  requireTypes(session: SessionStream, run: number): void {
    this.#core.requireLibrary(session.id, run, replayRulesLibraries);
    this.#deps.changed();
  }

  started(request: taskd.StartedLeases, peer: Peer): void {
    const session = this.#byPeer.get(peer.id);
    if (session === undefined) return;
    if (this.#core.started(session.id, request.numbers)) this.#deps.changed();
  }

  begin(request: taskd.BeginLeases, peer: Peer): void {
    const session = this.#byPeer.get(peer.id);
    if (session === undefined) return;
    this.#core.begin(session.id, request.runs, request.tokens, request.notes);
    this.#deps.changed();
  }

  prepared(session: SessionStream | undefined, answers: readonly taskd.PreparationAnswer[]): void {
    if (session === undefined) return;
    this.#core.prepared(session.id, answers);
    this.#deps.changed();
  }

  answerPreparations({ answers }: taskd.PreparationAnswers, peer: Peer): void {
    this.prepared(this.#byPeer.get(peer.id), answers as taskd.PreparationAnswer[]);
  }

  pay(request: taskd.PaymentRequests, peer: Peer): void {
    const session = this.#byPeer.get(peer.id);
    if (session === undefined) return;
    if (request.requests.length > paymentRequestsMax) {
      this.end(session, invalid(`a message has more than ${paymentRequestsMax} requests for payments: send several`));
    } else this.#core.pay(session.id, request);
    this.#deps.changed();
  }

  /** Handles the message that a worker's watchdog thread sends when the worker's event loop is blocked. */
  stalled(report: taskd.StalledWorker): void {
    const { shard, sessionKey } = report;
    const session = this.#byKey.get(sessionKey);
    if (session === undefined) return;
    const offset = this.#core.stalled(session.id, report);
    this.#deps.changed();
    const worker = session.peer.clientId;
    const nowMs = this.#runtime.clock.monotonicMs();
    if (nowMs - this.#stallsSinceMs >= stallWindowMs) {
      this.#stallsSinceMs = nowMs;
      this.#stallsLogged = 0;
    }
    if (this.#stallsLogged++ >= stallsMax) return;
    const message =
      'a processor blocks the event loop of its worker, so no other runs start: run the processor in a thread';
    this.#runtime.logger.warn({ worker, run: offset === undefined ? undefined : formatRunId(shard, offset) }, message);
  }

  draining(peer: Peer): void {
    const session = this.#byPeer.get(peer.id);
    if (session === undefined) return;
    session.isDraining = true;
    this.#core.draining(session.id);
    this.#deps.changed();
  }

  endAll(reason: TaskdError): void {
    for (const session of [...this.#byId.values()]) this.end(session, reason);
  }

  /** Ends the session. The worker then looks up the shard's owner again. */
  end(session: SessionStream, reason: TaskdError): void {
    if (!this.#remove(session)) return;
    session.end(reason);
    this.#core.detach(session.id);
  }

  /**
   * Returns the session with this key. If `key` is absent, returns the session of `peer`.
   *
   * While a worker's event loop is blocked, its watchdog thread pings over a separate connection and identifies the
   * session by key. The worker's main connection is silent during that time. `vouch()` postpones the main connection's
   * heartbeat timeout, so that it stays open.
   */
  #sessionOf(peer: Peer, key: number | null | undefined): SessionStream | undefined {
    if (key == null) return this.#byPeer.get(peer.id);
    const session = this.#byKey.get(key);
    session?.peer.vouch();
    return session;
  }

  #remove(session: SessionStream): boolean {
    if (!this.#byId.delete(session.id)) return false;
    this.#byKey.delete(session.key);
    if (this.#byWorker.get(session.worker) === session) this.#byWorker.delete(session.worker);
    if (this.#byPeer.get(session.peer.id) === session) this.#byPeer.delete(session.peer.id);
    return true;
  }
}

/** Returns what is wrong with a worker's request to attach, or undefined if it is valid. */
function attachProblem(request: taskd.AttachRequest): string | undefined {
  const { workerId, processors, capacity } = request;
  if (workerId === '' || Buffer.byteLength(workerId) > nameLengthMax) {
    return `the worker id has ${Buffer.byteLength(workerId)} bytes; 1 to ${nameLengthMax} are allowed`;
  }
  // Such a worker could start a run with one attempt twice, or execute a run without its arguments.
  if (!request.announces || !request.readsArtifacts) {
    return 'a worker must announce its starts and read artifacts: update its library, or follow docs/internals/protocol.md';
  }
  // Its runs would silently get the default attempts and timeout.
  if (request.defaults.length > 0 && request.tasks.length === 0) {
    return 'a worker must declare its settings as "tasks", not as "defaults": update its library to 0.5.0 or later';
  }
  if (request.adopter !== 0 && request.incarnation !== 0) return 'an adopter must have the incarnation 0';
  if (capacity < 1 || capacity > capacityMax) return `the capacity is ${capacity}; 1 to ${capacityMax} are allowed`;
  if (processors.length > processorsMax) {
    return `there are ${processors.length} processors; at most ${processorsMax} are allowed`;
  }
  const isWrong = ({ processor, size, waitMs }: taskd.ProcessorBatch.$Properties): boolean =>
    !processors.includes(processor!) || size! < 1 || size! > batchSizeMax || waitMs! > batchWaitMsMax;
  if (request.batches.length > processors.length || request.batches.some(isWrong)) {
    return `a batch needs a listed processor, a size from 1 to ${batchSizeMax}, and a wait of at most ${batchWaitMsMax} ms`;
  }
  const long = processors.find((name) => Buffer.byteLength(name) > nameLengthMax);
  if (long !== undefined) return `a processor's name has more than ${nameLengthMax} bytes`;
  if (request.tags.length > tagsMax) return `there are ${request.tags.length} tags; at most ${tagsMax} are allowed`;
  const isLong = [request.zone, ...request.tags].some((name) => Buffer.byteLength(name) > nameLengthMax);
  return isLong ? `the zone or a tag has more than ${nameLengthMax} bytes` : undefined;
}
