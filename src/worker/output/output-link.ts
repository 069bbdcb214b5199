/**
 * The interface between `emit` and the place where a run's output is stored. Only plain data crosses it, so that it can
 * lead to another thread or process. See run-output.proto.
 */
import type { OutputValue } from '../../model/run-output.js';
import type { Refusal } from '../steps/journal-link.js';

export interface OutputAnswer {
  /** How many more bytes the run may emit. */
  readonly roomBytes: number;
  /** A value was not stored, and no later one will be. */
  readonly refusal?: Refusal;
}

export interface OutputLink {
  /** Queues a value, which is sent a moment later. */
  add(value: OutputValue): void;
  /** Resolves when all values that were added are on disk, or one is refused. Never rejects. */
  flush(): Promise<OutputAnswer>;
  /**
   * Instead of `add`, for a worker outside this process, which numbers its values itself: its lease has emitted `from`
   * values before these. The call may be repeated, also in another process. A refusal concerns only this call.
   */
  storeAt?(from: number, values: readonly OutputValue[]): Promise<OutputAnswer>;
}

/** What `emit` needs from the worker, thread, process or test in which it runs. `A` is the attempt. */
export interface OutputHost<A> {
  /** Called at most once by an attempt. */
  linkOf(attempt: A): OutputLink;
}
