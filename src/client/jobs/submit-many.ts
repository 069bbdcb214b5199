/**
 * Implements `runs.submitMany`. Runs are encoded and written in windows, which bounds the memory. The records of one
 * window are queued in order without waiting for the disk, so they share batches and syncs. Two windows are under way
 * at a time, so that the client encodes one while the broker stores the other.
 */
import { ErrorCode, invalid, isTaskdError, mayRepeat, Retry, TaskdError } from '../../base/errors.js';
import type { App } from '../../link/schedulers.js';
import type { Submitted } from '../../model/run.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { type Paging, pageSize } from '../../runtime/paging.js';
import type { Outcome } from './submit-outcomes.js';

/** Maximum number of runs in one call of `runs.submitMany`. */
export const manyRunsMax = 100_000;
const windowRunsMax = 1_000;
const windowBytesMax = 4 * 1024 * 1024;

type Window = (Outcome | Promise<Outcome | Outcome[]>)[];

/** A record that has its place in the order of the log. */
export interface Queued {
  readonly submitted: Promise<Submitted>;
}

/** Takes the records of one call, in order. */
export interface RunQueue {
  /** The shard for a record that can be sent at once, as part of a series. Undefined if it must go through `add`. */
  targetOf(record: taskd.RunSubmit.$Properties): App | undefined;
  /** Queues records for one shard at once. Much cheaper than `add`, because they share a promise. Never rejects. */
  addSeries(target: App, records: taskd.RunSubmit.$Properties[]): Promise<Outcome[]>;
  /**
   * Resolves as soon as the record has its place in the log's order. It first does all that `runs.submit` would await
   * before it sends the record, so that a later record can't overtake this one.
   */
  add(record: taskd.RunSubmit.$Properties): Promise<Queued>;
  /** Resolves once the queued records have had the chance to leave this process. */
  letSend(): Promise<void>;
  /** Call this when no more records follow. Later calls with the same keys wait for it. */
  end(): void;
}

export function checkManyRuns(count: number): void {
  if (count > manyRunsMax)
    throw invalid(`${count} runs are too many for one call: submit at most ${manyRunsMax} at a time`);
}

export async function submitMany<R>(
  runs: readonly R[],
  recordOf: (run: R) => taskd.RunSubmit.$Properties,
  queue: RunQueue,
  paging: Paging,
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
  const noted = (settled: Outcome[]): Outcome[] =>
    settled.map((each) => (each.status === 'rejected' ? rejected(each.reason) : each));
  let next = 0;
  let earlier: Window = [];
  do {
    const window: Window = [];
    let series: taskd.RunSubmit.$Properties[] = [];
    let seriesTarget: App | undefined;
    const endSeries = (): void => {
      if (series.length === 0) return;
      window.push(queue.addSeries(seriesTarget!, series).then(noted));
      series = [];
    };
    const end = Math.min(runs.length, next + pageSize(paging, windowRunsMax));
    for (let bytes = 0; next < end && bytes < windowBytesMax && !isStopped();) {
      try {
        const record = recordOf(runs[next++]!);
        bytes += record.arguments?.length ?? 0;
        const target = queue.targetOf(record);
        if (target !== seriesTarget) endSeries();
        seriesTarget = target;
        if (target !== undefined) series.push(record);
        else window.push((await queue.add(record)).submitted.then(fulfilled, rejected));
      } catch (error) {
        endSeries();
        window.push(rejected(error));
      }
    }
    endSeries();
    if (next < runs.length) await queue.letSend();
    for (const settled of await Promise.all(earlier)) {
      if (Array.isArray(settled)) outcomes.push(...settled);
      else outcomes.push(settled);
    }
    earlier = window;
  } while (earlier.length > 0);
  queue.end();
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
