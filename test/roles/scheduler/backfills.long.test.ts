import { ErrorCode } from '../../../src/base/errors.js';
import { NonRetryable } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, Peak } from './policy-world.js';

t.test('a backfill leaves out the future, also of a paused job', (t) =>
  onStage(async ({ client, elapse, now }) => {
    const startMs = now() - 25_000;
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 10_000, startMs, paused: true });
    await elapse(6_000);
    const runs = await client.jobs.backfill('a', 'j', { fromMs: 0, toMs: now() + 1e10 });
    t.same(
      runs.map(({ fireMs }) => fireMs - startMs),
      [0, 10_000, 20_000, 30_000],
    );
    t.same(await client.jobs.backfill('a', 'j', { fromMs: now() + 1, toMs: now() + 60_000 }), []);
  }),
);

t.test('a backfill leaves out a fire that waits for its jitter', (t) =>
  onStage(async ({ client, elapse, now }) => {
    const startMs = now() + 2_000;
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 86_400_000, startMs, jitterMs: 86_400_000 });
    await elapse(3_000);
    t.same(await client.jobs.backfill('a', 'j', { fromMs: 0, toMs: now() }), []);
  }),
);

t.test("a backfill returns a fire's regular run while that waits for a retry", (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    await worker({ p: () => Promise.reject(new Error('no')) });
    const startMs = now() + 2_000;
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 600_000, startMs, retry: { delaysMs: [60_000] } });
    await elapse(3_000);
    const { id } = (await client.runs.list('a'))[0]!;
    const backfill = async () => (await client.jobs.backfill('a', 'j', { fromMs: 0, toMs: now() }))[0]!.id;
    t.equal(await backfill(), id);
    await client.runs.cancel(id);
    t.not(await backfill(), id);
  }),
);

for (const [settings, most] of [
  [{}, 1],
  [{ overlap: 'skip' }, 1],
  [{ overlap: 'queue-all', queueMax: 1 }, 1],
  [{ overlap: 'allow', queueMax: 1 }, 2],
] as const) {
  for (const backfillMs of [800, 3_500]) {
    t.test(`backfills of ${backfillMs} ms cost a job with ${JSON.stringify(settings)} no fire`, (t) =>
      onStage(async ({ client, worker, elapse }) => {
        const peak = new Peak();
        await worker({ p: (_, { fireMs }) => peak.during(elapse(fireMs! <= 5_000 ? backfillMs : 800)) });
        await client.jobs.put('a', 'j', { processor: 'p', everyMs: 1_000, ...settings });
        for (const { id } of await client.jobs.backfill('a', 'j', { fromMs: 1, toMs: 5_000 }))
          await client.runs.result(id);
        await elapse(30_000);
        t.same([(await client.jobs.get('a', 'j')).skipped, peak.most], [0, most]);
      }),
    );
  }
}

t.test('a job whose own runs are too slow still skips during a backfill, so the backfill ends', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ p: () => elapse(2_400) });
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 1_000, overlap: 'skip' });
    const runs = await client.jobs.backfill('a', 'j', { fromMs: 1, toMs: 4_000 });
    t.match(await client.runs.result(runs.at(-1)!.id, 120_000), { state: 'SUCCEEDED' });
    t.ok((await client.jobs.get('a', 'j')).skipped > 0);
  }),
);

t.test('a backfill that finds no worker lets no regular runs pile up', (t) =>
  onStage(async ({ client, elapse }) => {
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 1_000 });
    await client.jobs.backfill('a', 'j', { fromMs: 1, toMs: 2_000 });
    await elapse(10_000);
    t.equal((await client.jobs.get('a', 'j')).fires, 1);
  }),
);

for (const parts of [undefined, 2]) {
  const settings = { processor: 'p', everyMs: 1_000, ...(parts && { parts }) };
  const kind = parts ? 'a job with parts' : 'a plain job';

  t.test(`with cancel-previous, backfills of ${kind} cost no fire`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      await worker({ p: (_, { fireMs }) => elapse(fireMs! <= 5_000 ? 4_500 : 600) });
      await client.jobs.put('a', 'j', { ...settings, overlap: 'cancel-previous' });
      await client.jobs.backfill('a', 'j', { fromMs: 1, toMs: 2_001 });
      await elapse(40_000);
      const states = (await client.runs.list('a')).map(({ state }) => state);
      t.same([states.includes('CANCELLED'), (await client.jobs.get('a', 'j')).skipped], [false, 0]);
    }),
  );

  t.test(`with cancel-previous, fires wait for the replay of ${kind}, and then cancel slow runs again`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      let isBroken = true;
      await worker({ p: () => (isBroken ? Promise.reject(new NonRetryable('no')) : elapse(3_500)) });
      await client.jobs.put('a', 'j', { ...settings, overlap: 'cancel-previous', paused: true });
      const dead = await client.runs.result((await client.jobs.run('a', 'j')).id);
      isBroken = false;
      const replay = await client.dead.replay(dead.id);
      await client.jobs.update('a', 'j', { paused: false });
      const hasCancelled = async () => (await client.runs.list('a')).some(({ state }) => state === 'CANCELLED');
      t.match(await client.runs.result(replay.id), { state: 'SUCCEEDED' });
      t.notOk(await hasCancelled());
      await elapse(5_000);
      t.ok(await hasCancelled());
    }),
  );

  t.test(`a backfill of ${kind} replaces one that is being cancelled`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      await worker({ p: () => elapse(4_000) });
      await client.jobs.put('a', 'j', { ...settings, paused: true });
      const backfill = async () => (await client.jobs.backfill('a', 'j', { fromMs: 1, toMs: 1_001 }))[0]!.id;
      const first = await backfill();
      await elapse(1_000);
      await client.runs.cancel(first);
      const second = await backfill();
      t.not(second, first);
      await client.runs.result(first);
      t.equal(await backfill(), second);
    }),
  );

  t.test(`no dead letter of ${kind} is replayed beside a backfill of its fire`, (t) =>
    onStage(async ({ client, worker }) => {
      const broken = await worker({ p: () => Promise.reject(new NonRetryable('no')) });
      await client.jobs.put('a', 'j', { ...settings, paused: true });
      const backfill = async () => (await client.jobs.backfill('a', 'j', { fromMs: 1, toMs: 1_001 }))[0]!.id;
      const dead = await client.runs.result(await backfill());
      await broken.drain();
      const second = await backfill();
      for (const { id } of await client.dead.list('a'))
        await t.rejects(client.dead.replay(id), { code: ErrorCode.CONFLICT, message: /for the same fire/ });
      await client.runs.cancel(second);
      await t.resolves(client.dead.replay(dead.id));
    }),
  );
}
