import type { RunTable } from './run-table.js';

const stepsMax = 1_024;

/**
 * A doubly linked list of runs. Each run is identified by its row in the run table, and row 0 means no run. The links
 * are columns of that table, so a run can be in only one list at a time.
 */
export class RunList {
  head = 0;
  tail = 0;
  size = 0;

  rows(runs: RunTable): number[] {
    const rows: number[] = [];
    for (let row = this.head; row !== 0; row = runs.next.get(row)) rows.push(row);
    return rows;
  }

  push(runs: RunTable, row: number): void {
    runs.previous.set(row, this.tail);
    runs.next.set(row, 0);
    if (this.tail === 0) this.head = row;
    else runs.next.set(this.tail, row);
    this.tail = row;
    this.size++;
  }

  /**
   * Inserts the run before the first run with a higher id. If none of the first `stepsMax` runs has a higher id,
   * inserts it right after those runs.
   */
  insertById(runs: RunTable, row: number): void {
    const id = runs.id.get(row);
    let next = this.head;
    for (let steps = 0; next !== 0 && steps < stepsMax && runs.id.get(next) < id; steps++) next = runs.next.get(next);
    this.insertBefore(runs, row, next);
  }

  /** Inserts the run before `next`, or at the end if `next` is 0. */
  insertBefore(runs: RunTable, row: number, next: number): void {
    if (next === 0) {
      this.push(runs, row);
      return;
    }
    const previous = runs.previous.get(next);
    runs.previous.set(row, previous);
    runs.next.set(row, next);
    runs.previous.set(next, row);
    if (previous === 0) this.head = row;
    else runs.next.set(previous, row);
    this.size++;
  }

  remove(runs: RunTable, row: number): void {
    const next = runs.next.get(row);
    const previous = runs.previous.get(row);
    if (previous === 0) this.head = next;
    else runs.next.set(previous, next);
    if (next === 0) this.tail = previous;
    else runs.previous.set(next, previous);
    runs.next.set(row, 0);
    runs.previous.set(row, 0);
    this.size--;
  }
}
