// Uses tasks without a written type. The check compiles this file as strict TypeScript against an installed taskd-client.
// The argument is a server's address.
import assert from 'node:assert/strict';
import { TaskdClient } from 'taskd-client';
import { task, Worker } from 'taskd-client/worker';
import { z } from 'zod';

const send = task({
  app: 'mail',
  name: 'send',
  schema: z.object({ tenant: z.string(), to: z.string() }),
  retry: { attemptsMax: 3 },
  labels: ({ tenant }) => ({ tenant }),
  run: async ({ to }) => ({ sentTo: to }),
});
const digest = task({
  app: 'mail',
  name: 'digest',
  cron: '0 9 * * *',
  zone: 'Europe/Berlin',
  run: (_, { call }) => call('to ops', send, { tenant: 'own', to: 'ops@example.com' }),
});

const servers = process.argv.slice(2);
const client = new TaskdClient({ servers });
assert.deepEqual((await client.jobs.sync('mail', [send, digest])).created, ['digest']);
const worker = new Worker({ servers, tasks: [send, digest] });
await worker.start();

const mail = { tenant: 'acme', to: 'ada@example.com' };
const { id } = await client.submit(send, mail, { delayMs: 60_000 });
const { state, labels, attemptsMax } = await client.runs.get(id);
assert.deepEqual([state, labels?.['tenant'], attemptsMax], ['SCHEDULED', 'acme', 3]);
assert.equal((await client.run(send, mail)).sentTo, mail.to);
assert.equal((await client.run(digest)).sentTo, 'ops@example.com');

// @ts-expect-error a field of the arguments is missing
await assert.rejects(client.submit(send, { tenant: 'acme' }), /don't match the schema/);
// @ts-expect-error the result has no such field
assert.equal((await client.run(digest)).receipt, undefined);

await worker.drain();
await client.close();
console.log('compiled and ran tasks');
