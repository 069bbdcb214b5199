/** The errors of runs that no report has ended. A view makes them from a record, and a run that undoes its steps keeps one. */
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { lostMax, lostWorkerRemedy } from '../tables/runs/retry-policy.js';

export const cancelledError = 'the run was cancelled';
export const unstoppedError = 'the attempt timed out, and its processor did not stop';

/** `lost` counts only for a run that has died of the loss. */
export function lostError(lost: number): string {
  const error = 'the lease was lost: its worker was not heard of any more';
  return lost > lostMax ? `${error}. ${lostWorkerRemedy}` : error;
}

export function expiredError({ withinMs, error }: Pick<taskd.RunExpired, 'withinMs' | 'error'>): string {
  const limit = `within ${withinMs} ms after it was first due (startWithinMs)`;
  if (error === '') return `expired: no attempt could start ${limit}`;
  return `expired: no further attempt could start ${limit}. The last attempt: ${error}`;
}

export function overdueError(policy?: taskd.RunPolicy.$Properties): string {
  const limit = policy?.finishWithinMs ? `within ${policy.finishWithinMs} ms after it was first due` : 'in time';
  return `overdue: the run did not end ${limit} (finishWithinMs)`;
}
