/** The findings about the jobs, calendars, deploys and undos of a shard. See findings/shard-findings.ts. */

import { isoTime } from '../../../../base/reason.js';
import type { OwnReason } from '../../../../base/reason-sentences.js';
import { eachOf, isBreak, type Sliced } from '../../../../base/sliced.js';
import { dayMs, hourMs } from '../../../../base/typed-numbers.js';
import { type ProblemKind, problemRunsMax } from '../../../../model/problem.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Calendar } from '../../../../timer/calendar.js';
import { daysFromCivil } from '../../../../timer/civil-date.js';
import { isLastRunDead, repeatedFailureOf, undoFailureOf } from '../derived/repeated-failures.js';
import type { RunError } from '../derived/run-error.js';
import { mismatchReason } from '../owner/holds/own-waits.js';
import type { Dependencies } from '../owner/jobs/dependencies.js';
import type { Owner } from '../owner/shared/owner.js';
import type { Job } from '../tables/jobs/job-table.js';
import type { ShardState } from '../tables/shard-state.js';
import type { Finding } from './finding.js';
import { jobProblem } from './job-problem.js';
import { scheduleProblem } from './schedule-problem.js';

/** A date is over in all zones this long after its midnight in UTC. */
const dateOverMs = dayMs + 12 * hourMs;
const namesMax = 5;
/** How long a skipped last fire before a job's `end` counts as missed. No later fire can end its finding. */
const lastFireMs = 7 * dayMs;

type Visit = (finding: Finding) => void;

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
   * Paused jobs have no findings, so a pause dismisses them. Returns the kinds of which some may be missing, because the
   * shard of an upstream job is being read.
   */
  *scan(wallMs: number, wants: (kind: ProblemKind) => boolean, visit: Visit): Sliced<ProblemKind[]> {
    const checkedCalendars = new Set<Calendar>();
    const partial = new Set<ProblemKind>();
    const [wantsFires, wantsSchedules] = [wants('cannotFire'), wants('scheduleDiffers')];
    const [wantsPeriods, wantsCalendars] = [wants('mixedFires'), wants('calendarEnded')];
    let index = 0;
    for (const job of this.#state.jobs.all()) {
      // A job with `after` may have a large graph of upstream jobs.
      if (isBreak(index++) || job.policy.after.length > 1 || job.liveCount > 1) yield;
      if (!job.isInForce || job.paused) continue;
      const { appId, name } = job;
      this.#failures(job, visit);
      if (this.#hasMissed(job, wallMs)) {
        const reason = { code: 'fireSkipped', time: isoTime(job.missedMs) } as const;
        visit({ kind: 'skipped', appId, job: name, sinceMs: job.missedMs, reason });
      }
      const stuck = wantsFires ? jobProblem(this.#state, this.#owner(), this.#dependencies, job) : undefined;
      if (stuck !== undefined) visit({ kind: 'cannotFire', appId, job: name, reason: stuck });
      else if (wantsFires && this.#dependencies.problem(job) === 'unknown') partial.add('cannotFire');
      const ofTask = wantsSchedules ? scheduleProblem(this.#state, this.#owner(), job) : undefined;
      if (ofTask !== undefined) visit({ ...ofTask, appId, job: name, processor: name });
      const mixed = wantsPeriods ? this.#dependencies.mixedFires(job) : undefined;
      if (mixed === 'unknown') partial.add('mixedFires');
      else if (mixed !== undefined) visit({ kind: 'mixedFires', appId, job: name, reason: mixed });
      if (!wantsCalendars || (job.nextFireMs === undefined && job.policy.afterEndMs === 0)) continue;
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
    for (const appId of this.#state.queues.apps.keys()) yield* this.#undos(appId, wallMs, visit);
    return [...partial];
  }

  #failures(job: Job, visit: Visit): void {
    const { runs } = this.#state;
    const isDead = isLastRunDead(this.#state, job);
    const failure = repeatedFailureOf(this.#state, job);
    if (!isDead && failure === undefined) return;
    const about = { appId: job.appId, job: job.name, processor: job.put!.processor };
    // A job whose attempts are used up has not recovered, so its alarm `failing` must last.
    const repeated = failure ? { failure } : { isMild: true };
    visit({ kind: 'failing', ...about, ...repeated, isUnlisted: isDead, reason: { code: 'keepsFailing' } });
    if (!isDead) return;
    const run = job.recent!.lastRun;
    const row = runs.find(run);
    const death = { runs: [run], sinceMs: runs.endedMs.get(row), failure: { run, at: runs.cause.get(row) } };
    visit({ kind: 'lastRunDead', ...about, ...death, reason: { code: 'lastRunDead' } });
  }

  /** True if the job's latest fire was skipped, or created one run that also stands in for missed fires. */
  #hasMissed({ appId, put, missedMs, nextFireMs, policy, skips }: Job, wallMs: number): boolean {
    if (missedMs === 0) return false;
    const why = skips.at(-1)?.reason;
    // A job's runs pile up while its app or processor is paused. The fires that find no room then are no fault.
    const quietUntilMs = this.#state.queues.apps.get(appId)?.pauses?.quietUntilMs(put!.processor) ?? 0;
    if (why === taskd.SkipReason.SKIP_OVERLAP && missedMs < quietUntilMs) return false;
    // Merging upstream successes is no fault: the job has run with the newest result.
    if (policy.after.length > 0) return why !== taskd.SkipReason.SKIP_MERGED;
    return nextFireMs !== undefined || (policy.endMs > 0 && wallMs - missedMs < lastFireMs);
  }

  /** One finding of each kind for each processor. */
  *#undos(appId: number, wallMs: number, visit: Visit): Sliced {
    const { queues, compensations } = this.#state;
    const failing = new Map<string, { count: number; readonly latest: RunError[] }>();
    yield* eachOf(compensations.ofApp(appId), (row) => {
      const failure = undoFailureOf(this.#state, row);
      if (failure === undefined) return;
      const { processor } = queues.of(row);
      const own = failing.get(processor) ?? { count: 0, latest: [] };
      failing.set(processor, own);
      own.count++;
      if (own.latest.unshift(failure) > problemRunsMax) own.latest.pop();
    });
    for (const [processor, { count, latest }] of failing) {
      const about = { appId, processor, runs: latest.map(({ run }) => run), failure: latest[0]! };
      visit({ kind: 'undoFailing', ...about, reason: { code: 'undoKeepsFailing', count } });
    }
    const incomplete = queues.apps.get(appId)?.incompleteUndos;
    for (const processor of new Set(incomplete?.since(0).map((each) => each.processor))) {
      const runs = incomplete!.of(processor, wallMs);
      if (runs.length > 0)
        visit({ kind: 'undoIncomplete', appId, processor, runs, reason: { code: 'undoIncomplete' } });
    }
  }

  /** One for each processor, although its runs may be in several queues. */
  #mismatches(): Finding[] {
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
      return { kind: 'mismatch', appId: app.id, processor, runs: [runs.id.get(row)], reason };
    });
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
