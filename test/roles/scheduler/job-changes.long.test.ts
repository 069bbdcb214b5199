import { once } from 'node:events';
import { ErrorCode } from '../../../src/base/errors.js';
import { NonRetryable } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, Peak, range, type Stage } from './policy-world.js';

const daily = { count: 1, perMs: 86_400_000 };

async function runTimes({ client }: Stage, count: number): Promise<string[]> {
  const ids: string[] = [];
  for (const _ of range(count)) ids.push((await client.jobs.run('a', 'j')).id);
  return ids;
}

for (const [before, after, most] of [
  [{ concurrency: 1 }, { concurrency: 3 }, 3],
  [{ concurrency: 4 }, { concurrency: 2 }, 2],
  [{}, { key: 'db', concurrency: 2 }, 2],
  [{ key: 'db', rate: daily }, { key: null, rate: null }, 6],
  [{ parts: 2, concurrency: 1 }, { concurrency: 5 }, 5],
  [{}, { overlap: 'queue-all' }, 1],
  [{ overlap: 'queue-all' }, { overlap: 'allow' }, 6],
] as const) {
  t.test(`waiting runs follow a change from ${JSON.stringify(before)} to ${JSON.stringify(after)}`, (t) =>
    onStage(async (stage) => {
      const { client, worker, elapse } = stage;
      await client.jobs.put('a', 'j', { processor: 'p', overlap: 'allow', ...before });
      const ids = await runTimes(stage, 6);
      await client.jobs.update('a', 'j', after);
      const peak = new Peak();
      await worker({ p: () => peak.during(elapse(1_000)) }, { slots: 20 });
      for (const id of ids) await client.runs.result(id);
      t.equal(peak.most, most);
    }),
  );
}

for (const change of [{ concurrency: 1 }, { overlap: 'queue-all' }] as const) {
  t.test(`after a change to ${JSON.stringify(change)}, a run waits for all that are executing`, (t) =>
    onStage(async (stage) => {
      const { client, worker, elapse } = stage;
      let executing = 0;
      const others: number[] = [];
      await worker({
        p: async () => {
          await elapse(1_000 * others.push(executing++));
          executing--;
        },
      });
      await client.jobs.put('a', 'j', { processor: 'p', overlap: 'allow' });
      await runTimes(stage, 3);
      await client.jobs.update('a', 'j', change);
      await client.runs.result((await runTimes(stage, 1))[0]!);
      t.same(others, [0, 1, 2, 0]);
    }),
  );
}

t.test("a replay has its job's current limits and workers", (t) =>
  onStage(async ({ client, worker }) => {
    const old = await worker({ p: () => Promise.reject(new NonRetryable('no')) }, { tags: ['old'] });
    await client.jobs.put('a', 'j', { processor: 'p', tags: ['old'], rate: daily });
    const dead = await client.runs.result((await client.jobs.run('a', 'j')).id);
    await old.drain();
    await client.jobs.update('a', 'j', { tags: null, rate: null });
    await worker({ p: () => 'done' });
    t.match(await client.runs.result((await client.dead.replay(dead.id)).id, 10_000), { value: 'done' });
  }),
);

for (const [wrong, right] of [
  [{ tags: ['gone'] }, { tags: null }],
  [{ worker: 'gone' }, { worker: 'w' }],
  [{ strategy: 'plugin:gone' }, { strategy: null }],
  [{ broadcast: true, tags: ['gone'] }, { tags: null }],
  [
    { broadcast: true, processor: 'gone' },
    { broadcast: null, processor: 'p' },
  ],
  [{ parts: 2, processor: 'gone' }, { processor: 'p' }],
  [{ parts: 2, summary: 'gone' }, { summary: 'p' }],
] as const) {
  t.test(`a run that waits because of ${JSON.stringify(wrong)} succeeds when its job is corrected`, (t) =>
    onStage(async ({ client, worker, elapse, outage }) => {
      await worker({ p: () => {} }, { workerId: 'w' });
      await client.jobs.put('a', 'j', { processor: 'p', ...wrong });
      const { id } = await client.jobs.run('a', 'j');
      await elapse(3_000);
      t.not((await client.runs.get(id)).state, 'SUCCEEDED');
      await client.jobs.update('a', 'j', right);
      await outage(100);
      t.match(await client.runs.result(id, 15_000), { state: 'SUCCEEDED' });
    }),
  );
}

t.test('a run changes its processor only if it must, and then takes the arguments unless it has its own', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const calls: unknown[] = [];
    const call = (name: string) => async (args: unknown) => {
      calls.push([name, args]);
      await elapse(5_000);
    };
    await client.jobs.put('a', 'j', { processor: 'old', arguments: 1, overlap: 'queue-all' });
    for (const options of [{}, {}, {}, { arguments: 'own' }]) await client.jobs.run('a', 'j', options);
    const changed = await client.jobs.update('a', 'j', { processor: 'new', arguments: 2 });
    t.match(changed.problemReason, { code: 'formerSettings', wait: { processor: 'old' }, needs: { processor: 'new' } });
    const old = await worker({ old: call('old') });
    await worker({ new: call('new') });
    await elapse(7_000);
    await old.drain();
    await elapse(15_000);
    t.same(calls, [
      ['old', 1],
      ['old', 1],
      ['new', 2],
      ['new', 'own'],
    ]);
  }),
);

for (const [settings, waiting] of [
  [{}, 1],
  [{ parts: 2 }, 1],
  [{ overlap: 'queue-all', queueMax: 3 }, 3],
] as const) {
  t.test(`without a worker, the queue of a job with ${JSON.stringify(settings)} holds ${waiting}`, (t) =>
    onStage(async ({ client, elapse }) => {
      await client.jobs.put('a', 'j', { processor: 'p', everyMs: 1_000, ...settings });
      await elapse(8_000);
      await t.rejects(client.jobs.run('a', 'j'), { code: ErrorCode.CONFLICT });
      t.equal((await client.jobs.get('a', 'j')).fires, waiting);
    }),
  );
}

for (const overlap of ['queue-one', 'skip'] as const) {
  t.test(`with ${overlap}, an outage is blamed for its skips, and a slow run for its own`, (t) =>
    onStage(async ({ client, worker, elapse, outage }) => {
      let runMs = 50;
      await worker({ p: () => elapse(runMs) });
      await client.jobs.put('a', 'j', { processor: 'p', everyMs: 500, overlap });
      await elapse(3_000);
      await outage(20_000);
      await elapse(6_000);
      const { skippedBy } = await client.jobs.get('a', 'j');
      t.same([skippedBy!.overlap, skippedBy!.missed + skippedBy!.merged > 30], [0, true]);
      runMs = 2_000;
      await elapse(3_000);
      const later = (await client.jobs.get('a', 'j')).skippedBy!;
      t.same([later.overlap > 0, later.missed], [true, skippedBy!.missed]);
    }),
  );
}

t.test('the replayed parts of an ended parent follow new limits', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const old = await worker({ p: () => Promise.reject(new NonRetryable('no')) });
    await client.jobs.put('a', 'j', { processor: 'p', parts: 3 });
    const parent = await client.runs.result((await client.jobs.run('a', 'j')).id);
    await old.drain();
    for (const { id } of await client.dead.list('a')) if (id !== parent.id) await client.dead.replay(id);
    await client.jobs.update('a', 'j', { concurrency: 1 });
    const peak = new Peak();
    await worker({ p: () => peak.during(elapse(1_000)) }, { slots: 3 });
    await elapse(5_000);
    t.equal(peak.most, 1);
  }),
);

t.test("a run that a stopping worker has handed back leaves the job's queue free", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const stopping = await worker({
      p: async (_, { signal }) => {
        await once(signal, 'abort');
        throw signal.reason;
      },
    });
    await client.jobs.put('a', 'j', { processor: 'p' });
    await client.jobs.run('a', 'j');
    await elapse(1_000);
    await stopping.stop();
    await elapse(1_000);
    await t.resolves(client.jobs.run('a', 'j'));
    await t.rejects(client.jobs.run('a', 'j'), { code: ErrorCode.CONFLICT });
  }),
);
