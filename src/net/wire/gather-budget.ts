import { ErrorCode, TaskdError } from '../../base/errors.js';
import { frameBytesMax } from '../../base/limits.js';
import { MemoryPool } from '../../base/memory-pool.js';
import { isAmple, type MemoryLimited, poolBytes } from '../../base/pool-sizes.js';

/**
 * A *gather buffer* is where a decoder collects an incomplete frame. Each connection has at most one. Buffers up to
 * this size don't count towards the `GatherBudget`. So a connection can still receive small frames when other
 * connections have used up the budget.
 */
export const freeGatherBytes: number = 4 * 1024;

/**
 * A buffer larger than 256 KiB is refused if it would push total usage above this fraction of the budget. The rest is
 * reserved for smaller buffers, in case a few peers never finish their large frames.
 */
export const largeGatherShare = 0.75;
const largeBytes = 256 * 1024;

/** Buffers larger than this are not kept for reuse. */
const spareBytesMax = 2 * 1024 * 1024;

/**
 * Limits the memory that all decoders of one server hold for incomplete frames. Large buffers are reused, because
 * allocating a new one for each incoming frame would keep the garbage collector busy.
 */
export class GatherBudget {
  readonly #bytesMax: number;
  #bytes = 0;
  readonly #spares: Buffer[] = [];
  readonly #used: Buffer[] = [];
  /** Maximum number of buffers kept for reuse. */
  readonly #sparesMax: number;
  /** On a small server, large frames wait here for their turn. Otherwise a few of them would use up the budget. */
  readonly turns: MemoryPool | undefined;

  constructor(bytesMax: number, turns?: MemoryPool) {
    this.#bytesMax = bytesMax;
    this.turns = turns;
    this.#sparesMax = Math.min(8, Math.ceil((turns?.bytesMax ?? Number.POSITIVE_INFINITY) / spareBytesMax / 2));
  }

  static of(server: MemoryLimited): GatherBudget {
    const bytes = poolBytes(server, 'frames');
    if (isAmple(server)) return new GatherBudget(bytes);
    // The largest frame must fit, beside the beginnings of those that wait.
    return new GatherBudget(Math.max(bytes, 2 * frameBytesMax), new MemoryPool(bytes / 2));
  }

  /** Number of bytes currently charged to the budget. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Call this before a decoder replaces its buffer with one of `capacity` bytes. The parameter `owed` is the number of
   * bytes charged to the budget for the old buffer. Returns the number charged for the new buffer. If the budget is too
   * small, throws BUSY and changes nothing.
   */
  grow(owed: number, capacity: number): number {
    const owing = capacity <= freeGatherBytes ? 0 : capacity;
    const most = owing > largeBytes ? this.#bytesMax * largeGatherShare : this.#bytesMax;
    if (this.#bytes + owing - owed > most) {
      throw new TaskdError(
        ErrorCode.BUSY,
        `the unfinished frames of all connections are limited to ${this.#bytesMax} bytes (gatheredBytesMax) and ` +
          `${this.#bytes} are in use; this frame needs ${owing - owed} more: send smaller messages`,
      );
    }
    this.#bytes += owing - owed;
    return owing;
  }

  giveBack(owed: number): void {
    this.#bytes -= owed;
  }

  /** Returns a spare buffer with at least this size, or undefined if there is none. */
  spare(bytes: number): Buffer | undefined {
    const at = this.#spares.findIndex(({ length }) => length >= bytes);
    return at < 0 ? undefined : this.#spares.splice(at, 1)[0];
  }

  /**
   * Call this once the frame in `buffer` has been delivered. The buffer is not reused before the next `recycle`, so
   * views of it stay valid until then.
   */
  used(buffer: Buffer): void {
    if (buffer.length > freeGatherBytes && buffer.length <= spareBytesMax) this.#used.push(buffer);
  }

  get hasUsed(): boolean {
    return this.#used.length > 0;
  }

  /**
   * Makes the buffers that were passed to `used()` available again, but keeps only the largest ones. Call this between
   * two turns of the event loop.
   */
  recycle(): void {
    const spares = this.#spares;
    spares.push(...this.#used);
    this.#used.length = 0;
    if (spares.length <= this.#sparesMax) return;
    spares.sort((a, b) => a.length - b.length);
    spares.splice(0, spares.length - this.#sparesMax);
  }
}
