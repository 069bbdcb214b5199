import { invalid } from '../base/errors.js';
import { checkInteger } from '../base/option-values.js';
import { checkOptions, type OptionNames } from '../base/options.js';
import type { Duration } from '../base/time-options.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { checkedText } from './policy.js';
import { debounceMsMax, debounceProblem, lengthProblem, runKeyBytesMax } from './policy-rules.js';

/** Merges the submissions with one key into one run. See `Submission.debounce`. */
export interface Debounce {
  /** At most 256 bytes. Each processor of each app has its own keys. */
  readonly key: string;
  /**
   * The run is due when the key has had no submission for this long; at most 366 days. With 0 it is due at once, and
   * takes further submissions until a worker gets it.
   */
  readonly delayMs: Duration;
  /**
   * The run is due at the latest this long after its first submission, whose value counts. At least `delayMs`. Default:
   * no limit, so a key that is never quiet never runs.
   */
  readonly maxDelayMs?: Duration | undefined;
}

const names: OptionNames<Debounce> = { key: true, delayMs: true, maxDelayMs: true };
const remedies = { id: 'did you mean key?', ttl: 'did you mean delayMs?', maxWait: 'did you mean maxDelayMs?' };

/** Throws INVALID. @internal */
export function checkedDebounceKey(key: unknown): string {
  const text = checkedText(key, 'debounce.key');
  const problem = lengthProblem('debounce.key', text, runKeyBytesMax);
  if (problem !== '') throw invalid(problem);
  return text;
}

/** Adds `debounce` to the record. Throws INVALID, also if it contradicts the record's other settings. @internal */
export function addDebounce(record: taskd.RunSubmit.$Properties, debounce: Debounce): void {
  const { key, delayMs, maxDelayMs } = checkOptions(debounce, 'debounce', names, remedies);
  checkedDebounceKey(key);
  if (delayMs === undefined) throw invalid('debounce.delayMs is missing: give how long the key must be quiet');
  checkInteger(delayMs, 'debounce.delayMs', 0, debounceMsMax);
  checkInteger(maxDelayMs, 'debounce.maxDelayMs', 0, debounceMsMax);
  record.debounce = { key, delayMs, maxDelayMs: maxDelayMs ?? null };
  const problem = debounceProblem(record);
  if (problem !== '') throw invalid(problem);
}
