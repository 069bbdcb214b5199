import { type Entry, readPiece } from './entry.js';

/** Room for the details of two of the largest runs. */
const bytesMax = 160 * 1024 * 1024;
/** Counted for each piece, besides its own size. */
const overheadBytes = 256;
/** A writer needs seconds for a run. After this time, it has most likely stopped, and the next one begins again. */
const waitMsMax = 600_000;

export const noPieces: readonly Uint8Array[] = [];

interface WaitingRun {
  /** Where and when the first piece was stored in the topic. */
  readonly offset: number;
  readonly storedMs: number;
  readonly pieces: Uint8Array[];
  bytes: number;
}

/**
 * Holds the pieces of details (`RunDetail` records) until their run's entry arrives. So a run's details are always in the
 * same block as its entry, and no file has details without an entry.
 */
export class WaitingPieces {
  /** By `shard:run`, oldest first. */
  readonly #runs = new Map<string, WaitingRun>();
  #bytes = 0;

  /** The offset of the oldest waiting piece, or infinity. After a restart, the topic must be read from there. */
  get firstOffset(): number {
    return this.#runs.values().next().value?.offset ?? Number.POSITIVE_INFINITY;
  }

  add(offset: number, value: Uint8Array, storedMs: number): void {
    const piece = readPiece(value);
    if (piece === undefined) return;
    const key = `${piece.shard}:${piece.run}`;
    const first = this.#runs.get(key)?.pieces[0];
    // Two writers may take turns. If they write the same pieces, neither must undo the progress of the other.
    if (piece.index === 0 && (first === undefined || Buffer.compare(first, value) !== 0)) {
      this.#drop(key);
      this.#runs.set(key, { offset, storedMs, pieces: [], bytes: 0 });
    }
    const run = this.#runs.get(key);
    if (run?.pieces.length !== piece.index) return;
    // Copy the value, which would otherwise keep its whole batch in memory.
    run.pieces.push(Buffer.from(value));
    run.bytes += value.length + overheadBytes;
    this.#bytes += value.length + overheadBytes;
    this.#dropWhile(() => this.#bytes > bytesMax);
  }

  /** Removes the pieces of the entry's run, and returns those that count. */
  take(entry: Entry, storedMs: number): readonly Uint8Array[] {
    if (this.#runs.size === 0) return noPieces;
    const key = `${entry.shard}:${entry.run}`;
    const pieces = this.#runs.get(key)?.pieces.slice(0, entry.isErased ? 0 : entry.detailPieces);
    this.#drop(key);
    this.#dropWhile((run) => storedMs - run.storedMs > waitMsMax);
    return pieces ?? noPieces;
  }

  /** Gives up the runs whose first piece is below `offset`. */
  dropBelow(offset: number): void {
    this.#dropWhile((run) => run.offset < offset);
  }

  #dropWhile(isDropped: (oldest: WaitingRun) => boolean): void {
    for (const [key, run] of this.#runs) {
      if (!isDropped(run)) return;
      this.#drop(key);
    }
  }

  #drop(key: string): void {
    this.#bytes -= this.#runs.get(key)?.bytes ?? 0;
    this.#runs.delete(key);
  }
}
