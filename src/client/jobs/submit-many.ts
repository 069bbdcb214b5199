/**
 * Implements `runs.submitMany`. Runs are encoded and written in windows, which bounds the memory. The records of one
 * window are queued in order without waiting for the disk, so they share batches and syncs.
 */
import { ErrorCode, isTaskdError, mayRepeat, Retry, TaskdError } from '../../base/errors.js';
import type { Submitted } from '../../model/run.js';
import type { taskd } from '../../net/wire/generated/messages.js';

/** Maximum number of runs in one call of `runs.submitMany`. */
export const manyRunsMax = 100_000;
const windowRunsMax = 2_000;
const windowBytesMax = 8 * 1024 * 1024;

type Outcome = PromiseSettledResult<Submitted>;

/** A record that has its place in the order of the log. */
export interface Queued {
  readonly submitted: Promise<Submitted>;
}

export async function submitMany<R>(
  runs: readonly R[],
  recordOf: (run: R) => taskd.RunSubmit.$Properties,
  queue: (record: taskd.RunSubmit.$Properties) => Promise<Queued>,
  signal?: AbortSignal,
): Promise<Outcome[]> {
  const outcomes: Outcome[] = [];
  /** The first failure that isn't the fault of its run. Each further window would wait for the same timeout. */
  let outage: TaskdError | undefined;
  const rejected = (reason: unknown): Outcome => {
    if (mayRepeat(reason) || isTaskdError(reason, ErrorCode.OUTCOME_UNKNOWN)) outage ??= reason;
    return { status: 'rejected', reason };
  };
  const isStopped = (): boolean => outage !== undefined || signal?.aborted === true;
  while (outcomes.length < runs.length && !isStopped()) {
    const window: (Outcome | Promise<Outcome>)[] = [];
    let bytes = 0;
    for (const run of runs.slice(outcomes.length, outcomes.length + windowRunsMax)) {
      try {
        const record = recordOf(run);
        bytes += record.arguments?.length ?? 0;
        window.push((await queue(record)).submitted.then(fulfilled, rejected));
      } catch (error) {
        window.push(rejected(error));
      }
      if (bytes >= windowBytesMax || isStopped()) break;
    }
    outcomes.push(...(await Promise.all(window)));
  }
  if (outcomes.length === runs.length) return outcomes;
  const why = outage === undefined ? 'the call was aborted' : `an earlier one failed (${outage.message})`;
  const message = `the run was not sent, because ${why}: submit it again`;
  const reason = new TaskdError(ErrorCode.NOT_SENT, message, { retry: Retry.SAME, cause: outage ?? signal?.reason });
  while (outcomes.length < runs.length) outcomes.push({ status: 'rejected', reason });
  return outcomes;
}

function fulfilled(value: Submitted): Outcome {
  return { status: 'fulfilled', value };
}
