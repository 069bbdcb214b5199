/** The settings of batch processors, which workers and the scheduler share. */
import { invalid } from '../base/errors.js';
import { checkInteger } from '../base/option-values.js';
import { checkOptions, type OptionNames } from '../base/options.js';

/** How a worker collects the runs of a `BatchProcessor`. */
export interface BatchSettings {
  /** Maximum number of runs in one call: 1 to 1,000. A full batch starts as soon as a slot is free. */
  readonly size: number;
  /**
   * How long the first run of a batch waits at its worker for more runs: 0 to 600,000. A batch starts sooner if the
   * `startWithinMs` of one of its runs is about to end. The wait doesn't count toward a run's `timeoutMs`.
   */
  readonly waitMs: number;
}

/** @internal */
export const batchSizeMax = 1_000;
/** @internal */
export const batchWaitMsMax = 600_000;

/** @internal */
export const stepsInBatch =
  "a batch processor can't use steps, because its runs share one call: put the steps into a flow that calls it";

const names: OptionNames<BatchSettings> = { size: true, waitMs: true };

/** Returns a copy of the option `batch` of `owner`. Throws INVALID if it is wrong. @internal */
export function checkBatch(given: unknown, owner: string): BatchSettings {
  checkOptions(given, `${owner}: batch`, names);
  const { size, waitMs } = given as Partial<BatchSettings>;
  if (size === undefined || waitMs === undefined) {
    throw invalid(`${owner}: batch needs both size and waitMs, as in { size: 100, waitMs: 50 }`);
  }
  checkInteger(size, `${owner}: batch.size`, 1, batchSizeMax);
  checkInteger(waitMs, `${owner}: batch.waitMs`, 0, batchWaitMsMax);
  return { size, waitMs };
}
