/**
 * The deadlines of runs with `RunPolicy.start_within_ms`. Three rules keep an attempt from starting late:
 *
 * 1. At the deadline, the owner ends a waiting run with RunExpired.
 * 2. The lease of such a run is guarded (see starts.ts). After the deadline the owner confirms no start, and ends the run
 *    instead. This covers prefetched runs, and needs nothing new of a worker.
 * 3. The dispatch has the deadline, so that the worker can check it again just before it calls the processor.
 *
 * Replay records each deadline, but never reads a clock. Only the owner has timers. Like the wait before it, a deadline
 * after a fixed time follows the owner's wall clock, and any other follows `LogClock.elapsedMs`.
 */
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { type Due, DueHeap } from '../../../../runtime/due-heap.js';
import type { Journals } from '../steps/journal.js';
import type { RunRelations } from './part-group.js';
import type { LogClock } from './rate-window.js';
import { type RunTable, Trait } from './run-table.js';

/** How much of the last attempt's error is kept for the RunExpired. */
const errorBytesMax = 1_024;
/** For this long, a new owner corrects the timers of the deadlines that it has taken over. */
const correctMs = 5_000;
const fromUtf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/** What `StartDeadlines` uses of `ShardState`. */
interface DeadlineState {
  readonly runs: RunTable;
  readonly journals: Journals;
  readonly relations: RunRelations;
  readonly logClock: LogClock;
  readonly appendMs: number;
  readonly hasTiming: boolean;
}

/** See `SavedDeadline` in proto/checkpoint.proto. */
type Terms = Readonly<Pick<taskd.SavedDeadline, 'withinMs' | 'untilMs' | 'sinceMs' | 'isFixed'>>;

interface Deadline extends Terms, Due {
  readonly row: number;
  error: string;
  /** When the owner's timer fires, by the clock of its heap. Infinite until the timer is set. */
  dueMs: number;
  /** The token of a lease whose LeaseBegun was read back too late, so that its worker was never told. Otherwise -1. */
  withheld: number;
}

class Timers {
  readonly wall = new DueHeap<Deadline>();
  readonly elapsed = new DueHeap<Deadline>();
  readonly unset: Set<Deadline>;
  /** The rows of runs whose deadline has passed, and that may have to end. */
  readonly overdue = new Set<number>();
  /** The wall clock minus the elapsed time. */
  aheadMs = 0;
  #inherited: Deadline[];
  #correctUntilMs: number | undefined;
  #logAheadMs = Number.NEGATIVE_INFINITY;

  constructor(deadlines: Iterable<Deadline>) {
    this.#inherited = [...deadlines];
    this.unset = new Set(this.#inherited);
  }

  /**
   * A process that has just started may have read each batch late, so that its estimate of the broker's time is behind.
   * When the estimate improves, this unsets the timers that were set from it.
   */
  correct(logMs: number, elapsedMs: number): void {
    this.#correctUntilMs ??= elapsedMs + correctMs;
    if (this.#inherited.length === 0) return;
    if (elapsedMs > this.#correctUntilMs) this.#inherited = [];
    if (logMs - elapsedMs <= this.#logAheadMs + 1) return;
    this.#logAheadMs = logMs - elapsedMs;
    for (const deadline of this.#inherited) {
      if (deadline.isFixed || deadline.index < 0) continue;
      this.elapsed.remove(deadline);
      this.unset.add(deadline);
    }
  }

  heapOf({ isFixed }: Deadline): DueHeap<Deadline> {
    return isFixed ? this.wall : this.elapsed;
  }
}

export class StartDeadlines {
  readonly #state: DeadlineState;
  /** The deadlines of unfinished runs. */
  readonly #byRow = new Map<number, Deadline>();
  #timers: Timers | undefined;

  constructor(state: DeadlineState) {
    this.#state = state;
  }

  // Replay.

  /** Sets the run's deadline, if its policy asks for one. `clock` is the one that decides when the run is due. */
  begin(row: number, dueMs: number, clock: 'wall' | 'log'): void {
    const isFixed = clock === 'wall';
    const withinMs = this.#state.runs.policyOf(row)?.startWithinMs ?? 0;
    if (withinMs > 0) this.#set(row, { withinMs, untilMs: dueMs + withinMs, sinceMs: this.#state.appendMs, isFixed });
  }

  /** Counts the run's time from `sinceMs`, if that makes its deadline later. */
  postpone(row: number, sinceMs: number): void {
    const deadline = this.#byRow.get(row);
    if (deadline !== undefined && sinceMs + deadline.withinMs > deadline.untilMs) this.begin(row, sinceMs, 'log');
  }

  /** Gives a part the deadline of its parent. */
  inherit(row: number, parent: number): void {
    const deadline = this.#byRow.get(parent);
    if (deadline !== undefined) this.#set(row, deadline);
  }

  /** Keeps the error of the attempt that has just ended. */
  failed(row: number, error: string | Uint8Array): void {
    const deadline = this.#byRow.get(row);
    if (deadline === undefined) return;
    if (typeof error === 'string') deadline.error = error;
    else deadline.error = fromUtf8.decode(error.subarray(0, errorBytesMax)) + (error.length > errorBytesMax ? '…' : '');
  }

  leaseEnded(row: number): void {
    const deadline = this.#byRow.get(row);
    if (deadline !== undefined && deadline.index < 0 && !this.#timers?.unset.has(deadline)) {
      this.#timers?.overdue.add(row);
    }
  }

  remove(row: number): void {
    const deadline = this.#byRow.get(row);
    if (deadline === undefined) return;
    this.#byRow.delete(row);
    this.#timers?.heapOf(deadline).remove(deadline);
    this.#timers?.unset.delete(deadline);
    this.#timers?.overdue.delete(row);
  }

  *saved(): Generator<taskd.SavedDeadline.$Properties> {
    for (const { row, withinMs, untilMs, sinceMs, isFixed, error } of this.#byRow.values()) {
      yield { run: this.#state.runs.id.get(row), withinMs, untilMs, sinceMs, isFixed, error };
    }
  }

  restore(saved: taskd.SavedDeadline): void {
    this.#set(this.#state.runs.find(saved.run), saved).error = saved.error;
  }

  #set(row: number, { withinMs, untilMs, sinceMs, isFixed }: Terms): Deadline {
    this.remove(row);
    const order = this.#state.runs.id.get(row);
    const dueMs = Number.POSITIVE_INFINITY;
    const deadline = { row, withinMs, untilMs, sinceMs, isFixed, error: '', dueMs, order, index: -1, withheld: -1 };
    this.#byRow.set(row, deadline);
    this.#timers?.unset.add(deadline);
    return deadline;
  }

  // The owner.

  /** Call this when this process acquires the shard. */
  activate(): void {
    for (const deadline of this.#byRow.values()) {
      deadline.dueMs = Number.POSITIVE_INFINITY;
      deadline.index = deadline.withheld = -1;
    }
    this.#timers = this.#state.hasTiming ? new Timers(this.#byRow.values()) : undefined;
  }

  /** Call this when this process loses the shard. */
  drop(): void {
    this.#timers = undefined;
  }

  /**
   * True if the run's next lease, or the one that it has, is a start that must keep a deadline. It isn't if the run goes
   * on after a suspension, compensates, or is a parent that has been split: then only its parts have the deadline.
   */
  applies(row: number): boolean {
    return this.#timers !== undefined && this.binds(row);
  }

  /** Like `applies`, but also in a process that doesn't own the shard. */
  binds(row: number): boolean {
    if (this.#byRow.size === 0 || !this.#byRow.has(row)) return false;
    const { runs, journals, relations } = this.#state;
    return !journals.isResumed(row) && !runs.hasTrait(row, Trait.COMPENSATES) && !relations.groups.has(row);
  }

  /** The run's deadline on the monotonic clock. Null if none applies, or its timer isn't set yet. */
  startByMs(row: number): number | null {
    if (!this.applies(row)) return null;
    const { dueMs, isFixed } = this.#byRow.get(row)!;
    if (dueMs === Number.POSITIVE_INFINITY) return null;
    return dueMs - (isFixed ? this.#timers!.aheadMs : 0) - this.#state.logClock.suspendedMs;
  }

  /** Call this when a LeaseBegun has been read back. If it is too late, notes that and returns true. */
  withholds(row: number): boolean {
    const { runs, logClock } = this.#state;
    if (logClock.monoMs < (this.startByMs(row) ?? Number.POSITIVE_INFINITY)) return false;
    this.#byRow.get(row)!.withheld = runs.lease.get(row);
    return true;
  }

  /** True if the worker must not learn that the start of the run's lease is on disk. */
  isWithheld(row: number): boolean {
    return this.#byRow.get(row)?.withheld === this.#state.runs.lease.get(row);
  }

  /** Returns the rows of the runs whose deadline has passed. The caller deletes those that needn't end now. */
  advance(wallMs: number, elapsedMs: number): Set<number> | undefined {
    const timers = this.#timers;
    if (timers === undefined || this.#byRow.size === 0) return undefined;
    timers.aheadMs = wallMs - elapsedMs;
    // The broker's time. Each of the two estimates can be ahead, which would end runs early.
    const logMs = Math.max(this.#state.appendMs, Math.min(this.#state.logClock.nowMs, wallMs));
    timers.correct(logMs, elapsedMs);
    for (const deadline of timers.unset) {
      const { isFixed, untilMs, sinceMs } = deadline;
      deadline.dueMs = isFixed ? untilMs : elapsedMs + untilMs - Math.max(sinceMs, logMs);
      timers.heapOf(deadline).push(deadline);
    }
    timers.unset.clear();
    while (nextMs(timers.wall) <= wallMs) timers.overdue.add(timers.wall.pop()!.row);
    while (nextMs(timers.elapsed) <= elapsedMs) timers.overdue.add(timers.elapsed.pop()!.row);
    return timers.overdue;
  }

  /** How long until `advance` must be called again. */
  nextWakeMs(wallMs: number, elapsedMs: number): number {
    if (this.#timers === undefined) return Number.POSITIVE_INFINITY;
    return Math.min(nextMs(this.#timers.wall) - wallMs, nextMs(this.#timers.elapsed) - elapsedMs);
  }

  /** The fields of the run's RunExpired that explain it. */
  reason(row: number): Pick<taskd.RunExpired, 'withinMs' | 'error'> {
    const { withinMs, error } = this.#byRow.get(row)!;
    return { withinMs, error };
  }
}

const nextMs = (heap: DueHeap<Deadline>): number => heap.peek()?.dueMs ?? Number.POSITIVE_INFINITY;
