/**
 * Answers `scheduler.searchRuns`. A page is collected in rounds. In each, the core finds some runs, and their records are
 * read from the log. Runs may change between rounds, but their positions don't.
 */
import { notReady } from '../../../base/errors.js';
import { historyPageBytes, historyPageMax, historyTextBytesMax } from '../../../model/history-limits.js';
import { isFinal } from '../../../model/run.js';
import { checkedFilter } from '../../../model/run-filter.js';
import { formatRunId } from '../../../model/run-id.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { pageSize } from '../../../runtime/paging.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { SearchQuery } from '../core/queries/run-search.js';
import type { RunSnapshot } from '../core/queries/snapshots.js';
import type { Position } from '../core/runs/run-order.js';
import { checkMayViewApp, mayViewApp } from '../rights.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { QueryService } from './query-service.js';
import { wholeRunView } from './run-view.js';

/** Limits the records that are in memory at once. Each run has up to two of 64 KiB. */
const roundRunsMax = 250;
const roundsMax = 40;
/** No round begins later than this after the first. */
const pageMsMax = 100;

type Page = Required<Pick<taskd.ISearchRunsResponse, 'runs' | 'next' | 'hasHidden'>>;

interface Services {
  readonly apps: AppDirectory;
  readonly queries: QueryService;
}

export function answerSearchRuns(
  services: Services,
  driver: ShardDriver,
  request: taskd.SearchRunsRequest,
  call: ServerCall<taskd.ISearchRunsResponse>,
): void {
  const { apps, queries } = services;
  const { peer } = call;
  const filter = checkedFilter(request);
  if (filter.app !== '') checkMayViewApp(filter.app, peer);
  const answer = async (): Promise<void> => {
    // A search must find a run whose submission has resolved, or an erasure by label could miss it.
    // A search of unfinished runs alone may use the last known state, so that it works while the broker is down.
    const isChecked = await new Promise<boolean>((resolve) => driver.staleGuard.whenChecked(resolve));
    if (!isChecked && mayMatchEnded(filter)) {
      throw notReady(`the scheduler can't read the log of shard ${driver.shard}, so it may lack runs: try again`, 250);
    }
    if (filter.app === '') apps.assertReady();
    const appId = filter.app === '' ? undefined : (await apps.resolve(filter.app, false)).appId;
    const mayView = (id: number): boolean => peer.principal === undefined || mayViewApp(apps.nameOf(id), peer);
    const page = await pageOf(services, driver, request, { shard: driver.shard, filter, appId, mayView });
    // Neither the shard nor the history would find such a run.
    if (mayMatchEnded(filter) && driver.isHistoryBehind()) {
      const problem = `some ended runs of shard ${driver.shard} are not in the history yet`;
      throw notReady(`${problem}: try again, and check the server's log if this lasts`, 250);
    }
    call.reply({ ...page, extraShards: appId === undefined ? [] : apps.extraShards(appId) });
  };
  queries.whenApplied(driver, undefined, call, () => void answer().catch((error: unknown) => call.fail(error)));
}

function mayMatchEnded({ states, onlyDeadLetters }: taskd.RunFilter): boolean {
  return !onlyDeadLetters && (states.length === 0 || states.some(isFinal));
}

async function pageOf(
  { apps, queries: { clock } }: Services,
  driver: ShardDriver,
  request: taskd.SearchRunsRequest,
  query: SearchQuery,
): Promise<Page> {
  const { shard, filter } = query;
  const countMax = Math.min(request.countMax || historyPageMax, pageSize(driver, historyPageMax));
  const text = folded(filter.text);
  const endMs = clock.monotonicMs() + pageMsMax;
  const runs: taskd.FoundRun.$Properties[] = [];
  let before = boundIn(shard, request.before as taskd.RunPosition | null);
  let bytes = 0;
  let hasHidden = false;
  const pageUntil = (next: Position | undefined): Page => ({
    runs,
    next: next === undefined ? null : { createdMs: next.createdMs, shard, run: next.run },
    // Only a search for children may learn that other apps have matching runs.
    hasHidden: hasHidden && filter.parents.length > 0,
  });
  for (let round = 1; ; round++) {
    const wanted = Math.min(roundRunsMax, text === '' ? countMax - runs.length : roundRunsMax);
    const step = driver.core.search.step(query, before, wanted);
    hasHidden ||= step.hasHidden;
    for (const view of await viewsOf(driver, apps, step.runs, request.withPayloads || text !== '')) {
      if (text === '' || (!view.isErased && textOf(view).includes(text))) {
        if (!request.withPayloads) view.arguments = view.result = null;
        bytes += taskd.RunView.encode(view).len;
        if (runs.length === countMax || (bytes > historyPageBytes && runs.length > 0)) return pageUntil(before);
        runs.push({ run: view });
      }
      before = { createdMs: view.createdMs!, run: view.run! };
    }
    // A short step has checked all the runs that one turn of the event loop may.
    const isOver = runs.length === countMax || step.runs.length < wanted || round === roundsMax;
    if (step.next === undefined || isOver || clock.monotonicMs() >= endMs) return pageUntil(step.next);
    before = step.next;
  }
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

/** The text in which the history searches too: see `textOf` in broker/history/run-text.ts. */
function textOf({ shard, run, job, processor, error, result, arguments: given }: taskd.RunView.$Properties): string {
  const lines = [formatRunId(shard!, run!), job, processor, error, result, given];
  return lines.map((line) => `${folded(line ?? '')}\n`).join('');
}

/** Returns the searchable bytes of a field, one in each character, with small ASCII letters for capital ones. */
function folded(field: string | Uint8Array): string {
  const bytes = typeof field === 'string' ? Buffer.from(field) : Buffer.from(field.subarray(0, historyTextBytesMax));
  return bytes.toString('latin1', 0, historyTextBytesMax).replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}
