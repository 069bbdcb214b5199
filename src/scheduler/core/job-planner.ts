import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { nameLengthMax, runArgumentsBytesMax } from '../../base/limits.js';
import { newNameProblem } from '../../base/name-rules.js';
import { taskd } from '../../wire/generated/messages.js';
import type { Job, Proposal } from './job-table.js';
import { priorityMax } from './ready-queue.js';
import { runSpec } from './retry-policy.js';

const { CronDialect } = taskd;

/** Computes when a cron expression fires. Throws TaskdError INVALID if the expression or the time zone is invalid. */
export type Planner = (
  cron: string,
  zone: string,
  dialect: taskd.CronDialect,
) => { next(afterMs: number): number | undefined };

/** A fire counts as missed if it is late by more than this. */
export const misfireMs = 60_000;
/** `Fire.merged` counts missed fires only up to this number, which means "this many or more". */
export const mergedMax = 1_000;
/** Maximum number of cached cron plans. */
const plansMax = 10_000;

/** The answer to a proposal. */
export type Plan =
  | { readonly accepted: true; readonly nextFireMs: number | undefined; readonly dialect: taskd.CronDialect }
  | { readonly accepted: false; readonly code: number; readonly message: string };

/**
 * One occurrence in a job's schedule, now due.
 * - `fireMs`: the scheduled time.
 * - `nextFireMs`: the next scheduled time, or undefined if there is none.
 * - `merged`: the number of missed fires that were merged into this one.
 * - `isVoid`: true if the fire creates no run. This happens when the fire was planned while the clock was behind, and
 *   the clock has since been corrected.
 */
export interface Fire {
  readonly fireMs: number;
  readonly nextFireMs: number | undefined;
  readonly merged: number;
  readonly isVoid: boolean;
}

const refuse = (code: number, message: string): Plan => ({ accepted: false, code, message });
const olderScheduler =
  'another scheduler of this cluster is older and would read the expression differently: update it first';

/**
 * Accepts or refuses proposals, and computes the fires of jobs. Replay must not use this class, because the results
 * depend on the clock and on the time zones that this process knows.
 */
export class JobPlanner {
  readonly #planner: Planner;
  readonly #plans: Map<string, ReturnType<Planner>> = new Map<string, ReturnType<Planner>>();

  constructor(planner: Planner) {
    this.#planner = planner;
  }

  /**
   * Accepts or refuses a proposal. `hasDialects`: true if every scheduler of the cluster knows cron dialects. Otherwise
   * cron expressions are read by the rules of the first release, which all schedulers know.
   */
  judge(job: Job, proposal: Proposal, wallMs: number, hasDialects: boolean): Plan {
    const plan = this.#fromNow(job, proposal, wallMs, hasDialects);
    const { put = job.put } = proposal;
    if (!plan.accepted || job.nextFireMs === undefined || job.nextFireMs > wallMs) return plan;
    // A fire is due, but hasn't created its run yet, for example after an outage. Keep it if the new schedule has it.
    const isPaused = proposal.kind === 'pause' || proposal.put?.paused === true;
    const isSameSchedule = put!.cron === job.put!.cron && put!.zone === job.put!.zone;
    const hasFire = (fireMs: number): boolean =>
      isSameSchedule || (put!.cron !== '' && this.#plan(put!, plan.dialect).next(fireMs - 1) === fireMs);
    return !isPaused && hasFire(job.nextFireMs) ? { ...plan, nextFireMs: job.nextFireMs } : plan;
  }

  #fromNow(job: Job, proposal: Proposal, wallMs: number, hasDialects: boolean): Plan {
    if (proposal.put !== undefined) return this.#judgePut(job, proposal.put, wallMs, hasDialects);
    if (!job.isInForce) return refuse(ErrorCode.NOT_FOUND, `there is no job ${job.name}`);
    if (proposal.kind === 'pause') return { accepted: true, nextFireMs: undefined, dialect: job.dialect };
    return this.#first(job, job.put!, wallMs, job.dialect);
  }

  /**
   * Returns the fire of `job` that is due now, with the time of the next fire. After an outage, several fires may be
   * overdue. The oldest is returned, and the others are merged into it if they are more than a minute late.
   *
   * Throws TaskdError INVALID if this process can't read the cron expression or doesn't know the time zone. That can
   * happen to an accepted job: the scheduler that accepted it may run a version of Node.js that knows more zones.
   */
  due(job: Job, wallMs: number): Fire {
    const plan = this.#plan(job.put!, job.dialect);
    const { handled } = job;
    const fireMs = job.nextFireMs!;
    const lastMs = handled.lastBefore(wallMs);
    if (lastMs !== undefined && fireMs <= lastMs && fireMs < wallMs - misfireMs) {
      return { fireMs, nextFireMs: handled.next(plan, lastMs), merged: 0, isVoid: true };
    }
    let nextFireMs = handled.next(plan, fireMs);
    let merged = 0;
    while (nextFireMs !== undefined && nextFireMs < wallMs - misfireMs) {
      if (++merged === mergedMax) {
        nextFireMs = handled.next(plan, wallMs - misfireMs - 1);
        break;
      }
      nextFireMs = handled.next(plan, nextFireMs);
    }
    return { fireMs, nextFireMs, merged, isVoid: false };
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
    const problem = putProblem(put) || newNames(job, put);
    if (problem !== '') return refuse(ErrorCode.INVALID, problem);
    const plan = hasDialects ? this.#firstOf(job, put, wallMs) : this.#firstByOldRules(job, put, wallMs);
    return plan.accepted && (put.paused || (hasDialects && job.isHeld)) ? { ...plan, nextFireMs: undefined } : plan;
  }

  /**
   * Plans a new version of the job. A job from taskd's first release may have a cron expression that the current rules
   * reject. As long as its expression and zone are unchanged, the job then keeps the old rules. Applications resubmit
   * their job definitions at startup, and those calls must still succeed after an upgrade.
   */
  #firstOf(job: Job, put: taskd.JobPut, afterMs: number): Plan {
    const plan = this.#first(job, put, afterMs, put.dialect);
    const isUnchanged = job.isInForce && job.put!.cron === put.cron && job.put!.zone === put.zone;
    if (plan.accepted || !isUnchanged || job.dialect !== CronDialect.CRON_DIALECT_FORMAT_1) return plan;
    return this.#first(job, put, afterMs, job.dialect);
  }

  #firstByOldRules(job: Job, put: taskd.JobPut, afterMs: number): Plan {
    if (put.dialect === CronDialect.CRON_DIALECT_QUARTZ) return refuse(ErrorCode.CONFLICT, olderScheduler);
    return this.#first(job, put, afterMs, CronDialect.CRON_DIALECT_FORMAT_1);
  }

  #first(job: Job, put: taskd.JobPut, afterMs: number, dialect: taskd.CronDialect): Plan {
    if (put.cron === '') return { accepted: true, nextFireMs: undefined, dialect };
    try {
      const plan = this.#plan(put, dialect);
      // A new version of the job must not repeat a fire after the clock was set back.
      const nextFireMs = job.isInForce ? job.handled.next(plan, afterMs) : plan.next(afterMs);
      return { accepted: true, nextFireMs, dialect };
    } catch (error) {
      if (isTaskdError(error)) return refuse(error.code, error.message);
      throw error;
    }
  }

  #plan({ cron, zone }: taskd.JobPut, dialect: taskd.CronDialect): ReturnType<Planner> {
    const key = `${dialect}\n${zone}\n${cron}`;
    let plan = this.#plans.get(key);
    if (plan === undefined) {
      plan = this.#planner(cron, zone === '' ? 'UTC' : zone, dialect);
      if (this.#plans.size >= plansMax) this.#plans.delete(this.#plans.keys().next().value!);
      this.#plans.set(key, plan);
    }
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
