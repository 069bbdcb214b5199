import { ByteInterner } from '../../../base/byte-interner.js';
import { digestsIn } from '../../../base/digest.js';
import { formatRunId } from '../../../model/run-id.js';
import type { Range } from '../../../net/wire/fields.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { computeBytesMax } from '../../../runtime/compute.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import { type BlockContent, type BlockHead, type EncodedBlock, type Ends, encodeBlock } from './block-file.js';
import { type BlockIndex, blockRunsMax, type GrowingIndex, newIndex } from './block-index.js';
import { type BlockLookup, type BlockSummary, LookupBuilder } from './block-lookup.js';
import { type BlockTimes, decodeTimes, encodeTimes, type Processors } from './block-times.js';
import { Entry } from './entry.js';
import { entryScan, scanEntries } from './entry-scan.js';
import { foldSignatures, groupRuns, signatureBytesMax, signedBytesMax } from './run-text.js';
import { noPieces } from './waiting-pieces.js';

/** A *block* is one file of the history, with one entry per run. A block is full at this many entry bytes. */
const entryBytesMax = 4 * 1024 * 1024;
/** A block is also full at this many bytes of details. Its last run's details may be much larger. */
export const detailBytesMax: number = 16 * 1024 * 1024;
/** A block is also full at this many runs, provided that their end times span at least `spanMsMin`. */
const runsUsual = 4_096;
/**
 * A block can grow past `runsUsual` while its runs' end times span less than this. That reduces the number of files
 * written under heavy load, which matters because syncing each file delays the syncs of the partition logs.
 */
const spanMsMin = 500;

/** The rows from `from` up to but excluding `to`. */
interface Slice {
  readonly from: number;
  readonly to: number;
  readonly inputs: Parameters<typeof scanEntries>;
}

type FinishOptions = Partial<Pick<BlockContent, 'state' | 'expired'> & Pick<BlockHead, 'revision' | 'countedFromMs'>>;

export function isDead(state: number): boolean {
  return state === taskd.RunState.DEAD || state === taskd.RunState.TIMED_OUT;
}

/**
 * Collects runs in memory until they are written to a block file. Searches already include these runs. Their text is
 * scanned (see entry-scan.ts) only when a search or the file needs the signatures.
 */
export class BlockBuilder {
  /** Offset in taskd.history at which the block begins. */
  readonly base: number;
  /** Offset after the last record that was read from taskd.history. */
  end: number;
  fromMs: number = Number.POSITIVE_INFINITY;
  untilMs = 0;
  storedMs = 0;
  /** See `BlockHead.removed`. */
  removed = 0;
  detailBytes = 0;
  readonly signedBytes: number = signedBytesMax;
  readonly #index: GrowingIndex;
  readonly #lookup: LookupBuilder;
  /** The pieces of the details, each with the index of its app. */
  readonly #pieces: { readonly app: number; readonly value: Uint8Array }[] = [];
  readonly #waitsMs: Float32Array;
  readonly #durationsMs: Float32Array;
  readonly #processors: Processors;
  /** Four tables that map names to indexes: one each for apps, jobs, workers and processors. */
  readonly #names: readonly ByteInterner<number>[];
  /** Total entry bytes per app, indexed like the app names. */
  readonly #appBytes: number[] = [];
  /** The number of dead letters, by the index of their app. */
  readonly #dead = new Map<number, number>();
  readonly replays: string[] = [];
  /** How many runs have been scanned. */
  #scanned = 0;
  /** True if a scanned entry has an artifact digest. */
  #hasDigests = false;
  #entries: Buffer;
  #bytes = 0;

  /** Reuses the memory of `spare`, if given. `spare` must not be read afterwards. */
  constructor(base: number, spare?: BlockBuilder) {
    this.base = base;
    this.end = base;
    this.#index = newIndex(spare === undefined ? undefined : spare.#index);
    this.#lookup = new LookupBuilder(spare === undefined ? undefined : spare.#lookup);
    this.#waitsMs = spare === undefined ? new Float32Array(blockRunsMax) : spare.#waitsMs;
    this.#durationsMs = spare === undefined ? new Float32Array(blockRunsMax) : spare.#durationsMs;
    this.#entries = spare === undefined ? Buffer.allocUnsafeSlow(entryBytesMax / 2) : spare.#entries;
    this.#processors = {
      names: [],
      rows: spare === undefined ? new Uint16Array(blockRunsMax) : spare.#processors.rows,
    };
    this.#names = [...this.#index.names, this.#processors.names].map(
      (names) => new ByteInterner((bytes) => (names as string[]).push(Buffer.from(bytes).toString()) - 1),
    );
  }

  get count(): number {
    return this.#index.count;
  }

  /** The size of the entries and the details. */
  get bytes(): number {
    return this.#bytes + this.detailBytes;
  }

  get apps(): BlockHead['apps'] {
    return this.#index.names[0].map((name, i) => [name, this.#appBytes[i]!]);
  }

  get summary(): BlockSummary {
    return { createdFromMs: this.#lookup.createdFromMs, createdUntilMs: this.#lookup.createdUntilMs };
  }

  get isFull(): boolean {
    if (this.count >= runsUsual && this.untilMs - this.fromMs >= spanMsMin) return true;
    return this.count === blockRunsMax || this.#bytes >= entryBytesMax || this.detailBytes >= detailBytesMax;
  }

  /** Adds a run. `entry` is the record at `offset`, and `storedMs` is its append time. Keeps `pieces`. */
  add(offset: number, entry: Entry, storedMs: number, pieces: readonly Uint8Array[] = noPieces): void {
    const { value } = entry;
    const index = this.#index;
    const at = index.count;
    this.#append(value);
    index.offsets[at] = offset;
    index.endedMs[at] = entry.endedMs;
    index.positions[at + 1] = this.#bytes;
    const app = this.#name(0, value, entry.app);
    index.apps[at] = app;
    index.jobs[at] = this.#name(1, value, entry.job);
    index.workers[at] = this.#name(2, value, entry.worker);
    this.#processors.rows[at] = this.#name(3, value, entry.processor);
    index.states[at] = entry.state;
    this.#waitsMs[at] = entry.waitMs;
    this.#durationsMs[at] = entry.durationMs;
    index.count++;
    this.fromMs = Math.min(this.fromMs, entry.endedMs);
    this.untilMs = Math.max(this.untilMs, entry.endedMs);
    this.storedMs = Math.max(this.storedMs, storedMs);
    this.#appBytes[app] = (this.#appBytes[app] ?? 0) + value.length;
    this.#lookup.add(entry);
    for (let i = 0; i < pieces.length; i++) {
      this.#pieces.push({ app, value: pieces[i]! });
      this.#lookup.addPiece(pieces[i]!.length);
      this.detailBytes += pieces[i]!.length;
    }
    if (isDead(entry.state) && !entry.isErased) this.#dead.set(app, (this.#dead.get(app) ?? 0) + 1);
    if (entry.replayOf >= 0) this.replays.push(formatRunId(entry.shard, entry.replayOf));
  }

  /** See `BlockHead.artifacts`. */
  get artifacts(): NonNullable<BlockHead['artifacts']> {
    const { apps, positions, count } = this.#index;
    const byApp = new Map<number, Set<string>>();
    this.#scanRest();
    const note = (app: number, value: Uint8Array): void => {
      for (const hex of digestsIn(value)) byApp.set(app, (byApp.get(app) ?? new Set<string>()).add(hex));
    };
    for (let at = 0; at < count && this.#hasDigests; at++)
      note(apps[at]!, this.#entries.subarray(positions[at], positions[at + 1]));
    for (const { app, value } of this.#pieces) note(app, value);
    return Array.from(byApp, ([app, digests]) => [
      this.#index.names[0][app]!,
      Buffer.from([...digests].join(''), 'hex').toString('base64'),
    ]);
  }

  index(): Promise<BlockIndex> {
    this.#scanRest();
    return Promise.resolve({ ...this.#index });
  }

  lookup(): Promise<BlockLookup> {
    return Promise.resolve(this.#lookup.lookup);
  }

  times(): Promise<BlockTimes> {
    return Promise.resolve(decodeTimes(this.#encodeTimes(), this.count));
  }

  open(): Promise<this> {
    return Promise.resolve(this);
  }

  read(from: number, to: number): Promise<Buffer> {
    return Promise.resolve(this.#entries.subarray(from, to));
  }

  /** The range must consist of whole pieces. */
  readDetails(from: number, to: number): Promise<Buffer> {
    const { pieceEnds } = this.#lookup.lookup;
    const pieces = this.#pieces.filter((_, i) => pieceEnds[i]! > from && pieceEnds[i]! <= to);
    return Promise.resolve(Buffer.concat(pieces.map(({ value }) => value)));
  }

  close(): void {}

  /** Returns a copy of this block without its details. */
  withoutDetails(): BlockBuilder {
    const copy = new BlockBuilder(this.base);
    const { count, offsets, positions } = this.#index;
    const entry = new Entry();
    for (let row = 0; row < count; row++) {
      entry.read(this.#entries.subarray(positions[row], positions[row + 1]));
      copy.add(offsets[row]!, entry, this.storedMs);
    }
    copy.end = this.end;
    copy.removed = this.removed;
    return copy;
  }

  /**
   * Does the slow part of `finish` in advance, a slice at a time: on the compute thread if that takes the slice, and
   * otherwise in line. Returns early once `isUrgent` is true. No run may be added meanwhile.
   */
  async scan({ clock, computeThread }: Runtime, isUrgent: () => boolean = () => false): Promise<void> {
    while (this.#scanned < this.count && !isUrgent()) {
      const slice = this.#nextSlice();
      const result = await computeThread?.offer(entryScan, slice.inputs);
      this.#noteScan(slice, result ?? scanEntries(...slice.inputs));
      if (result === undefined && this.#scanned < this.count) await elapse(clock, 0);
    }
  }

  /**
   * Returns the content of the block's file. `ends` must give the latest run of each shard in the whole history so far,
   * that is, in this block and all earlier blocks together.
   */
  finish(ends: Ends, { state, expired, revision = 0, countedFromMs }: FinishOptions = {}): EncodedBlock {
    this.#scanRest();
    const { bytes: signatures, size } = foldSignatures(this.#index.signatures, Math.ceil(this.count / groupRuns));
    const details = new Map<string, number>();
    for (const { app, value } of this.#pieces) {
      const name = this.#index.names[0][app]!;
      details.set(name, (details.get(name) ?? 0) + value.length);
    }
    const deadByApp = Array.from(this.#dead, ([app, count]) => [this.#index.names[0][app]!, count] as const);
    const dead = deadByApp.reduce((sum, [, count]) => sum + count, 0);
    const earliestMs = Math.min(this.fromMs, expired?.summary.fromMs ?? this.fromMs);
    // In an empty block, that is Infinity. The file's head is JSON, which can't store that value.
    const fromMs = Number.isFinite(earliestMs) ? earliestMs : 0;
    const untilMs = Math.max(this.untilMs, expired?.summary.untilMs ?? 0);
    return encodeBlock(
      {
        entries: this.#entries.subarray(0, this.#bytes),
        index: { ...this.#index, signatures, signatureBytes: size },
        times: this.#encodeTimes(),
        lookup: this.#lookup,
        details: this.#pieces.map(({ value }) => value),
        state,
        expired,
      },
      {
        ...{ base: this.base, end: this.end, fromMs, untilMs, storedMs: this.storedMs },
        ...{ apps: this.apps, dead, replays: this.replays, artifacts: this.artifacts, ends },
        ...{ details: [...details], removed: this.removed, revision, signedBytes: this.signedBytes },
        ...(countedFromMs !== undefined && { countedFromMs }),
        ...(dead > 0 && { deadByApp }),
      },
    );
  }

  #encodeTimes(): Buffer {
    return encodeTimes(this.#index, this.#waitsMs, this.#durationsMs, this.#processors);
  }

  #scanRest(): void {
    while (this.#scanned < this.count) {
      const slice = this.#nextSlice();
      this.#noteScan(slice, scanEntries(...slice.inputs));
    }
  }

  /** Takes as many groups as the compute thread accepts, but at least one. A partly scanned group is scanned again. */
  #nextSlice(): Slice {
    const { count, positions } = this.#index;
    const from = this.#scanned - (this.#scanned % groupRuns);
    const groupAfter = (row: number): number => Math.min(count, row + groupRuns);
    const bytesTo = (row: number): number => positions[row]! - positions[from]! + 4 * (row - from + 1);
    let to = groupAfter(from);
    while (to < count && bytesTo(groupAfter(to)) <= computeBytesMax) to = groupAfter(to);
    const positionBytes = new Uint8Array(positions.buffer, positions.byteOffset + 4 * from, 4 * (to - from + 1));
    return { from, to, inputs: [this.#entries.subarray(positions[from], positions[to]), positionBytes] };
  }

  #noteScan({ from, to }: Slice, result: Uint8Array): void {
    this.#index.signatures.set(result.subarray(0, -1), (from / groupRuns) * signatureBytesMax);
    this.#hasDigests ||= result.at(-1) === 1;
    // A search may have scanned further while the thread was working.
    this.#scanned = Math.max(this.#scanned, to);
  }

  #append(value: Uint8Array): void {
    const end = this.#bytes + value.length;
    if (end > this.#entries.length) {
      // Copy to a new buffer instead of resizing, because a search may still be reading the old buffer.
      const larger = Buffer.allocUnsafeSlow(Math.max(end, 2 * this.#entries.length));
      larger.set(this.#entries.subarray(0, this.#bytes));
      this.#entries = larger;
    }
    this.#entries.set(value, this.#bytes);
    this.#bytes = end;
  }

  #name(kind: 0 | 1 | 2 | 3, value: Uint8Array, { start, end }: Range): number {
    const known = this.#names[kind]!;
    return known.at(known.intern(value, start, end, 0));
  }
}
