import type { FileHandle } from './files.js';

/** Bytes to send on a connection, either in memory or in a file. */
export type Piece = Uint8Array | FileRegion;

/**
 * A range of bytes to send on a connection, taken from an open file. Until the region is released, the file stays open,
 * and the bytes of the region don't change.
 *
 * Code that gets a region must either pass it on or release it. A connection releases a region after sending the
 * region's last byte, or when the connection is closed.
 */
export class FileRegion {
  readonly file: FileHandle;
  /** Position of the first byte in the file. */
  readonly position: number;
  /** Number of bytes, at least one. */
  readonly length: number;
  #released: (() => void) | undefined;

  /** The callback `released` runs once, on the first call of `release()`. */
  constructor(file: FileHandle, position: number, length: number, released: () => void) {
    this.file = file;
    this.position = position;
    this.length = length;
    this.#released = released;
  }

  release(): void {
    const released = this.#released;
    this.#released = undefined;
    released?.();
  }
}

/** Call this for pieces that will not be sent. */
export function releasePieces(pieces: readonly Piece[] | undefined): void {
  if (pieces === undefined) return;
  for (const piece of pieces) if (piece instanceof FileRegion) piece.release();
}

export function bytesOf(pieces: readonly Piece[]): number {
  let bytes = 0;
  for (const piece of pieces) bytes += piece.length;
  return bytes;
}

/** Statistics on the file regions that a process sends. */
export interface RegionStats {
  /** Bytes sent by the kernel directly from the page cache. */
  readonly zeroCopyBytes: number;
  /** Bytes read into memory and then written to the socket. */
  readonly copiedBytes: number;
  /** Number of times that `sendfile` could not be used because the bytes were not in the page cache. */
  readonly coldReads: number;
  /** Number of regions that are not completely sent yet. */
  readonly queued: number;
}

export const noRegions: RegionStats = { zeroCopyBytes: 0, copiedBytes: 0, coldReads: 0, queued: 0 };
