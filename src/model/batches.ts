/** The settings of batch processors, which workers and the scheduler share. */
import { invalid } from '../base/errors.js';
import { checkInteger } from '../base/option-values.js';
import { checkOptions, type OptionNames } from '../base/options.js';
import type { Duration, InMs } from '../base/time-options.js';
import { checkedUses, usesIn } from './budgets.js';
import type { Costs } from './setting-catalogue.js';

/** How a worker collects the runs of a `BatchProcessor`. */
export interface BatchSettings {
  /** Maximum number of runs in one call: 1 to 1,000. A full batch starts as soon as a slot is free. */
  readonly size: number;
  /**
   * How long the first run of a batch waits at its worker for more runs: 0 to 600,000. A batch starts sooner if the
   * `startWithinMs` of one of its runs is about to end. The wait doesn't count toward a run's `timeoutMs`.
   */
  readonly waitMs: Duration;
  /**
   * What each call costs, by the name of the budget, such as `{ connections: 1 }`. A batch pays when it is full or its
   * wait is over. Until it is paid, it takes no slot, its runs have not started, and it can take more runs. A budget
   * with `per` is not allowed. If the payment is refused, the attempts of the batch's runs fail with the reason.
   */
  readonly uses?: Costs | undefined;
}

/** @internal */
export const batchSizeMax = 1_000;
/** @internal */
export const batchWaitMsMax = 600_000;

/** @internal */
export const stepsInBatch =
  "a batch processor can't use steps, because its runs share one call: put the steps into a flow that calls it";

const names: OptionNames<BatchSettings> = { size: true, waitMs: true, uses: true };

/** Returns a copy of the option `batch` of `owner`. Throws INVALID if it is wrong. @internal */
export function checkBatch(given: unknown, owner: string): InMs<BatchSettings> {
  const { size, waitMs, uses } = checkOptions(given as Partial<BatchSettings>, `${owner}: batch`, names);
  if (size === undefined || waitMs === undefined) {
    throw invalid(`${owner}: batch needs both size and waitMs, as in { size: 100, waitMs: 50 }`);
  }
  checkInteger(size, `${owner}: batch.size`, 1, batchSizeMax);
  checkInteger(waitMs, `${owner}: batch.waitMs`, 0, batchWaitMsMax);
  return { size, waitMs, ...(uses !== undefined && { uses: usesIn(checkedUses(uses)) }) };
}
