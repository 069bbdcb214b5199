/** Checks the form of a RunSignal. A scheduler does that before it stores a client's signal, and replay again. */
import { digestTextLength } from '../../../../base/digest.js';
import { ErrorCode } from '../../../../base/errors.js';
import { runArgumentsBytesMax } from '../../../../base/limits.js';
import { runKeyBytesMax, signalAboutProblem } from '../../../../model/policy-rules.js';
import { replayRulesConversations, replayRulesLibraries } from '../../../../model/replay-rules.js';
import { stepNameLengthMax } from '../../../../model/steps.js';
import { lacksBody } from '../../../../model/values/detached.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { Refusal } from '../tables/journals/step-rules.js';

/** Returns why no run can take this signal, or undefined. */
export function signalRefusal(
  { name, about, value, valueArtifact, idempotencyKey }: taskd.RunSignal,
  rules: number,
): Refusal | undefined {
  const invalid = (message: string): Refusal => ({ code: ErrorCode.INVALID, message });
  if (name === '' || name.length > stepNameLengthMax) {
    return invalid(`a signal's name must have 1 to ${stepNameLengthMax} characters, not ${name.length}`);
  }
  if (about && rules >= replayRulesConversations && signalAboutProblem(about))
    return invalid(signalAboutProblem(about));
  if (Buffer.byteLength(idempotencyKey) > runKeyBytesMax) {
    return invalid(
      `the signal's idempotency key has more than ${runKeyBytesMax} bytes: use a shorter one, or its hash`,
    );
  }
  const hasBody = (): boolean => (rules < replayRulesLibraries ? value.length > 0 : !lacksBody(value));
  if (valueArtifact !== '' && (valueArtifact.length !== digestTextLength || hasBody())) {
    return invalid('value_artifact must be the digest of an artifact, and replaces value: set one of them');
  }
  if (value.length <= runArgumentsBytesMax) return undefined;
  const message = `the signal's value has ${value.length} bytes, and at most ${runArgumentsBytesMax} are allowed: store it as an artifact, and set value_artifact`;
  return { code: ErrorCode.TOO_LARGE, message };
}

/** The same for the fields that name a run by its key. */
export function keyRefusal({ runKey, start }: Pick<taskd.RunSignal, 'runKey' | 'start'>): Refusal | undefined {
  const invalid = (message: string): Refusal => ({ code: ErrorCode.INVALID, message });
  if (runKey === '' || Buffer.byteLength(runKey) > runKeyBytesMax)
    return invalid(`the run's idempotency key must have 1 to ${runKeyBytesMax} bytes`);
  if (start == null) return undefined;
  if (start.debounce != null)
    return invalid("a run that a signal starts can't be debounced: the key already names one run");
  if (start.parent != null || start.policy?.map) return invalid("a signal can't start a map or one of its items");
  return undefined;
}
