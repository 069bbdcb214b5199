import type { OwnReason } from '../../../../base/reason-sentences.js';
import type { OutputLease } from '../../../../model/output-ledger.js';
import type { OutputOutline } from '../../../../model/output-outline.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';

/** A read-only copy of a run's state, used to answer queries. */
export interface RunSnapshot {
  readonly run: number;
  readonly appId: number;
  /** The job's name, or empty. */
  readonly job: string;
  readonly processor: string;
  readonly state: taskd.RunState;
  /** Number of the current or last attempt. The first attempt is 1. Before that attempt, the value is 0. */
  readonly attempt: number;
  readonly attemptsMax: number;
  /** Empty if the run has the default delays. */
  readonly delaysMs: readonly number[];
  readonly timeoutMs: number;
  /** Number of leases that the run has lost. */
  readonly lost: number;
  /** Number of attempts that a stopping worker has handed back. */
  readonly stops: number;
  readonly dueMs: number;
  readonly createdMs: number;
  /** When the last lease was granted, or 0 if there was none. */
  readonly startedMs: number;
  /** 0 until the run has ended. */
  readonly endedMs: number;
  readonly workerId: string;
  /** Token of its current lease, or -1. */
  readonly token: number;
  readonly priority: number;
  /**
   * True if the run was created by replaying a dead letter. This run's id is then the offset of the RunReplay record,
   * and that record contains the dead letter's run id.
   */
  readonly isReplay: boolean;
  /** A debounced successor has cancelled the run. */
  readonly isReplaced: boolean;
  /** A submission with `overlap` has cancelled the run. */
  readonly isOverlapped?: boolean;
  /** Its deadline to finish has stopped the run. */
  readonly isOverdue?: boolean;
  /** See `StopFacts.left`. */
  readonly undoLeft?: string | undefined;
  /** As in `RunView`. */
  readonly replayUndoes?: boolean | undefined;
  readonly origins?: taskd.TaskOrigins.$Properties | undefined;
  readonly hasMarks?: boolean;
  readonly mayUndo?: boolean;
  readonly servesUndoing?: boolean;
  /** The run shows no values, and the log may no longer have the record at `causeAt`. */
  readonly isErased: boolean;
  /** Offset of the record that contains the arguments, or -1 if the run is erased. `argumentsOf` extracts them. */
  readonly argumentsAt: number;
  /**
   * Offset of the record that ended the run or its last attempt (RunReport, LeaseLost, RunRefused …), or -1. The run's
   * result or error is read from that record.
   */
  readonly causeAt: number;
  readonly waitReason: OwnReason | undefined;
  readonly links: taskd.RunLinks.$Properties | null;
  /** The next four fields are as in `RunView`. */
  readonly policy?: taskd.RunPolicy.$Properties | undefined;
  readonly idempotencyKey?: string | undefined;
  readonly idempotencyMs?: number | undefined;
  readonly progress?: number | undefined;
  /** Offset of the RunStep with the run's status. */
  readonly statusAt?: number | undefined;
  /** The next two fields are as in `RunView`. */
  readonly unreadSignals?: number | undefined;
  readonly refusedSignals?: number | undefined;
  /** Only in a search with `RunFilter.with_phases`. */
  readonly phase?: taskd.RunPhase.$Properties | undefined;
  /** Only in a search for them. */
  readonly awaitedSignals?: taskd.AwaitedSignal.$Properties[];
  readonly restarts?: number | undefined;
  /** True for a map that waits for items to be submitted. */
  readonly lacksItems: boolean;
  /** The leases that have added output, oldest first. Absent if there is none. */
  readonly outputLeases?: readonly OutputLease[] | undefined;
  readonly outputOutline?: OutputOutline | undefined;
}

/** The fields of `JobView` that `jobView` adds or converts. */
type Converted = 'shard' | 'app' | 'retry' | 'warning' | 'problem' | 'waitsFor' | 'pausedBy' | keyof JobFacts;

/** The other fields of `JobView` are described in scheduler.proto. */
export type JobSnapshot = JobFacts & Readonly<Omit<taskd.JobView, Converted>>;

interface JobFacts {
  readonly appId: number;
  /** Why this process can't fire the job, or why the job makes no progress. */
  readonly problemReason: OwnReason | undefined;
  readonly pauseReason: OwnReason | undefined;
  /** See mixed-fires.ts. */
  readonly mixedFires: OwnReason | undefined;
  /** For a job that runs after other jobs (`after`): what its next fire waits for. */
  readonly waitReason: OwnReason | undefined;
  readonly attemptsMax: number;
  readonly delaysMs: readonly number[];
  /** Where the settings in this snapshot come from. A client that changes the job writes that back. */
  readonly origins: taskd.RetryPolicy.$Properties;
  /** See `JobView.applied`. */
  readonly applied: taskd.AppliedSettings.$Properties | null;
  readonly nextFireMs: number | undefined;
  readonly refusedVersion: number | undefined;
  readonly policy: taskd.RunPolicy.$Properties | null;
  readonly jobPolicy: taskd.JobPolicy.$Properties | null;
  readonly currentRun: taskd.RecentRun.$Properties | null;
  readonly skips: readonly taskd.Skip.$Properties[];
  readonly skippedByReason: readonly number[];
}

export interface RunFilter {
  readonly appId: number;
  /** Selects only runs in one of these states. If empty, the state doesn't matter. */
  readonly states: readonly taskd.RunState[];
  /** Selects only runs of the job with this name. If empty, runs of any job and runs without a job are selected. */
  readonly job: string;
  /** Selects only the dead letters of this failure group. The page ends before a dead letter that has no group yet. */
  readonly failure?: number | undefined;
  /** Selects only runs whose id is below this value. Undefined: start with the newest run. */
  readonly before: number | undefined;
  readonly max: number;
}

export interface RunPage {
  readonly runs: RunSnapshot[];
  /**
   * The value of `RunFilter.before` for the next page, or undefined if this is the last page. A page can be empty
   * without being the last one.
   */
  readonly nextBefore: number | undefined;
}

export interface WorkerSnapshot {
  readonly workerId: string;
  readonly incarnation: number;
  readonly sessionId: number;
  readonly capacity: number;
  readonly leases: number;
  readonly slots: number;
  /** Number of leases that the worker has started. */
  readonly busy: number;
  readonly processors: readonly string[];
  /** Absent if the worker has no batch processor. */
  readonly batches?: taskd.WorkerView['batches'];
  readonly anyProcessor: boolean;
  /** See lacks.ts. */
  readonly lacks: readonly string[];
  readonly tags: readonly string[];
  readonly zone: string;
  readonly heldBack: taskd.HeldBack.$Properties[];
}

export interface AppSnapshot
  extends Omit<
    taskd.AppStatsResponse,
    | 'workers'
    | 'pausedWorkers'
    | 'applied'
    | 'extraShards'
    | 'throttledTotal'
    | 'throttles'
    | 'refusedTotal'
    | 'undoIncompleteTotal'
  > {
  /** Absent if it is 0. */
  readonly refusedTotal?: number;
  /** Absent if it is 0. */
  readonly undoIncompleteTotal?: number;
  /** Absent if it is 0. */
  readonly throttledTotal?: number;
  /** Absent if nothing is throttled. */
  readonly throttles?: taskd.ThrottleView.$Properties[];
  /** Due time of the oldest run waiting for a worker. Undefined if there is none. */
  readonly earliestDueMs: number | undefined;
  /** Null if nothing is paused. */
  readonly paused: taskd.Paused.$Properties | null;
  readonly workers: readonly WorkerSnapshot[];
}
