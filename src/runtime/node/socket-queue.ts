/**
 * Sends *pieces* on a socket, in the order in which they were added. A piece is either a byte array or a *region*,
 * which is a byte range of a file. In each turn of the event loop, `sendfile` sends only a limited number of bytes, and
 * each socket gets a *share* of them (see `RegionSender`).
 *
 * ```
 * idle ── first piece is bytes ──► written to the socket; continue with the next piece
 *  │
 *  ├── region, socket still has queued bytes ──► writing ── all written ──► idle
 *  │
 *  ├── region, sendfile in use ──► sending: one share per turn of the event loop
 *  │         ├── pages in memory ──► sent ──► idle
 *  │         ├── pages in memory, TLS ──► writing: copied without the thread pool ──► idle
 *  │         ├── socket full ──► writing: a few bytes by an ordinary write ──► idle
 *  │         └── pages not in memory ──► reading
 *  │
 *  ├── region, sendfile not in use ──► reading (thread pool) ──► writing ──► idle
 *  │
 *  └── no piece left ──► idle; sends FIN if `end` was called
 *
 * any state ── socket closed, file too short or read error ──► dead: all regions released
 * ```
 *
 * `FileRegion.release` is called once the region's last byte has been sent by `sendfile` or copied into memory. If the
 * socket closes while the region's file is being read, the region is released only after that read has ended.
 */
import type * as net from 'node:net';
import { TLSSocket } from 'node:tls';
import { bytesOf, FileRegion, type Piece, releasePieces } from '../file-region.js';
import { NetError } from '../net.js';
import { NodeFileHandle } from './node-files.js';
import type { RegionSender, RegionSource } from './region-sender.js';

/**
 * Size of the ordinary write used when the socket is full. Unlike `sendfile`, an ordinary write calls back when the
 * socket has room again.
 */
const bounceBytes = 4 * 1024;

/** A socket type that exposes the file descriptor in Node's internal `_handle`. */
type SocketWithHandle = net.Socket & { readonly _handle?: { readonly fd?: number } | null };

export class SocketQueue implements RegionSource {
  readonly #socket: SocketWithHandle;
  readonly #sender: RegionSender;
  readonly #drained: () => void;
  readonly #failed: (error: Error) => void;
  #pieces: Piece[] = [];
  /** If the first piece is a region, the number of its bytes sent so far. */
  #sent = 0;
  #bytes = 0;
  #regionBytes = 0;
  #state: 'idle' | 'writing' | 'sending' | 'reading' | 'dead' = 'idle';
  #isPumping = false;
  #mustEnd = false;
  /** The region that is being read. */
  #beingRead: FileRegion | undefined;

  /**
   * `drained` is called asynchronously, each time that some bytes have been sent. `failed` is called when a region
   * can't be sent. The error passed to `failed` is a `NetError` if the peer has disconnected.
   */
  constructor(socket: net.Socket, sender: RegionSender, drained: () => void, failed: (error: Error) => void) {
    this.#socket = socket;
    this.#sender = sender;
    this.#drained = drained;
    this.#failed = failed;
  }

  get isEmpty(): boolean {
    return this.#pieces.length === 0;
  }

  /** Number of queued bytes, not counting those that were already written to the socket. */
  get bytes(): number {
    return this.#bytes;
  }

  /** How many of the queued bytes are in file regions. These bytes take no memory. */
  get regionBytes(): number {
    return this.#regionBytes;
  }

  add(pieces: readonly Piece[]): void {
    if (this.#state === 'dead') {
      releasePieces(pieces);
      return;
    }
    for (const piece of pieces) {
      this.#pieces.push(piece);
      if (!(piece instanceof FileRegion)) continue;
      this.#sender.queued++;
      this.#regionBytes += piece.length;
    }
    this.#bytes += bytesOf(pieces);
    this.#pump();
  }

  /** Sends FIN after everything queued. */
  end(): void {
    this.#mustEnd = true;
    this.#pump();
  }

  /** Drops everything queued. Call this when the socket has closed. */
  die(): void {
    if (this.#state === 'dead') return;
    this.#state = 'dead';
    this.#sender.forget(this);
    const pieces = this.#pieces;
    this.#pieces = [];
    this.#bytes = 0;
    this.#regionBytes = 0;
    for (const piece of pieces) {
      if (!(piece instanceof FileRegion)) continue;
      this.#sender.queued--;
      if (piece !== this.#beingRead) piece.release();
    }
  }

  tellDrained(): void {
    if (this.#state !== 'dead') this.#drained();
  }

  #pump(): void {
    if (this.#isPumping) return;
    this.#isPumping = true;
    while (this.#state === 'idle') {
      const first = this.#pieces[0];
      if (first === undefined) {
        if (this.#mustEnd && this.#socket.writable) this.#socket.end();
        break;
      }
      if (!(first instanceof FileRegion)) this.#writeBytes();
      else if (this.#socket.writableLength > 0) this.#state = 'writing';
      else if (this.#sender.kernel === undefined || !(first.file instanceof NodeFileHandle)) this.#startRead();
      else {
        this.#state = 'sending';
        this.#sender.ready(this);
      }
    }
    this.#isPumping = false;
  }

  /** Writes the in-memory pieces at the head of the queue, stopping at the first file region. */
  #writeBytes(): void {
    const pieces = this.#pieces;
    let count = 1;
    while (count < pieces.length && !(pieces[count] instanceof FileRegion)) count++;
    const chunks = pieces.splice(0, count) as Uint8Array[];
    this.#bytes -= bytesOf(chunks);
    const socket = this.#socket;
    socket.cork();
    for (const chunk of chunks) socket.write(chunk, this.#written);
    socket.uncork();
  }

  readonly #written = (error: Error | null | undefined): void => {
    if (error || this.#state === 'dead') return;
    this.#drained();
    this.socketDrained();
  };

  /** Call this when the socket has sent some of the bytes that were written to it. */
  socketDrained(): void {
    if (this.#state !== 'writing' || this.#socket.writableLength > 0) return;
    this.#state = 'idle';
    this.#pump();
  }

  send(bytesMax: number): number {
    const region = this.#pieces[0];
    if (this.#state !== 'sending' || !(region instanceof FileRegion)) return 0;
    const kernel = this.#sender.kernel;
    const file = region.file as NodeFileHandle;
    const socketFd = this.#socket._handle?.fd;
    if (socketFd === undefined || socketFd < 0 || this.#socket.destroyed) return 0; // `die` will be called.
    const position = region.position + this.#sent;
    const wanted = Math.min(bytesMax, region.length - this.#sent);
    const resident = kernel === undefined ? 0 : kernel.residentBytes(file.fd, position, wanted);
    if (resident === 0) {
      if (kernel !== undefined) this.#sender.coldReads++;
      this.#startRead();
      return 0;
    }
    // `sendfile` would bypass the encryption.
    if (this.#socket instanceof TLSSocket) return this.#copyResident(region, file, position, resident);
    const sent = kernel!.sendfile(socketFd, file.fd, position, resident);
    if (sent === 'full') this.#copyResident(region, file, position, Math.min(bounceBytes, resident));
    else if (sent === 'unsupported') {
      this.#sender.unsupported();
      this.#startRead();
    } else if (sent === 'gone') {
      this.die();
      this.#failed(new NetError('ECONNRESET', 'the peer disconnected while a file was being sent to it'));
    } else if (typeof sent !== 'number') this.#fail(`sendfile failed with errno ${sent.errno}`);
    else if (sent === 0) this.#fail('the file is shorter than its region');
    else {
      this.#sender.zeroCopyBytes += sent;
      this.#gone(region, sent);
      this.#sender.noteDrained(this);
      this.#state = 'idle';
      this.#pump();
      return sent;
    }
    return 0;
  }

  /**
   * Sends up to `bytesMax` bytes of the region by an ordinary write, and returns their number. They must be in the page
   * cache, because they are read on the event loop's thread.
   */
  #copyResident(region: FileRegion, file: NodeFileHandle, position: number, bytesMax: number): number {
    const buffer = this.#sender.takeBuffer(bytesMax);
    const bytes = buffer.subarray(0, bytesMax);
    try {
      if (file.readResident(bytes, position) < bytes.length) throw new Error('the file is shorter than its region');
    } catch (error) {
      this.#sender.giveBack(buffer);
      this.#fail((error as Error).message);
      return 0;
    }
    this.#copied(region, bytes, buffer);
    return bytes.length;
  }

  #startRead(): void {
    this.#state = 'reading';
    this.#sender.wantRead(this);
  }

  read(): void {
    const region = this.#pieces[0];
    if (this.#state !== 'reading' || !(region instanceof FileRegion)) {
      this.#sender.readDone();
      return;
    }
    this.#beingRead = region;
    const left = region.length - this.#sent;
    const buffer = this.#sender.takeBuffer(left);
    const bytes = buffer.subarray(0, Math.min(left, buffer.length));
    void region.file.read(bytes, region.position + this.#sent).then(
      (count) => this.#readDone(region, buffer, bytes, count === bytes.length ? undefined : 'the file ends early'),
      (error) => this.#readDone(region, buffer, bytes, (error as Error).message),
    );
  }

  #readDone(region: FileRegion, buffer: Buffer, bytes: Uint8Array, problem: string | undefined): void {
    this.#beingRead = undefined;
    this.#sender.readDone();
    if (this.#state === 'dead' || problem !== undefined) this.#sender.giveBack(buffer);
    if (this.#state === 'dead') region.release();
    else if (problem !== undefined) {
      this.#state = 'idle';
      this.#fail(problem);
    } else this.#copied(region, bytes, buffer);
  }

  /**
   * Writes bytes that were read from the first region. When the socket has sent them, gives their `buffer` back,
   * and continues with the queue.
   */
  #copied(region: FileRegion, bytes: Uint8Array, buffer: Buffer): void {
    this.#sender.copiedBytes += bytes.length;
    this.#gone(region, bytes.length);
    this.#state = 'writing';
    this.#socket.write(bytes, (error) => {
      this.#sender.giveBack(buffer);
      this.#written(error);
    });
  }

  #gone(region: FileRegion, bytes: number): void {
    this.#sent += bytes;
    this.#bytes -= bytes;
    this.#regionBytes -= bytes;
    if (this.#sent < region.length) return;
    this.#sent = 0;
    this.#pieces.shift();
    this.#sender.queued--;
    region.release();
  }

  #fail(why: string): void {
    this.die();
    this.#failed(new Error(`bytes of a file could not be sent: ${why}`));
  }
}
