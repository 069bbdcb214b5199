import { AttemptStopped, NonRetryable, RetryAfter, runProcessor, type TaskContext } from '../../src/worker/testing.js';
import t from '../support/tap.js';

t.test('arguments and result are encoded as in a real run', async (t) => {
  const greet = async ({ name, at }: { name: string; at: unknown }, context: TaskContext): Promise<object> => ({
    text: `hello ${name}`,
    kind: typeof at,
    seen: [context.attempt, context.job, context.dueMs, context.deadline, context.runId, context.signal.aborted],
    at: new Date(0),
  });
  const outcome = await runProcessor(greet, { name: 'you', at: new Date() }, { attempt: 2, job: 'daily', dueMs: 7 });
  const value = {
    text: 'hello you',
    kind: 'object',
    seen: [2, 'daily', 7, null, '0:1', false],
    at: new Date(0),
  };
  t.same(outcome, { outcome: 'succeeded', value });
  t.same(await runProcessor(() => {}), { outcome: 'succeeded', value: undefined });
  const swap = { bytes: true, run: async (bytes: Uint8Array) => bytes.map((byte) => byte ^ 0xff) } as const;
  t.same(await runProcessor(swap, Uint8Array.of(1)), { outcome: 'succeeded', value: Uint8Array.of(254) });
  t.match(await runProcessor(() => 'x'.repeat(2 ** 26)), { outcome: 'failed', isRetryable: false });
  await t.rejects(
    runProcessor(() => 1, 'x'.repeat(2 ** 26)),
    { message: /at most 67108864/ },
  );
  await t.rejects(runProcessor('greet' as never), { message: /is "greet": give/ });
  await t.rejects(
    runProcessor(() => 1, undefined, { timeout: 1 } as never),
    { message: /did you mean timeoutMs/ },
  );
});

t.test('errors have the same effect as in a worker', async (t) => {
  const error = new Error('busy');
  const failing = (thrown: unknown) => (): never => {
    throw thrown;
  };
  const failed = { outcome: 'failed', isRetryable: true, retryAfterMs: undefined };
  t.same(await runProcessor(failing(error)), { ...failed, error });
  t.match(await runProcessor(failing(new RetryAfter(500, 'later'))), { ...failed, retryAfterMs: 500 });
  t.match(await runProcessor(failing(new NonRetryable('never'))), { ...failed, isRetryable: false });
  t.match(await runProcessor(() => new NonRetryable('returned')), { ...failed, isRetryable: false });
  const renamed = (error: Error) => failing(Object.assign(error, { name: 'CardDeclined' }));
  t.match(await runProcessor(renamed(new NonRetryable('never'))), { ...failed, isRetryable: false });
  t.match(await runProcessor(renamed(new RetryAfter(60_000, 'later'))), { ...failed, retryAfterMs: 60_000 });
});

const obedient = (_args: unknown, { signal }: TaskContext): Promise<never> =>
  new Promise((_, reject) => {
    if (signal.aborted) reject(signal.reason);
    signal.addEventListener('abort', () => reject(signal.reason));
  });

t.test('a timeout and a cancel abort the signal', async (t) => {
  const timedOut = await runProcessor(obedient, undefined, { timeoutMs: 5 });
  t.equal(timedOut.outcome, 'timed-out');
  const cancel = new AbortController();
  const running = runProcessor(obedient, undefined, { cancel: cancel.signal });
  cancel.abort();
  const cancelled = await running;
  t.ok(cancelled.outcome === 'cancelled' && cancelled.error instanceof AttemptStopped);
  t.match(await runProcessor(obedient, undefined, { cancel: AbortSignal.abort() }), { outcome: 'cancelled' });
  const deaf = await runProcessor(() => new Promise(() => {}), undefined, { timeoutMs: 5 });
  t.ok(
    deaf.outcome === 'timed-out' && deaf.error instanceof AttemptStopped,
    'does not wait for a processor that ignores its signal',
  );
});

t.test('a copy of the context has all its members, and no internal ones', async (t) => {
  const cancel = new AbortController();
  let copy!: TaskContext;
  await runProcessor(
    (_, context) => {
      copy = { ...context };
      cancel.abort();
    },
    {},
    { key: 'customer-7', cancel: cancel.signal, app: 'shop', processor: 'copy', createdMs: 5 },
  );
  t.match(copy, { runId: '0:1', leaseToken: 2, key: 'customer-7', log: Function, progress: Function });
  t.match(copy, { app: 'shop', processor: 'copy', createdMs: 5 });
  t.ok(copy.signal.aborted);
  const names =
    'after app attempt attemptsMax call caller createdMs deadline defer dueMs emit fireMs isLastAttempt job key labels leaseToken log now part parts patched processor progress restart runId setStatus signal sleep stableId step traceparent used waitFor';
  t.equal(Object.keys(copy).sort().join(' '), names);
});

t.test('a processor in a file is refused with the remedy', async (t) => {
  await t.rejects(runProcessor({ file: '/resize.js' }), { message: /import the processor/ });
});

t.test("a test can set the run's id, and sees log lines and progress", async (t) => {
  const seen: unknown[] = [];
  const outcome = await runProcessor(
    (_: undefined, { runId, log, progress }) => {
      log('page', 2);
      progress(0.5, 'half');
      return runId;
    },
    undefined,
    { runId: '3:17', onLog: (text) => seen.push(text), onProgress: (...call) => seen.push(call) },
  );
  t.same([outcome, seen], [{ outcome: 'succeeded', value: '3:17' }, ['page 2', [0.5, 'half']]]);
});
