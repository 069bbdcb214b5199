import { freeGatherBytes, type GatherBudget } from './gather-budget.js';

const firstBytesMin = 256;
/**
 * A buffer grows by doubling up to this size. Each doubling copies the bytes. To avoid more copying, a larger frame is
 * collected in several blocks of this size.
 */
export const gatherBlockBytes: number = 256 * 1024;

/**
 * Collects ("gathers") a frame that arrives in several chunks from the socket. Memory is allocated as the bytes arrive,
 * not in advance for the whole frame.
 *
 * If a `GatherBudget` is given, buffers are pooled. A buffer that was returned to the pool is not reused until the next
 * event-loop turn, because handlers may still hold views of it.
 */
export class GatherBuffer {
  readonly #budget: GatherBudget | undefined;
  readonly #full: Buffer[] = [];
  #last: Buffer | undefined;
  #lastHas = 0;
  #length = 0;
  #capacity = 0;
  /** Bytes granted by the budget. */
  #grantedBytes = 0;

  constructor(budget: GatherBudget | undefined) {
    this.#budget = budget;
  }

  get length(): number {
    return this.#length;
  }

  /** Total size of the buffers that are held now, including their unused space. */
  get capacityBytes(): number {
    return this.#capacity;
  }

  /** The first buffer. If the gathered bytes span several buffers, it holds at least the first 256 KiB. */
  get start(): Buffer {
    return this.#full[0] ?? this.#last!;
  }

  /**
   * Appends the bytes [from, to) of `chunk`. `lengthMax` is an upper bound on the total length that the caller will
   * gather. Throws BUSY if the `GatherBudget` can't grant the memory.
   */
  add(chunk: Buffer, from: number, to: number, lengthMax: number): void {
    for (let at = from; at < to;) {
      if (this.#last === undefined || this.#lastHas === this.#last.length) this.#grow(to - at, lengthMax);
      const count = Math.min(to - at, this.#last!.length - this.#lastHas);
      chunk.copy(this.#last!, this.#lastHas, at, at + count);
      this.#lastHas += count;
      this.#length += count;
      at += count;
    }
  }

  /**
   * Removes the gathered bytes and returns them in one buffer, which may have unused space at the end. Pass that buffer
   * to `GatherBudget.used` when done.
   */
  take(): Buffer {
    const { start } = this;
    if (this.#full.length === 0) {
      this.clear();
      return start;
    }
    const whole = this.#budget?.spare(this.#length) ?? Buffer.allocUnsafe(this.#length);
    let at = 0;
    for (const block of this.#full) {
      at += block.copy(whole, at);
      this.#budget?.used(block);
    }
    this.#last!.copy(whole, at, 0, this.#lastHas);
    this.#budget?.used(this.#last!);
    this.clear();
    return whole;
  }

  clear(): void {
    this.#full.length = 0;
    this.#last = undefined;
    this.#lastHas = this.#length = this.#capacity = 0;
    if (this.#grantedBytes === 0) return;
    this.#budget!.giveBack(this.#grantedBytes);
    this.#grantedBytes = 0;
  }

  /**
   * Makes room for at least one more byte. `count` is the number of bytes that `add` still has to append. If they don't
   * all fit, `add` calls this again.
   */
  #grow(count: number, lengthMax: number): void {
    const old = this.#last;
    const length = this.#length + count;
    const isFirst = this.#full.length === 0;
    // Prefer a pooled buffer that is large enough for the whole frame. If there is none, allocate in steps as the bytes
    // arrive.
    const spare = isFirst && length > freeGatherBytes ? this.#budget?.spare(lengthMax) : undefined;
    const mustCopy = isFirst && (spare !== undefined || this.#length < gatherBlockBytes);
    const size = mustCopy
      ? Math.min(gatherBlockBytes, Math.max(length, Math.min(lengthMax, Math.max(firstBytesMin, 2 * this.#length))))
      : Math.min(gatherBlockBytes, lengthMax - this.#length);
    const kept = mustCopy ? 0 : this.#capacity;
    const capacity = kept + (spare?.length ?? size);
    if (this.#budget !== undefined) this.#grantedBytes = this.#budget.grow(this.#grantedBytes, capacity);
    this.#capacity = capacity;
    this.#last = spare ?? Buffer.allocUnsafe(size);
    if (mustCopy) old?.copy(this.#last, 0, 0, this.#lastHas);
    else {
      this.#full.push(old!);
      this.#lastHas = 0;
    }
  }
}
