import { chunkRows } from './chunk-list.js';
import { WordColumn } from './columns.js';
import { KeyTable } from './key-table.js';

/**
 * Doubly linked lists of rows, by name, outside the heap. A run can be in one of them, and in a `RunList` too. A list
 * exists while it has runs. Row 0 means "no run".
 */
export class NamedLists {
  /** By the slot of a name. Each run of the list has one reference to it. */
  readonly #first = new WordColumn();
  readonly #last = new WordColumn();
  /** The row that `insert` has added last. It may have left the list. */
  readonly #inserted = new WordColumn();
  readonly #names = new KeyTable(0, [this.#first, this.#last, this.#inserted]);
  /** By row. */
  readonly #slot = new WordColumn();
  readonly #previous = new WordColumn();
  readonly #next = new WordColumn();
  #rows = 0;

  has(row: number): boolean {
    return row < this.#rows && this.#slot.get(row) !== 0;
  }

  previous(row: number): number {
    return this.has(row) ? this.#previous.get(row) : 0;
  }

  next(row: number): number {
    return this.has(row) ? this.#next.get(row) : 0;
  }

  first(name: string): number {
    const slot = this.#names.find(0, name);
    return slot && this.#first.get(slot);
  }

  last(name: string): number {
    const slot = this.#names.find(0, name);
    return slot && this.#last.get(slot);
  }

  count(name: string): number {
    const slot = this.#names.find(0, name);
    return slot && this.#names.referencesTo(slot);
  }

  /** Ends early if the row that it has just yielded leaves the list. */
  *rows(name: string): Generator<number, undefined> {
    const slot = this.#names.find(0, name);
    for (let row = this.first(name); row !== 0; row = this.#slot.get(row) === slot ? this.#next.get(row) : 0) yield row;
  }

  /** The run must be in no list. */
  push(name: string, row: number): void {
    for (; this.#rows <= row; this.#rows += chunkRows) {
      for (const column of [this.#slot, this.#previous, this.#next]) column.grow();
    }
    const slot = this.#names.intern(0, name);
    this.#slot.set(row, slot);
    this.#link(slot, this.#last.get(slot), row);
    this.#link(slot, row, 0);
  }

  /**
   * Like `push`, for a list that is sorted by `placeOf`. The search begins both at the end and at the last insertion, so
   * that insertions with rising places pass the list only once.
   */
  insert(name: string, row: number, placeOf: (row: number) => number): void {
    this.push(name, row);
    const [slot, place] = [this.#slot.get(row), placeOf(row)];
    let back = this.#previous.get(row);
    if (back === 0 || placeOf(back) < place) return;
    this.#link(slot, back, 0);
    const last = this.#inserted.get(slot);
    const isBefore = last !== 0 && last !== row && this.#slot.get(last) === slot && placeOf(last) < place;
    let next = isBefore ? last : this.#first.get(slot);
    while (placeOf(next) < place) {
      const previous = this.#previous.get(back);
      next = placeOf(previous) < place ? back : this.#next.get(next);
      back = previous;
    }
    this.#link(slot, this.#previous.get(next), row);
    this.#link(slot, row, next);
    this.#inserted.set(slot, row);
  }

  /** The run must be in a list. */
  remove(row: number): void {
    const slot = this.#slot.get(row);
    this.#link(slot, this.#previous.get(row), this.#next.get(row));
    this.#slot.set(row, 0);
    this.#names.release(slot);
  }

  #link(slot: number, previous: number, next: number): void {
    if (previous === 0) this.#first.set(slot, next);
    else this.#next.set(previous, next);
    if (next === 0) this.#last.set(slot, previous);
    else this.#previous.set(next, previous);
  }
}
