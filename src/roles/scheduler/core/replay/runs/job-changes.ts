/**
 * Applies a change of a job to the runs that the job has already. A run's settings are of three kinds:
 *
 * - When it may start: key, concurrency, rate, share, uses and overlap. These follow the job at once.
 * - Who executes it: the processor and the choice of worker. These follow only if no worker can take the run as it is.
 *   The owner finds such runs (see stranded-runs.ts), and writes a RunRevised for each.
 * - The rest stays: labels, retries, timeout, priority and `ordered`. So do the arguments, unless the processor changes.
 *
 * A run keeps the settings that it has from its task, unless the job sets them: see job-settings.ts.
 *
 * An ordered run must stay in its line, so it keeps its key, and its limits if the job has another key now.
 */

import { hasParts } from '../../../../../model/policy-rules.js';
import {
  replayRulesDeclarations,
  replayRulesJobChanges,
  replayRulesResumptions,
} from '../../../../../model/replay-rules.js';
import { Bit } from '../../../../../model/setting-origins.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { noPolicy, policyBits } from '../../derived/fixed-settings.js';
import { policyForRun, takenOrigins } from '../../derived/job-settings.js';
import { isRevisable, liveRowsOf, revisedQueue, takesArguments } from '../../derived/revisions.js';
import { isStricter } from '../../tables/apps/control.js';
import type { Job } from '../../tables/jobs/job-table.js';
import { changeSpec } from '../../tables/runs/retry-policy.js';
import { Place, Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { RunWaiting } from '../waiting/run-waiting.js';

const { Overlap, RunState } = taskd;

type State = Tables<
  | 'runs'
  | 'queues'
  | 'jobs'
  | 'specs'
  | 'tasks'
  | 'journals'
  | 'gates'
  | 'budgets'
  | 'relations'
  | 'windDowns'
  | 'rules'
  | 'observer'
  | 'nextOffset'
>;

export class JobChanges {
  readonly #state: State;
  readonly #waiting: RunWaiting;

  constructor(state: State, waiting: RunWaiting) {
    this.#state = state;
    this.#waiting = waiting;
  }

  /** Call this when a new version of the job has replaced `before`. */
  changed(job: Job, before: Job['put']): void {
    if ((job.liveCount === 0 && !job.replayedParts?.size) || this.#state.rules < replayRulesJobChanges) return;
    const rows = liveRowsOf(this.#state, job);
    this.#followLimits(job, rows);
    this.#followOverlap(job, rows);
    this.#state.jobs.outdated.add(job);
    if (this.#state.rules < replayRulesResumptions || !isStricterJob(job, before)) return;
    job.limitedAt = this.#state.nextOffset;
    this.#state.observer?.recalls.recall({ appId: job.appId, limits: true, job: job.name });
  }

  /** Call this when the replay of a dead letter has been created, before it joins its job or a queue. */
  replayed(row: number, dead: number): void {
    const { runs, jobs, rules } = this.#state;
    if (runs.job.get(row) === 0 || rules < replayRulesJobChanges) return;
    const job = jobs.at(runs.job.get(row));
    if (!job.isInForce) return;
    if (!this.#hasLimitsOf(job, row)) this.#setLimits(row, job);
    // A run with parts can't be ordered.
    const policy = runs.policyOf(row) ?? noPolicy;
    const ordered = policyForRun(this.#state, row, job).ordered && !hasParts(policy);
    if (policy.ordered !== ordered) this.#setPolicy(row, { ...policy, ordered });
    if (!runs.hasTrait(dead, Trait.BACKFILL | Trait.PART)) this.#waiting.turns.followOverlap(row, job);
    jobs.outdated.add(job);
  }

  /** RunRevised: a waiting run takes the processor and the choice of worker from the version of its job in force. */
  revised({ run, version }: taskd.RunRevised): boolean {
    const { runs, jobs, queues, gates, relations, journals } = this.#state;
    const row = runs.find(run);
    if (row === 0 || runs.job.get(row) === 0 || !isRevisable(this.#state, row)) return false;
    const job = jobs.at(runs.job.get(row));
    if (!job.isInForce || job.version !== version) return false;
    const isDue = this.#isDue(row);
    if (isDue) this.#waiting.stopWaiting(row);
    gates.release(row);

    const before = runs.queue.get(row);
    const ofJob = policyForRun(this.#state, row, job);
    this.#takeOrigins(row, job, policyBits & ~Bit.ordered);
    queues.move(row, revisedQueue(this.#state, row, job));
    if (takesArguments(this.#state, row, queues.at(before).processor, queues.of(row).processor))
      runs.setArgumentsAt(row, job.version);
    queues.release(before);
    // A run that has begun or is ordered keeps its parts and its summary, or its lack of them.
    const hasBegun =
      runs.lease.get(row) >= 0 ||
      journals.hasEntries(row) ||
      runs.hasTrait(row, Trait.PART) ||
      relations.groups.has(row);
    const { parts, broadcast, summary, allowFailures, ordered, key, concurrency, rate, share } =
      runs.policyOf(row) ?? noPolicy;
    const begun =
      hasBegun || ordered || runs.attempts.get(row) + runs.lost.get(row) > 0
        ? { parts, broadcast, summary, allowFailures }
        : undefined;
    const limits = ordered ? { key, concurrency, rate: rate ?? null, share } : undefined;
    this.#setPolicy(row, { ...ofJob, ...begun, ...limits, ordered });
    if (begun === undefined) {
      relations.expectParts(runs, row);
      relations.undecided.delete(row);
    }
    if (journals.isResumed(row)) gates.rest(row);
    if (isDue) this.#waiting.startSoon(row, runs.due.get(row));
    return true;
  }

  #followLimits(job: Job, live: readonly number[]): void {
    const { runs, gates, journals } = this.#state;
    // An attempt that executes under another key must keep counting for that key.
    const staysWithKey = (row: number): boolean => {
      const { key } = policyForRun(this.#state, row, job);
      return (
        (journals.isUnderway(row) || runs.policyOf(row)?.ordered === true) && (runs.policyOf(row)?.key || key) !== key
      );
    };
    const rows = live.filter((row) => !this.#hasLimitsOf(job, row) && !staysWithKey(row));
    // A run with a pending lease is in no queue. Like a leased run, it gets a permit whatever the new limits say.
    const queued = rows.filter((row) => runs.state.get(row) === RunState.READY && !runs.hasPlace(row, Place.TAKEN));
    for (const row of queued.toReversed()) this.#waiting.stopWaiting(row);
    for (const row of rows) {
      if (runs.isLeased(row)) gates.leaseEnded(row);
      gates.release(row);
      this.#setLimits(row, job);
      if (runs.isLeased(row)) gates.leased(row);
      else if (journals.isResumed(row)) gates.rest(row);
      else if (runs.hasPlace(row, Place.TAKEN)) gates.reserve(row);
    }
    for (const row of queued) this.#waiting.startSoon(row, runs.due.get(row));
  }

  #followOverlap(job: Job, live: readonly number[]): void {
    const { runs, relations, journals } = this.#state;
    const { turns } = this.#waiting;
    const isConcurrent = job.policy.overlap === Overlap.OVERLAP_ALLOW;
    const rows = live.filter(
      (row) =>
        !runs.hasTrait(row, Trait.PART | Trait.BACKFILL) && runs.hasTrait(row, Trait.CONCURRENT) !== isConcurrent,
    );
    for (const row of rows) turns.followOverlap(row, job);
    if (isConcurrent) {
      for (const row of turns.exempt(job, rows)) this.#waiting.scheduleNext(row);
      for (const row of rows) if (this.#state.windDowns.held.has(row)) this.#waiting.reconsider(row);
      return;
    }
    const isExecuting = (row: number): boolean =>
      journals.isUnderway(row) ||
      runs.hasPlace(row, Place.TAKEN) ||
      (runs.hasTrait(row, Trait.PARENT) && relations.groups.has(row));
    for (const row of rows) if (isExecuting(row)) turns.executing(row, job);
    for (const row of rows) if (!isExecuting(row) && this.#isDue(row)) this.#waiting.requestTurn(row);
  }

  #isDue(row: number): boolean {
    const { runs } = this.#state;
    return runs.state.get(row) === RunState.READY || runs.hasPlace(row, Place.HELD);
  }

  #hasLimitsOf(job: Job, row: number): boolean {
    const a = this.#state.runs.policyOf(row) ?? noPolicy;
    const b = policyForRun(this.#state, row, job);
    const isSameRate = a.rate?.count === b.rate?.count && a.rate?.perMs === b.rate?.perMs;
    return isSameRate && hasSameUses(a, b) && a.key === b.key && a.concurrency === b.concurrency && a.share === b.share;
  }

  #setLimits(row: number, job: Job): void {
    const { key, concurrency, rate, share, uses: given } = policyForRun(this.#state, row, job);
    const before = this.#state.runs.policyOf(row);
    // A run keeps its labels, and could never start under a budget whose label it lacks.
    const uses = this.#state.budgets.lackedLabel(row, given) === undefined ? given : (before?.uses ?? []);
    this.#setPolicy(row, { ...before, key, concurrency, rate: rate ?? null, share, uses });
    this.#takeOrigins(row, job, Bit.key | Bit.uses);
    this.#state.queues.routeBudgets(row);
  }

  #takeOrigins(row: number, job: Job, bits: number): void {
    if (this.#state.rules >= replayRulesDeclarations)
      changeSpec(this.#state, row, takenOrigins(this.#state, row, job, bits));
  }

  /** The run must not be at a gate or in a ready queue. */
  #setPolicy(row: number, policy: taskd.RunPolicy.$Properties): void {
    const { runs } = this.#state;
    const before = runs.policy.get(row);
    const bytes = taskd.RunPolicy.encode(policy).finish();
    runs.setPolicy(row, runs.policies.intern(bytes, 0, bytes.length, 1));
    if (before !== 0) runs.policies.release(before);
  }
}

function hasSameUses(a: taskd.RunPolicy.$Properties | null | undefined, b: typeof a): boolean {
  const [first, second] = [a?.uses ?? [], b?.uses ?? []];
  return (
    first.length === second.length &&
    first.every(({ name, cost }, i) => name === second[i]!.name && cost === second[i]!.cost)
  );
}

function isStricterJob({ put, policy }: Job, before: Job['put']): boolean {
  if (before?.jobPolicy?.overlap === Overlap.OVERLAP_ALLOW && policy.overlap !== Overlap.OVERLAP_ALLOW) return true;
  if (put!.policy?.uses?.length && !hasSameUses(put!.policy, before?.policy)) return true;
  return isStricter(put!.policy, put!.policy?.key === before?.policy?.key ? before?.policy : undefined);
}
