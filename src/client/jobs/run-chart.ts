import type { AbortOptions } from '../../base/abortable.js';
import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import { dayMs } from '../../base/typed-numbers.js';
import type { Ask } from '../../link/history-search.js';
import { anyShard, type Schedulers } from '../../link/schedulers.js';
import { Backlog, chartSpan, checkChartPeriod } from '../../model/chart.js';
import { checkName } from '../../model/job-definition.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { chartHistory, listApps, shardBacklog } from '../../net/wire/methods.js';

/** Selects the runs and the period of `runs.chart`. */
export interface ChartOptions extends AbortOptions {
  /** Only the runs of this app. Default: all apps that the token may see. */
  readonly app?: string;
  /** Only the runs of this job. Needs `app`. */
  readonly job?: string;
  /** Only the runs of this processor. Needs `app`. */
  readonly processor?: string;
  /** How far to look back, from an hour to 30 days. Default: 24 hours. */
  readonly periodMs?: Duration;
}

/**
 * One step of a chart. A run counts in the step in which it ended. Where the history is not complete, a count is a lower
 * bound, and is null instead of 0.
 */
export interface ChartPoint {
  /** Start of the step. */
  readonly atMs: number;
  /** Number of runs that ended as SUCCEEDED in this step. */
  readonly succeeded: number | null;
  /** Runs that ended as DEAD or TIMED_OUT. An attempt that is retried doesn't count. */
  readonly failed: number | null;
  /**
   * The highest number of runs that were due, but that no worker had got yet, at the end of a minute or at present. A
   * run counts only with its latest wait, not with those before earlier attempts.
   */
  readonly backlog: number | null;
  /** Time from when a run's last attempt was due until a worker got it. Null if no counted run had started. */
  readonly waitMeanMs: number | null;
  /** The longest of the waits whose mean is `waitMeanMs`. */
  readonly waitMaxMs: number | null;
  /** Time from when a worker got a run's last attempt until the run ended. Null if no counted run had started. */
  readonly durationMeanMs: number | null;
  /** The longest of the durations whose mean is `durationMeanMs`. */
  readonly durationMaxMs: number | null;
}

/** What `runs.chart` returns: counts and durations of runs over time, in steps of equal length. */
export interface Chart {
  /** Length of a step: from a minute for an hour, to 6 hours for 30 days. */
  readonly stepMs: number;
  /** Oldest first. The last step contains the present. */
  readonly points: readonly ChartPoint[];
  /** Runs that ended before this time may be missing from the history. Null if the history is empty or off. */
  readonly completeSinceMs: number | null;
  /** True if a scheduler of these apps runs with `--history off`. */
  readonly isHistoryOff: boolean;
  /** Set if the schedulers didn't say which runs are waiting. It gives the cause, and every `backlog` is null. */
  readonly backlogProblem: string | null;
}

const optionNames: OptionNames<ChartOptions> = { app: true, job: true, processor: true, periodMs: true, signal: true };
/** Short, because the other numbers are most needed when a scheduler is down. */
const schedulerMsMax = 2_000;

interface Query {
  readonly app: string;
  readonly job: string;
  readonly processor: string;
  readonly periodMs: number;
}

/** @internal */
export async function runChart(brokers: Ask, schedulers: Schedulers, options: ChartOptions): Promise<Chart> {
  const { app = '', job = '', processor = '', periodMs = dayMs } = checkOptions(options, 'runs.chart', optionNames);
  checkChartPeriod(periodMs);
  if (app !== '') checkName(app, 'the app');
  for (const [what, name] of Object.entries({ job, processor })) {
    if (name === '') continue;
    checkName(name, `the ${what}`);
    if (app === '') throw invalid(`the ${what} "${name}" has no app: give its app too`);
  }
  const query = { app, job, processor, periodMs };
  // Ask the history first. A run that ends between the two questions is then left out of the backlog, not counted twice.
  const pages = await historyPages(brokers, query, options.signal);
  const { nowMs } = pages[0]!;
  const { shards, backlogProblem } = await unendedRuns(schedulers, query, nowMs);

  const span = chartSpan(periodMs, nowMs);
  const backlog = new Backlog(span);
  for (const answer of [...pages, ...shards]) backlog.merge(answer.backlog);
  const isHistoryOff = shards.some((shard) => shard.isHistoryOff);
  const sinceMs = Math.max(...pages.map((page) => page.completeSinceMs ?? Number.POSITIVE_INFINITY));
  const completeSinceMs = isHistoryOff || sinceMs === Number.POSITIVE_INFINITY ? null : sinceMs;
  const points = backlog.peaks().map((peak, i) => {
    const atMs = span.sinceMs + i * span.stepMs;
    const steps = pages.map((page) => page.steps[i] as taskd.ChartStep);
    const isComplete = completeSinceMs !== null && atMs >= completeSinceMs;
    return pointOf(atMs, steps, backlogProblem === null ? peak : null, isComplete);
  });
  return { stepMs: span.stepMs, points, completeSinceMs, isHistoryOff, backlogProblem };
}

async function historyPages(brokers: Ask, query: Query, signal?: AbortSignal): Promise<taskd.ChartHistoryResponse[]> {
  const pages = [await brokers.ask(chartHistory, query)];
  for (let { nowMs, next } = pages[0]!; next != null; { next } = pages.at(-1)!) {
    signal?.throwIfAborted();
    pages.push(await brokers.ask(chartHistory, { ...query, nowMs, before: next }));
  }
  return pages;
}

/** Asks each shard that the apps use. */
async function unendedRuns(
  schedulers: Schedulers,
  query: Query,
  nowMs: number,
): Promise<{ shards: taskd.ShardBacklogResponse[]; backlogProblem: string | null }> {
  try {
    const { apps } = await schedulers.ask(anyShard, listApps, {}, schedulerMsMax);
    const wanted = (apps as taskd.AppInfo[]).filter(({ name }) => query.app === '' || name === query.app);
    const used = new Set(wanted.flatMap((app) => [app.shard, ...app.extraShards, ...app.mergingShards]));
    const ask = (shard: number): Promise<taskd.ShardBacklogResponse> =>
      schedulers.ask(shard, shardBacklog, { ...query, shard, nowMs }, schedulerMsMax);
    return { shards: await Promise.all(Array.from(used, ask)), backlogProblem: null };
  } catch (error) {
    if (!isTaskdError(error) || error.code === ErrorCode.CANCELLED) throw error;
    return { shards: [], backlogProblem: error.message };
  }
}

/** `steps` has the same step from each page. */
function pointOf(atMs: number, steps: taskd.ChartStep[], backlog: number | null, isComplete: boolean): ChartPoint {
  type Field = 'succeeded' | 'failed' | 'started' | `${'wait' | 'duration'}${'Sum' | 'Max'}Ms`;
  const sum = (field: Field): number => steps.reduce((total, step) => total + step[field], 0);
  const known = (count: number | null): number | null => (count === 0 && !isComplete ? null : count);
  const started = sum('started');
  const mean = (field: Field): number | null => (started === 0 ? null : Math.round(sum(field) / started));
  const max = (field: Field): number | null => (started === 0 ? null : Math.max(...steps.map((step) => step[field])));
  return {
    ...{ atMs, succeeded: known(sum('succeeded')), failed: known(sum('failed')), backlog: known(backlog) },
    ...{ waitMeanMs: mean('waitSumMs'), waitMaxMs: max('waitMaxMs') },
    ...{ durationMeanMs: mean('durationSumMs'), durationMaxMs: max('durationMaxMs') },
  };
}
