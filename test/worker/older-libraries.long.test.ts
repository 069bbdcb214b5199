/** Payloads with types, where they meet a worker of 0.5.0. `npm run e2e -- beside` has the real libraries. */

import { deserialize, serialize } from 'node:v8';
import { digestOf, formatDigest } from '../../src/base/digest.js';
import { ErrorCode } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import type { PayloadCodec } from '../../src/model/payload.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { openHttpServer } from '../support/http-server.js';
import { olderWorker } from '../support/older-worker.js';
import { poll } from '../support/poll.js';
import t from '../support/tap.js';

const { StepKind, Outcome } = taskd;
const { ask, servers } = await openHttpServer(t);
const common = { servers, logger: silentLogger };
const codec: PayloadCodec = {
  encode: (value) => serialize(value).map((byte) => ~byte),
  decode: (bytes) => deserialize(bytes.map((byte) => ~byte)),
};
const client = new TaskdClient(common);
const coded = new TaskdClient({ ...common, codec });
t.teardown(() => Promise.all([client.close(), coded.close()]));

const id64 = 2n ** 63n + 1n;
const due = new Date(0);
const large = Buffer.alloc(70_000, 7);
const result = (name: string) => ({ kind: StepKind.STEP_KIND_RESULT, name, value: Buffer.from('1') });
const waitFor = (name: string) => ({ kind: StepKind.STEP_KIND_WAIT, name });

async function newerWorker(app: string, p: (args: unknown, context: TaskContext) => unknown, options: object = {}) {
  const worker = new Worker({ ...common, app, processors: { p }, ...options });
  await worker.start();
  return worker;
}

const needsLibrary = (id: string) =>
  poll(async () => /library of taskd 0\.6\.0/.test((await client.runs.get(id)).waitsFor));
const isSuspended = (id: string) => poll(async () => (await client.runs.get(id)).state === 'SCHEDULED');

t.test('an older worker gets exactly the bytes, and an artifact has exactly those', async (t) => {
  const older = await olderWorker(t, servers, 'bytes');
  for (const bytes of [Buffer.from('{"a":1}'), Buffer.of(255), Buffer.of()]) {
    await client.runs.submit('bytes', { processor: 'p', arguments: bytes });
    t.same([...(await older.take()).dispatch.arguments], [...bytes]);
  }
  await client.runs.submit('bytes', { processor: 'p', arguments: large });
  const { dispatch } = await older.take();
  t.same([dispatch.arguments.length, dispatch.argumentsArtifact], [0, formatDigest(digestOf(large))]);
});

t.test('large bytes stay bytes on each way, also if they are JSON', async (t) => {
  for (const size of [70_000, 2_000_000]) {
    for (const [app, sender, options] of [
      [`large-${size}`, client, {}],
      [`large-coded-${size}`, coded, { codec }],
    ] as const) {
      const bytes = Buffer.from(JSON.stringify('x'.repeat(size)));
      const got: unknown[] = [];
      const p = async (args: unknown, context: TaskContext) => {
        got.push(args);
        if (context.caller !== undefined || context.job !== '') return args;
        got.push(await context.step('own', () => args), (await context.waitFor('signal')).value);
        got.push(await context.call('child', { processor: 'p', arguments: args }));
        return args;
      };
      const worker = await newerWorker(app, p, options);
      const { id } = await sender.runs.submit(app, { processor: 'p', arguments: bytes });
      await sender.runs.signal(id, 'signal', bytes);
      got.push((await sender.runs.result(id)).value, sender.decode((await sender.runs.get(id)).arguments));
      await sender.jobs.put(app, 'job', { processor: 'p', arguments: bytes });
      await sender.jobs.update(app, 'job', { priority: 1 });
      got.push((await sender.runs.result((await sender.jobs.run(app, 'job')).id)).value);
      t.same(new Set(got.map((each) => Buffer.isBuffer(each) && each.equals(bytes))), new Set([true]), app);
      const types = sender === client ? 'bytes' : ['codec', 'bytes'];
      const { argumentsTypes, resultTypes } = (await ask('GET', `/runs/${id}`)).body;
      t.same([argumentsTypes, resultTypes], [types, types], `${app}, over HTTP`);
      await worker.drain();
    }
  }
});

t.test("an older worker gets a codec's output without the digests beside it", async (t) => {
  const value = { file: formatDigest(digestOf(large)) };
  const older = await olderWorker(t, servers, 'digests');
  const { id } = await coded.runs.submit('digests', { processor: 'p', arguments: value });
  await coded.runs.signal(id, 'file', value);
  const lease = await older.take();
  await lease.store(waitFor('file'));
  for (const payload of [lease.dispatch.arguments, (await lease.read())[1]!.value])
    t.same([...payload], [...codec.encode(value)]);
});

t.test('bytes that have passed a codec wait for a newer worker, and use no attempt', async (t) => {
  for (const bytes of [Buffer.of(1), large]) {
    const app = `coded-${bytes.length}`;
    const older = await olderWorker(t, servers, app);
    const given = await coded.runs.submit(app, { processor: 'p', arguments: bytes, retry: { attemptsMax: 1 } });
    await needsLibrary(given.id);

    const signalled = await coded.runs.submit(app, { processor: 'p' });
    const lease = await older.take();
    t.equal(String(lease.dispatch.run), signalled.id.split(':')[1], 'other runs pass');
    await lease.store(waitFor('file'));
    await coded.runs.signal(signalled.id, 'file', bytes);
    await lease.store(result('meanwhile'));
    await t.rejects(lease.read(), { code: ErrorCode.CONFLICT, message: /upgrade the worker to 0\.6\.0/ });
    await needsLibrary(signalled.id);

    const p = async (args: unknown, context: TaskContext) => args ?? (await context.waitFor('file')).value;
    const worker = await newerWorker(app, p, { codec });
    for (const { id } of [given, signalled]) {
      const { value, attempt } = await coded.runs.result(id);
      t.same([bytes.equals(value as Buffer), attempt], [true, 1]);
    }
    await worker.drain();
  }
});

t.test('a model that only its types restore waits for a newer worker, and keeps them', async (t) => {
  const typesOf = (form: object) => ({ price: ['model', null, 'Price', form] });
  const [value, types] = [{ price: { cents: 1250 } }, typesOf({ needsTypes: true })];
  const submit = async (argumentsTypes: unknown): Promise<string> =>
    (await ask('POST', '/apps/model/runs', { body: { processor: 'p', arguments: value, argumentsTypes } })).body.id;
  const older = await olderWorker(t, servers, 'model');
  const given = await submit(types);
  const signalled = await submit(typesOf({ byName: true }));
  const lease = await older.take();
  t.equal(String(lease.dispatch.run), signalled.split(':')[1], 'other models pass');
  await needsLibrary(given);

  await lease.store(waitFor('price'));
  await ask('POST', `/runs/${signalled}/signals`, { body: { name: 'price', value, valueTypes: types } });
  await lease.store(result('meanwhile'));
  await t.rejects(lease.read(), { code: ErrorCode.CONFLICT, message: /upgrade the worker to 0\.6\.0/ });
  await needsLibrary(signalled);

  const login = { body: { processors: ['p'], steps: true, slots: 2 }, headers: { 'user-agent': 'taskd-go/0.6.0' } };
  const { id: worker } = (await ask('POST', '/apps/model/workers', login)).body;
  const taken = new Map<string, object>();
  while (taken.size < 2)
    for (const run of (await ask('POST', `/workers/${worker}/take`, { body: {} })).body.runs) taken.set(run.id, run);
  t.has(taken.get(given), { attempt: 1, argumentsTypes: types });
  t.has(taken.get(signalled), { attempt: 1, steps: [{ valueTypes: types }, { name: 'meanwhile' }] });
});

const padding = 'x'.repeat(70_000);

for (const [what, args, signal, stored, isKept] of [
  ['a Set from a step', 1, 1, new Set([1]), true],
  ['a large value with a Set from a step', 1, 1, [new Set([1]), padding], true],
  ['a Date in its arguments', { due }, 1, 1, true],
  ['a Date in large arguments', { due, padding }, 1, 1, true],
  ['a Date in a signal', 1, due, 1, true],
  ['only plain values', { id: '12345678901234567891', us: 1700000000000000 }, [padding], Buffer.of(1), false],
] as const) {
  t.test(`a flow that has got ${what} ${isKept ? 'needs' : 'does not need'} a newer worker`, async (t) => {
    const app = what.replaceAll(' ', '-');
    const worker = await newerWorker(app, async (_, context) => {
      await context.waitFor('first');
      await context.step('a', () => stored);
      await context.setStatus(due);
      await context.waitFor('second');
    });
    const { id } = await client.runs.submit(app, { processor: 'p', arguments: args });
    await client.runs.signal(id, 'first', signal);
    await poll(async () => (await client.runs.steps(id)).some(({ name }) => name === 'second'));
    await worker.drain();
    const older = await olderWorker(t, servers, app);
    await client.runs.signal(id, 'second');
    if (isKept) await t.resolves(needsLibrary(id));
    else t.match((await older.take()).dispatch, { run: Number(id.split(':')[1]) });
  });
}

t.test('a flow that has got a long integer from another language needs a newer worker', async (t) => {
  const worker = await newerWorker('long', (_, context) => context.waitFor('go'));
  const headers = { 'content-type': 'application/json' };
  const { id } = (await ask('POST', '/apps/long/runs', { headers, body: `{"processor":"p","arguments":[${id64}]}` }))
    .body;
  await poll(async () => (await client.runs.steps(id)).length > 0);
  await worker.drain();
  await olderWorker(t, servers, 'long');
  await client.runs.signal(id, 'go');
  await t.resolves(needsLibrary(id));
});

t.test('an HTTP worker that stores types keeps its flow from older workers, but not from itself', async (t) => {
  for (const userAgent of ['taskd-python/0.6.0', 'curl/8.5.0']) {
    const app = `http-${userAgent[0]}`;
    const login = { body: { processors: ['p'], steps: true }, headers: { 'user-agent': userAgent } };
    const { id: worker } = (await ask('POST', `/apps/${app}/workers`, login)).body;
    const { id } = await client.runs.submit(app, { processor: 'p', retry: { delaysMs: [0] } });
    const take = async () => (await ask('POST', `/workers/${worker}/take`, { body: {} })).body.runs[0];
    const lease = { leaseToken: (await take()).leaseToken };
    await ask('POST', `/workers/${worker}/steps`, { body: { ...lease, name: 'a', result: [1], resultTypes: 'set' } });
    const older = await olderWorker(t, servers, app);
    await ask('POST', `/workers/${worker}/waits`, { body: { ...lease, name: 'go' } });
    await ask('POST', `/workers/${worker}/suspensions`, { body: lease });
    await isSuspended(id);
    if (userAgent.startsWith('curl')) older.drain();
    else await ask('DELETE', `/workers/${worker}`);
    await client.runs.signal(id, 'go');
    if (userAgent.startsWith('curl')) t.match((await take()).steps[0], { valueTypes: 'set' });
    else await t.resolves(needsLibrary(id));
  }
});

for (const size of [0, 70_000]) {
  t.test(`a flow keeps the values that an older worker has given it, with ${size} bytes of padding`, async (t) => {
    const app = `halfway-${size}`;
    const sent = { id: id64, due, padding: 'x'.repeat(size) };
    const older = await olderWorker(t, servers, app);
    const { id } = await client.runs.submit(app, { processor: 'p', arguments: sent });
    await client.runs.signal(id, 'early', sent);
    const lease = await older.take();
    await lease.store(waitFor('early'));
    await lease.store({ kind: StepKind.STEP_KIND_CALL, name: 'child', child: { processor: 'q' } });
    const q = new Worker({ ...common, app, processors: { q: () => Buffer.from('{"a":1}') } });
    await q.start();
    await poll(async () => (await lease.read()).length === 4);
    await lease.store(waitFor('late'));
    older.drain();
    lease.end({ outcome: Outcome.OUTCOME_SUSPENDED });
    await isSuspended(id);
    await client.runs.signal(id, 'late', sent);

    const executions: unknown[][] = [];
    const worker = await newerWorker(app, async (args, context) => {
      const early = await context.waitFor('early');
      const child = await context.call('child', { processor: 'q' });
      const late = await context.waitFor('late');
      executions.push([args, early.value, child, late.value, await context.call('again', { processor: 'q' })]);
      if (executions.length === 1) throw new Error('once more');
    });
    await poll(async () => (await client.runs.get(id)).state === 'RETRY_WAIT');
    await client.runs.retryNow(id);
    await client.runs.result(id);
    const plain = { ...sent, id: Number(id64), due: due.toISOString() };
    const expected = [plain, plain, { a: 1 }, sent, Buffer.from('{"a":1}')];
    t.strictSame(executions, [expected, expected]);
    await Promise.all([worker.drain(), q.drain()]);
  });
}

t.test('an HTTP worker with types gets none for what an older one has got', async (t) => {
  for (const size of [0, 2_000_000]) {
    const app = `halfway-http-${size}`;
    const sent = { due, padding: 'x'.repeat(size) };
    const older = await olderWorker(t, servers, app);
    const { id } = await client.runs.submit(app, { processor: 'p', arguments: sent });
    const lease = await older.take();
    await client.runs.signal(id, 'early', sent);
    await lease.store(waitFor('early'));
    await lease.store({ ...result('text'), value: Buffer.from('no JSON') }, waitFor('late'));
    await client.runs.signal(id, 'late', sent);
    older.drain();
    lease.end();
    const login = { body: { processors: ['p'], steps: true }, headers: { 'user-agent': 'taskd-python/0.6.0' } };
    const { id: worker } = (await ask('POST', `/apps/${app}/workers`, login)).body;
    const [run] = (await ask('POST', `/workers/${worker}/take`, { body: {} })).body.runs;
    t.same([run.arguments.due, run.argumentsTypes], [due.toISOString(), undefined]);
    t.same(
      run.steps.map(({ valueTypes }: { valueTypes?: unknown }) => valueTypes),
      [undefined, undefined, { due: 'Date' }],
    );
  }
});

t.test(
  "a replay with other arguments gets their types, although an older worker has stored the flow's steps",
  async (t) => {
    const older = await olderWorker(t, servers, 'corrected');
    const { id } = await client.runs.submit('corrected', { processor: 'p' });
    const lease = await older.take();
    await lease.store(result('a'));
    older.drain();
    lease.end({ outcome: Outcome.OUTCOME_FAILED, nonRetryable: true });
    await poll(async () => (await client.runs.get(id)).state === 'DEAD');
    const replay = await client.dead.replay(id, { arguments: id64 });
    const worker = await newerWorker('corrected', (args) => typeof args);
    t.equal((await client.runs.result(replay.id)).value, 'bigint');
    await worker.drain();
  },
);

t.test('a failure keeps the class with which a flow has got it, or keeps having none', async (t) => {
  const app = 'failures';
  const fail = () => Promise.reject(new RangeError('too far'));
  const q = new Worker({ ...common, app, processors: { q: fail } });
  await q.start();
  const child = { processor: 'q', retry: { attemptsMax: 1 } };
  const older = await olderWorker(t, servers, app);
  const halfway = await client.runs.submit(app, { processor: 'p' });
  const lease = await older.take();
  await lease.store({ kind: StepKind.STEP_KIND_CALL, name: 'early', child });
  await poll(async () => (await lease.read()).length === 2);
  await lease.store(result('handled'));
  older.drain();
  lease.end();

  const hasClass: boolean[] = [];
  const worker = await newerWorker(app, async (_, context) => {
    hasClass.length = 0;
    for (const name of ['early', 'late'])
      await context.call(name, child).catch(({ cause }) => hasClass.push(cause instanceof RangeError));
    await context.waitFor('go');
  });
  await poll(async () => (await client.runs.steps(halfway.id)).some(({ name }) => name === 'go'));
  t.same(hasClass, [false, true]);
  await Promise.all([worker.drain(), q.drain()]);
  await olderWorker(t, servers, app, 'second');
  await client.runs.signal(halfway.id, 'go');
  await t.resolves(needsLibrary(halfway.id));
});
