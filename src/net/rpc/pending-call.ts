import { onAbort } from '../../base/abortable.js';
import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import { queuedCallsMax } from '../../base/limits.js';
import type { Method } from '../wire/methods.js';
import type { Answer, PayloadSink, StreamEvents } from './caller.js';

type Resolve = (answer: Answer<unknown>) => void;
type Reject = (error: Error) => void;

let lastResolve: Resolve | undefined;
let lastReject: Reject | undefined;
/**
 * The promise executor of all calls. It stores its arguments in `lastResolve` and `lastReject`, where the constructor
 * of `PendingCall` picks them up. A closure per call would cost more than the promise itself.
 */
function keep(resolve: Resolve, reject: Reject): void {
  lastResolve = resolve;
  lastReject = reject;
}

/** A client's call or stream that has not ended. */
export class PendingCall {
  readonly method: Method;
  /** Undefined after the call was sent. */
  request: unknown;
  payload: readonly Uint8Array[] | undefined;
  /** The call's deadline, on the monotonic clock. Infinity for a stream. */
  readonly dueMs: number;
  readonly promise: Promise<Answer<unknown>> | undefined;
  readonly events: StreamEvents<unknown> | undefined;
  /**
   * A stream's initial credit: the number of messages that the server may push. The credit can still grow while the
   * request is queued.
   */
  credit: number;
  /** The correlation id. 0 until the call is sent. */
  correlation = 0;
  isDone = false;
  readonly sink: PayloadSink<unknown> | undefined;
  readonly #resolve: Resolve | undefined;
  readonly #reject: Reject | undefined;

  constructor(
    method: Method,
    request: unknown,
    payload: readonly Uint8Array[] | undefined,
    dueMs: number,
    events: StreamEvents<unknown> | undefined,
    credit: number,
    sink?: PayloadSink<unknown>,
  ) {
    this.method = method;
    this.request = request;
    this.payload = payload;
    this.dueMs = dueMs;
    this.events = events;
    this.credit = credit;
    this.sink = sink;
    if (events === undefined) {
      this.promise = new Promise<Answer<unknown>>(keep);
      this.#resolve = lastResolve;
      this.#reject = lastReject;
    } else {
      this.promise = undefined;
      this.#resolve = undefined;
      this.#reject = undefined;
    }
  }

  answer(answer: Answer<unknown>): void {
    this.isDone = true;
    this.#resolve?.(answer);
  }

  /** Rejects this call when `signal` is aborted. `cancel` must first withdraw the call from its connection. */
  abortBy(signal: AbortSignal, cancel: () => void): void {
    const forget = onAbort(signal, () => {
      cancel();
      this.isDone = true;
      this.#reject!(signal.reason as Error);
    });
    this.promise!.then(forget, forget);
  }

  /** Called when the server has ended the stream without an error. */
  end(): void {
    if (this.isDone) return;
    this.isDone = true;
    this.events?.end(undefined);
  }

  fail(error: TaskdError): void {
    if (this.isDone) return;
    this.isDone = true;
    if (this.#reject !== undefined) this.#reject(error);
    else this.events?.end(error);
  }
}

/** A FIFO queue of calls waiting to be sent. If the queue is full, a new call fails with BUSY. */
export class CallQueue {
  #calls: (PendingCall | undefined)[] = [];
  #head = 0;
  #earliestDueMs = Number.POSITIVE_INFINITY;

  /** Number of queued calls, including cancelled ones that were not removed yet. */
  get size(): number {
    return this.#calls.length - this.#head;
  }

  /**
   * A lower bound for the deadlines of the queued calls, or Infinity if the queue is empty. It is only a bound, because
   * it can be the deadline of a call that has already left the queue.
   */
  get earliestDueMs(): number {
    return this.#earliestDueMs;
  }

  push(call: PendingCall): void {
    if (this.size >= queuedCallsMax) {
      call.fail(
        new TaskdError(
          ErrorCode.BUSY,
          `${queuedCallsMax} calls are already waiting on this connection; wait for some answers before sending more`,
          {
            retry: Retry.AFTER,
            retryAfterMs: 100,
          },
        ),
      );
      return;
    }
    this.#calls.push(call);
    if (call.dueMs < this.#earliestDueMs) this.#earliestDueMs = call.dueMs;
  }

  /** Removes and returns the next call that was not cancelled. */
  shift(): PendingCall | undefined {
    while (this.#head < this.#calls.length) {
      const call = this.#calls[this.#head]!;
      this.#calls[this.#head++] = undefined;
      if (this.#head === this.#calls.length) {
        this.#calls.length = 0;
        this.#head = 0;
        this.#earliestDueMs = Number.POSITIVE_INFINITY;
      } else if (this.#head >= 1_024 && this.#head * 2 >= this.#calls.length) {
        this.#calls = this.#calls.slice(this.#head);
        this.#head = 0;
      }
      if (!call.isDone) return call;
    }
    return undefined;
  }

  /**
   * Removes and fails the calls whose deadline has passed. `errorOf` creates each call's error, which should say why
   * the call could not be sent.
   */
  expire(nowMs: number, errorOf: (call: PendingCall) => TaskdError): void {
    if (nowMs < this.#earliestDueMs) return;
    const kept: PendingCall[] = [];
    const expired: PendingCall[] = [];
    let earliestMs = Number.POSITIVE_INFINITY;
    for (let i = this.#head; i < this.#calls.length; i++) {
      const call = this.#calls[i]!;
      if (call.isDone) continue;
      if (call.dueMs <= nowMs) expired.push(call);
      else {
        kept.push(call);
        if (call.dueMs < earliestMs) earliestMs = call.dueMs;
      }
    }
    this.#calls = kept;
    this.#head = 0;
    this.#earliestDueMs = earliestMs;
    for (const call of expired) call.fail(errorOf(call));
  }

  /** Removes and returns all calls that were not cancelled. */
  takeAll(): PendingCall[] {
    const all: PendingCall[] = [];
    for (let call = this.shift(); call !== undefined; call = this.shift()) all.push(call);
    return all;
  }
}
