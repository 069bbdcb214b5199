/**
 * A caller keeps its place at a gate while it waits for its children. If they need a place at the same gate, it *lends*
 * them its own, to one at a time. The others wait in the gate's line as usual.
 *
 * Each of these runs has a permit of its own. A caller and one of its children just count as one place. So the loans follow
 * from the permits alone, and no record or checkpoint has them.
 */

import { Place, type RunTable } from '../runs/run-table.js';

/** The id of a run of this shard, or the address of a run in another shard, whose place this shard can't watch. */
export type Lender = number | string;

/** The runs at one gate that may use the place of the same lender. */
interface Borrowers {
  readonly lender: Lender;
  /** True while the lender has a permit, or its wind-downs keep its place. */
  hasPlace: boolean;
  /** The rows that wait at the gate, oldest first. */
  readonly waiting: Set<number>;
  /** The rows that have a permit. */
  readonly holders: Set<number>;
  /** All rows, also those that wait for their tenants' budgets. */
  readonly all: Set<number>;
}

/** The loans of one gate. */
export class Loans {
  readonly #runs: RunTable;
  readonly #isKeeper: (run: number) => boolean;
  readonly #byLender = new Map<Lender, Borrowers>();
  readonly #byRow = new Map<number, Borrowers>();
  /** Those whose lender's place is in use. */
  readonly #lent = new Set<Borrowers>();
  /** Those whose lender's place is free, and wanted. */
  readonly #open = new Set<Borrowers>();

  /** `isKeeper`: true if wind-downs keep a place at the gate for this run. */
  constructor(runs: RunTable, isKeeper: (run: number) => boolean) {
    this.#runs = runs;
    this.#isKeeper = isKeeper;
  }

  get isEmpty(): boolean {
    return this.#byLender.size === 0;
  }

  /** The number of permits that take no place of their own. */
  get lent(): number {
    return this.#lent.size;
  }

  /** Like `lent`, for the places that a leased or resting run uses. */
  get lentUnderway(): number {
    const runs = this.#runs;
    let count = 0;
    for (const { holders } of this.#lent)
      count += Number([...holders].some((row) => runs.isLeased(row) || runs.hasPlace(row, Place.RESTING)));
    return count;
  }

  lenderOf(row: number): Lender | undefined {
    return this.#byRow.get(row)?.lender;
  }

  borrowersOf(lender: Lender): number[] {
    return [...(this.#byLender.get(lender)?.all ?? [])];
  }

  /** True if the run's lender has a place, and no other run uses it. */
  mayBorrow(row: number): boolean {
    const borrowers = this.#byRow.get(row);
    return borrowers?.hasPlace === true && borrowers.holders.size === Number(borrowers.holders.has(row));
  }

  /** A waiting run whose lender's place is free, or 0. */
  next(): number {
    return this.#open.values().next().value?.waiting.values().next().value ?? 0;
  }

  add(row: number, lender: Lender): void {
    let borrowers = this.#byLender.get(lender);
    if (borrowers === undefined) {
      borrowers = { lender, hasPlace: false, waiting: new Set(), holders: new Set(), all: new Set() };
      this.#byLender.set(lender, borrowers);
    }
    this.#byRow.set(row, borrowers);
    borrowers.all.add(row);
    this.moved(row);
  }

  remove(row: number): void {
    const borrowers = this.#byRow.get(row);
    if (borrowers === undefined) return;
    this.#byRow.delete(row);
    for (const rows of [borrowers.waiting, borrowers.holders, borrowers.all]) rows.delete(row);
    this.#review(borrowers);
  }

  /** Call this when a run has got or lost its permit, and when it has joined or left a line of the gate. */
  moved(row: number): void {
    const hasPermit = this.#runs.hasPlace(row, Place.PERMIT);
    const lent = this.#byLender.get(this.#runs.id.get(row));
    if (lent !== undefined) this.#review(lent);
    const borrowers = this.#byRow.get(row);
    if (borrowers === undefined) return;
    toggle(borrowers.holders, row, hasPermit);
    toggle(borrowers.waiting, row, this.#runs.hasPlace(row, Place.AT_GATE));
    this.#review(borrowers);
  }

  /** Call this when a wind-down has stopped keeping a place at the gate. */
  placeFreed(): void {
    for (const borrowers of [...this.#lent, ...this.#open]) this.#review(borrowers);
  }

  #review(borrowers: Borrowers): void {
    const { lender, waiting, holders, all } = borrowers;
    const runs = this.#runs;
    const hasPlace =
      typeof lender === 'string' || runs.hasPlace(runs.find(lender), Place.PERMIT) || this.#isKeeper(lender);
    borrowers.hasPlace = hasPlace;
    toggle(this.#lent, borrowers, hasPlace && holders.size > 0);
    toggle(this.#open, borrowers, hasPlace && holders.size === 0 && waiting.size > 0);
    if (all.size === 0) this.#byLender.delete(lender);
  }
}

function toggle<T>(set: Set<T>, item: T, isIn: boolean): void {
  if (isIn) set.add(item);
  else set.delete(item);
}
