import { taskd } from '../net/wire/generated/messages.js';
import { reasonIn } from '../net/wire/reason-codec.js';
import { type SkipReason, skipReasons } from './answers/skip-reason.js';
import type { Job, RecentRun } from './generated/answers/jobs.js';
import { aboutOf } from './job-about.js';
import { policyIn } from './policy.js';
import { attemptsDefault } from './retry-defaults.js';
import type { RunState } from './run.js';
import { formatRunId } from './run-id.js';
import { isSet } from './setting-catalogue.js';
import { Bit, inheritable, isOwn, type Origins } from './setting-origins.js';
import { shownPayload } from './values/trailer.js';

export type { Job, RecentRun, Skip } from './generated/answers/jobs.js';

/**
 * How a job's cron expression is interpreted. `format-1` is the legacy dialect of taskd's first release. Jobs that were
 * saved with it keep using it.
 */
export type JobDialect = 'format-1' | 'cron' | 'quartz' | 'spring';

export { type SkipReason, skipReasons };

/** Maximum value of `Fire.merged`. Counting stops there, so this value means "this many or more". */
export const mergedMax = 1_000;

/** @internal */
export const dialectNames: Readonly<Record<taskd.CronDialect, JobDialect>> = {
  [taskd.CronDialect.CRON_DIALECT_FORMAT_1]: 'format-1',
  [taskd.CronDialect.CRON_DIALECT_CRON]: 'cron',
  [taskd.CronDialect.CRON_DIALECT_QUARTZ]: 'quartz',
  [taskd.CronDialect.CRON_DIALECT_SPRING]: 'spring',
};

/** @internal */
export function jobOf(view: taskd.JobView): Job {
  const stored = storedIn(view);
  if (view.applied == null) return stored;
  const job = storedIn(new taskd.JobView({ ...view, ...view.applied }));
  const taskSettings = settingsFromTask(job, stored, originsOfJob(stored));
  if (Object.keys(taskSettings).length > 0) Object.assign(job, { taskSettings });
  storedJobs.set(job, stored);
  return job;
}

const storedJobs = new WeakMap<Job, Job>();

/** The job as it is stored, without what its task adds. `job` must be the object that the library has returned. @internal */
export const storedJob = (job: Job): Job => storedJobs.get(job) ?? job;

function settingsFromTask(job: Job, stored: Job, origins: Origins): object {
  const has = (of: Job, name: keyof Job): boolean =>
    isSet(of[name]) && (name !== 'attemptsMax' || of[name] !== attemptsDefault);
  const settings: Record<string, unknown> = {};
  for (const name of inheritable) {
    if (name === 'overlap' || name === 'idempotencyKey' || name === 'delayMs' || name === 'debounce') continue;
    if (!has(job, name)) continue;
    if (name === 'labels' || name === 'uses') {
      const names = name === 'labels' ? origins.ownLabels : origins.ownUses;
      const own = origins.inherited & Bit[name] ? (names ?? []) : Object.keys(stored[name] ?? {});
      const entries = Object.entries(job[name]!).filter(([each]) => !own.includes(each));
      if (entries.length > 0) settings[name] = Object.fromEntries(entries);
    } else if (!isOwn(origins, Bit[name], has(stored, name))) settings[name] = job[name];
  }
  return settings;
}

function storedIn(view: taskd.JobView): Job {
  const job: Job = {
    app: view.app,
    name: view.name,
    ...aboutOf(view),
    shard: view.shard,
    generation: view.generation,
    version: view.version,
    processor: view.processor,
    arguments: shownPayload(view.arguments),
    ...(view.argumentsArtifact ? { argumentsArtifact: view.argumentsArtifact } : {}),
    cron: view.cron,
    dialect: dialectNames[view.dialect],
    zone: view.zone,
    attemptsMax: view.retry?.attemptsMax ?? 0,
    delaysMs: view.retry?.delaysMs ?? [],
    timeoutMs: view.timeoutMs,
    priority: view.priority,
    ...(view.isDeclared ? { isDeclared: true } : {}),
    paused: view.paused,
    fires: view.fires,
    skipped: view.skipped,
    refusal: view.refusal,
    problem: view.problem,
    warning: view.warning,
    ...policyIn(view),
    ...(view.skips.length === 0 ? {} : skipsIn(view)),
    ...(view.pauseReason ? { pausedBy: view.pausedBy, pauseReason: reasonIn(view.pauseReason) } : {}),
    ...(view.waitsFor ? { waitsFor: view.waitsFor } : {}),
    ...(view.waitReason ? { waitReason: reasonIn(view.waitReason) } : {}),
    ...(view.problemReason ? { problemReason: reasonIn(view.problemReason) } : {}),
    ...runsIn(view),
    ...(view.nextFireMs == null ? {} : { nextFireMs: view.nextFireMs }),
  };
  const retry = view.retry as taskd.RetryPolicy | null;
  if (retry?.inherited || retry?.explicit) jobOrigins.set(job, retry);
  return job;
}

const jobOrigins = new WeakMap<Job, Origins>();

/** Where the settings of a job come from. `job` must be the object that the library has returned. @internal */
export const originsOfJob = (job: Job): Origins => jobOrigins.get(storedJob(job)) ?? { inherited: 0, explicit: 0 };

function runsIn({ shard, recentRuns, lastEndedMs, failing, currentRun }: taskd.JobView): Partial<Job> {
  const runOf = ({ run, state }: taskd.RecentRun.$Properties): RecentRun => ({
    id: formatRunId(shard, run!),
    state: taskd.RunState[state!] as RunState,
  });
  return {
    ...(recentRuns.length === 0 ? failing && { failing } : { recentRuns: recentRuns.map(runOf), lastEndedMs, failing }),
    ...(currentRun == null ? {} : { currentRun: runOf(currentRun) }),
  };
}

function skipsIn({ skips, skippedByReason }: taskd.JobView): Required<Pick<Job, 'skips' | 'skippedBy'>> {
  const counts = skipReasons.map((reason, i) => [reason, skippedByReason[i] ?? 0]);
  return {
    skips: (skips as taskd.Skip[]).map(({ reason, fireMs, count }) => ({ reason: skipReasons[reason], fireMs, count })),
    skippedBy: Object.fromEntries(counts) as Record<SkipReason, number>,
  };
}
