/** Labels, search and erasure over HTTP. description.long.test.ts covers the form of the answers. */
import { type Answer, openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const server = await openHttpServer(t, { isProtected: true });

type Ask = (method: string, path: string, body?: unknown) => Promise<Answer>;
async function caller(...rights: string[]): Promise<Ask> {
  const headers = { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(await server.invite(...rights))![1]}` };
  return (method, path, body) => server.ask(method, path, { body, headers });
}
const ask = await caller('admin');

async function submit(app: string, labels: object, more: object = {}): Promise<string> {
  return (await ask('POST', `/apps/${app}/runs`, { processor: 'p', labels, ...more })).body.id;
}
const found = async (query: string, by = ask): Promise<string[]> =>
  (await by('GET', `/runs?${query}`)).body.runs.map(({ id }: { id: string }) => id);

t.test('a search needs all labels, takes any text as a value, and pages by cursor', async (t) => {
  const odd = 'a=b,c&d +%é';
  const first = await submit('find', { tenant: 'acme', document: odd }, { arguments: { n: 1 } });
  const second = await submit('find', { tenant: 'acme' });
  await submit('find', { tenant: 'acme2' });
  t.strictSame(await found('label=tenant%3Dacme'), [second, first]);
  t.strictSame(await found(`label=tenant=acme&label=${encodeURIComponent(`document=${odd}`)}`), [first]);
  const { body: page } = await ask('GET', '/runs?app=find&label=tenant=acme&state=ready,dead&limit=1');
  t.strictSame(await found(`label=tenant=acme&after=${page.runs[0].cursor}`), [first]);
  const rest = `/runs?label=tenant=acme&after=${page.next}`;
  t.match((await ask('GET', rest)).body, { runs: [{ arguments: { n: 1 }, labels: { document: odd } }], next: null });
  t.equal((await ask('GET', `${rest}&withValues=false`)).body.runs[0].arguments, null);
});

t.test('a misspelled or empty condition is refused, and nothing is erased', async (t) => {
  const id = await submit('bad', { tenant: 'kept' });
  const empty = ['app', 'label', 'key', 'processor', 'job', 'state', 'since', 'text', 'parent', 'after', 'withValues'];
  const labels = ['labels=a=b', 'label=a', 'label=a=', 'label==b', 'label=a=b&label=a='];
  for (const query of [...empty.map((name) => `${name}=`), ...labels, 'key=a&key=b', 'after=x', 'parent=x']) {
    t.equal((await ask('GET', `/runs?${query}`)).status, 400, query);
  }
  const selectors = [
    ...[
      '',
      ',"states":null',
      ',"states":[]',
      ',"labels":{}',
      ',"labels":null',
      ',"label":{"tenant":"kept"}',
      ',"key":""',
    ],
    ...[',"labels":{"tenant":""}', ',"labels":{"tenant":7}', ',"labels":{"tenant":"kept","__proto__":"x"}'],
  ];
  for (const selector of selectors) {
    t.equal((await ask('POST', '/apps/bad/bulk/runs', `{"action":"erase"${selector}}`)).status, 400, selector);
  }
  for (const query of ['erase', 'erase=yes', 'erased=true']) {
    t.equal((await ask('DELETE', `/apps/bad?${query}`)).status, 400, query);
  }
  t.equal((await ask('POST', `/runs/${id}/erase`, { dryRun: true })).status, 400);
  t.equal((await ask('PUT', '/apps/bad/retention', { succeeded: 60_000 })).status, 400);
  t.match((await ask('PUT', '/apps/bad/retention', { failedMs: 0 })).body.error.message, /60000/);
  t.match((await ask('GET', `/runs/${id}`)).body, { state: 'READY', labels: { tenant: 'kept' } });
});

t.test('erasure, retention and wipe need "manage", and a search shows only the apps of the token', async (t) => {
  const [own, foreign] = [await submit('own', { rights: 'x' }), await submit('foreign', { rights: 'x' })];
  const [submitter, manager] = [await caller('submit:own'), await caller('manage:own')];
  t.strictSame(await found('label=rights=x', submitter), [own]);
  t.equal((await submitter('GET', '/runs?app=foreign')).status, 403);
  for (const [by, app, id] of [
    [submitter, 'own', own],
    [manager, 'foreign', foreign],
  ] as const) {
    const answers = [
      await by('POST', `/runs/${id}/erase`),
      await by('POST', `/apps/${app}/bulk/runs`, { action: 'erase', labels: { rights: 'x' } }),
      await by('PUT', `/apps/${app}/retention`, { failedMs: 60_000 }),
      await by('POST', `/apps/${app}/wipe`, {}),
      await by('DELETE', `/apps/${app}?erase=true`),
    ];
    t.strictSame(
      answers.map(({ status }) => status),
      [403, 403, 403, 403, 403],
      app,
    );
  }
  t.equal((await manager('POST', `/runs/${own}/erase`)).status, 204);
  t.strictSame(await found('label=rights=x'), [foreign]);
});

t.test('an erasure by label names the other apps with the label that the token may see', async (t) => {
  const labels = { scope: 'x' };
  for (const app of ['here', 'seen', 'unseen']) await submit(app, labels);
  const erase = async (by: Ask, more: object = {}) =>
    (await by('POST', '/apps/here/bulk/runs', { action: 'erase', labels, ...more })).body;
  t.match(await erase(ask, { dryRun: true }), { done: 0, otherApps: ['seen', 'unseen'] });
  const { done, otherApps } = await erase(await caller('manage:here', 'submit:seen'));
  t.same([done, otherApps], [1, ['seen']]);
  t.same(await erase(await caller('manage:here')), {
    matched: 0,
    sample: [],
    done: 0,
    skipped: 0,
    remaining: 0,
    next: null,
  });
});

t.test("an HTTP worker gets a run's labels, and its child inherits them", async (t) => {
  const id = await submit('flow', { tenant: 'flow', stage: 'one' }, { arguments: 'secret' });
  const worker = (await ask('POST', '/apps/flow/workers', { processors: ['p'], steps: true })).body.id;
  const [{ labels, leaseToken }] = (await ask('POST', `/workers/${worker}/take`, {})).body.runs;
  t.strictSame(labels, { stage: 'one', tenant: 'flow' });
  const run = { processor: 'p', labels: { stage: 'two' } };
  await ask('POST', `/workers/${worker}/calls`, { leaseToken, name: 'child', run });
  await ask('POST', `/workers/${worker}/suspensions`, { leaseToken });
  const [child] = (await ask('POST', `/workers/${worker}/take`, {})).body.runs;
  t.strictSame(child.labels, { stage: 'two', tenant: 'flow' });
  t.strictSame(await found(`parent=${id}`), [child.id]);
  await ask('DELETE', `/workers/${worker}`);
});

t.test('a bulk erasure comes to an end, and a request that waits for a run gets nothing of it', async (t) => {
  const ids = [await submit('gone', { tenant: 'x' }, { arguments: 'secret' }), await submit('gone', {})];
  const waiting = ask('GET', `/runs/${ids[0]}?waitMs=30000`);
  const body = { action: 'erase', processor: 'p' };
  const { body: counted } = await ask('POST', '/apps/gone/bulk/runs', { ...body, dryRun: true });
  t.match(counted, { matched: 2, sample: ids, done: 0 });
  t.match((await ask('POST', '/apps/gone/bulk/runs', counted.next)).body, { done: 2, next: null });
  t.match((await ask('POST', '/apps/gone/bulk/runs', counted.next)).body, { matched: 0, next: null });
  const { body: run, text } = await waiting;
  t.match(run, { state: 'CANCELLED', isErased: true });
  t.notMatch(text, /secret|tenant/);
});
