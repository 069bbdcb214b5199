import type { Deadline } from '../../link/deadline.js';
import { historyPageMax } from '../../model/history-limits.js';
import { type Run, runOf } from '../../model/run.js';
import { needsHistory } from '../../model/run-filter.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { searchEndedRuns, searchRuns } from '../../net/wire/methods.js';
import type { RunSources } from './run-lookup.js';
import { type RunPosition, SearchMerge, type SourcePage } from './search-merge.js';
import { matchingRuns } from './text-candidates.js';

/** @internal */
export interface SearchQuery {
  readonly filter: taskd.RunFilter.$Properties;
  readonly before?: RunPosition | undefined;
  /** How many runs to ask each source for. */
  readonly countMax?: number;
  readonly withPayloads?: boolean;
  readonly signal?: AbortSignal | undefined;
}

/** @internal */
export interface MergedPage extends SourcePage<taskd.FoundRun> {
  /** As in `SearchRunsResponse`, for all answers so far. */
  readonly hasHidden: boolean;
  /** Likewise. Sorted. */
  readonly unpreparedTasks: readonly string[];
  /** Likewise. */
  readonly hasTasks: boolean;
}

/** @internal */
export const positionOf = ({ run }: taskd.FoundRun): RunPosition => run as taskd.RunView;

/** @internal */
export function foundRunOf({ run, argumentsBytes, resultBytes }: taskd.FoundRun): Run {
  const cut = { ...(argumentsBytes > 0 && { argumentsBytes }), ...(resultBytes > 0 && { resultBytes }) };
  return Object.assign(runOf(run as taskd.RunView), cut);
}

/** Yields the matching runs, highest position first. A page can be empty. The last one has no `next`. @internal */
export async function* searchPages(
  { schedulers, brokers, payloads }: Pick<RunSources, 'schedulers' | 'brokers' | 'payloads'>,
  { filter: given, before: start, countMax = historyPageMax, withPayloads = false, signal }: SearchQuery,
  deadline: Deadline = schedulers.queryDeadline(),
): AsyncGenerator<MergedPage, void, undefined> {
  const filter = given.text ? { ...given, withCandidates: true, wholeText: true } : given;
  const merge = new SearchMerge(positionOf, start);
  let jobsTopicId = 0;
  let hasHidden = false;
  let hasTasks = false;
  const unprepared = new Set<string>();

  const pageOf = (answer: taskd.SearchRunsResponse): SourcePage<taskd.FoundRun> => {
    hasHidden ||= answer.hasHidden;
    hasTasks ||= answer.hasTasks;
    for (const name of answer.unpreparedTasks) unprepared.add(name);
    return { runs: answer.runs as taskd.FoundRun[], next: (answer.next as taskd.RunPosition | null) ?? undefined };
  };
  const askShard = async (shard: number, before: RunPosition | undefined): Promise<void> => {
    const request = { shard, jobsTopicId, filter, before: before ?? null, countMax, withPayloads };
    const answer = await schedulers.ask(shard, searchRuns, request, deadline, { signal });
    merge.shardAnswered(shard, pageOf(answer));
    for (const extra of answer.extraShards) merge.addShard(extra);
  };
  const askHistory = async (before: RunPosition | undefined, sinceMs: number): Promise<SourcePage<taskd.FoundRun>> => {
    if (!needsHistory(filter)) return { runs: [], next: undefined };
    const narrowed = sinceMs > (filter.sinceMs ?? 0) ? { ...filter, sinceMs } : filter;
    const request = { filter: narrowed, before: before ?? null, countMax, withPayloads };
    return pageOf(await brokers.ask(searchEndedRuns, request, deadline));
  };

  if (filter.app) {
    await schedulers.queryApp(
      filter.app,
      (app) => {
        ({ jobsTopicId } = app);
        return askShard(app.shard, start);
      },
      deadline,
    );
  } else {
    for (const shard of await schedulers.usedShards(deadline)) merge.addShard(shard);
  }
  for (;;) {
    signal?.throwIfAborted();
    const question = merge.question();
    if (question.to === 'shards') {
      await Promise.all(question.shards.map(({ shard, before }) => askShard(shard, before)));
      continue;
    }
    const page = merge.historyAnswered(await askHistory(question.before, question.sinceMs));
    const runs = await matchingRuns(payloads, page.runs, filter, signal);
    yield { ...page, runs, hasHidden, hasTasks, unpreparedTasks: [...unprepared].sort() };
    deadline.renew();
    if (page.next === undefined) return;
  }
}
