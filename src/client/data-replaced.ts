import { ErrorCode, TaskdError } from '../base/errors.js';

/**
 * The error for ids from another data folder than the broker's present one. `Schedulers.using` then looks the app up
 * again.
 */
export function dataReplaced(cause?: unknown): TaskdError {
  const message =
    'the broker has another data folder than before, or an older copy, in which this id means something else: ' +
    'start the broker with the right folder, or look the app up again';
  return new TaskdError(ErrorCode.DATA_REPLACED, message, { cause });
}
