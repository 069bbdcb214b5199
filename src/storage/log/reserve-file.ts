import { FileError, type Files } from '../../runtime/files.js';
import type { Runtime } from '../../runtime/runtime.js';
import { elapse } from '../../runtime/waiting.js';

const stepBytes = 128 * 1024;
/**
 * Above this size, `grow` pauses after each step. Writing a large file at full speed would occupy a core and delay the
 * syncs of the logs. The journal's reserve is never larger, so it is restored at once.
 */
const unpacedBytes = 4 * 1024 * 1024;
const pauseMs = 10;
/**
 * `grow` writes a different number into each block of this size. Otherwise the same random bytes would repeat
 * throughout the file, and ZFS could deduplicate them.
 */
const blockBytes = 4 * 1024;
/** Number of leading bytes that `find` reads to detect a zero-filled file. */
const sampleBytes = 64;

/**
 * A file that reserves disk space. On a full disk, taskd deletes it to make room for its own writes.
 *
 * It holds random bytes. btrfs and ZFS can store zeros in almost no space, so deleting a file of zeros would free
 * nothing. Older versions of taskd wrote zeros; `grow` replaces such a file.
 */
export class ReserveFile {
  readonly #files: Files;
  readonly #runtime: Runtime;
  readonly #path: string;
  #exists = false;
  #bytes = 0;
  #hasZeros = false;
  #isStopped = false;
  #growing: Promise<void> | undefined;
  #releasing: Promise<boolean> | undefined;

  constructor(runtime: Runtime, path: string) {
    this.#files = runtime.files;
    this.#runtime = runtime;
    this.#path = path;
  }

  /** Current size of the file. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Looks for a file left by an earlier process. Call this first. */
  async find(): Promise<void> {
    try {
      const handle = await this.#files.open(this.#path, 'read');
      const sample = new Uint8Array(sampleBytes);
      await handle.read(sample, 0);
      this.#hasZeros = sample.every((byte) => byte === 0);
      this.#bytes = await handle.size();
      this.#exists = true;
      await handle.close();
    } catch (error) {
      if (!(error instanceof FileError && error.code === 'ENOENT')) throw error;
    }
  }

  /** True if the file has at least `bytes` bytes and is not an old file of zeros. `grow` then has nothing to do. */
  isComplete(bytes: number): boolean {
    return this.#bytes >= bytes && !this.#hasZeros;
  }

  /** Grows the file to `bytes`. If the disk fills up, the file keeps the size that it has reached. */
  grow(bytes: number): Promise<void> {
    this.#growing ??= this.#grow(bytes).finally(() => {
      this.#growing = undefined;
    });
    return this.#growing;
  }

  /** Interrupts a running `grow` and deletes the file. Resolves with true if space was freed. */
  release(): Promise<boolean> {
    this.#releasing ??= this.#release().finally(() => {
      this.#releasing = undefined;
    });
    return this.#releasing;
  }

  /** Interrupts a running `grow` and disables later ones. Resolves when the file is closed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#growing?.catch(() => {});
  }

  async #grow(bytes: number): Promise<void> {
    const mayGrow = (): boolean => !this.#isStopped && this.#releasing === undefined && !this.isComplete(bytes);
    if (!mayGrow()) return;
    if (this.#hasZeros) await this.#remove();
    const handle = await this.#files.open(this.#path, this.#exists ? 'write' : 'create');
    this.#exists = true;
    try {
      const chunk = this.#runtime.random.bytes(stepBytes);
      const numbers = new DataView(chunk.buffer, chunk.byteOffset);
      while (mayGrow()) {
        const step = Math.min(stepBytes, bytes - this.#bytes);
        for (let at = 0; at < step; at += blockBytes) numbers.setFloat64(at, this.#bytes + at);
        await handle.write([chunk.subarray(0, step)], this.#bytes);
        this.#bytes += step;
        if (this.#bytes > unpacedBytes) await elapse(this.#runtime.clock, pauseMs);
      }
    } catch (error) {
      this.#bytes = await handle.size();
      if (!(error instanceof FileError && error.code === 'ENOSPC')) throw error;
    } finally {
      await handle.close();
    }
  }

  async #release(): Promise<boolean> {
    await this.#growing?.catch(() => {});
    if (this.#bytes === 0) return false;
    await this.#remove();
    return true;
  }

  async #remove(): Promise<void> {
    await this.#files.remove(this.#path);
    this.#exists = this.#hasZeros = false;
    this.#bytes = 0;
  }
}
