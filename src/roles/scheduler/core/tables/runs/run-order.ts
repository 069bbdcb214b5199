/**
 * The order of a search: by creation time, and then by id. That is the order of the ids, except where the append times
 * of the log have stepped back. Don't change the classes of this file while iterating over them.
 */
import type { DoubleColumn } from '../../containers/columns.js';

/** The position of a run within its shard, or a bound for such positions. */
export interface Position {
  readonly createdMs: number;
  readonly run: number;
}

/** What this file uses of `RunTable`. */
export interface PositionColumns {
  readonly id: DoubleColumn;
  readonly created: DoubleColumn;
}

export const comparePositions = (a: Position, b: Position): number => a.createdMs - b.createdMs || a.run - b.run;

export const positionOf = ({ id, created }: PositionColumns, row: number): Position => ({
  createdMs: created.get(row),
  run: id.get(row),
});

const isBelow = ({ id, created }: PositionColumns, row: number, { createdMs, run }: Position): boolean =>
  (created.get(row) - createdMs || id.get(row) - run) < 0;

const compareRows = ({ id, created }: PositionColumns, a: number, b: number): number =>
  created.get(a) - created.get(b) || id.get(a) - id.get(b);

/** Returns the number of leading items for which `isLow` is true. These must come before all others. */
function countLow<T>(items: readonly T[], isLow: (item: T) => boolean): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isLow(items[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}

const chunkRowsMax = 256;

/** Some rows of the run table, by position. They are stored in chunks, so a change moves only the rows of one chunk. */
export class OrderedRows {
  readonly #runs: PositionColumns;
  /** No chunk is empty. */
  readonly #chunks: number[][];
  size = 1;

  constructor(runs: PositionColumns, row: number) {
    this.#runs = runs;
    this.#chunks = [[row]];
  }

  get lowest(): number {
    return this.#chunks[0]![0]!;
  }

  add(row: number): void {
    const chunks = this.#chunks;
    const last = chunks[chunks.length - 1]!;
    this.size++;
    if (compareRows(this.#runs, last[last.length - 1]!, row) < 0) {
      if (last.length < chunkRowsMax) last.push(row);
      else chunks.push([row]);
      return;
    }
    const [at, index] = this.#find(positionOf(this.#runs, row));
    const chunk = chunks[at]!;
    chunk.splice(index, 0, row);
    if (chunk.length > chunkRowsMax) chunks.splice(at + 1, 0, chunk.splice(chunkRowsMax / 2));
  }

  /** The list must have this row, and another one. */
  delete(row: number): void {
    const [at, index] = row === this.lowest ? [0, 0] : this.#find(positionOf(this.#runs, row));
    const chunk = this.#chunks[at]!;
    this.size--;
    if (chunk.length === 1) this.#chunks.splice(at, 1);
    else if (index === 0) chunk.shift();
    else chunk.splice(index, 1);
  }

  /** Yields the rows below `bound`, highest first. */
  *below(bound: Position): Generator<number, undefined> {
    const [first, count] = this.#find(bound);
    for (let at = first; at >= 0; at--) {
      const chunk = this.#chunks[at]!;
      for (let i = (at === first ? count : chunk.length) - 1; i >= 0; i--) yield chunk[i]!;
    }
  }

  /** Returns the chunk and the index of the lowest row that is not below `position`, or the end of the last chunk. */
  #find(position: Position): [chunk: number, index: number] {
    const chunks = this.#chunks;
    const isLow = (row: number): boolean => isBelow(this.#runs, row, position);
    const at = Math.min(
      countLow(chunks, (chunk) => isLow(chunk[chunk.length - 1]!)),
      chunks.length - 1,
    );
    return [at, countLow(chunks[at]!, isLow)];
  }
}

const zoneRunsMax = 1_024;

/** Runs that were created one after the other. Its bounds stay when runs are removed. */
interface Zone {
  readonly firstRun: number;
  lastRun: number;
  earliestMs: number;
  latestMs: number;
  count: number;
}

const topOf = ({ latestMs, lastRun }: Zone): Position => ({ createdMs: latestMs, run: lastRun });

/** All rows of the run table, by position. Stores nothing per run: a search sorts only the zones that it reaches. */
export class RunZones {
  readonly #runs: PositionColumns & { walkDown(before: number, each: (row: number) => boolean): void };
  /** By ascending ids. No zone is empty. */
  readonly #zones: Zone[] = [];
  /** The index of the zone that has lost a run last. Runs are mostly removed in the order of their ids. */
  #shrinking = 0;

  constructor(runs: PositionColumns & { walkDown(before: number, each: (row: number) => boolean): void }) {
    this.#runs = runs;
  }

  /** Runs must be added by ascending id. */
  add(run: number, createdMs: number): void {
    const zone = this.#zones.at(-1);
    if (zone === undefined || zone.count === zoneRunsMax) {
      this.#zones.push({ firstRun: run, lastRun: run, earliestMs: createdMs, latestMs: createdMs, count: 1 });
      return;
    }
    zone.lastRun = run;
    zone.count++;
    if (createdMs > zone.latestMs) zone.latestMs = createdMs;
    else if (createdMs < zone.earliestMs) zone.earliestMs = createdMs;
  }

  remove(run: number): void {
    const zones = this.#zones;
    let zone = zones[this.#shrinking];
    if (zone === undefined || run < zone.firstRun || run > zone.lastRun) {
      this.#shrinking = this.#indexOf(run);
      zone = zones[this.#shrinking];
    }
    if (zone !== undefined && --zone.count === 0) zones.splice(this.#shrinking, 1);
  }

  /** Yields the rows below `bound`, highest first. */
  *below(bound: Position): Generator<number, undefined> {
    const runs = this.#runs;
    const zones = this.#zones
      .filter(({ earliestMs, firstRun }) => comparePositions({ createdMs: earliestMs, run: firstRun }, bound) < 0)
      .sort((a, b) => a.latestMs - b.latestMs || a.lastRun - b.lastRun);
    const rows: number[] = [];
    while (zones.length > 0) {
      const { firstRun, lastRun } = zones.pop()!;
      runs.walkDown(lastRun + 1, (row) => {
        if (runs.id.get(row) < firstRun) return false;
        if (isBelow(runs, row, bound)) rows.push(row);
        return true;
      });
      rows.sort((a, b) => compareRows(runs, a, b));
      // A row must wait while a remaining zone could have a higher one.
      const top = zones.length === 0 ? undefined : topOf(zones.at(-1)!);
      while (rows.length > 0 && (top === undefined || !isBelow(runs, rows.at(-1)!, top))) yield rows.pop()!;
    }
  }

  #indexOf(run: number): number {
    return countLow(this.#zones, ({ lastRun }) => lastRun < run);
  }
}

/** Merges lists that each yield rows highest first. A row that is in several of them is yielded once. */
export function* mergedRows(
  runs: PositionColumns,
  lists: readonly Iterator<number, undefined>[],
): Generator<number, undefined> {
  /** The next row of each list, lowest first. */
  const heads: { readonly row: number; readonly list: Iterator<number, undefined> }[] = [];
  const advance = (list: Iterator<number, undefined>): void => {
    const row = list.next().value;
    if (row === undefined) return;
    const index = countLow(heads, (head) => compareRows(runs, head.row, row) < 0);
    heads.splice(index, 0, { row, list });
  };
  lists.forEach(advance);
  while (heads.length > 0) {
    const { row, list } = heads.pop()!;
    if (row !== heads.at(-1)?.row) yield row;
    advance(list);
  }
}
