import { OptionalColumn } from '../../containers/columns.js';
import { packNumbers, unpackNumbers } from '../../formats/packed-numbers.js';
import type { Entry } from '../journals/journal.js';
import type { Timeline } from './timeline.js';

const chunkBytes = 64 * 1024;

interface Chunk {
  /** Lists of packed numbers. Each has a run's id, and then its entries, field by field. */
  readonly bytes: Uint8Array;
  used: number;
  /** By run: the rest of the timelines that have more than entries. */
  readonly rests: Map<number, Omit<Timeline, 'entries'>>;
  /** The highest offset of a record that has ended one of its runs. */
  lastCause: number;
  /** Its part of `KeptTimelines.size`. */
  size: number;
}

/** Copies of timelines that the history lacks. There can be millions, so their entries are stored outside the heap. */
export class KeptTimelines {
  /** The sum of the sizes that `add` has got. */
  size = 0;
  readonly #chunks = new Map<number, Chunk>();
  #lastNumber = 0;
  /** By row: a chunk's number times `chunkBytes`, plus a position in it. It may be that of the row's earlier run. */
  #places = new OptionalColumn();

  add(
    row: number,
    run: number,
    cause: number,
    { entries, inbox, attempts, isForgotten }: Timeline,
    size: number,
  ): void {
    const numbers = [run];
    for (const { at } of entries) numbers.push(at);
    for (const { closes } of entries) numbers.push(closes);
    for (const { appendMs } of entries) numbers.push(appendMs);
    const packed = packNumbers(numbers);
    let chunk = this.#chunks.get(this.#lastNumber);
    // The limit on the size lets `dropBefore` free room in small steps.
    if (chunk === undefined || chunk.used + packed.length > chunkBytes || chunk.size >= chunkBytes / 8) {
      const bytes = new Uint8Array(Math.max(chunkBytes, packed.length));
      this.#chunks.set(++this.#lastNumber, (chunk = { bytes, used: 0, rests: new Map(), lastCause: cause, size: 0 }));
    }
    this.#places.set(row, this.#lastNumber * chunkBytes + chunk.used);
    chunk.bytes.set(packed, chunk.used);
    chunk.used += packed.length;
    if (inbox.length + attempts.length > 0 || isForgotten) chunk.rests.set(run, { inbox, attempts, isForgotten });
    chunk.lastCause = Math.max(chunk.lastCause, cause);
    chunk.size += size;
    this.size += size;
  }

  get(row: number, run: number): Timeline | undefined {
    const place = this.#places.get(row) ?? 0;
    const chunk = this.#chunks.get(Math.floor(place / chunkBytes));
    if (chunk === undefined) return undefined;
    const numbers = unpackNumbers(chunk.bytes.subarray(place % chunkBytes));
    if (numbers[0] !== run) return undefined;
    const entries: Entry[] = [];
    for (let i = 1, count = (numbers.length - 1) / 3; i <= count; i++) {
      entries.push({ at: numbers[i]!, closes: numbers[count + i]!, appendMs: numbers[2 * count + i]! });
    }
    return { entries, inbox: [], attempts: [], isForgotten: false, ...chunk.rests.get(run) };
  }

  /** Frees the chunks whose runs have all ended before the offset `cause`. */
  dropBefore(cause: number): void {
    for (const [number, { lastCause, size }] of this.#chunks) {
      if (lastCause >= cause) continue;
      this.#chunks.delete(number);
      this.size -= size;
      if (this.#chunks.size === 0) this.#places = new OptionalColumn();
    }
  }
}
