import { isBreak } from '../../../../base/sliced.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { OptionalColumn } from './columns.js';
import type { RunTable } from './run-table.js';

/** See `SavedDeadline` in proto/checkpoint.proto. */
export type Terms = Readonly<Pick<taskd.SavedDeadline, 'withinMs' | 'untilMs' | 'sinceMs' | 'isFixed'>>;

/** The owner's timers. */
interface Watcher {
  added(row: number): void;
  removed(row: number): void;
}

/**
 * One kind of deadlines of unfinished runs, by row. Replay records each deadline, but never reads a clock. Like the wait
 * before it, a deadline after a fixed time follows the owner's wall clock, and any other follows `LogClock.elapsedMs`.
 */
export class DeadlineTable {
  readonly #runs: RunTable;
  readonly #watcher: () => Watcher | undefined;
  /** A run has a deadline if it has a value in this column. */
  readonly #withinMs = new OptionalColumn();
  readonly #untilMs = new OptionalColumn();
  readonly #sinceMs = new OptionalColumn();
  readonly #isFixed = new OptionalColumn();
  #size = 0;

  constructor(runs: RunTable, watcher: () => Watcher | undefined) {
    this.#runs = runs;
    this.#watcher = watcher;
  }

  get size(): number {
    return this.#size;
  }

  has(row: number): boolean {
    return this.#withinMs.get(row) !== undefined;
  }

  of(row: number): Terms | undefined {
    const withinMs = this.#withinMs.get(row);
    if (withinMs === undefined) return undefined;
    const isFixed = this.#isFixed.get(row) === 1;
    return { withinMs, untilMs: this.#untilMs.get(row)!, sinceMs: this.#sinceMs.get(row)!, isFixed };
  }

  protected set(row: number, { withinMs, untilMs, sinceMs, isFixed }: Terms): void {
    this.remove(row);
    this.#size++;
    this.#withinMs.set(row, withinMs);
    this.#untilMs.set(row, untilMs);
    this.#sinceMs.set(row, sinceMs);
    if (isFixed) this.#isFixed.set(row, 1);
    this.#watcher()?.added(row);
  }

  remove(row: number): void {
    if (!this.has(row)) return;
    this.#size--;
    this.#withinMs.delete(row);
    this.#isFixed.delete(row);
    this.#watcher()?.removed(row);
  }

  *saved(rows: Uint32Array): Generator<taskd.SavedDeadline.$Properties | undefined> {
    for (let i = 0; i < rows.length && this.#size > 0; i++) {
      if (this.has(rows[i]!)) yield this.savedOf(rows[i]!);
      if (isBreak(i)) yield;
    }
  }

  protected savedOf(row: number): taskd.SavedDeadline.$Properties {
    return { run: this.#runs.id.get(row), ...this.of(row) };
  }

  restore(saved: taskd.SavedDeadline): void {
    this.set(this.#runs.find(saved.run), saved);
  }
}
