import type { StopCause } from './run-error.js';

/** Describes an attempt to the listeners of a worker's events. */
export interface AttemptInfo {
  /** The run's id, `shard:offset`. */
  readonly id: string;
  readonly processor: string;
  /** The job's name; empty if the run belongs to no job. */
  readonly job: string;
  /** 1 for the first attempt. */
  readonly attempt: number;
  /** When the run was due, on the wall clock. */
  readonly dueMs: number;
  /** How long the processor ran. Always 0 in the `started` event. */
  readonly ranMs: number;
}

/** The events of a worker. Each `started` is followed by one of `completed`, `failed` or `stopped`. */
export interface WorkerEvents {
  started: [run: AttemptInfo];
  completed: [run: AttemptInfo, result: unknown];
  /**
   * `error` is what the processor threw. If the attempt timed out and the processor didn't stop, `error` is an
   * `AttemptStopped`.
   */
  failed: [run: AttemptInfo, error: Error];
  /** The attempt was cancelled, the worker lost its lease, or the worker is stopping. */
  stopped: [run: AttemptInfo, cause: StopCause];
  /**
   * A problem with the worker itself. The possible causes are: a scheduler is unreachable, a report or a heartbeat
   * can't be stored, the retry rule has failed, or a processor's `close` has failed. The worker keeps running.
   */
  error: [error: Error];
}
