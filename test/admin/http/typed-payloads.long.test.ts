/** The fields with the types of payloads, in requests and answers. */
import { TaskdClient } from '../../../src/client/client.js';
import { asEncoded } from '../../../src/model/values/encoded.js';
import { joinPayload, splitPayload } from '../../../src/model/values/trailer.js';
import { type Answer, openHttpServer } from '../../support/http-server.js';
import t, { type Test } from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers });
t.teardown(() => client.close());

const iso = '2020-01-02T03:04:05.000Z';
const base64 = (text: string): object => ({ base64: Buffer.from(text, 'latin1').toString('base64') });
const submit = (app: string, body: object): Promise<Answer> =>
  ask('POST', `/apps/${app}/runs`, { body: { processor: 'p', ...body } });
const get = async (path: string) => (await ask('GET', path)).body;
const fields = (name: string, value: unknown, types?: unknown): object => ({
  [name]: value,
  ...(types !== undefined && { [`${name}Types`]: types }),
});
const picked = (name: string, from: Record<string, unknown>): object => fields(name, from[name], from[`${name}Types`]);

async function login(t: Test, app: string) {
  const { id } = (await ask('POST', `/apps/${app}/workers`, { body: { processors: ['p'], steps: true } })).body;
  t.teardown(() => ask('DELETE', `/workers/${id}`));
  return async () => {
    const [run] = (await ask('POST', `/workers/${id}/take`, { body: { waitMs: 30_000 } })).body.runs;
    const post = async (name: string, body?: object) =>
      (await ask('POST', `/workers/${id}/${name}`, { body: { leaseToken: run.leaseToken, ...body } })).body;
    return { run, post };
  };
}

/** What is sent, its types, and what answers show if that differs. */
const values: Record<string, [sent: unknown, types: unknown, shown?: unknown]> = {
  plain: [{ due: iso }, undefined],
  date: [
    { due: iso, n: [1] },
    { due: 'Date', n: ['Set', { '*': 'bigint' }] },
  ],
  'invalid date': [null, 'Date'],
  prototype: [JSON.parse(`{"__proto__":"${iso}"}`), JSON.parse('{"__proto__":"Date"}')],
  binary: [base64('\xff\x00'), 'bytes'],
  'bytes like JSON': [base64('{"a": 1}'), 'bytes', '{"a": 1}'],
  'bytes as text': ['é', 'bytes'],
  'no bytes': [base64(''), 'bytes', ''],
  'bytes like a trailer': [joinPayload('1', '"Date"').toString(), 'bytes'],
};

for (const [name, [sent, types, shown = sent]] of Object.entries(values)) {
  t.test(`${name}: each way keeps the value and its types`, async (t) => {
    const app = name.replaceAll(' ', '-');
    const given = (field: string): object => fields(field, sent, types);
    const check = (what: string, field: string, from: Record<string, unknown>): void =>
      void t.equal(JSON.stringify(picked(field, from)), JSON.stringify(fields(field, shown, types)), what);
    const take = await login(t, app);
    const { id } = (await submit(app, given('arguments'))).body;
    const asked = await ask('POST', `/runs/${id}/asks`, { body: { name: 'go', ...given('value') } });
    const first = await take();
    check('take', 'arguments', first.run);
    check('step', 'value', await first.post('steps', { name: 's', ...given('result') }));
    check('signal', 'value', await first.post('waits', { name: 'go' }));
    await first.post('replies', { wait: 'go', ...given('value') });
    check('reply', 'value', await get(`/replies/${asked.body.ticket}?waitMs=30000`));
    await first.post('statuses', { number: 1, ...given('value') });
    await first.post('output', { index: 0, values: [given('value')] });
    await first.post('calls', { name: 'c', run: { processor: 'p', ...given('arguments') } });
    await first.post('suspensions');
    const child = await take();
    check('child', 'arguments', child.run);
    await child.post('reports', given('result'));
    const second = await take();
    for (const step of second.run.steps) check(`stored ${step.name}`, 'value', step);
    for (const step of (await get(`/runs/${id}/steps`)).steps) check(`listed ${step.name}`, 'value', step);
    await second.post('reports', { restart: true, ...given('arguments') });
    const third = await take();
    check('restart', 'arguments', third.run);
    await third.post('reports', given('result'));
    const run = await get(`/runs/${id}?waitMs=30000`);
    for (const field of ['arguments', 'result', 'status']) check('run', field, run);
    check('output', 'value', (await get(`/runs/${id}/output`)).values[0]);
  });
}

t.test('payloads in artifacts keep their types', async (t) => {
  const take = await login(t, 'large');
  const text = 'x'.repeat(1_100_000);
  const many = Object.fromEntries(Array.from({ length: 70_000 }, (_, i) => [`field ${i}`, 'Date']));
  const large: [unknown, unknown][] = [
    [{ text, due: iso }, { due: 'Date' }],
    [{}, many],
    [`"${text}"`, 'bytes'],
    [base64(`\xff${text}`), 'bytes'],
  ];
  for (const [value, types] of large) {
    const isKept = (field: string, from: Record<string, unknown>): boolean =>
      JSON.stringify(picked(field, from)) === JSON.stringify(fields(field, value, types));
    const { id } = (await submit('large', fields('arguments', value, types))).body;
    const first = await take();
    await first.post('steps', { name: 's', ...fields('result', value, types) });
    await first.post('waits', { name: 'go' });
    await first.post('suspensions');
    await client.runs.signal(id, 'go');
    const { run, post } = await take();
    await post('reports', fields('result', value, types));
    const ended = await get(`/runs/${id}?waitMs=30000`);
    t.ok(isKept('arguments', run), 'take');
    t.ok(isKept('value', run.steps[0]), 'step');
    t.ok(isKept('arguments', ended) && isKept('result', ended), 'run');
  }
});

t.test("an outbox's rows keep their types", async (t) => {
  const { position } = (await ask('POST', '/apps/outbox/outbox/positions', { body: {} })).body;
  const cases = Object.values(values);
  const rows = cases.map(([sent, types], i) => ({
    key: `${i}`,
    run: { processor: 'p', ...fields('arguments', sent, types) },
  }));
  await ask('POST', '/apps/outbox/outbox/rows', { body: { position, rows } });
  const take = await login(t, 'outbox');
  for (const [sent, types, shown = sent] of cases) {
    const { run, post } = await take();
    t.equal(JSON.stringify(picked('arguments', run)), JSON.stringify(fields('arguments', shown, types)));
    await post('reports');
  }
});

t.test('the beginning of a large result is not taken for bytes', async (t) => {
  const take = await login(t, 'cut');
  const { id } = (await submit('cut', {})).body;
  await (await take()).post('reports', { result: ['x'.repeat(1_100_000)] });
  await get(`/runs/${id}?waitMs=30000`);
  t.match(await get(`/runs/${id}?truncate=true`), { result: /^\["x+$/, resultTypes: undefined });
});

t.test('whole bytes are stored raw', async (t) => {
  const { id } = (await submit('raw', fields('arguments', base64('\xff'), 'bytes'))).body;
  const { body, types } = splitPayload((await client.runs.get(id)).arguments);
  t.same([[...body], types], [[255], '"bytes"']);
});

t.test('arguments that may come from a codec get no types', async (t) => {
  const { id } = await client.runs.submit('codec', { processor: 'p', arguments: asEncoded(Buffer.from('secret')) });
  t.strictSame(picked('arguments', await get(`/runs/${id}`)), { arguments: 'secret' });
});

t.test('each item of a map gets its types', async (t) => {
  const take = await login(t, 'map');
  const map = (items: unknown[], itemsTypes: unknown): Promise<Answer> =>
    ask('POST', '/apps/map/maps', { body: { itemsTypes, processor: 'p', items } });
  const partsOf = async (items: unknown[], itemsTypes: unknown): Promise<object[]> => {
    const { id } = (await map(items, itemsTypes)).body;
    for (const _ of items) {
      const { run, post } = await take();
      await post('reports', fields('result', run.arguments, run.argumentsTypes));
    }
    await get(`/runs/${id}?waitMs=30000`);
    return (await get(`/runs/${id}/parts`)).parts.map((part: Record<string, unknown>) => picked('result', part));
  };
  t.strictSame(await partsOf([iso, 1, null, base64('7')], { '0,2': 'Date', 3: 'bytes' }), [
    fields('result', iso, 'Date'),
    fields('result', 1),
    fields('result', null, 'Date'),
    fields('result', '7', 'bytes'),
  ]);
  t.strictSame(await partsOf([[1], [2]], { '*': 'Set' }), [fields('result', [1], 'Set'), fields('result', [2], 'Set')]);
  for (const types of ['Set', { 1: 'Date' }, { x: 'Date' }, { '*': 'Date', 0: 'URL' }]) {
    t.match(await map([iso], types), { status: 400, body: { error: { message: /itemsTypes does not fit/ } } });
  }
  t.equal((await map(Array(1_000).fill(1), { '*': 'x'.repeat(100_000) })).status, 413);
});

t.test('bad types are refused with their cause', async (t) => {
  const refusals: [body: object, status: number, message: RegExp][] = [
    [{ argumentsTypes: 'Date' }, 400, /argumentsTypes: send it only with "arguments"/],
    [fields('arguments', { a: 1 }, 'bytes'), 400, /arguments has the types "bytes", but is neither/],
    [fields('arguments', { base64: 'a?' }, 'bytes'), 400, /arguments has the types "bytes", but is neither/],
    [fields('arguments', 1, 'x'.repeat(16 * 2 ** 20)), 413, /arguments with its types is larger than/],
  ];
  for (const [body, status, message] of refusals) {
    t.match(await submit('bad', body), { status, body: { error: { message } } });
  }
  t.equal((await submit('bad', { argumentsTypes: null })).status, 201);
});
