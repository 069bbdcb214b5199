import { LargeMap } from '../../../../../base/large-map.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import type { FrozenContent } from '../../formats/section.js';
import { entryForEachRun } from '../runs/frozen-section.js';
import type { FrozenRuns, RunTable } from '../runs/run-table.js';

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
  /** The error of a run's last attempt, if the kind of deadline reports it. */
  protected readonly errors: LargeMap<number, string> = new LargeMap<number, string>();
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
    this.errors.delete(row);
    this.#watcher()?.removed(row);
  }

  frozen(freeze: Freeze, { id }: FrozenRuns): FrozenContent<taskd.SavedDeadline.$Properties> {
    const frozen = new DeadlineTable(this.#runs, () => undefined);
    this.#withinMs.frozen(freeze, frozen.#withinMs);
    this.#untilMs.frozen(freeze, frozen.#untilMs);
    this.#sinceMs.frozen(freeze, frozen.#sinceMs);
    this.#isFixed.frozen(freeze, frozen.#isFixed);
    const errors = new LargeMap<number, string>();
    const content = entryForEachRun(this.#size > 0, (row) => {
      const terms = frozen.of(row);
      return terms && { run: id.get(row), ...terms, error: errors.get(row) ?? null };
    });
    return { ...content, whileStill: () => this.errors.copyInto(errors) };
  }

  restore(saved: taskd.SavedDeadline): void {
    const row = this.#runs.find(saved.run);
    this.set(row, saved);
    if (saved.error !== '') this.errors.set(row, saved.error);
  }
}
