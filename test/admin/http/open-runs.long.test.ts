/** The copies of unfinished runs, on which a library tries new code. */
import { freePort } from '../../../scripts/support/programs.js';
import { TaskdClient } from '../../../src/client/client.js';
import { startTestServer } from '../../../src/worker/testing.js';
import { task, Worker } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';

t.test('a copy answers like the run, stores nothing, and is refused once the run has gone on', async (t) => {
  const adminPort = await freePort();
  const server = await startTestServer({ adminPort });
  const client = new TaskdClient({ servers: server.servers });
  const order = task({
    app: 'shop',
    name: 'order',
    async run(_: number, { step, waitFor }) {
      await step('charge', () => 5);
      await waitFor('packed');
      await waitFor('delivered');
    },
  });
  const worker = new Worker({ servers: server.servers, tasks: [order] });
  t.teardown(async () => {
    await worker.stop();
    await client.close();
    await server.close();
  });
  await worker.start();
  const { id } = await client.submit(order, 7);
  await server.advance(60_000);
  async function send(path: string, body?: object): Promise<[number, { entries: number; idempotencyBase: string }]> {
    const post = body && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    };
    const response = await fetch(`http://127.0.0.1:${adminPort}/api/v1/runs/${id}/copy${path}`, post);
    return [response.status, (await response.json()) as never];
  }

  const [, copy] = await send('');
  t.match(copy, { arguments: 7, steps: [{ name: 'charge', value: 5, isChecked: true }, { state: 'waiting' }] });
  const known = { entries: copy.entries, idempotencyBase: copy.idempotencyBase };
  const renamed = { ...known, trail: ['charge v2'] };
  t.strictSame(await send('/checks', renamed), [
    200,
    { fits: false, held: ['charge v2'], missing: ['charge', 'packed'] },
  ]);
  const removed = await send('/checks', { ...renamed, removed: ['charge', 'pack*'] });
  t.strictSame(removed, [200, { fits: true, held: [], missing: [] }]);
  const caughtUp = await send('/checks', { ...renamed, catchUp: ['charge v2'] });
  t.strictSame(caughtUp, [200, { fits: false, held: [], missing: [] }]);
  t.strictSame(await send('/patches', { ...known, name: 'v2', trail: [] }), [200, { patched: false }]);
  t.strictSame(await send(''), [200, copy]);

  t.equal((await send('/checks', { ...renamed, idempotencyBase: 'another' }))[0], 409);
  await client.runs.signal(id, 'packed');
  await server.advance(60_000);
  t.equal((await send('/checks', renamed))[0], 409);
  await client.runs.cancel(id, { force: true });
  await client.runs.result(id);
  t.equal((await send(''))[0], 409);
});
