import { isTaskdError } from '../../src/base/errors.js';

/** Calls may fail with a `TaskdError` during faults. Any other error is a bug. */
export function expectPassing(error: unknown): undefined {
  if (!isTaskdError(error)) throw error;
}
