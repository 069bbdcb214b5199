import type { Piece } from '../../runtime/file-region.js';
import type { Address } from '../../runtime/net.js';
import type { Encoded } from '../wire/frame-writer.js';
import type { Method } from '../wire/methods.js';
import type { Principal } from './access.js';

/** A connected client, as the server's handlers see it. */
export interface Peer {
  /** Never reused within a process. */
  readonly id: number;
  readonly address: Address;
  /** The id that the client sent in its hello, the first request on a connection. */
  readonly clientId: string;
  readonly kind: string;
  /** See `Hello.software`. */
  readonly software?: string | undefined;
  /** See `Hello.replay_rules`. */
  readonly replayRules?: number | undefined;
  /** The holder of the client's token. Undefined on a server without access control, where everything is allowed. */
  readonly principal?: Principal | undefined;
  /**
   * True once this server has asked the peer to leave (GOAWAY) or has aborted the connection. If the connection then
   * closes, the server caused that, and it is no sign that the peer has died.
   */
  readonly isSentAway: boolean;
  /** Bytes waiting to be sent to this peer. */
  readonly queuedBytes: number;
  /**
   * Calls back once when the connection closes. If the connection is already closed, calls back in a later turn of the
   * event loop.
   */
  onClose(callback: () => void): void;
  /** Calls back each time bytes arrive from this peer. A new callback replaces the previous one. */
  onActivity(callback: () => void): void;
  /**
   * Restarts this connection's idle timeout. Call this if another connection shows that the peer's process is alive.
   */
  vouch(): void;
  /** Closes the connection with a RST and logs the reason. For peers that violate the protocol. */
  abort(reason: string): void;
}

/** A call being served. The first `reply` or `fail` ends the call, and further ones are ignored. */
export interface ServerCall<A> {
  readonly peer: Peer;
  /** The bytes after the request's Protobuf message: a view of the receive buffer, valid until the handler returns. */
  readonly payload: Uint8Array;
  /** Milliseconds until the caller's deadline; may be negative. */
  remainingMs(): number;
  /** True if the caller has cancelled the call or its connection has closed. */
  readonly isCancelled: boolean;
  onCancel(callback: () => void): void;
  /** Answers the call. The file regions in `payload` are always released, even if the answer is discarded. */
  reply(message: A, payload?: readonly Piece[]): void;
  /**
   * Fails the call. A `TaskdError` is sent unchanged. Any other error is logged with an id, and the client gets an
   * INTERNAL error with the same id.
   */
  fail(error: unknown): void;
}

/** Replies to `call` with the value of `answer`, or fails the call with its error. */
export function replyWith<A>(call: ServerCall<A>, answer: A | Promise<A>): void {
  Promise.resolve(answer).then(
    (message) => call.reply(message),
    (error: unknown) => call.fail(error),
  );
}

/** Like `replyWith`, for an answer that the async function `work` makes. */
export function replyAfter<A>(call: ServerCall<A>, work: () => Promise<A>): void {
  replyWith(call, work());
}

/** A stream being served. */
export interface ServerStream<A> {
  readonly peer: Peer;
  /** Number of messages that the server may still push. */
  readonly credit: number;
  readonly isOpen: boolean;
  /**
   * Sends a message. Returns false if the message was not sent, because the credit is 0, the send queue is full or the
   * stream has ended.
   */
  push(message: A | Encoded, payload?: readonly Uint8Array[]): boolean;
  /** Sends the pushed messages now, instead of at the end of the event-loop turn. */
  flush(): void;
  /** Calls back when pushing is possible again after `push` returned false. */
  onWritable(callback: () => void): void;
  /** Calls back once when the client cancels or its connection closes. */
  onClose(callback: () => void): void;
  end(error?: unknown): void;
}

/**
 * Components register their handlers here. If a handler throws, the call fails.
 *
 * Payloads are views of the receive buffer, and so are the byte fields of the messages that `onSend` handlers get. That
 * buffer is reused. To keep such bytes, copy them before the handler returns.
 */
export interface ServiceRegistry {
  onCall<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, handler: (request: Q, call: ServerCall<AIn>) => void): void;
  onStream<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    handler: (request: Q, stream: ServerStream<AIn>) => void,
  ): void;
  onSend<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    handler: (request: Q, peer: Peer, payload: Uint8Array) => void,
  ): void;
}
