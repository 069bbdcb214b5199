/**
 * Reads a shard's state as it was at one offset, for a checkpoint or for the list of the records that it needs. That takes
 * two steps:
 *
 * 1. `whileStill` reads the sections on the heap. The shard must neither replay nor decide until it is done.
 * 2. `afterwards` reads the frozen sections, which hold nearly all of a large state. The shard may go on.
 *
 * Without room for copies, the first step does everything.
 */
import type { NumberList } from '../../../../base/number-list.js';
import type { Sliced } from '../../../../base/sliced.js';
import { type CopyRoom, Freeze } from '../containers/freeze.js';
import type { FrozenContent, Section } from '../formats/section.js';
import type { FrozenSection } from '../tables/runs/frozen-section.js';
import type { FrozenRuns, RunTable } from '../tables/runs/run-table.js';

/** What is wanted of the state. */
export interface Reading {
  /** Gets each part of the checkpoint. Concatenated, the parts form one `SavedStates` message. */
  readonly add?: (part: Uint8Array) => void;
  /** Gets the offsets of the log records that the state refers to. */
  readonly needed?: NumberList | undefined;
}

/** A section, and how its entries become parts. */
export interface Encodable {
  readonly section: Section<unknown> | FrozenSection<unknown>;
  encode(entries: Iterable<unknown>, add: (part: Uint8Array) => void): Sliced;
}

export class FrozenState {
  readonly #sections: readonly Encodable[];
  readonly #reading: Reading;
  readonly #goesOn: boolean;
  readonly #freeze: Freeze;
  readonly #runs: FrozenRuns;
  readonly #contents = new Map<Encodable, FrozenContent<unknown>>();
  /** The sections on the heap that are encoded, and wait for their turn. */
  readonly #parts = new Map<Encodable, Uint8Array[]>();

  /** Freezes the state now. Without `room`, the shard stands still throughout. */
  constructor(runs: RunTable, sections: readonly Encodable[], reading: Reading, room?: CopyRoom) {
    this.#sections = sections;
    this.#reading = reading;
    this.#goesOn = room !== undefined;
    this.#freeze = new Freeze(room);
    this.#runs = runs.frozen(this.#freeze);
    for (const each of sections) {
      if ('frozen' in each.section) this.#contents.set(each, each.section.frozen(this.#freeze, this.#runs));
    }
  }

  /** Like `afterwards`, this throws `thawed` once the copies have outgrown their room. */
  whileStill(): Sliced {
    return this.#freeze.reading(this.#readHeap());
  }

  *afterwards(): Sliced {
    if (this.#goesOn) yield* this.#freeze.reading(this.#readRest());
  }

  /** Call this in any case. Until then, the shard copies the chunks that it changes. */
  end(): void {
    this.#freeze.end();
    this.#parts.clear();
    this.#contents.clear();
  }

  *#readHeap(): Sliced {
    const { add, needed } = this.#reading;
    for (const each of this.#sections) {
      const { section } = each;
      if ('frozen' in section) {
        yield* this.#contents.get(each)!.whileStill?.() ?? [];
        continue;
      }
      if (needed !== undefined) yield* section.addNeeded?.(needed) ?? [];
      if (add === undefined || !this.#goesOn) continue;
      const parts: Uint8Array[] = [];
      this.#parts.set(each, parts);
      yield* each.encode(section.saved(), (part) => this.#freeze.takes(part.length) && parts.push(part));
    }
    if (!this.#goesOn) yield* this.#readRest();
  }

  *#readRest(): Sliced {
    const { add, needed } = this.#reading;
    if (add !== undefined) yield* this.#save(add);
    if (needed !== undefined) for (const content of this.#contents.values()) yield* content.addNeeded?.(needed) ?? [];
  }

  *#save(add: (part: Uint8Array) => void): Sliced {
    const rows = yield* this.#runs.sortedById((visit) => this.#runs.eachRow(visit));
    for (const each of this.#sections) {
      const { section } = each;
      const parts = this.#parts.get(each)?.reverse();
      if ('frozen' in section) yield* each.encode(this.#contents.get(each)!.saved(rows), add);
      else if (parts === undefined) yield* each.encode(section.saved(), add);
      else for (; parts.length > 0; yield) add(parts.pop()!);
    }
  }
}
