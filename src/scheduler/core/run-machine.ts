/**
 * The life of a run, as replay sees it.
 *
 * ```
 * SCHEDULED ─due─▶ READY ─RunLeased─▶ RUNNING ─RunReport: succeeded─▶ SUCCEEDED
 *     │              ▲                 │ │ │
 *     │ RunRefused   │ due             │ │ └─RunCancel, AttemptTimedOut─▶ CANCELLING (keeps the lease)
 *     ▼              │                 │ └─LeaseReturned─▶ READY (no attempt used)
 *  REFUSED      RETRY_WAIT ◀──────────┤ failed with attempts remaining, LeaseLost (at most 5 times)
 *                                      └ failed or lost for the last time ─▶ DEAD ─RunReplay─▶ a new run
 *                                        timed out for the last time ─▶ TIMED_OUT ─RunReplay─▶ a new run
 * waiting ─RunCancel─▶ CANCELLED
 * CANCELLING by RunCancel ─the lease ends─▶ CANCELLED, or SUCCEEDED if the attempt succeeded after all
 * CANCELLING by AttemptTimedOut: as from RUNNING, but LeaseLost counts as a failed attempt
 * ```
 *
 * Replay treats SCHEDULED, READY and RETRY_WAIT as one state, "waiting", because the log doesn't say when a run became
 * due. Replay ignores a decision if its run has left the expected state or lease. A run never leaves a final state.
 */
import { nameLengthMax } from '../../base/limits.js';
import type { StoredRecord } from '../../batch/record.js';
import { taskd } from '../../wire/generated/messages.js';
import { cachePayloads, freeArguments, rememberEnded } from './evict-run.js';
import {
  type LeasedFields,
  newLeasedFields,
  newReportFields,
  newSubmitFields,
  noBytes,
  type ReportFields,
  readLeased,
  readReport,
  readSubmit,
  type SubmitFields,
} from './hot-records.js';
import type { Job } from './job-table.js';
import { JobTurns } from './job-turns.js';
import { replayRulesFirst } from './replay-rules.js';
import { delayMsMax, lostDelayMs, lostMax, retryBytesMax, retryDelayMs } from './retry-policy.js';
import { Flag, Mark } from './run-table.js';
import { runPayload, type ShardState } from './shard-state.js';
import { submitProblem } from './submit-rules.js';

const { RunState, Outcome } = taskd;

export class RunMachine {
  readonly #state: ShardState;
  readonly #turns: JobTurns;
  readonly #submit: SubmitFields = newSubmitFields();
  readonly #leased: LeasedFields = newLeasedFields();
  /** The last RunReport that was read. */
  readonly report: ReportFields = newReportFields();

  constructor(state: ShardState) {
    this.#state = state;
    this.#turns = new JobTurns(state);
  }

  /** RunSubmit: always creates a run. If the run is invalid, it waits until the owner refuses it with RunRefused. */
  submitted(record: StoredRecord, appendMs: number): boolean {
    const { runs, queues, specs } = this.#state;
    const value = record.value ?? noBytes;
    const fields = this.#submit;
    const isRead = readSubmit(value, fields);
    const { processor, retry } = fields;
    // A run whose processor name is too long is refused, but stays in memory for some time. Don't store such a name.
    const isNamed = isRead && processor.end - processor.start <= nameLengthMax;
    const isArtifact = isRead && fields.artifact.end > fields.artifact.start && this.#state.hasArtifacts;
    const queue = isNamed
      ? queues.intern(fields.appId, value, processor.start, processor.end, isArtifact)
      : queues.internName(isRead ? fields.appId : 0, '');
    const spec =
      isRead && retry.end - retry.start <= retryBytesMax
        ? specs.intern(value, retry.start, retry.end, fields.timeoutMs)
        : specs.intern(noBytes, 0, 0, 0);
    const problem = isRead ? submitProblem(fields, specs.at(spec), appendMs) : 'the record is malformed';
    const row = this.#create(record.offset, queue, spec, Math.min(fields.priority, 9), appendMs);
    if (isArtifact || (isRead && fields.arguments.end > fields.arguments.start)) {
      const position = isArtifact ? 0 : this.#state.arguments.add(value, fields.arguments.start, fields.arguments.end);
      runs.arguments.set(row, position === 0 ? -record.offset - 1 : position);
    }
    this.#state.traces.add(record.offset, value, fields.traceparent);
    queues.at(queue).app.submittedTotal++;
    if (problem !== '') {
      runs.setFlag(row, Flag.INVALID);
      this.#state.bad.set(record.offset, problem);
    }
    if (problem !== '') runs.due.set(row, appendMs);
    else if (fields.runAtMs >= 0) this.#waitUntil(row, fields.runAtMs, appendMs);
    else this.#waitFor(row, RunState.SCHEDULED, Math.max(0, fields.delayMs), appendMs);
    return true;
  }

  /** RunScheduled: creates a run of the current version of `job`. */
  fired(job: Job, id: number, fireMs: number, appendMs: number): void {
    this.#state.queues.retain(job.queue);
    const row = this.#createOf(job, job.queue, id, appendMs);
    this.#turns.join(row, job);
    this.#startSoon(row, fireMs);
  }

  /**
   * JobRun: creates a run as if the job had fired. Arguments in the message replace the job's. A non-empty
   * `problem` is a reason to refuse the run, which then ends as REFUSED at once.
   */
  requested(job: Job, id: number, message: taskd.JobRun, problem: string, appendMs: number): void {
    const { runs, queues, hasArtifacts } = this.#state;
    const hasArguments = message.arguments != null;
    const isArtifact = hasArtifacts && (hasArguments ? message : job.put!).argumentsArtifact !== '';
    const row = this.#createOf(job, queues.internName(job.appId, job.put!.processor, isArtifact), id, appendMs);
    queues.at(job.queue).app.submittedTotal++;
    if (hasArguments) runs.arguments.set(row, -id - 1);
    runs.due.set(row, appendMs);
    if (problem !== '') {
      this.#end(row, RunState.REFUSED, id, appendMs);
      return;
    }
    this.#turns.join(row, job);
    this.#startSoon(row, appendMs);
  }

  /** RunReplay: creates a new run from a dead letter. The old run then can't be replayed again. */
  replayed(id: number, run: number, appendMs: number): boolean {
    const { runs, queues, specs, jobs, deadLetters } = this.#state;
    const dead = runs.find(run);
    if (dead === 0 || !runs.isDeadLetter(dead)) return false;
    const { app } = queues.at(runs.queue.get(dead));
    queues.retain(runs.queue.get(dead));
    specs.retain(runs.spec.get(dead));
    const row = this.#create(id, runs.queue.get(dead), runs.spec.get(dead), runs.priority.get(dead), appendMs);
    const position = runs.arguments.get(dead);
    runs.arguments.set(row, position === 0 ? 0 : -runs.argumentsAt(dead) - 1);
    runs.setFlag(row, Flag.IS_REPLAY);
    if (runs.job.get(dead) !== 0) {
      const job = jobs.at(runs.job.get(dead));
      this.#link(row, job);
      this.#turns.join(row, job);
    }
    app.replayedTotal++;
    this.#unlist(dead, Flag.REPLAYED);
    deadLetters.replayed();
    this.#startSoon(row, appendMs);
    return true;
  }

  refused(run: number, offset: number, appendMs: number): boolean {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 || !runs.isWaiting(row)) return false;
    this.#stopWaiting(row);
    this.#end(row, RunState.REFUSED, offset, appendMs);
    return true;
  }

  /** Reads a RunLeased. Returns undefined if it is malformed. The next call overwrites the result. */
  readLeased(value: Uint8Array): LeasedFields | undefined {
    return readLeased(value, this.#leased) ? this.#leased : undefined;
  }

  /** RunLeased: takes effect only if the run is waiting, and the record matches its attempt and lost-lease counts. */
  leased(value: Uint8Array, fields: LeasedFields, offset: number, appendMs: number): boolean {
    const { runs, workers, rules } = this.#state;
    const row = runs.find(fields.run);
    if (
      row === 0 ||
      !runs.isWaiting(row) ||
      runs.attempts.get(row) + 1 !== fields.attempt ||
      runs.lost.get(row) !== fields.lost ||
      runs.hasFlag(row, rules === replayRulesFirst ? Flag.INVALID | Flag.PARKED : Flag.INVALID)
    ) {
      return false;
    }
    this.#stopWaiting(row);
    const queued = this.#turns.take(row);
    if (queued !== 0) {
      this.#stopWaiting(queued);
      this.#setState(queued, RunState.SCHEDULED);
      this.#turns.request(queued);
    }
    const worker = workers.intern(value, fields.workerId.start, fields.workerId.end, fields.incarnation);
    if (runs.worker.get(row) !== 0) workers.release(runs.worker.get(row));
    runs.worker.set(row, worker);
    runs.lease.set(row, offset);
    runs.started.set(row, appendMs);
    if (fields.guarded) runs.setFlag(row, Flag.UNBEGUN);
    this.#state.leasesTotal++;
    this.#setState(row, RunState.RUNNING);
    workers.at(worker).unclaimed.push(runs, row);
    return true;
  }

  /** LeaseBegun: the worker may call the processor. From now on, the attempt counts as started. */
  begun(run: number, token: number): boolean {
    const { runs, observer } = this.#state;
    const row = this.#leasedRow(run, token);
    if (row === 0 || runs.state.get(row) !== RunState.RUNNING || !runs.hasFlag(row, Flag.UNBEGUN)) return false;
    runs.clearFlag(row, Flag.UNBEGUN);
    observer.begun(row);
    return true;
  }

  /** LeaseReturned: the attempt never started. */
  returned(run: number, token: number, offset: number, appendMs: number): boolean {
    const { runs } = this.#state;
    const row = this.#leasedRow(run, token);
    if (row === 0) return false;
    const isCancelled = runs.isCancelledByCaller(row);
    this.#endLease(row);
    runs.clearFlag(row, Flag.TIMED_OUT);
    runs.lease.set(row, -1);
    if (runs.job.get(row) !== 0) this.#turns.returned(row);
    if (isCancelled) this.#end(row, RunState.CANCELLED, offset, appendMs);
    else this.#startSoon(row, runs.due.get(row));
    return true;
  }

  lost(run: number, token: number, offset: number, appendMs: number): boolean {
    const row = this.#leasedRow(run, token);
    if (row === 0) return false;
    this.#lose(row, offset, appendMs);
    return true;
  }

  /**
   * AttemptTimedOut: the worker must stop the attempt. The lease stays valid until the worker reports the end of the
   * attempt, or until the lease is lost.
   */
  timedOut(run: number, token: number): boolean {
    const { runs, observer } = this.#state;
    const row = this.#leasedRow(run, token);
    if (row === 0 || runs.state.get(row) !== RunState.RUNNING) return false;
    runs.setFlag(row, Flag.TIMED_OUT);
    this.#setState(row, RunState.CANCELLING);
    observer.cancelling(row);
    return true;
  }

  /** RunReport: takes effect only if the report has the token of the run's last lease. */
  reported(record: StoredRecord, appendMs: number): boolean {
    const { runs } = this.#state;
    const fields = this.report;
    if (!readReport(record.value ?? noBytes, fields)) return false;
    const row = runs.find(fields.run);
    if (row === 0 || runs.lease.get(row) !== fields.token) return false;
    const isSuccess = fields.outcome === Outcome.OUTCOME_SUCCEEDED;
    if (runs.isWaiting(row)) {
      // The lease of this attempt has ended already, and the run waits for its next try. A late success still counts,
      // but a late failure doesn't.
      if (!isSuccess) return false;
      this.#stopWaiting(row);
      this.#succeed(row, record.offset, appendMs);
      return true;
    }
    if (!runs.isLeased(row)) return false;
    if (isSuccess) {
      cachePayloads(this.#state, row, record, fields);
      this.#endLease(row);
      this.#succeed(row, record.offset, appendMs);
    } else if (runs.isCancelledByCaller(row)) {
      this.#endLease(row);
      this.#end(row, RunState.CANCELLED, record.offset, appendMs);
    } else if (fields.outcome === Outcome.OUTCOME_ABANDONED) {
      runs.abandoned.set(row, runs.abandoned.get(row) + 1);
      this.#lose(row, record.offset, appendMs);
    } else {
      this.#endLease(row);
      if (fields.outcome === Outcome.OUTCOME_TIMED_OUT) runs.setFlag(row, Flag.TIMED_OUT);
      this.#fail(row, fields.nonRetryable, fields.retryAfterMs, record.offset, appendMs);
    }
    return true;
  }

  /** RunCancel. If the run is already being stopped because of its timeout, it now counts as cancelled instead. */
  cancelled(run: number, offset: number, appendMs: number): boolean {
    const { runs, observer } = this.#state;
    const row = runs.find(run);
    if (row === 0) return false;
    if (runs.isWaiting(row)) {
      this.#stopWaiting(row);
      this.#end(row, RunState.CANCELLED, offset, appendMs);
      return true;
    }
    if (runs.state.get(row) === RunState.RUNNING) {
      this.#setState(row, RunState.CANCELLING);
      observer.cancelling(row);
      return true;
    }
    if (runs.state.get(row) !== RunState.CANCELLING || !runs.hasFlag(row, Flag.TIMED_OUT)) return false;
    runs.clearFlag(row, Flag.TIMED_OUT);
    return true;
  }

  /** Cancels a run of a deleted job if the run is waiting. */
  cancelWaiting(id: number, offset: number, appendMs: number): void {
    const row = this.#state.runs.find(id);
    if (row !== 0 && this.#state.runs.isWaiting(row)) this.cancelled(id, offset, appendMs);
  }

  /** Makes a due run READY, or *parks* it: queues it behind another run of the same job. Only the owner calls this. */
  due(row: number): void {
    this.#state.runs.timer.set(row, 0);
    if (this.#turns.request(row)) this.#makeReady(row);
  }

  /** Call this on leaving `replayRulesFirst`. Under newer rules, a run in RETRY_WAIT no longer blocks its job. */
  rulesChanged(): void {
    const { runs, jobs } = this.#state;
    for (const job of jobs.all()) {
      const row = job.turn === -1 ? 0 : runs.find(job.turn);
      if (row !== 0 && runs.state.get(row) === RunState.RETRY_WAIT) this.#scheduleNext(this.#turns.yield(row));
    }
  }

  #create(id: number, queue: number, spec: number, priority: number, appendMs: number): number {
    const { runs } = this.#state;
    const row = runs.add(id);
    runs.created.set(row, appendMs);
    runs.queue.set(row, queue);
    runs.spec.set(row, spec);
    runs.priority.set(row, priority);
    runs.state.set(row, RunState.SCHEDULED);
    this.#state.queues.at(queue).app.counts[RunState.SCHEDULED]!++;
    return row;
  }

  /** Creates a run of the current version of `job`. The run takes over a reference to `queue`. */
  #createOf(job: Job, queue: number, id: number, appendMs: number): number {
    const { runs, specs } = this.#state;
    specs.retain(job.spec);
    const row = this.#create(id, queue, job.spec, Math.min(job.put!.priority, 9), appendMs);
    runs.arguments.set(row, -job.version - 1);
    this.#link(row, job);
    return row;
  }

  #link(row: number, job: Job): void {
    this.#state.runs.job.set(row, job.index);
    job.references++;
  }

  /** Makes a run READY that was parked behind another run of its job. `next` is the run's row, or 0 for no run. */
  #scheduleNext(next: number): void {
    if (next !== 0) this.#startSoon(next, this.#state.runs.due.get(next));
  }

  /** Makes the run READY unless it is parked. Never waits, even if a clock change has put `dueMs` in the future. */
  #startSoon(row: number, dueMs: number): void {
    const { runs } = this.#state;
    runs.due.set(row, dueMs);
    if (runs.hasFlag(row, Flag.PARKED)) this.#setState(row, RunState.SCHEDULED);
    else this.#makeReady(row);
  }

  /** Schedules the run for `dueMs` on the owner's wall clock. */
  #waitUntil(row: number, dueMs: number, appendMs: number): void {
    const { runs, wheel } = this.#state;
    runs.due.set(row, dueMs);
    if (dueMs <= appendMs) this.#makeReady(row);
    else runs.timer.set(row, wheel.add(dueMs, runPayload(row)));
  }

  /** Delays the run by `waitMs`, regardless of wall clock changes: see run-waits.ts. */
  #waitFor(row: number, state: taskd.RunState, waitMs: number, appendMs: number): void {
    const { runs, waits } = this.#state;
    runs.due.set(row, appendMs + waitMs);
    if (waitMs === 0) {
      this.#makeReady(row);
      return;
    }
    this.#setState(row, state);
    runs.waitsSince.set(row, appendMs);
    waits.begin(row, waitMs);
  }

  #makeReady(row: number): void {
    const { runs, queues } = this.#state;
    this.#setState(row, RunState.READY);
    queues.at(runs.queue.get(row)).push(runs, row);
  }

  #stopWaiting(row: number): void {
    const { runs, queues, wheel, waits, bad } = this.#state;
    if (runs.hasFlag(row, Flag.INVALID)) bad.delete(runs.id.get(row));
    const timer = runs.timer.get(row);
    if (timer !== 0) (runs.waitsSince.get(row) === 0 ? wheel : waits).cancel(timer);
    runs.timer.set(row, 0);
    runs.waitsSince.set(row, 0);
    if (runs.hasMark(row, Mark.OFF_QUEUE)) runs.clearMark(row, Mark.OFF_QUEUE);
    else if (runs.state.get(row) === RunState.READY) queues.at(runs.queue.get(row)).remove(runs, row);
  }

  #leasedRow(run: number, token: number): number {
    const { runs } = this.#state;
    const row = runs.find(run);
    return row !== 0 && runs.isLeased(row) && runs.lease.get(row) === token ? row : 0;
  }

  #endLease(row: number): void {
    const { runs, workers, observer } = this.#state;
    observer.leaseEnds(row);
    if (runs.holder.get(row) === 0) workers.at(runs.worker.get(row)).unclaimed.remove(runs, row);
    runs.holder.set(row, 0);
    runs.clearFlag(row, Flag.UNBEGUN);
  }

  #succeed(row: number, offset: number, appendMs: number): void {
    const { runs, queues } = this.#state;
    runs.attempts.set(row, runs.attempts.get(row) + 1);
    queues.at(runs.queue.get(row)).app.succeededTotal++;
    this.#end(row, RunState.SUCCEEDED, offset, appendMs);
  }

  #fail(row: number, isFinal: boolean, retryAfterMs: number, offset: number, appendMs: number): void {
    const { runs, queues, specs, rules } = this.#state;
    const spec = specs.at(runs.spec.get(row));
    const attempts = runs.attempts.get(row) + 1;
    const isTimedOut = runs.hasFlag(row, Flag.TIMED_OUT);
    runs.attempts.set(row, attempts);
    runs.clearFlag(row, Flag.TIMED_OUT);
    runs.cause.set(row, offset);
    queues.at(runs.queue.get(row)).app.failedAttemptsTotal++;
    if (isFinal || attempts >= spec.attemptsMax) {
      const isDead = isFinal || !isTimedOut || rules === replayRulesFirst;
      this.#end(row, isDead ? RunState.DEAD : RunState.TIMED_OUT, offset, appendMs);
      return;
    }
    const waitMs =
      retryAfterMs >= 0 ? Math.min(retryAfterMs, delayMsMax) : retryDelayMs(spec, runs.id.get(row), attempts);
    this.#waitForTry(row, waitMs, appendMs);
  }

  #waitForTry(row: number, waitMs: number, appendMs: number): void {
    const next = waitMs > 0 ? this.#turns.yield(row) : 0;
    this.#waitFor(row, RunState.RETRY_WAIT, waitMs, appendMs);
    this.#scheduleNext(next);
  }

  #lose(row: number, offset: number, appendMs: number): void {
    const { runs, specs } = this.#state;
    const isCancelled = runs.isCancelledByCaller(row);
    this.#endLease(row);
    if (isCancelled) {
      this.#end(row, RunState.CANCELLED, offset, appendMs);
      return;
    }
    if (runs.hasFlag(row, Flag.TIMED_OUT)) {
      this.#fail(row, false, -1, offset, appendMs);
      return;
    }
    const lost = runs.lost.get(row) + 1;
    runs.lost.set(row, lost);
    runs.cause.set(row, offset);
    this.#state.stats.lost(row);
    // A run with a single attempt must not start a second time.
    if (specs.at(runs.spec.get(row)).attemptsMax === 1 || lost > lostMax) {
      this.#end(row, RunState.DEAD, offset, appendMs);
    } else {
      this.#waitForTry(row, lostDelayMs(lost), appendMs);
    }
  }

  #end(row: number, state: taskd.RunState, cause: number, appendMs: number): void {
    const { runs, queues, deadLetters, observer } = this.#state;
    this.#setState(row, state);
    runs.cause.set(row, cause);
    runs.timer.set(row, appendMs);
    runs.clearFlag(row, Flag.TIMED_OUT);
    freeArguments(this.#state, row);
    const { app } = queues.at(runs.queue.get(row));
    this.#state.stats.ended(row);
    this.#scheduleNext(this.#turns.leave(row));
    observer.ended(row);
    if (state !== RunState.DEAD && state !== RunState.TIMED_OUT) {
      rememberEnded(this.#state, row);
      return;
    }
    app.dead.push(runs, row);
    const oldest = deadLetters.add(row);
    if (oldest !== 0) this.#unlist(oldest, Flag.DROPPED);
  }

  /** Removes a run from the dead letters. The parameter `why` is the flag to set on the run: REPLAYED or DROPPED. */
  #unlist(dead: number, why: number): void {
    const { runs, queues } = this.#state;
    const { app } = queues.at(runs.queue.get(dead));
    app.dead.remove(runs, dead);
    app.counts[runs.state.get(dead)]!--;
    runs.setFlag(dead, why);
    rememberEnded(this.#state, dead);
  }

  #setState(row: number, state: taskd.RunState): void {
    const { runs, queues } = this.#state;
    const { counts } = queues.at(runs.queue.get(row)).app;
    counts[runs.state.get(row)]!--;
    counts[state]!++;
    runs.state.set(row, state);
  }
}
