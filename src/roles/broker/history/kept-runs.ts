/** The reads of the history that go by a block's lookup, and leave out erased and expired runs. */
import { digestsIn } from '../../../base/digest.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { BlockIndex } from './block-index.js';
import { type BlockLookup, mayHaveRuns, piecesOf } from './block-lookup.js';
import { type Hidden, hasExpired } from './erasures.js';
import { type HistoryView, readPieceAt, type SearchedBlock } from './search.js';

interface Rows {
  /** The number of rows that count: see `SearchedBlock.end`. */
  readonly count: number;
  readonly index: BlockIndex;
  readonly lookup: BlockLookup;
  appOf(row: number): string;
  /** True if an Erasure names the run. Its entry may be a stub already. */
  isErased(row: number): boolean;
  isExpired(row: number): boolean;
  /** True if reads return the run's values. */
  isKept(row: number): boolean;
}

export async function rowsOf(block: SearchedBlock, hidden: Hidden): Promise<Rows> {
  const [index, lookup] = await Promise.all([block.index(), block.lookup()]);
  const { apps, names, states, endedMs, offsets } = index;
  const expiries = names[0].map((app) => hidden.expiryOf(app));
  const appOf = (row: number): string => names[0][apps[row]!]!;
  const isErased = (row: number): boolean => hidden.isErased(appOf(row), lookup.shards[row]!, lookup.runs[row]!);
  const isExpired = (row: number): boolean => hasExpired(expiries[apps[row]!], states[row]!, endedMs[row]!);
  const isKept = (row: number): boolean => lookup.stubs[row] === 0 && !isErased(row) && !isExpired(row);
  let { count } = index;
  while (count > 0 && offsets[count - 1]! >= block.end) count--;
  return { count, index, lookup, appOf, isErased, isExpired, isKept };
}

/** False if the block surely has no erased or expired run of the app. */
export function mayHaveHidden({ fromMs, summary }: SearchedBlock, app: string, hidden: Hidden): boolean {
  const { succeededBeforeMs = 0, failedBeforeMs = 0 } = hidden.expiryOf(app) ?? {};
  return fromMs < Math.max(succeededBeforeMs, failedBeforeMs) || hidden.mayHaveErased(app, summary);
}

/** Tells for each of `runs` whether a read may return its values. That is assumed for the ids of a damaged file. */
export async function keptRuns(view: HistoryView, shard: number, runs: readonly number[]): Promise<boolean[]> {
  const unseen = new Set(runs);
  const lowest = runs.reduce((a, b) => Math.min(a, b), Number.POSITIVE_INFINITY);
  const highest = runs.reduce((a, b) => Math.max(a, b), 0);
  for (const block of view.blocks) {
    if (!mayHaveRuns(block.summary, shard, lowest, highest)) continue;
    try {
      const { count, lookup, isKept } = await rowsOf(block, view.hidden);
      for (let row = 0; row < count; row++) {
        const run = lookup.runs[row]!;
        if (lookup.shards[row] === shard && unseen.has(run) && isKept(row)) unseen.delete(run);
      }
    } catch (error) {
      if (view.failed(block, error)) break;
      for (const run of unseen) if (mayHaveRuns(block.summary, shard, run, run)) unseen.delete(run);
    }
  }
  return runs.map((run) => !unseen.has(run));
}

/** Returns the artifact digests that an app's runs mention, as buffers of concatenated digests. */
export async function artifactsOf(view: HistoryView, app: string): Promise<Uint8Array[]> {
  const lists: Uint8Array[] = [];
  for (const block of view.blocks) {
    const listed = block.artifacts.find(([name]) => name === app)?.[1];
    if (listed === undefined) continue;
    let kept: Uint8Array | undefined;
    try {
      if (mayHaveHidden(block, app, view.hidden)) kept = await keptDigests(block, app, view.hidden);
    } catch (error) {
      if (view.failed(block, error)) break;
    }
    lists.push(kept ?? Buffer.from(listed, 'base64'));
  }
  return lists;
}

/** Returns undefined if the block has no hidden values of the app, so that the list in its head is right. */
async function keptDigests(block: SearchedBlock, app: string, hidden: Hidden): Promise<Uint8Array | undefined> {
  const all = await rowsOf(block, hidden);
  const { count, lookup, appOf, isKept } = all;
  const rows = Array.from({ length: count }, (_, row) => row).filter((row) => !lookup.stubs[row] && appOf(row) === app);
  const kept = rows.filter(isKept);
  if (kept.length === rows.length) return undefined;
  return Buffer.from([...(await digestsOf(block, all, kept)).keys()].join(''), 'hex');
}

/** Returns the artifacts that an app's erased runs mention: see `ReleasedArtifacts`. Skips damaged files. */
export async function erasedArtifactsOf(view: HistoryView, app: string): Promise<Map<string, number>> {
  const found = new Map<string, number>();
  for (const block of view.blocks) {
    if (!view.hidden.mayHaveErased(app, block.summary) || !block.artifacts.some(([name]) => name === app)) continue;
    try {
      const all = await rowsOf(block, view.hidden);
      const isWanted = (row: number): boolean => !all.lookup.stubs[row] && all.appOf(row) === app && all.isErased(row);
      const rows = Array.from({ length: all.count }, (_, row) => row).filter(isWanted);
      await digestsOf(block, all, rows, found);
    } catch (error) {
      if (view.failed(block, error)) break;
    }
  }
  return found;
}

/** Adds each digest that `rows` mention to `digests`, in hex, with the latest end of such a run. */
async function digestsOf(
  block: SearchedBlock,
  { count, index, lookup }: Rows,
  rows: readonly number[],
  digests = new Map<string, number>(),
): Promise<Map<string, number>> {
  if (rows.length === 0) return digests;
  const reader = await block.open();
  const [entries, details] = await Promise.all([
    reader.read(0, index.positions[count]!),
    reader.readDetails(0, lookup.pieceEnds.at(-1) ?? 0),
  ]).finally(() => reader.close());
  for (const row of rows) {
    const pieces = piecesOf(lookup, row).map(([from, to]) => details.subarray(from, to));
    for (const value of [entries.subarray(index.positions[row], index.positions[row + 1]), ...pieces]) {
      for (const hex of digestsIn(value)) digests.set(hex, Math.max(index.endedMs[row]!, digests.get(hex) ?? 0));
    }
  }
  return digests;
}

/** Answers `history.readDetail`. */
export async function readDetail(
  view: HistoryView,
  { shard, run, index }: taskd.ReadRunDetailRequest,
  maySee: (app: string) => boolean,
): Promise<taskd.ReadRunDetailResponse.$Properties> {
  for (const block of view.blocks) {
    if (block.detailBytes === 0 || !mayHaveRuns(block.summary, shard, run, run)) continue;
    try {
      const { runs, shards } = await block.lookup();
      let row = runs.indexOf(run);
      while (row >= 0 && shards[row] !== shard) row = runs.indexOf(run, row + 1);
      if (row < 0) continue;
      const { lookup, appOf, isKept } = await rowsOf(block, view.hidden);
      if (!isKept(row) || !maySee(appOf(row))) break;
      const pieces = piecesOf(lookup, row);
      const place = pieces[index];
      return { pieces: pieces.length, detail: (place && (await readPieceAt(block, place))) ?? null };
    } catch (error) {
      if (view.failed(block, error)) break;
    }
  }
  return {};
}
