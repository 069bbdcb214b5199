/** Describes the end of a unit test's run, from the shard's state and from what the run's attempts have thrown. */

import { inEnglish } from '../../base/reason-sentences.js';
import { rejectionOf } from '../../client/jobs/ask-rejected.js';
import { stepList } from '../../model/journal/listed-step.js';
import { isMarking } from '../../model/marks.js';
import { type PayloadFormat, resultValue } from '../../model/payload.js';
import { parseRunId } from '../../model/run-id.js';
import type { RunStep } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { RunSnapshot } from '../../roles/scheduler/core/queries/snapshots.js';
import { throttleOf } from '../attempts/report.js';
import { AttemptStopped } from '../attempts/run-error.js';
import type { AttemptOutcome, MailboxOutcome } from './attempt-outcome.js';
import type { MemoryShard } from './memory-shard.js';
import type { TestRuns } from './test-runs.js';
import type { TestSignals } from './test-signals.js';
import type { Ending } from './tested-run.js';

const { Outcome, RunState, StepKind } = taskd;

interface Parts {
  readonly shard: MemoryShard;
  readonly runs: TestRuns;
  readonly signals: TestSignals;
}

/** After a replay of the run `first`, describes the new run. */
export function outcomeOf(parts: Parts, first: number): AttemptOutcome<unknown> {
  const { shard, runs } = parts;
  const offset = runs.latest(first);
  const run = shard.core.views.run(offset)!;
  const { halt, payments } = runs.of(offset);
  const steps = stepsOf(parts, run);
  const isUndone =
    halt === undefined && run.state !== RunState.SUCCEEDED && (isMarked(shard, offset) || run.undoLeft !== undefined);
  return {
    ...(halt === undefined ? endOf(parts, run, steps) : failureOf(halt)),
    ...(steps.length > 0 && { steps }),
    ...(isUndone && { isUndoIncomplete: run.undoLeft !== undefined }),
    ...(runs.retries && { attempt: run.attempt + runs.attemptsBefore(run) }),
    ...(payments.made.length > 0 && { payments: payments.made }),
    ...mailboxOf(parts, run),
  };
}

const isMarked = (shard: MemoryShard, run: number): boolean => shard.entries(run).some(({ step }) => isMarking(step!));

function endOf(parts: Parts, run: RunSnapshot, steps: readonly RunStep[]): AttemptOutcome<unknown> {
  const { shard, runs } = parts;
  const { result, error: text } = shard.detailsOf(run);
  if (run.state === RunState.SUCCEEDED)
    return { outcome: 'succeeded', value: resultValue(result, runs.of(run.run).format) };
  const own = ownEnding(parts, run);
  const error = run.undoLeft !== undefined ? new Error(text, { cause: own.error }) : own.error;
  if (run.state === RunState.CANCELLED) return { outcome: 'cancelled', error };
  if (run.state === RunState.TIMED_OUT) return { outcome: 'timed-out', error };
  const hasUndoFailed = steps.some(({ undoes, state }) => undoes !== undefined && state === 'failed');
  const isOwnFailure = own.report.outcome != null && !hasUndoFailed;
  return failureOf({ report: isOwnFailure ? own.report : { nonRetryable: true }, error });
}

/** Why the run has not succeeded, whatever has become of its undoing. */
export function ownEnding({ shard, runs }: Parts, run: RunSnapshot): Ending {
  const last = runs.of(run.run).endings.get(run.run);
  const hasMarks = isMarked(shard, run.run);
  const { outcome } = last?.report ?? {};
  if (run.isOverdue && (hasMarks || run.state === RunState.TIMED_OUT))
    return { report: {}, error: new AttemptStopped('timed-out', 'the run has not ended within its finishWithinMs') };
  if (run.state === RunState.CANCELLED || (hasMarks && outcome === Outcome.OUTCOME_CANCELLED))
    return outcome === Outcome.OUTCOME_CANCELLED && !hasMarks
      ? last!
      : { report: {}, error: new AttemptStopped('cancelled') };
  const hasFailed = outcome === Outcome.OUTCOME_FAILED || outcome === Outcome.OUTCOME_TIMED_OUT;
  return hasFailed ? last! : { report: {}, error: new Error(shard.detailsOf(run).error) };
}

function failureOf({ report, error }: Ending): AttemptOutcome<never> {
  if (report.outcome === Outcome.OUTCOME_TIMED_OUT) return { outcome: 'timed-out', error };
  const throttle = throttleOf(report);
  if (throttle !== undefined) return { outcome: 'throttled', error, ...throttle };
  const retryAfterMs = report.retryAfterMs ?? undefined;
  return { outcome: 'failed', error, isRetryable: report.nonRetryable !== true, retryAfterMs };
}

function stepsOf({ shard, runs }: Parts, { run, state }: RunSnapshot): RunStep[] {
  const entries = shard.entries(run);
  for (const entry of entries) entry.childRun = runs.shownId(entry.childRun);
  return stepList(entries, state === RunState.SUCCEEDED || state === RunState.CANCELLED).map(({ step, outcome }) => {
    const value = outcome && decoded(outcome, runs.of(run).format);
    return value === undefined ? step : { ...step, value };
  });
}

const decoded = ({ value, isBytes }: taskd.Step.$Properties, format: PayloadFormat): unknown =>
  isBytes ? Buffer.from(value!) : resultValue(value!, format);

function mailboxOf({ shard, runs, signals }: Parts, run: RunSnapshot): MailboxOutcome {
  const { halt, replies: stored, format } = runs.of(run.run);
  const { status } = shard.detailsOf(run);
  const replies = stored.map(({ signal, reply }) => {
    const { index, fields } = signals.sent.get(signal)!;
    const outcome = reply.isRejection
      ? { value: undefined, error: rejectionOf(reply, format) }
      : { value: decoded(reply, format) };
    return { signal: index, name: fields.name!, ...outcome };
  });
  const unreadSignals = halt === undefined ? run.unreadSignals : shard.core.views.journal(run.run, 0, 0)!.inbox.length;
  return {
    ...(status && { status: decoded(status, format) }),
    ...(replies.length > 0 && { replies }),
    ...(unreadSignals && { unreadSignals }),
    ...(run.refusedSignals && { refusedSignals: run.refusedSignals }),
    ...(run.restarts && { restarts: run.restarts }),
  };
}

/** Describes what a run waits for, once the shard has no timer left. */
export function endlessWaits(shard: MemoryShard, run: number): string {
  const entries = shard.entries(run);
  const closed = new Set(entries.map(({ step }) => step!.closes));
  const texts = entries.flatMap(({ id, step, childRun }) => {
    if (closed.has(id)) return [];
    if (step!.kind === StepKind.STEP_KIND_WAIT) return endlessWait(step as taskd.Step);
    if (step!.kind !== StepKind.STEP_KIND_CALL) return [];
    return `call("${step!.name}"), whose child waits for ${endlessWaits(shard, parseRunId(childRun).run)}`;
  });
  return texts.join(', and for ') || inEnglish(shard.core.views.run(run)!.waitReason);
}

function endlessWait({ name, signalName, signalNames }: taskd.Step): string {
  if (signalNames.length > 0)
    return `waitFor(${JSON.stringify(signalNames)}), which has no timeout and gets no further signal`;
  const signal = signalName || name;
  return `waitFor("${signal}"), which has no timeout and gets no ${signalName ? 'further ' : ''}signal "${signal}"`;
}
