/** Finds the problems that one shard can judge alone: those of jobs, calendars and deploys. The list and the alarms both use it. */

import { isoTime } from '../../../../base/reason.js';
import type { OwnReason } from '../../../../base/reason-sentences.js';
import { isBreak, type Sliced } from '../../../../base/sliced.js';
import { dayMs, hourMs } from '../../../../base/typed-numbers.js';
import type { ProblemKind } from '../../../../model/problem.js';
import type { Calendar } from '../../../../timer/calendar.js';
import { daysFromCivil } from '../../../../timer/civil-date.js';
import { mismatchReason } from '../holds/own-waits.js';
import type { Dependencies } from '../jobs/dependencies.js';
import type { Job } from '../jobs/job-table.js';
import type { Owner } from '../owner.js';
import type { ShardState } from '../shard-state.js';
import { jobProblem } from './job-problem.js';
import { scheduleProblem } from './schedule-problem.js';

/** A date is over in all zones this long after its midnight in UTC. */
const dateOverMs = dayMs + 12 * hourMs;
const namesMax = 5;
const lastRunDead: OwnReason = { code: 'lastRunDead' };

export interface ShardProblem {
  readonly kind: ProblemKind;
  readonly appId: number;
  readonly job?: string;
  readonly processor?: string;
  readonly calendar?: string;
  readonly run?: number;
  readonly sinceMs?: number;
  readonly reason: OwnReason;
}

export class ShardProblems {
  readonly #state: ShardState;
  readonly #owner: () => Owner;
  readonly #dependencies: Dependencies;

  constructor(state: ShardState, owner: () => Owner, dependencies: Dependencies) {
    this.#state = state;
    this.#owner = owner;
    this.#dependencies = dependencies;
  }

  /**
   * Visits each problem once. Paused jobs have none, so a pause dismisses them. Returns false if `mixedFires` may be
   * missing, because the shard of an upstream job is being read.
   */
  *scan(wallMs: number, visit: (problem: ShardProblem) => void): Sliced<boolean> {
    const checkedCalendars = new Set<Calendar>();
    let isComplete = true;
    let index = 0;
    for (const job of this.#state.jobs.all()) {
      // A job with `after` may have a large graph of upstream jobs.
      if (isBreak(index++) || job.policy.after.length > 1) yield;
      if (!job.isInForce || job.paused) continue;
      const { appId, name } = job;
      if (job.recent?.isFailing) visit(this.#lastRunDead(job));
      const stuck = jobProblem(this.#state, this.#owner(), this.#dependencies, job);
      if (stuck !== undefined) visit({ kind: 'cannotFire', appId, job: name, reason: stuck });
      const ofTask = scheduleProblem(this.#state, this.#owner(), job);
      if (ofTask !== undefined) visit({ ...ofTask, appId, job: name, processor: name });
      const mixed = this.#dependencies.mixedFires(job);
      if (mixed === 'unknown') isComplete = false;
      else if (mixed !== undefined) visit({ kind: 'mixedFires', appId, job: name, reason: mixed });
      if (job.nextFireMs === undefined && job.policy.afterEndMs === 0) continue;
      for (const calendar of job.policy.calendars) {
        const days = this.#state.queues.apps.get(appId)?.calendars.get(calendar);
        if (days === undefined || checkedCalendars.has(days)) continue;
        checkedCalendars.add(days);
        const ended = endOf(days);
        if (ended !== undefined && ended.sinceMs <= wallMs) visit({ kind: 'calendarEnded', appId, calendar, ...ended });
        yield;
      }
    }
    for (const [appId, job, error] of this.#owner().declarations.schedules.refusals())
      visit({ kind: 'cannotFire', appId, job, reason: { code: 'scheduleRefused', error } });
    for (const [appId, all] of this.#owner().declarations.mixed()) {
      const names = [...all].slice(0, namesMax);
      visit({
        kind: 'mixedReleases',
        appId,
        reason: { code: 'mixedReleases', names, more: all.size - names.length || undefined },
      });
    }
    for (const problem of this.#mismatches()) visit(problem);
    return isComplete;
  }

  /** One for each processor, although its runs may be in several queues. */
  #mismatches(): ShardProblem[] {
    const { runs, queues, journals } = this.#state;
    const found = new Map<string, { row: number; count: number }>();
    for (const [row, count] of this.#owner().mismatches.lots()) {
      const { app, processor } = queues.of(row);
      const key = `${app.id} ${processor}`;
      found.set(key, { row, count: count + (found.get(key)?.count ?? 0) });
    }
    return Array.from(found.values(), ({ row, count }) => {
      const { app, processor } = queues.of(row);
      const reason = { code: 'mismatches', count, wait: mismatchReason(journals.mismatchOf(row)!) } as const;
      return { kind: 'mismatch', appId: app.id, processor, run: runs.id.get(row), reason };
    });
  }

  #lastRunDead({ appId, name, put, recent }: Job): ShardProblem {
    const { runs } = this.#state;
    const run = recent!.lastRun;
    const row = runs.find(run);
    const sinceMs = row === 0 ? recent!.endedMs : runs.endedMs.get(row);
    return { kind: 'lastRunDead', appId, job: name, processor: put!.processor, run, sinceMs, reason: lastRunDead };
  }
}

/** When the calendar's last day off or working day is over. Undefined if all its days repeat each year. */
function endOf({ days, workdays }: Calendar): { sinceMs: number; reason: OwnReason } | undefined {
  let last = 0;
  for (const day of [...days, ...workdays]) last = Math.max(last, day);
  if (last < 10_000) return undefined;
  const lastMs = dayMs * daysFromCivil(Math.floor(last / 10_000), Math.floor(last / 100) % 100, last % 100);
  const date = isoTime(lastMs).split('T')[0]!;
  return { sinceMs: Math.max(0, lastMs + dateOverMs), reason: { code: 'calendarEnded', date } };
}
