import { errorCopyLengthMax } from '../../../base/limits.js';
import { inEnglish, type OwnReason } from '../../../base/reason-sentences.js';
import { incompleteUndoError } from '../../../model/marks.js';
import { newNameProblem } from '../../../model/name-rules.js';
import { childCancelled } from '../../../model/steps.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { reasonMessage } from '../../../net/wire/reason-codec.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import { formatOneWarning } from '../../../timer/cron-plan.js';
import { expiredError, lostError, overdueError, unstoppedError } from '../core/derived/end-texts.js';
import { jobRunProblem } from '../core/derived/overlap.js';
import { newReportFields, noBytes, readReport, tryDecode } from '../core/formats/hot-records.js';
import { orphanError } from '../core/owner/runs/orphans.js';
import type { JobSnapshot, RunSnapshot } from '../core/queries/snapshots.js';
import { behindCallerError } from '../core/tables/relations/run-lines.js';
import { outputCount } from '../core/tables/relations/run-outputs.js';
import { argumentsOf, digestIn } from '../core/tables/runs/arguments-cache.js';

type RunView = taskd.RunView.$Properties;

/** Returns a run without the fields that must be read from the log: arguments, result and error. */
export function runView(shard: number, app: string, run: RunSnapshot): RunView {
  const wait = run.waitReason && shownWait(withShard(run.waitReason, shard));
  return {
    shard,
    app,
    run: run.run,
    job: run.job,
    processor: run.processor,
    state: run.state,
    attempt: run.attempt,
    attemptsMax: run.attemptsMax,
    lost: run.lost,
    stops: run.stops,
    dueMs: run.dueMs,
    createdMs: run.createdMs,
    startedMs: run.startedMs,
    endedMs: run.endedMs,
    workerId: run.workerId,
    priority: run.priority,
    waitsFor: wait?.text ?? '',
    waitReason: wait?.message ?? null,
    timeoutMs: run.timeoutMs,
    delaysMs: [...run.delaysMs],
    links: run.links,
    policy: run.policy ?? null,
    idempotencyKey: run.idempotencyKey ?? null,
    idempotencyMs: run.idempotencyMs ?? null,
    progress: run.progress ?? null,
    unreadSignals: run.unreadSignals || null,
    refusedSignals: run.refusedSignals || null,
    awaitedSignals: run.awaitedSignals ?? null,
    restarts: run.restarts || null,
    isUndoIncomplete: run.undoLeft !== undefined || null,
    hasMarks: run.hasMarks || null,
    mayUndo: run.mayUndo || null,
    servesUndoing: run.servesUndoing || null,
    isErased: run.isErased || null,
    outputCount: outputCount(run.outputLeases) || null,
  };
}

interface ShownWait {
  readonly reason: OwnReason;
  readonly text: string;
  readonly message: taskd.Reason.$Properties;
}

/** The runs of a list mostly wait for the same thing, and putting it into words costs more than the rest of a view. */
let lastWait: ShownWait | undefined;

function shownWait(reason: OwnReason): ShownWait {
  if (lastWait !== undefined && isSameReason(reason, lastWait.reason)) return lastWait;
  return (lastWait = { reason, text: inEnglish(reason), message: reasonMessage(reason) });
}

/** False for reasons that contain lists or other reasons. */
function isSameReason(a: OwnReason, b: OwnReason): boolean {
  for (const name in a) if (typeof a[name] === 'object' || a[name] !== b[name]) return false;
  for (const name in b) if (!(name in a)) return false;
  return true;
}

/** The core doesn't know its shard, so it names another run only by its offset. */
function withShard(reason: OwnReason, shard: number): OwnReason {
  if (reason['first'] !== undefined) return { ...reason, first: withShard(reason['first'] as OwnReason, shard) };
  return reason['run'] === undefined ? reason : { ...reason, shard: reason['shard'] ?? shard };
}

type ReadRecord = (offset: number) => Promise<StoredRecord | undefined>;

/** Returns a run as shown in lists: includes its error, but not its arguments or result. */
export async function listedRunView(shard: number, app: string, run: RunSnapshot, read: ReadRecord): Promise<RunView> {
  const view = runView(shard, app, run);
  if (run.causeAt < 0 || run.state === taskd.RunState.SUCCEEDED) return view;
  const { error, duplicateOf = null } = runOutcome(run, await read(run.causeAt));
  return { ...view, error, duplicateOf };
}

/**
 * Returns a run with all fields, including those that must be read from the log (see `RunDetails`). Each of those stays
 * empty if its record is no longer in the log.
 */
export async function wholeRunView(shard: number, app: string, run: RunSnapshot, read: ReadRecord): Promise<RunView> {
  const [origin, source, cause] = await Promise.all([
    run.isReplay ? read(run.run) : undefined,
    run.argumentsAt < 0 ? undefined : read(run.argumentsAt),
    run.causeAt < 0 ? undefined : read(run.causeAt),
  ]);
  // A spread of this many fields takes several times as long, and makes the encoder slow too.
  const view: RunView = Object.assign(runView(shard, app, run), runDetails(run, origin, source, cause));
  if (run.origins !== undefined) view.origins = run.origins;
  if (run.replayUndoes && run.undoLeft !== undefined) view.replayUndoes = true;
  if (run.lacksItems && source?.type === taskd.RecordType.RUN_SUBMIT)
    view.itemsDigest = taskd.RunSubmit.decode(source.value!).itemsDigest;
  return view;
}

/** Returns the status in the record at `RunSnapshot.statusAt`. A repair may have replaced that record. */
export function statusIn(record: StoredRecord | undefined): Uint8Array | undefined {
  const isStep = record?.type === taskd.RecordType.RUN_STEP;
  return isStep ? (tryDecode(taskd.RunStep, record.value!)?.step?.value ?? undefined) : undefined;
}

/** Returns an ended run without its arguments. `cause` is the record that ended it. */
export function endedRunView(shard: number, app: string, run: RunSnapshot, cause: StoredRecord): RunView {
  const view = runView(shard, app, run);
  const { result, resultArtifact, error, duplicateOf } = runOutcome(run, cause);
  if (duplicateOf !== undefined) view.duplicateOf = duplicateOf;
  view.result = result;
  view.error = error;
  if (resultArtifact) view.resultArtifact = resultArtifact;
  if (showsErrorCopy(run)) view.errorCopy = errorCopyIn(cause);
  return view;
}

/** See `RunView.error_copy`. */
export function showsErrorCopy({ state, isErased, causeAt }: RunSnapshot): boolean {
  return state === taskd.RunState.DEAD && !isErased && causeAt >= 0;
}

/** The fields of a run that must be read from the log. */
export interface RunDetails {
  arguments: Uint8Array;
  result: Uint8Array;
  argumentsArtifact?: string;
  resultArtifact?: string;
  error: string;
  replayOf: number | null;
  duplicateOf?: number;
  /** The last two are only for the history. */
  status?: Uint8Array | undefined;
  trailers?: taskd.RunTrailers.$Properties;
}

type RunEnd = Pick<RunSnapshot, 'state' | 'attempt'> &
  Partial<
    Pick<RunSnapshot, 'lost' | 'run' | 'links' | 'isReplay' | 'isReplaced' | 'isOverlapped' | 'isErased' | 'job'>
  > &
  Pick<RunSnapshot, 'isOverdue' | 'undoLeft' | 'policy'>;

const report = newReportFields();
const fromUtf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/**
 * Extracts a run's details from up to three log records:
 * - `origin`: the RunReplay, ParentReplay or CallTaken that created the run, if it is a replay.
 * - `source`: the record with the run's arguments.
 * - `cause`: the record that ended the last attempt.
 */
export function runDetails(
  run: RunEnd,
  origin: StoredRecord | undefined,
  source: StoredRecord | undefined,
  cause: StoredRecord | undefined,
): RunDetails {
  const details = runOutcome(run, cause);
  if (origin?.type === taskd.RecordType.CALL_TAKEN)
    details.replayOf = taskd.CallTaken.decode(origin.value!).earlier!.run!;
  else if (origin?.value !== undefined && origin.type !== taskd.RecordType.RUN_SUBMIT)
    details.replayOf = taskd.RunReplay.decode(origin.value).run;
  // A record with values is dropped after an erasure, and a repair replaces a lost one by a RunSubmit.
  else if (run.isReplay) details.replayOf = run.links?.originals?.at(-1) ?? null;
  if (source !== undefined) Object.assign(details, argumentsOf(source));
  return details;
}

/** Like `runDetails`, but fills in only the result and the error. */
export function runOutcome(run: RunEnd, cause: StoredRecord | undefined): RunDetails {
  const details = recordedOutcome(run, cause);
  if (run.isOverdue && run.state === taskd.RunState.TIMED_OUT && !run.isErased)
    details.error = overdueError(run.policy);
  if (run.undoLeft !== undefined) details.error = incompleteUndoError(run.undoLeft, details.error);
  return details;
}

function recordedOutcome(run: RunEnd, cause: StoredRecord | undefined): RunDetails {
  const details: RunDetails = { arguments: noBytes, result: noBytes, error: '', replayOf: null };
  if (cause === undefined || run.isErased) return details;
  const { type, value = noBytes } = cause;
  const isPrepared = type === taskd.RecordType.RUN_PREPARED && run.state === taskd.RunState.CANCELLED;
  const prepared = isPrepared ? taskd.RunPrepared.decode(value) : undefined;
  const isOfRival = prepared !== undefined && prepared.run !== run.run;
  const isOverlapped = run.isOverlapped || (Boolean(run.job) && (type === taskd.RecordType.RUN_SUBMIT || isOfRival));
  if (isOverlapped && run.state === taskd.RunState.CANCELLED && !isUnconfirmed(type))
    details.error = 'cancelled by a newer run with the same key';
  else if (isCancelledByItsCaller(run, type, value))
    details.error = 'cancelled because its caller has stopped waiting for it';
  else if (type === taskd.RecordType.RUN_REPORT && readReport(value, report)) {
    const { result, error } = report;
    if (report.outcome === taskd.Outcome.OUTCOME_RESTARTED)
      return { ...details, error: 'cancelled before its restart' };
    if (result.end > result.start) details.result = value.subarray(result.start, result.end);
    details.resultArtifact = digestIn(value, report.artifact);
    if (error.end > error.start) details.error = fromUtf8.decode(value.subarray(error.start, error.end));
  } else if (!isOfRival) details.error = errorWithoutReport(run, type, value);
  const first = isOfRival ? undefined : (prepared?.keyHolder ?? prepared?.heir);
  if (first != null) details.duplicateOf = first;
  if (run.isReplaced)
    details.error = `replaced by a newer run with its debounce key${details.error && `. The last attempt: ${details.error}`}`;
  return details;
}

/** True for the records that end a cancelled run although its work may not have stopped, or not have been undone. */
const isUnconfirmed = (type: number): boolean =>
  type === taskd.RecordType.LEASE_LOST || type === taskd.RecordType.RUN_CANCEL;

/** True for a child that was ended by a record about another run. That record's result or error is not the child's. */
function isCancelledByItsCaller({ state, run, links }: RunEnd, type: number, value: Uint8Array): boolean {
  if (state !== taskd.RunState.CANCELLED || links?.caller == null) return false;
  if (type === taskd.RecordType.APP_DELETE) return false;
  const codec = codecsAboutRuns.get(type);
  const about = codec && tryDecode(codec, value)?.run;
  return about === undefined || (about !== run && about !== links.parent);
}

/** The records with which a run's own cancel can end. */
const codecsAboutRuns = new Map<number, { decode(value: Uint8Array): { readonly run: number } }>([
  [taskd.RecordType.RUN_CANCEL, taskd.RunCancel],
  [taskd.RecordType.RUN_REPORT, taskd.RunReport],
  [taskd.RecordType.LEASE_LOST, taskd.LeaseLost],
  [taskd.RecordType.LEASE_RETURNED, taskd.LeaseReturned],
  [taskd.RecordType.RUN_JOINED, taskd.RunJoined],
  [taskd.RecordType.COMPENSATION_EXPIRED, taskd.CompensationExpired],
]);

function errorWithoutReport({ state, attempt, lost, undoLeft }: RunEnd, type: number, value: Uint8Array): string {
  switch (type) {
    case taskd.RecordType.JOB_RUN:
    case taskd.RecordType.RUN_SCHEDULED:
      if (state === taskd.RunState.REFUSED) return jobRunProblem(taskd.JobRun.decode(value), true);
      return 'cancelled by a newer run of its job';
    case taskd.RecordType.APP_DELETE:
      return 'cancelled because its app was deleted';
    case taskd.RecordType.RUN_JOINED: {
      const { parts, hasSummary, missing, isOverdue } = taskd.RunJoined.decode(value);
      const { failed, total } = parts!;
      if (missing > 0)
        return `${missing} of its ${total} items have not arrived, because its caller has stopped sending: repeat the call with the same idempotency key, or map the missing items anew`;
      if (state === taskd.RunState.CANCELLED) return 'cancelled with its parts';
      if (isOverdue) return overdueError();
      if (!failed) return '';
      if (!hasSummary) return `${failed} of its ${total} parts did not succeed`;
      return `${failed} of its ${total} parts did not succeed, so its summary did not run: replay it, with allowFailures if a part can't succeed`;
    }
    case taskd.RecordType.PART_ORPHANED:
      return `${orphanError(taskd.PartOrphaned.decode(value).worker)}, and no new worker has replaced it`;
    case taskd.RecordType.RUN_WOKEN:
      return taskd.RunWoken.decode(value).error;
    case taskd.RecordType.RUN_PREPARED: {
      const { error, heir } = taskd.RunPrepared.decode(value);
      if (error !== '' || state !== taskd.RunState.CANCELLED) return error || behindCallerError;
      if (heir == null) return "not executed, because another run has its task's idempotency key";
      return "not executed, because another run does its work, by its task's debounce or overlap";
    }
    case taskd.RecordType.RUN_REFUSED:
      return taskd.RunRefused.decode(value).message;
    case taskd.RecordType.RUN_EXPIRED:
      return expiredError(taskd.RunExpired.decode(value));
    case taskd.RecordType.LEASE_LOST:
      if (state === taskd.RunState.CANCELLED)
        return 'cancelled, but its worker did not confirm that the attempt stopped';
      // A lease that ends after its timeout does not count as lost.
      if (state === taskd.RunState.TIMED_OUT || lost === 0) return unstoppedError;
      return lostError(state === taskd.RunState.DEAD ? (lost ?? 0) : 0);
    case taskd.RecordType.RUN_OVERDUE:
      return overdueError();
    case taskd.RecordType.ATTEMPT_TIMED_OUT:
      return 'the attempt timed out';
    case taskd.RecordType.COMPENSATION_EXPIRED:
      return 'cancelled, but its processor did not finish compensating within an hour: fix the cause and replay it';
    case taskd.RecordType.RUN_CANCEL: {
      const { isSecond, force } = taskd.RunCancel.decode(value);
      if (force && undoLeft !== undefined) return 'cancelled with force';
      if (isSecond && force == null) return 'cancelled again before it had compensated: check its steps';
      return attempt === 0 ? 'cancelled before it started' : 'cancelled before its next attempt';
    }
    default:
      return '';
  }
}

/** The step that closes the call of a guest that was erased. */
export const erasedChild: taskd.Step.$Properties = {
  kind: taskd.StepKind.STEP_KIND_FAILURE,
  error: 'the child was erased',
  errorName: childCancelled,
};

/** Returns the step with which a child closes its call. `cause` is the record that ended the child in this `state`. */
export function childOutcome(state: taskd.RunState, cause: StoredRecord | undefined): taskd.Step.$Properties {
  const kind = taskd.StepKind.STEP_KIND_FAILURE;
  if (cause === undefined) return { kind, error: 'the child has ended, but its outcome was lost to damage on disk' };
  const { result, resultArtifact = '', error } = runOutcome({ state, attempt: 1 }, cause);
  if (state === taskd.RunState.CANCELLED) {
    const isDeleted = cause.type === taskd.RecordType.APP_DELETE;
    return { kind, error: isDeleted ? error : 'the child was cancelled', errorName: childCancelled };
  }
  if (state !== taskd.RunState.SUCCEEDED && isStopReport(cause))
    return { kind, error: 'the child was stopped, because its time was over' };
  // A success has an error only if a repair has replaced its lost report.
  if (state !== taskd.RunState.SUCCEEDED || error !== '') {
    return { kind, error: error || 'the child has failed', errorCopy: errorCopyIn(cause) };
  }
  return { kind: taskd.StepKind.STEP_KIND_RESULT, value: result, valueArtifact: resultArtifact };
}

/** True for a report that says only that its attempt has obeyed a stop. */
function isStopReport({ type, value = noBytes }: StoredRecord): boolean {
  if (type !== taskd.RecordType.RUN_REPORT || !readReport(value, report)) return false;
  const { OUTCOME_CANCELLED, OUTCOME_SUSPENDED, OUTCOME_RESTARTED } = taskd.Outcome;
  return [OUTCOME_CANCELLED, OUTCOME_SUSPENDED, OUTCOME_RESTARTED].includes(report.outcome);
}

/** Returns the JSON with the fields of the error that has ended an attempt, or ''. */
export function errorCopyIn({ type, value = noBytes }: StoredRecord): string {
  const errorCopy = (type === taskd.RecordType.RUN_REPORT && tryDecode(taskd.RunReport, value)?.errorCopy) || '';
  return errorCopy.length <= errorCopyLengthMax ? errorCopy : '';
}

/** Converts a job's snapshot to the `JobView` that clients get. Includes the arguments only if `withArguments`. */
export function jobView(
  shard: number,
  app: string,
  job: JobSnapshot,
  withArguments: boolean,
): taskd.JobView.$Properties {
  // Name each field: with a rest or spread, the view takes several times as long to build and to encode.
  return {
    shard,
    app,
    name: job.name,
    description: job.description,
    owner: job.owner,
    externalId: job.externalId,
    generation: job.generation,
    version: job.version,
    processor: job.processor,
    argumentsArtifact: job.argumentsArtifact,
    cron: job.cron,
    zone: job.zone,
    timeoutMs: job.timeoutMs,
    priority: job.priority,
    dialect: job.dialect,
    isDeclared: job.isDeclared,
    problem: inEnglish(job.problemReason),
    problemReason: job.problemReason ? reasonMessage(job.problemReason) : null,
    paused: job.paused,
    fires: job.fires,
    skipped: job.skipped,
    refusal: job.refusal,
    policy: job.policy,
    jobPolicy: job.jobPolicy,
    applied: job.applied,
    recentRuns: job.recentRuns,
    lastEndedMs: job.lastEndedMs,
    failing: job.failing,
    currentRun: job.currentRun,
    pausedBy: inEnglish(job.pauseReason),
    pauseReason: job.pauseReason ? reasonMessage(job.pauseReason) : null,
    waitsFor: inEnglish(job.waitReason),
    waitReason: job.waitReason ? reasonMessage(job.waitReason) : null,
    arguments: withArguments ? job.arguments : null,
    retry: { attemptsMax: job.attemptsMax, delaysMs: [...job.delaysMs], ...job.origins },
    nextFireMs: job.nextFireMs ?? null,
    refusedVersion: job.refusedVersion ?? null,
    warning: [jobWarning(job), inEnglish(job.mixedFires)].filter(Boolean).join('; '),
    skips: [...job.skips],
    skippedByReason: [...job.skippedByReason],
  };
}

/**
 * Returns a warning if an older release stored the job with a name or schedule that this release would reject or
 * interpret differently. Otherwise returns an empty string.
 */
function jobWarning({ name, cron, zone, dialect }: JobSnapshot): string {
  const warnings: string[] = [];
  const nameProblem = newNameProblem(name);
  if (nameProblem !== '') warnings.push(`the name ${nameProblem}. To delete this job, give its exact name`);
  if (dialect === taskd.CronDialect.CRON_DIALECT_FORMAT_1 && cron !== '') warnings.push(formatOneWarning(cron, zone));
  return warnings.filter((warning) => warning !== '').join('; ');
}
