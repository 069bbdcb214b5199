import { ErrorCode } from '../../../../../base/errors.js';
import { nameLengthMax, runArgumentsBytesMax } from '../../../../../base/limits.js';
import { aheadMsMax, priorityMax } from '../../../../../model/job-definition.js';
import { checkedPolicy, debounceProblem, idempotencyMsMax, runKeyBytesMax } from '../../../../../model/policy-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { type SubmitFields, tryDecode } from '../../formats/hot-records.js';
import { type RunSpec, retryBytesMax } from '../runs/retry-policy.js';
import { idempotencyKeysMax } from './idempotency-keys.js';

/** Why a submitted run will never start. It becomes the run's RunRefused, and the error of a submit that waits. */
export type Refusal = Readonly<Pick<taskd.RunRefused, 'code' | 'message'>>;

/** Returns undefined if `problem` is empty. */
export const asInvalid = (problem: string): Refusal | undefined =>
  problem === '' ? undefined : { code: ErrorCode.INVALID, message: problem };

export const tooManyKeys: Refusal = {
  code: ErrorCode.QUOTA,
  message: `the app has ${idempotencyKeysMax} idempotency keys, which is the limit of release 0.3.0: update all servers and start them without --compatible-with, or lower idempotencyMs so that new keys expire sooner`,
};

/** Returns the reason for refusing a submitted run, or an empty string if the run is valid. */
export function submitProblem(fields: SubmitFields, spec: RunSpec, appendMs: number, rules: number): string {
  const processorBytes = fields.processor.end - fields.processor.start;
  if (processorBytes === 0) return 'no processor was given: name the one that executes the run';
  if (processorBytes > nameLengthMax)
    return `the processor's name is too long; at most ${nameLengthMax} bytes are allowed`;
  const argumentBytes = fields.arguments.end - fields.arguments.start;
  if (argumentBytes > runArgumentsBytesMax) {
    return `the arguments have ${argumentBytes} bytes; at most ${runArgumentsBytesMax} are allowed`;
  }
  if (fields.priority > priorityMax) return `priority ${fields.priority} is outside the range 0 to ${priorityMax}`;
  if (fields.runAtMs >= 0 && fields.delayMs >= 0) return 'give a start time or a delay, not both';
  if (fields.runAtMs - appendMs > aheadMsMax || fields.delayMs > aheadMsMax) {
    return "a run cannot be scheduled more than ten years ahead: give an earlier time, and check the client's and the server's clock";
  }
  const retryBytes = fields.retry.end - fields.retry.start;
  if (retryBytes > retryBytesMax(rules)) {
    return `the retry policy has ${retryBytes} bytes; at most ${retryBytesMax(rules)} are allowed`;
  }
  return spec.problem;
}

/** Size limit for an encoded policy. Every valid policy is smaller. */
const policyBytesMax = 8_192;

/** Like `submitProblem`, for the policy and idempotency fields, which came with `replayRulesPolicies`. */
export function keysProblem({ policy, idempotencyKey, idempotencyMs }: SubmitFields): string {
  if (policy.end - policy.start > policyBytesMax)
    return `the policy has more than ${policyBytesMax} bytes: give fewer or shorter labels, tags and budgets`;
  if (idempotencyKey.end - idempotencyKey.start > runKeyBytesMax) {
    return `the idempotency key has more than ${runKeyBytesMax} bytes: use a hash of it`;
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
