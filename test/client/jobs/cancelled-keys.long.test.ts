/** A submit whose idempotency key belongs to a cancelled run resolves only if it repeats that run's submit. */
import { randomBytes, randomUUID } from 'node:crypto';
import { z } from 'zod';
import { ErrorCode } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { task } from '../../../src/worker/task.js';
import { startTestServer } from '../../../src/worker/testing.js';
import { Worker } from '../../../src/worker/worker.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';

const { servers, close } = await startTestServer();
const client = new TaskdClient({ servers });
t.teardown(() => client.close().then(close));

const later = { delayMs: 3_600_000 };
const refusalFor = (id: string) => ({
  code: ErrorCode.CONFLICT,
  message: new RegExp(`cancelled run ${id} .*taskctl runs cancel ${id} --free-key`),
});
const remind = task({
  app: 'clinic',
  name: 'remind',
  idempotencyKey: ({ visit }: { visit: string; to?: string }) => visit,
  run: () => {},
});

t.test('a moved reminder is refused until the key is freed', async (t) => {
  const { id } = await client.submit(remind, { visit: 'moved' }, later);
  await client.runs.cancel(id);
  t.has(await client.submit(remind, { visit: 'moved' }, later), { id, isDuplicate: true });
  await t.rejects(client.submit(remind, { visit: 'moved' }, { delayMs: 500 }), refusalFor(id));
  await t.rejects(client.submit(remind, { visit: 'moved' }, { runAtMs: Date.now() }), refusalFor(id));
  await t.rejects(client.submit(remind, { visit: 'moved', to: 'bob' }, later), refusalFor(id));
  await t.rejects(client.signal(remind, { visit: 'moved' }, 'say'), refusalFor(id));
  t.has(await client.runs.cancel(id, { freeKey: true }), { state: 'CANCELLED' });
  const next = await client.submit(remind, { visit: 'moved', to: 'bob' }, later);
  t.notOk(next.isDuplicate);
  await client.runs.cancel(id, { freeKey: true });
  t.equal((await client.submit(remind, { visit: 'moved' })).id, next.id, "a repeated cancel leaves the new run's key");
  await client.runs.cancel(next.id, { freeKey: true });
  t.notOk((await client.submit(remind, { visit: 'moved' }, later)).isDuplicate);
});

t.test('an erased run tells a repeat from another submit, and its key can be freed', async (t) => {
  const { id } = await client.submit(remind, { visit: 'erased' }, later);
  await client.runs.erase(id);
  t.equal((await client.submit(remind, { visit: 'erased' }, later)).id, id);
  await t.rejects(client.submit(remind, { visit: 'erased' }), refusalFor(id));
  await client.runs.cancel(id, { freeKey: true });
  t.notOk((await client.submit(remind, { visit: 'erased' }, later)).isDuplicate);
});

t.test('generated defaults and a codec that encrypts make no difference', async (t) => {
  const codec = {
    encode: (value: unknown) => Buffer.concat([randomBytes(8), Buffer.from(JSON.stringify(value))]),
    decode: (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes.subarray(8)).toString()),
  };
  const secret = new TaskdClient({ servers, codec });
  t.teardown(() => secret.close());
  const schema = z.object({ to: z.string(), mail: z.string().default(randomUUID) });
  const tasks = [task({ app: 'clinic', name: 'mail', schema }), task<{ to: string }>({ app: 'clinic', name: 'sms' })];
  for (const sender of [client, secret]) {
    for (const send of tasks) {
      const options = { idempotencyKey: randomUUID() };
      const { id } = await sender.submit(send, { to: 'ann' }, options);
      await sender.runs.cancel(id);
      t.equal((await sender.submit(send, { to: 'ann' }, options)).id, id);
      await t.rejects(sender.submit(send, { to: 'bob' }, options), refusalFor(id));
    }
  }
});

t.test('a map counts its items', async (t) => {
  const map = (items: number[]) => client.runs.map('clinic', { processor: 'each', idempotencyKey: 'map', items });
  const { id } = await map([1, 2]);
  await client.runs.cancel(id);
  t.equal((await map([1, 2])).id, id);
  await t.rejects(map([1, 3]), refusalFor(id));
});

t.test('a run by name that gets the key later becomes a dead letter, which can be replayed', async (t) => {
  const worker = new Worker({ servers, tasks: [remind] });
  t.teardown(() => worker.stop());
  await worker.start();
  const submit = (options: object) =>
    client.runs.submit('clinic', { processor: 'remind', arguments: { visit: 'named' }, ...options });
  const { id } = await submit(later);
  await poll(async () => (await client.runs.withKey('clinic', 'remind:named')) !== undefined);
  await client.runs.cancel(id);
  const repeat = await submit(later);
  await poll(async () => (await client.runs.get(repeat.id)).duplicateOf === id);
  const moved = await client.runs.result((await submit({})).id);
  t.match(moved, { state: 'DEAD', error: new RegExp(`cancelled run ${id} `) });
  const again = await client.runs.result((await client.dead.replay(moved.id)).id);
  t.equal(again.state, 'DEAD');
  await client.runs.cancel(repeat.id, { freeKey: true });
  t.equal((await client.runs.result((await client.dead.replay(again.id)).id)).state, 'SUCCEEDED');
});
