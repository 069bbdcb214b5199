/**
 * Searches the history in the order of creation. Blocks are in the order in which runs ended, so their ranges of creation
 * times overlap. A search therefore works in *rounds*. A round picks the highest positions below the cursor from the
 * lookups and indexes alone, and then reads and checks the entries of these *candidates*.
 *
 * A page can end only at a position above which all runs are known. So it can't end before it has looked at every block
 * whose range includes the cursor, even if that exceeds the time limit.
 */

import { inParallel } from '../../../base/in-parallel.js';
import { historyPageBytes } from '../../../model/history-limits.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import type { BlockIndex } from './block-index.js';
import { RunMatcher } from './run-matcher.js';
import { groupRuns } from './run-text.js';
import {
  type Conditions,
  type HistoryView,
  mayHaveText,
  Pace,
  readRows,
  type SearchedBlock,
  shownRun,
  textBitsIn,
  withPayloads,
} from './search.js';

/** Each round of a page takes four times as many candidates as the one before, up to this number. */
const candidatesMax = 4_096;
/** The entries of this many candidates are read at once, from up to `blocksMax` blocks at a time. */
const readMax = 256;
const blocksMax = 8;

interface Position {
  readonly createdMs: number;
  readonly shard: number;
  readonly run: number;
}

interface Candidate extends Position {
  readonly block: SearchedBlock;
  readonly index: BlockIndex;
  readonly row: number;
}

export interface RunQuery extends Conditions {
  readonly filter: taskd.RunFilter;
  readonly before: Position | undefined;
}

const compare = (a: Position, b: Position): number => a.createdMs - b.createdMs || a.shard - b.shard || a.run - b.run;
/** The lowest position of the runs that were created at this time. */
const startOf = (createdMs: number): Position => ({ createdMs, shard: 0, run: 0 });

export function searchRuns(
  clock: Clock,
  view: HistoryView,
  query: RunQuery,
): Promise<taskd.SearchRunsResponse.$Properties> {
  return new RunSearch(clock, view, query).page();
}

class RunSearch {
  readonly #view: HistoryView;
  readonly #query: RunQuery;
  readonly #pace: Pace;
  readonly #matcher: RunMatcher;
  /** The blocks that can have a match, by their newest run, newest first. */
  readonly #blocks: Set<SearchedBlock>;
  readonly #runs: taskd.FoundRun.$Properties[] = [];
  #bytes = 0;
  #hasHidden = false;

  constructor(clock: Clock, view: HistoryView, query: RunQuery) {
    const { app, filter } = query;
    this.#view = view;
    this.#query = query;
    this.#pace = new Pace(clock);
    // Let runs of all apps through if the answer must tell that some were left out.
    this.#matcher = new RunMatcher(
      filter,
      app === '' && filter.parents.length > 0 ? { ...query, maySee: () => true } : query,
    );
    const blocks = view.blocks.filter((block) => this.#matcher.mayMatch(block));
    this.#blocks = new Set(blocks.sort((a, b) => b.summary.createdUntilMs - a.summary.createdUntilMs));
  }

  async page(): Promise<taskd.SearchRunsResponse.$Properties> {
    const { before, filter, countMax } = this.#query;
    const until = startOf(filter.untilMs ?? Number.POSITIVE_INFINITY);
    let next: Position | undefined = before !== undefined && compare(before, until) < 0 ? before : until;
    let count = countMax;
    do {
      const { candidates, lowest } = await this.#pick(next, count);
      next = (await this.#check(candidates)) ?? lowest;
      count = Math.min(4 * count, candidatesMax);
    } while (next !== undefined && !this.#isFull && !this.#pace.isOver);
    const position = next && { createdMs: next.createdMs, shard: next.shard, run: next.run };
    return { runs: this.#runs, next: position ?? null, hasHidden: this.#hasHidden, knowsConditions: true };
  }

  get #isFull(): boolean {
    return this.#runs.length >= this.#query.countMax || this.#bytes >= historyPageBytes;
  }

  /** Returns all candidates from `lowest` up to `before`, highest first. `lowest` is undefined if no others exist. */
  async #pick(before: Position, count: number): Promise<{ candidates: Candidate[]; lowest: Position | undefined }> {
    const best = new Best(count, this.#query.filter.sinceMs ?? 0);
    const blocks = [...this.#blocks].filter(({ summary }) => summary.createdFromMs <= before.createdMs);
    for (const [i, block] of blocks.entries()) {
      const afterMs = block.summary.createdUntilMs + 1;
      if (afterMs <= best.fromMs) break;
      if (i > 0 && afterMs < before.createdMs && this.#pace.isOver) {
        const candidates = best.sorted().filter(({ createdMs }) => createdMs >= afterMs);
        return { candidates, lowest: candidates[count - 1] ?? startOf(afterMs) };
      }
      // Without terms, the first block often fills the page.
      for (const ahead of i > 0 || this.#matcher.hasTerms ? blocks.slice(i + 1, i + blocksMax) : []) {
        ahead.index().catch(() => {});
        if (this.#query.bits.length + textBitsIn(ahead, this.#query).length === 0) ahead.lookup().catch(() => {});
      }
      await this.#scan(block, before, best).catch((error: unknown) => this.#skip(block, error));
      await this.#pace.turn();
    }
    const candidates = best.sorted();
    return { candidates, lowest: candidates[count - 1] };
  }

  async #scan(block: SearchedBlock, before: Position, best: Best): Promise<void> {
    const mayMatch = await this.#matcher.eachCandidate(block, this.#view.hidden, block.end, (row, index, lookup) => {
      const createdMs = lookup.createdMs[row]!;
      if (createdMs > before.createdMs || createdMs < best.fromMs) return;
      const candidate = { createdMs, shard: lookup.shards[row]!, run: lookup.runs[row]!, block, index, row };
      if (compare(candidate, before) < 0) best.add(candidate);
    });
    if (!mayMatch) this.#blocks.delete(block);
    best.sorted();
  }

  /** Adds the candidates that match to the page. Returns the last one that it has checked, if the page ends there. */
  async #check(candidates: readonly Candidate[]): Promise<Position | undefined> {
    for (let from = 0; from < candidates.length; from += readMax) {
      const some = candidates.slice(from, from + readMax);
      const values = await this.#read(some);
      for (const candidate of some) {
        const value = values.get(candidate.block)?.get(candidate.row);
        if (value === undefined) continue;
        await this.#add(candidate, value).catch((error: unknown) => this.#skip(candidate.block, error));
        if (this.#isFull) return candidate;
      }
      if (from + readMax < candidates.length && this.#pace.isOver) return some.at(-1);
      await this.#pace.turn();
    }
    return undefined;
  }

  /** Returns the entries that may have the text, by block and row. */
  async #read(candidates: readonly Candidate[]): Promise<Map<SearchedBlock, Map<number, Uint8Array>>> {
    const values = new Map<SearchedBlock, Map<number, Uint8Array>>();
    const read = async ([block, some]: [SearchedBlock, Candidate[]]): Promise<void> => {
      const rows = some.map(({ row }) => row).sort((a, b) => b - a);
      const groups = [...Map.groupBy(rows, (row) => Math.floor(row / groupRuns)).values()];
      const reader = await block.open();
      const found = new Map<number, Uint8Array>();
      await inParallel(groups, blocksMax, async (group) => {
        for (const [row, value] of await readRows(some[0]!.index, group, reader, this.#query)) found.set(row, value);
      }).finally(() => reader.close());
      values.set(block, found);
    };
    await inParallel([...Map.groupBy(candidates, ({ block }) => block)], blocksMax, (each) =>
      read(each).catch((error: unknown) => this.#skip(each[0], error)),
    );
    return values;
  }

  async #add({ block, row }: Candidate, value: Uint8Array): Promise<void> {
    const ended = shownRun(value, this.#query, this.#view.hidden);
    if (ended === undefined || !this.#matcher.isMatch(ended.run as taskd.RunView)) return;
    if (ended.isCandidate && !(await mayHaveText(ended, block, row, this.#query))) return;
    if (!this.#query.maySee(ended.run!.app!)) {
      this.#hasHidden = true;
      return;
    }
    this.#bytes += value.length + (await withPayloads(ended, block, row, this.#query));
    // The runs that a search finds in a shard have no status either.
    ended.run!.status = null;
    const { argumentsBytes, resultBytes, isCandidate } = ended;
    this.#runs.push({ run: ended.run!, argumentsBytes, resultBytes, ...(isCandidate && { isCandidate }) });
  }

  #skip(block: SearchedBlock, error: unknown): void {
    if (this.#blocks.delete(block)) this.#view.failed(block, error);
  }
}

/** Keeps the `count` highest candidates. */
class Best {
  /** A run that was created earlier can't be among them. */
  fromMs: number;
  readonly #count: number;
  readonly #candidates: Candidate[] = [];

  constructor(count: number, fromMs: number) {
    this.#count = count;
    this.fromMs = fromMs;
  }

  add(candidate: Candidate): void {
    if (this.#candidates.push(candidate) >= 2 * this.#count) this.sorted();
  }

  /** Returns the candidates, highest first. Also updates `fromMs`. */
  sorted(): Candidate[] {
    const candidates = this.#candidates.sort((a, b) => compare(b, a));
    candidates.splice(this.#count);
    this.fromMs = candidates[this.#count - 1]?.createdMs ?? this.fromMs;
    return candidates;
  }
}
