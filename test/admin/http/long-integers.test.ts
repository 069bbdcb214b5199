/** An integer has at most 4,000 digits, over HTTP and in taskctl. Longer ones that are stored stay readable. */

import { TaskdClient } from '../../../src/client/client.js';
import { asEncoded } from '../../../src/model/values/encoded.js';
import { joinPayload } from '../../../src/model/values/trailer.js';
import { parseItemFile } from '../../../src/programs/taskctl/item-file.js';
import { parseJobFile } from '../../../src/programs/taskctl/job-file.js';
import { parseArguments } from '../../../src/text/json.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);

const [longest, long] = ['7'.repeat(4_000), '7'.repeat(4_001)];
const message = /has an integer of more than 4000 digits: send that number as a string/;
const refused = { status: 413, body: { error: { code: 'TOO_LARGE', message } } };
/** Sends `body` with `number` in place of each `'N'`. */
const send = (method: string, path: string, body: object, number = long) =>
  ask(method, path, { body: JSON.stringify(body).replaceAll('"N"', number) });
const post = (path: string, body: object, number?: string) => send('POST', path, body, number);
const run = { processor: 'p', arguments: { n: 'N' } };
const ended = async (id: string) => (await ask('GET', `/runs/${id}?waitMs=30000`)).body;

t.test('only integers are limited', async (t) => {
  for (const number of [longest, `-${longest}`, `"${long}"`, `${long}.5`, `0.${long}`, `${long}e-4000`])
    t.match(await post('/apps/a/runs', run, number), { status: 201 });
  for (const number of [long, `-${long}`, '7'.repeat(5_000_000)])
    t.match(await post('/apps/a/runs', run, number), refused);
});

t.test("a client's payloads are refused", async (t) => {
  const { id } = (await post('/apps/a/runs', run, '1')).body;
  t.match(await post('/apps/a/runs', { ...run, typesFrom: id }), refused);
  t.match(await send('PUT', '/apps/a/jobs/j', run), refused);
  t.match(await post('/apps/a/maps', { processor: 'p', items: [1, 'N'] }), refused);
  t.match(await post(`/runs/${id}/signals`, { name: 's', value: 'N' }), refused);
});

t.test("a worker's value harms only its own run", async (t) => {
  const ids: string[] = [];
  for (let i = 0; i < 3; i++) ids.push((await post('/apps/w/runs', { processor: 'p' })).body.id);
  const profile = { processors: ['p'], slots: 3, steps: true, resumable: true };
  const worker = `/workers/${(await post('/apps/w/workers', profile)).body.id}`;
  t.teardown(() => ask('DELETE', worker));
  const tokens = new Map<string, number>();
  while (tokens.size < 3)
    for (const { id, leaseToken } of (await post(`${worker}/exchange`, {})).body.runs) tokens.set(id, leaseToken);
  const [first, second, third] = ids.map((id) => ({ leaseToken: tokens.get(id) }));
  t.match(await post(`${worker}/steps`, { ...first, name: 'a', result: 'N' }), refused);
  t.match(await post(`${worker}/output`, { ...first, index: 0, values: [{ value: 'N' }] }), refused);
  t.match(await post(`${worker}/reports`, { ...first, result: 'N' }), refused);
  const reports = [
    { ...second, result: 'N' },
    { ...third, result: 1 },
  ];
  t.match(await post(`${worker}/exchange`, { reports, waitMs: 0 }), { status: 200, body: { refused: [] } });
  const dead = { state: 'DEAD', error: message };
  t.match(await Promise.all(ids.map(ended)), [dead, dead, { state: 'SUCCEEDED', result: 1 }]);
});

t.test('a stored integer of any length is shown, and an edit can replace it', async (t) => {
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  const digits = '7'.repeat(1_000_000);
  const stored = asEncoded(joinPayload(`{"n":${digits}}`, '{"n":"bigint"}'));
  const { id } = await client.runs.submit('old', { processor: 'p', arguments: stored });
  t.ok((await ask('GET', `/runs/${id}`)).text.includes(`"n":${digits}}`));
  const copy = (await post('/apps/old/runs', { ...run, typesFrom: id }, '5')).body;
  t.match((await ask('GET', `/runs/${copy.id}`)).body, { arguments: { n: 5 }, argumentsTypes: { n: 'bigint' } });
});

t.test('taskctl refuses it in flags and files', async (t) => {
  t.throws(() => parseArguments(`[${long}]`), message);
  t.throws(() => parseItemFile(`1\n${long}\n`, 'items'), /items: item 2 has an integer/);
  const job = (number: string): string => `- app: a\n  name: j\n  processor: p\n  arguments: { n: ${number} }\n`;
  t.throws(() => parseJobFile(job(long), 'jobs.yaml'), message);
  t.equal(Buffer.from(parseJobFile(job(longest), 'jobs.yaml')[0]!.edit!.json).toString(), `{"n":${longest}}`);
});

t.test('an integer of any allowed length reaches Node.js with all its digits', async (t) => {
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  for (const digits of ['7'.repeat(20), '7'.repeat(21), longest]) {
    const { id } = (await post('/apps/a/runs', run, digits)).body;
    const text = `{"n":${digits}}`;
    const payloads = [(await client.runs.get(id)).arguments, parseArguments(text), ...parseItemFile(text, 'items')];
    for (const payload of payloads) t.strictSame(client.decode(payload!), { n: BigInt(digits) });
  }
});
