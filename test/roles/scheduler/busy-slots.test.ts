import t from '../../support/tap.js';
import { onStage, range } from './policy-world.js';

t.test('prefetched runs occupy no slot', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const submit = async (ms: number) => (await client.runs.submit('a', { processor: 'work', arguments: ms })).id;
    const workers = async () => (await client.apps.stats('a')).workers;
    await worker({ work: (ms: number) => elapse(ms) }, { slots: 3, prefetch: 8 });
    // Only a worker whose runs end quickly gets more in advance.
    for (const id of await Promise.all(range(30).map(() => submit(1)))) await client.runs.result(id);
    const ids = await Promise.all(range(5).map(() => submit(600)));
    await elapse(100);
    t.match(await workers(), [{ slots: 3, busy: 3, capacity: 11, leases: 5 }]);
    for (const id of ids) await client.runs.result(id);
    t.match(await workers(), [{ slots: 3, busy: 0, leases: 0 }]);
  }),
);
