import type { Frame } from '../wire/frame.js';
import type { OutboundFrame } from '../wire/frame-writer.js';
import type { Channel } from './channel.js';

/**
 * Handlers from the socket up to and including the frame codec receive bytes. Later handlers receive frames. The bytes
 * and frames are valid only during `channelRead`.
 */
export type Inbound = Uint8Array | Frame;

/** `peerEnd`: the peer sent its FIN. */
export type UserEvent = 'peerEnd';

/**
 * How to close a channel.
 * - `end`: send the queued bytes, then our FIN.
 * - `leave`: send the queued bytes, but send our FIN only after the peer's FIN. This leaves the TIME_WAIT state on the
 *   peer's side.
 * - `reset`: drop the queued bytes and send RST.
 */
export type CloseMode = 'end' | 'leave' | 'reset';

/**
 * A handler in the chain of a channel, as in Netty. Events go from the socket to the last handler. `write`, `flush` and
 * `close` go in the other direction. By default, each method calls the same method of the neighbour. Subclasses
 * override the methods that they need.
 */
export abstract class Handler {
  /** The neighbour towards the application. All three fields are set when the channel is created. */
  next!: Handler;
  /** The neighbour towards the socket. */
  previous!: Handler;
  channel!: Channel;

  /** The channel can be used. A handler with a handshake forwards this event only once the handshake is done. */
  channelActive(): void {
    this.next.channelActive();
  }

  channelRead(message: Inbound): void {
    this.next.channelRead(message);
  }

  /** All frames of a received chunk were passed to `channelRead`. */
  channelReadComplete(): void {
    this.next.channelReadComplete();
  }

  userEvent(event: UserEvent): void {
    this.next.userEvent(event);
  }

  /** The send queue has exceeded its high water mark (false) or has fallen to its low water mark (true). */
  writabilityChanged(isWritable: boolean): void {
    this.next.writabilityChanged(isWritable);
  }

  /** A handler threw an error in `channelRead`. By default, the channel is closed. */
  exceptionCaught(error: Error): void {
    this.next.exceptionCaught(error);
  }

  /** The connection is closed. No other call follows. */
  channelInactive(error: Error | undefined): void {
    this.next.channelInactive(error);
  }

  /**
   * Called periodically. `wasPaused` is true if our own process was paused. We could not receive anything during the
   * pause, so that time must not count towards the peer's timeout.
   */
  tick(nowMs: number, wasPaused: boolean): void {
    this.next.tick(nowMs, wasPaused);
  }

  /** Encodes `frame` immediately. Its bytes are sent with the next flush. Throws if the frame exceeds a limit. */
  write(frame: OutboundFrame): void {
    this.previous.write(frame);
  }

  flush(): void {
    this.previous.flush();
  }

  close(mode: CloseMode, reason: string): void {
    this.previous.close(mode, reason);
  }
}
