/** A set of offsets at or above `base`, with one bit for each. */
export class OffsetSet {
  readonly base: number;
  #bits: Uint8Array;
  #length: number;

  /** `bits` is the result of `OffsetSet.bits`. */
  constructor(base: number, bits: Uint8Array = new Uint8Array(0)) {
    this.base = base;
    this.#bits = bits;
    this.#length = bits.length;
  }

  /** Bit `i % 8` of byte `i / 8` stands for the offset `base + i`. */
  get bits(): Uint8Array {
    return this.#bits.subarray(0, this.#length);
  }

  add(offset: number): void {
    const at = Math.floor((offset - this.base) / 8);
    if (at >= this.#bits.length) {
      const larger = new Uint8Array(2 * at + 1);
      larger.set(this.#bits);
      this.#bits = larger;
    }
    this.#length = Math.max(this.#length, at + 1);
    this.#bits[at]! |= 1 << ((offset - this.base) % 8);
  }

  has(offset: number): boolean {
    const index = offset - this.base;
    return index >= 0 && ((this.#bits[Math.floor(index / 8)] ?? 0) & (1 << (index % 8))) !== 0;
  }

  /** True if the set has an offset that is at least `from` and below `end`. */
  hasAny(from: number, end: number): boolean {
    const limit = Math.min(end, this.base + 8 * this.#length);
    for (let offset = Math.max(from, this.base); offset < limit; offset++) {
      const index = offset - this.base;
      if (index % 8 === 0 && this.#bits[index / 8] === 0) offset += 7;
      else if (this.has(offset)) return true;
    }
    return false;
  }
}
