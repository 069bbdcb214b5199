import { AsyncResource } from 'node:async_hooks';
import { NonRetryable, runProcessor } from '../../src/worker/testing.js';
import type { ProcessorContext } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const day = 86_400_000;

t.test('a processor is executed again after each wait, and its steps are not', async (t) => {
  const seen: string[] = [];
  const ended = await runProcessor(
    async (_, { step, sleep, waitFor, call }) => {
      seen.push('start');
      const when = await step('charge', () => {
        seen.push('charge');
        return new Date(0);
      });
      await sleep('cool off', 30 * day);
      const packed = await waitFor('packed');
      return [when, await call('label', { processor: 'print', arguments: packed!.value })];
    },
    undefined,
    { signals: [{ name: 'packed', value: 7, afterMs: 31 * day }], children: { print: (box) => `box ${box}` } },
  );
  t.same(seen, ['start', 'charge', 'start', 'start', 'start']);
  t.match(ended, { outcome: 'succeeded', value: [new Date(0), 'box 7'] });
  t.same(
    ended.steps!.map(({ name, kind, state, startedMs, endedMs, value }) => [
      name,
      kind,
      state,
      Math.round((endedMs! - startedMs) / day),
      value,
    ]),
    [
      ['charge', 'step', 'succeeded', 0, new Date(0)],
      ['cool off', 'sleep', 'succeeded', 30, undefined],
      ['packed', 'waitFor', 'succeeded', 1, 7],
      ['label', 'call', 'succeeded', 0, 'box 7'],
    ],
  );
});

t.test('the virtual clock decides races, also against children', async (t) => {
  const race = (_: unknown, { sleep, waitFor, call }: ProcessorContext) =>
    Promise.race([
      sleep('long', 5 * day).then(() => 'sleep'),
      waitFor('go').then(() => 'signal'),
      call('child', { processor: 'slow' }),
    ]);
  const winner = async (signalDays: number, childDays: number): Promise<unknown> => {
    const slow = (_: unknown, { sleep }: ProcessorContext) => sleep('work', childDays * day).then(() => 'child');
    const ended = await runProcessor(race, 0, {
      signals: [{ name: 'go', afterMs: signalDays * day }],
      children: { slow },
    });
    return ended.outcome === 'succeeded' && ended.value;
  };
  t.same([await winner(6, 7), await winner(2, 3), await winner(4, 3)], ['sleep', 'signal', 'child']);
  const hung = await runProcessor((_, { step, sleep }) =>
    Promise.race([step('hang', () => new Promise(() => {})), sleep('limit', 1).then(() => 'late')]),
  );
  t.match(hung, { value: 'late' }, 'time passes while a step hangs');
});

t.test('steps are retried, and failures of steps and children are thrown', async (t) => {
  const fail = (): never => {
    throw new NonRetryable('out of paper');
  };
  let tries = 0;
  const ended = await runProcessor(
    async (_, { step, call }) => {
      await step('flaky', () => (++tries < 3 ? Promise.reject(new Error('not yet')) : 1), {
        retry: { delaysMs: [day] },
      });
      await call('fixed', { processor: 'constant' });
      await call('label', { processor: 'fail' });
    },
    0,
    { children: { fail, constant: { ok: true } } },
  );
  t.match(ended, {
    outcome: 'failed',
    isRetryable: false,
    error: { name: 'StepFailed', step: 'label', message: /out of paper/ },
    steps: [{ tries: 3, state: 'succeeded' }, { value: { ok: true } }, { state: 'failed' }],
  });
});

t.test('a cancelled run compensates', async (t) => {
  const cancel = new AbortController();
  const ended = await runProcessor(
    async (_, { step, sleep }) => {
      await step('charge', () => cancel.abort());
      try {
        await sleep('delivery', day);
      } catch (error) {
        await step('refund', () => 'refunded', { cancellable: false });
        throw error;
      }
    },
    0,
    { cancel: cancel.signal },
  );
  const steps = [{ state: 'succeeded' }, { state: 'cancelled' }, { value: 'refunded' }];
  t.match(ended, { outcome: 'cancelled', error: { stopCause: 'cancelled' }, steps });
});

t.test('a long loop of waits is not executed again each time', async (t) => {
  let executions = 0;
  const ended = await runProcessor(async (_, { sleep }) => {
    executions++;
    for (let i = 0; i < 300; i++) await sleep(`day ${i}`, day);
  });
  t.same([ended.outcome, ended.steps!.length, executions], ['succeeded', 300, 101]);
});

t.test('a test that could never end is refused', async (t) => {
  const waits = (_: unknown, { waitFor }: ProcessorContext) => waitFor('packed');
  const calls = (_: unknown, { call }: ProcessorContext) => call('pack', { processor: 'waits' });
  await t.rejects(runProcessor(waits, 0, { signals: [{ name: 'other' }] }), /forever for waitFor\("packed"\).*signals/);
  await t.rejects(runProcessor(calls, 0, { children: { waits } }), /call\("pack"\), whose child waits for waitFor/);
  await t.rejects(runProcessor(calls), /calls "waits": pass that processor or its result/);
  await t.rejects(runProcessor(waits, 0, { signals: { packed: 1 } as never }), /signals is .*: give an array/);
  await t.rejects(runProcessor(waits, 0, { signals: [{ name: 'a', afterMs: -1 }] }), /afterMs/);
});

t.test('a value belongs to the step that has bound it, also in a shared queue', async (t) => {
  const jobs: (() => void)[] = [];
  const next = (): void => {
    jobs.shift();
    jobs[0]?.();
  };
  // Each job begins in the async context of the first.
  const queued = (work: () => Promise<void>): Promise<void> =>
    new Promise((resolve) => {
      if (jobs.push(() => void work().then(resolve).then(next)) === 1) jobs[0]!();
    });
  const seen: string[] = [];
  await runProcessor(
    (_, { step, emit }) => {
      const work = async (name: string): Promise<void> => {
        await new Promise((resolve) => setImmediate(resolve));
        await emit(name);
      };
      return Promise.all([...'abc'].map((name) => step(name, () => queued(AsyncResource.bind(() => work(name))))));
    },
    undefined,
    { onOutput: (value, { step }) => seen.push(`${step}:${value}`) },
  );
  t.strictSame(seen, ['a:a', 'b:b', 'c:c']);
});
