import type { Method } from '../wire/methods.js';

/**
 * Receives the payload of an answer in parts, so that a large payload is never held in memory as a whole. `begin` and
 * `part` must not throw. `begin` is called at most once, before the first `part`. After the last part, the RPC's
 * promise resolves with an empty payload. If that promise rejects, no more parts follow.
 */
export interface PayloadSink<A> {
  /** `payloadBytes` is the total size of all parts. */
  begin(message: A, payloadBytes: number): void;
  /** The next bytes: a view of the receive buffer, valid until `part` returns. */
  part(bytes: Uint8Array): void;
}

export interface CallOptions<A = never> {
  /** Maximum time from this call to its answer, including the wait in a queue. Default: the method's own deadline. */
  readonly deadlineMs?: number;
  /** Bytes sent after the request's Protobuf message. Don't change them before the call has ended. */
  readonly payload?: readonly Uint8Array[];
  readonly sink?: PayloadSink<A>;
  /** An abort rejects the call with the signal's reason, and tells the server to stop. It must not be aborted yet. */
  readonly signal?: AbortSignal;
}

export interface Answer<A> {
  readonly message: A;
  /** A view of the receive buffer. Use or copy it before your next `await`, because the buffer is reused. */
  readonly payload: Uint8Array;
}

/** Receives the messages that the server pushes on a stream. */
export interface StreamEvents<A> {
  /** `message` and `payload` may be views of the receive buffer: copy what must outlive this callback. */
  push(message: A, payload: Uint8Array): void;
  /** The stream ended. `error` is undefined if the server ended it normally. Called once, but not after `cancel`. */
  end(error: Error | undefined): void;
}

export interface ClientStream {
  /** Lets the server send `pushes` more messages on this stream. */
  credit(pushes: number): void;
  /** Tells the server to stop. `end` is not called afterwards. */
  cancel(): void;
}

/**
 * Calls the methods of one server. All errors are `TaskdError`s. Besides the server's own errors, there are:
 * - NOT_SENT: the call was not sent. It is safe to retry.
 * - CONNECTION_LOST: the call was sent, but its outcome is unknown. Retry it only if the method is idempotent.
 * - DEADLINE: no answer arrived in time. The outcome is unknown.
 * - DRAINING: the server is shutting down. A queued call was not sent; an open stream has ended.
 * - BUSY: too many calls are already queued. This one was not sent.
 */
export interface Caller {
  call<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, options?: CallOptions<A>): Promise<Answer<A>>;
  /** Sends a one-way message, which gets no answer. Without a connection, the message is silently dropped. */
  send<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, payload?: readonly Uint8Array[]): void;
  /**
   * Opens a stream on which the server may initially push `credit` messages. If opening fails, `events.end` receives
   * the error.
   */
  open<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    credit: number,
    events: StreamEvents<A>,
  ): ClientStream;
}

/**
 * A connection that is not shared with other callers. Use it if the server keeps state that ends with the connection,
 * such as a session.
 */
export interface OwnConnection extends Caller {
  /** From the server's answer to the hello. */
  readonly server?: { readonly roles: readonly string[] };
  /** True if calls can be made: the connection is neither closed nor draining. */
  readonly isOpen: boolean;
  /**
   * Calls back once when the connection closes, with the error that caused it. If it is closed already, calls back
   * immediately.
   */
  onClose(callback: (error: Error | undefined) => void): void;
  /** Calls back once when the server sends GOAWAY, which announces that the server is shutting down. */
  onDrain(callback: () => void): void;
  /** Sends all queued frames now. Without this call, they are sent at the end of the event-loop turn. */
  flush(): void;
  /** Closes the connection. Calls waiting for an answer fail with CONNECTION_LOST. */
  close(): void;
}
