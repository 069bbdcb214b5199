import type { ProcessorContext } from '../../src/worker/processors/processor.js';
import { runProcessor } from '../../src/worker/testing/run-processor.js';
import { NonRetryable, type Throttle, Throttled } from '../../src/worker/worker.js';
import { onStage } from '../roles/scheduler/policy-world.js';
import { onSplitStage, shardOf } from '../roles/scheduler/split/split-stage.js';
import t from '../support/tap.js';

const dayMs = 86_400_000;
const outcomeOf = (error: unknown): Promise<unknown> => runProcessor(() => Promise.reject(error));

/** Returns a function that throws `error` at its first call, and then returns the number of its calls. */
function once(error: Error): () => number {
  let calls = 0;
  return () => {
    if (calls++ === 0) throw error;
    return calls;
  };
}

t.test('the delays and names that a header can lead to', async (t) => {
  const delays = [
    [1_500.2, 1_501],
    ...[Number.NaN, 0, -3, undefined].map((ms) => [ms, 5_000]),
    [365 * dayMs, 7 * dayMs],
  ];
  for (const [given, delayMs] of delays)
    t.match(await outcomeOf(new Throttled(given!, 'ai')), { outcome: 'throttled', delayMs, budget: 'ai' });
  const invalid = [
    new Throttled([30] as never),
    new Throttled(Date.now()),
    new Throttled(1, ''),
    new Throttled(1, {} as never),
  ];
  for (const error of invalid) t.match(await outcomeOf(error), { outcome: 'failed', retryAfterMs: undefined });
});

t.test('a cause counts, unless the code has given up; a name does not', async (t) => {
  const cause = new Throttled(9);
  t.match(await outcomeOf(new Error('wrapped', { cause })), { outcome: 'throttled', delayMs: 9 });
  t.match(await outcomeOf(new NonRetryable('enough', { cause })), { outcome: 'failed', isRetryable: false });
  t.match(await outcomeOf(Object.assign(new Error('copy'), { name: 'Throttled', delayMs: 9 })), { outcome: 'failed' });
  const inStep = await runProcessor((_, { step }) => step('ask', () => Promise.reject(cause)).catch(() => 'caught'));
  t.match(inStep, { outcome: 'throttled', delayMs: 9 });
});

t.test('no worker starts a prefetched run, and none reconnects', (t) =>
  onStage(async ({ client: { runs, apps }, worker, elapse, now, logged }) => {
    const starts: number[] = [];
    let untilMs = 0;
    const ask = async (way: string): Promise<void> => {
      starts.push(now());
      await elapse({ quick: 1, slow: 300, refused: 100 }[way]!);
      if (way !== 'refused' || untilMs > 0) return;
      untilMs = now() + 3_000;
      throw new Throttled(3_000);
    };
    const submit = (worker: string, ways: string[]) =>
      Promise.all(ways.map((way) => runs.submit('a', { processor: 'ask', arguments: way, worker })));
    const events: unknown[] = [];
    for (const workerId of ['one', 'two']) {
      const each = await worker({ ask }, { workerId, slots: 1, prefetch: 8, retryRule: () => false });
      for (const { id } of await submit(workerId, Array(30).fill('quick'))) await runs.result(id);
      each.on('suspended', (_, throttle) => events.push(throttle)).on('failed', (_, error) => events.push(error));
    }
    const submitted = [...(await submit('one', ['refused', 'quick'])), ...(await submit('two', ['slow', 'quick']))];
    await elapse(50);
    for (const { leases } of (await apps.stats('a')).workers) t.ok(leases > 1, 'the worker has prefetched');
    for (const { id } of submitted) t.match(await runs.result(id), { state: 'SUCCEEDED', attempt: 1, lost: 0 });
    t.same(
      starts.filter((ms) => ms >= untilMs - 3_000 && ms < untilMs),
      [],
    );
    t.strictSame(events, [{ delayMs: 3_000, budget: undefined } satisfies Throttle]);
    t.same(
      logged().filter((line) => line.includes('session over')),
      [],
    );
    t.match(await runs.timeline(submitted[0]!.id), {
      attempts: { length: 0 },
      throttles: { count: 1, error: /^Throttled: / },
    });
  }),
);

type Refuse = (budget: string, ms?: number) => void;
/** Processors that throttle the budget `a` at once, but whose reports come late, or lack that throttle. */
const lateReports: Record<string, (context: ProcessorContext, refuse: Refuse, slow: () => Promise<void>) => unknown> = {
  'a deferred function': ({ defer }, refuse, slow) => {
    defer(slow);
    refuse('a');
  },
  'a deferred function after a step': ({ defer, step }, refuse, slow) => {
    defer(slow);
    return step('ask', () => refuse('a'));
  },
  'a slow step beside the step': ({ step }, refuse, slow) =>
    Promise.all([step('slow', slow), step('ask', () => refuse('a'))]),
  'a slow step beside the processor': async ({ step }, refuse, slow) => {
    await new Promise<void>(
      (begun) => void step('slow', () => Promise.all([begun(), slow()]).then(() => {})).then(begun),
    );
    refuse('a');
  },
  'a step that hangs': ({ step, attempt }, refuse) =>
    attempt > 1 || Promise.all([step('hang', () => new Promise(() => {})), step('ask', () => refuse('a'))]),
  'a longer throttle of another budget': ({ step }, refuse) =>
    Promise.all([step('ask', () => refuse('a')), step('other', () => refuse('b', 9_000))]),
};

for (const [cause, flow] of Object.entries(lateReports)) {
  t.test(`a throttle holds at once, on all workers, in spite of ${cause}`, (t) =>
    onStage(async ({ client: { runs, budgets }, worker, elapse, now }) => {
      const thrownMs = new Map<string, number>();
      const refuse: Refuse = (budget, ms = 3_000) => {
        if (thrownMs.has(budget)) return;
        thrownMs.set(budget, now());
        throw new Throttled(ms, budget);
      };
      const ask = (_: unknown, context: ProcessorContext) => flow(context, refuse, () => elapse(4_000));
      await worker({ ask, here: now }, { workerId: 'one' });
      await worker({ there: now }, { workerId: 'two' });
      for (const name of ['a', 'b']) await budgets.put('a', name, { concurrency: 9 });
      const refused = await runs.submit('a', { processor: 'ask', timeoutMs: 5_000 });
      await elapse(200);
      const others = await Promise.all(
        ['here', 'there'].map((processor) => runs.submit('a', { processor, uses: { a: 1 } })),
      );
      for (const { id } of others) {
        const waitedMs = ((await runs.result(id)).value as number) - thrownMs.get('a')!;
        t.ok(waitedMs >= 3_000 && waitedMs < 3_300, `a run has waited for ${waitedMs} ms`);
      }
      t.match(await runs.result(refused.id), { state: 'SUCCEEDED', attempt: cause.endsWith('hangs') ? 2 : 1 });
      if (cause.includes('deferred')) t.ok(now() - thrownMs.get('a')! < 8_500, 'the report does not throttle anew');
    }),
  );
}

t.test('a throttle that was thrown in an outage is stored while its attempt goes on', (t) =>
  onStage(async ({ client: { runs, apps }, worker, elapse, outage }) => {
    const refuse = once(new Throttled(60_000));
    const ask = (_: unknown, { step }: ProcessorContext) =>
      Promise.all([step('slow', () => elapse(20_000)), step('ask', () => elapse(500).then(refuse))]);
    await worker({ ask });
    const { id } = await runs.submit('a', { processor: 'ask' });
    await elapse(100);
    await outage(2_000);
    await elapse(10_000);
    t.match(await runs.get(id), { state: 'RUNNING' });
    t.match(await apps.stats('a'), { throttles: [{ scope: 'processor', name: 'ask' }] });
    await elapse(10_000);
  }),
);

t.test('a step waits for the steps beside it, is not caught, and keeps its key and its only try', (t) =>
  onStage(async ({ client: { runs, budgets }, worker, elapse, now }) => {
    const seen: string[] = [];
    const keys = new Set<string>();
    const ask = once(new Throttled(10_000, 'ai'));
    const flow = async (_: unknown, { step }: ProcessorContext): Promise<unknown> => {
      const slow = step('slow', () => elapse(4_000).then(() => void seen.push('slow')));
      const asked = step('ask', ({ idempotencyKey }) => keys.add(idempotencyKey) && ask(), {
        retry: { attemptsMax: 1 },
      });
      try {
        return (await Promise.all([asked, slow.then(() => step('next', () => seen.push('next')))]))[0];
      } catch {
        seen.push('caught');
        return 0;
      }
    };
    await worker({ flow });
    await budgets.put('a', 'ai', { concurrency: 5 });
    const beganMs = now();
    const { id } = await runs.submit('a', { processor: 'flow', uses: { ai: 1 }, retry: { attemptsMax: 1 } });
    await elapse(9_000);
    t.match(await runs.get(id), { state: 'READY', waitsFor: /throttle of its budget "ai"/ });
    t.same(seen, ['slow']);
    t.match(await runs.result(id), { state: 'SUCCEEDED', attempt: 1, value: 2 });
    t.ok(now() - beganMs < 11_000, "the other step's time counts towards the throttle");
    t.same([seen, keys.size], [['slow', 'next'], 1]);
  }),
);

t.test('a step that awaits a throttled step, an unknown budget, and a cancel', (t) =>
  onStage(async ({ client: { runs }, worker, elapse }) => {
    const inner = once(new Throttled(1_000));
    const nested = (_: unknown, { step }: ProcessorContext): Promise<unknown> => {
      const first = step('inner', inner);
      return step('outer', async () => await first);
    };
    const misnamed = (_: unknown, { step }: ProcessorContext) => step('ask', once(new Throttled(1_000, 'ia')));
    const undo = once(new Throttled(1_000));
    const booking = async (_: unknown, { step }: ProcessorContext): Promise<void> => {
      await step('book', () => 1);
      await step('pay', once(new Throttled(5_000))).catch(async (error) => {
        await step('undo', undo, { cancellable: false });
        throw error;
      });
    };
    await worker({ nested, misnamed, booking });
    const submit = async (processor: string) => (await runs.submit('a', { processor, retry: { attemptsMax: 1 } })).id;
    t.match(await runs.result(await submit('nested')), { state: 'SUCCEEDED', value: 2 });
    t.match(await runs.result(await submit('misnamed')), { state: 'DEAD', error: /"ia", which the app doesn't have/ });
    const id = await submit('booking');
    await elapse(500);
    await runs.cancel(id);
    t.match(await runs.result(id), { state: 'CANCELLED' });
    t.match((await runs.steps(id)).at(-1), { name: 'undo', value: 2 });
  }),
);

t.test('the first run of an ordered key keeps its place, and a report during an outage holds', (t) =>
  onStage(async ({ client: { runs }, worker, elapse, now, outage }) => {
    const starts: [number, number][] = [];
    const send = async (number: number): Promise<void> => {
      if (starts.push([number, now()]) > 1) return;
      await elapse(500);
      throw new Throttled(8_000);
    };
    await worker({ send });
    const submit = (number: number) =>
      runs.submit('a', { processor: 'send', arguments: number, key: 'k', ordered: true });
    const [, last] = await Promise.all([1, 2].map(submit));
    await elapse(100);
    await outage(2_000);
    await runs.result(last!.id);
    t.match(starts, [{ 0: 1 }, { 0: 1 }, { 0: 2 }]);
    t.ok(starts[1]![1] - starts[0]![1] >= 8_500);
  }),
);

t.test("a processor's throttle holds in all shards, also in those of a later split, until retryNow", (t) =>
  onSplitStage(async (stage) => {
    const { runs, apps } = stage.client;
    let starts = 0;
    const work = (_: unknown, { runId }: ProcessorContext): void => {
      starts++;
      if (shardOf(runId) === refusing) throw new Throttled(dayMs);
    };
    let asker = '';
    const ask = (_: unknown, { runId }: ProcessorContext): void => {
      if (asker !== '' || shardOf(runId) === home) return;
      asker = runId;
      throw new Throttled(dayMs, 'ai');
    };
    await stage.worker({ noop: () => {}, work, ask });
    const [home, extra] = await stage.split(2);
    let refusing = extra;
    const ids = await stage.submit(10, { processor: 'work' });
    const before = starts;
    refusing = undefined;
    await stage.split(3);
    ids.push(...(await stage.submit(12, { processor: 'work' })));
    await stage.elapse(1_000);
    t.same([starts, new Set(ids.map(shardOf)).size], [before, 3]);
    t.match(await apps.stats('a'), { throttledTotal: 1, throttles: [{ scope: 'processor', name: 'work' }] });
    await runs.retryNow(ids.at(-1)!);
    t.same(new Set(await stage.states(ids)), new Set(['SUCCEEDED']));

    await stage.client.budgets.put('a', 'ai', { concurrency: 1 });
    const askers = await stage.submit(3, { processor: 'ask', retry: { attemptsMax: 1 } });
    await stage.elapse(100);
    askers.push(...(await stage.submit(1, { processor: 'noop', uses: { ai: 1 } })));
    const code = 'budgetThrottled';
    t.match(await runs.get(asker), { waitReason: { code } }, 'a run of an extra shard throttles a budget');
    t.match(await runs.get(askers.at(-1)!), { waitReason: { code } });
    await runs.retryNow(askers.at(-1)!);
    t.same(new Set(await stage.states(askers)), new Set(['SUCCEEDED']));
  }),
);
