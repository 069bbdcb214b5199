/**
 * Lets a process call its own server without a connection. Only the transport differs: the same handler gets the same
 * request, and so makes the same checks. The caller gets the same answers and errors, and has the same deadline.
 */
import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import type { Timer } from '../../runtime/clock.js';
import { bytesOf, type Piece, releasePieces } from '../../runtime/file-region.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { Codec, Method } from '../wire/methods.js';
import type { Answer, Caller, CallOptions } from './caller.js';
import type { ClientIdentity } from './connection.js';
import { fromErrorInfo, toErrorInfo } from './error-info.js';
import type { Routes } from './routes.js';
import type { Peer, ServerCall } from './service.js';

const noBytes = new Uint8Array(0);

export class OwnServer {
  readonly #runtime: Runtime;
  readonly #routes: Routes;
  readonly #methods: ReadonlySet<number>;
  readonly #peer: Peer;

  /**
   * `methods` are the calls that need no connection. They must be safe to repeat, and their handlers must not depend on
   * a connection. They are served without a token, and ignore `CallOptions.signal`.
   */
  constructor(
    runtime: Runtime,
    routes: Routes,
    { clientId, kind, replayRules }: ClientIdentity,
    address: Address,
    methods: readonly Pick<Method, 'id'>[],
  ) {
    this.#runtime = runtime;
    this.#routes = routes;
    this.#methods = new Set(methods.map(({ id }) => id));
    const ignore = (): void => {};
    // The ids of connected peers begin at 1.
    this.#peer = {
      ...{ id: 0, address, clientId, kind, replayRules, isOpen: true, isSentAway: false, queuedBytes: 0 },
      ...{ onClose: ignore, onActivity: ignore, vouch: ignore, abort: ignore },
    };
  }

  /** Returns a caller that uses `network`, a connection to this server, only for the other methods. */
  caller(network: Caller): Caller {
    return {
      call: (method, request, options = {}) =>
        this.#methods.has(method.id)
          ? this.#call(method, request, options, () => network.call(method, request, options))
          : network.call(method, request, options),
      send: (method, request, payload) => network.send(method, request, payload),
      open: (method, request, credit, events) => network.open(method, request, credit, events),
    };
  }

  #call<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    options: CallOptions<A>,
    repeat: () => Promise<Answer<A>>,
  ): Promise<Answer<A>> {
    return new Promise((resolve, reject) => {
      const call = new OwnCall(this.#runtime, this.#peer, method, options, { resolve, reject, repeat });
      try {
        this.#routes.find(method.id)!.onCall!(received(method.request, request), call as ServerCall<unknown>);
      } catch (error) {
        call.fail(error);
      }
    });
  }
}

interface Outcomes<A> {
  resolve(answer: Answer<A> | Promise<Answer<A>>): void;
  reject(error: TaskdError): void;
  /** Makes the call again, on a connection. */
  repeat(): Promise<Answer<A>>;
}

/**
 * The caller learns the outcome at the end of the event-loop turn. So its code never runs inside the handler, and it
 * gets answers and errors in the order in which they were given.
 */
class OwnCall<A, AIn> implements ServerCall<AIn> {
  readonly peer: Peer;
  readonly payload: Uint8Array;
  isCancelled = false;
  readonly #runtime: Runtime;
  readonly #method: Pick<Method<unknown, A, unknown, AIn>, 'name' | 'answer'>;
  readonly #sink: CallOptions<A>['sink'];
  readonly #outcomes: Outcomes<A>;
  readonly #dueMs: number;
  readonly #deadline: Timer;
  #isOver = false;
  #onCancel: (() => void) | undefined;

  constructor(
    runtime: Runtime,
    peer: Peer,
    method: Pick<Method<unknown, A, unknown, AIn>, 'name' | 'answer' | 'deadlineMs'>,
    { payload = [], deadlineMs = method.deadlineMs, sink }: CallOptions<A>,
    outcomes: Outcomes<A>,
  ) {
    this.#runtime = runtime;
    this.peer = peer;
    // A copy, because the handler may write to it.
    this.payload = payload.length === 0 ? noBytes : Buffer.concat(payload);
    this.#method = method;
    this.#sink = sink;
    this.#outcomes = outcomes;
    this.#dueMs = runtime.clock.monotonicMs() + deadlineMs;
    this.#deadline = runtime.clock.timer(deadlineMs, () => this.#expire());
  }

  remainingMs(): number {
    return this.#dueMs - this.#runtime.clock.monotonicMs();
  }

  onCancel(callback: () => void): void {
    if (this.isCancelled) callback();
    else this.#onCancel = callback;
  }

  reply(message: AIn, payload: readonly Piece[] = []): void {
    if (this.#isOver || !payload.every((piece) => piece instanceof Uint8Array)) {
      releasePieces(payload);
      // Only a connection can send regions of files.
      this.#end(() => this.#outcomes.resolve(this.#outcomes.repeat()));
    } else {
      const answer = received(this.#method.answer, message);
      this.#end(() => this.#deliver(answer, payload));
    }
  }

  fail(error: unknown): void {
    this.#end(() => this.#outcomes.reject(fromErrorInfo(toErrorInfo(error, this.#runtime, this.#method.name))));
  }

  #deliver(message: A, parts: readonly Uint8Array[]): void {
    const sink = this.#sink;
    if (sink !== undefined) {
      sink.begin(message, bytesOf(parts));
      // A sink learns from its last part that the answer is complete, even if that part is empty.
      for (const part of parts.length === 0 ? [noBytes] : parts) sink.part(part);
    }
    const payload = sink !== undefined || parts.length === 0 ? noBytes : Buffer.concat(parts);
    this.#outcomes.resolve({ message, payload });
  }

  #expire(): void {
    const text = `${this.#method.name}: no answer in time; the call may have been executed`;
    this.fail(new TaskdError(ErrorCode.DEADLINE, text, { retry: Retry.OTHER }));
    this.isCancelled = true;
    this.#onCancel?.();
  }

  /** Only the first outcome counts. */
  #end(tellCaller: () => void): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#deadline.cancel();
    this.#runtime.clock.defer(tellCaller);
  }
}

/** Returns the message as the other end of a connection would see it, with the defaults of the absent fields. */
function received<T, In>(codec: Codec<T, In>, message: In): T {
  return codec.decode(codec.encode(message).finish());
}
