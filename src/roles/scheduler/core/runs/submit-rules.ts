import { nameLengthMax, runArgumentsBytesMax } from '../../../../base/limits.js';
import { aheadMsMax, priorityMax } from '../../../../model/job-definition.js';
import { checkedPolicy, debounceProblem, idempotencyMsMax, runKeyBytesMax } from '../../../../model/policy-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { type SubmitFields, tryDecode } from '../hot-records.js';
import { type RunSpec, retryBytesMax } from './retry-policy.js';

/** Returns the reason for refusing a submitted run, or an empty string if the run is valid. */
export function submitProblem(fields: SubmitFields, spec: RunSpec, appendMs: number): string {
  const processorBytes = fields.processor.end - fields.processor.start;
  if (processorBytes === 0) return 'no processor was given';
  if (processorBytes > nameLengthMax)
    return `the processor's name is too long; at most ${nameLengthMax} bytes are allowed`;
  const argumentBytes = fields.arguments.end - fields.arguments.start;
  if (argumentBytes > runArgumentsBytesMax) {
    return `the arguments have ${argumentBytes} bytes; at most ${runArgumentsBytesMax} are allowed`;
  }
  if (fields.priority > priorityMax) return `priority ${fields.priority} is outside the range 0 to ${priorityMax}`;
  if (fields.runAtMs >= 0 && fields.delayMs >= 0) return 'give a start time or a delay, not both';
  if (fields.runAtMs - appendMs > aheadMsMax || fields.delayMs > aheadMsMax) {
    return 'a run cannot be scheduled more than ten years ahead';
  }
  const retryBytes = fields.retry.end - fields.retry.start;
  if (retryBytes > retryBytesMax) {
    return `the retry policy has ${retryBytes} bytes; at most ${retryBytesMax} are allowed`;
  }
  return spec.problem;
}

/** Size limit for an encoded policy. Every valid policy is smaller. */
const policyBytesMax = 8_192;

/** Like `submitProblem`, for the policy and idempotency fields, which came with `replayRulesPolicies`. */
export function keysProblem({ policy, idempotencyKey, idempotencyMs }: SubmitFields): string {
  if (policy.end - policy.start > policyBytesMax) return `the policy has more than ${policyBytesMax} bytes`;
  if (idempotencyKey.end - idempotencyKey.start > runKeyBytesMax) {
    return `the idempotency key has more than ${runKeyBytesMax} bytes`;
  }
  return idempotencyMs > idempotencyMsMax ? `an idempotency key is kept for at most ${idempotencyMsMax} ms` : '';
}

/** Returns the `debounce` of a RunSubmit that has one, or the reason for refusing the run. */
export function checkedDebounce(value: Uint8Array, fields: SubmitFields): taskd.Debounce | string {
  const submit = tryDecode(taskd.RunSubmit, value);
  if (submit?.debounce == null) return 'the record is malformed';
  const { start, end } = fields.policy;
  const problem =
    keysProblem(fields) || checkedPolicy(value.subarray(start, end), 0).problem || debounceProblem(submit);
  return problem || (submit.debounce as taskd.Debounce);
}
