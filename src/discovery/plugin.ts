/** The types for a file that `taskd --plugin` loads. */
import type { Candidate } from './picker.js';
import type { PickerDeps } from './pickers/picker-names.js';

/**
 * A worker, as passed to a strategy. `isDisabled` is true while it has no room for the run. `isSuspect` is always
 * false.
 */
export interface WorkerCandidate extends Candidate {
  /** The worker's option `tags`. Empty if it has none. */
  readonly tags: readonly string[];
  /** Number of attempts that are leased to the worker and haven't ended. */
  readonly leases: number;
}

/** A strategy that chooses the worker for a run. */
export interface WorkerPicker {
  /**
   * Chooses the worker for a run. Must return one of `workers` that isn't disabled. There is always at least one such
   * worker. If `pick` throws or returns anything else, the run waits. `pick` is called in the scheduler's event loop,
   * so it must be fast.
   */
  pick(key: string | undefined, workers: readonly WorkerCandidate[]): WorkerCandidate | undefined;
}

/** Creates the picker of a plugin's strategy. Pass it to `registerPicker` of the `PluginApi`. */
export type WorkerPickerFactory = (deps: Pick<PickerDeps, 'random' | 'clock'>) => WorkerPicker;

/** What a scheduler passes to a plugin when it loads it. */
export interface PluginApi {
  /** Adds the strategy `plugin:NAME`. A name has lower-case letters, digits and hyphens. */
  readonly registerPicker: (name: string, factory: WorkerPickerFactory) => void;
}

/** The default export of a plugin. It is called once, before the scheduler starts. */
export type Plugin = (api: PluginApi) => void | Promise<void>;
