/** What `runProcessor` adds to the stories: the checks of `retries`, `budgets` and `drive`, ids, and large values. */
import { once } from 'node:events';
import { ErrorCode } from '../../src/base/errors.js';
import { TimeSkips } from '../../src/roles/scheduler/core/owner/time-skips.js';
import { RetryAfter, runProcessor, type TestRun, Throttled } from '../../src/worker/testing.js';
import { type TaskContext, task } from '../../src/worker/worker.js';
import { spy } from '../support/spy.js';
import t from '../support/tap.js';

const hour = 3_600_000;
const waits = (_: unknown, { waitFor }: TaskContext) => waitFor('go').then((message) => message!.value);

t.test("retries follow the task's delays, and only with that option", async (t) => {
  const flaky = task({
    app: 'shop',
    name: 'flaky',
    retry: { attemptsMax: 4, delaysMs: [hour] },
    catchUp: true,
    async run(_: undefined, { attempt, step }) {
      await step(`attempt ${attempt}`, () => {});
      if (attempt < 4) throw attempt === 2 ? new RetryAfter(5 * hour, 'busy') : new Error('down');
    },
  });
  t.match(await runProcessor(flaky), { outcome: 'failed', isRetryable: true, attempt: undefined });
  const { steps, ...outcome } = await runProcessor(flaky, undefined, { retries: true });
  t.strictSame(outcome, { outcome: 'succeeded', value: undefined, attempt: 4 });
  t.strictSame(
    steps!.map(({ endedMs }) => (endedMs! - steps![0]!.endedMs!) / hour),
    [0, 1, 6, 7],
  );
  t.match(await runProcessor(flaky, undefined, { retries: true, attempt: 2, attemptsMax: 3 }), {
    outcome: 'failed',
    attempt: 3,
    error: { message: 'down' },
    steps: [{ name: 'attempt 2' }, { name: 'attempt 3' }],
  });
});

t.test("code that doesn't fit its run is refused with the names of both steps", async (t) => {
  const flaky = task({
    app: 'shop',
    name: 'flaky',
    async run(_: undefined, { attempt, step }) {
      await step(`attempt ${attempt}`, () => {});
      throw new Error('down');
    },
  });
  const error = await runProcessor(flaky, undefined, { retries: true }).catch((thrown) => thrown);
  t.match(error.message, /"attempt 2".*"attempt 1".*catchUp/);
  t.notMatch(error.message, 'timeoutMs');
});

t.test('a throttle uses no attempt, and one that never ends is refused', async (t) => {
  let calls = 0;
  const throttled = (times: number): number => {
    if (++calls <= times) throw new Throttled(hour);
    return calls;
  };
  t.match(await runProcessor(throttled, 3, { retries: true, attemptsMax: 1 }), { value: 4, attempt: 1 });
  await t.rejects(runProcessor(throttled, 1e9, { retries: true }), /throttled 1000 times/);
});

t.test('only the failed items of a batch are retried', async (t) => {
  const batches: number[][] = [];
  const run = (items: number[]) => {
    batches.push(items);
    return items.map((item) => (item === 2 && batches.length === 1 ? new Error('not yet') : item));
  };
  const outcomes = await runProcessor({ batch: { size: 3, waitMs: 0 }, run }, [1, 2, 3], { retries: true });
  t.match(outcomes, [{ attempt: 1 }, { value: 2, attempt: 2 }, { attempt: 1 }]);
  t.strictSame(batches, [[1, 2, 3], [2]]);
});

t.test("a task's own budgets must exist if the test lists any", async (t) => {
  const mail = task({
    app: 'shop',
    name: 'mail',
    uses: { smtp: 2 },
    run: (_: undefined, { used }) => used({ smtp: 1 }),
  });
  const budgets = { smtp: { rate: { count: 2, perMs: hour } } };
  t.match(await runProcessor(mail, undefined, { budgets }), { payments: [{ by: 'run', costs: { smtp: 1 } }] });
  await t.rejects(runProcessor(mail, undefined, { budgets: {} }), /smtp/);
  await t.rejects(runProcessor(mail, undefined, { budgets: { smtp: {} } }), /needs a limit/);
});

t.test('drive sees the states, and moves the clock only when it asks to', async (t) => {
  const states: string[] = [];
  const flow = async (_: unknown, context: TaskContext) => {
    await context.sleep('rest', hour);
    return context.call('ask', { processor: 'waits' });
  };
  const drive = async (run: TestRun): Promise<void> => {
    states.push(run.id, run.state);
    await run.advance(hour - 1);
    t.throws(() => run.child('ask'), { code: ErrorCode.NOT_FOUND });
    await run.advance(1);
    states.push(run.state, run.child('ask').state);
    await t.rejects(run.child('ask').signal('go', 1, { submit: {} }), /a child has no next run/);
    await run.child('ask').signal('go', 7);
  };
  t.match(await runProcessor(flow, 0, { drive, runId: '3:17', children: { waits } }), { value: 7 });
  t.strictSame(states, ['3:17', 'RUNNING', 'SCHEDULED', 'SCHEDULED']);
});

t.test('drive is refused where a client would be', async (t) => {
  const conflict = { code: ErrorCode.CONFLICT };
  const drive = async (run: TestRun): Promise<void> => {
    await t.rejects(run.replay(), conflict);
    await t.rejects(run.advance(-1), { code: ErrorCode.INVALID });
    await t.rejects(run.cancel({ forced: true } as never), /did you mean force/);
    await run.advance(0);
    await t.rejects(run.cancel(), conflict);
    await t.rejects(run.replay({ fromStep: 'other' }), /has no step "other"/);
    await run.purge();
    await t.rejects(run.replay(), conflict);
    await t.rejects(run.signal('go'), conflict);
  };
  const fails = (): never => {
    throw new Error('no');
  };
  t.match(await runProcessor(fails, 0, { drive, attemptsMax: 1 }), { outcome: 'failed', error: { message: 'no' } });
  await t.rejects(runProcessor(waits, 0, { drive: fails }), { message: 'no' });
  await t.rejects(runProcessor(waits, 0, { drive, retries: false }), /leave out retries/);
  await t.rejects(
    runProcessor({ batch: { size: 1, waitMs: 0 }, run: (all) => all }, [1], { drive }),
    /not for a batch/,
  );
});

t.test('a run whose only attempt is killed says so', async (t) => {
  const drive = (run: TestRun): void => run.killWorker();
  const outcome = await runProcessor(() => new Promise(() => {}), 0, { drive, attemptsMax: 1 });
  t.match(outcome, { outcome: 'failed', isRetryable: false, error: { message: /killed/ } });
});

t.test('values that are too large for a record pass through all of a flow', async (t) => {
  const large = 'x'.repeat(2 ** 20);
  const flow = async (given: string, { step, call, waitFor }: TaskContext) => {
    const stored = await step('copy', () => given);
    const echoed = await call('echo', { processor: 'echo', arguments: stored });
    return `${echoed}${(await waitFor('more'))!.value}`;
  };
  const options = { children: { echo: (text: string) => text }, signals: [{ name: 'more', value: large }] };
  const outcome = await runProcessor(flow, large, options);
  t.ok(outcome.outcome === 'succeeded' && outcome.value === large + large);
});

t.test('a child runs whatever workers its call asks for, and knows its app and its caller', async (t) => {
  const flow = (_: unknown, { call }: TaskContext) =>
    call('print', { processor: 'print', app: 'labels', tags: ['printer'], key: 'k', labels: { size: 'a6' } });
  const print = (_: unknown, { runId, app, caller, key, labels }: TaskContext) => ({ runId, app, caller, key, labels });
  const outcome = await runProcessor(flow, 0, { runId: '3:17', labels: { tenant: 'acme' }, children: { print } });
  const { runId } = outcome.steps![0]!.child!;
  t.match(runId, /^3:/);
  t.match(outcome, {
    value: { runId, app: 'labels', caller: '3:17', key: 'k', labels: { size: 'a6', tenant: 'acme' } },
  });
});

t.test('the last attempt ends as timed out, whether the option or the scheduler has counted it', async (t) => {
  const hangs = (_: unknown, { signal }: TaskContext) =>
    new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
  t.match(await runProcessor(hangs, 0, { timeoutMs: 1, attempt: 14 }), { outcome: 'timed-out' });
  const drive = async (run: TestRun): Promise<void> => {
    await run.advance(hour);
    t.equal(run.state, 'TIMED_OUT');
  };
  t.match(await runProcessor(hangs, 0, { timeoutMs: 1, attemptsMax: 2, drive }), { outcome: 'timed-out', attempt: 2 });
});

t.test('an advance that drive has not awaited ends before the run goes on', async (t) => {
  const sleeps = (_: unknown, { sleep }: TaskContext) => sleep('night', 8 * hour);
  for (const times of [[8], [1, 8], [1]]) {
    const drive = (run: TestRun): void => {
      for (const hours of times) void run.advance(hours * hour);
    };
    t.match(await runProcessor(sleeps, 0, { drive }), { outcome: 'succeeded' });
  }
});

t.test('advance and replay are refused once drive has returned', async (t) => {
  let kept: TestRun;
  await runProcessor(() => Promise.reject(new Error('down')), 0, { attemptsMax: 1, drive: (run) => (kept = run) });
  await t.rejects(kept!.replay(), {
    code: ErrorCode.INVALID,
    message: /^run.replay was called after drive had returned/,
  });
  await t.rejects(kept!.advance(1), { code: ErrorCode.INVALID, message: /^run.advance was called after drive/ });
});

t.test("a killed attempt leaves no timer that keeps the test's process alive", async (t) => {
  const timers = (): number => process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length;
  const before = timers();
  let run: TestRun;
  let tries = 0;
  const work = (): unknown => (++tries === 1 ? run.killWorker() : tries);
  // The processor throws while the step's result is being stored.
  const flow = (_: unknown, { step, signal }: TaskContext) =>
    Promise.race([step('work', work), once(signal, 'abort').then(() => signal.throwIfAborted())]);
  t.match(await runProcessor(flow, 0, { drive: (given) => (run = given) }), { value: 2 });
  t.ok(timers() <= before);
});

t.test('the time moves past a held run in long skips', async (t) => {
  let [executions, skips] = [0, 0];
  spy(t, TimeSkips.prototype, 'skip', () => skips++);
  const changing = async (_: unknown, { step, sleep }: TaskContext): Promise<void> => {
    await step(executions++ === 0 ? 'old' : 'new', () => {});
    await sleep('pause', 1_000);
  };
  const drive = async (run: TestRun): Promise<void> => {
    await run.advance(hour);
    await run.cancel({ force: true });
  };
  t.match(await runProcessor(changing, undefined, { drive }), { outcome: 'cancelled' });
  t.ok(executions > 2 && skips < 50, `${executions} executions, ${skips} skips`);
});
