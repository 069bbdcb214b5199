/**
 * The server's end of a connection: routes each request to its handler and sends the answer.
 *
 * States: serving → (draining →) leaving → closed.
 * - draining: we have sent GOAWAY. Running calls continue, and new calls are refused with DRAINING.
 * - leaving: the peer has sent its FIN, so no more requests follow. Its streams are closed. We send our FIN after the
 *   last answer.
 */
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { drainMs, inFlightCallsMax, unreadAnswerBytesMax } from '../../base/limits.js';
import type { Clock } from '../../runtime/clock.js';
import { type Piece, releasePieces } from '../../runtime/file-region.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { Handler, type Inbound, type UserEvent } from '../transport/channel.js';
import { TokenBucket } from '../transport/token-bucket.js';
import { Flag, type Frame, Kind, slotOf } from '../wire/frame.js';
import { OutboundFrame } from '../wire/frame-writer.js';
import { taskd } from '../wire/generated/messages.js';
import type { Codec, Method } from '../wire/methods.js';
import type { Principal } from './access.js';
import type { AuditLog, Subject } from './audit.js';
import { toErrorInfo } from './error-info.js';
import type { PeerConnection } from './peer-connection.js';
import type { Route, Routes } from './routes.js';
import type { Peer, ServerCall, ServerStream } from './service.js';
import type { RpcStats } from './stats.js';

/**
 * Maximum number of running handlers per peer. This is higher than `inFlightCallsMax`, because a handler may keep
 * running after its call was cancelled.
 */
const runningMax = 2 * inFlightCallsMax;
/** Size of the token bucket for cancelled calls. A peer that empties the bucket is disconnected. */
const cancelBurst = 20_000;
const cancelsPerSecond = 2_000;
/**
 * A CREDIT frame allows us to push more messages on a stream. A peer may send one such frame for each message that we
 * have pushed, plus this many. If it sends more, it is disconnected.
 */
const spareCredits = 1_000;
/** Size of the token bucket for invalid requests. A peer that empties the bucket is disconnected. */
const faultBurst = 200;
const faultsPerSecond = 7;
/** Reading the clock is slow, so it is read only once per this many requests, and once for each new chunk of input. */
const requestsPerClockRead = 32;
const busyRetryMs = 100;
const creditMax = 0x7fff_ffff;
const tooMuchUnread =
  `more than ${unreadAnswerBytesMax} bytes of answers are queued for this peer ` +
  '(unreadAnswerBytesMax): read them first';

export class Dispatcher extends Handler {
  readonly peer: PeerConnection;
  readonly clock: Clock;
  readonly #runtime: Runtime;
  readonly #routes: Routes;
  readonly #stats: RpcStats;
  /** Undefined unless this server checks tokens. */
  readonly #audit: AuditLog | undefined;
  readonly #out = new OutboundFrame();
  /** The open calls and streams, indexed by the slot number in their correlation id (see `slotOf`). */
  readonly #slots: (InboundCall | InboundStream | undefined)[] = [];
  readonly #streams = new Set<InboundStream>();
  readonly #cancels = new TokenBucket(cancelBurst, cancelsPerSecond);
  readonly #faults = new TokenBucket(faultBurst, faultsPerSecond);
  #state: 'serving' | 'draining' | 'leaving' | 'closed' = 'serving';
  #running = 0;
  /** CREDIT frames that the peer may still send. */
  #credits = spareCredits;
  /** Bytes of the answers that were written since the send queue became full. Answers with a payload don't count. */
  #unreadBytes = 0;
  #leaveByMs = Number.POSITIVE_INFINITY;
  /** When the current chunk of received bytes arrived. */
  #arrivedMs = 0;
  /** The latest reading of the clock. */
  #nowMs = 0;
  /** Requests until the clock is read again. */
  #looksLeft = 0;
  #isNewChunk = true;

  constructor(
    runtime: Runtime,
    peer: PeerConnection,
    routes: Routes,
    stats: RpcStats,
    audit: AuditLog | undefined = undefined,
  ) {
    super();
    this.#audit = audit;
    this.#runtime = runtime;
    this.clock = runtime.clock;
    this.peer = peer;
    this.#routes = routes;
    this.#stats = stats;
  }

  /** Calls whose handler has not answered yet, including cancelled ones. */
  get running(): number {
    return this.#running;
  }

  get isWritable(): boolean {
    return this.channel.isWritable && this.channel.isActive;
  }

  override channelRead(message: Inbound): void {
    const frame = message as Frame;
    switch (frame.kind) {
      case Kind.REQ:
        this.#request(frame);
        return;
      case Kind.ONEWAY:
        this.#oneway(frame);
        return;
      case Kind.CANCEL:
        this.#cancel(frame);
        return;
      case Kind.CREDIT:
        this.#credit(frame);
        return;
      default:
        throw new TaskdError(ErrorCode.MALFORMED, `a client may not send a frame of kind ${frame.kind}`);
    }
  }

  override channelReadComplete(): void {
    this.#looksLeft = 0;
    if (!this.channel.hasRest) this.#isNewChunk = true;
    this.peer.active();
  }

  override userEvent(event: UserEvent): void {
    if (event !== 'peerEnd') return;
    this.#state = 'leaving';
    this.#leaveByMs = Math.min(this.#leaveByMs, this.clock.monotonicMs() + drainMs);
    this.#closeStreams();
    this.#endIfDone();
  }

  /** Stops reading requests while our send queue is full, which happens when the peer doesn't read our answers. */
  override writabilityChanged(isWritable: boolean): void {
    if (!isWritable) {
      this.channel.stopReading();
      return;
    }
    this.#unreadBytes = 0;
    this.channel.resumeReading();
    for (const stream of [...this.#streams]) stream.wake();
  }

  override exceptionCaught(error: Error): void {
    if (!(error instanceof TaskdError)) {
      this.#runtime.logger.error(
        { peer: this.peer.address, stack: error.stack },
        'a connection failed because of a bug in taskd',
      );
    }
    this.channel.close('reset', error.message);
  }

  override channelInactive(_error: Error | undefined): void {
    this.#state = 'closed';
    this.#closeStreams();
    const slots = this.#slots.splice(0);
    for (const entry of slots) if (entry instanceof InboundCall) entry.cancel();
  }

  override tick(nowMs: number, wasPaused: boolean): void {
    const ended = this.peer.principal?.endedBy(this.clock.wallMs());
    if (nowMs >= this.#leaveByMs) this.channel.close('reset', 'the peer did not close the connection in time');
    else if (ended !== undefined) this.channel.close('reset', ended);
    else this.next.tick(nowMs, wasPaused);
  }

  /** Asks the peer to disconnect within `leaveWithinMs`, and closes the connection if it does not. */
  goAway(reason: string, leaveWithinMs: number): void {
    if (this.#state !== 'serving') return;
    this.#state = 'draining';
    this.peer.isAskedToLeave = true;
    this.#leaveByMs = this.clock.monotonicMs() + leaveWithinMs;
    this.#write(Kind.GOAWAY, 0, 0, taskd.GoAway, { reason, leaveWithinMs });
  }

  /** Tells the peer to connect to `server` in advance. */
  standby(server: Address): void {
    if (this.#state !== 'serving') return;
    this.#out.flags = Flag.IGNORABLE;
    this.#write(Kind.STANDBY, 0, 0, taskd.Standby, { server });
    this.#out.flags = 0;
  }

  answer(call: InboundCall, message: unknown, payload: readonly Piece[] | undefined): void {
    if (call.subject !== undefined) this.#audit?.done(this.peer, call.method, call.subject, undefined);
    if (this.#finish(call) && this.channel.isActive) {
      try {
        this.#writeAnswer(call, message, payload);
      } catch (error) {
        releasePieces(payload);
        this.#error(call.method, call.correlation, error);
      }
    } else releasePieces(payload);
    this.#endIfDone();
  }

  answerError(call: InboundCall, error: unknown): void {
    if (isTaskdError(error, ErrorCode.FORBIDDEN)) this.#audit?.refused(this.peer, call.method, error);
    else if (call.subject !== undefined) this.#audit?.done(this.peer, call.method, call.subject, error);
    if (this.#finish(call)) this.#error(call.method, call.correlation, error);
    this.#endIfDone();
  }

  push(stream: InboundStream, message: unknown, payload: readonly Uint8Array[] | undefined): void {
    this.#write(Kind.PUSH, stream.method.id, stream.correlation, stream.method.answer, message, payload);
    this.#stats.pushes++;
    this.#credits++;
  }

  endStream(stream: InboundStream, error: unknown): void {
    this.#forget(stream);
    if (isTaskdError(error, ErrorCode.FORBIDDEN)) this.#audit?.refused(this.peer, stream.method, error);
    if (error === undefined) {
      this.#write(Kind.END, stream.method.id, stream.correlation);
      return;
    }
    const info = toErrorInfo(error, this.#runtime, stream.method.name);
    this.#write(Kind.END, stream.method.id, stream.correlation, taskd.ErrorInfo, info);
  }

  #request(frame: Frame): void {
    const route = this.#routes.find(frame.method);
    const { correlation } = frame;
    if (route === undefined || route.onSend !== undefined) {
      this.#fault(frame, ErrorCode.UNKNOWN_METHOD, `method 0x${frame.method.toString(16)} is not served here`);
      return;
    }
    if (this.#state !== 'serving') {
      const text = `${route.method.name}: this server is shutting down; ask another node`;
      this.#error(route.method, correlation, new TaskdError(ErrorCode.DRAINING, text, { retry: Retry.OTHER }));
      return;
    }
    const refusal = this.peer.principal && this.#refusal(this.peer.principal, route.method, frame);
    if (refusal !== undefined) {
      this.#error(route.method, correlation, refusal);
      return;
    }
    const slot = slotOf(correlation);
    if (slot >= inFlightCallsMax || this.#running >= runningMax) {
      this.#stats.refused++;
      this.#busy(route.method, correlation, `at most ${inFlightCallsMax} calls may be in flight on one connection`);
      return;
    }
    let request: { deadlineMs?: number; credit?: number };
    try {
      request = frame.decode(route.method.request) as { deadlineMs?: number; credit?: number };
    } catch (error) {
      this.#fault(frame, ErrorCode.MALFORMED, `${route.method.name}: ${(error as Error).message}`);
      return;
    }
    const before = this.#slots[slot];
    // A correlation id contains a slot number, which the client uses for one call at a time. If the slot is still
    // occupied, the client has abandoned the previous call. Treat that as a CANCEL.
    if (before !== undefined) {
      this.#countCancel();
      this.#giveUp(before);
    }
    if (route.onStream !== undefined) this.#openStream(route, correlation, request);
    else this.#serve(route, frame, request);
  }

  #refusal(principal: Principal, method: Method, frame: Frame): TaskdError | undefined {
    const read = (): unknown => frame.decode(method.request);
    const refusal = principal.refusal(method, read);
    if (refusal !== undefined) this.#audit?.refused(this.peer, method, refusal, read);
    return refusal;
  }

  #serve(route: Route, frame: Frame, request: { deadlineMs?: number }): void {
    const { method } = route;
    if (this.#looksLeft === 0) {
      this.#nowMs = this.clock.monotonicMs();
      this.#looksLeft = requestsPerClockRead;
      if (this.#isNewChunk) this.#arrivedMs = this.#nowMs;
      this.#isNewChunk = false;
    }
    this.#looksLeft--;
    const dueMs = this.#arrivedMs + (request.deadlineMs || method.deadlineMs);
    if (dueMs <= this.#nowMs) {
      // Drop the request. Its deadline passed while earlier requests in this chunk were being handled.
      this.#stats.expired++;
      return;
    }
    const call = new InboundCall(this, method, frame.correlation, frame.payload, dueMs);
    call.subject = this.#audit?.subject(method, request);
    this.#stats.calls++;
    this.peer.requests++;
    this.#running++;
    this.#slots[slotOf(frame.correlation)] = call;
    try {
      route.onCall!(request, call);
    } catch (error) {
      call.fail(error);
    }
  }

  #openStream(route: Route, correlation: number, request: { credit?: number }): void {
    const stream = new InboundStream(this, route.method, correlation, request.credit ?? 0);
    this.#stats.streams++;
    this.peer.requests++;
    this.#slots[slotOf(correlation)] = stream;
    this.#streams.add(stream);
    try {
      route.onStream!(request, stream);
    } catch (error) {
      stream.end(error);
    }
  }

  #oneway(frame: Frame): void {
    const route = this.#routes.find(frame.method);
    if (route?.onSend === undefined) {
      this.#takeFault(`one-way method 0x${frame.method.toString(16)} is not served here`);
      return;
    }
    const refusal = this.peer.principal && this.#refusal(this.peer.principal, route.method, frame);
    if (refusal !== undefined) {
      this.#takeFault(refusal.message);
      return;
    }
    let request: unknown;
    try {
      request = frame.decode(route.method.request);
    } catch (error) {
      this.#takeFault(`${route.method.name}: ${(error as Error).message}`);
      return;
    }
    this.#stats.oneways++;
    this.peer.requests++;
    try {
      route.onSend(request, this.peer, frame.payload);
    } catch (error) {
      this.#runtime.logger.error({ method: route.method.name, stack: (error as Error).stack }, 'a handler failed');
    }
  }

  #cancel(frame: Frame): void {
    this.#countCancel();
    const entry = this.#slots[slotOf(frame.correlation)];
    if (entry?.correlation === frame.correlation) this.#giveUp(entry);
  }

  #countCancel(): void {
    if (this.#cancels.take(this.clock.monotonicMs())) return;
    const text =
      `more than ${cancelBurst} cancelled calls in a short time, ` +
      `or more than ${cancelsPerSecond} per second over a longer period`;
    throw new TaskdError(ErrorCode.QUOTA, text);
  }

  #giveUp(entry: InboundCall | InboundStream): void {
    this.#slots[slotOf(entry.correlation)] = undefined;
    if (entry instanceof InboundCall) {
      this.#stats.cancelled++;
      entry.cancel();
    } else {
      this.#streams.delete(entry);
      entry.close();
    }
  }

  #credit(frame: Frame): void {
    if (--this.#credits < 0) {
      const text = `too many CREDIT frames (the limit is one per push, plus ${spareCredits}): grant several pushes per frame`;
      throw new TaskdError(ErrorCode.QUOTA, text);
    }
    const entry = this.#slots[slotOf(frame.correlation)];
    if (!(entry instanceof InboundStream) || entry.correlation !== frame.correlation) return;
    entry.grant(frame.decode(taskd.Credit).pushes);
  }

  /** Called when the handler has ended `call`. Returns true if the caller is still waiting for the answer. */
  #finish(call: InboundCall): boolean {
    this.#running--;
    const slot = slotOf(call.correlation);
    if (this.#slots[slot] === call) this.#slots[slot] = undefined;
    return !call.isCancelled && this.#state !== 'closed';
  }

  #forget(stream: InboundStream): void {
    const slot = slotOf(stream.correlation);
    if (this.#slots[slot] === stream) this.#slots[slot] = undefined;
    this.#streams.delete(stream);
  }

  #closeStreams(): void {
    for (const stream of [...this.#streams]) {
      this.#forget(stream);
      stream.close();
    }
  }

  #endIfDone(): void {
    if (this.#state === 'leaving' && this.#running === 0) this.channel.close('end', 'the client left');
  }

  #busy(method: Method, correlation: number, why: string): void {
    const options = { retry: Retry.AFTER, retryAfterMs: busyRetryMs };
    this.#error(method, correlation, new TaskdError(ErrorCode.BUSY, `${method.name}: ${why}`, options));
  }

  /** Answers an invalid request with an error. A peer that sends too many of them is disconnected. */
  #fault(frame: Frame, code: ErrorCode, text: string): void {
    this.#takeFault(text);
    const info = toErrorInfo(new TaskdError(code, text), this.#runtime, '');
    this.#stats.errors++;
    this.#write(Kind.ERR, frame.method, frame.correlation, taskd.ErrorInfo, info);
  }

  #takeFault(text: string): void {
    this.#runtime.logger.debug({ peer: this.peer.address, clientId: this.peer.clientId }, text);
    if (this.#faults.take(this.clock.monotonicMs())) return;
    throw new TaskdError(ErrorCode.QUOTA, `more than ${faultBurst} invalid requests; the last: ${text}`);
  }

  #error(method: Method, correlation: number, error: unknown): void {
    this.#stats.errors++;
    const info = toErrorInfo(error, this.#runtime, method.name);
    this.#write(Kind.ERR, method.id, correlation, taskd.ErrorInfo, info);
  }

  /**
   * Writes an answer. Limits the bytes that are queued for a peer that doesn't read its answers. The limit doesn't
   * apply to answers with a payload: only fetches have one, and fetches have their own limits.
   */
  #writeAnswer(call: InboundCall, message: unknown, payload: readonly Piece[] | undefined): void {
    const { method, correlation } = call;
    if (this.channel.isWritable || payload !== undefined) {
      this.#write(Kind.RES, method.id, correlation, method.answer, message, payload);
      return;
    }
    // If too many answers are queued, replace this one with BUSY, so that the caller repeats the call later. The
    // handler has already run, so repeating the call is safe only if the method is idempotent. Other methods always get
    // their real answer.
    if (this.#unreadBytes > unreadAnswerBytesMax && method.idempotent) {
      this.#busy(method, correlation, tooMuchUnread);
      return;
    }
    const before = this.channel.writtenBytes;
    this.#write(Kind.RES, method.id, correlation, method.answer, message);
    this.#unreadBytes += this.channel.writtenBytes - before;
  }

  #write(
    kind: Kind,
    method: number,
    correlation: number,
    codec?: Codec<unknown, never>,
    message?: unknown,
    payload?: readonly Piece[],
  ): void {
    const out = this.#out;
    out.kind = kind;
    out.method = method;
    out.correlation = correlation;
    out.codec = codec as Codec<unknown> | undefined;
    out.message = message;
    out.payload = payload;
    this.previous.write(out);
    out.message = undefined;
    out.payload = undefined;
  }
}

/**
 * The server's end of a call.
 *
 * States: running → answered, or running → cancelled → answered. `reply` and `fail` answer the call. A cancelled call
 * still counts towards the concurrency limit until its handler answers it. Otherwise a peer could evade that limit by
 * cancelling calls.
 */
class InboundCall implements ServerCall<unknown> {
  readonly peer: Peer;
  readonly method: Method;
  readonly correlation: number;
  readonly payload: Uint8Array;
  /** The request fields to write to the audit log. Set only for administrative calls. */
  subject: Subject | undefined;
  readonly #dispatcher: Dispatcher;
  /** The call's deadline, on the monotonic clock. */
  readonly #dueMs: number;
  #isAnswered = false;
  #isCancelled = false;
  #onCancel: (() => void) | undefined;

  constructor(dispatcher: Dispatcher, method: Method, correlation: number, payload: Uint8Array, dueMs: number) {
    this.#dispatcher = dispatcher;
    this.peer = dispatcher.peer;
    this.method = method;
    this.correlation = correlation;
    this.payload = payload;
    this.#dueMs = dueMs;
  }

  get isCancelled(): boolean {
    return this.#isCancelled;
  }

  remainingMs(): number {
    return this.#dueMs - this.#dispatcher.clock.monotonicMs();
  }

  onCancel(callback: () => void): void {
    if (this.#isCancelled) callback();
    else this.#onCancel = callback;
  }

  reply(message: unknown, payload?: readonly Piece[]): void {
    if (this.#isAnswered) {
      releasePieces(payload);
      return;
    }
    this.#isAnswered = true;
    this.#dispatcher.answer(this, message, payload);
  }

  fail(error: unknown): void {
    if (this.#isAnswered) return;
    this.#isAnswered = true;
    this.#dispatcher.answerError(this, error);
  }

  /** Called when the caller cancelled or disconnected. */
  cancel(): void {
    if (this.#isAnswered || this.#isCancelled) return;
    this.#isCancelled = true;
    this.#onCancel?.();
  }
}

/**
 * The server's end of a stream. Each pushed message uses one unit of credit, which the client grants.
 *
 * States: open → ended | closed.
 * - ended: the handler ended the stream, and END was sent.
 * - closed: the client sent CANCEL or disconnected.
 */
class InboundStream implements ServerStream<unknown> {
  readonly peer: Peer;
  readonly method: Method;
  readonly correlation: number;
  readonly #dispatcher: Dispatcher;
  #credit: number;
  #isOpen = true;
  /**
   * True if a `push` was refused because there was no credit or the connection wasn't writable. Once pushing is
   * possible again, `wake` clears this flag and calls the `onWritable` callback.
   */
  #isBlocked = false;
  #onWritable: (() => void) | undefined;
  #onClose: (() => void) | undefined;

  constructor(dispatcher: Dispatcher, method: Method, correlation: number, credit: number) {
    this.#dispatcher = dispatcher;
    this.peer = dispatcher.peer;
    this.method = method;
    this.correlation = correlation;
    this.#credit = credit;
  }

  get credit(): number {
    return this.#credit;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  push(message: unknown, payload?: readonly Uint8Array[]): boolean {
    if (!this.#isOpen) return false;
    if (this.#credit === 0 || !this.#dispatcher.isWritable) {
      this.#isBlocked = true;
      return false;
    }
    this.#dispatcher.push(this, message, payload);
    this.#credit--;
    return true;
  }

  flush(): void {
    this.#dispatcher.channel.flush();
  }

  onWritable(callback: () => void): void {
    this.#onWritable = callback;
  }

  onClose(callback: () => void): void {
    if (this.#isOpen) this.#onClose = callback;
    else callback();
  }

  end(error?: unknown): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#dispatcher.endStream(this, error);
  }

  /** Called when the client grants credit for `pushes` more messages. */
  grant(pushes: number): void {
    this.#credit = Math.min(creditMax, this.#credit + pushes);
    this.wake();
  }

  /** Calls the `onWritable` callback if a `push` was refused and would now succeed. */
  wake(): void {
    if (!this.#isBlocked || !this.#isOpen || this.#credit === 0 || !this.#dispatcher.isWritable) return;
    this.#isBlocked = false;
    this.#onWritable?.();
  }

  /** Called when the client cancelled or disconnected. */
  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#onClose?.();
  }
}
