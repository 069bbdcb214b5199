/**
 * The history stores ended runs in *blocks*, one file each. A block's index holds the fields that searches filter on,
 * with one column per field. Each column lists the runs in the same order, oldest first. On disk, numbers are
 * little-endian.
 *
 * ```
 * f64 × runs         offset of the run in taskd.history
 * f64 × runs         time at which the run ended
 * u32 × (runs + 1)   byte position of the run's entry in the block; the extra value is where the last entry ends
 * u16 × 3 × runs     three columns: index of the run's app, job and worker in the lists of names below
 * u8  × runs         state
 * bytes              one signature (Bloom filter) per 64 runs: see run-text.ts
 * JSON               three lists of names: [apps, jobs, workers]
 * ```
 */
import { signatureBytesMax } from './run-text.js';

/** Maximum number of runs in a block. */
export const blockRunsMax = 32_768;

type Names = readonly [apps: readonly string[], jobs: readonly string[], workers: readonly string[]];

export interface BlockIndex {
  readonly count: number;
  readonly offsets: Float64Array;
  readonly endedMs: Float64Array;
  readonly positions: Uint32Array;
  /** Each run's app, as an index into the list of apps in `names`. */
  readonly apps: Uint16Array;
  /** Each run's job, as an index into the list of jobs in `names`. */
  readonly jobs: Uint16Array;
  /** Each run's worker, as an index into the list of workers in `names`. */
  readonly workers: Uint16Array;
  readonly states: Uint8Array;
  readonly signatures: Uint8Array;
  readonly signatureBytes: number;
  readonly names: Names;
}

/** The columns of an index of `count` runs, as views of `bytes`. */
function columns(bytes: Uint8Array, count: number): Omit<BlockIndex, 'signatures' | 'signatureBytes' | 'names'> {
  const { buffer, byteOffset } = bytes;
  const positions = byteOffset + 16 * count;
  const names = positions + 4 * (count + 1);
  return {
    count,
    offsets: new Float64Array(buffer, byteOffset, count),
    endedMs: new Float64Array(buffer, byteOffset + 8 * count, count),
    positions: new Uint32Array(buffer, positions, count + 1),
    apps: new Uint16Array(buffer, names, count),
    jobs: new Uint16Array(buffer, names + 2 * count, count),
    workers: new Uint16Array(buffer, names + 4 * count, count),
    states: new Uint8Array(buffer, names + 6 * count, count),
  };
}

const columnBytes = (count: number): number => 27 * count + 4;

export type GrowingIndex = { -readonly [K in keyof BlockIndex]: BlockIndex[K] };

/** Creates an empty index for up to `blockRunsMax` runs. Reuses the memory of `spare`, if given. */
export function newIndex(spare?: GrowingIndex): GrowingIndex {
  const names: Names = [[], [], []];
  if (spare !== undefined) return { ...spare, count: 0, names };
  const signatures = new Uint8Array((blockRunsMax / 64) * signatureBytesMax);
  const bytes = new Uint8Array(columnBytes(blockRunsMax));
  return { ...columns(bytes, blockRunsMax), count: 0, signatures, signatureBytes: signatureBytesMax, names };
}

export function encodeIndex(index: BlockIndex): Buffer {
  const { count, names, signatures } = index;
  const fixed = new Uint8Array(columnBytes(count));
  const copy = columns(fixed, count);
  for (const column of ['offsets', 'endedMs', 'apps', 'jobs', 'workers', 'states'] as const) {
    copy[column].set(index[column].subarray(0, count));
  }
  copy.positions.set(index.positions.subarray(0, count + 1));
  return Buffer.concat([fixed, signatures, Buffer.from(JSON.stringify(names))]);
}

/**
 * Decodes an index of `count` runs, without copying its columns. They are typed-array views of `bytes`, and must be
 * aligned. So `bytes` must begin at the start of its ArrayBuffer.
 */
export function decodeIndex(bytes: Buffer, count: number, signatureBytes: number): BlockIndex {
  const signaturesAt = columnBytes(count);
  const namesAt = signaturesAt + Math.ceil(count / 64) * signatureBytes;
  const signatures = bytes.subarray(signaturesAt, namesAt);
  const names = JSON.parse(bytes.toString('utf8', namesAt)) as Names;
  return { ...columns(bytes, count), signatures, signatureBytes, names };
}
