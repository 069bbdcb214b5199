/**
 * The *lookup* of a block finds its runs by id, creation time and term (see terms.ts), and finds their details. A *row*
 * is a run's place in the block's index. On disk, numbers are little-endian.
 *
 * ```
 * f64 × runs     time at which the run was created
 * f64 × runs     id of the run
 * u32 × runs     shard of the run
 * i32 × terms    the terms of all runs, in the order of the rows
 * u32 × pieces   where each piece ends in the block's details
 * u16 × terms    row of each term
 * u16 × pieces   row of each piece
 * u8  × runs     1 if the entry is the stub of an erased run
 * ```
 */
import { type BlockIndex, blockRunsMax } from './block-index.js';
import { Entry } from './entry.js';
import { termFilter } from './terms.js';

interface RunColumns {
  readonly createdMs: Float64Array;
  readonly runs: Float64Array;
  readonly shards: Uint32Array;
  readonly stubs: Uint8Array;
}

export interface BlockLookup extends RunColumns {
  readonly terms: Int32Array;
  readonly termRows: Uint16Array;
  readonly pieceEnds: Uint32Array;
  readonly pieceRows: Uint16Array;
}

/** The lengths of a lookup's columns. */
export interface LookupCounts {
  readonly runs: number;
  readonly terms: number;
  readonly pieces: number;
}

/** What is always in memory of a lookup. It tells which blocks a read can skip. An absent field excludes nothing. */
export interface BlockSummary {
  /** No run was created before `createdFromMs`, or after `createdUntilMs`. */
  readonly createdFromMs: number;
  readonly createdUntilMs: number;
  /** The lowest and the highest id of each shard. */
  readonly ids?: readonly (readonly [shard: number, lowest: number, highest: number])[];
  /** See `termFilter`. */
  readonly terms?: string;
}

/** False if the block has no run of the shard with an id from `lowest` to `highest`. */
export function mayHaveRuns({ ids }: BlockSummary, shard: number, lowest: number, highest: number): boolean {
  return ids === undefined || ids.some((each) => each[0] === shard && each[1] <= highest && each[2] >= lowest);
}

export function lookupBytes({ runs, terms, pieces }: LookupCounts): number {
  return 21 * runs + 6 * (terms + pieces);
}

/** The columns are views of `bytes`, which must begin at the start of its ArrayBuffer. */
export function decodeLookup({ buffer }: Uint8Array, { runs, terms, pieces }: LookupCounts): BlockLookup {
  const rowsAt = 20 * runs + 4 * (terms + pieces);
  return {
    createdMs: new Float64Array(buffer, 0, runs),
    runs: new Float64Array(buffer, 8 * runs, runs),
    shards: new Uint32Array(buffer, 16 * runs, runs),
    terms: new Int32Array(buffer, 20 * runs, terms),
    pieceEnds: new Uint32Array(buffer, 20 * runs + 4 * terms, pieces),
    termRows: new Uint16Array(buffer, rowsAt, terms),
    pieceRows: new Uint16Array(buffer, rowsAt + 2 * terms, pieces),
    stubs: new Uint8Array(buffer, rowsAt + 2 * (terms + pieces), runs),
  };
}

/** Returns where the pieces of a row begin and end in the block's details. */
export function piecesOf({ pieceRows, pieceEnds }: BlockLookup, row: number): [from: number, to: number][] {
  const pieces: [number, number][] = [];
  for (let i = pieceRows.indexOf(row); pieceRows[i] === row; i++) pieces.push([pieceEnds[i - 1] ?? 0, pieceEnds[i]!]);
  return pieces;
}

export class LookupBuilder {
  createdFromMs: number = Number.POSITIVE_INFINITY;
  createdUntilMs = 0;
  readonly #columns: RunColumns;
  readonly #terms: number[] = [];
  readonly #termRows: number[] = [];
  readonly #pieceEnds: number[] = [];
  readonly #pieceRows: number[] = [];
  #count = 0;
  #lookup: BlockLookup | undefined;

  /** Reuses the memory of `spare`, if given. */
  constructor(spare?: LookupBuilder) {
    const counts = { runs: blockRunsMax, terms: 0, pieces: 0 };
    this.#columns = spare === undefined ? decodeLookup(new Uint8Array(lookupBytes(counts)), counts) : spare.#columns;
  }

  /** Computes the lookup of a file that has none. It has no pieces. */
  static ofEntries({ count, positions }: BlockIndex, entries: Uint8Array): LookupBuilder {
    const builder = new LookupBuilder();
    const entry = new Entry();
    for (let row = 0; row < count; row++) {
      if (!entry.read(entries.subarray(positions[row], positions[row + 1]))) throw new Error('an entry is damaged');
      builder.add(entry);
    }
    return builder;
  }

  add(entry: Entry): void {
    const row = this.#count++;
    const columns = this.#columns;
    columns.createdMs[row] = entry.createdMs;
    columns.runs[row] = entry.run;
    columns.shards[row] = entry.shard;
    columns.stubs[row] = entry.isErased ? 1 : 0;
    if (entry.createdMs < this.createdFromMs) this.createdFromMs = entry.createdMs;
    if (entry.createdMs > this.createdUntilMs) this.createdUntilMs = entry.createdMs;
    entry.addTerms(this.#terms);
    while (this.#termRows.length < this.#terms.length) this.#termRows.push(row);
  }

  /** Adds a piece to the run that was added last. */
  addPiece(bytes: number): void {
    this.#pieceEnds.push((this.#pieceEnds.at(-1) ?? 0) + bytes);
    this.#pieceRows.push(this.#count - 1);
  }

  get counts(): LookupCounts {
    return { runs: this.#count, terms: this.#terms.length, pieces: this.#pieceEnds.length };
  }

  /** A copy, which later runs don't change. */
  get lookup(): BlockLookup {
    if (this.#lookup?.runs.length !== this.#count) this.#lookup = decodeLookup(this.encode(), this.counts);
    return this.#lookup;
  }

  encode(): Uint8Array {
    const bytes = new Uint8Array(lookupBytes(this.counts));
    const copy = decodeLookup(bytes, this.counts);
    for (const column of ['createdMs', 'runs', 'shards', 'stubs'] as const) {
      copy[column].set(this.#columns[column].subarray(0, this.#count));
    }
    copy.terms.set(this.#terms);
    copy.termRows.set(this.#termRows);
    copy.pieceEnds.set(this.#pieceEnds);
    copy.pieceRows.set(this.#pieceRows);
    return bytes;
  }

  summarize(): BlockSummary {
    const { shards, runs } = this.#columns;
    const ids = new Map<number, [number, number, number]>();
    let last: [number, number, number] | undefined;
    for (let row = 0; row < this.#count; row++) {
      const shard = shards[row]!;
      const run = runs[row]!;
      if (last?.[0] !== shard) ids.set(shard, (last = ids.get(shard) ?? [shard, run, run]));
      if (run < last[1]) last[1] = run;
      if (run > last[2]) last[2] = run;
    }
    const { createdUntilMs } = this;
    const createdFromMs = Math.min(this.createdFromMs, createdUntilMs);
    return { createdFromMs, createdUntilMs, ids: [...ids.values()], terms: termFilter(this.#terms) };
  }
}
