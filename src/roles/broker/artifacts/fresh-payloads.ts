/**
 * Keeps the bytes of payloads from their upload until their first read, which usually follows within milliseconds. That
 * read then needs no file and no bucket. The oldest payloads are dropped when the memory is used up.
 */
import type { ArtifactFile } from './artifact-table.js';

export class FreshPayloads {
  readonly #bytesMax: number;
  /** By file number, oldest first. */
  readonly #contents = new Map<number, Uint8Array>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** `bytes` must not change afterwards. */
  keep({ number }: ArtifactFile, bytes: Uint8Array): void {
    if (bytes.length > this.#bytesMax) return;
    this.#contents.set(number, bytes);
    this.#bytes += bytes.length;
    while (this.#bytes > this.#bytesMax) this.drop(this.#contents.keys().next().value!);
  }

  /** Returns undefined unless the file is kept. A read of its last byte drops it. */
  read({ number, size }: ArtifactFile, offset: number, length: number): Uint8Array | undefined {
    const bytes = this.#contents.get(number)?.subarray(offset, offset + length);
    if (offset + length === size) this.drop(number);
    return bytes;
  }

  drop(number: number): void {
    this.#bytes -= this.#contents.get(number)?.length ?? 0;
    this.#contents.delete(number);
  }
}
