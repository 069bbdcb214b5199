/**
 * Searches the history block by block, newest first. A *block* holds a few thousand ended runs: one *entry* per run,
 * and an index (see block-file.ts). The index shows which runs can match, so only the entries of those runs are read.
 *
 * A search ends after a limited time, even if it has found nothing, so that no request blocks the broker. It returns
 * the matches so far as one page, and the caller asks for the next page to continue.
 *
 * run-search.ts uses the same steps in another order.
 */

import { digestsIn } from '../../../base/digest.js';
import { historyPageBytes } from '../../../model/history-limits.js';
import { formatRunId } from '../../../model/run-id.js';
import { payloadArtifacts, type TextSearch } from '../../../model/text-search.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { elapse } from '../../../runtime/waiting.js';
import type { BlockHead, EntryReader } from './block-file.js';
import type { BlockIndex } from './block-index.js';
import { type BlockLookup, type BlockSummary, mayHaveRuns, piecesOf } from './block-lookup.js';
import type { BlockTimes } from './block-times.js';
import { Entry } from './entry.js';
import { type Hidden, hasExpired, stubOf } from './erasures.js';
import { groupRuns, hasBits, type NeededBits, signedBytesMax, textOf } from './run-text.js';

const searchMsMax = 50;
/** A search yields to the event loop after this long, so that the broker can handle other requests. */
const turnMs = 5;
/** Maximum number of block indexes to prefetch. */
const aheadMax = 16;

/** A block in a file or in memory. See `BlockHead` for the fields. */
export interface SearchedBlock
  extends Required<Pick<BlockHead, 'fromMs' | 'untilMs' | 'apps' | 'artifacts' | 'replays' | 'signedBytes'>> {
  readonly base: number;
  /** Reads ignore the block's runs whose offset is `end` or higher, because the next block has them too. */
  readonly end: number;
  /** True if the block has such runs. */
  readonly overlaps?: boolean;
  readonly summary: BlockSummary;
  readonly detailBytes: number;
  index(): Promise<BlockIndex>;
  lookup(): Promise<BlockLookup>;
  times(): Promise<BlockTimes>;
  open(): Promise<EntryReader>;
}

/** The history as one read sees it. */
export interface HistoryView {
  /** Newest first. */
  readonly blocks: readonly SearchedBlock[];
  readonly hidden: Hidden;
  /**
   * Call this if a block can't be read. True: its file was replaced, so the result of this read is discarded, and the
   * read is repeated. False: the block is damaged, and the read skips it.
   */
  failed(block: SearchedBlock, error: unknown): boolean;
}

/** What both kinds of search ask for. */
export interface Conditions {
  /** If empty, all apps match. */
  readonly app: string;
  readonly maySee: (app: string) => boolean;
  readonly states: ReadonlySet<number>;
  readonly job: string;
  readonly worker: string;
  /** If undefined, any text matches. */
  readonly text: TextSearch | undefined;
  /** As in `RunFilter`. */
  readonly withCandidates?: boolean;
  /** True: compares the text with every run. The quick tests miss a word that has a color code or an escape inside. */
  readonly isExhaustive?: boolean;
  /** The runs of a block are divided into groups. A group is skipped unless its signature has these: see run-text.ts. */
  readonly bits: NeededBits;
  /** Likewise, for `text`. See `groupTest`. */
  readonly textBits?: NeededBits;
  readonly countMax: number;
  /** Returns arguments and results. */
  readonly withPayloads: boolean;
}

type TextConditions = Partial<Pick<Conditions, 'text' | 'withCandidates' | 'isExhaustive'>>;

export interface HistoryQuery extends Conditions {
  readonly sinceMs: number;
  readonly untilMs: number;
  /** If set, only the run with this id matches. */
  readonly id: { readonly shard: number; readonly run: number } | undefined;
  /** If set, only the replay of this run matches. */
  readonly replayOf?: HistoryQuery['id'];
  /** Match only runs whose offset in taskd.history is below this value. */
  readonly before: number;
}

interface Page {
  readonly runs: taskd.EndedRun[];
  /** The value of `HistoryQuery.before` for the next page. Undefined if there are no more runs. */
  readonly next: number | undefined;
}

/** Limits how long a search takes, and how long it keeps the event loop busy. */
export class Pace {
  readonly #clock: Clock;
  readonly #startedMs: number;
  #turnMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedMs = this.#turnMs = clock.monotonicMs();
  }

  /** True if the page should end. */
  get isOver(): boolean {
    return this.#clock.monotonicMs() - this.#startedMs > searchMsMax;
  }

  /** Call this between two steps. Yields to the event loop if the last yield was more than `turnMs` ago. */
  async turn(): Promise<void> {
    if (this.#clock.monotonicMs() - this.#turnMs <= turnMs) return;
    await elapse(this.#clock, 0);
    this.#turnMs = this.#clock.monotonicMs();
  }
}

/** Returns one page of the runs that match `query`. */
export async function searchBlocks(clock: Clock, view: HistoryView, query: HistoryQuery): Promise<Page> {
  const candidates = view.blocks.filter((block) => mayMatch(block, query));
  const search = new Search(clock, view.hidden, query);
  for (const [i, block] of candidates.entries()) {
    for (const next of candidates.slice(i + 1, i + 1 + aheadMax)) next.index().catch(() => {});
    try {
      await search.block(block);
    } catch (error) {
      if (view.failed(block, error)) break;
    }
    if (i < candidates.length - 1) await search.pause(block.base);
    if (search.next !== undefined) break;
  }
  return { runs: search.runs, next: search.next };
}

function mayMatch({ base, fromMs, untilMs, summary, replays }: SearchedBlock, query: HistoryQuery): boolean {
  const { id, replayOf } = query;
  if (replayOf !== undefined && !replays.includes(formatRunId(replayOf.shard, replayOf.run))) return false;
  if (id !== undefined && !mayHaveRuns(summary, id.shard, id.run, id.run)) return false;
  return base < query.before && untilMs >= query.sinceMs && fromMs < query.untilMs;
}

class Search {
  readonly runs: taskd.EndedRun[] = [];
  /** Set when the page is complete and there may be more runs. */
  next: number | undefined;
  readonly #pace: Pace;
  readonly #hidden: Hidden;
  readonly #query: HistoryQuery;
  #bytes = 0;

  constructor(clock: Clock, hidden: Hidden, query: HistoryQuery) {
    this.#pace = new Pace(clock);
    this.#hidden = hidden;
    this.#query = query;
  }

  async block(block: SearchedBlock): Promise<void> {
    const { before, sinceMs, untilMs } = this.#query;
    const index = await block.index();
    const mayMatch = groupTest(block, index, this.#query);
    const matches = matcher(index, this.#query, this.#hidden, Math.min(before, block.end));
    if (matches === undefined) return;
    const { count, endedMs, offsets } = index;
    let reader: EntryReader | undefined;
    try {
      for (let group = Math.ceil(count / groupRuns) - 1; group >= 0 && this.next === undefined; group--) {
        if (!mayMatch(group)) continue;
        const rows: number[] = [];
        for (let row = Math.min(count, (group + 1) * groupRuns) - 1; row >= group * groupRuns; row--) {
          if (endedMs[row]! >= sinceMs && endedMs[row]! < untilMs && matches(row)) rows.push(row);
        }
        if (rows.length === 0) continue;
        reader ??= await block.open();
        await this.#add(block, index, await readRows(index, rows, reader, this.#query));
        await this.pause(offsets[group * groupRuns]!);
      }
    } finally {
      reader?.close();
    }
  }

  /** Call this between two steps. If the time is over, ends the page; the next one continues below the offset `next`. */
  async pause(next: number): Promise<void> {
    if (this.next !== undefined) return;
    if (this.#pace.isOver) this.next = next;
    else await this.#pace.turn();
  }

  /** Adds the entries that match to the page. */
  async #add(block: SearchedBlock, { offsets }: BlockIndex, found: readonly [number, Uint8Array][]): Promise<void> {
    const { id, replayOf, countMax } = this.#query;
    for (const [row, value] of found) {
      if (id !== undefined && !(entry.read(value) && entry.run === id.run && entry.shard === id.shard)) continue;
      if (replayOf && !(entry.read(value) && entry.replayOf === replayOf.run && entry.shard === replayOf.shard))
        continue;
      const ended = shownRun(value, this.#query, this.#hidden);
      if (ended === undefined || (ended.isCandidate && !(await mayHaveText(ended, block, row, this.#query)))) continue;
      this.#bytes += value.length + (await withPayloads(ended, block, row, this.#query));
      this.runs.push(ended);
      if (this.runs.length >= countMax || this.#bytes >= historyPageBytes) {
        this.next = offsets[row]!;
        return;
      }
    }
  }
}

/** Never used across an `await`. */
const entry = new Entry();

/** The bits that the text needs in this block. Signatures know nothing of artifacts. */
export function textBitsIn(block: SearchedBlock, query: Conditions): NeededBits {
  const { app, textBits = [], withCandidates, isExhaustive } = query;
  return isExhaustive || (withCandidates && block.artifacts.some(([name]) => app === '' || name === app))
    ? []
    : textBits;
}

const mayHaveArtifact = (value: Uint8Array): boolean => !digestsIn(value).next().done;

/** Returns a predicate that is false for the groups of the block in which no run can match. */
export function groupTest(block: SearchedBlock, index: BlockIndex, query: Conditions): (group: number) => boolean {
  const { signatures, signatureBytes: size, positions, count } = index;
  const textBits = textBitsIn(block, query);
  const has = (group: number, bits: NeededBits): boolean =>
    bits.every((choices) => choices.some((each) => hasBits(signatures, group * size, size, each)));
  // Only a long entry can have text that its signature lacks.
  const hasLongEntry = (group: number): boolean => {
    const end = Math.min(count, (group + 1) * groupRuns);
    for (let row = group * groupRuns; row < end; row++)
      if (positions[row + 1]! - positions[row]! > block.signedBytes) return true;
    return false;
  };
  return (group) => has(group, query.bits) && (has(group, textBits) || hasLongEntry(group));
}

/**
 * Returns a predicate that tests a row's indexed fields, or undefined if no run in the block can match. Expired runs
 * don't match, nor do those whose offset is `before` or higher.
 */
export function matcher(
  index: BlockIndex,
  query: Conditions,
  hidden: Hidden,
  before: number,
): ((row: number) => boolean) | undefined {
  const { offsets, endedMs, states, apps, jobs, workers, names } = index;
  const appsSeen = names[0].map((name) => (query.app === '' || name === query.app) && query.maySee(name));
  const expiries = names[0].map((name) => hidden.expiryOf(name));
  const job = query.job === '' ? undefined : names[1].indexOf(query.job);
  const worker = query.worker === '' ? undefined : names[2].indexOf(query.worker);
  if (!appsSeen.includes(true) || job === -1 || worker === -1) return undefined;
  return (row) =>
    offsets[row]! < before &&
    (query.states.size === 0 || query.states.has(states[row]!)) &&
    (job === undefined || jobs[row] === job) &&
    (worker === undefined || workers[row] === worker) &&
    appsSeen[apps[row]!]! &&
    !hasExpired(expiries[apps[row]!], states[row]!, endedMs[row]!);
}

/**
 * Reads the entries of `rows`, which must be near each other, highest first. Returns those that may contain the search
 * text, with their rows. That test is much faster than decoding an entry.
 */
export async function readRows(
  { positions }: BlockIndex,
  rows: readonly number[],
  reader: EntryReader,
  { text: search, withCandidates, isExhaustive }: TextConditions,
): Promise<[row: number, value: Uint8Array][]> {
  const start = positions[rows.at(-1)!]!;
  const entries = await reader.read(start, positions[rows[0]! + 1]!);
  const text = (search?.parts ?? []).reduce(
    (longest, [part, other]) => (!other && part!.length > longest.length ? part! : longest),
    '',
  );
  // Entries store run ids as binary numbers, which a text search would miss. So skip the test if the search text could
  // be part of an id.
  const all = isExhaustive || /^[\d:]*$/.test(text) ? undefined : entries.toString('latin1').toLowerCase();
  const hasCandidates = withCandidates && mayHaveArtifact(entries);
  const found: [number, Uint8Array][] = [];
  let at = Number.POSITIVE_INFINITY;
  for (const row of rows) {
    const [from, to] = [positions[row]! - start, positions[row + 1]! - start];
    const last = to - text.length;
    if (all !== undefined && at > last) at = last < 0 ? -1 : all.lastIndexOf(text, last);
    if (at >= from || to - from > signedBytesMax || (hasCandidates && mayHaveArtifact(entries.subarray(from, to))))
      found.push([row, entries.subarray(from, to)]);
  }
  return found;
}

/**
 * Decodes an entry as a search shows it: an erased run is a stub. Returns undefined if the run lacks the text. If the text
 * can only be in the rest of a long field, or in an artifact, the run is a candidate: see `mayHaveText`.
 */
export function shownRun(value: Uint8Array, query: TextConditions, hidden: Hidden): taskd.EndedRun | undefined {
  const { text, withCandidates } = query;
  if (!entry.read(value)) return undefined;
  const isMatch = text === undefined || text.isIn(textOf(entry));
  if (!isMatch && value.length <= signedBytesMax && !(withCandidates && mayHaveArtifact(value))) return undefined;
  const ended = taskd.EndedRun.decode(value);
  if (entry.isErased || hidden.isErased(ended.run!.app!, entry.shard, entry.run))
    return text === undefined ? stubOf(ended) : undefined;
  if (!isMatch) ended.isCandidate = true;
  return ended;
}

/** Searches the whole fields of a candidate. It stays one if the client has to search its artifacts. */
export async function mayHaveText(
  ended: taskd.EndedRun,
  block: SearchedBlock,
  row: number,
  query: Conditions,
): Promise<boolean> {
  const whole = new taskd.EndedRun({ ...ended, run: new taskd.RunView(ended.run!) });
  await withPayloads(whole, block, row, { ...query, withPayloads: true });
  ended.isCandidate = !query.text!.isInRun(whole.run!);
  return !ended.isCandidate || (query.withCandidates === true && payloadArtifacts(ended.run!).length > 0);
}

/**
 * Gives a found run the payloads that the query asks for: none, or the whole ones if the block's details have them.
 * Returns the number of bytes that this adds.
 */
export async function withPayloads(
  ended: taskd.EndedRun,
  block: SearchedBlock,
  row: number,
  query: Conditions,
): Promise<number> {
  const run = ended.run as taskd.RunView;
  if (!query.withPayloads) {
    run.arguments = run.result = new Uint8Array(0);
    run.status = run.trailers = null;
    ended.argumentsBytes = ended.resultBytes = ended.statusBytes = 0;
  }
  if (ended.argumentsBytes + ended.resultBytes === 0 || block.detailBytes === 0) return 0;
  const [first] = piecesOf(await block.lookup(), row);
  if (first === undefined) return 0;
  const detail = await readPieceAt(block, first);
  if (detail === undefined) return 0;
  if (detail.arguments.length > 0) [run.arguments, ended.argumentsBytes] = [detail.arguments, 0];
  if (detail.result.length > 0) [run.result, ended.resultBytes] = [detail.result, 0];
  return detail.arguments.length + detail.result.length;
}

/** Returns undefined if the piece is damaged. */
export async function readPieceAt(
  block: SearchedBlock,
  [from, to]: readonly [number, number],
): Promise<taskd.RunDetail | undefined> {
  const reader = await block.open();
  const value = await reader.readDetails(from, to).finally(() => reader.close());
  try {
    return taskd.RunDetail.decode(value);
  } catch {
    return undefined;
  }
}
