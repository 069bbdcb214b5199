/** In a deploy, an old worker gets no value from which its schema would drop a new field. */
import { z } from 'zod';
import { silentLogger as logger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import type { DeclaredTask } from '../../src/model/declared-task.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { openHttpServer } from '../support/http-server.js';
import { poll } from '../support/poll.js';
import t from '../support/tap.js';
import { after, before, hosted, release } from './dropped-fields-task.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers });
const workers: Worker[] = [];
t.teardown(() => Promise.all(workers.map((each) => each.drain())).then(() => client.close()));

const ann = { id: 'ann', optOut: true };
const bob = { id: 'bob' };
const large = 'x'.repeat(300_000);
const flow = { customers: [], waits: true };

async function work(task: DeclaredTask, failures: unknown[] = []): Promise<Worker> {
  const worker = new Worker({ servers, logger, tasks: [task] }).on('failed', (_, error) => failures.push(error));
  workers.push(worker);
  await worker.start();
  return worker;
}

/** Leaves the old workers alone, as while the only new one restarts. */
const deploy = async (app: string): Promise<unknown> => (await work(release(app, after))).drain();
const submit = async (app: string, args: object): Promise<string> =>
  (await client.runs.submit(app, { processor: 'profile', arguments: args })).id;
const resultOf = async (id: string): Promise<unknown> => (await client.runs.result(id, { timeoutMs: 20_000 })).value;

/** Resolves with the run's `waitsFor` once that matches, or with its state if it ends first. */
async function waitOf(id: string, pattern = /keeps the field/): Promise<string> {
  let found: string | undefined;
  await poll(async () => {
    const { state, waitsFor } = (await ask('GET', `/runs/${id}`)).body;
    found = ['SUCCEEDED', 'DEAD'].includes(state) ? state : pattern.test(waitsFor ?? '') ? waitsFor : undefined;
    return found !== undefined;
  });
  return found!;
}

for (const old of [release('inline', before), hosted]) {
  t.test(`only the runs with the new field wait for a new worker: ${old.app}`, async (t) => {
    const failures: unknown[] = [];
    await work(old, failures);
    await deploy(old.app);
    const runs: string[] = [];
    for (const filler of ['', large]) {
      runs.push(await submit(old.app, { customers: [bob, ann], filler }));
      t.match(await waitOf(runs.at(-1)!), /the field "customers\[\]\.optOut";.* Start or resume a worker/);
      runs.push(await submit(old.app, flow));
      await client.runs.signal(runs.at(-1)!, 'update', { ...ann, filler });
      t.match(await waitOf(runs.at(-1)!), /the field "optOut" of the signal "update"/);
    }
    t.strictSame(await resultOf(await submit(old.app, { customers: [bob] })), [bob]);
    const plain = await submit(old.app, flow);
    await client.runs.signal(plain, 'update', bob);
    t.equal(await waitOf(plain), 'SUCCEEDED');

    await work(release(old.app, after));
    t.strictSame(await Promise.all(runs.map(resultOf)), [[bob, ann], true, [bob, ann], true]);
    t.strictSame(failures, []);
  });
}

t.test('a field that the new release has removed holds nothing back', async (t) => {
  await work(release('removed', after));
  await (await work(release('removed', before))).drain();
  t.equal(await waitOf(await submit('removed', { customers: [ann] })), 'SUCCEEDED');
});

t.test('a step that began before the deploy finishes when such a signal comes', async (t) => {
  const [begun, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const effects: string[] = [];
  const racing = (name: string, schema: z.ZodObject) =>
    release('live', schema, {
      async run(_: unknown, { step, waitFor }: TaskContext) {
        const slow = step('slow', () => {
          effects.push(`slow on ${name}`);
          begun.resolve();
          return gate.promise;
        });
        const [, { value }] = await Promise.all([slow, waitFor('update')]);
        await step('next', () => void effects.push(`next on ${name}`));
        return value;
      },
    });
  await work(racing('old', before));
  const id = await submit('live', flow);
  await begun.promise;
  await (await work(racing('new', after))).drain();
  await client.runs.signal(id, 'update', ann);
  gate.resolve();
  t.match(await waitOf(id), /of the signal "update"/);
  await work(racing('new', after));
  t.strictSame(await resultOf(id), ann);
  t.strictSame(effects, ['slow on old', 'next on new']);
});

t.test('a suspended flow whose signal has the field is not called by an old worker', async (t) => {
  let calls = 0;
  const counting = (schema: z.ZodObject) =>
    release('resumed', schema, {
      run(_: unknown, { waitFor }: TaskContext) {
        calls++;
        return waitFor('update');
      },
    });
  await work(counting(before));
  const id = await submit('resumed', flow);
  await waitOf(id, /signal/);
  await deploy('resumed');
  await client.runs.signal(id, 'update', ann);
  t.match(await waitOf(id), /of the signal "update"/);
  t.equal(calls, 1);
});

t.test('an HTTP worker gets neither such arguments nor such a signal', async (t) => {
  const customer = z.toJSONSchema(before, { io: 'input' });
  const schema = { properties: { customers: { items: customer }, waits: {} } };
  const tasks = { profile: { schema, signals: ['update'], signalSchemas: { update: customer } } };
  const login = await ask('POST', '/apps/http/workers', { body: { processors: ['profile'], steps: true, tasks } });
  const post = async (path: string, body: object) =>
    (await ask('POST', `/workers/${login.body.id}/${path}`, { body })).body;
  await deploy('http');
  const runs = [await submit('http', { customers: [ann] }), await submit('http', flow)];
  await client.runs.signal(runs[1]!, 'update', ann);
  const taken = (await post('take', { waitMs: 20_000 })).runs;
  t.match([taken.length, taken[0]?.id], [1, runs[1]]);
  const { leaseToken } = taken[0];
  t.notMatch(JSON.stringify(await post('waits', { leaseToken, name: 'update' })), /optOut/);
  await post('suspensions', { leaseToken });
  for (const id of runs) t.match(await waitOf(id), /keeps the field/);
  await work(release('http', after));
  t.strictSame(await Promise.all(runs.map(resultOf)), [[ann], true]);
  await ask('DELETE', `/workers/${login.body.id}`);
});
