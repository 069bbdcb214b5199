import type { Space } from '../../runtime/files.js';
import type { Runtime } from '../../runtime/runtime.js';

const defaultBytesMin = 256 * 1024 ** 2;
const defaultBytesMax = 10 * 1024 ** 3;
const defaultShareMax = 0.05;
/** The folder is measured again when the free space has changed by this share of the minimum, or after `staleMs`. */
const changeShare = 1 / 32;
const staleMs = 60_000;
/** With this multiple of the largest minimum free, the folder's size decides nothing, so only `staleMs` applies. */
const ampleFactor = 4;
/** The pause after a measurement, as a multiple of its duration. A folder can have a million artifacts. */
const pauseFactor = 20;
const pauseMsMax = 600_000;

/**
 * The default of `--min-free`. Finishing and cleaning work needs room in proportion to the data. So the default follows
 * the size of the data folder, and a small folder works on a large disk that is nearly full.
 */
export function defaultMinFreeBytes(totalBytes: number, folderBytes: number): number {
  return Math.min(Math.max(defaultBytesMin, folderBytes), defaultBytesMax, totalBytes * defaultShareMax);
}

/** The free space below which a server refuses new work: the setting `--min-free`, or its default. */
export class MinFree {
  readonly #runtime: Runtime;
  readonly #folder: string;
  readonly #givenBytes: number | undefined;
  #totalBytes = Number.POSITIVE_INFINITY;
  #folderBytes = 0;
  /** The time and the free space at the last measurement of the folder. */
  #measured = { atMs: Number.NEGATIVE_INFINITY, freeBytes: 0 };
  #pauseEndMs = Number.NEGATIVE_INFINITY;

  constructor(runtime: Runtime, folder: string, givenBytes: number | undefined) {
    this.#runtime = runtime;
    this.#folder = folder;
    this.#givenBytes = givenBytes;
  }

  get bytes(): number {
    return this.#bytesFor(this.#folderBytes);
  }

  /** See `DiskPressure.sparedBytes`. It doesn't follow the folder's size, or each deletion would allow another. */
  get sparedBytes(): number {
    return this.#bytesMax / 2;
  }

  /** How much the folder can grow until only twice the minimum is free. The default minimum grows with it. */
  artifactRoom(freeBytes: number): number {
    const belowMax = Math.min(freeBytes - 2 * this.bytes, Math.floor((freeBytes - 2 * this.#folderBytes) / 3));
    return Math.max(belowMax, freeBytes - 2 * this.#bytesMax);
  }

  /** Call this after each measurement of the disk. It measures the folder in the background, if that is due. */
  update({ freeBytes, totalBytes }: Space): void {
    const { clock, files } = this.#runtime;
    this.#totalBytes = totalBytes;
    const atMs = clock.monotonicMs();
    if (this.#bytesFor(0) === this.#bytesMax || atMs < this.#pauseEndMs) return;
    const hasChanged =
      freeBytes < ampleFactor * this.#bytesMax &&
      Math.abs(freeBytes - this.#measured.freeBytes) >= this.bytes * changeShare;
    if (!hasChanged && atMs < this.#measured.atMs + staleMs) return;
    this.#measured = { atMs, freeBytes };
    this.#pauseEndMs = Number.POSITIVE_INFINITY;
    void files.folderBytes(this.#folder, this.#bytesMax).then((bytes) => {
      this.#folderBytes = bytes;
      const nowMs = clock.monotonicMs();
      this.#pauseEndMs = nowMs + Math.min(pauseFactor * (nowMs - atMs), pauseMsMax);
    });
  }

  get #bytesMax(): number {
    return this.#bytesFor(Number.POSITIVE_INFINITY);
  }

  #bytesFor(folderBytes: number): number {
    return this.#givenBytes ?? defaultMinFreeBytes(this.#totalBytes, folderBytes);
  }
}
