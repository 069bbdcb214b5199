import { TaskdClient } from '../../../src/client/client.js';
import { type Answer, openHttpServer } from '../../support/http-server.js';
import t, { type Test } from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers });
t.teardown(() => client.close());

interface Stored {
  readonly name: string;
  readonly value: unknown;
  readonly isLeftOut?: true;
}

/** Stores the results as steps, and takes the run again. */
async function resumed(t: Test, app: string, loadsValues: boolean, results: readonly string[]) {
  const { id } = await client.runs.submit(app, { processor: 'p' });
  const body = { processors: ['p'], steps: true, loadsValues };
  const worker = (await ask('POST', `/apps/${app}/workers`, { body })).body.id;
  t.teardown(() => ask('DELETE', `/workers/${worker}`));
  const take = async () => {
    const [run] = (await ask('POST', `/workers/${worker}/take`, { body: { waitMs: 30_000 } })).body.runs;
    const post = (name: string, body?: object): Promise<Answer> =>
      ask('POST', `/workers/${worker}/${name}`, { body: { leaseToken: run.leaseToken, ...body } });
    return { steps: run.steps.slice(0, results.length) as Stored[], post };
  };
  const { post } = await take();
  for (const [i, result] of results.entries()) await post('steps', { name: `s${i}`, result });
  const [again] = (await post('values', { names: ['s0'] })).body.steps;
  t.ok(again.value === results[0], 'the server gives a value again that it has dropped');
  await post('waits', { name: 'go' });
  await post('suspensions');
  await client.runs.signal(id, 'go');
  return take();
}

const text = (i: number, size: number): string => String(i).padEnd(size, 'x');

t.test('a worker that loads values gets a bounded part of them in each answer', async (t) => {
  const results = Array.from({ length: 45 }, (_, i) => text(i, i % 9 === 0 ? 200_000 : 60_000));
  const { steps, post } = await resumed(t, 'loads', true, results);
  t.ok(JSON.stringify(steps).length < 1_100_000);
  let answers = 0;
  for (; steps.some(({ isLeftOut }) => isLeftOut); answers++) {
    const names = steps.filter(({ isLeftOut }) => isLeftOut).map(({ name }) => name);
    for (const step of (await post('values', { names })).body.steps) steps[Number(step.name.slice(1))] = step;
  }
  t.equal(answers, 3);
  t.ok(steps.every(({ value }, i) => value === results[i]));
  t.match(await post('values', { names: ['other'] }), { status: 400 });
  await post('reports');
});

t.test('any other worker gets all values with its run, and when it asks for a step again', async (t) => {
  const results = Array.from({ length: 40 }, (_, i) => text(i, i % 2 === 0 ? 1_000_000 : 60_000));
  const { steps, post } = await resumed(t, 'whole', false, results);
  t.ok(steps.every((step, i) => step.value === results[i] && !('isLoadable' in step)));
  t.ok((await post('steps', { name: 's1', result: 'new' })).body.value === results[1]);
  await post('reports');
});
