import { TaskdClient } from '../../../src/client/client.js';
import { type Answer, openHttpServer } from '../../support/http-server.js';
import t, { type Test } from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers });
t.teardown(() => client.close());

const refused = (message: RegExp) => ({ body: { error: { message } } });

/** Submits a run with these signals in its inbox. `take` gives it, with a `post` that sends requests about it. */
async function flow(t: Test, app: string, signals: Record<string, unknown>) {
  const { id } = await client.runs.submit(app, { processor: 'p' });
  for (const [name, value] of Object.entries(signals)) await client.runs.signal(id, name, value);
  const worker = (await ask('POST', `/apps/${app}/workers`, { body: { processors: ['p'], steps: true } })).body.id;
  t.teardown(() => ask('DELETE', `/workers/${worker}`));
  const take = async () => {
    const [run] = (await ask('POST', `/workers/${worker}/take`, { body: { waitMs: 30_000 } })).body.runs;
    const post = (name: string, body?: object): Promise<Answer> =>
      ask('POST', `/workers/${worker}/${name}`, { body: { leaseToken: run.leaseToken, ...body } });
    return { ...run, post };
  };
  return { id, take };
}

t.test('waits that begin together end in the order of their signals, and a restart gets the loser', async (t) => {
  const { id, take } = await flow(t, 'race', { reject: 1, approve: Buffer.from('2') });
  const first = await take();
  const group = { waits: [{ name: 'approve' }, { name: 'reject' }], sleeps: [{ name: 'day', delayMs: 86_400_000 }] };
  const { steps } = (await first.post('wait-groups', { ...group, inOrder: true })).body;
  t.match(steps, [
    { signal: 'approve', form: 'bytes', valueBase64: 'Mg==', place: 4 },
    { signal: 'reject', form: 'json', value: 1, sent: /^20/, place: 3 },
    { kind: 'sleep', state: 'waiting' },
  ]);
  await first.post('statuses', { number: 1, value: { round: 1 } });
  t.equal((await first.post('reports', { restart: true, arguments: [2], unreadWaits: ['approve'] })).status, 204);

  const second = await take();
  t.match(second, { id, arguments: [2], attempt: 1, steps: { length: 0 }, isResumed: false });
  t.not(second.idempotencyBase, first.idempotencyBase);
  const wait = (await second.post('waits', { names: ['reject', 'approve'] })).body;
  t.match(wait, { name: 'taskd.signals #1', signal: 'approve', signals: ['reject', 'approve'], number: 1 });
  await second.post('reports', { result: 1, unreadWaits: [wait.name] });
  t.match(await client.runs.result(id), { status: { round: 1 }, restarts: 1, unreadSignals: 1 });
});

t.test('a reply reaches its sender, and is listed for the next execution', async (t) => {
  const { id, take } = await flow(t, 'reply', {});
  const first = await take();
  await first.post('waits', { name: 'add' });
  t.match(await first.post('replies', { wait: 'add' }), refused(/is no wait that has got a signal/));
  t.match(await first.post('waits', { names: ['add', 'stop'] }), refused(/"add" is still open/));
  await first.post('suspensions');
  const answer = client.runs.ask(id, 'add', 1);
  const { post } = await take();
  t.match((await post('replies', { wait: 'add', value: 7 })).body, { name: 'taskd.reply add', repliesTo: 'add' });
  t.equal(await answer, 7);
  t.match(await post('replies', { wait: 'add', value: 8 }), refused(/reply was called twice for the message of "add"/));
  await client.runs.signal(id, 'late');
  t.match((await post('waits', { name: 'late', until: '2020-01-01T00:00:00Z' })).body, { state: 'timed-out' });
});

t.test('wrong requests are refused, and a signal that is not JSON is marked', async (t) => {
  const { id, take } = await flow(t, 'wrong', {});
  const { post } = await take();
  t.match(await post('waits', { name: 'a', names: ['b'] }), refused(/either name or names/));
  t.match(await post('waits', { name: 'a', timeoutMs: 1, until: '2020-01-01T00:00:00Z' }), refused(/not both/));
  t.match(await post('wait-groups', { waits: [{ name: 'a' }, { name: 'a' }] }), refused(/used twice/));
  t.match(await post('statuses', { number: 1, value: 'x'.repeat(65_536) }), refused(/the status has 65538 bytes/));
  t.match(await post('reports', { restart: true, result: 1 }), refused(/without a result/));
  t.match(await post('reports', { arguments: 1 }), refused(/only with "restart"/));
  t.strictSame(await client.runs.steps(id), []);
  const other = new TaskdClient({ servers, codec: { encode: () => Buffer.from('?'), decode: () => 1 } });
  t.teardown(() => other.close());
  await other.runs.signal(id, 'coded', 1);
  t.match((await post('waits', { name: 'coded' })).body, { form: 'undecodable' });
});

t.test('a value that is too large gets a 413, and leaves the attempt to a final report', async (t) => {
  const { id, take } = await flow(t, 'large', {});
  const { post } = await take();
  const tooLarge = { status: 413, body: { error: { code: 'TOO_LARGE' } } };
  t.match(await post('statuses', { number: 1, value: 'x'.repeat(2 ** 16) }), tooLarge);
  t.match(await post('reports', { restart: true, arguments: 'x'.repeat(2 ** 26) }), tooLarge);
  t.equal((await post('reports', { error: 'too large', final: true })).status, 204);
  t.match(await client.runs.result(id), { state: 'DEAD', attempt: 1 });
});

t.test('an ask with a negative wait sends nothing', async (t) => {
  const { id, take } = await flow(t, 'negative', {});
  t.match(await ask('POST', `/runs/${id}/asks?waitMs=-1`, { body: { name: 'add' } }), { status: 400 });
  t.match((await (await take()).post('waits', { name: 'add' })).body, { state: 'waiting' });
});
