/** `runs.count`: asks the shards, and then the history for the ended runs that they have left to it. */

import type { AbortOptions } from '../../base/abortable.js';
import { invalid } from '../../base/errors.js';
import { checkInteger } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import type { RunCount } from '../../model/generated/answers/outcomes.js';
import { lackLabelOf, searchedSettings } from '../../model/lack-labels.js';
import { needsHistory } from '../../model/run-filter.js';
import { checkedGrouping, countedFields, type Grouping, groupOf, RunTally } from '../../model/run-tally.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { countEndedRuns, countRuns } from '../../net/wire/methods.js';
import { conditionNames, conditionRemedies, type RunConditions, runFilterOf } from './run-conditions.js';
import type { RunSources } from './run-lookup.js';
import { type MergedPage, type SearchQuery, searchPages } from './search-pages.js';

export type { CountGroup, RunCount } from '../../model/generated/answers/outcomes.js';

/** What the groups of a count are: the runs' states, processors, jobs, keys, or the values of one label. */
export type CountBy = 'state' | 'processor' | 'job' | 'key' | { readonly label: string };

/** The options of `runs.count`. */
export interface CountOptions extends AbortOptions {
  /** Also counts the runs for each value of this. Default: only the total. */
  readonly by?: CountBy | undefined;
  /** Maximum number of groups, at most 10,000. Default 100. */
  readonly limit?: number | undefined;
  /** After about this long, the call stops reading the history or comparing text, and returns a lower bound. Default 5,000. */
  readonly withinMs?: Duration | undefined;
}

const optionNames: OptionNames<CountOptions> = { by: true, limit: true, withinMs: true, signal: true };
const groupsMax = 10_000;
/** A count of runs with lack labels that has found some stops after this long. */
const lackingMsMax = 1_000;

interface Query {
  readonly filter: taskd.RunFilter.$Properties;
  readonly by: Grouping;
  readonly label: string;
  readonly limit: number;
  readonly signal: AbortSignal | undefined;
  /** `hasFound`: a run has been counted. */
  isLate(hasFound?: boolean): boolean;
}

type Notes = Pick<MergedPage, 'unpreparedTasks' | 'hasTasks'>;

interface Counted {
  readonly count: RunCount;
  readonly notes: Notes;
}

/** @internal */
export async function runCount(
  sources: RunSources,
  conditions: RunConditions,
  options: CountOptions,
): Promise<RunCount> {
  checkOptions(conditions, 'runs.count', conditionNames, {
    ...conditionRemedies,
    by: 'pass it in the second argument',
  });
  const { limit = 100, withinMs = 5_000, signal } = checkOptions(options, 'runs.count', optionNames);
  checkInteger(limit, 'limit', 1, groupsMax);
  checkInteger(withinMs, 'withinMs', 0, Number.MAX_SAFE_INTEGER);
  const endMs = sources.clock.monotonicMs() + withinMs;
  const isLate = (): boolean => sources.clock.monotonicMs() >= endMs;
  const query = { filter: runFilterOf(conditions), ...groupingOf(options.by), limit, signal, isLate };
  const counted = query.filter.text ? undefined : await byServers(sources, query);
  const { count, notes } = counted?.agreesWithSearch ? counted : await bySearch(sources, query);
  const best =
    counted !== undefined && counted.count.total > count.total ? { ...counted.count, isLowerBound: true } : count;
  const unpreparedTasks = await missedTasks(sources, query, counted?.notes ?? notes);
  return unpreparedTasks.length === 0 ? best : { ...best, unpreparedTasks };
}

/** Like `searchPages`, but `unpreparedTasks` also has the tasks of runs with lack labels. @internal */
export async function* notedPages(
  sources: RunSources,
  query: SearchQuery,
): AsyncGenerator<MergedPage, void, undefined> {
  let missed: string[] | undefined;
  for await (const page of searchPages(sources, query)) {
    missed ??= await missedTasks(sources, query, page);
    yield { ...page, unpreparedTasks: [...new Set([...missed, ...page.unpreparedTasks])].sort() };
  }
}

/**
 * Adds the tasks of the runs with lack labels that may match to those that the shards have named: see
 * model/lack-labels.ts. In this order, no run is left out that gets its lack label meanwhile.
 */
async function missedTasks(
  sources: RunSources,
  { filter, by, signal }: Pick<SearchQuery, 'filter' | 'signal'> & Partial<Pick<Query, 'by'>>,
  { unpreparedTasks, hasTasks }: Notes,
): Promise<string[]> {
  const tasks = new Set(unpreparedTasks);
  for (const setting of hasTasks ? searchedSettings(filter, by) : []) {
    const lacking = { ...filter, key: '', text: '', labelChoices: [], labels: [lackLabelOf(setting)] };
    const endMs = sources.clock.monotonicMs() + lackingMsMax;
    const isLate = (hasFound = false): boolean => hasFound && sources.clock.monotonicMs() >= endMs;
    const counted = await byServers(sources, {
      filter: lacking,
      by: 'processor',
      label: '',
      limit: 100,
      signal,
      isLate,
    });
    for (const { value } of counted.count.groups) tasks.add(value);
  }
  return [...tasks].sort();
}

function groupingOf(given: CountBy | undefined): Pick<Query, 'by' | 'label'> {
  if (given === undefined) return { by: '', label: '' };
  if (countedFields.includes(given as 'key')) return { by: given as Grouping, label: '' };
  const { label, ...others } = Object(given) as { label?: unknown };
  if (typeof given !== 'object' || typeof label !== 'string' || Object.keys(others).length > 0) {
    throw invalid(`by is ${shown(given)}: give '${countedFields.join("', '")}', or a label as in { label: 'tenant' }`);
  }
  return { by: checkedGrouping({ by: 'label', label }), label };
}

async function byServers(
  { schedulers, brokers }: RunSources,
  { filter, by, label, limit, signal, isLate }: Query,
): Promise<Counted & { agreesWithSearch: boolean }> {
  const deadline = schedulers.queryDeadline();
  const ofShards = new Map<number, taskd.CountRunsResponse>();
  const ofHistory: taskd.CountRunsResponse[] = [];
  const ask = async (shard: number, jobsTopicId = 0): Promise<void> => {
    const request = { shard, jobsTopicId, filter, by, label };
    const answer = await schedulers.ask(shard, countRuns, request, deadline, { signal });
    ofShards.set(shard, answer);
    await Promise.all(
      answer.extraShards.filter((each) => !asked.has(each) && asked.add(each)).map((each) => ask(each, jobsTopicId)),
    );
  };
  const asked = new Set<number>();
  let before: number | null = null;
  if (filter.app) {
    await schedulers.queryApp(
      filter.app,
      (app) => {
        asked.clear();
        ofShards.clear();
        asked.add(app.shard);
        return ask(app.shard, app.jobsTopicId);
      },
      deadline,
    );
  } else await Promise.all((await schedulers.usedShards(deadline)).map((shard) => ask(shard)));
  const shards = Array.from(ofShards, ([shard, { endedSinceMs }]) => ({ shard, endedSinceMs }));
  const hasFound = (): boolean => [...ofShards.values(), ...ofHistory].some(({ total }) => total > 0);
  for (let hasMore = needsHistory(filter); hasMore; hasMore = before !== null && !isLate(hasFound())) {
    signal?.throwIfAborted();
    deadline.renew();
    ofHistory.push(await brokers.ask(countEndedRuns, { filter, by, label, shards, before }, deadline));
    before = ofHistory.at(-1)!.next ?? null;
  }
  const earliest = (answers: Iterable<taskd.CountRunsResponse>): number =>
    Math.min(...Array.from(answers, ({ earliestEndMs }) => earliestEndMs ?? Number.POSITIVE_INFINITY));
  const count = merged([...ofShards.values(), ...ofHistory], limit, before !== null);
  const answers = [...ofShards.values()];
  const unpreparedTasks = answers.flatMap((each) => each.unpreparedTasks);
  const notes = { unpreparedTasks, hasTasks: answers.some((each) => each.hasTasks) };
  // A quiet shard remembers runs for longer than the history keeps them.
  return { count, notes, agreesWithSearch: before !== null || earliest(ofShards.values()) >= earliest(ofHistory) };
}

function merged(answers: readonly taskd.CountRunsResponse[], limit: number, isCut: boolean): RunCount {
  const tally = new RunTally();
  tally.isLowerBound = isCut || answers.some(({ isLowerBound }) => isLowerBound);
  for (const { total, values, counts } of answers) {
    tally.total += total;
    for (const [i, value] of values.entries()) tally.group(value).count += counts[i]!;
  }
  const count = countOf(tally, limit);
  const cut = answers.filter(({ hasMoreGroups }) => hasMoreGroups).map(({ values }) => new Set(values));
  const mayLack = cut.some((values) => count.groups.some(({ value }) => !values.has(value)));
  return {
    ...count,
    isLowerBound: count.isLowerBound || mayLack,
    hasMoreGroups: count.hasMoreGroups || cut.length > 0,
  };
}

async function bySearch(sources: RunSources, { filter, by, label, limit, signal, isLate }: Query): Promise<Counted> {
  const tally = new RunTally();
  let notes: Notes = { unpreparedTasks: [], hasTasks: false };
  for await (const page of searchPages(sources, { filter, signal })) {
    const { runs, next } = page;
    notes = page;
    tally.total += runs.length;
    for (const { run } of by === '' ? [] : runs) tally.group(groupOf(run as taskd.RunView, by, label)).count++;
    if (next !== undefined && isLate()) {
      tally.isLowerBound = true;
      break;
    }
  }
  return { count: countOf(tally, limit), notes };
}

function countOf(tally: RunTally, limit: number): RunCount {
  const { total, isLowerBound, drops } = tally;
  const groups = tally.sorted();
  return { total, groups: groups.slice(0, limit), isLowerBound, hasMoreGroups: groups.length > limit || drops > 0 };
}
