/**
 * Searches the history block by block, newest first. A *block* holds a few thousand ended runs: one *entry* per run,
 * and an index (see block-file.ts). The index shows which runs can match, so only the entries of those runs are read.
 *
 * A search ends after a limited time, even if it has found nothing, so that no request blocks the broker. It returns
 * the matches so far as one page, and the caller asks for the next page to continue.
 */

import { historyPageBytes } from '../../../model/history-limits.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { elapse } from '../../../runtime/waiting.js';
import type { EntryReader } from './block-file.js';
import type { BlockIndex } from './block-index.js';
import { Entry } from './entry.js';
import { groupRuns, hasBits, textOf } from './run-text.js';

const searchMsMax = 50;
/** A search yields to the event loop after this long, so that the broker can handle other requests. */
const turnMs = 5;
/** Maximum number of block indexes to prefetch. */
const aheadMax = 16;

export interface SearchedBlock {
  readonly base: number;
  /** The search ignores the block's runs whose offset is `end` or higher, because the next block has them too. */
  readonly end: number;
  readonly fromMs: number;
  readonly untilMs: number;
  index(): Promise<BlockIndex>;
  open(): Promise<EntryReader>;
}

export interface HistoryQuery {
  /** If empty, all apps match. */
  readonly app: string;
  readonly maySee: (app: string) => boolean;
  readonly states: ReadonlySet<number>;
  readonly job: string;
  readonly worker: string;
  readonly sinceMs: number;
  readonly untilMs: number;
  /** Lowercase search text; see `textOf`. If empty, any text matches. */
  readonly text: Buffer;
  /**
   * The Bloom filter bits of the search text. The runs of a block are divided into groups, and each group has a
   * *signature*: a Bloom filter of its runs' text (see run-text.ts). A group is skipped if its signature lacks any of
   * these bits.
   */
  readonly bits: readonly number[];
  /** If set, only the run with this id matches. */
  readonly id: { readonly shard: number; readonly run: number } | undefined;
  readonly countMax: number;
  /** Returns arguments and results even without `id`. */
  readonly withPayloads?: boolean;
  /** Match only runs whose offset in taskd.history is below this value. */
  readonly before: number;
}

interface Page {
  readonly runs: taskd.EndedRun[];
  /** The value of `HistoryQuery.before` for the next page. Undefined if there are no more runs. */
  readonly next: number | undefined;
}

/**
 * Returns one page of the runs that match `query`. `blocks` must be sorted newest first. If a block can't be read,
 * `failed` is called, and its result decides what happens:
 * - true (retention has replaced the block's file): the page ends, and the next page starts with the new file
 * - false (the block is damaged): the block is skipped
 */
export async function searchBlocks(
  clock: Clock,
  blocks: readonly SearchedBlock[],
  query: HistoryQuery,
  failed: (block: SearchedBlock, error: unknown) => boolean,
): Promise<Page> {
  const candidates = blocks.filter((block) => mayMatch(block, query));
  const search = new Search(clock, query);
  for (const [i, block] of candidates.entries()) {
    for (const next of candidates.slice(i + 1, i + 1 + aheadMax)) next.index().catch(() => {});
    try {
      await search.block(block);
    } catch (error) {
      if (failed(block, error)) search.next = Math.min(query.before, block.end);
    }
    if (search.next !== undefined) break;
    if (i < candidates.length - 1) await search.pause(block.base);
    if (search.next !== undefined) break;
  }
  return { runs: search.runs, next: search.next };
}

function mayMatch({ base, fromMs, untilMs }: SearchedBlock, query: HistoryQuery): boolean {
  return base < query.before && untilMs >= query.sinceMs && fromMs < query.untilMs;
}

class Search {
  readonly runs: taskd.EndedRun[] = [];
  /** Set when the page is complete and there may be more runs. */
  next: number | undefined;
  readonly #clock: Clock;
  readonly #query: HistoryQuery;
  readonly #startedMs: number;
  #turnMs: number;
  #bytes = 0;

  constructor(clock: Clock, query: HistoryQuery) {
    this.#clock = clock;
    this.#query = query;
    this.#startedMs = this.#turnMs = clock.monotonicMs();
  }

  async block(block: SearchedBlock): Promise<void> {
    const index = await block.index();
    const matches = matcher(index, this.#query, block.end);
    if (matches === undefined) return;
    const { bits } = this.#query;
    const { count, signatures, signatureBytes } = index;
    let reader: EntryReader | undefined;
    try {
      for (let group = Math.ceil(count / groupRuns) - 1; group >= 0 && this.next === undefined; group--) {
        if (!hasBits(signatures, group * signatureBytes, signatureBytes, bits)) continue;
        const found: number[] = [];
        for (let i = Math.min(count, (group + 1) * groupRuns) - 1; i >= group * groupRuns; i--) {
          if (matches(i)) found.push(i);
        }
        if (found.length === 0) continue;
        reader ??= await block.open();
        await this.#read(index, found, reader);
        await this.pause(index.offsets[group * groupRuns]!);
      }
    } finally {
      reader?.close();
    }
  }

  /**
   * Call this between two steps of the search. If the search has taken more than `searchMsMax`, ends the page; the next
   * page continues below the offset `next`. Otherwise, yields to the event loop if the last yield was more than
   * `turnMs` ago.
   */
  async pause(next: number): Promise<void> {
    if (this.next !== undefined) return;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#startedMs > searchMsMax) this.next = next;
    else if (nowMs - this.#turnMs > turnMs) {
      await elapse(this.#clock, 0);
      this.#turnMs = this.#clock.monotonicMs();
    }
  }

  /**
   * Returns a prefilter. Given the byte range of one entry in `entries`, the prefilter reports whether that entry may
   * contain the search text. This is much faster than decoding the entry. Call the prefilter on entries in reverse
   * order, last entry first.
   */
  #finder(entries: Buffer): (from: number, to: number) => boolean {
    const text = this.#query.text.toString('latin1').toLowerCase();
    // Entries store run ids as binary numbers, which a text search would miss. So skip the prefilter if the search text
    // could be part of an id.
    if (/^[\d:]*$/.test(text)) return () => true;
    const all = entries.toString('latin1').toLowerCase();
    let at = Number.POSITIVE_INFINITY;
    return (from, to) => {
      const last = to - text.length;
      if (at > last) at = last < 0 ? -1 : all.lastIndexOf(text, last);
      return at >= from;
    };
  }

  /**
   * Reads the entries of the runs in `found`, and adds those that match to the page. `found` holds the runs' indexes
   * within the block, newest first.
   */
  async #read({ positions, offsets }: BlockIndex, found: readonly number[], reader: EntryReader): Promise<void> {
    const { text, id, countMax } = this.#query;
    const start = positions[found.at(-1)!]!;
    const entries = await reader.read(start, positions[found[0]! + 1]!);
    const mayContain = this.#finder(entries);
    const candidate = new Entry();
    for (const i of found) {
      const [from, to] = [positions[i]! - start, positions[i + 1]! - start];
      if (!mayContain(from, to) || !candidate.read(entries.subarray(from, to))) continue;
      if (id !== undefined && (candidate.run !== id.run || candidate.shard !== id.shard)) continue;
      if (text.length > 0 && !textOf(candidate).includes(text)) continue;
      const entry = taskd.EndedRun.decode(candidate.value);
      const run = entry.run as taskd.RunView;
      if (id === undefined && !this.#query.withPayloads) {
        run.arguments = run.result = new Uint8Array(0);
        entry.argumentsBytes = entry.resultBytes = 0;
      }
      this.runs.push(entry);
      this.#bytes += positions[i + 1]! - positions[i]!;
      if (this.runs.length >= countMax || this.#bytes >= historyPageBytes) {
        this.next = offsets[i]!;
        return;
      }
    }
  }
}

/** Returns a predicate that tests a run's indexed fields, or undefined if no run in the block can match. */
function matcher(index: BlockIndex, query: HistoryQuery, end: number): ((i: number) => boolean) | undefined {
  const { offsets, endedMs, states, apps, jobs, workers, names } = index;
  const { sinceMs, untilMs } = query;
  const before = Math.min(query.before, end);
  const appsSeen = names[0].map((name) => (query.app === '' || name === query.app) && query.maySee(name));
  const job = query.job === '' ? undefined : names[1].indexOf(query.job);
  const worker = query.worker === '' ? undefined : names[2].indexOf(query.worker);
  if (!appsSeen.includes(true) || job === -1 || worker === -1) return undefined;
  return (i) => {
    const at = endedMs[i]!;
    return (
      offsets[i]! < before &&
      (query.states.size === 0 || query.states.has(states[i]!)) &&
      (job === undefined || jobs[i] === job) &&
      (worker === undefined || workers[i] === worker) &&
      appsSeen[apps[i]!]! &&
      at >= sinceMs &&
      at < untilMs
    );
  };
}
