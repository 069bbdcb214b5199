import { ErrorCode } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { type Answer, openHttpServer } from '../../support/http-server.js';
import t, { type Test } from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers });
t.teardown(() => client.close());

/** Submits a run. `take` gives it, with a `post` that sends requests about it. */
async function flow(t: Test, app: string) {
  const { id } = await client.runs.submit(app, { processor: 'p' });
  const body = { processors: ['p'], steps: true, announcesSteps: true, checksSteps: true };
  const worker = (await ask('POST', `/apps/${app}/workers`, { body })).body.id;
  t.teardown(() => ask('DELETE', `/workers/${worker}`));
  const take = async () => {
    const [run] = (await ask('POST', `/workers/${worker}/take`, { body: { waitMs: 30_000 } })).body.runs;
    const post = (name: string, body?: object): Promise<Answer> =>
      ask('POST', `/workers/${worker}/${name}`, { body: { leaseToken: run.leaseToken, ...body } });
    return { ...run, post };
  };
  return { id, take };
}

t.test('a signal that arrived in time has its place before a timer that has ended', async (t) => {
  const { id, take } = await flow(t, 'auction');
  await client.runs.signal(id, 'bid', 1);
  const first = await take();
  await first.post('sleeps', { name: 'closing', delayMs: 1, inOrder: true });
  await first.post('suspensions');
  const { steps, post } = await take();
  t.match(steps, [{ state: 'succeeded', place: 1 }]);
  t.match((await post('waits', { name: 'bid', beforeEntry: 1, inOrder: true })).body, { value: 1, place: 0.75 });
  await post('reports');
});

t.test('a refused signal fails its sender, and its wait is open again', async (t) => {
  const { id, take } = await flow(t, 'refusal');
  const first = await take();
  await first.post('waits', { name: 'add' });
  await first.post('suspensions');
  const refused = t.rejects(client.runs.ask(id, 'add', 1), { code: ErrorCode.INVALID, message: /no string/ });
  const second = await take();
  t.same((await second.post('signal-refusals', { wait: 'add', error: 'no string', trail: ['add', 'add'] })).body, {
    mustLeave: true,
  });
  await second.post('suspensions');
  await refused;
  const { steps, post } = await take();
  t.match(steps, [{ name: 'add', state: 'waiting' }]);
  t.match((await post('cancels', { kind: 'waitFor', name: 'add' })).body, { state: 'cancelled', isOwnCancel: true });
  await post('reports');
});

t.test('a restart waits for a call until that is cancelled', async (t) => {
  const { id, take } = await flow(t, 'window');
  const first = await take();
  await first.post('calls', { name: 'child', run: { processor: 'absent' } });
  await first.post('reports', { restart: true });
  t.match(await client.runs.get(id), { restarts: undefined, waitsFor: /the child of its call "child"/ });
  await client.runs.cancel((await client.runs.steps(id))[0]!.child!.runId!);
  const { post } = await take();
  await post('calls', { name: 'second', run: { processor: 'absent' } });
  t.match((await post('cancels', { kind: 'call', name: 'second' })).body, { isOwnCancel: true });
  t.match((await post('cancels', { kind: 'step' })).body.error, { message: /send the name/ });
  await post('reports', { restart: true });
  t.match(await client.runs.get(id), { restarts: 1 });
  await (await take()).post('reports');
});
