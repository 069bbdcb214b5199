import { NonRetryable } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

t.test('jobs are paused, resumed and removed by name and processor', (t) =>
  onStage(async ({ client }) => {
    for (const name of ['a-b', 'a-x-b', 'a-b-c', 'b'])
      await client.jobs.put('a', name, { processor: name === 'a-b' ? 'q' : 'p' });
    const selection = await client.bulk.jobs('a', 'pause', { name: 'a-*b' });
    t.same(selection.ids, ['a-b', 'a-x-b']);
    t.same((await client.bulk.jobs('a', 'resume')).ids, [], 'selecting changes nothing');
    await client.jobs.remove('a', 'a-x-b');
    t.same(await selection.apply(), { total: 2, done: 1, skipped: 1 });
    t.same((await client.bulk.jobs('a', 'resume')).ids, ['a-b']);
    await (await client.bulk.jobs('a', 'remove', { processor: 'p' })).apply();
    t.match(await client.jobs.list('a'), [{ name: 'a-b', paused: true }]);
    await t.rejects(client.bulk.jobs('a', 'remove', { name: undefined as never }), { message: /omit it to match all/ });
  }),
);

t.test('jobs are selected by the filters of a search', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ p: () => Promise.reject(new NonRetryable('no')) });
    await client.jobs.put('a', 'x', { processor: 'p' });
    await client.jobs.put('a', 'x-2', { processor: 'p', owner: 'Billing' });
    await client.jobs.put('a', 'BILLS', { processor: 'p' });
    await client.jobs.run('a', 'x-2');
    await elapse(1_000);
    const ids = async (filter: object) => (await client.bulk.jobs('a', 'pause', filter)).ids;
    t.strictSame(await ids({ failing: true }), ['x-2']);
    t.strictSame(await ids({ text: 'bill' }), ['BILLS', 'x-2']);
    t.strictSame(await ids({ text: 'bill', name: 'x*' }), ['x-2']);
    t.strictSame(await ids({ text: 'x*' }), []);
    for (const filter of [{ text: ' ' }, { failing: false }]) await t.rejects(ids(filter), { message: /omit it/ });
  }),
);

t.test('dead letters are replayed and purged, at the given rate', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const failing = await worker({
      p: () => {
        throw new NonRetryable('no');
      },
    });
    await Promise.all(
      range(10).map((i) => client.runs.submit('a', { processor: 'p', key: i < 6 ? 'again' : 'never' })),
    );
    await elapse(1_000);
    await failing.drain();
    const fromMs = now();
    await (await client.bulk.runs('a', 'replay', { key: 'again' })).apply({ perSecond: 2 });
    t.equal(Math.round((now() - fromMs) / 1_000), 2);
    t.same(await (await client.bulk.runs('a', 'purge')).apply(), { total: 4, done: 4, skipped: 0 });
    t.match(await client.apps.stats('a'), { ready: 6, dead: 0 });
    await t.rejects(client.bulk.runs('a', 'purge', { states: ['READY'] }), { message: /DEAD, TIMED_OUT/ });
  }),
);

t.test('a parent stands for its parts', (t) =>
  onStage(async ({ client }) => {
    const { id } = await client.runs.map('a', { processor: 'p', items: range(3) });
    await client.runs.get(id);
    t.same((await client.bulk.runs('a', 'cancel')).ids, [id]);
    t.equal((await client.bulk.runs('a', 'cancel', { states: ['READY'] })).ids.length, 3);
  }),
);

t.test('a selection can be repeated without the older runs that have died since', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const fail = (): never => {
      throw new NonRetryable('no');
    };
    await client.runs.submit('a', { processor: 'late' });
    const { id } = await client.runs.submit('a', { processor: 'early' });
    await worker({ early: fail });
    await elapse(1_000);
    const { endedMs } = await client.runs.get(id);
    await worker({ late: fail });
    await elapse(1_000);
    t.equal((await client.bulk.runs('a', 'replay')).ids.length, 2);
    t.same((await client.bulk.runs('a', 'replay', { diedUntilMs: endedMs + 1 })).ids, [id]);
  }),
);
