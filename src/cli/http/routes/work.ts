import type { Retry } from '../../../client/job-definition.js';
import { jsonText } from '../../json.js';
import type { WorkBody } from '../shapes.js';

export interface WorkOptions {
  readonly arguments?: Uint8Array;
  readonly retry?: Retry;
  readonly timeoutMs?: number;
  readonly priority?: number;
}

/**
 * Converts the settings in a job or run request to client options, omitting null values. Arguments are passed on as
 * JSON text, so that large numbers stay exact.
 */
export function workOf({ arguments: given, attemptsMax, delaysMs, timeoutMs, priority }: WorkBody): WorkOptions {
  const retry = { ...(attemptsMax == null ? {} : { attemptsMax }), ...(delaysMs == null ? {} : { delaysMs }) };
  return {
    ...(given == null ? {} : { arguments: Buffer.from(jsonText(given)) }),
    ...(Object.keys(retry).length === 0 ? {} : { retry }),
    ...(timeoutMs == null ? {} : { timeoutMs }),
    ...(priority === undefined ? {} : { priority }),
  };
}
