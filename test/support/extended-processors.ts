/** Processors that the tests of extensions run inline, in threads and in processes. */
import { NonRetryable, RetryAfter, type TaskContext } from '../../src/worker/worker.js';

export function echo(args: unknown, { key, fireMs, part, parts, after }: TaskContext): object {
  return { args, key, fireMs, part, parts, after };
}

/** Fails in the given way at the first attempt. */
export function flaky(way: string, { attempt }: TaskContext): string {
  if (attempt > 1) return 'recovered';
  if (way === 'NonRetryable') throw new NonRetryable(way);
  if (way === 'RetryAfter') throw new RetryAfter(0, way);
  const cause = Object.assign(new Error('reset'), { code: 'ECONNRESET' });
  throw Object.assign(new RangeError(way, { cause }), { status: 503, notClonable: () => {} });
}
