/**
 * The *times* of a block hold what charts need, with one column per field and the runs in the order of the index. They
 * repeat some columns of the index, so that a chart needs neither its signatures nor its parsed names. On disk, numbers
 * are little-endian.
 *
 * ```
 * f64 × runs   time at which the run ended
 * f32 × runs   see `Entry.waitMs`
 * f32 × runs   see `Entry.durationMs`
 * u32 × runs   position of the line feed before the run's job, counted from the first line feed below
 * u16 × runs   index of the run's app in the list of apps
 * u8  × runs   state
 * lines        JSON: the list of apps, then each job's name; every line ends with a line feed
 * ```
 */
import type { BlockIndex } from './block-index.js';
import { Entry } from './entry.js';

interface Columns {
  readonly endedMs: Float64Array;
  readonly waitsMs: Float32Array;
  readonly durationsMs: Float32Array;
  /** Compare with `jobKey`. */
  readonly jobs: Uint32Array;
  readonly apps: Uint16Array;
  readonly states: Uint8Array;
}

export interface BlockTimes extends Columns {
  readonly appNames: readonly string[];
  readonly jobLines: Buffer;
}

const runBytes = 23;
const lineFeed = 0x0a;

function columns({ buffer, byteOffset }: Uint8Array, count: number): Columns {
  return {
    endedMs: new Float64Array(buffer, byteOffset, count),
    waitsMs: new Float32Array(buffer, byteOffset + 8 * count, count),
    durationsMs: new Float32Array(buffer, byteOffset + 12 * count, count),
    jobs: new Uint32Array(buffer, byteOffset + 16 * count, count),
    apps: new Uint16Array(buffer, byteOffset + 20 * count, count),
    states: new Uint8Array(buffer, byteOffset + 22 * count, count),
  };
}

export function encodeTimes(index: BlockIndex, waitsMs: Float32Array, durationsMs: Float32Array): Buffer {
  const { count, names } = index;
  const lines = `${[names[0], ...names[1]].map((each) => JSON.stringify(each)).join('\n')}\n`;
  const bytes = Buffer.allocUnsafeSlow(runBytes * count + Buffer.byteLength(lines));
  bytes.write(lines, runBytes * count);
  const first = bytes.indexOf(lineFeed, runBytes * count);
  const keys: number[] = [];
  for (let at = first; at < bytes.length; at++) if (bytes[at] === lineFeed) keys.push(at - first);
  const copy = columns(bytes, count);
  for (const column of ['endedMs', 'apps', 'states'] as const) copy[column].set(index[column].subarray(0, count));
  copy.waitsMs.set(waitsMs.subarray(0, count));
  copy.durationsMs.set(durationsMs.subarray(0, count));
  for (let i = 0; i < count; i++) copy.jobs[i] = keys[index.jobs[i]!]!;
  return bytes;
}

/** Computes the encoded times from the block's `entries`, for a file that doesn't have them. */
export function timesOfEntries(index: BlockIndex, entries: Uint8Array): Buffer {
  const { count, positions } = index;
  const [waitsMs, durationsMs] = [new Float32Array(count), new Float32Array(count).fill(-1)];
  const entry = new Entry();
  for (let i = 0; i < count; i++) {
    if (!entry.read(entries.subarray(positions[i], positions[i + 1]))) continue;
    waitsMs[i] = entry.waitMs;
    durationsMs[i] = entry.durationMs;
  }
  return encodeTimes(index, waitsMs, durationsMs);
}

/** The columns are views of `bytes`, which must begin at the start of its ArrayBuffer. */
export function decodeTimes(bytes: Buffer, count: number): BlockTimes {
  const first = bytes.indexOf(lineFeed, runBytes * count);
  const appNames = JSON.parse(bytes.toString('utf8', runBytes * count, first)) as string[];
  return { ...columns(bytes, count), appNames, jobLines: bytes.subarray(first) };
}

/** Returns the value that the runs of `job` have in the column `jobs`, or -1 if the block has none. */
export function jobKey({ jobLines }: BlockTimes, job: string): number {
  return jobLines.indexOf(`\n${JSON.stringify(job)}\n`);
}
