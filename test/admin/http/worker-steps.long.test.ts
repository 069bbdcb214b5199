import { silentLogger } from '../../../src/base/logger.js';
import { uuidV5 } from '../../../src/base/uuids.js';
import { TaskdClient } from '../../../src/client/client.js';
import { Worker } from '../../../src/worker/worker.js';
import { type Answer, openHttpServer } from '../../support/http-server.js';
import t, { type Test } from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);

const submit = async (app: string): Promise<string> =>
  (await ask('POST', `/apps/${app}/runs`, { body: { processor: 'p' } })).body.id;
const ended = async (id: string) => (await ask('GET', `/runs/${id}?waitMs=30000`)).body;
const refused = (message: RegExp) => ({ status: 400, body: { error: { message } } });

/** Logs in a worker. Returns a function that takes one run, whose `post` sends requests about it. */
async function login(t: Test, app: string, steps = true) {
  const { id } = (await ask('POST', `/apps/${app}/workers`, { body: { processors: ['p'], steps } })).body;
  t.teardown(() => ask('DELETE', `/workers/${id}`));
  return async (waitMs = 30_000) => {
    const [run] = (await ask('POST', `/workers/${id}/take`, { body: { waitMs } })).body.runs;
    const post = (name: string, body?: object): Promise<Answer> =>
      ask('POST', `/workers/${id}/${name}`, { body: { leaseToken: run.leaseToken, ...body } });
    return run && { ...run, post };
  };
}

t.test('a run stores a step, calls a child and waits for a signal, with one slot', async (t) => {
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  const take = await login(t, 'flow');
  const id = await submit('flow');
  const first = await take();
  t.match(first, { id, steps: { length: 0 }, isCancelled: false });
  t.match((await first.post('steps', { name: 'charge', result: { n: 1 } })).body, {
    state: 'succeeded',
    value: { n: 1 },
  });
  const call = { name: 'label', run: { processor: 'p', arguments: 7 } };
  t.match((await first.post('waits', { name: 'packed' })).body, { kind: 'waitFor', state: 'waiting' });
  t.match((await first.post('calls', call)).body, { kind: 'call', state: 'waiting' });
  t.equal((await first.post('suspensions')).status, 204);

  const child = await take();
  t.match(child, { arguments: 7, steps: { length: 0 } });
  t.not(child.idempotencyBase, first.idempotencyBase);
  await child.post('reports', { result: 'printed' });
  const second = await take();
  const label = { name: 'label', state: 'succeeded', value: 'printed', child: child.id };
  const steps = [{ name: 'charge', value: { n: 1 } }, { name: 'packed', state: 'waiting' }, label];
  t.match(second, { id, attempt: 1, idempotencyBase: first.idempotencyBase, steps });
  t.match((await second.post('steps', { name: 'charge', result: 2 })).body, { value: { n: 1 } }, 'the first one stays');
  t.match((await second.post('calls', call)).body, label);

  // The server reads the signal with the next step, but the worker hasn't heard of it when it suspends the run.
  await client.runs.signal(id, 'packed', 'box');
  await second.post('sleeps', { name: 'month', delayMs: 2_592_000_000 });
  await second.post('suspensions');
  const third = await take();
  t.match((await third.post('waits', { name: 'packed' })).body, { state: 'succeeded', value: 'box' });
  await third.post('reports', { result: 'done' });
  t.match(await ended(id), { state: 'SUCCEEDED', result: 'done', attempt: 1 });
});

t.test("a step's key is the UUID of version 5 in the run's namespace, also in the library", async (t) => {
  const dns = '6ba7b810-9dad-11d1-80b4-00c04fd430c8';
  t.equal(uuidV5(dns, 'python.org'), '886313e1-3b8a-5372-9b90-0c9aee199e5d', "as in Python's uuid.uuid5");
  const { id: http } = (await ask('POST', '/apps/keys/workers', { body: { processors: ['p'], steps: true } })).body;
  const id = await submit('keys');
  const [{ idempotencyBase }] = (await ask('POST', `/workers/${http}/take`, { body: { waitMs: 30_000 } })).body.runs;
  await ask('DELETE', `/workers/${http}`);
  const worker = new Worker({
    ...{ servers, app: 'keys', logger: silentLogger },
    processors: { p: (_, { step }) => step('charge', ({ idempotencyKey }) => idempotencyKey) },
  });
  await worker.start();
  t.teardown(() => worker.stop());
  t.equal((await ended(id)).result, uuidV5(idempotencyBase, 'charge'));
});

t.test('wrong steps are refused, and a replay does the failed step again', async (t) => {
  const take = await login(t, 'wrong');
  const id = await submit('wrong');
  const { post } = await take();
  await post('steps', { name: 'a' });
  t.match(await post('steps', { name: 'a' }), refused(/"a" is used twice/));
  t.match(await post('steps', { name: 'b', result: 1, error: 'x' }), refused(/either a result or an error/));
  t.match(await post('sleeps', { name: 'b' }), refused(/either delayMs or until/));
  t.match(await post('calls', { name: 'b', run: { processor: 'p', priority: 99 } }), refused(/priority/));
  t.match(await post('suspensions'), refused(/no step of the run is waiting/));
  t.match((await post('steps', { name: 'b', error: 'no money' })).body, { state: 'failed', error: 'no money' });
  await post('reports', { error: 'no money', final: true });
  t.match(await post('steps', { name: 'c' }), { status: 404 });

  await ask('POST', `/runs/${id}/replay`);
  const replay = await take();
  t.match(replay.steps, [{ name: 'a' }]);
  t.match(
    await replay.post('waits', { name: 'a' }),
    refused(/"a" as a step, but the code uses the name for a waitFor/),
  );
});

t.test("the password of a URL in a worker's error is not stored", async (t) => {
  const take = await login(t, 'secret');
  const id = await submit('secret');
  const { post } = await take();
  const error = 'no answer from redis://:hush@cache.test';
  t.equal((await post('steps', { name: 'a', error })).body.error, 'no answer from redis://cache.test');
  await post('reports', { error, final: true });
  t.match((await ended(id)).error, 'no answer from redis://cache.test');
});

t.test('a cancel ends the open waits once, and the worker compensates', async (t) => {
  const take = await login(t, 'cancel');
  const id = await submit('cancel');
  const first = await take();
  await first.post('waits', { name: 'packed' });
  await first.post('suspensions');
  await ask('POST', `/runs/${id}/cancel`);
  const second = await take();
  t.match(second, { isCancelled: true, steps: [{ name: 'packed', state: 'cancelled' }] });
  t.match((await second.post('sleeps', { name: 'nap', delayMs: 60_000 })).body, { state: 'cancelled' });
  await second.post('calls', { name: 'refund', run: { processor: 'p' }, cancellable: false });
  await second.post('suspensions');
  await (await take()).post('reports', { result: 'refunded' });
  const third = await take();
  t.match(third.steps.at(-1), { name: 'refund', value: 'refunded' });
  await third.post('reports');
  t.match(await ended(id), { state: 'CANCELLED' });
});

t.test('a worker without steps stores none, and gets no run that has some', async (t) => {
  const plain = await login(t, 'mixed', false);
  await submit('mixed');
  const run = await plain();
  t.equal(run.steps, undefined);
  t.match(await run.post('steps', { name: 'a' }), refused(/"steps": true/));
  await run.post('reports');

  const stepper = (await ask('POST', '/apps/resumed/workers', { body: { processors: ['p'], steps: true } })).body.id;
  const id = await submit('resumed');
  const [{ leaseToken }] = (await ask('POST', `/workers/${stepper}/take`)).body.runs;
  await ask('POST', `/workers/${stepper}/steps`, { body: { leaseToken, name: 'a' } });
  await ask('DELETE', `/workers/${stepper}`);
  const take = await login(t, 'resumed', false);
  const later = await submit('resumed');
  t.match(await take(), { id: later });
  t.match((await ask('GET', `/runs/${id}`)).body, { state: 'READY' });
});

t.test('a signal creates its run, and further waits for its name carry a number', async (t) => {
  const name = 'v'.repeat(256);
  const signal = (value: number) =>
    ask('POST', '/apps/votes/idempotency-keys/k/signals', { body: { name, value, submit: { processor: 'p' } } });
  t.equal((await signal(1)).status, 204);
  const take = await login(t, 'votes');
  const { post } = await take();
  t.match(await post('waits', { name, number: 2 }), refused(/wait 1 .* has not begun/));
  t.match((await post('waits', { name })).body, { value: 1, signal: name, number: 1 });
  t.match((await post('waits', { name, number: 1 })).body, { value: 1 }, 'a repeated request');
  t.match((await post('waits', { name, number: 2 })).body, { state: 'waiting', signal: name, number: 2 });
  t.match(await post('waits', { name, number: 3 }), refused(/ #2" is still open/));
  await post('suspensions');
  await signal(2);
  await signal(3);
  const second = await take();
  t.match(second.steps, [{ value: 1 }, { value: 2, number: 2 }]);
  t.match(await second.post('waits', { name: second.steps[1].name }), refused(/for another signal/));
  t.match((await second.post('waits', { name, number: 3 })).body, { value: 3 });
});

t.test('a patch is false for a run that has passed its place, and stays as it was stored', async (t) => {
  const take = await login(t, 'patch');
  const id = await submit('patch');
  const patched = async (
    run: { post(name: string, body: object): Promise<Answer> },
    name: string,
    ...reached: string[]
  ) => (await run.post('patches', { name, reached })).body.patched;
  const first = await take();
  t.equal(await patched(first, 'early'), true);
  await first.post('steps', { name: 'a' });
  await first.post('waits', { name: 'go' });
  await first.post('suspensions');
  await ask('POST', `/runs/${id}/signals`, { body: { name: 'go' } });
  const second = await take();
  t.equal(await patched(second, 'early'), true);
  t.equal(await patched(second, 'middle', 'a'), false);
  t.equal(await patched(second, 'late', 'go'), true);
  t.equal(await patched(second, 'middle'), false);
  const { steps } = (await ask('GET', `/runs/${id}/steps`)).body;
  t.match(steps[3], { name: 'taskd.patched middle', value: false });
});

t.test('a resumption says what was seen, and repeats no lines of a worker that sends its requests again', async (t) => {
  const take = await login(t, 'lines');
  const id = await submit('lines');
  for (let execution = 1; execution <= 3; execution++) {
    const { post, isResumed, steps } = await take();
    t.equal(isResumed, execution > 1);
    if (execution === 3) t.match(steps, [{ isSeen: true }, { isSeen: false }]);
    for (let round = 1; round <= execution; round++) {
      await post('logs', { text: 'same' });
      await post('logs', { text: `${round}/4`, progress: round / 4 });
      if (round < 3) await post('waits', { name: 'go', number: round });
    }
    await post(execution < 3 ? 'suspensions' : 'reports');
    if (execution < 3) await ask('POST', `/runs/${id}/signals`, { body: { name: 'go' } });
  }
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  const texts: string[] = [];
  for await (const { text } of client.runs.logs(id, { follow: true })) texts.push(text);
  t.same(texts, ['same', '1/4', 'same', '2/4', 'same', '3/4']);
});
