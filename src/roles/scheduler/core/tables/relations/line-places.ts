import { LargeMap } from '../../../../../base/large-map.js';
import { NumberList } from '../../../../../base/number-list.js';
import { eachBelow, type Sliced } from '../../../../../base/sliced.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import type { FrozenContent } from '../../formats/section.js';
import { entryForEachRun } from '../runs/frozen-section.js';
import type { FrozenRuns, RunTable } from '../runs/run-table.js';

/** The places of unfinished runs in their lines: see run-lines.ts. Only those that differ from the run's id are stored. */
export class LinePlaces {
  readonly #runs: RunTable;
  readonly #places = new OptionalColumn();
  #size = 0;

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  get isEmpty(): boolean {
    return this.#size === 0;
  }

  has(row: number): boolean {
    return this.#size > 0 && this.#places.get(row) !== undefined;
  }

  of(row: number): number {
    return this.#places.get(row) ?? this.#runs.id.get(row);
  }

  set(row: number, place: number): void {
    if (this.#places.get(row) === undefined) this.#size++;
    this.#places.set(row, place);
  }

  delete(row: number): void {
    if (this.#places.get(row) === undefined) return;
    this.#size--;
    this.#places.delete(row);
  }

  /** Returns the chosen rows by ascending place. No run may be created, be prepared or end during a break. */
  *sorted(isChosen: (row: number) => boolean): Sliced<Uint32Array> {
    const found = new NumberList();
    const moved = new LargeMap<number, number>();
    yield* this.#runs.eachRow((row) => {
      if (!isChosen(row)) return;
      found.push(this.of(row));
      if (this.#places.get(row) !== undefined) moved.set(this.of(row), row);
    });
    const places = yield* found.takeSortedSet();
    const rows = new Uint32Array(places.length);
    yield* eachBelow(rows.length, (i) => {
      rows[i] = moved.get(places[i]!) ?? this.#runs.find(places[i]!);
    });
    return rows;
  }

  frozen(freeze: Freeze, { id }: FrozenRuns): FrozenContent<taskd.SavedPlace.$Properties> {
    const places = this.#places.frozen(freeze);
    return entryForEachRun(this.#size > 0, (row) => {
      const place = places.get(row);
      return place === undefined ? undefined : { run: id.get(row), place };
    });
  }

  restore({ run, place }: taskd.SavedPlace): void {
    this.set(this.#runs.find(run), place);
  }
}
