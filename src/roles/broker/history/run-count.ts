/**
 * Counts the runs of the history, block by block, newest first. It reads entries only if the filter or the groups need
 * them. Like a search, a call ends after a limited time, and the caller asks for the next page.
 */
import { type Grouping, groupOf, RunTally } from '../../../model/run-tally.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { isDead } from './block-builder.js';
import type { BlockIndex } from './block-index.js';
import { RunMatcher } from './run-matcher.js';
import type { RunQuery } from './run-search.js';
import { groupRuns } from './run-text.js';
import { type HistoryView, Pace, readRows, type SearchedBlock, shownRun } from './search.js';

/** The entries of so many neighbouring rows are read at once. */
const readMax = 4 * groupRuns;

export async function countRuns(
  clock: Clock,
  view: HistoryView,
  query: RunQuery,
  request: taskd.CountRunsRequest,
  by: Grouping,
): Promise<taskd.CountRunsResponse.$Properties> {
  const matcher = new RunMatcher(query.filter, query);
  const needsEntries = matcher.needsEntries || !['', 'state', 'job'].includes(by);
  const ofShards = new Map(request.shards.map(({ shard, endedSinceMs }) => [shard, endedSinceMs!]));
  const [tally, pace] = [new RunTally(), new Pace(clock)];
  let earliestEndMs: number | null = null;

  const add = ({ states, endedMs, jobs, names }: BlockIndex, row: number, run?: taskd.RunView): void => {
    tally.total++;
    if (!isDead(states[row]!)) earliestEndMs = Math.min(endedMs[row]!, earliestEndMs ?? Number.POSITIVE_INFINITY);
    if (by === 'state') tally.group(taskd.RunState[states[row]!]!).count++;
    else if (by === 'job') tally.group(names[1][jobs[row]!]!).count++;
    else if (by !== '') tally.group(groupOf(run!, by, request.label)).count++;
  };
  const addEntries = async (block: SearchedBlock, rows: readonly number[]): Promise<void> => {
    const [index, reader] = [await block.index(), await block.open()];
    try {
      for (let from = 0, to = 0; from < rows.length; from = to) {
        while (to < rows.length && rows[from]! - rows[to]! < readMax) to++;
        for (const [row, value] of await readRows(index, rows.slice(from, to), reader, {})) {
          const run = shownRun(value, {}, view.hidden)?.run as taskd.RunView | undefined;
          if (run !== undefined && matcher.isMatch(run)) add(index, row, run);
        }
        await pace.turn();
      }
    } finally {
      reader.close();
    }
  };

  const before = request.before ?? Number.POSITIVE_INFINITY;
  const blocks = view.blocks.filter((block) => block.base < before && matcher.mayMatch(block));
  for (const [i, block] of blocks.entries()) {
    const end = Math.min(before, block.end);
    if (i > 0 && pace.isOver) return { ...tally.answer(), earliestEndMs, next: end };
    try {
      const rows: number[] = [];
      await matcher.eachCandidate(block, view.hidden, end, (row, index, { shards }) => {
        if (index.endedMs[row]! >= (ofShards.get(shards[row]!) ?? Number.POSITIVE_INFINITY)) return;
        if (needsEntries) rows.push(row);
        else add(index, row);
      });
      if (rows.length > 0) await addEntries(block, rows);
    } catch (error) {
      if (view.failed(block, error)) break;
      tally.isLowerBound = true;
    }
    await pace.turn();
  }
  return { ...tally.answer(), earliestEndMs };
}
