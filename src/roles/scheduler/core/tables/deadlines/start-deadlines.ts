/**
 * The deadlines of runs with `RunPolicy.start_within_ms`. Three rules keep an attempt from starting late:
 *
 * 1. At the deadline, the owner ends a waiting run with RunExpired.
 * 2. The lease of such a run is guarded (see starts.ts). After the deadline the owner confirms no start, and ends the run
 *    instead. This covers prefetched runs, and needs nothing new of a worker.
 * 3. The dispatch has the deadline, so that the worker can check it again just before it calls the processor.
 *
 * The owner's part is in late-starts.ts.
 */

import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Journals } from '../journals/journals.js';
import type { Observer } from '../observer/observer.js';
import type { RunRelations } from '../relations/part-group.js';
import type { RunTable } from '../runs/run-table.js';
import { DeadlineTable } from './deadline-table.js';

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

export class StartDeadlines extends DeadlineTable {
  readonly #state: DeadlineState;

  constructor(state: DeadlineState) {
    super(state.runs, () => state.observer?.lateStarts);
    this.#state = state;
  }

  /** Sets the run's deadline, if its policy asks for one. `clock` is the one that decides when the run is due. */
  begin(row: number, dueMs: number, clock: 'wall' | 'log'): void {
    const isFixed = clock === 'wall';
    const withinMs = this.#state.runs.policyOf(row)?.startWithinMs ?? 0;
    if (withinMs > 0) this.set(row, { withinMs, untilMs: dueMs + withinMs, sinceMs: this.#state.appendMs, isFixed });
  }

  /** Counts the run's time from `sinceMs`, if that makes its deadline later. */
  postpone(row: number, sinceMs: number): void {
    const deadline = this.of(row);
    if (deadline !== undefined && sinceMs + deadline.withinMs > deadline.untilMs) this.begin(row, sinceMs, 'log');
  }

  /** Gives a part the deadline of its parent. */
  inherit(row: number, parent: number): void {
    const deadline = this.of(parent);
    if (deadline !== undefined) this.set(row, deadline);
  }

  /** Keeps the error of the attempt that has just ended. */
  failed(row: number, error: string | Uint8Array): void {
    if (!this.has(row)) return;
    if (typeof error === 'string') this.errors.set(row, error);
    else
      this.errors.set(
        row,
        fromUtf8.decode(error.subarray(0, errorBytesMax)) + (error.length > errorBytesMax ? '…' : ''),
      );
  }

  /**
   * True if the run's next lease, or the one that it has, is a start that must keep a deadline. It isn't if the run goes
   * on after a suspension, compensates, or is a parent that has been split: then only its parts have the deadline.
   */
  binds(row: number): boolean {
    if (!this.has(row)) return false;
    const { runs, journals, relations } = this.#state;
    return !journals.isResumed(row) && !runs.compensates(row) && !relations.groups.has(row);
  }

  /** The fields of the run's RunExpired that explain it. */
  reason(row: number): Pick<taskd.RunExpired, 'withinMs' | 'error'> {
    return { withinMs: this.of(row)!.withinMs, error: this.errors.get(row) ?? '' };
  }
}
