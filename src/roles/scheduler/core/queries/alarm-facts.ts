import { workerNameIn } from '../../../../base/worker-name.js';
import type { Outcomes } from '../../../../model/processor-figures.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { isLastRunDead, repeatedFailureOf } from '../derived/repeated-failures.js';
import { heldBack } from '../owner/avoidance/worker-health.js';
import { eachDue } from '../owner/holds/holds.js';
import type { Owner } from '../owner/shared/owner.js';
import type { ReadyQueue } from '../tables/apps/ready-queue.js';
import type { RunList } from '../tables/runs/run-list.js';
import { Flag } from '../tables/runs/run-table.js';
import type { ShardState } from '../tables/shard-state.js';
import { hasWorker, isRetried, outcomesOf } from './processor-views.js';
import { isOrphan } from './schedule-problem.js';

/** A summary of one dead letter or one leased run. */
export interface RunFact {
  readonly run: number;
  readonly appId: number;
  /** The job's name, or empty. */
  readonly job: string;
  readonly processor: string;
  /** Offset of the record that ended the run's last attempt, or -1. */
  readonly causeAt: number;
  /** For a dead letter, when it failed. For a leased run, when it got its lease. */
  readonly sinceMs: number;
  /** Token of the run's last lease. */
  readonly token: number;
  /** Timeout of an attempt, or 0. */
  readonly timeoutMs: number;
  /** True if a leased run is still waiting for a free slot at its worker. */
  readonly isWaiting: boolean;
}

/** The submitted run of an app that was refused last. `processor` is empty if the shard has forgotten the run. */
export interface RefusalFact extends Pick<RunFact, 'run' | 'appId' | 'processor' | 'causeAt' | 'sinceMs'> {
  readonly isRefusal: true;
}

/** A run that has ended with an incomplete undoing. */
export interface IncompleteUndoFact
  extends Pick<RunFact, 'run' | 'appId' | 'job' | 'processor' | 'causeAt' | 'sinceMs'> {
  readonly isUndoIncomplete: true;
}

/**
 * A summary of one ready queue. `ready` and `oldestDueMs` also include the runs that have left the queue but haven't
 * started, such as leased runs that wait at a worker (see `Hold.eachDue`) and throttled ones. An app has one or
 * more ready queues for each processor in use. Paused queues are left out, and `oldestDueMs` is never before the last
 * resume.
 */
export interface QueueFact {
  readonly appId: number;
  readonly processor: string;
  readonly ready: number;
  readonly oldestDueMs: number;
  /** True if a worker that can take this queue's runs is connected. */
  readonly hasWorker: boolean;
  /** After a pause: the queue's length raises no alarm before this time. */
  readonly quietUntilMs?: number;
}

/** A worker that is held back for one processor. See worker-health.ts. */
export interface WorkerFact {
  readonly appId: number;
  readonly worker: string;
  readonly processor: string;
  readonly error: string;
  /** The run that has failed with `error`. */
  readonly errorRun: number;
  readonly sinceMs: number;
  /** For how long its failures have stood out, by the monotonic clock. */
  readonly lastedMs: number;
}

/** How a processor fares in one shard. */
export interface ProcessorFact extends Outcomes {
  readonly retryWait: number;
  /** The latest failure, with the offset and append time of its record. Undefined if this process has seen none. */
  readonly failure: { readonly run: number; readonly at: number; readonly appendMs: number } | undefined;
}

export interface PauseFact {
  readonly appId: number;
  /** Empty for the whole app. */
  readonly processor: string;
  /** Undefined if release 0.3.0 has dropped the time. */
  readonly sinceMs: number | undefined;
}

export interface FailedJobFact {
  readonly name: string;
  readonly isPaused: boolean;
  readonly isLastRunDead: boolean;
  readonly keepsFailing: boolean;
}

/** Read-only queries for findings and alarms: dead letters, running runs, workers, pauses and queues. */
export class AlarmFacts {
  readonly #state: ShardState;
  readonly #currentOwner: () => Owner;

  constructor(state: ShardState, owner: () => Owner) {
    this.#state = state;
    this.#currentOwner = owner;
  }

  get #owner(): Owner {
    return this.#currentOwner();
  }

  /** Returns the dead letters whose last attempt ended at or after log offset `from`, oldest first. */
  deadSince(from: number): RunFact[] {
    const { runs, queues } = this.#state;
    const found: RunFact[] = [];
    for (const { dead } of queues.apps.values()) {
      for (let row = dead.tail; row !== 0 && runs.cause.get(row) >= from; row = runs.previous.get(row)) {
        found.push(this.#fact(row, runs.endedMs.get(row)));
      }
    }
    return found.sort((a, b) => a.causeAt - b.causeAt);
  }

  /** Yields each app's last refusal, if that is at or after log offset `from`. */
  *refusedSince(from: number): IterableIterator<RefusalFact> {
    const { runs, queues } = this.#state;
    for (const { id: appId, refusals } of queues.apps.values()) {
      if (refusals === undefined || refusals.causeAt < from) continue;
      const { run, causeAt, appendMs: sinceMs } = refusals;
      const row = runs.find(run);
      yield { isRefusal: true, run, appId, processor: row === 0 ? '' : queues.of(row).processor, causeAt, sinceMs };
    }
  }

  /** Yields the runs with an incomplete undoing that have ended at or after log offset `from`, as far as they are kept. */
  *incompleteUndosSince(from: number): IterableIterator<IncompleteUndoFact> {
    for (const { id: appId, incompleteUndos } of this.#state.queues.apps.values()) {
      for (const { appendMs: sinceMs, ...run } of incompleteUndos?.since(from) ?? []) {
        yield { isUndoIncomplete: true, ...run, appId, sinceMs };
      }
    }
  }

  /** When a submitted run of the app was last refused, or 0. */
  refusedMs(appId: number): number {
    return this.#state.queues.apps.get(appId)?.refusals?.appendMs ?? 0;
  }

  /**
   * Returns the status of a run that was a dead letter:
   * - `dead`: it still is one.
   * - `replayed`: a RunReplay record has created a new run from it.
   * - `dropped`: it was discarded, or dropped to make room for newer dead letters, or is no longer in memory.
   */
  fateOf(run: number): 'dead' | 'replayed' | 'dropped' {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row !== 0 && runs.isDeadLetter(row)) return 'dead';
    return row !== 0 && runs.hasFlag(row, Flag.REPLAYED) ? 'replayed' : 'dropped';
  }

  /** Yields the id of the caller of each open call. The state may change between two values. */
  *callers(): Generator<number, undefined> {
    for (const { run } of this.#state.calls.open.values()) yield run;
  }

  /** Undefined if the run has ended. */
  unfinished(run: number): RunFact | undefined {
    const { runs } = this.#state;
    const row = runs.find(run);
    return row !== 0 && runs.isLive(row) ? this.#fact(row, runs.created.get(row)) : undefined;
  }

  isRetried(run: number): boolean {
    return isRetried(this.#state, run);
  }

  /** True if the run was a dead letter, and was discarded or dropped. */
  isPurged(run: number): boolean {
    const { runs } = this.#state;
    const row = runs.find(run);
    return row !== 0 && runs.hasFlag(row, Flag.DROPPED);
  }

  /** Returns the runs that got their lease before `wallMs` and still have it. */
  leasedBefore(wallMs: number): RunFact[] {
    const { runs, workers } = this.#state;
    const found: RunFact[] = [];
    const look = ({ head }: RunList): void => {
      for (let row = head; row !== 0; row = runs.next.get(row)) {
        if (runs.started.get(row) < wallMs) found.push(this.#fact(row, runs.started.get(row)));
      }
    };
    for (const { leases } of this.#owner.sessions.all()) look(leases);
    for (const { unclaimed } of workers.values()) look(unclaimed);
    look(this.#state.detached.all);
    return found;
  }

  /** True if the job follows the schedule of a task that no worker declares any more. */
  isJobOrphaned(appId: number, name: string): boolean {
    const job = this.#state.jobs.find(appId, name);
    return job?.isInForce === true && !job.paused && isOrphan(this.#state, this.#owner, job);
  }

  /** The job that has had all recent failures of a processor, if there is one. */
  soleFailedJob(appId: number, processor: string): FailedJobFact | undefined {
    const { runs, queues, jobs } = this.#state;
    const rows =
      queues.tallies
        .of(appId)
        .get(processor)
        ?.activity?.failedRuns.map((run) => runs.find(run)) ?? [];
    const [index = 0, ...others] = new Set(rows.map((row) => (row === 0 ? 0 : runs.job.get(row))));
    const job = index === 0 || others.length > 0 ? undefined : jobs.at(index);
    if (!job?.isInForce) return undefined;
    const keepsFailing = repeatedFailureOf(this.#state, job) !== undefined;
    return { name: job.name, isPaused: job.paused, isLastRunDead: isLastRunDead(this.#state, job), keepsFailing };
  }

  /** True while workers may still be looking for a new owner. */
  get mayReconnect(): boolean {
    return this.#owner.router.mayReconnect(this.#owner.monoMs);
  }

  /** Number of the app's runs that were cancelled so far. */
  cancelledIn(appId: number): number {
    return this.#state.queues.apps.get(appId)?.cancelledTotal ?? 0;
  }

  /** The time of the log's clock. Only the owner is sure to know it. */
  get logMs(): number {
    return this.#state.logClock.nowMs;
  }

  /** Yields the processors of which this process has seen a failure. */
  *failedProcessors(): IterableIterator<{ readonly appId: number; readonly name: string }> {
    for (const tally of this.#state.queues.tallies.measured) if (tally.activity!.failedRun >= 0) yield tally;
  }

  processor(appId: number, name: string, logMs: number): ProcessorFact | undefined {
    const tally = this.#state.queues.tallies.of(appId).get(name);
    if (tally === undefined) return undefined;
    const { failedRun: run = -1, failedAt: at = -1, failedMs: appendMs = 0 } = tally.activity ?? {};
    return {
      ...outcomesOf(this.#state, tally, logMs),
      retryWait: tally.counts[taskd.RunState.RETRY_WAIT]!,
      failure: run < 0 ? undefined : { run, at, appendMs },
    };
  }

  *pauses(): IterableIterator<PauseFact> {
    for (const { id: appId, pauses } of this.#state.queues.apps.values()) {
      for (const processor of pauses?.names ?? []) yield { appId, processor, sinceMs: pauses!.beganMs.get(processor) };
    }
  }

  /** The pauses that hold a connected worker back. That of a worker which has left costs nothing. */
  *pausedWorkers(): IterableIterator<{ readonly appId: number; readonly worker: string; readonly sinceMs: number }> {
    const seen = new Set<string>();
    for (const { info, isPaused, isCurrent } of this.#owner.sessions.attached()) {
      const { appId, workerId } = info;
      const paused = isPaused && isCurrent ? this.#state.queues.apps.get(appId)?.pauses?.workers : undefined;
      const worker = paused?.has(workerId) ? workerId : (workerNameIn(workerId) ?? '');
      const sinceMs = paused?.get(worker);
      if (sinceMs === undefined || seen.has(`${appId} ${worker}`)) continue;
      seen.add(`${appId} ${worker}`);
      yield { appId, worker, sinceMs };
    }
  }

  *heldBackWorkers(): IterableIterator<WorkerFact> {
    for (const session of this.#owner.sessions.attached()) {
      const { appId, workerId: worker } = session.info;
      for (const [processor, { error, errorRun, heldSinceMs, doubtedMs }] of heldBack(session)) {
        yield {
          appId,
          worker,
          processor,
          error,
          errorRun,
          sinceMs: heldSinceMs,
          lastedMs: this.#owner.monoMs - doubtedMs!,
        };
      }
    }
  }

  *queues(): IterableIterator<QueueFact> {
    const { runs, queues } = this.#state;
    const found = new Map<ReadyQueue, { ready: number; oldestDueMs: number }>();
    for (const { busy, suspectQueues, asideQueues } of queues.apps.values()) {
      if (busy.length + suspectQueues.size + asideQueues.size === 0) continue;
      for (const queue of [...busy, ...suspectQueues, ...asideQueues]) {
        found.set(queue, {
          ready: queue.size + queue.suspects.size + queue.aside.size,
          oldestDueMs: queue.earliestDueMs(runs),
        });
      }
    }
    const add = (oldest: number, count: number): void => {
      const queue = queues.of(oldest);
      const { ready = 0, oldestDueMs = Number.POSITIVE_INFINITY } = found.get(queue) ?? {};
      found.set(queue, { ready: ready + count, oldestDueMs: Math.min(oldestDueMs, runs.due.get(oldest)) });
    };
    eachDue(this.#state, this.#owner, undefined, add);
    for (const [queue, waiting] of found) {
      if (queue.isPaused) continue;
      const { pauses } = queue.app;
      yield {
        appId: queue.app.id,
        processor: queue.processor,
        ready: waiting.ready,
        oldestDueMs: queue.waitingSinceMs(waiting.oldestDueMs),
        ...(pauses && { quietUntilMs: pauses.quietUntilMs(queue.processor) }),
        hasWorker: hasWorker(this.#owner, queue),
      };
    }
  }

  #fact(row: number, sinceMs: number): RunFact {
    const { runs, queues, jobs, specs } = this.#state;
    const queue = queues.of(row);
    return {
      run: runs.id.get(row),
      appId: queue.app.id,
      job: jobs.nameAt(runs.job.get(row)),
      processor: queue.processor,
      causeAt: runs.cause.get(row),
      sinceMs,
      // A map or a broadcast can die without a lease.
      token: Math.max(0, runs.lease.get(row)),
      timeoutMs: specs.at(runs.spec.get(row)).timeoutMs,
      isWaiting: runs.isLeased(row) && this.#owner.starts.isWaiting(row),
    };
  }
}
