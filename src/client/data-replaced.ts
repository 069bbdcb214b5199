import { ErrorCode, TaskdError } from '../base/errors.js';

/**
 * Returns the error for an id that is stale because the broker's data folder was replaced or restored.
 * `Schedulers.using` handles it by looking the app up again.
 */
export function dataReplaced(cause?: unknown): TaskdError {
  const message =
    'the broker now uses a different data folder or an older copy, where this id means something else: ' +
    'start the broker with the right folder, or look the app up again';
  return new TaskdError(ErrorCode.DATA_REPLACED, message, { cause });
}
