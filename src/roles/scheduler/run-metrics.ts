import type { MetricRow, MetricSet } from '../../base/counters.js';
import { failedShare, isFailing, percentileMs, sumOf } from '../../model/processor-figures.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import type { AppDirectory } from './apps/app-directory.js';
import { holdLabels } from './core/owner/holds/holds.js';
import type { ProcessorSnapshot } from './core/queries/processor-views.js';
import type { AppSnapshot } from './core/queries/snapshots.js';
import { bucketsMs, type JobStats, type Times } from './core/tables/ended/run-stats.js';
import { queryProcessors } from './queries/processor-query.js';
import type { ShardDriver } from './shard/shard-driver.js';

const { RunState } = taskd;
const endStates = [
  RunState.SUCCEEDED,
  RunState.DEAD,
  RunState.TIMED_OUT,
  RunState.CANCELLED,
  RunState.REFUSED,
] as const;
/** Maximum number of an app's processors that have metrics, in each of its shards. */
const processorsMax = 100;
const bucketBounds = [...bucketsMs.map((ms) => String(ms / 1_000)), '+Inf'];
const nameOfState = (state: taskd.RunState): string => RunState[state].toLowerCase();
/** Copies `labels` and adds `state`. Avoids object spread, which is slower. */
const withState = (labels: Record<string, string>, state: string): Record<string, string> =>
  Object.assign({}, labels, { state });

/** Registers metrics by app, job and processor. `drivers` returns the shards that this process owns. */
export function addRunMetrics(
  metrics: MetricSet,
  drivers: () => readonly ShardDriver[],
  apps: () => AppDirectory,
  clock: Clock,
): void {
  const isExtra = (shard: number, appId: number): boolean => (apps().withId(appId)?.shard ?? shard) !== shard;
  /**
   * Returns an app's labels. For an extra shard of a split app, adds a `shard` label. Each shard needs its own time
   * series, because the app's shards can move between schedulers independently.
   */
  const appLabels = (shard: number, appId: number): Record<string, string> => {
    const app = apps().nameOf(appId);
    return isExtra(shard, appId) ? { app, shard: String(shard) } : { app };
  };
  const perJob = (rows: (stats: JobStats, labels: Record<string, string>) => Iterable<MetricRow>) =>
    function* (): Iterable<MetricRow> {
      for (const { core, shard } of drivers()) {
        for (const stats of core.views.jobStats()) {
          yield* rows(stats, Object.assign(appLabels(shard, stats.app.id), { job: stats.job?.name ?? '' }));
        }
      }
    };
  const perApp = (rows: (stats: AppSnapshot, labels: Record<string, string>) => Iterable<MetricRow>) =>
    function* (): Iterable<MetricRow> {
      for (const { core, shard } of drivers()) {
        for (const [appId, stats] of core.views.allStats()) yield* rows(stats, appLabels(shard, appId));
      }
    };
  metrics.family({
    name: 'runs_ended_total',
    help: 'Ended runs since the start of the log, by app, job and state (succeeded, dead, timed_out, cancelled, refused)',
    kind: 'counter',
    read: perJob(function* ({ ended }, labels) {
      for (const state of endStates) {
        const value = ended[state]!;
        // Export SUCCEEDED, DEAD and TIMED_OUT even while their count is 0. If a series first appeared with the value
        // 1, Prometheus wouldn't count that as an increase.
        const isShown = value > 0 || (state !== RunState.CANCELLED && state !== RunState.REFUSED);
        if (isShown) yield { labels: withState(labels, nameOfState(state)), value };
      }
    }),
  });
  metrics.family({
    name: 'runs_refused_total',
    help: 'Submissions that were stored and then refused, so that their runs never start, by app. Skips by overlap are not counted',
    kind: 'counter',
    read: perApp(({ refusedTotal = 0 }, labels) => [{ labels, value: refusedTotal }]),
  });
  metrics.family({
    name: 'runs_undo_incomplete_total',
    help: 'Runs that ended without success, and whose work may not be fully undone, by app',
    kind: 'counter',
    read: perApp(({ undoIncompleteTotal = 0 }, labels) => [{ labels, value: undoIncompleteTotal }]),
  });
  metrics.family({
    name: 'runs_expired_total',
    help: 'Runs that ended as timed_out because no attempt could start within their startWithinMs, by app and job',
    kind: 'counter',
    read: perJob(({ expired }, labels) => [{ labels, value: expired }]),
  });
  metrics.family({
    name: 'run_duration_seconds',
    help: 'Duration of the last attempt of each ended run, by app and job',
    kind: 'histogram',
    read: perJob(({ durations }, labels) => histogram(durations, labels)),
  });
  metrics.family({
    name: 'run_delay_seconds',
    help: 'Delay from due time to start, for the last attempt of each ended run, by app and job',
    kind: 'histogram',
    read: perJob(({ delays }, labels) => histogram(delays, labels)),
  });
  metrics.family({
    name: 'leases_lost_total',
    help: 'Attempts whose worker disappeared, since the start of the log, by app and job',
    kind: 'counter',
    read: perJob(({ lost }, labels) => [{ labels, value: lost }]),
  });
  metrics.family({
    name: 'job_fires_skipped_total',
    help: 'Fires that were skipped, because the previous run had not ended or the scheduler was unavailable, by app and job',
    kind: 'counter',
    read: perJob(({ job }, labels) => (job === undefined ? [] : [{ labels, value: job.skipped }])),
  });
  metrics.family({
    name: 'runs',
    help: 'Runs that have not ended, and dead letters, by app and state (scheduled, ready, running, retry_wait, dead)',
    kind: 'gauge',
    read: perApp(({ scheduled, ready, running, retryWait, dead }, labels) =>
      Object.entries({ scheduled, ready, running, retry_wait: retryWait, dead }).map(([state, value]) => ({
        labels: withState(labels, state),
        value,
      })),
    ),
  });
  metrics.family({
    name: 'oldest_due_run_seconds',
    help: 'Time since the oldest run waiting for a worker became due or was resumed, by app; 0: none waits',
    kind: 'gauge',
    read: perApp(({ earliestDueMs = Number.POSITIVE_INFINITY }, labels) => [
      { labels, value: Math.max(0, clock.wallMs() - earliestDueMs) / 1_000 },
    ]),
  });
  metrics.family({
    name: 'oldest_held_run_seconds',
    help: `Time since the oldest run that a limit holds back became due or was resumed, by app and hold (${holdLabels.join(', ')}); 0: none is held`,
    kind: 'gauge',
    *read() {
      for (const { core, shard } of drivers()) {
        const [byApp, nowMs] = [core.views.heldSinceMs(), clock.wallMs()];
        for (const appId of core.views.appIds()) {
          for (const hold of holdLabels) {
            const value = Math.max(0, nowMs - (byApp.get(appId)?.[hold] ?? nowMs)) / 1_000;
            yield { labels: Object.assign(appLabels(shard, appId), { hold }), value };
          }
        }
      }
    },
  });
  metrics.family({
    name: 'app_demand',
    help: 'Runs that are running, or are due and lack only a worker, by app; for autoscalers',
    kind: 'gauge',
    *read() {
      for (const { core, shard } of drivers()) {
        for (const [appId, value] of core.views.demands()) yield { labels: appLabels(shard, appId), value };
      }
    },
  });
  metrics.family({
    name: 'app_paused',
    help: '1 while paused, by app and processor; an empty processor stands for the whole app',
    kind: 'gauge',
    read: perApp(function* ({ paused }, labels) {
      if ('shard' in labels) return;
      yield { labels: { ...labels, processor: '' }, value: Number(paused?.wholeApp === true) };
      for (const processor of paused?.processors ?? []) yield { labels: { ...labels, processor }, value: 1 };
    }),
  });
  metrics.family({
    name: 'runs_throttled_total',
    help: 'Times that a run was throttled, since the start of the log, by app',
    kind: 'counter',
    read: perApp(({ throttledTotal = 0 }, labels) => [{ labels, value: throttledTotal }]),
  });
  metrics.family({
    name: 'app_throttles',
    help: 'Throttles in force, by app and scope (budget, key, processor)',
    kind: 'gauge',
    *read() {
      for (const { core, shard } of drivers()) {
        for (const appId of core.views.appIds()) {
          for (const scope of ['budget', 'key', 'processor'] as const) {
            yield { labels: { ...appLabels(shard, appId), scope }, value: core.views.throttleCount(appId, scope) };
          }
        }
      }
    },
  });
  const perBudget = (rows: (budget: taskd.BudgetView, labels: Record<string, string>) => Iterable<MetricRow>) =>
    function* (): Iterable<MetricRow> {
      for (const { core, shard } of drivers()) {
        for (const appId of core.views.appIds()) {
          for (const budget of core.views.budgetsOf(appId, clock.monotonicMs()) as taskd.BudgetView[]) {
            yield* rows(budget, Object.assign(appLabels(shard, appId), { budget: budget.name }));
          }
        }
      }
    };
  metrics.family({
    name: 'budget_limit',
    help: "A budget's size, by app, budget and limit (rate: cost per window; concurrency: cost at the same time)",
    kind: 'gauge',
    read: perBudget((budget, labels) => {
      const { rate, concurrency, per } = budget.limits!;
      // The limits of one value can't be compared with what all values use.
      if (per) return [];
      return byLimit(budget, labels, { rate: rate?.count ?? 0, concurrency: concurrency ?? 0 });
    }),
  });
  metrics.family({
    name: 'budget_used',
    help: 'The cost that counts against a budget now, by app, budget and limit (rate, concurrency)',
    kind: 'gauge',
    read: perBudget((budget, labels) => byLimit(budget, labels, { rate: budget.spent, concurrency: budget.inUse })),
  });
  metrics.family({
    name: 'budget_waiting_runs',
    help: 'Due runs that use a budget, and wait for a budget or a worker, by app and budget',
    kind: 'gauge',
    read: perBudget(({ waiting }, labels) => [{ labels, value: waiting }]),
  });
  metrics.family({
    name: 'budget_throttled',
    help: '1 while a budget is throttled, by app and budget',
    kind: 'gauge',
    read: perBudget(({ throttledUntilMs }, labels) => [{ labels, value: Number(throttledUntilMs != null) }]),
  });
  metrics.family({
    name: 'app_workers',
    help: 'Connected workers, by app',
    kind: 'gauge',
    // Count workers only in the app's home shard (the row without a `shard` label). Every worker has a session there.
    read: perApp(({ workers }, labels) => ('shard' in labels ? [] : [{ labels, value: workers.length }])),
  });
  addProcessorMetrics(metrics, function* () {
    for (const driver of drivers()) {
      const groups = Array.from(driver.core.views.appIds(), (appId) => [appId]);
      for (const each of queryProcessors(driver, apps(), clock, groups, processorsMax).processors) {
        yield [each, Object.assign(appLabels(driver.shard, each.appId), { processor: each.name })];
      }
    }
  });
}

/** Adds up to 15 series for each processor. */
function addProcessorMetrics(
  metrics: MetricSet,
  processors: () => Iterable<readonly [ProcessorSnapshot, Record<string, string>]>,
): void {
  type Rows = (processor: ProcessorSnapshot, labels: Record<string, string>) => MetricRow[];
  const gauge = (name: string, help: string, rows: Rows): void =>
    metrics.family({
      name,
      help,
      kind: 'gauge',
      *read() {
        for (const [processor, labels] of processors()) yield* rows(processor, labels);
      },
    });
  const percentiles = (counts: readonly number[], labels: Record<string, string>): MetricRow[] =>
    (counts.length === 0 ? [] : [50, 95]).map((percent) => ({
      labels: { ...labels, percentile: String(percent) },
      value: percentileMs(counts, percent)! / 1_000,
    }));
  gauge(
    'processor_runs',
    'Runs that have not ended, and dead letters, by app, processor and state (scheduled, ready, running, retry_wait, dead)',
    ({ scheduled, ready, running, retryWait, dead }, labels) =>
      Object.entries({ scheduled, ready, running, retry_wait: retryWait, dead }).map(([state, value]) => ({
        labels: withState(labels, state),
        value,
      })),
  );
  gauge(
    'processor_demand',
    'Runs that are running, or are due and lack only a worker, by app and processor; for autoscalers',
    ({ demand }, labels) => [{ labels, value: demand }],
  );
  gauge('processor_workers', 'Connected workers, by app and processor', ({ workers }, labels) =>
    'shard' in labels ? [] : [{ labels, value: workers }],
  );
  gauge(
    'processor_oldest_due_run_seconds',
    'Time since the oldest run waiting for a worker became due or was resumed, by app and processor; 0: none waits',
    ({ oldestReadyMs }, labels) => [{ labels, value: (oldestReadyMs ?? 0) / 1_000 }],
  );
  gauge(
    'processor_attempts_per_second',
    'Rate of ended attempts in the last 5 minutes, by app and processor',
    ({ waits, windowMs }, labels) => [{ labels, value: (1_000 * sumOf(waits)) / windowMs }],
  );
  gauge(
    'processor_failed_ratio',
    'Share of the attempts and tries of steps that failed in the last 5 minutes, by app and processor',
    (processor, labels) => [{ labels, value: failedShare(processor) ?? 0 }],
  );
  gauge(
    'processor_failing',
    '1 while a processor fails at least half of its attempts, by app and processor',
    (processor, labels) => [{ labels, value: Number(isFailing(processor)) }],
  );
  gauge(
    'processor_duration_seconds',
    'Duration of the attempts that succeeded in the last 5 minutes, by app, processor and percentile (50, 95)',
    ({ durations }, labels) => percentiles(durations, labels),
  );
  gauge(
    'processor_delay_seconds',
    'Delay from due time to start of the attempts that ended in the last 5 minutes, by app, processor and percentile (50, 95)',
    ({ waits }, labels) => percentiles(waits, labels),
  );
}

/** Returns a row for each limit that the budget has. */
function byLimit(
  { limits }: taskd.BudgetView,
  labels: Record<string, string>,
  values: { readonly rate: number; readonly concurrency: number },
): MetricRow[] {
  return (['rate', 'concurrency'] as const)
    .filter((limit) => limits![limit])
    .map((limit) => ({ labels: { ...labels, limit }, value: values[limit] }));
}

function histogram({ counts, sumMs }: Times, labels: Record<string, string>): MetricRow[] {
  let total = 0;
  const rows: MetricRow[] = bucketBounds.map((le, i) => ({
    suffix: '_bucket',
    labels,
    le,
    value: (total += counts[i]!),
  }));
  rows.push({ suffix: '_sum', labels, value: sumMs / 1_000 }, { suffix: '_count', labels, value: total });
  return total === 0 ? [] : rows;
}

/** Adds the metrics that are sums over all shards of this process. */
export function addShardMetrics(metrics: MetricSet, drivers: () => readonly ShardDriver[]): void {
  const sum = (read: (driver: ShardDriver) => number) => () =>
    drivers().reduce((total, driver) => total + read(driver), 0);
  metrics.counter(
    'scheduler_dispatches_total',
    'Attempts sent to workers',
    sum((driver) => driver.dispatchesTotal),
  );
  metrics.counter(
    'scheduler_records_total',
    'Records appended by the owner',
    sum((driver) => driver.decisionsTotal),
  );
  metrics.counter(
    'scheduler_reports_total',
    'Reports received on worker sessions',
    sum((driver) => driver.sessions.reportsTotal),
  );
  metrics.counter(
    'scheduler_dead_letters_dropped_total',
    'Dead letters dropped to make room for newer ones, since the start of the log',
    sum((driver) => driver.core.deadLettersDroppedTotal),
  );
  metrics.counter(
    'scheduler_forbidden_records_total',
    'Records ignored since the start of the log because the writer was not allowed to write that record type',
    sum((driver) => driver.core.voided.forbidden),
  );
  metrics.gauge(
    'scheduler_sessions',
    'Open worker sessions',
    sum((driver) => driver.sessions.size),
  );
  metrics.gauge(
    'scheduler_questions_waiting',
    'Calls waiting for a shard',
    sum((driver) => driver.waiters.count),
  );
}
