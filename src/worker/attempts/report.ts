import { digestTextLength } from '../../base/digest.js';
import { errorLine } from '../../base/error-text.js';
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { describeThrown, errorsIn, isRetryError, meansThrow, retryErrorIn, throttledIn } from '../../base/thrown.js';
import { aheadMsMax, retryDelayMsMax } from '../../model/job-definition.js';
import { encodePayload, type PayloadFormat, resultsName, ways } from '../../model/payload.js';
import { type Classes, noClasses } from '../../model/values/classes.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import type { PayingStep } from '../steps/journal-link.js';
import { copyOfThrown, errorOf } from './error-copy.js';
import { errorTextMax, NonRetryable, type StopCause, type Throttle, type Throttled } from './run-error.js';

/** The report of an attempt. It is encoded only when it is sent to the scheduler or appended to the log. */
export type Report = taskd.RunReport.$Properties;

/** `RunReport.failed_step`, by the error that a processor has thrown. */
export const failedSteps: WeakMap<object, string> = new WeakMap();

/** The record with which a worker appends a report to the shard's log itself. */
export function reportRecord(report: Report): { readonly type: number; readonly value: Uint8Array } {
  return { type: taskd.RecordType.RUN_REPORT, value: taskd.RunReport.encode(report).finish() };
}

export const stoppedOutcome: Readonly<Record<StopCause, taskd.Outcome>> = {
  cancelled: taskd.Outcome.OUTCOME_CANCELLED,
  'timed-out': taskd.Outcome.OUTCOME_TIMED_OUT,
  'lease-lost': taskd.Outcome.OUTCOME_ABANDONED,
  'worker-stops': taskd.Outcome.OUTCOME_ABANDONED,
};

/** Returns the report of an attempt that ends because its worker stops in order. */
export function handBackReport(error: string): Report {
  return { outcome: taskd.Outcome.OUTCOME_ABANDONED, error, workerStops: true };
}

/** Returns the report of an attempt that passes its run on. */
export function droppedFieldReport(droppedField: taskd.DroppedField.$Properties): Report {
  const { field, signal } = droppedField;
  const where = `the field ${shown(field)}${signal ? ` of the signal ${shown(signal)}` : ''}`;
  const error = `the schema of this worker would drop ${where}, so the run goes to a worker that keeps it`;
  return { outcome: taskd.Outcome.OUTCOME_FAILED, error, nonRetryable: true, refusesArguments: true, droppedField };
}

/** Returns the report of an attempt whose processor only waits. See `JournalLink.suspend`. */
export function suspensionReport(knownEntries: number, isReady = false, awaited?: PayingStep): Report {
  const report: Report = { outcome: taskd.Outcome.OUTCOME_SUSPENDED, knownEntries, ...(isReady && { isReady }) };
  if (awaited !== undefined && !isReady) report.awaitedStep = { name: awaited.name, uses: [...awaited.uses] };
  return report;
}

/** How long a throttle lasts if the service has named no time in the future. */
const throttleMsDefault = 5_000;

/** Returns the report of a throttled attempt. A scheduler that knows no throttles takes it for `RetryAfter`. */
export function throttleReport(error: string, delayMs: number, budget = ''): Report {
  const retryAfterMs = delayMs > 0 ? Math.min(Math.ceil(delayMs), retryDelayMsMax) : throttleMsDefault;
  return { outcome: taskd.Outcome.OUTCOME_FAILED, error: error.slice(0, errorTextMax), retryAfterMs, throttle: budget };
}

/** Returns undefined unless the report makes its run wait for a throttle. */
export function throttleOf({ outcome, throttle, retryAfterMs }: Report): Throttle | undefined {
  if (throttle == null || outcome !== taskd.Outcome.OUTCOME_FAILED) return undefined;
  return { delayMs: retryAfterMs!, budget: throttle || undefined };
}

/**
 * A processor returns this if its attempt continues outside the worker. The run must have a timeout. The attempt's
 * outcome is reported later, through `DetachedReports`.
 */
export const detached: unique symbol = Symbol('detached');

/**
 * Returns the report of a successful attempt. Throws `NonRetryable` if the result can't be encoded or is too large,
 * because another attempt would have the same result.
 */
export function resultReport(value: unknown, format?: PayloadFormat): Report {
  if (meansThrow(value)) throw value;
  try {
    const result = encodePayload(value, resultsName, format, ways.result);
    // The zeros are placeholders, which `AttemptRunner.finish` overwrites. That is faster than adding the fields later.
    return { run: 0, token: 0, ranMs: 0, outcome: taskd.Outcome.OUTCOME_SUCCEEDED, result };
  } catch (error) {
    throw new NonRetryable((error as Error).message, { cause: error });
  }
}

/** An error that carries the finished report of a failed attempt. */
export class ReportedFailure extends Error {
  // Private, so that logs don't show it.
  readonly #report: Report;

  constructor(report: Report) {
    const text = report.error ?? '';
    super(errorLine(text));
    this.stack = text;
    this.#report = report;
  }

  get report(): Report {
    return this.#report;
  }

  /** The error that users see. */
  get original(): Error {
    return this;
  }
}

/** A thrown value whose report says more than the value itself does, or was made in another thread or process. */
export class JudgedFailure extends ReportedFailure {
  readonly #error: Error;

  constructor(report: Report, thrown: unknown) {
    super(report);
    this.#error = errorOf(thrown);
  }

  override get original(): Error {
    return this.#error;
  }
}

/** A throttle that has begun before its report. The report has only the time that is left of it. */
export class EarlyThrottle extends JudgedFailure {
  /** On the monotonic clock. */
  readonly untilMs: number;
  /** Set if a step was throttled. */
  knownEntries: number | undefined;
  readonly #clock: Pick<Clock, 'monotonicMs'>;

  constructor(report: Report, thrown: unknown, clock: Pick<Clock, 'monotonicMs'>) {
    super(report, originalOf(thrown));
    this.untilMs = clock.monotonicMs() + report.retryAfterMs!;
    this.#clock = clock;
  }

  override get report(): Report {
    const retryAfterMs = Math.max(1, Math.ceil(this.untilMs - this.#clock.monotonicMs()));
    return { ...super.report, retryAfterMs, ...(this.knownEntries && { knownEntries: this.knownEntries }) };
  }
}

/** The failure of an attempt whose processor couldn't be loaded. Another worker may have the file or its imports. */
export class LoadFailure extends JudgedFailure {
  constructor(error: Error) {
    super({ ...failureReport(error), unfit: true }, error);
  }
}

/** The errors from `refusalOfArguments`. They have no class of their own, because middleware and listeners see them. */
const refusals = new WeakSet<object>();

/** The error for arguments that the processor's schema refuses. Another worker may have another schema. */
export function refusalOfArguments(problem: string): Error {
  const error = new NonRetryable(problem);
  refusals.add(error);
  return error;
}

/** Returns the error that the processor threw, or a copy of it if the processor ran in another thread or process. */
export function originalOf(thrown: unknown): Error {
  const error = errorOf(thrown);
  return error instanceof ReportedFailure ? error.original : error;
}

/**
 * Returns the report of an attempt that threw. `stopCause`: why the attempt's signal was aborted, or undefined if it
 * wasn't. `classes` are those of its task.
 */
export function failureReport(thrown: unknown, stopCause?: StopCause, classes: Classes = noClasses): Report {
  try {
    const report = reportOf(thrown, stopCause, classes);
    const failedStep = failedSteps.get(thrown as object);
    return failedStep === undefined ? report : { ...report, failedStep };
  } catch {
    // The thrown value can't be read, for example because it is a revoked proxy.
    const outcome = stopCause === undefined ? taskd.Outcome.OUTCOME_FAILED : stoppedOutcome[stopCause];
    return { outcome, error: describeThrown(thrown, errorTextMax) };
  }
}

function reportOf(thrown: unknown, stopCause: StopCause | undefined, classes: Classes): Report {
  if (stopCause === undefined) return failedReport(thrown, classes);
  const { error = null, errorCopy = null, nonRetryable, retryAfterMs = null, throttle } = failedReport(thrown, classes);
  const outcome = stoppedOutcome[stopCause];
  // The service's answer holds for other runs, whatever becomes of this one.
  if (throttle != null) return { outcome, error, retryAfterMs, throttle };
  // A timeout is a failure, so the processor can still say whether and when to retry.
  return stopCause === 'timed-out'
    ? { outcome, error, errorCopy, nonRetryable: nonRetryable === true, retryAfterMs }
    : { outcome, error };
}

function failedReport(thrown: unknown, classes: Classes): Report {
  if (thrown instanceof ReportedFailure) return thrown.report;
  const error = describeThrown(thrown, errorTextMax);
  const errorCopy = copyOfThrown(thrown, classes, 'store');
  const outcome = taskd.Outcome.OUTCOME_FAILED;
  const throttled = throttledIn(thrown) as Throttled | undefined;
  if (throttled !== undefined) {
    const problem = throttledProblem(throttled);
    if (problem === '') return throttleReport(error, throttled.delayMs, throttled.budget);
    return { outcome, error: `${problem}\n${error}`.slice(0, errorTextMax) };
  }
  const nonRetryable = isRetryError(thrown, 'NonRetryable') || errorsIn(thrown).some(isInvalid);
  const retryAfter = nonRetryable ? undefined : retryErrorIn(thrown, 'RetryAfter');
  if (retryAfter !== undefined) {
    const { delayMs } = retryAfter as { delayMs?: unknown };
    if (Number.isNaN(delayMs)) return { outcome, error, errorCopy };
    if (typeof delayMs === 'number' && delayMs <= aheadMsMax) {
      return { outcome, error, errorCopy, retryAfterMs: Math.max(0, Math.round(delayMs)) };
    }
    const problem = `RetryAfter has the delay ${shown(delayMs)}: give the milliseconds to wait, up to 7 days`;
    return { outcome, error: `${problem}\n${error}`.slice(0, errorTextMax) };
  }
  return {
    outcome,
    error,
    errorCopy,
    nonRetryable,
    ...(refusals.has(thrown as object) && { refusesArguments: true }),
  };
}

const isInvalid = (error: unknown): boolean => isTaskdError(error, ErrorCode.INVALID);

function throttledProblem({ delayMs, budget }: Throttled): string {
  if (budget !== undefined && (typeof budget !== 'string' || budget === '')) {
    return `Throttled has the name ${shown(budget)}: give the name of a budget, or none`;
  }
  if (delayMs == null || (typeof delayMs === 'number' && !(delayMs > aheadMsMax))) return '';
  return `Throttled has the delay ${shown(delayMs)}: give the milliseconds to wait, up to 7 days`;
}

/** Estimated size of a report in a frame. Each character of the error may take three bytes in UTF-8. */
function reportBytes(report: Report): number {
  const { leftOff } = report;
  const texts = (report.error?.length ?? 0) + (report.errorCopy?.length ?? 0) + (report.traceparent?.length ?? 0);
  return (
    64 +
    (leftOff
      ? 4 * (leftOff.underWay?.length ?? 0) +
        3 * ((leftOff.step?.length ?? 0) + (leftOff.missing?.length ?? 0) + (leftOff.lackedClass?.length ?? 0))
      : 0) +
    (report.droppedField ? 3 * (report.droppedField.field!.length + (report.droppedField.signal?.length ?? 0)) : 0) +
    (leftOff?.widened?.reduce((bytes, each) => bytes + taskd.WidenedWait.encode(each).len + 4, 0) ?? 0) +
    (report.result?.length ?? 0) +
    (report.accepted?.defaults?.length ?? 0) +
    3 *
      (texts + (report.throttle?.length ?? 0) + (report.refusedStep?.length ?? 0) + (report.failedStep?.length ?? 0)) +
    10 *
      ((report.redoSteps?.length ?? 0) +
        (report.redoIfFailed?.length ?? 0) +
        (report.signalsRead?.lostWaits?.length ?? 0)) +
    (4 + digestTextLength) * (report.leftArtifacts?.length ?? 0)
  );
}

/** Maximum number of reports in one frame, or in one direct append to the log. */
export const reportsCountMax = 1_024;
/** Maximum size of the reports in one frame. */
const reportsBytesMax = 512 * 1_024;

/** Divides the reports of ended attempts into parts that each fit into a frame. */
export function inFrames(attempts: readonly { readonly report: Report | undefined }[]): Report[][] {
  let part: Report[] = [];
  const parts = [part];
  let bytes = 0;
  for (const { report } of attempts) {
    const length = reportBytes(report!);
    if (bytes + length > reportsBytesMax) {
      parts.push((part = []));
      bytes = 0;
    }
    part.push(report!);
    bytes += length;
  }
  return parts;
}
