import { problemOf } from '../../../src/admin/http/problems.js';
import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import t from '../../support/tap.js';

t.test('each error code has its status', async (t) => {
  const statuses = {
    ...{ INVALID: 400, MALFORMED: 400, UNAUTHENTICATED: 401, FORBIDDEN: 403, NOT_FOUND: 404 },
    ...{ ALREADY_EXISTS: 409, CONFLICT: 409, TOO_LARGE: 413, BUSY: 429, QUOTA: 429 },
    ...{ INTERNAL: 500, NOT_READY: 503, NOT_SENT: 503, DEADLINE: 504, OUTCOME_UNKNOWN: 504 },
  };
  for (const [name, expected] of Object.entries(statuses)) {
    const { status, code, message } = problemOf(new TaskdError(ErrorCode[name as keyof typeof statuses], 'why'));
    t.same([status, code, message], [expected, name, 'why']);
  }
  t.match(problemOf(new Error('private')), { status: 500, message: /^a bug in taskd: see the server log$/ });
});

t.test('Retry-After is rounded up, and absent if a retry is useless', async (t) => {
  const header = (retry: Retry, retryAfterMs: number) =>
    problemOf(new TaskdError(ErrorCode.DEADLINE, '', { retry, retryAfterMs })).headers['retry-after'];
  t.strictSame([header(Retry.AFTER, 0), header(Retry.AFTER, 1_001), header(Retry.NEVER, 0)], ['1', '2', undefined]);
});
