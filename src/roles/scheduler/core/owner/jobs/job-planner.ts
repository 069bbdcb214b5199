import { BoundedMap } from '../../../../../base/bounded-map.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../../../base/errors.js';
import { nameLengthMax, runArgumentsBytesMax } from '../../../../../base/limits.js';
import { dialectNames, mergedMax } from '../../../../../model/job.js';
import { priorityMax } from '../../../../../model/job-definition.js';
import { newNameProblem } from '../../../../../model/name-rules.js';
import { aboutProblem, jobPolicyProblem, runPolicyProblem } from '../../../../../model/policy-rules.js';
import { oldestLibrary, releaseFor } from '../../../../../model/releases.js';
import { replayRulesLibraries, replayRulesStopping } from '../../../../../model/replay-rules.js';
import { areOfCodec } from '../../../../../model/values/detached.js';
import { splitPayload } from '../../../../../model/values/trailer.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { planCron } from '../../../../../timer/cron-plan.js';
import { ambiguity } from '../../../../../timer/cron-warnings.js';
import { returnMs } from '../../tables/jobs/job-batches.js';
import {
  every,
  isSameSchedule,
  jobPolicyOf,
  remembering,
  type Schedule,
  scheduleOf,
} from '../../tables/jobs/job-schedule.js';
import type { Job, Proposal } from '../../tables/jobs/job-table.js';
import { runSpec } from '../../tables/runs/retry-policy.js';
import type { Tables } from '../../tables/shard-state.js';
import { beforeOriginMs, type Cadence, cadenceOf } from './periods.js';

const { CronDialect, Missed, SkipReason } = taskd;

/** Computes when a cron expression fires. Throws TaskdError INVALID if the expression or the time zone is invalid. */
export type Planner = (
  cron: string,
  zone: string,
  dialect: taskd.CronDialect,
) => { next(afterMs: number): number | undefined };

export const planJob: Planner = (cron, zone, dialect) => planCron(cron, zone, dialectNames[dialect]);

/** A fire counts as missed if it is late by more than this, or if the next one is due too. */
const misfireMs = 60_000;
/** A fire passes at most this many missed ones: those that are counted, and then those of the last minute. */
const passedMax = 2 * mergedMax;
/** After a full disk, about this many held fires of a job get a run each. Older ones are merged into one run. */
const heldFiresMax = 1_000;
/** All dialects read this alike, also that of the first release, which has no macros. */
const newYear = '0 0 0 1 1 ?';
/** Maximum number of parsed cron expressions in the cache `#plans`. */
const plansMax = 10_000;

/** The answer to a proposal, which is a client's request to change a job. */
export type Plan =
  | { readonly accepted: true; readonly nextFireMs: number | undefined; readonly dialect: taskd.CronDialect }
  | { readonly accepted: false; readonly code: number; readonly message: string };

/**
 * One occurrence in a job's schedule, now due.
 * - `fireMs`: the scheduled time.
 * - `nextFireMs`: the next scheduled time, or undefined if there is none.
 * - `merged`: the number of missed fires that were merged into this one.
 * - `skip`: the reason why this fire and the merged ones are skipped. Undefined if the schedule doesn't skip them.
 */
export interface Fire {
  readonly fireMs: number;
  readonly nextFireMs: number | undefined;
  readonly merged: number;
  readonly skip: taskd.SkipReason | undefined;
}

const refuse = (code: number, message: string): Plan => ({ accepted: false, code, message });

type State = Tables<'queues' | 'logClock' | 'budgets' | 'rules'>;

/**
 * Accepts or refuses proposals, and computes the fires of jobs. Replay must not use this class, because the results
 * depend on the clock and on the time zones that this process knows.
 */
export class JobPlanner {
  readonly #planner: Planner;
  readonly #plans = new BoundedMap<string, ReturnType<Planner>>(plansMax, 'drop oldest');
  /** The last result of `#plan`. Cached because jobs that fire together often share the same `put` object. */
  #last: { readonly put: taskd.JobPut; readonly dialect: taskd.CronDialect; readonly plan: Schedule } | undefined;
  readonly #cadences = new WeakMap<taskd.JobPut, Cadence | undefined>();
  /** The fire that was the newest when the job last skipped missed ones. */
  readonly #spared = new WeakMap<Job, number | undefined>();
  readonly #state: State;

  constructor(planner: Planner, state: State) {
    this.#state = state;
    this.#planner = planner;
  }

  /**
   * Accepts or refuses a proposal. `hasDialects` is false only when salvage replaces a lost decision from before
   * `replayRulesDialects`. Cron expressions are then read by the rules of taskd's first release.
   */
  judge(job: Job, proposal: Proposal, wallMs: number, hasDialects: boolean): Plan {
    const plan = this.#fromNow(job, proposal, wallMs, hasDialects);
    const { put = job.put } = proposal;
    if (!plan.accepted || proposal.kind === 'pause' || proposal.put?.paused === true) return plan;
    if (!job.isInForce)
      return { ...plan, nextFireMs: this.#keptFire(job, put!, plan.dialect, wallMs) ?? plan.nextFireMs };
    const isSame = plan.dialect === job.dialect && isSameSchedule(put!, job.put!);
    if (job.nextFireMs === undefined || job.nextFireMs > wallMs || jobPolicyOf(put!).afterEndMs > 0) return plan;
    // The planned fire is overdue, for example after an outage. Keep the overdue fires that the new schedule has too.
    const nextFireMs = isSame
      ? job.nextFireMs
      : this.#firstInBoth(job, this.#schedule(job, put!, plan.dialect), wallMs);
    return nextFireMs === undefined ? plan : { ...plan, nextFireMs };
  }

  /** Returns `Job.keptFireMs` if the job has missed it lately, and the new schedule has it too. */
  #keptFire(job: Job, put: taskd.JobPut, dialect: taskd.CronDialect, wallMs: number): number | undefined {
    const fireMs = job.keptFireMs;
    if (fireMs === undefined || fireMs > wallMs || fireMs < wallMs - returnMs) return undefined;
    if (job.isHeld || jobPolicyOf(put).afterEndMs > 0) return undefined;
    return this.#schedule(job, put, dialect)?.next(fireMs - 1) === fireMs ? fireMs : undefined;
  }

  /** Returns the job's earliest overdue fire that `schedule` has too, or undefined if there is none. */
  #firstInBoth(job: Job, schedule: Schedule | undefined, wallMs: number): number | undefined {
    let fireMs = job.nextFireMs;
    for (let steps = 0; fireMs !== undefined && steps < mergedMax; steps++) {
      const otherMs = schedule?.next(fireMs - 1);
      if (otherMs === undefined || otherMs > wallMs) return undefined;
      if (otherMs === fireMs) return fireMs;
      // A job with a problem has a schedule that this process can't read.
      if (job.problem !== '' || job.policy.afterEndMs > 0) return undefined;
      fireMs = this.#schedule(job, job.put!, job.dialect)?.next(otherMs - 1);
    }
    return undefined;
  }

  #fromNow(job: Job, proposal: Proposal, wallMs: number, hasDialects: boolean): Plan {
    if (proposal.put !== undefined) return this.#judgePut(job, proposal.put, wallMs, hasDialects);
    if (!job.isInForce) return refuse(ErrorCode.NOT_FOUND, `there is no job ${job.name}`);
    if (proposal.kind === 'pause') return { accepted: true, nextFireMs: undefined, dialect: job.dialect };
    return this.#first(job, job.put!, wallMs, job.dialect);
  }

  /**
   * Returns the fire of `job` that is due now, with the time of the next fire. After an outage, several fires may be
   * overdue. The oldest is returned. Depending on the job's policy for missed fires, later missed fires are merged
   * into it: they are only counted, and get no run of their own. A fire that `wasHeld` (see held-fires.ts) isn't missed,
   * unless it is later than the job's `missedWithinMs`.
   *
   * Throws TaskdError INVALID if this process can't read the cron expression or doesn't know the time zone. That can
   * happen to an accepted job: the scheduler that accepted it may run a version of Node.js that knows more zones.
   */
  due(job: Job, wallMs: number, wasHeld = false): Fire {
    const plan = this.#schedule(job, job.put!, job.dialect)!;
    const { handled, policy } = job;
    const fireMs = job.nextFireMs!;
    if (policy.afterEndMs > 0) return { fireMs, nextFireMs: undefined, merged: 0, skip: undefined };
    const lastMs = handled.lastBefore(wallMs);
    if (lastMs !== undefined && fireMs <= lastMs && fireMs < wallMs - misfireMs) {
      // The fire was planned while the clock was behind, and the clock has since been corrected. The job has already
      // handled its fires up to `lastMs`. So skip this fire, and continue with the first one after `lastMs`.
      return { fireMs, nextFireMs: handled.next(plan, lastMs), merged: 0, skip: SkipReason.SKIP_CLOCK };
    }
    // Jitter delays a fire on purpose, so that delay doesn't count as lateness.
    const nowMs = wallMs - job.fireDelayMs(policy);
    const runsAll = policy.missed === Missed.MISSED_ALL;
    const isSkipping = policy.missed === Missed.MISSED_SKIP && !wasHeld;
    const windowMs = policy.missedWithinMs || (isSkipping ? misfireMs : Number.POSITIVE_INFINITY);
    let nextFireMs = handled.next(plan, fireMs);
    // Without `#spared`, a job whose interval is shorter than a write to the log would skip every fire.
    const wantsEach = wasHeld || runsAll || (isSkipping && this.#spared.get(job) === fireMs);
    const isOvertaken = !wantsEach && nextFireMs !== undefined && nextFireMs <= nowMs;
    const isTooLate = fireMs < nowMs - windowMs || (isSkipping && isOvertaken);
    const unmergedMs = wasHeld ? heldFiresMax * ((nextFireMs ?? fireMs) - fireMs) : 0;
    const lateBeforeMs = runsAll ? 0 : nowMs - Math.max(misfireMs, unmergedMs);
    const mergedBeforeMs = isTooLate ? nowMs - windowMs : lateBeforeMs;
    // The missed fires inside `missedWithinMs` get their run from the next call.
    const takesOvertaken = isOvertaken && (isSkipping || !isTooLate);
    let count = 0;
    while (nextFireMs !== undefined && nextFireMs <= nowMs && count < passedMax) {
      const followingMs = handled.next(plan, nextFireMs);
      if (nextFireMs >= mergedBeforeMs && !(takesOvertaken && followingMs !== undefined && followingMs <= nowMs)) break;
      const leaps = ++count === mergedMax && nextFireMs < mergedBeforeMs;
      nextFireMs = leaps ? handled.next(plan, mergedBeforeMs - 1) : followingMs;
    }
    if (isSkipping && isOvertaken && count < passedMax) this.#spared.set(job, nextFireMs);
    const merged = Math.min(count, mergedMax);
    return { fireMs, nextFireMs, merged, skip: isTooLate ? SkipReason.SKIP_MISSED : undefined };
  }

  /**
   * Recomputes the job's next fire time, after its last run has ended or one of its calendars has changed. The result
   * goes into a FirePlanned record. Throws the same errors as `due`.
   */
  replanned(job: Job, wallMs: number): number | undefined {
    const schedule = this.#schedule(job, job.put!, job.dialect);
    const { nextFireMs, policy } = job;
    if (schedule === undefined || job.paused) return undefined;
    if (policy.afterEndMs > 0) return this.#afterEnd(job, policy, schedule, wallMs);
    return job.handled.next(schedule, Math.min(wallMs, (nextFireMs ?? Number.POSITIVE_INFINITY) - 1));
  }

  /** Returns up to `max` times of the job's schedule from `fromMs` to `toMs`. Throws like `due`. */
  fires(job: Job, fromMs: number, toMs: number, max: number): number[] {
    const schedule = job.policy.afterEndMs > 0 ? undefined : this.#schedule(job, job.put!, job.dialect);
    if (schedule === undefined) {
      throw new TaskdError(
        ErrorCode.INVALID,
        `the job ${job.name} has no fixed times: it has neither cron nor everyMs`,
      );
    }
    const fires: number[] = [];
    for (
      let at = schedule.next(fromMs - 1);
      at !== undefined && at <= toMs && fires.length < max;
      at = schedule.next(at)
    ) {
      fires.push(at);
    }
    return fires;
  }

  /** Undefined if the job has no fixed times, or if this process can't compute them: see `due`. */
  cadence({ put, dialect }: Job): Cadence | undefined {
    if (!this.#cadences.has(put!)) this.#cadences.set(put!, this.#cadenceOf(put!, dialect));
    return this.#cadences.get(put!);
  }

  #cadenceOf(put: taskd.JobPut, dialect: taskd.CronDialect): Cadence | undefined {
    const { everyMs, startMs } = jobPolicyOf(put);
    if (everyMs === 0 && put.cron === '') return undefined;
    try {
      const schedule = everyMs > 0 ? every(everyMs, startMs) : this.#plan(put, dialect);
      return cadenceOf(schedule, this.#planner(newYear, put.zone || 'UTC', dialect).next(beforeOriginMs)!);
    } catch (error) {
      if (isTaskdError(error)) return undefined;
      throw error;
    }
  }

  /** Returns the job's next fire after `wallMs`; undefined if there is none, or if this process can't compute it. */
  next(job: Job, wallMs: number): number | undefined {
    const plan = this.#first(job, job.put!, wallMs, job.dialect);
    return plan.accepted ? plan.nextFireMs : undefined;
  }

  #judgePut(job: Job, put: taskd.JobPut, wallMs: number, hasDialects: boolean): Plan {
    const inForce = job.isInForce ? job.version : 0;
    if (put.expectedVersion != null && put.expectedVersion !== inForce) {
      const found = job.isInForce ? `the job is at version ${job.version}` : 'there is no such job';
      return refuse(
        ErrorCode.CONFLICT,
        `version ${put.expectedVersion} was expected, but ${found}: read the job again`,
      );
    }
    if (put.isPausedCopied && put.paused !== job.paused)
      return refuse(ErrorCode.CONFLICT, 'the job was paused or resumed in the meantime: read it again');
    // An update reads the job and puts it again, so its client drops the settings that it doesn't know.
    if (put.knowsRules > 0 && put.knowsRules < oldestLibrary.rules && put.expectedVersion)
      return refuse(
        ErrorCode.INVALID,
        `this client is older than ${oldestLibrary.name}, and could drop settings: upgrade it`,
      );
    if (dropsAllowFailures(job, put))
      return refuse(
        ErrorCode.INVALID,
        `this client is older than ${releaseFor(replayRulesStopping).name}, and would remove the job's allowFailures: upgrade it`,
      );
    if (dropsCodecTrailer(job, put))
      return refuse(
        ErrorCode.INVALID,
        `this client is older than ${releaseFor(replayRulesLibraries).name}, and would change the job's large arguments: upgrade it`,
      );
    const problem =
      putProblem(put) ||
      aboutProblem(put) ||
      newNames(job, put) ||
      dialectProblem(job, put) ||
      this.#policyProblem(job, put);
    if (problem !== '') return refuse(ErrorCode.INVALID, problem);
    const plan = hasDialects ? this.#firstOf(job, put, wallMs) : this.#firstByOldRules(job, put, wallMs);
    return plan.accepted && (put.paused || (hasDialects && job.isHeld)) ? { ...plan, nextFireMs: undefined } : plan;
  }

  /**
   * Plans the first fire of a new job version. A job that was created by taskd's first release can have a cron
   * expression that the current rules reject. Such a job keeps the old rules as long as its expression and zone are
   * unchanged. Applications resubmit their job definitions at startup, and without this exception those calls would
   * fail after an upgrade.
   */
  #firstOf(job: Job, put: taskd.JobPut, afterMs: number): Plan {
    const plan = this.#first(job, put, afterMs, put.dialect);
    const isUnchanged = job.isInForce && job.put!.cron === put.cron && job.put!.zone === put.zone;
    if (plan.accepted || !isUnchanged || job.dialect !== CronDialect.CRON_DIALECT_FORMAT_1) return plan;
    return this.#first(job, put, afterMs, job.dialect);
  }

  #firstByOldRules(job: Job, put: taskd.JobPut, afterMs: number): Plan {
    if (put.dialect === CronDialect.CRON_DIALECT_QUARTZ)
      return refuse(ErrorCode.CONFLICT, 'the dialect quartz did not exist when the job was put');
    return this.#first(job, put, afterMs, CronDialect.CRON_DIALECT_FORMAT_1);
  }

  #first(job: Job, put: taskd.JobPut, afterMs: number, dialect: taskd.CronDialect): Plan {
    try {
      const plan = this.#schedule(job, put, dialect);
      if (plan === undefined) return { accepted: true, nextFireMs: undefined, dialect };
      const policy = jobPolicyOf(put);
      if (policy.afterEndMs > 0)
        return { accepted: true, nextFireMs: this.#afterEnd(job, policy, plan, afterMs), dialect };
      // A resumed job gets the fire whose scheduled time has passed, if its jitter delays it until after now.
      // It gets none from before its creation, which `handled` has marked.
      const delayMs = job.paused ? job.fireDelayMs(policy) : 0;
      const fromMs = delayMs === 0 ? afterMs : Math.max(afterMs - delayMs, job.handled.lastBefore(afterMs) ?? afterMs);
      // For an existing job, leave out the times that are already handled. Otherwise a new version could repeat a fire
      // after the clock was set back.
      const nextFireMs = job.isInForce ? job.handled.next(plan, fromMs) : plan.next(afterMs);
      return { accepted: true, nextFireMs, dialect };
    } catch (error) {
      if (isTaskdError(error)) return refuse(error.code, error.message);
      throw error;
    }
  }

  /**
   * Returns the next fire of a job that fires `afterEndMs` after its last run has ended. Returns undefined while the
   * job has an active run (see `Job.occupancy`).
   */
  #afterEnd(
    { occupancy, idleSinceMs }: Job,
    { afterEndMs }: taskd.JobPolicy,
    schedule: Schedule,
    wallMs: number,
  ): number | undefined {
    if (occupancy > 0) return undefined;
    const idleMs = idleSinceMs === undefined ? afterEndMs : Math.max(0, this.#state.logClock.nowMs - idleSinceMs);
    return schedule.next(wallMs + Math.max(0, afterEndMs - idleMs) - 1);
  }

  #policyProblem(job: Job, put: taskd.JobPut): string {
    const policy = jobPolicyOf(put);
    const { calendars } = this.#state.queues.app(job.appId);
    const missing = policy.calendars.find((name) => !calendars.has(name));
    return (
      (put.policy == null ? '' : runPolicyProblem(put.policy as taskd.RunPolicy, true)) ||
      jobPolicyProblem(policy, put.cron, put.name) ||
      this.#state.budgets.problem(this.#state.queues.app(job.appId), put.policy?.uses, put.policy?.labels ?? []) ||
      (missing === undefined ? '' : `the app has no calendar ${missing}: create the calendar first`)
    );
  }

  #schedule(job: Job, put: taskd.JobPut, dialect: taskd.CronDialect): Schedule | undefined {
    const cron = put.cron === '' ? undefined : this.#plan(put, dialect);
    if (put.jobPolicy == null) return cron;
    return scheduleOf(put, cron, this.#state.queues.app(job.appId).calendars);
  }

  #plan(put: taskd.JobPut, dialect: taskd.CronDialect): Schedule {
    if (this.#last?.put === put && this.#last.dialect === dialect) return this.#last.plan;
    const { cron, zone } = put;
    const key = `${dialect}\n${zone}\n${cron}`;
    let plan = this.#plans.get(key);
    if (plan === undefined) {
      plan = remembering(this.#planner(cron, zone === '' ? 'UTC' : zone, dialect));
      this.#plans.set(key, plan);
    }
    this.#last = { put, dialect, plan };
    return plan;
  }
}

/**
 * Checks the name of a new job, and the name of a new or changed processor. Returns the problem, or an empty string.
 * Skips the check for clients of taskd's first release, because that release allowed any name.
 */
function newNames(job: Job, put: taskd.JobPut): string {
  if (put.dialect === CronDialect.CRON_DIALECT_FORMAT_1) return '';
  const name = job.isInForce ? '' : newNameProblem(put.name);
  if (name !== '') return `the job's name ${name}`;
  const processor = job.put?.processor === put.processor ? '' : newNameProblem(put.processor);
  return processor === '' ? '' : `the processor's name ${processor}`;
}

/**
 * Returns what is wrong with a JobPut, or an empty string. Other code checks the remaining fields: the planner checks
 * the cron expression and zone, and replay checks the job's name.
 */
function putProblem(put: taskd.JobPut): string {
  if (put.processor === '' || put.processor.length > nameLengthMax) {
    return `a processor's name must have 1 to ${nameLengthMax} characters, not ${put.processor.length}`;
  }
  if (put.arguments.length > runArgumentsBytesMax) {
    return `the arguments have ${put.arguments.length} bytes; at most ${runArgumentsBytesMax} are allowed`;
  }
  if (put.priority > priorityMax) return `priority ${put.priority} is outside the range 0 to ${priorityMax}`;
  const retry = put.retry == null ? new Uint8Array(0) : taskd.RetryPolicy.encode(put.retry).finish();
  return runSpec(retry, put.timeoutMs).problem;
}

function dialectProblem(job: Job, { cron, isDialectUnnamed }: taskd.JobPut): string {
  if (!isDialectUnnamed) return '';
  return ambiguity(cron, job.isInForce ? { cron: job.put!.cron, dialect: dialectNames[job.dialect] } : undefined);
}

function dropsAllowFailures(job: Job, { knowsRules, expectedVersion, policy }: taskd.JobPut): boolean {
  if (knowsRules === 0 || knowsRules >= replayRulesStopping || !expectedVersion) return false;
  return Boolean(job.put?.policy?.allowFailures && policy?.summary);
}

/** True for an update that keeps the artifact with a codec's output, but comes from a library that knows no trailers. */
function dropsCodecTrailer(job: Job, { knowsRules, expectedVersion, argumentsArtifact }: taskd.JobPut): boolean {
  if (knowsRules === 0 || knowsRules >= replayRulesLibraries || !expectedVersion) return false;
  if (argumentsArtifact === '' || argumentsArtifact !== job.put?.argumentsArtifact) return false;
  return areOfCodec(splitPayload(job.arguments).types);
}
