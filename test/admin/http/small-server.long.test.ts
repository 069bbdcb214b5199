import { TaskdClient } from '../../../src/client/client.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const { ask, servers, port } = await openHttpServer(t, { memoryLimitBytes: 256 * 2 ** 20 });

t.test('a body that can never fit is refused with the limit that it needs', async (t) => {
  const large = await ask('POST', '/apps/a/runs', { body: { processor: 'p', arguments: 'x'.repeat(22e6) } });
  t.match(large, { status: 413, text: /20971520 bytes.*--memory-max.* 320 MiB/ });
  const items = Array(150_000).fill(0);
  t.match(await ask('POST', '/apps/a/runs/many', { body: { runs: items } }), {
    status: 413,
    text: /150001 .* 384 MiB/,
  });
  t.has(await ask('POST', '/apps/a/runs', { body: { processor: 'p', arguments: items } }), { status: 201 });
});

t.test('payloads that are not JSON are written in slices, unchanged', async (t) => {
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  const [text, binary] = ['é"😀\n€'.repeat(110_000), Buffer.alloc(1_100_000, 0xfe)];
  for (const [bytes, json] of [
    [Buffer.from(text), text],
    [binary, { base64: binary.toString('base64') }],
  ]) {
    const { id } = await client.runs.submit('a', { processor: 'p', arguments: bytes });
    t.ok(JSON.stringify((await ask('GET', `/runs/${id}`)).body.arguments) === JSON.stringify(json));
  }
});

t.test('leases, steps, events and searches have the whole payloads that the server does not hold', async (t) => {
  const value = 'v'.repeat(300_000);
  const { id } = (await ask('POST', '/apps/b/runs', { body: { processor: 'p', arguments: value } })).body;
  const events = await fetch(`http://127.0.0.1:${port}/api/v1/runs/${id}/watch`);
  const streamed = events.text();
  const worker = (await ask('POST', '/apps/b/workers', { body: { processors: ['p'], steps: true, resumable: true } }))
    .body;
  const post = async (path: string, body: object) =>
    (await ask('POST', `/workers/${worker.id}/${path}`, { body })).body;
  const [{ leaseToken, arguments: given }] = (await post('take', {})).runs;
  t.ok(given === value);
  t.ok(JSON.stringify(await post('steps', { leaseToken, name: 's', result: value })).includes(value));
  const exchange = await post('exchange', { reports: [{ leaseToken, result: value }], waitMs: 0 });
  t.has(exchange, { refused: [], unstored: [] }, 'the exchange ends when its result has left the memory');
  t.ok(JSON.parse(/event: end\ndata: (.*)/.exec(await streamed)![1]!).run.result === value);
  t.ok((await ask('GET', '/runs?app=b')).body.runs[0].result === value);
});
