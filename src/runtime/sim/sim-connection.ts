import { FileRegion, type Piece, releasePieces } from '../file-region.js';
import { type Address, type Connection, type ConnectionEvents, NetError } from '../net.js';
import type { Random } from '../random.js';
import type { EventLoop } from './event-loop.js';
import type { ResourceHolder, SimIncarnation } from './sim-incarnation.js';

/** Maximum number of bytes in transit in one direction. Any excess is queued at the sender. */
const windowBytes = 256 * 1024;
/** Maximum number of bytes in one `data` callback, as with a real read. */
const readBytesMax = 64 * 1024;
/** Maximum number of bytes per read of a file region. */
const regionReadBytesMax = 32 * 1024;

export type Segment = { readonly data: Uint8Array } | 'fin' | 'rst';

/** Delivers segments to the other end of a connection. `SimNetwork` implements this. */
export interface Carrier {
  carry(from: SimConnection, segment: Segment): void;
}

/**
 * One end of a simulated TCP connection.
 *
 * - open: data flows in both directions, in order.
 * - half-closed: this side has called `end`, or has received the peer's FIN. The other direction still works. Once
 *   both have happened, the connection is closed.
 * - reset: one side has called `reset`, or the kernel of a dead process has sent an RST (see `abandon`). All bytes in
 *   transit are lost, and the connection is closed.
 *
 * The simulation deliberately exposes two kinds of buffer misuse:
 * - `write` sometimes copies its bytes only after returning. Code that reuses the buffer too early sends garbage.
 * - The chunk passed to `data` is overwritten at the end of the turn. Code that keeps the chunk reads garbage.
 */
export class SimConnection implements Connection, ResourceHolder {
  readonly held = 1;
  readonly local: Address;
  readonly remote: Address;
  readonly owner: SimIncarnation;
  peer!: SimConnection;
  /** Arrival time of the last segment that this end has sent. Later segments never arrive before it. */
  lastArrivalMs = 0;
  /** Segments in transit to the other end, oldest first. */
  readonly underWay: Segment[] = [];
  /** If the link was blocked, segments in transit are delayed until this time. */
  heldUntilMs = 0;
  /** True if this end's host has lost power. It can't retransmit, so segments that meet a blocked link are lost. */
  isHostLost = false;
  readonly #loop: EventLoop;
  readonly #carrier: Carrier;
  readonly #random: Random;
  #events: ConnectionEvents | undefined;
  #unsent: Piece[] = [];
  /** True while the file region at the head of `#unsent` is being read. */
  #isReading = false;
  /** Number of bytes already read from the first file region in `#unsent`. */
  #regionSent = 0;
  #unsentBytes = 0;
  #inFlightBytes = 0;
  #received: Uint8Array[] = [];
  #receivedBytes = 0;
  #isPaused = false;
  #isEnding = false;
  #finSent = false;
  #finReceived = false;
  #finTold = false;
  /**
   * True if an RST arrived after the peer's FIN was reported with the `end` event. As with real sockets, the error
   * appears only on the next write.
   */
  #isResetUnseen = false;
  #isOver = false;
  #error: Error | undefined;
  #deliveryPlanned = false;
  #pumpPlanned = false;

  constructor(
    loop: EventLoop,
    carrier: Carrier,
    random: Random,
    owner: SimIncarnation,
    addresses: { readonly local: Address; readonly remote: Address },
  ) {
    this.#loop = loop;
    this.#carrier = carrier;
    this.#random = random;
    this.owner = owner;
    this.local = addresses.local;
    this.remote = addresses.remote;
  }

  /** True after the connection was closed or reset, or its process died. */
  get isOver(): boolean {
    return this.#isOver;
  }

  get isStarted(): boolean {
    return this.#events !== undefined;
  }

  get queuedBytes(): number {
    return this.#unsentBytes;
  }

  start(events: ConnectionEvents): void {
    if (this.#events !== undefined) throw new Error('taskd bug: a connection was started twice');
    this.#events = events;
    if (this.#isOver) this.#planClosed();
    else this.#planDelivery();
  }

  write(pieces: readonly Piece[]): void {
    if (this.#isOver || this.#isEnding || !this.owner.mayOperate()) {
      releasePieces(pieces);
      return;
    }
    if (this.#isResetUnseen) {
      releasePieces(pieces);
      this.cut('reset by the peer');
      return;
    }
    for (const piece of pieces) {
      if (piece.length === 0) continue;
      this.#unsent.push(piece);
      this.#unsentBytes += piece.length;
    }
    if (this.#random.below(2) === 0) this.#pump();
    else this.#planPump();
  }

  end(): void {
    if (this.#isOver || this.#isEnding || !this.owner.mayOperate()) return;
    this.#isEnding = true;
    this.#planPump();
  }

  reset(): void {
    if (this.#isOver || !this.owner.mayOperate()) return;
    this.#carrier.carry(this, 'rst');
    this.#over(undefined);
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#planDelivery();
  }

  /** A segment arrives from the network. */
  arrive(segment: Segment): void {
    if (this.#isOver) {
      if (segment !== 'rst' && segment !== 'fin') this.#carrier.carry(this, 'rst');
    } else if (segment === 'rst') {
      if (this.#finTold) this.#isResetUnseen = true;
      else this.cut('reset by the peer');
    } else {
      if (segment === 'fin') this.#finReceived = true;
      else {
        this.#received.push(segment.data);
        this.#receivedBytes += segment.data.length;
      }
      this.#planDelivery();
    }
  }

  /** Breaks the connection at this end. Bytes received but not yet passed to `data` are lost. */
  cut(why: string): void {
    if (this.#isOver) return;
    this.#over(new NetError('ECONNRESET', `connection with ${this.remote.host}:${this.remote.port}: ${why}`));
  }

  /** Call this when the process has died. Its kernel then sends FIN or RST. After a power loss, nothing is sent. */
  abandon(powerLoss: boolean): void {
    if (this.#isOver) return;
    // A kernel sends RST when it closes a socket with unread bytes. The simulation also sends RST if this end has
    // already sent its FIN. Otherwise it chooses between RST and FIN at random.
    const isRude = this.#receivedBytes > 0 || this.#random.below(2) === 0;
    if (!powerLoss) this.#carrier.carry(this, isRude || this.#finSent ? 'rst' : 'fin');
    this.#isOver = true;
    this.#events = undefined;
  }

  #over(error: Error | undefined): void {
    this.#isOver = true;
    this.#error = error;
    // Don't release a region that is being read. It is released when the read ends.
    releasePieces(this.#isReading ? this.#unsent.slice(1) : this.#unsent);
    this.#unsent = [];
    this.#unsentBytes = 0;
    this.#received = [];
    this.#receivedBytes = 0;
    if (this.#events !== undefined) this.#planClosed();
    else this.owner.holdings.delete(this);
  }

  #planClosed(): void {
    this.#loop.at(0, this.owner, () => {
      this.owner.holdings.delete(this);
      this.#events?.closed(this.#error);
    });
  }

  /** Implements `ResourceHolder`. */
  ownerDied(powerLoss: boolean): void {
    this.abandon(powerLoss);
  }

  #planPump(): void {
    if (this.#pumpPlanned) return;
    this.#pumpPlanned = true;
    this.#loop.at(this.#random.unit() * 0.02, undefined, () => {
      this.#pumpPlanned = false;
      this.#pump();
    });
  }

  /** Sends waiting bytes, as far as the window allows. */
  #pump(): void {
    if (this.#isOver || this.#isReading) return;
    let taken = false;
    while (this.#unsent.length > 0 && this.#inFlightBytes < windowBytes) {
      const chunk = this.#unsent[0]!;
      if (chunk instanceof FileRegion) {
        this.#readRegion(chunk);
        break;
      }
      const bytes = Math.min(chunk.length, windowBytes - this.#inFlightBytes);
      if (bytes === chunk.length) this.#unsent.shift();
      else this.#unsent[0] = chunk.subarray(bytes);
      this.#unsentBytes -= bytes;
      this.#inFlightBytes += bytes;
      this.#carrier.carry(this, { data: chunk.slice(0, bytes) });
      taken = true;
    }
    if (taken) {
      this.#loop.at(0, this.owner, () => {
        if (!this.#isOver) this.#events?.drained();
      });
    }
    if (this.#isEnding && !this.#finSent && this.#unsent.length === 0) {
      this.#finSent = true;
      this.#carrier.carry(this, 'fin');
      this.#closeWhenBothEnded();
    }
  }

  /** Reads the next chunk of the file region at the head of the queue, and queues the chunk in front of the region. */
  #readRegion(region: FileRegion): void {
    const left = region.length - this.#regionSent;
    const most = Math.min(left, regionReadBytesMax);
    const bytes = new Uint8Array(this.#random.below(2) === 0 ? most : 1 + this.#random.below(most));
    this.#isReading = true;
    void region.file.read(bytes, region.position + this.#regionSent).then(
      (count) => this.#regionRead(region, bytes, count === bytes.length ? undefined : 'the file ends early'),
      (error) => this.#regionRead(region, bytes, (error as Error).message),
    );
  }

  #regionRead(region: FileRegion, bytes: Uint8Array, problem: string | undefined): void {
    this.#isReading = false;
    if (this.#isOver) region.release();
    else if (problem !== undefined) {
      this.#carrier.carry(this, 'rst');
      this.cut(problem);
    } else {
      this.#regionSent += bytes.length;
      if (this.#regionSent < region.length) this.#unsent.unshift(bytes);
      else {
        this.#regionSent = 0;
        this.#unsent[0] = bytes;
        region.release();
      }
      this.#pump();
    }
  }

  #planDelivery(): void {
    if (this.#deliveryPlanned || this.#isPaused || this.#isOver || this.#events === undefined) return;
    if (this.#receivedBytes === 0 && (!this.#finReceived || this.#finTold)) return;
    this.#deliveryPlanned = true;
    this.#loop.at(0, this.owner, () => {
      this.#deliveryPlanned = false;
      this.#deliver();
    });
  }

  #deliver(): void {
    if (this.#isPaused || this.#isOver) return;
    const events = this.#events!;
    if (this.#receivedBytes > 0) {
      const chunk = this.#take();
      this.#receivedBytes -= chunk.length;
      this.peer.#acknowledge(chunk.length);
      for (let i = 0; i < chunk.length; i += 64) this.#loop.note(chunk[i]!);
      this.owner.atTurnEnd(() => chunk.fill(0xdb));
      events.data(chunk);
      this.#planDelivery();
    } else if (this.#finReceived && !this.#finTold) {
      this.#finTold = true;
      events.end();
      this.#closeWhenBothEnded();
    }
  }

  /** Returns the received bytes, or sometimes only a part, because a real read can end anywhere. */
  #take(): Uint8Array {
    const most = Math.min(this.#receivedBytes, readBytesMax);
    const bytes = this.#random.below(4) === 0 ? 1 + this.#random.below(most) : most;
    const chunk = new Uint8Array(bytes);
    for (let at = 0; at < bytes;) {
      const first = this.#received[0]!;
      const part = first.subarray(0, bytes - at);
      chunk.set(part, at);
      at += part.length;
      if (part.length === first.length) this.#received.shift();
      else this.#received[0] = first.subarray(part.length);
    }
    return chunk;
  }

  #acknowledge(bytes: number): void {
    this.#inFlightBytes -= bytes;
    if (this.#unsent.length > 0) this.#planPump();
  }

  #closeWhenBothEnded(): void {
    if (this.#finTold && this.#finSent && !this.#isOver) this.#over(undefined);
  }
}
