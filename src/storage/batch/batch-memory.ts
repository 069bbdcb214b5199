/** Buffers smaller than this are not reused. */
const reusedBytesMin = 64 * 1024;
/** Maximum number of buffers kept for reuse. */
const sparesMax = 8;
/** Maximum total size of the buffers kept for reuse. */
const spareBytesMax = 8 * 1024 * 1024;

/**
 * Buffers for large batches. They are reused, because allocating a new one for each batch would keep the garbage
 * collector busy.
 */
export class BatchMemory {
  readonly #spares: Uint8Array[] = [];
  readonly #freshBytesMax: number;
  #spareBytes = 0;

  /** A batch of up to `freshBytesMax` gets a new buffer of its own size, so that it holds no large one while it waits. */
  constructor(freshBytesMax: number = reusedBytesMin - 1) {
    this.#freshBytesMax = freshBytesMax;
  }

  /** Returns a buffer of at least `bytes` bytes, with arbitrary content. */
  take(bytes: number): Uint8Array {
    if (bytes <= this.#freshBytesMax) return new Uint8Array(bytes);
    const at = this.#spares.findIndex(({ length }) => length >= bytes);
    if (at < 0 && bytes < reusedBytesMin) return new Uint8Array(bytes);
    // Round up to a power of two, so that the buffer can be reused for a slightly larger batch.
    if (at < 0) return Buffer.allocUnsafeSlow(2 ** Math.ceil(Math.log2(bytes)));
    const [spare] = this.#spares.splice(at, 1);
    this.#spareBytes -= spare!.length;
    return spare!;
  }

  /** Keeps the buffer of a batch for reuse. Call it only if nothing uses the batch any more. */
  recycle({ buffer }: Uint8Array): void {
    const { byteLength } = buffer;
    if (byteLength < reusedBytesMin || this.#spareBytes + byteLength > spareBytesMax) return;
    if (this.#spares.length === sparesMax) return;
    this.#spares.push(Buffer.from(buffer));
    this.#spareBytes += byteLength;
  }
}
