/**
 * Defaults and checks for the fields of `scheduler.command`. They match those of model/job-definition.ts, and apply
 * before the record is written, so they don't affect replay.
 */

import { formatDigest, parseDigest } from '../../../base/digest.js';
import { ErrorCode, invalid, TaskdError } from '../../../base/errors.js';
import { runArgumentsBytesMax } from '../../../base/limits.js';
import { checkName, checkNewProcessor } from '../../../model/job-definition.js';
import { checkedPolicy, debounceProblem } from '../../../model/policy-rules.js';
import { replayRulesNewest } from '../../../model/replay-rules.js';
import { checkedTraceparent } from '../../../model/trace-option.js';
import { lacksBody } from '../../../model/values/detached.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { keyRefusal, signalRefusal } from '../core/derived/signal-checks.js';
import { newSubmitFields, noBytes, readSubmit } from '../core/formats/hot-records.js';
import type { JobSnapshot } from '../core/queries/snapshots.js';
import { runSpec } from '../core/tables/runs/retry-policy.js';
import { keysProblem, submitProblem } from '../core/tables/submissions/submit-rules.js';

const { CronDialect } = taskd;
const idempotencyMsDefault = 86_400_000;

/** Returns the submit with its defaults. Throws INVALID or TOO_LARGE. */
export function checkedSubmit(given: taskd.RunSubmit.$Properties): taskd.RunSubmit.$Properties {
  const { processor, traceparent, idempotencyKey, idempotencyMs } = given;
  if (!processor) throw invalid('the processor is missing: specify which processor to run');
  checkNewProcessor(processor);
  if (given.outboxRow != null)
    throw invalid('outbox_row is set, but a command has no outcome for it: use scheduler.append');
  checkedTraceparent(traceparent ?? '');
  if (idempotencyMs && !idempotencyKey) throw invalid('idempotency_ms applies only to a key: set idempotency_key too');
  const submit = {
    ...given,
    argumentsArtifact: checkedArtifact(given),
    idempotencyMs: idempotencyKey ? (idempotencyMs ?? idempotencyMsDefault) : null,
  };
  const problem =
    replayProblem(taskd.RunSubmit.encode(submit).finish()) || (submit.debounce ? debounceProblem(submit) : '');
  if (problem !== '') throw invalid(problem);
  return submit;
}

/** Returns why replay would refuse this RunSubmit, or ''. Skips `run_at_ms`: its limit needs the append time. */
function replayProblem(value: Uint8Array): string {
  const fields = newSubmitFields();
  if (!readSubmit(value, fields)) return 'the submit is malformed';
  const { retry, policy, timeoutMs } = fields;
  return (
    submitProblem(
      fields,
      runSpec(value.subarray(retry.start, retry.end), timeoutMs),
      fields.runAtMs,
      replayRulesNewest,
    ) ||
    keysProblem(fields) ||
    checkedPolicy(value.subarray(policy.start, policy.end), 0).problem
  );
}

/** Throws INVALID or TOO_LARGE. The owner checks the other fields when it plans the job. */
export function checkedPut(given: taskd.JobPut.$Properties): taskd.JobPut.$Properties {
  checkName(given.name, 'the job');
  checkName(given.processor, 'the processor');
  if (CronDialect[given.dialect ?? 0] === undefined) {
    throw invalid(`dialect is ${given.dialect}: give CRON_DIALECT_CRON or CRON_DIALECT_QUARTZ or CRON_DIALECT_SPRING`);
  }
  return { ...given, argumentsArtifact: checkedArtifact(given) };
}

/**
 * Returns the dialect to store. Protobuf can't distinguish FORMAT_1 from an absent dialect, so only a job that already
 * has FORMAT_1 keeps it, and only while its expression and zone are unchanged.
 */
export function dialectFor(put: taskd.JobPut.$Properties, job: JobSnapshot | undefined): taskd.CronDialect {
  if (put.dialect) return put.dialect;
  const isUnchanged = job?.cron === (put.cron ?? '') && (job.zone || 'UTC') === (put.zone || 'UTC');
  return isUnchanged && job.dialect === CronDialect.CRON_DIALECT_FORMAT_1 ? job.dialect : CronDialect.CRON_DIALECT_CRON;
}

/** Throws INVALID or TOO_LARGE. */
export function checkedJobRun(given: taskd.JobRun.$Properties): taskd.JobRun.$Properties {
  checkName(given.name, 'the job');
  return checkedStart(given);
}

/** Checks the fields that a JobRun and a RunReplay share. Replay checks the labels. Throws INVALID or TOO_LARGE. */
export function checkedStart<T extends taskd.JobRun.$Properties | taskd.RunReplay.$Properties>(given: T): T {
  checkedTraceparent(given.traceparent ?? '');
  const argumentsArtifact = checkedArtifact(given);
  // Replay ignores the artifact unless `arguments` is present.
  return argumentsArtifact === '' ? given : { ...given, argumentsArtifact, arguments: given.arguments ?? noBytes };
}

/** Throws INVALID or TOO_LARGE. */
export function checkedSignal(given: taskd.RunSignal.$Properties): taskd.RunSignal.$Properties {
  checkedTraceparent(given.traceparent ?? '');
  const signal = given as taskd.RunSignal;
  const refusal =
    signalRefusal(signal, replayRulesNewest) ?? (signal.runKey || signal.start ? keyRefusal(signal) : undefined);
  if (refusal !== undefined) throw new TaskdError(refusal.code, refusal.message);
  const start = signal.start && checkedSubmit(new taskd.RunSubmit({ ...signal.start, idempotencyKey: signal.runKey }));
  const valueArtifact = signal.valueArtifact && formatDigest(parseDigest(signal.valueArtifact, 'value_artifact'));
  return { ...given, valueArtifact, start: start ?? null };
}

/** Checks both forms of the arguments. Returns the artifact's digest, or ''. */
function checkedArtifact(work: Pick<taskd.JobRun.$Properties, 'arguments' | 'argumentsArtifact'>): string {
  const bytes = work.arguments?.length ?? 0;
  if (bytes > runArgumentsBytesMax) {
    const limit = `at most ${runArgumentsBytesMax} bytes of arguments are allowed: store the data as an artifact, and set arguments_artifact`;
    throw new TaskdError(ErrorCode.TOO_LARGE, limit);
  }
  if (!work.argumentsArtifact) return '';
  if (!lacksBody(work.arguments)) throw invalid('arguments and arguments_artifact are both set: set one of them');
  return formatDigest(parseDigest(work.argumentsArtifact, 'arguments_artifact'));
}
