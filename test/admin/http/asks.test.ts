import { z } from 'zod';
import { AskRejected, ErrorCode, TaskdClient } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { task, Worker } from '../../../src/worker/worker.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers });

class OutOfStock extends Error {
  override readonly name = 'OutOfStock';
  readonly left = 2;
}

const cart = task({
  app: 'shop',
  name: 'cart',
  idempotencyKey: (user: string) => user,
  classes: [OutOfStock],
  signals: { add: z.number() },
}).withRun(async (_, { waitFor }) => {
  for (;;) {
    const message = await waitFor('add', { about: 'tea' });
    if (message.value === 0) return;
    await (message.value > 2 ? message.reject(new OutOfStock('too many')) : message.reply('added'));
  }
});
const worker = new Worker({ servers, tasks: [cart] });
await worker.start();
t.teardown(async () => {
  await worker.stop();
  await client.close();
});

const about = 'tea';

t.test("a rejected ask gives its sender the flow's error, and so does its repetition", async (t) => {
  const options = { about, idempotencyKey: 'first' };
  const error = (await client.ask(cart, 'ann', 'add', 3, options).catch((error: unknown) => error)) as AskRejected;
  t.ok(error instanceof AskRejected && error.cause instanceof OutOfStock);
  t.match(error, { message: /has rejected the signal: OutOfStock: too many$/, cause: { left: 2 } });
  const body = { name: 'add', value: 3, ...options };
  t.match(await ask('POST', `/runs/${error.runId}/asks?waitMs=30000`, { body }), {
    status: 422,
    body: {
      error: {
        code: 'REJECTED',
        runId: error.runId,
        errorFields: { name: 'OutOfStock', message: 'too many', left: 2 },
      },
    },
  });
  t.equal(await client.ask(cart, 'ann', 'add', 1, { about }), 'added');
});

t.test('a client that knows no rejections gets an error, not an empty reply', async (t) => {
  const { encode } = taskd.AwaitSignalRequest;
  taskd.AwaitSignalRequest.encode = (request, writer) => encode({ ...request, takesRejection: null }, writer);
  t.teardown(() => void (taskd.AwaitSignalRequest.encode = encode));
  await t.rejects(client.ask(cart, 'old', 'add', 3, { about }), { code: ErrorCode.CONFLICT, message: /too many/ });
});

t.test('a value that no worker accepts fails its ask, and the run goes on and counts it', async (t) => {
  await client.ask(cart, 'bob', 'add', 1, { about });
  const { id } = await client.signal(cart, 'bob', 'add', 1, { about });
  await t.rejects(client.runs.ask(id, 'add', 'one', { about }), { code: ErrorCode.INVALID, message: /aside.*number/ });
  const body = { name: 'add', value: 'two', about };
  t.equal((await ask('POST', `/runs/${id}/asks?waitMs=30000`, { body })).status, 400);
  t.match(await ask('POST', `/runs/${id}/signals`, { body: { name: 'ad' } }), {
    status: 400,
    body: { error: { message: /"add"$/ } },
  });
  await client.runs.signal(id, 'add', 0, { about });
  t.has(await client.runs.result(id), { state: 'SUCCEEDED', refusedSignals: 2 });
  t.has((await ask('GET', `/runs/${id}`)).body, { refusedSignals: 2 });
  await client.runs.erase(id);
  t.equal((await client.runs.get(id)).refusedSignals, undefined);
});
