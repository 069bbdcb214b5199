/** The steps of a run as users see them, and their limits. */
import type { RunStep } from './generated/answers/steps.js';

export type { RunStep } from './generated/answers/steps.js';

/** Maximum number of steps, waits, calls and failed tries of one run. */
export const stepsMax = 25_000;
/** Maximum total size of the values in a run's steps and signals. Artifacts don't count. */
export const stepBytesMax: number = 256 * 1024 * 1024;
/** Maximum number of waits and calls of a run that are open at the same time. */
export const openWaitsMax = 10_000;
/** Maximum length of a chain of calls, in which each child calls the next. */
export const callDepthMax = 100;
/** Maximum number of signals in a run's inbox. */
export const inboxSignalsMax = 10_000;
/** Maximum number of names in one wait for signals. */
export const waitNamesMax = 100;
/** See `RunReport.left_artifacts`. */
export const leftArtifactsMax = 1_000;
/** Maximum size of a run's status. */
export const statusBytesMax: number = 64 * 1024;
/** Maximum size of `RunStep.defaults`. Larger ones are an artifact. */
export const defaultsBytesMax: number = 16 * 1024;
/** How long a signal's idempotency key, and its reply, hold across restarts and next runs. */
export const signalKeyMs = 86_400_000;
/** How long a cancelled run may compensate, counted from when a worker first gets it for that. */
export const compensationMsMax = 3_600_000;
/** How many entries a run may have while it undoes its steps. Each undo has tries of its own. */
export const undoingStepsMax: number = 4 * stepsMax;
/** Signals reach a replay by this many earlier ids: that of the first run, and those of the latest replays. */
export const formerRunsMax = 32;
/** Maximum length of the name of a step or a signal. */
export const stepNameLengthMax = 256;
/** The name of the error with which a cancelled child closes its call. */
export const childCancelled = 'ChildCancelled';

/** An attempt that has failed or was lost. */
export interface PastAttempt {
  /** 1 for the first attempt. A lost attempt has the same number as the one that repeats it. */
  readonly attempt: number;
  /** When the attempt began, in milliseconds since 1970. */
  readonly startedMs: number;
  /** When its failure or loss was stored, in milliseconds since 1970. */
  readonly endedMs: number;
  /** When the next attempt was due. */
  readonly retryMs?: number;
  /** True if the worker disappeared before it reported an outcome. */
  readonly isLost: boolean;
  /** Why the attempt ended, such as the error that the processor threw. */
  readonly error: string;
  /** The error's field `errorClass`, if it has one. A Python worker puts the import path of the exception's class there. */
  readonly errorClass?: string;
  /** The step or call whose error has ended the attempt. A step without `retry` is not among the stored steps then. */
  readonly step?: string;
}

/** How often a run has waited because it threw `Throttled`. */
export interface PastThrottles {
  /** Number of throttles, in all attempts of the run. */
  readonly count: number;
  /** When the run was first throttled, in milliseconds since 1970. */
  readonly firstMs: number;
  /** When the run was last throttled, in milliseconds since 1970. */
  readonly lastMs: number;
  /** What it threw last. */
  readonly error: string;
}

/** What has happened in a run so far. */
export interface RunTimeline {
  /** In the order in which they were stored. */
  readonly steps: readonly RunStep[];
  /** The signals that no `waitFor` has taken yet, oldest first. */
  readonly inbox: readonly { readonly name: string; readonly about?: string; readonly sentMs: number }[];
  /** The latest attempts that have failed or were lost, oldest first. */
  readonly attempts: readonly PastAttempt[];
  /** Absent if the run was never throttled. */
  readonly throttles?: PastThrottles;
}

/** How long after a step's timeout its next try, a suspension and the run's end wait for the function of that try. */
export const lateTryMs = 10_000;
