/**
 * A block is an immutable file that holds a few thousand ended runs. Runs are removed by replacing the whole file.
 * The block's metadata is called its *head*, although it is stored near the end of the file.
 *
 * ```
 * entries     the values of the records in taskd.history, one after another
 * index       see block-index.ts
 * times       see block-times.ts; not in files of 0.1.0, which ignores them
 * lookup      see block-lookup.ts; this and the next two are not in files of 0.2.0, which ignores them
 * details     the values of the runs' `RunDetail` records, one after another
 * state       a `HistoryState`: the erasures that were known when the block was closed
 * expired     an `ExpiredCounts`: see expired-counts.ts; not in files up to 0.3.0, which ignores it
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
import {
  type BlockLookup,
  type BlockSummary,
  decodeLookup,
  LookupBuilder,
  type LookupCounts,
  lookupBytes,
} from './block-lookup.js';
import type { BlockRange } from './block-ranges.js';
import { type BlockTimes, decodeTimes, timesOfEntries } from './block-times.js';

const magic = 0x544b_4831;
const tailBytes = 12;
/** Size of the first read from the end of the file. This read usually covers the whole head. */
const headBytesUsual = 16 * 1024;

/**
 * For each shard, its latest run in the history. `run` is the run's id. `cause` is the offset, in the shard's log, of
 * the record that ended the run.
 */
export type Ends = readonly (readonly [shard: number, cause: number, run: number])[];

/** What the head says about the counts of expired runs. */
export interface ExpiredSummary {
  readonly groups: number;
  readonly runs: number;
  /** The range of the minutes in which the runs ended. */
  readonly fromMs: number;
  readonly untilMs: number;
  /** The size of the counts of each app. */
  readonly apps: readonly (readonly [name: string, bytes: number])[];
}

export interface BlockHead extends BlockRange {
  readonly entryBytes: number;
  readonly indexBytes: number;
  readonly signatureBytes: number;
  /** The signatures cover this many bytes of each field. Files up to 0.6.0 lack it, and cover 1,024. */
  readonly signedBytes?: number;
  readonly indexCrc: number;
  /** Of all bytes before the head. Not in files up to 0.3.0. */
  readonly bodyCrc?: number;
  readonly timesBytes?: number;
  readonly timesCrc?: number;
  readonly lookup?: LookupCounts & { readonly crc: number };
  readonly summary?: BlockSummary;
  /** The size of the details of each app that has some. */
  readonly details?: readonly (readonly [app: string, bytes: number])[];
  readonly state?: { readonly bytes: number; readonly crc: number };
  readonly expired?: ExpiredSummary & { readonly bytes: number; readonly crc: number };
  /**
   * Expired runs that ended before this time may be missing from the counts. Only rewritten files have this, but not
   * those up to 0.3.0. Use `countedFromMs` of coverage.ts.
   */
  readonly countedFromMs?: number;
  /** How many runs of the range were lost to the limits of the history. Use `removedRuns`. */
  readonly removed?: number;
  /** The earliest and latest end times of the block's runs, including those in `expired`. */
  readonly fromMs: number;
  readonly untilMs: number;
  /** When the newest run was added to the history. The retention period starts at this time. */
  readonly storedMs: number;
  /** The size of the entries of each app. */
  readonly apps: readonly (readonly [name: string, bytes: number])[];
  /** Number of dead letters: runs that failed or timed out. */
  readonly dead: number;
  /** The same for each app that has some. Absent if none has, and in files up to 0.4.0. */
  readonly deadByApp?: readonly (readonly [app: string, count: number])[];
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

export interface BlockContent {
  readonly entries: Uint8Array;
  readonly index: BlockIndex;
  readonly times: Uint8Array;
  readonly lookup: LookupBuilder;
  readonly details: readonly Uint8Array[];
  readonly state: Uint8Array | undefined;
  readonly expired: { readonly bytes: Uint8Array; readonly summary: ExpiredSummary } | undefined;
}

/** Many small pieces are cheaper to write as one. A copy of large ones would only bring the next garbage collection nearer. */
function joinedIfSmall(pieces: readonly Uint8Array[]): readonly Uint8Array[] {
  const bytes = pieces.reduce((sum, { length }) => sum + length, 0);
  return bytes < pieces.length * 16 * 1024 ? [Buffer.concat(pieces)] : pieces;
}

export function encodeBlock(content: BlockContent, fields: HeadFields): EncodedBlock {
  const { entries, index, times, details, state, expired } = content;
  const indexed = encodeIndex(index);
  const lookup = content.lookup.encode();
  const body = [entries, indexed, times, lookup, ...joinedIfSmall(details), state ?? new Uint8Array(0)];
  if (expired !== undefined) body.push(expired.bytes);
  const head: BlockHead = {
    ...fields,
    bodyCrc: body.reduce((crc, part) => crc32(part, crc), 0),
    ...{ count: index.count, entryBytes: entries.length, indexBytes: indexed.length },
    ...{ signatureBytes: index.signatureBytes, indexCrc: crc32(indexed) },
    ...{ timesBytes: times.length, timesCrc: crc32(times) },
    ...{ lookup: { ...content.lookup.counts, crc: crc32(lookup) }, summary: content.lookup.summarize() },
    ...(state && { state: { bytes: state.length, crc: crc32(state) } }),
    ...(expired && { expired: { ...expired.summary, bytes: expired.bytes.length, crc: crc32(expired.bytes) } }),
  };
  const json = Buffer.from(JSON.stringify(head));
  const tail = new Uint8Array(tailBytes);
  writeU32(tail, 0, json.length);
  writeU32(tail, 4, crc32(json));
  writeU32(tail, 8, magic);
  return { head, parts: [...body, json, tail] };
}

const lookupAt = ({ entryBytes, indexBytes, timesBytes = 0 }: BlockHead): number =>
  entryBytes + indexBytes + timesBytes;
const detailsAt = (head: BlockHead): number =>
  lookupAt(head) + (head.lookup === undefined ? 0 : lookupBytes(head.lookup));
const detailBytes = ({ details = [] }: BlockHead): number => details.reduce((sum, [, bytes]) => sum + bytes, 0);

/** The size of a block's file, without its head. */
export function blockBytes(head: BlockHead): number {
  return detailsAt(head) + detailBytes(head) + (head.state?.bytes ?? 0) + (head.expired?.bytes ?? 0);
}

/** For a file of 0.2.0, this also counts the duplicates that were skipped. */
export function removedRuns({ removed, base, end, count }: BlockHead): number {
  return removed ?? end - base - count;
}

async function readAt(handle: FileHandle, position: number, length: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(length);
  const count = length === 0 ? 0 : await handle.read(bytes, position);
  if (count < length) throw new Error(`the file ends after ${position + count} bytes`);
  return bytes;
}

/** An open handle for reading the entries of a block. */
export interface EntryReader {
  /** Reads a byte range of the file's entries. The block's index gives the position of each entry. */
  read(from: number, to: number): Promise<Buffer>;
  /** Reads a byte range of the details. The block's lookup gives the position of each piece. */
  readDetails(from: number, to: number): Promise<Buffer>;
  close(): void;
}

export class BlockFile {
  readonly head: BlockHead;
  readonly path: string;
  readonly detailBytes: number;
  /** For a file without a lookup, this says little until `readLookup` has computed one. */
  summary: BlockSummary;
  readonly #files: Files;

  constructor(files: Files, path: string, head: BlockHead) {
    this.#files = files;
    this.path = path;
    this.head = head;
    this.detailBytes = detailBytes(head);
    this.summary = head.summary ?? { createdFromMs: 0, createdUntilMs: head.untilMs };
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

  /** Reads the whole file, and rejects if it is damaged. Without `bodyCrc`, only the index can be checked. */
  async verify(): Promise<void> {
    const { bodyCrc } = this.head;
    if (bodyCrc === undefined) await this.readIndex();
    else if (crc32(await this.#read(0, blockBytes(this.head))) !== bodyCrc) throw new Error('its content is damaged');
  }

  async readIndex(): Promise<BlockIndex> {
    const { entryBytes, indexBytes, indexCrc, count, signatureBytes } = this.head;
    const bytes = await this.#read(entryBytes, indexBytes);
    if (crc32(bytes) !== indexCrc) throw new Error('its index is damaged');
    return decodeIndex(bytes, count, signatureBytes);
  }

  /** If the file's times are missing or damaged, computes them from the entries, which is slower. */
  async readTimes(): Promise<BlockTimes> {
    const { entryBytes, indexBytes, timesBytes, timesCrc, count } = this.head;
    const stored = timesBytes === undefined ? undefined : await this.#read(entryBytes + indexBytes, timesBytes);
    const isIntact = stored !== undefined && crc32(stored) === timesCrc;
    const bytes = isIntact ? stored : timesOfEntries(await this.readIndex(), await this.#read(0, entryBytes));
    return { ...decodeTimes(bytes, count), expired: await this.readExpired() };
  }

  /** See `BlockTimes.expired`. */
  async readExpired(): Promise<Uint8Array | undefined> {
    const { expired } = this.head;
    if (expired === undefined) return new Uint8Array(0);
    const bytes = await this.#read(blockBytes(this.head) - expired.bytes, expired.bytes);
    return crc32(bytes) === expired.crc ? bytes : undefined;
  }

  /** If the file's lookup is missing or damaged, computes it from the entries. The details can't be found then. */
  async readLookup(): Promise<BlockLookup> {
    const { lookup, entryBytes } = this.head;
    const stored = lookup && (await this.#read(lookupAt(this.head), lookupBytes(lookup)));
    if (lookup !== undefined && crc32(stored!) === lookup.crc) return decodeLookup(stored!, lookup);
    const computed = LookupBuilder.ofEntries(await this.readIndex(), await this.#read(0, entryBytes));
    this.summary = computed.summarize();
    return computed.lookup;
  }

  /** Returns undefined if the file has no state, or a damaged one. */
  async readState(): Promise<Buffer | undefined> {
    const { state } = this.head;
    const bytes = state && (await this.#read(detailsAt(this.head) + this.detailBytes, state.bytes));
    return bytes !== undefined && crc32(bytes) === state?.crc ? bytes : undefined;
  }

  async openEntries(): Promise<EntryReader> {
    const handle = await this.#files.open(this.path, 'read');
    return {
      read: (from, to) => readAt(handle, from, to - from),
      readDetails: (from, to) => readAt(handle, detailsAt(this.head) + from, to - from),
      close: () => void handle.close(),
    };
  }

  async #read(position: number, length: number): Promise<Buffer> {
    const handle = await this.#files.open(this.path, 'read');
    return readAt(handle, position, length).finally(() => handle.close());
  }
}
