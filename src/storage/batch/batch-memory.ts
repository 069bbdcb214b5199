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
  /** A full garbage collection frees them, so they never count as used memory after a burst. */
  #spares: WeakRef<Uint8Array[]> | undefined;
  readonly #freshBytesMax: number;

  /** A batch of up to `freshBytesMax` gets a new buffer of its own size, so that it holds no large one while it waits. */
  constructor(freshBytesMax: number = reusedBytesMin - 1) {
    this.#freshBytesMax = freshBytesMax;
  }

  /** Returns a buffer of at least `bytes` bytes, with arbitrary content. */
  take(bytes: number): Uint8Array {
    if (bytes <= this.#freshBytesMax) return new Uint8Array(bytes);
    const spares = this.#spares?.deref();
    const at = spares?.findIndex(({ length }) => length >= bytes) ?? -1;
    if (at >= 0) return spares!.splice(at, 1)[0]!;
    // Round up to a power of two, so that the buffer can be reused for a slightly larger batch.
    return bytes < reusedBytesMin ? new Uint8Array(bytes) : Buffer.allocUnsafeSlow(2 ** Math.ceil(Math.log2(bytes)));
  }

  /** Keeps the buffer of a batch for reuse. Call it only if nothing uses the batch any more. */
  recycle({ buffer }: Uint8Array): void {
    const { byteLength } = buffer;
    if (byteLength < reusedBytesMin) return;
    const spares = this.#spares?.deref() ?? [];
    const bytes = spares.reduce((sum, { length }) => sum + length, byteLength);
    if (spares.length === sparesMax || bytes > spareBytesMax) return;
    if (spares.push(Buffer.from(buffer)) === 1) this.#spares = new WeakRef(spares);
  }
}
