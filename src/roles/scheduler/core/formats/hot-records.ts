/**
 * A fast Protobuf codec for the records that every run needs: RunSubmit, RunLeased and RunReport. The generated codec
 * would cost more per record than all the scheduler's other work on a run. The read functions fill a reusable object to
 * avoid allocations.
 */

import { digestTextLength } from '../../../../base/digest.js';
import { errorCopyLengthMax, nameLengthMax, runArgumentsBytesMax } from '../../../../base/limits.js';
import { traceparentLength } from '../../../../base/traceparent.js';
import { usesProblem } from '../../../../model/budget-rules.js';
import { defaultsBytesMax, leftArtifactsMax, stepNameLengthMax, stepsMax } from '../../../../model/steps.js';
import {
  clear,
  FieldReader,
  FieldWriter,
  fieldBytesMax,
  type Range,
  range,
  textBytesMax,
} from '../../../../net/wire/fields.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { keyHashLength } from './key-hash.js';
import { mismatchIn } from './mismatch.js';

/** Longer error texts in reports are cut to this length. */
export const errorLengthMax = 4_096;

export interface SubmitFields {
  appId: number;
  readonly processor: Range;
  readonly arguments: Range;
  /** -1: absent. */
  runAtMs: number;
  /** -1: absent. */
  delayMs: number;
  priority: number;
  /** A RetryPolicy, encoded. */
  readonly retry: Range;
  timeoutMs: number;
  readonly traceparent: Range;
  readonly artifact: Range;
  /** A RunPolicy, encoded. */
  readonly policy: Range;
  readonly idempotencyKey: Range;
  idempotencyMs: number;
  /** A Debounce, encoded. */
  readonly debounce: Range;
  followsTask: number;
  /** An OutboxRow, encoded. */
  readonly outboxRow: Range;
  /** -1: absent. */
  argumentsChecksum: number;
  /** `OutboxRow.waited_ms`. `readSubmit` leaves it 0. */
  waitedMs: number;
  /** -1: absent. */
  parent: number;
  part: number;
}

export interface LeasedFields {
  epoch: number;
  run: number;
  attempt: number;
  lost: number;
  readonly workerId: Range;
  incarnation: number;
  timeoutMs: number;
  guarded: boolean;
  readonly retry: Range;
}

export interface ReportFields {
  run: number;
  token: number;
  outcome: number;
  readonly result: Range;
  readonly error: Range;
  readonly artifact: Range;
  readonly traceparent: Range;
  nonRetryable: boolean;
  workerStops: boolean;
  /** -1: absent. */
  retryAfterMs: number;
  ranMs: number;
  knownEntries: number;
  isReady: boolean;
  unstarted: boolean;
  refusesArguments: boolean;
  redoSteps: number[] | undefined;
  redoIfFailed: number[] | undefined;
  throttle: string | undefined;
  awaitedStep: taskd.AwaitedStep | undefined;
  progress: taskd.RunProgress | undefined;
  signalsRead: taskd.SignalsRead | undefined;
  accepted: taskd.Accepted | undefined;
}

export const newSubmitFields = (): SubmitFields => ({
  appId: 0,
  processor: range(),
  arguments: range(),
  runAtMs: -1,
  delayMs: -1,
  priority: 0,
  retry: range(),
  timeoutMs: 0,
  traceparent: range(),
  artifact: range(),
  policy: range(),
  idempotencyKey: range(),
  idempotencyMs: 0,
  debounce: range(),
  followsTask: 0,
  outboxRow: range(),
  argumentsChecksum: -1,
  waitedMs: 0,
  parent: -1,
  part: 0,
});

export const newLeasedFields = (): LeasedFields => ({
  epoch: 0,
  run: 0,
  attempt: 0,
  lost: 0,
  workerId: range(),
  incarnation: 0,
  timeoutMs: 0,
  guarded: false,
  retry: range(),
});

export const newReportFields = (): ReportFields => ({
  run: 0,
  token: 0,
  outcome: 0,
  result: range(),
  error: range(),
  artifact: range(),
  traceparent: range(),
  nonRetryable: false,
  workerStops: false,
  retryAfterMs: -1,
  ranMs: 0,
  knownEntries: 0,
  isReady: false,
  unstarted: false,
  refusesArguments: false,
  redoSteps: undefined,
  redoIfFailed: undefined,
  throttle: undefined,
  awaitedStep: undefined,
  accepted: undefined,
  progress: undefined,
  signalsRead: undefined,
});

const reader = new FieldReader();

/** Decodes `bytes` and stores the fields in the given object. Returns false if the bytes are not a RunSubmit. */
export function readSubmit(bytes: Uint8Array, into: SubmitFields): boolean {
  into.appId = into.priority = into.timeoutMs = into.idempotencyMs = into.part = into.waitedMs = 0;
  into.runAtMs = into.delayMs = into.parent = into.argumentsChecksum = -1;
  into.followsTask = 0;
  clear(into.policy);
  clear(into.idempotencyKey);
  clear(into.debounce);
  clear(into.processor);
  clear(into.arguments);
  clear(into.retry);
  clear(into.traceparent);
  clear(into.outboxRow);
  clear(into.artifact);
  reader.begin(bytes, 0, bytes.length);
  while (reader.hasMore) {
    const tag = reader.number();
    if (tag === 0x08) into.appId = reader.number();
    else if (tag === 0x12) reader.range(into.processor);
    else if (tag === 0x1a) reader.range(into.arguments);
    else if (tag === 0x88) into.followsTask = reader.number();
    else if (tag === 0x20) into.runAtMs = reader.number();
    else if (tag === 0x28) into.delayMs = reader.number();
    else if (tag === 0x30) into.priority = reader.number();
    else if (tag === 0x3a) reader.range(into.retry);
    else if (tag === 0x40) into.timeoutMs = reader.number();
    else if (tag === 0x4a) reader.range(into.traceparent);
    else if (tag === 0x52) reader.range(into.artifact);
    else if (tag === 0x5a) reader.range(into.policy);
    else if (tag === 0x62) reader.range(into.idempotencyKey);
    else if (tag === 0x68) into.idempotencyMs = reader.number();
    else if (tag === 0xf2) reader.range(into.outboxRow);
    else if (tag === 0x70) into.parent = reader.number();
    else if (tag === 0x78) into.part = reader.number();
    else if (tag === 0xa2) reader.range(into.debounce);
    else if (tag === 0x910) into.argumentsChecksum = reader.number();
    else reader.skip(tag);
  }
  return reader.isWhole;
}

/** Decodes `bytes` and stores the fields in the given object. Returns false if the bytes are not a RunLeased. */
export function readLeased(bytes: Uint8Array, into: LeasedFields): boolean {
  into.epoch = into.run = into.attempt = into.lost = into.incarnation = into.timeoutMs = 0;
  into.guarded = false;
  clear(into.workerId);
  clear(into.retry);
  reader.begin(bytes, 0, bytes.length);
  while (reader.hasMore) {
    const tag = reader.number();
    if (tag === 0x08) into.epoch = reader.number();
    else if (tag === 0x10) into.run = reader.number();
    else if (tag === 0x18) into.attempt = reader.number();
    else if (tag === 0x20) into.lost = reader.number();
    else if (tag === 0x2a) reader.range(into.workerId);
    else if (tag === 0x30) into.incarnation = reader.number();
    else if (tag === 0x38) into.timeoutMs = reader.number();
    else if (tag === 0x40) into.guarded = reader.number() !== 0;
    else if (tag === 0x4a) reader.range(into.retry);
    else reader.skip(tag);
  }
  return reader.isWhole;
}

/** Decodes `bytes` and stores the fields in the given object. Returns false if the bytes are not a RunReport. */
export function readReport(bytes: Uint8Array, into: ReportFields): boolean {
  into.run = into.token = into.outcome = into.ranMs = into.knownEntries = 0;
  into.nonRetryable = into.workerStops = into.isReady = into.unstarted = into.refusesArguments = false;
  into.retryAfterMs = -1;
  into.redoSteps = into.redoIfFailed = into.throttle = into.awaitedStep = into.progress = into.accepted = undefined;
  into.signalsRead = undefined;
  clear(into.result);
  clear(into.error);
  clear(into.traceparent);
  clear(into.artifact);
  reader.begin(bytes, 0, bytes.length);
  while (reader.hasMore) {
    const tag = reader.number();
    if (tag === 0x08) into.run = reader.number();
    else if (tag === 0x10) into.token = reader.number();
    else if (tag === 0x18) into.outcome = reader.number();
    else if (tag === 0x22) reader.range(into.result);
    else if (tag === 0x2a) reader.range(into.error);
    else if (tag === 0x30) into.nonRetryable = reader.number() !== 0;
    else if (tag === 0x38) into.retryAfterMs = reader.number();
    else if (tag === 0x40) into.ranMs = reader.number();
    else if (tag === 0x4a) reader.range(into.artifact);
    else if (tag === 0x50) into.workerStops = reader.number() !== 0;
    else if (tag === 0x68) into.knownEntries = reader.number();
    else if (tag === 0x70) (into.redoSteps ??= []).push(reader.number());
    else if (tag === 0x80) into.isReady = reader.number() !== 0;
    else if (tag === 0x92) reader.range(into.traceparent);
    else if (tag === 0x98) (into.redoIfFailed ??= []).push(reader.number());
    else if (tag === 0x1e2) into.throttle = readText(bytes);
    else if (tag === 0x1e8) into.unstarted = reader.number() !== 0;
    else if (tag === 0x1f2) into.awaitedStep = tryDecode(taskd.AwaitedStep, readBytes(bytes));
    else if (tag === 0x1fa) into.progress = tryDecode(taskd.RunProgress, readBytes(bytes));
    else if (tag === 0x202) into.signalsRead = tryDecode(taskd.SignalsRead, readBytes(bytes));
    else if (tag === 0x7d0) into.refusesArguments = reader.number() !== 0;
    else if (tag === 0x872) into.accepted = tryDecode(taskd.Accepted, readBytes(bytes));
    else reader.skip(tag);
  }
  return reader.isWhole;
}

function readText(bytes: Uint8Array): string {
  return Buffer.from(readBytes(bytes)).toString();
}

function readBytes(bytes: Uint8Array): Uint8Array {
  const field = range();
  reader.range(field);
  return bytes.subarray(field.start, field.end);
}

/** The outcome that `HotWriter.workerReport` writes for a report. A record can't hold a negative number. */
export function writtenOutcome({ result, outcome }: taskd.IRunReport): number {
  return (result?.length ?? 0) > runArgumentsBytesMax ? taskd.Outcome.OUTCOME_FAILED : Math.max(0, outcome ?? 0);
}

/** Encodes RunLeased and RunReport records. */
export class HotWriter {
  readonly #fields = new FieldWriter();

  leased(
    epoch: number,
    run: number,
    attempt: number,
    lost: number,
    workerId: Uint8Array,
    incarnation: number,
    timeoutMs: number,
    guarded: boolean,
    retry?: Uint8Array,
  ): Uint8Array {
    const fields = this.#fields;
    fields.begin(9 * fieldBytesMax + workerId.length + (retry?.length ?? 0));
    fields.number(0x08, epoch);
    fields.number(0x10, run);
    fields.number(0x18, attempt);
    fields.number(0x20, lost);
    fields.bytes(0x2a, workerId);
    fields.number(0x30, incarnation);
    fields.number(0x38, timeoutMs);
    fields.number(0x40, guarded ? 1 : 0);
    if (retry !== undefined) fields.bytes(0x4a, retry);
    return fields.finish();
  }

  /** Encodes a RunReport. Pass -1 as `retryAfterMs` to omit that field. */
  report(
    run: number,
    token: number,
    outcome: number,
    result: Uint8Array,
    error: string,
    nonRetryable: boolean,
    retryAfterMs: number,
    ranMs: number,
    artifact = '',
    workerStops = false,
    knownEntries = 0,
    redoSteps?: readonly number[],
    isReady = false,
    errorCopy = '',
    traceparent = '',
  ): Uint8Array {
    const fields = this.#fields;
    const count = 14 + (redoSteps?.length ?? 0);
    const textBytes =
      textBytesMax(error) + textBytesMax(errorCopy) + textBytesMax(artifact) + textBytesMax(traceparent);
    fields.begin(count * fieldBytesMax + result.length + textBytes);
    fields.number(0x08, run);
    fields.number(0x10, token);
    fields.number(0x18, outcome);
    fields.bytes(0x22, result);
    fields.text(0x2a, error);
    fields.number(0x30, nonRetryable ? 1 : 0);
    if (retryAfterMs >= 0) fields.optional(0x38, retryAfterMs);
    fields.number(0x40, ranMs);
    fields.text(0x4a, artifact);
    fields.number(0x50, workerStops ? 1 : 0);
    fields.number(0x68, knownEntries);
    if (redoSteps !== undefined) for (const id of redoSteps) fields.optional(0x70, id);
    fields.number(0x80, isReady ? 1 : 0);
    fields.text(0x8a, errorCopy);
    fields.text(0x92, traceparent);
    return fields.finish();
  }

  /**
   * Encodes a worker's report as a RunReport. If the result is too large for the log, omits it and reports the attempt
   * as failed.
   */
  workerReport(report: taskd.IRunReport): Uint8Array {
    const result = report.result ?? noBytes;
    const isTooLarge = result.length > runArgumentsBytesMax;
    const value = this.report(
      report.run ?? 0,
      report.token ?? 0,
      writtenOutcome(report),
      isTooLarge ? noBytes : result,
      isTooLarge
        ? `the result has ${result.length} bytes; at most ${runArgumentsBytesMax} are allowed`
        : (report.error ?? '').slice(0, errorLengthMax),
      report.nonRetryable ?? false,
      report.retryAfterMs ?? -1,
      report.ranMs ?? 0,
      report.resultArtifact ? report.resultArtifact.slice(0, digestTextLength) : '',
      report.workerStops ?? false,
      report.knownEntries ?? 0,
      report.redoSteps?.length ? report.redoSteps.slice(0, stepsMax) : undefined,
      report.isReady ?? false,
      report.errorCopy && report.errorCopy.length <= errorCopyLengthMax ? report.errorCopy : '',
      report.traceparent ? report.traceparent.slice(0, traceparentLength) : '',
    );
    const { throttle, awaitedStep, progress, signalsRead, leftArtifacts, accepted, leftOff } = report;
    if (
      (throttle ?? awaitedStep ?? progress ?? signalsRead ?? accepted ?? leftOff) == null &&
      !leftArtifacts?.length &&
      !report.refusedStep &&
      !report.failedStep &&
      report.unstarted !== true &&
      report.refusesArguments !== true &&
      !report.redoIfFailed?.length
    )
      return value;
    const rare = {
      redoIfFailed: report.redoIfFailed?.slice(0, stepsMax) ?? null,
      throttle: throttle?.slice(0, nameLengthMax + keyHashLength) ?? null,
      awaitedStep: awaitedStep != null && isAwaitable(awaitedStep) ? awaitedStep : null,
      unstarted: report.unstarted || null,
      refusedStep: report.refusedStep?.slice(0, stepNameLengthMax) || null,
      failedStep: report.failedStep?.slice(0, stepNameLengthMax) || null,
      leftOff: leftOff == null ? null : limitedLeftOff(leftOff),
      refusesArguments: report.refusesArguments || null,
      progress: progress ?? null,
      accepted: accepted == null ? null : limitedAccepted(accepted),
      leftArtifacts:
        leftArtifacts?.slice(0, leftArtifactsMax).map((digest) => digest.slice(0, digestTextLength)) ?? null,
      signalsRead:
        signalsRead == null ? null : { ...signalsRead, lostWaits: signalsRead.lostWaits?.slice(0, stepsMax) ?? null },
    };
    return Buffer.concat([value, taskd.RunReport.encode(rare).finish()]);
  }
}

function limitedLeftOff(leftOff: taskd.LeftOff.$Properties): taskd.LeftOff.$Properties {
  const { underWay, refusedSignal: refused } = leftOff;
  const fits = refused != null && (refused.opening?.length ?? 0) <= runArgumentsBytesMax;
  const refusedSignal = fits ? { ...refused, error: refused.error?.slice(0, errorLengthMax) ?? null } : null;
  let bytes = 0;
  const widened = leftOff.widened?.filter(
    (each) => (bytes += taskd.WidenedWait.encode(each).len) <= runArgumentsBytesMax,
  );
  return {
    underWay: underWay?.slice(0, stepsMax) ?? null,
    ...mismatchIn(leftOff),
    refusedSignal,
    widened: widened ?? null,
  };
}

export const noBytes: Uint8Array = new Uint8Array(0);

/** Decodes any other record, with its generated codec. Returns undefined if the bytes are malformed. */
export function tryDecode<T>(codec: { decode(value: Uint8Array): T }, value: Uint8Array): T | undefined {
  try {
    return codec.decode(value);
  } catch {
    return undefined;
  }
}

function limitedAccepted({ waits, defaults, ...rest }: taskd.Accepted.$Properties): taskd.Accepted.$Properties {
  const fits = defaults != null && defaults.length <= defaultsBytesMax;
  return { ...rest, waits: waits?.slice(0, stepsMax) ?? null, defaults: fits ? defaults : null };
}

/** True if replay takes `RunReport.awaited_step`. */
export function isAwaitable({ name, uses }: taskd.AwaitedStep.$Properties): boolean {
  return Boolean(name) && name!.length <= stepNameLengthMax && Boolean(uses?.length) && usesProblem(uses!) === '';
}
