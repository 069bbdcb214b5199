import type { Range } from '../../../../net/wire/fields.js';
import { noBytes } from '../hot-records.js';
import type { Timeline } from '../steps/timeline.js';
import type { DeadLetters } from './dead-letters.js';
import type { RunRelations } from './part-group.js';

export const endedRunsMaxDefault = 100_000;

import { Flag, type RunTable } from './run-table.js';

/**
 * A sort key that orders runs by when they ended. `cause` is the offset of the record that ended the run. `run` is the
 * run's id, and breaks ties. Ties occur because one record can end several runs, for example when a job is deleted.
 */
export interface EndPosition {
  readonly cause: number;
  readonly run: number;
}

export const isAfter = (a: EndPosition, b: EndPosition): boolean =>
  a.cause > b.cause || (a.cause === b.cause && a.run > b.run);

const later = (a: EndPosition, b: EndPosition): EndPosition => (isAfter(a, b) ? a : b);

/** No further timeline is copied once the copies have this many entries, signals and attempts. */
const timelinesSizeMax = 200_000;
const sizeOf = ({ entries, inbox, attempts }: Timeline): number => entries.length + inbox.length + attempts.length;

const countMax = 4_096;
/** A run isn't cached if its arguments and its result together are larger than this. */
const bytesMax = 2_048;

interface RunPayloads {
  /** Offset of the report that ended the run. */
  readonly cause: number;
  readonly arguments: Uint8Array;
  readonly result: Uint8Array;
}

/**
 * Caches the arguments and results of runs that have just succeeded, so that the history writer doesn't have to read
 * them from the log. The cache is a ring buffer in log order. When it is full, the oldest entry is dropped.
 */
class RecentPayloads {
  readonly #ring: (RunPayloads | undefined)[] = [];
  #first = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Caches a run's arguments (`given`), and the result in its `report`. `cause` is the report's offset. */
  add(cause: number, given: Uint8Array, report: Uint8Array, { start, end }: Range): void {
    if (given.length + end - start > bytesMax) return;
    if (this.#size === countMax) this.#shift();
    const result = start === end ? noBytes : report.subarray(start, end);
    this.#ring[(this.#first + this.#size++) % countMax] = { cause, arguments: given, result };
  }

  /** Removes and returns the entry for the report at offset `cause`, if cached. Also drops all older entries. */
  take(cause: number): RunPayloads | undefined {
    while (this.#size > 0 && this.#ring[this.#first]!.cause <= cause) {
      const entry = this.#shift();
      if (entry.cause === cause) return entry;
    }
    return undefined;
  }

  #shift(): RunPayloads {
    const entry = this.#ring[this.#first]!;
    this.#ring[this.#first] = undefined;
    this.#first = (this.#first + 1) % countMax;
    this.#size--;
    return entry;
  }
}

/** The history writer's access to `EndedRuns`. */
export type UnwrittenRuns = Pick<
  EndedRuns,
  'payloads' | 'keepAfter' | 'keepAll' | 'evicted' | 'incomplete' | 'release' | 'after' | 'hasAfter'
>;

/**
 * The rows of the most recently ended runs, in a ring buffer, oldest first. Decides when an ended run is evicted from
 * memory. If this process writes the shard's history, runs stay until they are written (see `keepAfter`).
 */
export class EndedRuns {
  readonly payloads: RecentPayloads = new RecentPayloads();
  readonly #runs: RunTable;
  readonly #deadLetters: DeadLetters;
  readonly #relations: RunRelations;
  readonly #max: number;
  /** Parents that have left the ring buffer, but are still needed (see `RunRelations.mayRepeat`). Oldest first. */
  readonly #parents: number[] = [];
  /** The index in `#parents` that was checked last. */
  #checked = 0;
  #rows: Uint32Array;
  #first = 0;
  #size = 0;
  #keptAfter = Number.POSITIVE_INFINITY;
  #keepsAll = false;
  readonly #evicted = { cause: -1, run: -1 };
  /** The copies that `keepTimeline` has made, by run. */
  readonly #timelines = new Map<number, { readonly cause: number; readonly timeline: Timeline }>();
  #timelinesSize = 0;
  /** The highest end position of any run whose timeline was copied. */
  #copied: EndPosition = { cause: -1, run: -1 };

  /** `max`: how many runs to remember. `add` doesn't enforce this: the caller evicts what `takeExcess` returns. */
  constructor(runs: RunTable, deadLetters: DeadLetters, relations: RunRelations, max: number) {
    this.#runs = runs;
    this.#deadLetters = deadLetters;
    this.#relations = relations;
    this.#max = Math.max(1, max);
    this.#rows = new Uint32Array(Math.min(this.#max + 1, 1_024));
  }

  /** True if this process writes the shard's history. */
  get isKeeping(): boolean {
    return this.#keptAfter !== Number.POSITIVE_INFINITY;
  }

  add(row: number): void {
    if (this.#size === this.#rows.length) {
      const rows = new Uint32Array(this.#rows.length * 2);
      rows.set(this.#rows.subarray(this.#first));
      rows.set(this.#rows.subarray(0, this.#first), this.#rows.length - this.#first);
      this.#rows = rows;
      this.#first = 0;
    }
    this.#rows[(this.#first + this.#size) % this.#rows.length] = row;
    this.#size++;
  }

  /**
   * Removes a run that may be evicted, and returns its row, or 0 if there is none. It is a parent that is no longer
   * needed, or the oldest run if the buffer is over its limit.
   */
  takeExcess(): number {
    const parents = this.#parents;
    if (parents.length > 0) {
      const at = (this.#checked = (this.#checked + 1) % parents.length);
      if (!this.#relations.mayRepeat(this.#runs, parents[at]!)) return parents.splice(at, 1)[0]!;
    }
    if (this.#size <= this.#max) return 0;
    const oldest = this.#rows[this.#first]!;
    const cause = this.#runs.cause.get(oldest);
    // `cause` is the offset of the record that ended the oldest run. `#keptAfter` is the same offset for the last run
    // that was written to the history. One record can end several runs, so a run with an equal offset may not be in the
    // history yet. Therefore compare with `>=`.
    if (cause >= this.#keptAfter && (this.#keepsAll || this.#size < 2 * this.#max)) return 0;
    const evicted = this.#evicted;
    if (cause >= evicted.cause) {
      const run = this.#runs.id.get(oldest);
      evicted.run = cause > evicted.cause ? run : Math.max(evicted.run, run);
      evicted.cause = cause;
    }
    this.#first = (this.#first + 1) % this.#rows.length;
    this.#size--;
    if (!this.#relations.mayRepeat(this.#runs, oldest)) return oldest;
    parents.push(oldest);
    return 0;
  }

  /** Removes the runs that `isTaken` selects, and returns their rows. Parents that are still needed stay. */
  takeAll(isTaken: (row: number) => boolean): number[] {
    const taken: number[] = [];
    const rows = this.#rows;
    let kept = 0;
    for (let i = 0; i < this.#size; i++) {
      const row = rows[(this.#first + i) % rows.length]!;
      if (isTaken(row) && !this.#relations.mayRepeat(this.#runs, row)) taken.push(row);
      else rows[(this.#first + kept++) % rows.length] = row;
    }
    this.#size = kept;
    for (const row of this.#parents.splice(0)) {
      (isTaken(row) && !this.#relations.mayRepeat(this.#runs, row) ? taken : this.#parents).push(row);
    }
    return taken;
  }

  /** Calls `visit` with each row, newest first, until it returns false. */
  walkBack(visit: (row: number) => boolean): void {
    for (let i = this.#size - 1; i >= 0; i--) {
      if (!visit(this.#rows[(this.#first + i) % this.#rows.length]!)) return;
    }
    for (let i = this.#parents.length - 1; i >= 0; i--) if (!visit(this.#parents[i]!)) return;
  }

  /**
   * From now on, keeps in memory all runs that ended at or after the log offset `cause`. If the number of ended runs in
   * memory reaches twice its usual limit, the oldest are evicted anyway.
   */
  keepAfter(cause: number): void {
    this.#keptAfter = cause;
    for (const [run, kept] of this.#timelines) {
      if (kept.cause >= cause) continue;
      this.#timelines.delete(run);
      this.#timelinesSize -= sizeOf(kept.timeline);
    }
  }

  /**
   * Call this before an ended run loses its journal or its attempts. Replay decides that, so it can't wait for the
   * history. If the run may be unwritten, this method keeps a copy. Without a copy, the run counts as evicted.
   */
  keepTimeline(row: number, copy: () => Timeline | undefined): void {
    const end = { cause: this.#runs.cause.get(row), run: this.#runs.id.get(row) };
    if (this.#timelines.has(end.run)) return;
    const isKept = end.cause >= this.#keptAfter && (this.#keepsAll || this.#timelinesSize < timelinesSizeMax);
    if (!isKept) return void Object.assign(this.#evicted, later(end, this.#evicted));
    const timeline = copy();
    if (timeline === undefined) return;
    this.#timelines.set(end.run, { cause: end.cause, timeline });
    this.#timelinesSize += sizeOf(timeline);
    this.#copied = later(end, this.#copied);
  }

  keptTimeline(run: number): Timeline | undefined {
    return this.#timelines.size === 0 ? undefined : this.#timelines.get(run)?.timeline;
  }

  /** From now on, the runs that `keepAfter` keeps in memory are never evicted, however many there are. */
  keepAll(): void {
    this.#keepsAll = true;
  }

  /** The highest end position of any run that this process has evicted from memory. */
  get evicted(): EndPosition {
    return { ...this.#evicted };
  }

  /** The highest end position of any run that a checkpoint would lack, or would have without its timeline. */
  get incomplete(): EndPosition {
    return later(this.evicted, this.#copied);
  }

  /** Stops keeping unwritten runs. Call this when another process writes the shard's history. */
  release(): void {
    Object.assign(this.#evicted, this.incomplete);
    this.keepAfter(Number.POSITIVE_INFINITY);
    this.payloads.take(Number.POSITIVE_INFINITY);
  }

  /** True if about `count` or more of the runs in memory have ended after the log offset `cause`. */
  hasAfter(cause: number, count: number): boolean {
    if (this.#size < count) return false;
    return this.#runs.cause.get(this.#rows[(this.#first + this.#size - count) % this.#rows.length]!) > cause;
  }

  /** Returns the ids of the runs that ended after the given position, in order. `isWanted` gets their rows. */
  after({ cause, run }: EndPosition, isWanted?: (row: number) => boolean): number[] {
    const runs = this.#runs;
    const rows: number[] = [];
    /** Adds the run to `rows` if it ended after the position. Returning false stops the walk towards older runs. */
    const visit = (row: number): boolean => {
      const at = runs.cause.get(row);
      if ((at > cause || (at === cause && runs.id.get(row) > run)) && isWanted?.(row) !== false) rows.push(row);
      // An UNLISTED run is a former dead letter. It joined this buffer when it stopped being a dead letter, not
      // when it ended, so it is out of order. Keep walking: unwritten runs may come before it.
      return at >= cause || runs.hasFlag(row, Flag.UNLISTED);
    };
    this.walkBack(visit);
    this.#deadLetters.walkBack(visit);
    rows.sort((a, b) => runs.cause.get(a) - runs.cause.get(b) || runs.id.get(a) - runs.id.get(b));
    return rows.map((row) => runs.id.get(row));
  }
}
