import type { Logger } from '../../base/logger.js';
import { type MemoryLimited, poolBytes } from '../../base/pool-sizes.js';
import type { RegionStats } from '../file-region.js';
import type { KernelCalls } from './kernel-calls.js';

/**
 * Maximum number of bytes that `sendfile` sends in one turn of the event loop, over all sockets. Sending that many
 * takes about half a millisecond.
 */
const turnBytesMax = 1024 * 1024;
/** Minimum number of bytes allotted to a socket in one turn. */
const shareBytesMin = 64 * 1024;
/**
 * Maximum number of concurrent file reads, over all sockets. It keeps some of Node's thread pool free for other work.
 */
const readsMax = 6;
const bufferBytes = 256 * 1024;
const smallBufferBytes = 8 * 1024;
/** Buffers kept for reuse. */
const spareMax = 8;

/** A socket with file regions (byte ranges of files) to send. */
export interface RegionSource {
  /** Sends at most `bytesMax` bytes with `sendfile`. Returns the number of bytes sent. */
  send(bytesMax: number): number;
  /**
   * Called when it is this source's turn to read from its file. The source must call `readDone` when the read has
   * ended.
   */
  read(): void;
  /**
   * Called one event-loop turn after the source was passed to `RegionSender.noteDrained`. The source then calls its own
   * `drained` callback, to report that queued bytes were sent.
   */
  tellDrained(): void;
}

/**
 * Schedules the sockets that send file regions. They share a `sendfile` budget per event-loop turn, and a limited
 * number of threads and buffers for file reads. Also counts the bytes that were sent.
 */
export class RegionSender implements RegionStats {
  readonly logger: Logger;
  zeroCopyBytes = 0;
  copiedBytes = 0;
  coldReads = 0;
  queued = 0;
  #kernel: KernelCalls | undefined;
  #ready: RegionSource[] = [];
  readonly #drained = new Set<RegionSource>();
  /** Sources that wait for permission to read from their file, in order of arrival. */
  readonly #waitingToRead = new Set<RegionSource>();
  #isStartingReads = false;
  #reads = 0;
  #buffered = 0;
  readonly #spare: Buffer[] = [];
  #left = turnBytesMax;
  #isTurnPlanned = false;
  #isSending = false;

  /** Memory limit for the buffers that copy file data to sockets. Once it is reached, sockets get small buffers. */
  readonly #bufferedMax: number;

  constructor(logger: Logger, server: MemoryLimited = {}) {
    this.#bufferedMax = poolBytes(server, 'unread') / 8;
    this.logger = logger;
  }

  /** Undefined if `sendfile` is not used. Regions are then read into memory and written to the socket. */
  get kernel(): KernelCalls | undefined {
    return this.#kernel;
  }

  /** Uses `sendfile` from now on. */
  useKernel(kernel: KernelCalls): void {
    this.#kernel = kernel;
  }

  /** Stops using `sendfile`. Call this when a file or socket doesn't support it. */
  unsupported(): void {
    if (this.#kernel === undefined) return;
    this.#kernel = undefined;
    this.logger.warn({}, 'sendfile is not supported here; files are now read into memory and written to the sockets');
  }

  /**
   * Calls `source.send` immediately if no other source is waiting and this turn has budget left. Otherwise queues the
   * source for a later turn.
   */
  ready(source: RegionSource): void {
    this.#planTurn();
    if (this.#isSending || this.#ready.length > 0 || this.#left < shareBytesMin) this.#ready.push(source);
    else this.#send(source, this.#left);
  }

  /** Calls `source.tellDrained` in the next turn. */
  noteDrained(source: RegionSource): void {
    this.#drained.add(source);
    this.#planTurn();
  }

  /** Calls `source.read`, now or when other reads have ended. */
  wantRead(source: RegionSource): void {
    this.#waitingToRead.add(source);
    this.#startReads();
  }

  readDone(): void {
    this.#reads--;
    this.#startReads();
  }

  /** Call this when the source has nothing more to send. */
  forget(source: RegionSource): void {
    this.#waitingToRead.delete(source);
    this.#drained.delete(source);
  }

  /**
   * Starts queued reads, up to `readsMax`. `#isStartingReads` guards against re-entry, because `source.read` may call
   * `readDone` synchronously.
   */
  #startReads(): void {
    if (this.#isStartingReads) return;
    this.#isStartingReads = true;
    for (const source of this.#waitingToRead) {
      if (this.#reads === readsMax) break;
      this.#waitingToRead.delete(source);
      this.#reads++;
      source.read();
    }
    this.#isStartingReads = false;
  }

  /** Returns a buffer that may be smaller than `wanted` bytes, and is not zeroed. Release it with `giveBack`. */
  takeBuffer(wanted: number): Buffer {
    const isSmall = wanted <= smallBufferBytes || this.#buffered + bufferBytes > this.#bufferedMax;
    const length = isSmall ? smallBufferBytes : bufferBytes;
    this.#buffered += length;
    return (isSmall ? undefined : this.#spare.pop()) ?? Buffer.allocUnsafeSlow(length);
  }

  /** Releases a buffer from `takeBuffer`. */
  giveBack(buffer: Buffer): void {
    this.#buffered -= buffer.length;
    if (buffer.length === bufferBytes && this.#spare.length < spareMax) this.#spare.push(buffer);
  }

  #planTurn(): void {
    if (this.#isTurnPlanned) return;
    this.#isTurnPlanned = true;
    setImmediate(this.#turn);
  }

  readonly #turn = (): void => {
    this.#isTurnPlanned = false;
    this.#left = turnBytesMax;
    const drained = [...this.#drained];
    this.#drained.clear();
    for (const source of drained) source.tellDrained();
    const ready = this.#ready;
    this.#ready = [];
    const share = Math.max(shareBytesMin, Math.floor(turnBytesMax / Math.max(1, ready.length)));
    let at = 0;
    while (at < ready.length && this.#left >= shareBytesMin) this.#send(ready[at++]!, Math.min(share, this.#left));
    // Sources that have not sent in this turn come first in the next one.
    if (at < ready.length) this.#ready = ready.slice(at).concat(this.#ready);
    if (this.#ready.length > 0) this.#planTurn();
  };

  /** Lets the source send. If it calls `ready` from within its `send`, it is queued for a later turn. */
  #send(source: RegionSource, bytesMax: number): void {
    this.#isSending = true;
    this.#left -= source.send(bytesMax);
    this.#isSending = false;
  }
}
