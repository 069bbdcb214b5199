import type { Sliced } from '../../../../../base/sliced.js';
import type { Range } from '../../../../../net/wire/fields.js';
import { noBytes } from '../../formats/hot-records.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { RunRelations } from '../relations/part-group.js';
import { Burst } from './burst.js';
import type { DeadLetters } from './dead-letters.js';
import { KeptTimelines } from './kept-timelines.js';
import type { Timeline } from './timeline.js';

export const endedRunsMaxDefault = 100_000;

import { Flag, type RunTable } from '../runs/run-table.js';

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

/** The runs that one record ends beyond this number form a burst. */
export const tiesMax = 10_000;
/** Limits the memory while the history can't be written. */
const burstsMax = 16;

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
  | 'payloads'
  | 'keepAfter'
  | 'keepAll'
  | 'evicted'
  | 'incomplete'
  | 'release'
  | 'after'
  | 'hasAfter'
  | 'sorting'
  | 'isSorted'
  | 'dropBursts'
  | 'hasDropped'
>;

/** What `EndedRuns` uses of `ShardState`. */
interface EndedState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly deadLetters: DeadLetters;
  readonly relations: RunRelations;
  readonly committedEnd: number;
}

/**
 * The rows of the most recently ended runs, in a ring buffer, oldest first. Decides when an ended run is evicted from
 * memory. If this process writes the shard's history, runs stay until they are written (see `keepAfter`).
 *
 * One record can end millions of runs. Most of them then wait for the history in a *burst*, beside the ring buffer,
 * which so keeps its size. A burst is sorted once, and is *dropped* when it is written. Its runs are then evicted in steps.
 */
export class EndedRuns {
  readonly payloads: RecentPayloads = new RecentPayloads();
  readonly #state: EndedState;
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
  #bursts: Burst[] = [];
  readonly #dropped: Burst[] = [];
  /** The offset of the last record that has ended runs, their number, and the size of the copies before it. */
  readonly #latest = { cause: -1, ties: 0, timelinesSize: 0 };
  /** The copies that `keepTimeline` has made. */
  readonly #timelines = new KeptTimelines();
  /** The highest end position of any run whose timeline was copied. */
  #copied: EndPosition = { cause: -1, run: -1 };

  /** `max`: how many runs to remember. `add` doesn't enforce this: the caller evicts what `takeExcess` returns. */
  constructor(state: EndedState, max: number) {
    this.#state = state;
    this.#runs = state.runs;
    this.#deadLetters = state.deadLetters;
    this.#relations = state.relations;
    this.#max = Math.max(1, max);
    this.#rows = new Uint32Array(Math.min(this.#max + 1, 1_024));
  }

  /** True if this process writes the shard's history. */
  get isKeeping(): boolean {
    return this.#keptAfter !== Number.POSITIVE_INFINITY;
  }

  add(row: number): void {
    const latest = this.#latest;
    const cause = this.#runs.cause.get(row);
    if (cause > latest.cause) {
      latest.cause = cause;
      latest.ties = 1;
      latest.timelinesSize = this.#timelines.size;
    } else if (cause === latest.cause) {
      // Fewer runs with long journals would use up the room for timelines.
      const isMany = ++latest.ties > tiesMax || this.#timelines.size - latest.timelinesSize > timelinesSizeMax / 4;
      if (isMany && cause >= this.#keptAfter && this.#addToBurst(row, cause)) return;
    }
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

  #addToBurst(row: number, cause: number): boolean {
    const appId = this.#state.queues.of(row).app.id;
    let burst = this.#bursts.findLast((each) => each.cause === cause && each.appId === appId && !each.isSorted);
    if (burst === undefined) {
      if (this.#bursts.length >= burstsMax && !this.#keepsAll) return false;
      this.#bursts.push((burst = new Burst(cause, appId)));
    }
    burst.add(this.#runs.id.get(row));
    return true;
  }

  /** False while `after` withholds committed runs, until `sorting` is done. */
  get isSorted(): boolean {
    return this.#bursts.every(({ isSorted, cause }) => isSorted || cause >= this.#state.committedEnd);
  }

  *sorting(): Sliced {
    for (const burst of this.#bursts) {
      if (!burst.isSorted && burst.cause < this.#state.committedEnd) yield* burst.sorting();
    }
  }

  /** Drops the bursts that have no run after `written`, or all. Their runs count as evicted from now on. */
  dropBursts(written?: EndPosition): void {
    this.#bursts = this.#bursts.filter((burst) => {
      if (written !== undefined && isAfter(burst, written)) return true;
      this.#dropped.push(burst);
      Object.assign(this.#evicted, later({ cause: burst.cause, run: burst.run }, this.#evicted));
      if (written === undefined) this.#giveUpTimelines();
      return false;
    });
  }

  #giveUpTimelines(): void {
    Object.assign(this.#evicted, later(this.#copied, this.#evicted));
    this.#timelines.dropBefore(Number.POSITIVE_INFINITY);
  }

  get hasDropped(): boolean {
    return this.#dropped.length > 0;
  }

  /** Removes a run of a dropped burst, and returns its row, or 0 if it is still needed. `hasDropped` must be true. */
  takeDropped(): number {
    const burst = this.#dropped[0]!;
    const row = this.#runs.find(burst.ids.at(burst.evicted++));
    if (burst.evicted === burst.ids.length) this.#dropped.shift();
    if (!this.#relations.mayRepeat(this.#runs, row)) return row;
    this.#parents.push(row);
    return 0;
  }

  /** Yields the ids of the runs in all bursts, also in dropped ones. */
  *inBursts(): Generator<number> {
    for (const { ids, evicted } of [...this.#dropped, ...this.#bursts]) {
      for (let i = evicted; i < ids.length; i++) yield ids.at(i);
    }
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

  /** Removes the runs that `isTaken` selects, and returns their rows. Bursts and needed parents stay. */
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

  /** Calls `visit` with each row outside the bursts, newest first, until it returns false. */
  walkBack(visit: (row: number) => boolean): void {
    for (let i = this.#size - 1; i >= 0; i--) {
      if (!visit(this.#rows[(this.#first + i) % this.#rows.length]!)) return;
    }
    for (let i = this.#parents.length - 1; i >= 0; i--) if (!visit(this.#parents[i]!)) return;
  }

  /**
   * From now on, keeps in memory all runs that ended at or after the log offset `cause`. If the number of ended runs in
   * memory reaches twice its usual limit, the oldest are evicted anyway. `run` is the last written run of `cause`.
   */
  keepAfter(cause: number, run = -1): void {
    this.#keptAfter = cause;
    this.dropBursts({ cause, run });
    this.#timelines.dropBefore(isAfter(this.#copied, { cause, run }) ? cause : Number.POSITIVE_INFINITY);
  }

  /**
   * Call this before an ended run loses its journal or its attempts. Replay decides that, so it can't wait for the
   * history. If the run may be unwritten, this method keeps a copy. Without a copy, the run counts as evicted.
   */
  keepTimeline(row: number, copy: () => Timeline | undefined): void {
    const end = { cause: this.#runs.cause.get(row), run: this.#runs.id.get(row) };
    if (this.#timelines.get(row, end.run) !== undefined) return;
    const isKept = end.cause >= this.#keptAfter && (this.#keepsAll || this.#timelines.size < timelinesSizeMax);
    if (!isKept) return void Object.assign(this.#evicted, later(end, this.#evicted));
    const timeline = copy();
    if (timeline === undefined) return;
    const isInBurst = this.#bursts.some(({ cause }) => cause === end.cause);
    this.#timelines.add(row, end.run, end.cause, timeline, isInBurst ? 0 : sizeOf(timeline));
    this.#copied = later(end, this.#copied);
  }

  keptTimeline(run: number): Timeline | undefined {
    return this.#timelines.get(this.#runs.find(run), run);
  }

  /** From now on, the runs that `keepAfter` keeps in memory are never evicted, however many there are. */
  keepAll(): void {
    this.#keepsAll = true;
  }

  /** The highest end position of any run that this process has evicted from memory. */
  get evicted(): EndPosition {
    return { ...this.#evicted };
  }

  /** The highest end position of any run that a checkpoint would lack, or have without its timeline, or in a burst. */
  get incomplete(): EndPosition {
    const { cause, run } = this.#bursts.reduce(later, later(this.#evicted, this.#copied));
    return { cause, run };
  }

  /** Stops keeping unwritten runs. Call this when another process writes the shard's history. */
  release(): void {
    this.#giveUpTimelines();
    this.keepAfter(Number.POSITIVE_INFINITY);
    this.payloads.take(Number.POSITIVE_INFINITY);
  }

  /** True if about `count` or more of the runs in memory have ended after the log offset `cause`. */
  hasAfter(cause: number, count: number): boolean {
    if (this.#size < count) return false;
    return this.#runs.cause.get(this.#rows[(this.#first + this.#size - count) % this.#rows.length]!) > cause;
  }

  /**
   * Counts the runs that ended after the given position, and returns the first `idsMax` in order. `ids` stops before the
   * first record that isn't completely replayed, committed and sorted.
   */
  after({ cause, run }: EndPosition, idsMax: number, appId?: number): { ids: number[]; count: number } {
    const { queues } = this.#state;
    const runs = this.#runs;
    const rows: number[] = [];
    /** Adds the run to `rows` if it ended after the position. Returning false stops the walk towards older runs. */
    const visit = (row: number): boolean => {
      const at = runs.cause.get(row);
      const isLater = at > cause || (at === cause && runs.id.get(row) > run);
      if (isLater && (appId === undefined || queues.of(row).app.id === appId)) rows.push(row);
      // An UNLISTED run is a former dead letter. It joined this buffer when it stopped being a dead letter, not
      // when it ended, so it is out of order. Keep walking: unwritten runs may come before it.
      return at >= cause || runs.hasFlag(row, Flag.UNLISTED);
    };
    this.walkBack(visit);
    this.#deadLetters.walkBack(visit);
    let count = rows.length;
    let end = this.#state.committedEnd;
    for (const burst of this.#bursts) {
      if (!isAfter(burst, { cause, run }) || burst.appId !== (appId ?? burst.appId)) continue;
      const ids = burst.isSorted ? burst.above(burst.cause === cause ? run : -1) : undefined;
      count += (ids ?? burst.ids).length;
      if (ids === undefined) end = Math.min(end, burst.cause);
      else for (const id of ids.subarray(0, idsMax)) rows.push(runs.find(id));
    }
    const ready = idsMax === 0 ? [] : rows.filter((row) => runs.cause.get(row) < end);
    ready.sort((a, b) => runs.cause.get(a) - runs.cause.get(b) || runs.id.get(a) - runs.id.get(b));
    return { ids: ready.slice(0, idsMax).map((row) => runs.id.get(row)), count };
  }
}
