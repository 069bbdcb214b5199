import { hexOf } from '../../base/digest.js';
import { ErrorCode, type LostRange, Retry, TaskdError } from '../../base/errors.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { taskd } from '../wire/generated/messages.js';

const messageLengthMax = 1_024;
const hintLengthMax = 256;
const errorIdBytes = 6;

export function taskdErrorInfo(error: TaskdError): taskd.ErrorInfo.$Properties {
  const info: taskd.ErrorInfo.$Properties = {
    code: error.code,
    message: error.message.slice(0, messageLengthMax),
    retry: error.retry,
    retryAfterMs: Math.max(0, Math.ceil(error.retryAfterMs)),
    hint: error.hint.slice(0, hintLengthMax),
  };
  if (error.lost !== undefined) info.lost = error.lost;
  return info;
}

/**
 * Converts an error to the message that is sent to the peer. A `TaskdError` keeps its code and text. Any other error
 * becomes INTERNAL with a random id. Its details are only logged, under that id.
 */
export function toErrorInfo(error: unknown, runtime: Runtime, where: string): taskd.ErrorInfo.$Properties {
  if (error instanceof TaskdError) return taskdErrorInfo(error);
  const id = hexOf(runtime.random.bytes(errorIdBytes));
  const stack = error instanceof Error ? error.stack : String(error);
  runtime.logger.error({ errorId: id, where, stack }, 'a handler failed');
  return {
    code: ErrorCode.INTERNAL,
    message: `the server failed at ${where}; search its log for error id ${id}`,
    retry: Retry.NEVER,
    hint: id,
  };
}

/** Converts an error from a peer. Unknown error codes and retry values are passed through unchanged. */
export function fromErrorInfo(info: taskd.ErrorInfo.$Properties): TaskdError {
  return new TaskdError((info.code ?? ErrorCode.INTERNAL) as ErrorCode, info.message ?? '', {
    retry: (info.retry || Retry.NEVER) as Retry,
    retryAfterMs: info.retryAfterMs ?? 0,
    hint: info.hint ?? '',
    lost: lostRange(info),
  });
}

function lostRange({ code, lost }: taskd.ErrorInfo.$Properties): LostRange | undefined {
  if (code !== ErrorCode.DATA_LOSS || !lost) return undefined;
  return { from: lost.from ?? 0, to: lost.to ?? 0, isGivenUp: lost.isGivenUp ?? false };
}
