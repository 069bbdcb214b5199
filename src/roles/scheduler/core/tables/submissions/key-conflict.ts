/** Idempotency keys belong to the app, so a run of one processor can have the key that a record gives for another. */
import { ErrorCode } from '../../../../../base/errors.js';
import type { IdempotencyKeys } from './idempotency-keys.js';

/** A run must hold `key`. The refusal doesn't quote the key, which may be personal data. */
export function keyConflict(
  keys: IdempotencyKeys,
  key: string,
  processor: string,
): { readonly code: ErrorCode; readonly message: string; readonly quote: string } | undefined {
  const other = keys.processorOf(key);
  if (other === '' || other === processor) return undefined;
  const quote = `"${processor}" was not run, because a run of "${other}"`;
  const remedy = "put the task's name into the key, or declare the key in the task";
  return { code: ErrorCode.CONFLICT, message: `${quote} has its idempotency key: ${remedy}`, quote };
}
