import type * as net from 'node:net';
import { TLSSocket } from 'node:tls';
import { FileRegion, type Piece, releasePieces } from '../file-region.js';
import { type Address, type Connection, type ConnectionEvents, NetError } from '../net.js';
import { countMoved } from './garbage-limit.js';
import { toNetError } from './node-net-error.js';
import { setImmediate, setTimeout } from './real-timers.js';
import type { RegionSender } from './region-sender.js';
import { SocketQueue } from './socket-queue.js';

/**
 * If a write totals at most this many bytes, its chunks are concatenated first. This is cheaper than a vectored write
 * of many small chunks.
 */
const joinBytesMax = 16 * 1024;

/**
 * How long a TLS server delays its FIN, so that the client's FIN comes first. The side that sends FIN first keeps the
 * connection in TIME_WAIT, and that should be the client. A closing client sends close_notify, and its FIN a moment
 * later. Node.js emits `end` as soon as close_notify arrives, so without the delay, the server would send its FIN
 * first.
 */
const tlsEndMs = 100;

/** Callback for received data. `chunk` is valid only during the call. Return false to stop reading the socket. */
export type Receive = (chunk: Uint8Array) => boolean;

/**
 * A connection over a Node.js socket.
 *
 * By default, the connection listens for `data` events. A socket that reads into a shared buffer (`onread`) doesn't
 * emit them. For such a socket, pass `receiveInto` to the constructor. `start` calls `receiveInto` once, with a
 * `Receive` callback. The code that reads the socket must pass all data to that callback.
 */
export class NodeConnection implements Connection {
  readonly local: Address;
  readonly remote: Address;
  readonly isEncrypted: boolean;
  /** True for the server's end of the connection. */
  isAccepted = false;
  readonly #socket: net.Socket;
  readonly #sender: RegionSender;
  /** Created when the first file region is written. */
  #queue: SocketQueue | undefined;
  #hasEnded = false;
  readonly #receiveInto: ((receive: Receive) => void) | undefined;
  #events: ConnectionEvents | undefined;
  #error: Error | undefined;
  #isClosed = false;
  #isPaused = false;
  /** Events held back until `resume`. This is needed because Node.js may read one more buffer after `pause`. */
  #held: (() => void)[] = [];
  #releasePlanned = false;

  constructor(socket: net.Socket, sender: RegionSender, receiveInto?: (receive: Receive) => void) {
    this.#socket = socket;
    this.#sender = sender;
    this.#receiveInto = receiveInto;
    this.isEncrypted = socket instanceof TLSSocket;
    this.local = { host: socket.localAddress ?? '', port: socket.localPort ?? 0 };
    this.remote = { host: socket.remoteAddress ?? '', port: socket.remotePort ?? 0 };
    socket.on('error', (error) => {
      this.#error ??= toNetError(`connection with ${this.remote.host}:${this.remote.port}`, error);
    });
    socket.on('close', this.#ended);
  }

  get queuedBytes(): number {
    return this.#socket.writableLength + (this.#queue?.bytes ?? 0);
  }

  get queuedFileBytes(): number {
    return this.#queue?.regionBytes ?? 0;
  }

  start(events: ConnectionEvents): void {
    this.#events = events;
    if (this.#isClosed) {
      setImmediate(() => events.closed(this.#error));
      return;
    }
    if (this.#receiveInto !== undefined) this.#receiveInto(this.#receive);
    else this.#socket.on('data', this.#receive);
    this.#socket.on('end', () => this.#deliverOrHold(() => events.end()));
    this.#socket.resume();
  }

  write(pieces: readonly Piece[]): void {
    if (this.#hasEnded || !this.#socket.writable) releasePieces(pieces);
    else if (this.#queue?.isEmpty !== false && !hasRegion(pieces)) this.#writeBytes(pieces as readonly Uint8Array[]);
    else {
      this.#queue ??= new SocketQueue(this.#socket, this.#sender, this.#drained, this.#regionFailed);
      this.#queue.add(pieces);
    }
  }

  #writeBytes(chunks: readonly Uint8Array[]): void {
    const socket = this.#socket;
    if (chunks.length === 0) return;
    let bytes = 0;
    for (const chunk of chunks) bytes += chunk.length;
    countMoved(bytes);
    if (chunks.length === 1) {
      socket.write(chunks[0]!, this.#written);
      return;
    }
    if (bytes <= joinBytesMax) {
      socket.write(Buffer.concat(chunks, bytes), this.#written);
      return;
    }
    socket.cork();
    const last = chunks.length - 1;
    for (let i = 0; i < last; i++) socket.write(chunks[i]!);
    socket.write(chunks[last]!, this.#written);
    socket.uncork();
  }

  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    if (this.isAccepted && this.isEncrypted) setTimeout(() => this.#sendEnd(), tlsEndMs);
    else this.#sendEnd();
  }

  #sendEnd(): void {
    if (this.#isClosed) return;
    if (this.#queue !== undefined) this.#queue.end();
    else if (this.#socket.writable) this.#socket.end();
  }

  reset(): void {
    this.#held = [];
    this.#queue?.die();
    this.#destroy();
  }

  pause(): void {
    this.#isPaused = true;
    this.#socket.pause();
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#held.length === 0) this.#socket.resume();
    else if (!this.#releasePlanned) {
      this.#releasePlanned = true;
      setImmediate(this.#release);
    }
  }

  readonly #receive = (chunk: Uint8Array): boolean => {
    countMoved(chunk.length);
    if (this.#isPaused || this.#held.length > 0) {
      const copy = chunk.slice();
      this.#held.push(() => this.#events!.data(copy));
    } else this.#events!.data(chunk);
    return !this.#isPaused;
  };

  #deliverOrHold(what: () => void): void {
    if (this.#isPaused || this.#held.length > 0) this.#held.push(what);
    else what();
  }

  readonly #release = (): void => {
    this.#releasePlanned = false;
    while (!this.#isPaused) {
      const next = this.#held.shift();
      if (next === undefined) {
        this.#socket.resume();
        return;
      }
      next();
    }
  };

  readonly #ended = (): void => {
    this.#isClosed = true;
    this.#queue?.die();
    const events = this.#events;
    if (events === undefined) return;
    if (this.#error !== undefined) this.#held = []; // The connection was broken: drop undelivered events.
    if (this.#held.length > 0) this.#held.push(() => events.closed(undefined));
    else events.closed(this.#error);
  };

  readonly #written = (error: Error | null | undefined): void => {
    if (error || this.#isClosed) return;
    this.#queue?.socketDrained();
    this.#drained();
  };

  readonly #drained = (): void => {
    if (!this.#isClosed) this.#events?.drained();
  };

  readonly #regionFailed = (error: Error): void => {
    this.#error ??= error;
    const fields = { peer: this.remote, error: error.message };
    // A client disconnect is routine, so log it at debug level. An unreadable file is logged as an error.
    if (error instanceof NetError) this.#sender.logger.debug(fields, 'a connection was cut');
    else this.#sender.logger.error(fields, 'a connection was cut');
    this.#destroy();
  };

  #destroy(): void {
    const { destroyed, writableEnded, writableLength, writableFinished } = this.#socket;
    if (destroyed) return;
    // Don't reset while FIN is being sent: the reset would fail with EINVAL, and the socket would stay open forever.
    const isEnding = writableEnded && writableLength === 0 && !writableFinished;
    // Node.js can't send RST for a TLS socket. Resetting the TCP socket below it can crash the process.
    if (this.isEncrypted || isEnding) this.#socket.destroy();
    else this.#socket.resetAndDestroy();
  }
}

function hasRegion(pieces: readonly Piece[]): boolean {
  for (const piece of pieces) if (piece instanceof FileRegion) return true;
  return false;
}
