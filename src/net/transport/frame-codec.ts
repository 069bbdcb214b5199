import { ErrorCode, TaskdError } from '../../base/errors.js';
import { controlFrameBytesMax, frameBytesMax, preHelloBytesMax, unfinishedFrameMs } from '../../base/limits.js';
import { type MemoryPool, Pace, type Reservation } from '../../base/memory-pool.js';
import type { Frame } from '../wire/frame.js';
import { FrameDecoder, type FrameLimits, type OpenPayload } from '../wire/frame-decoder.js';
import type { OutboundFrame } from '../wire/frame-writer.js';
import type { GatherBudget } from '../wire/gather-budget.js';
import { methods } from '../wire/methods.js';
import { bulkBytes, shareMs } from './backlog.js';
import { Handler, type Inbound } from './channel.js';

/**
 * Maximum number of frames between two checks of whether a peer's time slice is used up. Each check reads the clock.
 * For each received chunk, the interval starts at 1 frame and doubles up to this maximum.
 */
const framesPerClockReadMax = 8;
/** Frames up to this length never wait for memory. A submit or a report with its largest inline value is one of them. */
const turnlessBytes = 128 * 1024;

/** Returns the maximum frame length of a method, which depends on its size class. */
function methodFrameBytesMax(method: number): number {
  return methods.get(method)?.size === 'data' ? frameBytesMax : controlFrameBytesMax;
}

/** The limits before the handshake (the *hello*) has succeeded. */
export const helloLimits: FrameLimits = {
  anyMethodMax: preHelloBytesMax,
  ofMethod: () => preHelloBytesMax,
};

/** The limits after the hello. */
export const openLimits: FrameLimits = {
  anyMethodMax: controlFrameBytesMax,
  ofMethod: methodFrameBytesMax,
};

/**
 * Decodes received bytes into frames, and encodes frames into the channel's output buffer. The lower size limits in
 * `helloLimits` apply until the hello (the handshake) has succeeded and `open()` is called.
 *
 * A server's codecs share a memory budget for unfinished frames. If a peer doesn't finish a frame within
 * `unfinishedFrameMs`, the connection is closed. Without this timeout, a peer could hold the memory forever by
 * trickling just enough bytes to look alive. The timeout is suspended while reading is paused.
 *
 * A server's channels also share a `Backlog`, which keeps one busy peer from delaying the others. Each peer gets a time
 * slice of `shareMs` per turn of the event loop. Once the slice is used up, the rest of the received chunk waits for a
 * later turn.
 */
export class FrameCodec extends Handler {
  /** Whether large frames wait for `GatherBudget.turns`. Those of other servers must not wait behind clients. */
  takesTurns = false;
  /** True for a worker, whose reports free memory. */
  isUrgent = false;
  /** The turn of the incomplete frame, which `gather` identifies. */
  #turn: { readonly gather: number; readonly reservation: Reservation; readonly pace: Pace } | undefined;
  readonly #decoder: FrameDecoder;
  #isOpen = false;
  #helloBytes = 0;
  readonly #budget: GatherBudget | undefined;
  readonly #recycle = (): void => this.#budget!.recycle();
  /**
   * The decoder's `gathersBegun` at the latest tick. That count grows with each frame that arrives in several chunks.
   * If it is unchanged at the next tick and a frame is unfinished, the peer is still sending the same frame.
   */
  #unfinished = 0;
  /** How long the current unfinished frame has been incomplete, not counting pauses. */
  #unfinishedMs = 0;
  /** Time of the latest tick. */
  #tickMs = 0;
  /** Frames until the clock is read again. */
  #framesLeft = 0;
  /** The value to which `#framesLeft` is reset at the next clock read. */
  #framesPerClockRead = 0;

  constructor(budget?: GatherBudget) {
    super();
    this.#budget = budget;
    const take = (frame: Frame): void => {
      if (!this.channel.isActive) return;
      this.next.channelRead(frame);
      if (this.channel.isTimeSliced && this.#mustWait()) this.#decoder.halt();
    };
    this.#decoder = new FrameDecoder(helloLimits, take, budget);
  }

  /** Call this when the hello has succeeded. Switches to the per-method size limits. */
  open(): void {
    this.#isOpen = true;
    this.#decoder.limits = openLimits;
  }

  /** Clients set this after the hello, to receive large payloads in parts. See `OpenPayload`. */
  set openPayload(open: OpenPayload) {
    this.#decoder.openPayload = open;
  }

  override channelRead(message: Inbound): void {
    const chunk = message as Uint8Array;
    if (!this.#isOpen) {
      this.#helloBytes += chunk.length;
      if (this.#helloBytes > preHelloBytesMax) {
        throw new TaskdError(ErrorCode.TOO_LARGE, `more than ${preHelloBytesMax} bytes before the hello was complete`);
      }
    }
    this.#framesLeft = 1;
    this.#framesPerClockRead = 1;
    // The first call of `turnMs` in an event-loop turn starts the peer's time slice, so call it before handling a
    // frame.
    if (this.channel.isTimeSliced) this.channel.turnMs();
    const used = this.#decoder.feed(chunk);
    if (this.takesTurns && this.#budget?.turns !== undefined) this.#takeTurn(this.#budget.turns);
    // If part of the chunk is left, handle it in a later turn. Even if nothing is left, stop reading until a later turn
    // if the chunk was large and the peer's time slice is used up. After a large chunk, more data is probably waiting.
    if (this.channel.isActive && (used < chunk.length || (chunk.length >= bulkBytes && this.#hasUsedShare()))) {
      this.channel.postpone(chunk.subarray(used));
    }
    if (this.#budget?.hasUsed) this.channel.clock.defer(this.#recycle);
  }

  override exceptionCaught(error: Error): void {
    this.#decoder.stop();
    this.next.exceptionCaught(error);
  }

  override channelInactive(error: Error | undefined): void {
    this.#decoder.stop();
    this.#turn?.reservation.release();
    this.next.channelInactive(error);
  }

  override tick(nowMs: number, wasPaused: boolean): void {
    if (this.#budget !== undefined && this.#isOpen && this.#isTooSlow(nowMs, wasPaused)) {
      this.channel.close('reset', `a frame was not complete ${unfinishedFrameMs} ms after its first byte`);
      return;
    }
    const turn = this.channel.isReading || !this.channel.isWritable ? this.#turn : undefined;
    if (turn?.reservation.isGranted && turn.pace.isTooSlow(this.#decoder.gatheredBytes, this.#budget!.turns!)) {
      this.channel.close('reset', 'a large frame arrived too slowly while others waited for its memory');
      return;
    }
    this.next.tick(nowMs, wasPaused);
  }

  /** Ends the turn of a frame that is complete, and stops reading while the next one has to wait. */
  #takeTurn(turns: MemoryPool): void {
    const { channel } = this;
    const { declaredBytes, gathersBegun: gather } = this.#decoder;
    if (declaredBytes === 0 || this.#turn?.gather !== gather) {
      this.#turn?.reservation.release();
      this.#turn = undefined;
    }
    if (declaredBytes <= turnlessBytes || !channel.isActive) return;
    // While the channel isn't writable, the dispatcher has stopped reading, and will resume it.
    const granted = (): unknown => channel.isWritable && channel.resumeReading();
    this.#turn ??= { gather, reservation: turns.reserve(declaredBytes, granted, this.isUrgent), pace: new Pace() };
    if (!this.#turn.reservation.isGranted) channel.stopReading();
  }

  /** True if the rest of the chunk must wait for a later turn. */
  #mustWait(): boolean {
    if (!this.channel.isReading) return true;
    if (--this.#framesLeft > 0) return false;
    this.#framesLeft = this.#framesPerClockRead;
    this.#framesPerClockRead = Math.min(framesPerClockReadMax, 2 * this.#framesPerClockRead);
    return this.#hasUsedShare();
  }

  #hasUsedShare(): boolean {
    const { channel } = this;
    return channel.isTimeSliced && channel.clock.monotonicMs() - channel.turnMs() >= shareMs;
  }

  #isTooSlow(nowMs: number, wasPaused: boolean): boolean {
    const passedMs = nowMs - this.#tickMs;
    this.#tickMs = nowMs;
    const { gatheredBytes, gathersBegun } = this.#decoder;
    if (gatheredBytes === 0 || gathersBegun !== this.#unfinished) {
      this.#unfinished = gathersBegun;
      this.#unfinishedMs = 0;
    } else if (!wasPaused && this.channel.isReading) this.#unfinishedMs += passedMs;
    return this.#unfinishedMs >= unfinishedFrameMs;
  }

  override write(frame: OutboundFrame): void {
    if (!this.channel.isActive) return;
    this.channel.out.write(frame, openLimits);
    this.channel.wrote();
  }
}
