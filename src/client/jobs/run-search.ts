/** `runs.search` and `runs.searchPage`: their options, and the values of the runs that they find. */
import type { AbortOptions } from '../../base/abortable.js';
import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { checkBoolean, checkInteger, type DateLike, instantMs } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import { wholeRun } from '../../link/history-search.js';
import { callDeadlineMs } from '../../link/schedulers.js';
import { historyPageMax } from '../../model/history-limits.js';
import { checkedLabels, type Labels } from '../../model/labels.js';
import { checkedText } from '../../model/policy.js';
import { type Run, type RunState, type RunWithValue, stateNumber, withValue } from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { pageSize } from '../../runtime/paging.js';
import type { RunSources } from './run-lookup.js';
import { formatSearchCursor, parseSearchCursor } from './search-merge.js';
import { foundRunOf, positionOf, type SearchQuery, searchPages } from './search-pages.js';

/**
 * Which runs to find. All given conditions must be true. A condition that is undefined or empty is refused, because an
 * unset variable would otherwise find everyone's runs.
 */
export interface RunSearch<P extends string = string> extends AbortOptions {
  /** Only runs of this app. Default: all apps that the token may see. */
  readonly app?: string;
  /** Only runs that have all of these labels. */
  readonly labels?: Labels;
  /** Only runs whose setting `key` has this value. */
  readonly key?: string;
  /** Only runs of this processor. With a task map, it also gives `value` its type. */
  readonly processor?: P;
  /** Only runs of the job with this name. */
  readonly job?: string;
  /** Only runs in one of these states. Default: all states. */
  readonly states?: readonly RunState[];
  /** Only runs that were created at this time or later. */
  readonly sinceMs?: number | DateLike;
  /** Only runs that were created before this time. */
  readonly untilMs?: number | DateLike;
  /**
   * Case-insensitive substring of the run's id, job, processor, error, arguments or result. Only the first 1,024 bytes
   * of each field are searched.
   */
  readonly text?: string;
  /** Only the children and the parts of the run with this id. */
  readonly parent?: string;
  /** Continues after this `cursor` of a run, or at this `next` of a page. Default: begin with the newest run. */
  readonly after?: string | undefined;
  /** False leaves `arguments`, `result` and `value` empty, which is faster. Default: true. */
  readonly withValues?: boolean | undefined;
}

/** The conditions of `runs.searchPage`, with the size of the page. */
export interface RunSearchPageOptions<P extends string = string> extends RunSearch<P> {
  /** Maximum number of runs, at most 1,000. Default 100. */
  readonly limit?: number | undefined;
}

/** A run as a search returns it. If its result could not be loaded, it has a `warning` instead of a `value`. */
export interface FoundRun<R = unknown> extends RunWithValue<R> {
  /** Pass it as `after` to continue with the next older run. It never expires. */
  readonly cursor: string;
}

/** One page of found runs, as `runs.searchPage` returns it. */
export interface RunSearchPage<R = unknown> {
  /** Newest first. A page can be short or empty although more follow: only `next` tells. */
  readonly runs: FoundRun<R>[];
  /** Pass it as `after` to get the next page. Undefined: there are no more runs. */
  readonly next: string | undefined;
}

/** A page that isn't full is returned after this long. */
const fillMsMax = 2_000;
/** The most large results that are loaded at the same time. */
const loadsMax = 4;
/** How many runs an iterator asks each source for. Many callers want only the newest ones. */
const iteratorCountMax = 250;

const conditionNames: OptionNames<Omit<RunSearch, 'after' | 'withValues' | 'signal'>> = {
  ...{ app: true, labels: true, key: true, processor: true, job: true, states: true },
  ...{ sinceMs: true, untilMs: true, text: true, parent: true },
};
const searchNames: OptionNames<RunSearch> = { ...conditionNames, after: true, withValues: true, signal: true };
const pageNames: OptionNames<RunSearchPageOptions> = { ...searchNames, limit: true };
const remedies = {
  state: "write states: ['DEAD']",
  tags: "tags choose workers; to find runs, write labels: { tenant: 'acme' }",
  cursor: 'pass it as after',
  before: 'pass a cursor as after, or a time as untilMs',
};

/** Checks the conditions of a search or of a bulk selection, and ignores other options. Throws INVALID. @internal */
export function runFilterOf(search: RunSearch): taskd.RunFilter.$Properties {
  const refusal = (name: keyof RunSearch, what: string): Error =>
    invalid(`${name} is ${what}: give a value, or omit it to match all`);
  for (const name of Object.keys(conditionNames) as (keyof typeof conditionNames)[]) {
    if (name in search && search[name] == null) throw refusal(name, shown(search[name]));
  }
  const { labels, states, sinceMs, untilMs, parent } = search;
  const filter: taskd.RunFilter.$Properties = {};
  for (const name of ['app', 'key', 'processor', 'job', 'text'] as const) {
    if (name in search) filter[name] = checkedText(search[name], name);
  }
  if (labels !== undefined) filter.labels = checkedLabels(labels);
  if (filter.labels?.length === 0) throw refusal('labels', 'empty');
  if (states !== undefined) {
    if (!Array.isArray(states)) throw invalid(`states is ${shown(states)}: give an array, such as ['DEAD']`);
    if (states.length === 0) throw refusal('states', 'empty');
    filter.states = states.map(stateNumber);
  }
  if (sinceMs !== undefined) filter.sinceMs = Math.ceil(instantMs(sinceMs, 'sinceMs'));
  if (untilMs !== undefined) filter.untilMs = Math.ceil(instantMs(untilMs, 'untilMs'));
  if (parent !== undefined) filter.parents = [parseRunId(parent)];
  return filter;
}

function queryOf(search: RunSearch): SearchQuery {
  const { after, withValues = true, signal } = search;
  checkBoolean(withValues, 'withValues');
  const before = after === undefined ? undefined : parseSearchCursor(after);
  return { filter: runFilterOf(search), before, withPayloads: withValues, signal };
}

/** @internal */
export async function* foundRuns(
  sources: RunSources,
  search: RunSearch,
  stop: AbortSignal,
): AsyncGenerator<FoundRun, void, undefined> {
  checkOptions(search, 'runs.search', searchNames, { ...remedies, limit: 'leave the loop, or use runs.searchPage' });
  const query = { ...queryOf(search), countMax: iteratorCountMax, signal: stop };
  for await (const { runs } of searchPages(sources, query)) yield* withValues(sources, query, runs);
}

/** @internal */
export async function foundPage(sources: RunSources, options: RunSearchPageOptions): Promise<RunSearchPage> {
  checkOptions(options, 'runs.searchPage', pageNames, remedies);
  const { limit = 100 } = options;
  checkInteger(limit, 'limit', 1, historyPageMax);
  // One more run tells whether another page follows.
  const query = { ...queryOf(options), countMax: Math.min(limit + 1, historyPageMax) };
  const endMs = sources.clock.monotonicMs() + fillMsMax;
  const isLate = (): boolean => sources.clock.monotonicMs() >= endMs;
  const bytesMax = pageSize(sources.schedulers, sources.payloads.pageBytesMax);
  const runs: FoundRun[] = [];
  let bytes = 0;
  for await (const page of searchPages(sources, query)) {
    let left = page.runs.length;
    for await (const run of withValues(sources, query, page.runs.slice(0, limit - runs.length))) {
      runs.push(run);
      left--;
      bytes += run.arguments.length + run.result.length;
      // Each value that can't be loaded may have taken a whole time limit.
      const isFull = runs.length === limit || bytes >= bytesMax || (run.warning !== undefined && isLate());
      if (isFull && (left > 0 || page.next !== undefined)) return { runs, next: run.cursor };
    }
    if (page.next !== undefined && isLate()) return { runs, next: formatSearchCursor(page.next) };
  }
  return { runs, next: undefined };
}

async function* withValues(
  sources: RunSources,
  { withPayloads, signal }: SearchQuery,
  found: readonly taskd.FoundRun[],
): AsyncGenerator<FoundRun, void, undefined> {
  for (let from = 0; from < found.length; from += loadsMax) {
    signal?.throwIfAborted();
    const group = found.slice(from, from + loadsMax).map(async (each) => {
      const run = withPayloads ? await withWholeResult(sources, each) : foundRunOf(each);
      return Object.assign(withValue(run, sources.codec), { cursor: formatSearchCursor(positionOf(each)) });
    });
    yield* await Promise.all(group);
  }
}

/** Loads a large result from the history's details or from its artifact. A failure becomes a `warning`. */
async function withWholeResult({ schedulers, brokers, payloads }: RunSources, found: taskd.FoundRun): Promise<Run> {
  try {
    const run = await wholeRun(brokers, found, schedulers.queryDeadline());
    return run.resultArtifact === undefined ? run : await payloads.run(run, { limitMs: callDeadlineMs });
  } catch (error) {
    if (!isTaskdError(error) || error.code === ErrorCode.CANCELLED) throw error;
    return { ...foundRunOf(found), warning: `the run's large values could not be loaded: ${error.message}` };
  }
}
