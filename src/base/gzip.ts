import { gunzipSync, gzipSync } from 'node:zlib';

/**
 * Compression level. Measured with batches of JSON: level 1 takes 0.36 ms for 64 KiB, and shrinks the data to a
 * quarter. Level 6 takes three times as long and saves only 3 % more.
 */
const level = 1;

/** Compresses synchronously. For batches below a few hundred KiB, that is faster than using the thread pool. */
export function gzip(bytes: Uint8Array): Uint8Array {
  return gzipSync(bytes, { level });
}

/** Why `gunzip` returned no bytes: the input is not valid gzip, or its output would exceed `bytesMax`. */
export type GunzipProblem = 'damaged' | 'too large';

/** Deflate's highest compression ratio. */
const ratioMax = 1_032;
/** The smallest `chunkSize` that Node accepts. */
const chunkBytesMin = 64;

/**
 * Decompresses `bytes`, or returns why it can't. Stops once the output exceeds `bytesMax`. Measured: 0.06 ms for 64 KiB
 * of JSON, 70 ms for 64 MiB of zeros.
 */
export function gunzip(bytes: Uint8Array, bytesMax: number): Uint8Array | GunzipProblem {
  // Decompressing into one chunk of the right size is twice as fast as using many small chunks. The gzip trailer (the
  // last four bytes) gives the uncompressed size. That size may be wrong, so clamp it.
  const told = bytes.length < 4 ? 0 : readU32LE(bytes, bytes.length - 4);
  const chunkSize = Math.max(chunkBytesMin, Math.min(told, bytesMax, bytes.length * ratioMax));
  try {
    return gunzipSync(bytes, { maxOutputLength: Math.max(1, bytesMax), chunkSize });
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE' ? 'too large' : 'damaged';
  }
}

const readU32LE = (bytes: Uint8Array, at: number): number =>
  bytes[at]! + bytes[at + 1]! * 0x100 + bytes[at + 2]! * 0x1_0000 + bytes[at + 3]! * 0x100_0000;
