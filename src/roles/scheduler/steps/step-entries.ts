/** Reads the contents of a journal's entries, and the errors of past attempts, from the shard's log. */

import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { isTraceparent, traceparentLength } from '../../../base/traceparent.js';
import { formatRunId } from '../../../model/run-id.js';
import { ownCancel } from '../../../model/step-kinds.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import { noBytes, tryDecode } from '../core/formats/hot-records.js';
import type { FailedAttempt } from '../core/tables/ended/past-attempts.js';
import type { Entry, Signal } from '../core/tables/journals/journal.js';
import { withValueDetached } from '../queries/detached-trailers.js';
import { childOutcome, errorCopyIn, runOutcome } from '../queries/run-view.js';
import type { ShardDriver } from '../shard/shard-driver.js';

const { RecordType, RunState, StepKind } = taskd;

const errorClassLengthMax = 500;

type StepEntry = taskd.StepEntry.$Properties;

/** Size limit of the entries of a page. Together with the inbox and the attempts, a page fits into a frame's meta. */
const pageBytesMax = 400 * 1024;
/** The size of an entry is unknown until it is read. So read this many first, and estimate from them how many fit. */
export const firstReadEntries = 64;
/** Each further read makes a page at most this many times as long. */
const growthMax = 4;
/** A page should be ready after this part of its call's time. */
const readShare = 0.5;

/**
 * Returns the first of `entries` that fit into a page and into the call's time, and at least one. A caller repeats a read
 * that is late, so a slow log would otherwise get ever more reads, and finish none in time. Rejects with DATA_LOSS if an
 * entry is unreadable. The first `untyped` entries are marked as such.
 */
export async function readEntries(
  driver: ShardDriver,
  run: number,
  entries: readonly Entry[],
  call: Pick<ServerCall<unknown>, 'remainingMs' | 'isCancelled'>,
  untyped = 0,
): Promise<StepEntry[]> {
  const page: StepEntry[] = [];
  const leftMsMin = call.remainingMs() * (1 - readShare / growthMax);
  let bytes = 0;
  for (let count = firstReadEntries; page.length < entries.length;) {
    const next = entries.slice(page.length, page.length + count);
    const records = await driver.records.shared(next.map(({ at }) => at));
    for (const [i, entry] of next.entries()) {
      const record = records[i];
      if (record === undefined) throw unreadable(driver.shard, run, entry);
      const read = shownEntry(driver, entry, record);
      read.step = withValueDetached(read.step!, page.length < untyped);
      bytes += taskd.StepEntry.encode(read).len + 4;
      if (bytes > pageBytesMax && page.length > 0) return page;
      page.push(read);
    }
    count = Math.ceil(Math.min((pageBytesMax - bytes) / bytes, growthMax - 1) * page.length);
    if (count <= 0 || call.isCancelled || call.remainingMs() < leftMsMin) break;
  }
  return page;
}

/** Like `stepEntryOf`, but an open call also names its child in another shard. */
export function shownEntry(
  { shard, core }: Pick<ShardDriver, 'shard' | 'core'>,
  entry: Entry,
  record: StoredRecord,
): StepEntry {
  const read = stepEntryOf(shard, entry, record);
  const call = read.id ? core.calls.open.get(read.id) : undefined;
  if (call !== undefined && call.shard >= 0 && call.child >= 0) read.childRun = formatRunId(call.shard, call.child);
  return read;
}

/** A signal as an inbox lists it: without its value. */
export function inboxEntry({ name, about, appendMs }: Signal): StepEntry {
  return { appendMs, step: { kind: StepKind.STEP_KIND_SIGNAL, name, ...(about && { about }) } };
}

/** `record` is the record at `entry.at` in the log of `shard`. */
export function stepEntryOf(shard: number, entry: Entry, record: StoredRecord): StepEntry {
  const { at, closes, appendMs } = entry;
  const { type, value = noBytes } = record;
  const childEnd = (state: taskd.RunState): StepEntry => ({
    appendMs,
    step: { ...childOutcome(state, record), closes },
    childRun: formatRunId(shard, closes),
  });
  const due = { appendMs, step: { kind: StepKind.STEP_KIND_DUE, closes } };
  // See `Entry.at`.
  if (at === closes) return opensTimer(record) ? due : childEnd(RunState.CANCELLED);
  switch (type) {
    case RecordType.RUN_STEP: {
      const step = taskd.RunStep.decode(value).step as taskd.Step;
      if (step.kind === StepKind.STEP_KIND_CANCEL && closes >= 0) return { appendMs, step: { ...ownCancel, closes } };
      if (step.child != null) step.child.arguments = null;
      if (entry.place !== undefined) step.afterEntries = entry.place;
      const { widening } = entry;
      if (widening !== undefined) step.widening = { names: [...widening.names], untilMs: widening.untilMs ?? null };
      const hasChild = step.kind === StepKind.STEP_KIND_CALL && step.childShard == null;
      return { id: at, appendMs, step, childRun: hasChild ? formatRunId(shard, at) : '' };
    }
    case RecordType.CALL_ANSWERED: {
      const { outcome, childShard, child } = taskd.CallAnswered.decode(value);
      return { appendMs, step: { ...outcome, closes }, childRun: formatRunId(childShard, child) };
    }
    case RecordType.RUN_REPORT: {
      const isSuccess = taskd.RunReport.decode(value).outcome === taskd.Outcome.OUTCOME_SUCCEEDED;
      return childEnd(isSuccess ? RunState.SUCCEEDED : RunState.DEAD);
    }
    case RecordType.RUN_JOINED: {
      const { parts, isOverdue } = taskd.RunJoined.decode(value);
      return childEnd(isOverdue ? RunState.TIMED_OUT : parts?.failed ? RunState.DEAD : RunState.SUCCEEDED);
    }
    case RecordType.STEP_DUE:
      return due;
    case RecordType.RUN_SIGNAL: {
      const {
        name: signalName,
        about,
        value: sent,
        valueArtifact,
        traceparent,
        isBytes,
        isEncoded,
      } = taskd.RunSignal.decode(value);
      const facts = {
        signalName,
        ...(about && { about }),
        ...(entry.place !== undefined && { afterEntries: entry.place }),
        ...(isBytes && { isBytes }),
        ...(isEncoded && { isEncoded }),
        ...(entry.sentMs && { sentMs: entry.sentMs }),
        ...(entry.isAccepted && { isAccepted: true }),
      };
      const sender = isTraceparent(traceparent) && { traceparent: traceparent.slice(0, traceparentLength) };
      return {
        appendMs,
        step: { kind: StepKind.STEP_KIND_SIGNAL, closes, value: sent, valueArtifact, ...facts, ...sender },
      };
    }
    default:
      // Any other record has ended a child without success, as a RunRefused or a LeaseLost does.
      return childEnd(RunState.DEAD);
  }
}

function opensTimer({ type, value = noBytes }: StoredRecord): boolean {
  const kind = type === RecordType.RUN_STEP ? taskd.RunStep.decode(value).step?.kind : undefined;
  return kind === StepKind.STEP_KIND_WAIT || kind === StepKind.STEP_KIND_SLEEP;
}

function unreadable(shard: number, run: number, { at }: Entry): TaskdError {
  const problem = `a step of run ${formatRunId(shard, run)} can't be read from offset ${at} of shard ${shard}`;
  const remedy = 'check the log with "taskctl log" (see docs/reference/procedures/repair.md)';
  return new TaskdError(ErrorCode.DATA_LOSS, `${problem}: ${remedy}`);
}

/** An attempt's error is empty if its record is no longer in the log. */
export async function readAttempts(
  { records }: ShardDriver,
  attempts: readonly FailedAttempt[],
): Promise<taskd.PastAttempt.$Properties[]> {
  const causes = await records.all(attempts.map(({ cause }) => cause));
  return attempts.map((attempt, i) => pastAttemptOf(attempt, causes[i]));
}

/** `cause` is the record that ended the attempt. */
export function pastAttemptOf(failed: FailedAttempt, cause: StoredRecord | undefined): taskd.PastAttempt.$Properties {
  const { attempt, startedMs, endedMs, retryMs, isLost, throttles } = failed;
  const { error } = runOutcome({ state: RunState.RETRY_WAIT, attempt, lost: Number(isLost) }, cause);
  const errorClass = cause && errorClassIn(cause);
  const step = cause?.type === taskd.RecordType.RUN_REPORT && tryDecode(taskd.RunReport, cause.value!)?.failedStep;
  const extras = { ...(throttles && { throttles }), ...(errorClass && { errorClass }), ...(step && { step }) };
  return { attempt, startedMs, endedMs, retryMs: retryMs || null, isLost, error, ...extras };
}

/** A worker can write any text as the copy of its error. */
function errorClassIn(cause: StoredRecord): string {
  const copy = errorCopyIn(cause);
  try {
    const name: unknown = copy === '' ? '' : JSON.parse(copy).fields.errorClass;
    return typeof name === 'string' && name.length <= errorClassLengthMax ? name : '';
  } catch {
    return '';
  }
}
