import type { NumberList } from '../../../../base/number-list.js';
import type { Sliced } from '../../../../base/sliced.js';
import { FieldReader, type Range } from '../../../../net/wire/fields.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';

/**
 * A feature's share of a checkpoint: one field of `SavedState`. The class that holds the feature's state usually is its
 * section. If the state is spread over several classes, a file `saved-*.ts` in the feature's folder makes the section.
 *
 * The shard stands still while it is read. So state that grows with the runs belongs into a `FrozenSection`.
 */
export interface Section<Entry> extends Restorable<Entry> {
  /** An entry has a bounded size. Undefined is a break: see base/sliced.ts. */
  saved(): Iterable<Entry | undefined>;
  /** Adds the offsets of the log records that the state refers to. The cleaner keeps only these. -1 is ignored. */
  addNeeded?(offsets: NumberList): Sliced;
}

/** What a `FrozenSection` has frozen. It is like a `Section`, but only `whileStill` may read the live state. That is called first. */
export interface FrozenContent<Entry> {
  whileStill?(): Sliced;
  /** `rows` has the rows of all runs, by ascending id. */
  saved(rows: Uint32Array): Iterable<Entry | undefined>;
  addNeeded?(offsets: NumberList): Sliced;
}

export interface Restorable<Entry, Restored = Entry> {
  /** Gets each entry of `saved`, after all earlier sections are restored. Byte arrays are views into the checkpoint. */
  restore(entry: Restored, loading: Loading): void;
  /** Called after the last entry, before a later section is restored. Not called if there was none. */
  restored?(): Sliced;
  /** Called when all sections are restored. */
  loaded?(loading: Loading): Sliced;
  /** The results of runs, in any shard, that an app's jobs and runs use as inputs. The cleaner keeps them too. */
  inputs?(): Iterable<{ readonly appId: number; readonly inputs: readonly taskd.Input[] }>;
  /** Restoring takes about as long as replaying this many records. Default: 0. */
  weight?(): number;
  /** Maximum number of entries in one part, for sections with large entries. */
  readonly partEntriesMax?: number;
  /** For entries whose sizes differ widely: as how many entries this one counts in a part. */
  sizeOf?(entry: Entry): number;
}

/** An entry that is not decoded: the bytes of its part from `start` to `end`. Both it and these bytes are reused. */
export class RawEntry implements Range {
  readonly part: Uint8Array;
  /** Over the whole part. */
  readonly view: DataView;
  start = 0;
  end: number;
  readonly #reader = new FieldReader();
  readonly #buffer: ArrayBufferLike;
  readonly #byteOffset: number;

  constructor(part: Uint8Array) {
    this.#buffer = part.buffer;
    this.#byteOffset = part.byteOffset;
    this.end = part.length;
    // Readers are faster if they never see a Buffer.
    this.part = new Uint8Array(this.#buffer, this.#byteOffset, this.end);
    this.view = new DataView(this.#buffer, this.#byteOffset, this.end);
  }

  /** A reader of the entry's fields. Its ranges are within `part`. */
  fields(): FieldReader {
    this.#reader.begin(this.part, this.start, this.end);
    return this.#reader;
  }

  get bytes(): Uint8Array {
    return new Uint8Array(this.#buffer, this.#byteOffset + this.start, this.end - this.start);
  }
}

export interface Loading {
  readonly monoMs: number;
  /**
   * For each column of the run table that refers to another table: maps an index in the checkpoint to the index of the
   * same entry in this process.
   */
  readonly indexes: Record<IndexColumn, number[]>;
}

export type IndexColumn = 'queue' | 'spec' | 'policy' | 'worker' | 'job';

/** Copies the fields that a state and its message have in common, in either direction. Returns `to`. */
export function copyFields<To, Name extends keyof To>(
  names: readonly Name[],
  from: NoInfer<Pick<To, Name>>,
  to: To,
): To {
  for (const name of names) to[name] = from[name];
  return to;
}

/** Yields the entries in lists of at most `max`. */
export function* inParts<T>(entries: Iterable<T>, max: number): Generator<T[]> {
  let part: T[] = [];
  for (const entry of entries) {
    if (part.push(entry) < max) continue;
    yield part;
    part = [];
  }
  if (part.length > 0) yield part;
}
