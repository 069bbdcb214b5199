import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

t.test('a client sees which worker is held back, also if a retry rule sets the delays', async (t) => {
  await onStage(async ({ client, worker, elapse }) => {
    let isBroken = true;
    const save = async (): Promise<void> => {
      if (isBroken) throw new Error('wrong password');
    };
    await worker({ save }, { workerId: 'broken', slots: 10, retryRule: () => 100 });
    for (const workerId of ['b', 'c']) await worker({ save: () => elapse(500) }, { workerId, slots: 10 });
    const submit = (): Promise<{ id: string }> =>
      client.runs.submit('a', { processor: 'save', retry: { attemptsMax: 3 } });
    const runs = await Promise.all(Array.from({ length: 200 }, submit));
    for (const { id } of runs) await client.runs.result(id);
    const { dead, workers } = await client.apps.stats('a');
    t.equal(dead, 0);
    t.match(
      workers.filter(({ heldBack }) => heldBack !== undefined),
      [{ workerId: 'broken', heldBack: [{ processor: 'save', error: 'Error: wrong password' }] }],
    );
    isBroken = false;
    await elapse(30_000);
    for (const { id } of await Promise.all(Array.from({ length: 5 }, submit))) await client.runs.result(id);
    t.ok((await client.apps.stats('a')).workers.every(({ heldBack }) => heldBack === undefined));
  });
});

t.test('the next try of a step goes to another worker, and failed tries hold a worker back', async (t) => {
  await onStage(async ({ client, worker, elapse }) => {
    const retry = { attemptsMax: 3, delaysMs: [200] };
    for (const workerId of ['broken', 'b', 'c']) {
      const write = (): Promise<void> =>
        workerId === 'broken' ? Promise.reject(new Error('wrong password')) : elapse(50);
      await worker({ save: (_, { step }) => step('write', write, { retry }) }, { workerId, slots: 10 });
    }
    const ids: string[] = [];
    for (let i = 0; i < 60; i++) {
      ids.push((await client.runs.submit('a', { processor: 'save' })).id);
      await elapse(30);
    }
    for (const id of ids) await client.runs.result(id);
    const { dead, workers } = await client.apps.stats('a');
    t.equal(dead, 0);
    t.match(
      workers.filter(({ heldBack }) => heldBack !== undefined),
      [{ workerId: 'broken', heldBack: [{ processor: 'save', error: 'Error: wrong password' }] }],
    );
  });
});

t.test('a lone worker tries a step again without suspending the run', async (t) => {
  await onStage(async ({ client, worker }) => {
    let executions = 0;
    let tries = 0;
    const write = (): void => {
      if (++tries < 3) throw new Error('not yet');
    };
    await worker({
      save: (_, { step }) => {
        executions++;
        return step('write', write, { retry: { attemptsMax: 3, delaysMs: [200] } });
      },
    });
    await client.runs.result((await client.runs.submit('a', { processor: 'save' })).id);
    t.same({ executions, tries }, { executions: 1, tries: 3 });
  });
});
