import { problemOf } from '../../../src/admin/http/problems.js';
import { SignInLimiter } from '../../../src/admin/http/sign-in-limiter.js';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import t from '../../support/tap.js';

t.test('a host may try 20 wrong secrets a minute, and locks no neighbour out', async (t) => {
  let nowMs = 0;
  const limiter = new SignInLimiter(silentLogger, () => nowMs);
  const status = (client: string, secret: string): Promise<number> =>
    limiter
      .attempt(client, secret, async () => {
        if (secret.startsWith('right')) return 200;
        throw new TaskdError(secret.startsWith('early') ? ErrorCode.NOT_READY : ErrorCode.UNAUTHENTICATED, 'no');
      })
      .catch((error: unknown) => problemOf(error).status);

  for (let i = 0; i < 30; i++) await Promise.all([status('fd00::1', 'expired'), status('fd00::1', `early ${i}`)]);
  t.equal(await status('fd00::1', 'right'), 200, "a repeated secret counts once, and the server's faults never");
  for (let i = 0; i < 18; i++) await status('fd00::1', `wrong ${i}`);
  t.equal(await status('fd00::1', 'the twentieth'), 401);
  t.equal(await status('fd00::2', 'one more'), 429, 'a /64 is one host');
  t.equal(await status('fd00::2', 'right too'), 200, 'a valid secret passes, even a new one');
  t.equal(await status('fd00::1', 'right'), 200);
  t.equal(await status('10.0.0.1', 'wrong'), 401);
  nowMs = 60_000;
  t.equal(await status('fd00::2', 'one more'), 401);
});

t.test('a host over its limit is told the rest of its minute', async (t) => {
  let nowMs = 0;
  const limiter = new SignInLimiter(silentLogger, () => nowMs);
  const refuse = () => Promise.reject(new TaskdError(ErrorCode.UNAUTHENTICATED, 'no'));
  const attempt = (secret: number) => limiter.attempt('10.0.0.1', `${secret}`, refuse).catch(problemOf);
  for (let i = 0; i < 20; i++, nowMs += 790) await attempt(i);
  t.same((await attempt(20)).headers, { 'retry-after': '45' });
  t.equal((await attempt(0)).status, 401, 'a repeated secret keeps its status');
});
