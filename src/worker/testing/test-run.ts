import type { Duration } from '../../base/time-options.js';
import type { RunState } from '../../model/answers/run-state.js';

/**
 * The run of a `runProcessor`, or one of its children, as the option `drive` gets it. After a replay, it stands for the new
 * run. The methods reject where those of a client do. `advance` and `replay` also reject once `drive` has returned.
 */
export interface TestRun {
  /** The run's id. */
  readonly id: string;
  /** Its present state. */
  readonly state: RunState;
  /**
   * Moves the virtual clock. At each moment at which something is due, it waits until no processor executes. So
   * `advance(0)` resolves when the run and its children wait or have ended. Calls that overlap take turns.
   */
  advance(duration: Duration): Promise<void>;
  /**
   * Like `runs.signal`. With `submit`, a run that has ended, or that ends without reading the signal, is followed by one
   * with these arguments. The outcome is still that of the first run. `submit` is not for children.
   */
  signal(
    name: string,
    value?: unknown,
    options?: {
      readonly about?: string | undefined;
      readonly idempotencyKey?: string | undefined;
      readonly submit?: { readonly arguments?: unknown } | undefined;
    },
  ): Promise<void>;
  /** Like `runs.cancel`. */
  cancel(options?: { readonly force?: boolean | undefined }): Promise<void>;
  /** Like `dead.replay`. */
  replay(options?: { readonly fromStep?: string | undefined; readonly arguments?: unknown }): Promise<void>;
  /** Like `dead.purge`. */
  purge(): Promise<void>;
  /** Returns the child of the call with this name. Throws NOT_FOUND if the run has not made that call. */
  child(call: string): TestRun;
  /**
   * Acts as if the worker's process were killed and started again. The attempts that are executing store nothing more, and
   * their runs are executed again if they have an attempt to spare. Their code can't be killed, so its signal is aborted.
   */
  killWorker(): void;
}
