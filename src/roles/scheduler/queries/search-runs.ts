/**
 * Answers `scheduler.searchRuns` and `scheduler.countRuns`. A page is collected in rounds. In each, the core finds some runs, and their records are
 * read from the log. Runs may change between rounds, but their positions don't.
 */

import { invalid, notReady } from '../../../base/errors.js';
import { historyPageBytes, historyPageMax } from '../../../model/history-limits.js';
import { checkedFilter, needsHistory } from '../../../model/run-filter.js';
import { checkedGrouping } from '../../../model/run-tally.js';
import { payloadArtifacts, TextSearch } from '../../../model/text-search.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { pageSize } from '../../../runtime/paging.js';
import { inSlices } from '../../../runtime/slices.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { SearchQuery } from '../core/queries/run-search.js';
import type { RunSnapshot } from '../core/queries/snapshots.js';
import type { Position } from '../core/tables/runs/run-order.js';
import type { HistoryWriter } from '../history/history-writer.js';
import { checkMayViewApp, mayViewApp } from '../rights.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { detachOfRun } from './detached-trailers.js';
import type { FailureService } from './failure-service.js';
import { answersQueries, type QueryService } from './query-service.js';
import { wholeRunView } from './run-view.js';

/** Limits the records that are in memory at once. Each run has up to two of 64 KiB. */
const roundRunsMax = 250;
const roundsMax = 40;
/** A page's first round with values reads this many runs, because their sizes are not known yet. */
const firstRunsMax = 8;
/** Each later one reads at most this many times the runs before it, because older runs may be larger. */
const growthMax = 4;
/** No round begins later than this after the first. */
const pageMsMax = 100;

type Page = Required<Pick<taskd.ISearchRunsResponse, 'runs' | 'next' | 'hasHidden'>>;

interface Services {
  readonly apps: AppDirectory;
  readonly queries: QueryService;
  readonly failures: Pick<FailureService, 'grouped'>;
  /** Undefined if the history is off. */
  readonly history: Pick<HistoryWriter, 'written'> | undefined;
}

export function answerSearchRuns(
  services: Services,
  driver: ShardDriver,
  request: taskd.SearchRunsRequest,
  call: ServerCall<taskd.ISearchRunsResponse>,
): void {
  answerFilter(services, driver, request, call, async (query) => ({
    // First, because a run that is prepared during the search may have been passed already.
    ...driver.core.views.unprepared(query.filter, appsOf(query)),
    ...(await pageOf(services, driver, request, query)),
    knowsConditions: true,
  }));
}

export function answerCountRuns(
  services: Services,
  driver: ShardDriver,
  request: taskd.CountRunsRequest,
  call: ServerCall<taskd.ICountRunsResponse>,
): void {
  const by = checkedGrouping(request);
  if (request.filter?.text) throw invalid('a shard counts no text: search for it instead');
  answerFilter(services, driver, request, call, async (query) => {
    const { core } = driver;
    const { clock } = services.queries;
    const unprepared = core.views.unprepared(query.filter, appsOf(query), by);
    const hasEnded = needsHistory(query.filter);
    const written = hasEnded ? services.history?.written(driver) : undefined;
    const [unwritten] = written === undefined ? [] : core.unwritten.after(written, 1).ids;
    const lastMs = unwritten === undefined ? driver.sessions.lastRead.appendMs + 1 : core.views.run(unwritten)!.endedMs;
    const endedSinceMs = written === undefined ? 0 : lastMs;
    const answer = await inSlices(clock, core.search.count({ ...query, by, label: request.label, endedSinceMs }));
    const hasForgotten = hasEnded && written === undefined && core.unwritten.evicted.cause >= 0;
    return { ...answer, ...unprepared, isLowerBound: answer.isLowerBound === true || hasForgotten };
  });
}

function appsOf({ appId, mayView }: SearchQuery): (id: number) => boolean {
  return (id) => (appId ?? id) === id && mayView(id);
}

/** Checks the rights, and calls `answer` once the shard knows all runs that it must. */
function answerFilter<A extends object>(
  { apps, queries, failures }: Services,
  driver: ShardDriver,
  request: taskd.SearchRunsRequest | taskd.CountRunsRequest,
  call: ServerCall<A>,
  answer: (query: SearchQuery) => Promise<NoInfer<A>>,
): void {
  const { peer } = call;
  const filter = checkedFilter(request);
  if (filter.app !== '') checkMayViewApp(filter.app, peer);
  const reply = async (): Promise<void> => {
    if (filter.app === '') apps.assertReady();
    if (filter.failure !== 0) await failures.grouped(driver);
    const appId = filter.app === '' ? undefined : (await apps.resolve(filter.app, false)).appId;
    const skipped = new Set(filter.withoutApps.map((name) => apps.find(name)?.appId));
    const mayView = (id: number): boolean =>
      !skipped.has(id) && (peer.principal === undefined || mayViewApp(apps.nameOf(id), peer));
    const found = await answer({ shard: driver.shard, filter, appId, mayView });
    // A former owner can't tell whether the history has the runs that it has forgotten.
    if (!answersQueries(driver)) throw driver.notOwner();
    // Neither the shard nor the history would find such a run.
    if (needsHistory(filter) && (filter.isForErasure ? driver.historyLacksRuns() : driver.isHistoryBehind())) {
      const problem = `some ended runs of shard ${driver.shard} are not in the history yet`;
      throw notReady(
        `${problem}: try again; if this lasts, check the server's log, and free some space on a low disk`,
        250,
      );
    }
    call.reply({ ...found, extraShards: appId === undefined ? [] : apps.extraShards(appId) });
  };
  queries.whenApplied(driver, undefined, call, () => void reply().catch((error: unknown) => call.fail(error)));
}

async function pageOf(
  { apps, queries: { clock } }: Services,
  driver: ShardDriver,
  request: taskd.SearchRunsRequest,
  query: SearchQuery,
): Promise<Page> {
  const { shard, filter } = query;
  const countMax = Math.min(request.countMax || historyPageMax, pageSize(driver, historyPageMax));
  const text = filter.text === '' ? undefined : new TextSearch(filter.text);
  const endMs = clock.monotonicMs() + pageMsMax;
  const runs: taskd.FoundRun.$Properties[] = [];
  let before = boundIn(shard, request.before as taskd.RunPosition | null);
  let bytes = 0;
  let read = 0;
  let hasHidden = false;
  const pageUntil = (next: Position | undefined): Page => ({
    runs,
    next: next === undefined ? null : { createdMs: next.createdMs, shard, run: next.run },
    // Only a search for children may learn that other apps have matching runs.
    hasHidden: hasHidden && filter.parents.length > 0,
  });
  for (let round = 1; ; round++) {
    const missing = text === undefined ? countMax - runs.length : roundRunsMax;
    const wanted = Math.min(roundRunsMax, missing, request.withPayloads ? fittingRuns(read, bytes) : missing);
    if (wanted === 0) return pageUntil(before);
    const step = driver.core.search.step(query, before, wanted);
    hasHidden ||= step.hasHidden;
    read += step.runs.length;
    const views = await viewsOf(driver, apps, step.runs, request.withPayloads || text !== undefined);
    for (const [i, view] of views.entries()) {
      const isMatch = text === undefined || (!view.isErased && text.isInRun(view));
      if (isMatch || (filter.withCandidates && !view.isErased && payloadArtifacts(view).length > 0)) {
        if (!request.withPayloads) view.arguments = view.result = null;
        bytes += taskd.RunView.encode(view).len;
        if (runs.length === countMax || (bytes > historyPageBytes && runs.length > 0)) return pageUntil(before);
        runs.push({ run: detachOfRun(view), isCandidate: !isMatch || null, phase: step.runs[i]!.phase ?? null });
      }
      before = { createdMs: view.createdMs!, run: view.run! };
    }
    // A short step has checked all the runs that one turn of the event loop may.
    const isOver = runs.length === countMax || step.runs.length < wanted || round === roundsMax;
    if (step.next === undefined || isOver || clock.monotonicMs() >= endMs) return pageUntil(step.next);
    before = step.next;
  }
}

/** Estimates how many more runs fill a page, to which the `read` runs so far have added `bytes`. */
function fittingRuns(read: number, bytes: number): number {
  if (read === 0) return firstRunsMax;
  return Math.min(growthMax * read, Math.max(0, Math.floor((read * (historyPageBytes - bytes)) / bytes)));
}

/** Returns the bound below which the runs of `shard` are below `before`. */
function boundIn(shard: number, before: taskd.RunPosition | null): Position {
  if (before == null) return { createdMs: Number.POSITIVE_INFINITY, run: 0 };
  const { createdMs, run } = before;
  if (shard === before.shard) return { createdMs, run };
  return { createdMs: shard < before.shard ? createdMs + 1 : createdMs, run: 0 };
}

/** Without `withPayloads`, reads only the records that have a run's error, and the run that it replays. */
async function viewsOf(
  { shard, records, staleGuard }: ShardDriver,
  apps: AppDirectory,
  runs: readonly RunSnapshot[],
  withPayloads: boolean,
): Promise<taskd.RunView.$Properties[]> {
  if (staleGuard.isLogAway && withPayloads && runs.length > 0) {
    throw notReady("the scheduler can't reach its broker, which has the values of runs: try again", 500);
  }
  const offsets = (staleGuard.isLogAway ? [] : runs).flatMap(({ run, isReplay, state, argumentsAt, causeAt }) => [
    isReplay ? run : -1,
    withPayloads ? argumentsAt : -1,
    withPayloads || state !== taskd.RunState.SUCCEEDED ? causeAt : -1,
  ]);
  const found = new Map((await records.all(offsets)).map((record, i) => [offsets[i]!, record]));
  // A value that damage has destroyed must not look like an empty one.
  const read = async (offset: number): Promise<StoredRecord | undefined> =>
    found.get(offset) ?? (withPayloads ? records.undamagedAt(offset) : undefined);
  return Promise.all(runs.map((run) => wholeRunView(shard, apps.nameOf(run.appId), run, read)));
}
