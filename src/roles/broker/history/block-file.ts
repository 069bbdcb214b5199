/**
 * A block is an immutable file that holds a few thousand ended runs. Runs are removed by replacing the whole file.
 * The block's metadata is called its *head*, although it is stored near the end of the file.
 *
 * ```
 * entries     the values of the records in taskd.history, one after another
 * index       see block-index.ts
 * times       see block-times.ts; not in files of 0.1.0, which ignores them
 * head        JSON: see `BlockHead`
 * u32 length  of the head
 * u32 crc     CRC-32 of the head
 * u32 magic   "TKH1"
 * ```
 */
import { readU32, writeU32 } from '../../../base/bytes.js';
import { crc32 } from '../../../base/crc32.js';
import type { FileHandle, Files } from '../../../runtime/files.js';
import { type BlockIndex, decodeIndex, encodeIndex } from './block-index.js';
import { type BlockTimes, decodeTimes, timesOfEntries } from './block-times.js';

const magic = 0x544b_4831;
const tailBytes = 12;
/** Size of the first read from the end of the file. This read usually covers the whole head. */
const headBytesUsual = 16 * 1024;
const namePattern = /^(\d{16})-(\d{16})-(\d+)\.runs$/;

/**
 * For each shard, its latest run in the history. `run` is the run's id. `cause` is the offset, in the shard's log, of
 * the record that ended the run.
 */
export type Ends = readonly (readonly [shard: number, cause: number, run: number])[];

export interface BlockHead extends BlockRange {
  readonly entryBytes: number;
  readonly indexBytes: number;
  readonly signatureBytes: number;
  readonly indexCrc: number;
  readonly timesBytes?: number;
  readonly timesCrc?: number;
  /** The earliest and latest end times of the block's runs. */
  readonly fromMs: number;
  readonly untilMs: number;
  /** When the newest run was added to the history. The retention period starts at this time. */
  readonly storedMs: number;
  /** The size of the entries of each app. */
  readonly apps: readonly (readonly [name: string, bytes: number])[];
  /** Number of dead letters: runs that failed or timed out. */
  readonly dead: number;
  /** For each run in this block that is a replay, the id of the original dead run. */
  readonly replays: readonly string[];
  /** For each app, the artifact digests that its runs mention, concatenated and encoded as base64. */
  readonly artifacts?: readonly (readonly [app: string, digests: string])[];
  readonly ends: Ends;
}

type HeadFields = Omit<BlockHead, 'count' | 'entryBytes' | 'indexBytes' | 'signatureBytes' | 'indexCrc'>;

export interface EncodedBlock {
  readonly head: BlockHead;
  /** The content of the block's file. */
  readonly parts: readonly Uint8Array[];
}

export function encodeBlock(
  entries: Uint8Array,
  index: BlockIndex,
  times: Uint8Array,
  fields: HeadFields,
): EncodedBlock {
  const indexed = encodeIndex(index);
  const head: BlockHead = {
    ...fields,
    ...{ count: index.count, entryBytes: entries.length, indexBytes: indexed.length },
    ...{ signatureBytes: index.signatureBytes, indexCrc: crc32(indexed) },
    ...{ timesBytes: times.length, timesCrc: crc32(times) },
  };
  const json = Buffer.from(JSON.stringify(head));
  const tail = new Uint8Array(tailBytes);
  writeU32(tail, 0, json.length);
  writeU32(tail, 4, crc32(json));
  writeU32(tail, 8, magic);
  return { head, parts: [entries, indexed, times, json, tail] };
}

/** The size of a block's file, without its head. */
export function blockBytes({ entryBytes, indexBytes, timesBytes = 0 }: BlockHead): number {
  return entryBytes + indexBytes + timesBytes;
}

/**
 * A block's range of offsets in taskd.history: from `base` up to but excluding `end`. `count` is the number of runs in
 * the block. Retention may have removed other runs of that range.
 */
export interface BlockRange {
  readonly base: number;
  readonly end: number;
  readonly count: number;
}

/**
 * Returns a block's file name. The name consists of the block's range and its number of runs. When retention rewrites a
 * block, the new block spans more offsets or has fewer runs, so its name always differs from the old one.
 */
export function blockName({ base, end, count }: BlockRange): string {
  return `${String(base).padStart(16, '0')}-${String(end).padStart(16, '0')}-${count}.runs`;
}

/** Parses the name of a block's file. Returns undefined for other names. */
export function parseBlockName(name: string): BlockRange | undefined {
  const match = namePattern.exec(name);
  return match === null ? undefined : { base: Number(match[1]), end: Number(match[2]), count: Number(match[3]) };
}

/**
 * Returns the blocks that no other block covers, oldest first. Block A *covers* block B if A's range includes B's
 * range. If two blocks have the same range, the one with fewer runs covers the other: it is the newer copy, from which
 * retention has removed runs.
 */
export function uncovered<T>(blocks: readonly T[], rangeOf: (block: T) => BlockRange): T[] {
  const sorted = blocks.map((block) => [block, rangeOf(block)] as const);
  sorted.sort(([, a], [, b]) => a.base - b.base || b.end - a.end || a.count - b.count);
  const kept: T[] = [];
  let end = 0;
  for (const [block, range] of sorted) {
    if (range.end > end) kept.push(block);
    end = Math.max(end, range.end);
  }
  return kept;
}

export type Gap = Omit<BlockRange, 'count'>;

/** Returns the ranges of offsets below `end` that are in none of the `blocks`, which must be sorted oldest first. */
export function gapsIn(blocks: readonly Gap[], end: number): Gap[] {
  const gaps: Gap[] = [];
  let base = 0;
  for (const block of [...blocks.filter((each) => each.base < end), { base: end, end }]) {
    if (block.base > base) gaps.push({ base, end: block.base });
    base = Math.max(base, block.end);
  }
  return gaps;
}

async function readAt(handle: FileHandle, position: number, length: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(length);
  const count = await handle.read(bytes, position);
  if (count < length) throw new Error(`the file ends after ${position + count} bytes`);
  return bytes;
}

/** An open handle for reading the entries of a block. */
export interface EntryReader {
  /** Reads a byte range of the file's entries. The block's index gives the position of each entry. */
  read(from: number, to: number): Promise<Buffer>;
  close(): void;
}

export class BlockFile {
  readonly head: BlockHead;
  readonly path: string;
  readonly #files: Files;

  constructor(files: Files, path: string, head: BlockHead) {
    this.#files = files;
    this.path = path;
    this.head = head;
  }

  /** Reads the head of a file. Rejects if the file is damaged. */
  static async open(files: Files, path: string): Promise<BlockFile> {
    const handle = await files.open(path, 'read');
    try {
      const size = await handle.size();
      const start = Math.max(0, size - headBytesUsual);
      const end = await readAt(handle, start, size - start);
      const tail = end.subarray(Math.max(0, end.length - tailBytes));
      if (tail.length < tailBytes || readU32(tail, 8) !== magic) throw new Error('its footer is missing or damaged');
      const length = readU32(tail, 0);
      const headAt = size - tailBytes - length;
      if (headAt < 0) throw new Error('its head is damaged');
      const json = headAt >= start ? end.subarray(headAt - start, -tailBytes) : await readAt(handle, headAt, length);
      if (crc32(json) !== readU32(tail, 4)) throw new Error('its head is damaged');
      return new BlockFile(files, path, JSON.parse(json.toString()) as BlockHead);
    } finally {
      await handle.close();
    }
  }

  async readIndex(): Promise<BlockIndex> {
    const { entryBytes, indexBytes, indexCrc, count, signatureBytes } = this.head;
    const handle = await this.#files.open(this.path, 'read');
    try {
      const bytes = await readAt(handle, entryBytes, indexBytes);
      if (crc32(bytes) !== indexCrc) throw new Error('its index is damaged');
      return decodeIndex(bytes, count, signatureBytes);
    } finally {
      await handle.close();
    }
  }

  /** If the file's times are missing or damaged, computes them from the entries, which is slower. */
  async readTimes(): Promise<BlockTimes> {
    const { entryBytes, indexBytes, timesBytes, timesCrc, count } = this.head;
    const handle = await this.#files.open(this.path, 'read');
    try {
      const stored = timesBytes === undefined ? undefined : await readAt(handle, entryBytes + indexBytes, timesBytes);
      if (stored !== undefined && crc32(stored) === timesCrc) return decodeTimes(stored, count);
      return decodeTimes(timesOfEntries(await this.readIndex(), await readAt(handle, 0, entryBytes)), count);
    } finally {
      await handle.close();
    }
  }

  async openEntries(): Promise<EntryReader> {
    const handle = await this.#files.open(this.path, 'read');
    return {
      read: (from, to) => readAt(handle, from, to - from),
      close: () => void handle.close(),
    };
  }
}
