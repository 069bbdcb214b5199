/** The settings of tasks under `runProcessor`: they reach the scheduler's core, and most only with `retries`. */
import { runProcessor, Throttled } from '../../src/worker/testing.js';
import { type TaskContext, task } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const hour = 3_600_000;
const retries = true;

function fail(): never {
  throw new Error('down');
}

t.test('no attempt starts after startWithinMs', async (t) => {
  const settings = { app: 'shop', name: 'code', startWithinMs: 2.5 * hour, retry: { delaysMs: [hour] } };
  const code = task({ ...settings, run: (_: number, { attempt }) => (attempt < 5 ? fail() : 'sent') });
  t.match(await runProcessor(code, 0, { retries }), { outcome: 'timed-out', attempt: 3 });
  t.match(await runProcessor(code, 0), { outcome: 'failed', isRetryable: true });
  const throttled = code.withRun(() => Promise.reject(new Throttled(hour)));
  t.match(await runProcessor(throttled, 0, { retries }), { outcome: 'timed-out' });
  const caller = (_: unknown, { call }: TaskContext) => call('code', code, 0).catch((error: Error) => error.message);
  t.match(await runProcessor(caller, 0, { retries, children: { code } }), { value: /startWithinMs/ });
});

t.test("a task's rate holds up its retries", async (t) => {
  const limited = task({
    ...{ app: 'shop', name: 'limited', rate: { count: 1, perMs: hour }, finishWithinMs: 1.5 * hour },
    retry: { attemptsMax: 5, delaysMs: [1_000] },
    run: fail,
  });
  t.match(await runProcessor(limited, undefined, { retries }), { outcome: 'timed-out', attempt: 2 });
});

t.test('the limits of children count only with retries', async (t) => {
  for (const limit of [{ ordered: true }, { rate: { count: 1, perMs: 2 * hour } }]) {
    const nap = task({ app: 'shop', name: 'nap', ...limit, run: (_, { sleep }) => sleep('nap', hour) });
    const caller = (_: unknown, { call }: TaskContext) => Promise.all([call('a', nap), call('b', nap)]);
    const options = { children: { nap }, finishWithinMs: 1.5 * hour };
    t.match(await runProcessor(caller, 0, options), { outcome: 'succeeded' });
    t.match(await runProcessor(caller, 0, { ...options, retries }), { outcome: 'timed-out' });
  }
});

t.test('children start in the order of their priorities', async (t) => {
  const started: number[] = [];
  const caller = (_: unknown, { call }: TaskContext) =>
    Promise.all([1, 9].map((priority) => call(`${priority}`, { processor: 'note', arguments: priority, priority })));
  await runProcessor(caller, 0, { retries, children: { note: (priority: number) => started.push(priority) } });
  t.strictSame(started, [9, 1]);
});

t.test("a batch is what the task's concurrency admits, and without retries, all items", async (t) => {
  const run = (items: string[]) => items.map(() => items.join(''));
  const batch = { size: 3, waitMs: 0 };
  const joined = task({ app: 'shop', name: 'joined', batch, key: (item: string) => item, concurrency: 1, run });
  t.match(await runProcessor(joined, ['a', 'a', 'b']), [{ value: 'aab' }, { value: 'aab' }, { value: 'aab' }]);
  t.match(await runProcessor(joined, ['a', 'a', 'b'], { retries }), [{ value: 'ab' }, { value: 'a' }, { value: 'ab' }]);
});

t.test("the last retry of a batch's item is alone", async (t) => {
  const processor = { batch: { size: 3, waitMs: 0 }, run: (items: number[]) => (items.includes(2) ? fail() : items) };
  for (const attempt of [1, 2]) {
    t.match(await runProcessor(processor, [1, 2, 3], { retries, attempt, attemptsMax: 3 }), [
      { value: 1, attempt: 3 },
      { outcome: 'failed', attempt: 3 },
      { value: 3, attempt: 3 },
    ]);
  }
});

t.test("with retries, a child that is called by its name gets its task's settings", async (t) => {
  const print = task({
    ...{ app: 'shop', name: 'print', retry: { attemptsMax: 2 }, timeoutMs: hour, tags: ['printer'] },
    key: (size: string) => size,
    uses: () => ({ paper: 1 }),
    labels: { kind: 'label' },
    run: (_, { attemptsMax, key, labels, deadline }) => ({
      attemptsMax,
      key,
      labels,
      isLimited: deadline !== undefined,
    }),
  });
  const caller = (own: object, { call }: TaskContext) => call('print', { processor: 'print', arguments: 'a6', ...own });
  const seen = (own: object, retries: boolean) =>
    runProcessor(caller, own, { retries, labels: { kind: 'order' }, children: { print } });
  t.match(await seen({}, true), { value: { attemptsMax: 2, key: 'a6', labels: { kind: 'label' }, isLimited: true } });
  t.match(await seen({ retry: { attemptsMax: 14 }, timeoutMs: 0, key: 'own' }, true), {
    value: { attemptsMax: 14, key: 'own', isLimited: false },
  });
  t.match(await seen({}, false), { value: { attemptsMax: 14, key: undefined, isLimited: false } });
});
