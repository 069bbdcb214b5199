/**
 * The deadlines of runs with `RunPolicy.start_within_ms`. Three rules keep an attempt from starting late:
 *
 * 1. At the deadline, the owner ends a waiting run with RunExpired.
 * 2. The lease of such a run is guarded (see starts.ts). After the deadline the owner confirms no start, and ends the run
 *    instead. This covers prefetched runs, and needs nothing new of a worker.
 * 3. The dispatch has the deadline, so that the worker can check it again just before it calls the processor.
 *
 * Replay records each deadline, but never reads a clock. The owner's part is in late-starts.ts. Like the wait before it, a deadline
 * after a fixed time follows the owner's wall clock, and any other follows `LogClock.elapsedMs`.
 */

import { LargeMap } from '../../../../base/large-map.js';
import { isBreak } from '../../../../base/sliced.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { Observer } from '../observer.js';
import type { Journals } from '../steps/journals.js';
import { OptionalColumn } from './columns.js';
import type { RunRelations } from './part-group.js';
import { type RunTable, Trait } from './run-table.js';

/** How much of the last attempt's error is kept for the RunExpired. */
const errorBytesMax = 1_024;
const fromUtf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/** What `StartDeadlines` uses of `ShardState`. */
interface DeadlineState {
  readonly runs: RunTable;
  readonly journals: Journals;
  readonly relations: RunRelations;
  readonly appendMs: number;
  readonly observer: Pick<Observer, 'lateStarts'> | undefined;
}

/** See `SavedDeadline` in proto/checkpoint.proto. */
type Terms = Readonly<Pick<taskd.SavedDeadline, 'withinMs' | 'untilMs' | 'sinceMs' | 'isFixed'>>;

export class StartDeadlines {
  readonly #state: DeadlineState;
  /** The `Terms` of unfinished runs, by row. A run has a deadline if it has a value in `#withinMs`. */
  readonly #withinMs = new OptionalColumn();
  readonly #untilMs = new OptionalColumn();
  readonly #sinceMs = new OptionalColumn();
  readonly #isFixed = new OptionalColumn();
  readonly #errors = new LargeMap<number, string>();
  #size = 0;

  constructor(state: DeadlineState) {
    this.#state = state;
  }

  get size(): number {
    return this.#size;
  }

  /** Sets the run's deadline, if its policy asks for one. `clock` is the one that decides when the run is due. */
  begin(row: number, dueMs: number, clock: 'wall' | 'log'): void {
    const isFixed = clock === 'wall';
    const withinMs = this.#state.runs.policyOf(row)?.startWithinMs ?? 0;
    if (withinMs > 0) this.#set(row, { withinMs, untilMs: dueMs + withinMs, sinceMs: this.#state.appendMs, isFixed });
  }

  /** Counts the run's time from `sinceMs`, if that makes its deadline later. */
  postpone(row: number, sinceMs: number): void {
    const deadline = this.of(row);
    if (deadline !== undefined && sinceMs + deadline.withinMs > deadline.untilMs) this.begin(row, sinceMs, 'log');
  }

  /** Gives a part the deadline of its parent. */
  inherit(row: number, parent: number): void {
    const deadline = this.of(parent);
    if (deadline !== undefined) this.#set(row, deadline);
  }

  /** Keeps the error of the attempt that has just ended. */
  failed(row: number, error: string | Uint8Array): void {
    if (!this.#has(row)) return;
    if (typeof error === 'string') this.#errors.set(row, error);
    else
      this.#errors.set(
        row,
        fromUtf8.decode(error.subarray(0, errorBytesMax)) + (error.length > errorBytesMax ? '…' : ''),
      );
  }

  remove(row: number): void {
    if (!this.#has(row)) return;
    this.#size--;
    this.#withinMs.delete(row);
    this.#isFixed.delete(row);
    this.#errors.delete(row);
    this.#state.observer?.lateStarts.removed(row);
  }

  *saved(rows: Uint32Array): Generator<taskd.SavedDeadline.$Properties | undefined> {
    for (let i = 0; i < rows.length && this.#size > 0; i++) {
      const row = rows[i]!;
      if (this.#has(row)) yield { run: this.#state.runs.id.get(row), ...this.of(row), error: this.reason(row).error };
      if (isBreak(i)) yield;
    }
  }

  restore(saved: taskd.SavedDeadline): void {
    const row = this.#state.runs.find(saved.run);
    this.#set(row, saved);
    if (saved.error !== '') this.#errors.set(row, saved.error);
  }

  #has(row: number): boolean {
    return this.#withinMs.get(row) !== undefined;
  }

  of(row: number): Terms | undefined {
    const withinMs = this.#withinMs.get(row);
    if (withinMs === undefined) return undefined;
    const isFixed = this.#isFixed.get(row) === 1;
    return { withinMs, untilMs: this.#untilMs.get(row)!, sinceMs: this.#sinceMs.get(row)!, isFixed };
  }

  #set(row: number, { withinMs, untilMs, sinceMs, isFixed }: Terms): void {
    this.remove(row);
    this.#size++;
    this.#withinMs.set(row, withinMs);
    this.#untilMs.set(row, untilMs);
    this.#sinceMs.set(row, sinceMs);
    if (isFixed) this.#isFixed.set(row, 1);
    this.#state.observer?.lateStarts.added(row);
  }

  /**
   * True if the run's next lease, or the one that it has, is a start that must keep a deadline. It isn't if the run goes
   * on after a suspension, compensates, or is a parent that has been split: then only its parts have the deadline.
   */
  binds(row: number): boolean {
    if (!this.#has(row)) return false;
    const { runs, journals, relations } = this.#state;
    return !journals.isResumed(row) && !runs.hasTrait(row, Trait.COMPENSATES) && !relations.groups.has(row);
  }

  /** The fields of the run's RunExpired that explain it. */
  reason(row: number): Pick<taskd.RunExpired, 'withinMs' | 'error'> {
    return { withinMs: this.#withinMs.get(row)!, error: this.#errors.get(row) ?? '' };
  }
}
