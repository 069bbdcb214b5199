import { ErrorCode } from '../../../src/base/errors.js';
import { parseRunId } from '../../../src/model/run-id.js';
import { NonRetryable, type ProcessorContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, range } from './policy-world.js';

const debounce = { key: 'k', delayMs: 1_000 };
const update = (value?: number | string) => ({ processor: 'p', arguments: value, debounce });

t.test('a burst becomes one run with the last arguments; each processor has its own keys', (t) =>
  onStage(async ({ client, worker, outage }) => {
    const runs = await Promise.all(range(20).map((i) => client.runs.submit('a', update(i))));
    t.same(runs, Array(20).fill({ id: runs[0]!.id }));
    t.not((await client.runs.submit('a', { ...update(), processor: 'q' })).id, runs[0]!.id);
    t.match((await client.runs.get(runs[0]!.id)).waitReason, { code: 'debounceQuiet', key: 'k' });
    await outage(100);
    await worker({ p: (value: unknown) => value });
    t.match(await client.runs.result(runs[0]!.id), { value: 19 });
  }),
);

t.test('the last arguments may be large, small or absent', (t) =>
  onStage(async ({ client, worker }) => {
    await worker({ p: (value?: string) => value?.length ?? 'none' });
    const large = 'x'.repeat(100_000);
    for (const [first, last] of [
      ['small', large],
      [large, 'small'],
      ['small', undefined],
    ]) {
      const { id } = await client.runs.submit('a', update(first));
      await client.runs.submit('a', update(last));
      t.match(await client.runs.result(id), { value: last?.length ?? 'none' });
    }
  }),
);

t.test('one successor waits while the run executes, sleeps and waits for its retry', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const seen: number[] = [];
    await worker({
      async p(value: number, context: ProcessorContext) {
        if (value === 0) {
          await context.step('work', () => elapse(5_000));
          await context.sleep('nap', 60_000);
          if (context.attempt === 1) throw new Error('fails once');
        }
        seen.push(value);
      },
    });
    const first = await client.runs.submit('a', { ...update(0), retry: { delaysMs: [60_000] } });
    const ids = new Set<string>();
    for (const [i, state] of ['RUNNING', 'SCHEDULED', 'RETRY_WAIT'].entries()) {
      await elapse(i === 0 ? 2_000 : 45_000);
      t.equal((await client.runs.get(first.id)).state, state);
      ids.add((await client.runs.submit('a', update(i + 1))).id);
    }
    const [id, ...others] = ids;
    t.match((await client.runs.get(id!)).waitReason, { code: 'debounceTurn', ...parseRunId(first.id), key: 'k' });
    await client.runs.result(id!);
    t.same([seen, others], [[0, 3], []]);
  }),
);

t.test('a repeated submission with an idempotency key replaces no newer arguments', (t) =>
  onStage(async ({ client, worker }) => {
    const submit = (i: number) => client.runs.submit('a', { ...update(i), idempotencyKey: `update-${i}` });
    const { id } = await submit(1);
    const duplicate = { id, isDuplicate: true };
    t.strictSame([await submit(2), await submit(3), await submit(2)], [{ id }, { id }, duplicate]);
    await worker({ p: (value: unknown) => value });
    t.match(await client.runs.result(id), { value: 3 });
    t.strictSame(await submit(3), duplicate);
  }),
);

t.test('a dead letter frees its key, and is replayed only while no other run has it', (t) =>
  onStage(async ({ client, worker }) => {
    const failing = await worker({ p: () => Promise.reject(new NonRetryable('bad')) });
    const dead = await client.runs.submit('a', update(1));
    await client.runs.result(dead.id);
    await failing.stop();
    const next = await client.runs.submit('a', update(2));
    await t.rejects(client.dead.replay(dead.id), { code: ErrorCode.CONFLICT, hint: 'superseded', message: /"k"/ });
    await client.runs.cancel(next.id);
    const replay = await client.dead.replay(dead.id);
    t.equal((await client.runs.submit('a', update(3))).id, replay.id);
  }),
);

t.test('replaying all dead letters runs only the newest of a key', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const failing = await worker({ p: () => Promise.reject(new NonRetryable('bad')) });
    for (const value of [1, 2, 3]) await client.runs.result((await client.runs.submit('a', update(value))).id);
    await failing.stop();
    const seen: number[] = [];
    await worker({ p: (value: number) => void seen.push(value) });
    for (const done of [1, 0]) {
      t.match(await (await client.bulk.runs('a', 'replay')).apply(), { done, skipped: 2 });
      await elapse(2_000);
    }
    t.same(seen, [3]);
  }),
);

t.test('an update does not overtake an earlier one that uploads its arguments', (t) =>
  onStage(async ({ client, worker }) => {
    await worker({ p: (value: string) => value.length });
    for (const submitLast of [
      () => client.runs.submit('a', update('last')),
      () => client.runs.submitMany('a', [update('last')]),
    ]) {
      const [{ id }] = await Promise.all([client.runs.submit('a', update('x'.repeat(100_000))), submitLast()]);
      t.match(await client.runs.result(id), { value: 4 });
    }
  }),
);

t.test('settings that contradict debounce are refused by name', (t) =>
  onStage(async ({ client, worker }) => {
    const cases: [object, RegExp][] = [
      [{ delayMs: 5 }, /debounce and delayMs/],
      [{ runAtMs: new Date('2030-01-01') }, /debounce and runAtMs/],
      [{ startWithinMs: 5 }, /debounce never drops an update, but startWithinMs/],
      [{ parts: 2 }, /debounce and parts/],
      [{ broadcast: true }, /debounce and broadcast/],
      [{ debounce: { ...debounce, maxDelayMs: 999 } }, /maxDelayMs .* is less than debounce.delayMs/],
      [{ debounce: { key: 'k' } }, /debounce.delayMs is missing/],
      [{ debounce: { delayMs: 1 } }, /debounce.key/],
      [{ debounce: { key: 'k'.repeat(257), delayMs: 1 } }, /debounce.key has 257 bytes/],
    ];
    for (const [bad, message] of cases)
      await t.rejects(client.runs.submit('a', { ...update(), ...bad }), { code: ErrorCode.INVALID, message });
    await t.rejects(client.runs.map('a', { processor: 'p', items: [1], debounce } as never), { message: /debounce/ });
    await worker({ caller: (_: unknown, { call }: ProcessorContext) => call('child', update() as never) });
    const { id } = await client.runs.submit('a', { processor: 'caller', retry: { attemptsMax: 1 } });
    t.match((await client.runs.result(id)).error, /debounce.*runs.submit in a step/);
  }),
);

for (const [when, afterMs] of [
  ['before', 2_000],
  ['after', 20_000],
] as const) {
  t.test(`a successor that is submitted ${when} a failure replaces the run instead of its retry`, (t) =>
    onStage(async ({ client, worker, elapse, outage }) => {
      const seen: string[] = [];
      await worker({
        async p(value: string) {
          seen.push(value);
          await elapse(5_000);
          if (value === 'wrong') throw new Error('not accepted');
        },
      });
      const settings = { key: 'c', concurrency: 1, retry: { delaysMs: [600_000] } };
      const first = await client.runs.submit('a', { ...update('wrong'), ...settings });
      const awaited = client.runs.result(first.id, 60_000);
      await elapse(afterMs);
      const second = await client.runs.submit('a', { ...update('right'), ...settings });
      const replaced = { state: 'CANCELLED', attempt: 1, error: /^replaced by a newer run with its debounce key/ };
      t.match(await awaited, replaced);
      t.match(await client.runs.result(second.id, 10_000), { state: 'SUCCEEDED', attempt: 1 });
      await outage(700_000);
      await elapse(30_000);
      t.match(await client.runs.get(first.id), replaced);
      t.same(seen, ['wrong', 'right']);
    }),
  );
}

t.test('a successor replaces a run that only waits for another try of its first step', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const publish = (value: string) => elapse(5_000).then(() => value === 'right' || Promise.reject(new Error('no')));
    await worker({ p: (value, { step }) => step('a', () => publish(value), { retry: { delaysMs: [600_000] } }) });
    for (const afterMs of [2_000, 20_000]) {
      const first = await client.runs.submit('a', update('wrong'));
      await elapse(afterMs);
      const second = await client.runs.submit('a', update('right'));
      t.equal((await client.runs.result(second.id, 30_000)).state, 'SUCCEEDED');
      t.match(await client.runs.get(first.id), { state: 'CANCELLED', error: /^replaced/ });
    }
  }),
);
