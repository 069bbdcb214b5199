import { HttpProblem, problemOf } from '../../../src/admin/http/problems.js';
import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

t.test('requests of other web pages are refused', async (t) => {
  const { ask, port } = await openHttpServer(t);
  const body = { processor: 'p' };
  const own = `http://127.0.0.1:${port}`;
  const refused: [string, Record<string, string>, object][] = [
    ['GET', { host: 'evil.example' }, { status: 403, body: { error: { code: 'FORBIDDEN', message: /127\.0\.0\.1/ } } }],
    ['GET', { host: '127.0.0.1.evil.example' }, { status: 403 }],
    ['POST', { host: 'evil.example', origin: 'http://evil.example' }, { status: 403 }],
    ['POST', { origin: 'http://evil.example' }, { status: 403, body: { error: { message: /other web pages/ } } }],
    ['POST', { origin: 'null' }, { status: 403 }],
    ['POST', { origin: `http://127.0.0.1:${port + 1}` }, { status: 403 }],
    ['DELETE', { origin: 'http://evil.example' }, { status: 403 }],
    ['OPTIONS', { origin: 'http://evil.example', 'access-control-request-method': 'DELETE' }, { status: 403 }],
    ['POST', { 'content-type': 'text/plain' }, { status: 415, body: { error: { message: /application\/json/ } } }],
    ['POST', { 'content-type': 'application/x-www-form-urlencoded' }, { status: 415 }],
  ];
  for (const [method, headers, expected] of refused) {
    const answer = await ask(method, '/apps/shop/runs', { headers, ...(method === 'POST' ? { body } : {}) });
    t.match(answer, expected, `${method} ${JSON.stringify(headers)}`);
    t.notOk(Object.keys(answer.headers).some((name) => name.startsWith('access-control-')));
  }
  t.same((await ask('GET', '/apps')).body, { apps: [] }, 'none of them had an effect');

  const accepted = { origin: own, 'content-type': 'application/json; charset=utf-8' };
  t.equal((await ask('POST', '/apps/shop/runs', { headers: accepted, body })).status, 201);
  t.equal((await ask('GET', '/apps', { headers: { host: `localhost:${port}` } })).status, 200);
  t.equal((await ask('DELETE', '/apps/shop/jobs/none', { headers: { 'content-type': '' } })).status, 404);
  t.match(await ask('HEAD', '/apps'), { status: 200, text: '' });
});

t.test('each request needs a token with the right for it', async (t) => {
  const { ask, invite } = await openHttpServer(t, { isProtected: true });
  const bearer = async (...rights: string[]) => {
    const [, token] = /^taskd:\/\/(.*)@/.exec(await invite(...rights))!;
    return { authorization: `Bearer ${token}` };
  };
  const submit = (app: string, headers: Record<string, string>) =>
    ask('POST', `/apps/${app}/runs`, { headers, body: { processor: 'p' } });

  const challenge = { 'www-authenticate': 'Bearer' };
  t.match(await submit('shop', {}), {
    ...{ status: 401, headers: challenge },
    body: { error: { code: 'UNAUTHENTICATED', message: /Authorization: Bearer TOKEN/ } },
  });
  t.match(await submit('shop', { authorization: 'Bearer x.y.z' }), { status: 401, headers: challenge });
  t.match(await submit('shop', { authorization: 'Basic eDp5' }), { status: 401 });
  const shop = await bearer('submit:shop');
  t.match(await submit('shop', shop), { status: 201 });
  t.match(await submit('bank', shop), { status: 403, body: { error: { message: /this needs submit:bank$/ } } });
  t.match(await ask('PUT', '/apps/shop/jobs/j', { headers: shop, body: { processor: 'p' } }), {
    status: 403,
    body: { error: { code: 'FORBIDDEN', message: /this needs manage:shop$/ } },
  });
  t.equal((await submit('bank', await bearer('admin'))).status, 201);
  t.match(await ask('GET', '/apps', { headers: shop }), { body: { apps: [{ name: 'shop' }] } });
  t.match(await ask('GET', '/apps', { headers: { ...shop, host: 'taskd.example' } }), { status: 200 });
});

t.test('wrong requests are answered with the cause', async (t) => {
  const { ask } = await openHttpServer(t);
  const runs = '/apps/shop/runs';
  const wrong: [string, string, unknown, number, RegExp][] = [
    ['POST', runs, '{"processor": ', 400, /not JSON/],
    ['POST', runs, '', 400, /the body is invalid/],
    ['POST', runs, '[]', 400, /the body is invalid/],
    ['POST', runs, Buffer.from([0x22, 0xff, 0x22]), 400, /not UTF-8/],
    ['POST', runs, `{"processor":"p","arguments":${'['.repeat(50_000)}${']'.repeat(50_000)}}`, 400, /too deeply/],
    ['POST', runs, '{}', 400, /processor is missing/],
    ['POST', runs, { processor: 'p', priority: 'high', delay: 5 }, 400, /priority: .*; there is no field delay/],
    ['POST', runs, { processor: 'p', priority: 10 }, 400, /priority/],
    ['POST', runs, { processor: 'p', runAt: 'tomorrow' }, 400, /runAt/],
    ['POST', runs, { processor: 'p', key: 'x'.repeat(5_000_000) }, 413, /larger than 1048576 bytes/],
    ['POST', '/apps/%E0%A4%A/runs', { processor: 'p' }, 400, /percent-encoding: %E0%A4%A/],
    ['GET', '/apps/%zz', undefined, 400, /percent-encoding/],
    ['GET', `${runs}?limit=0`, undefined, 400, /limit/],
    ['GET', `${runs}?limit=1&limit=2`, undefined, 400, /limit twice/],
    ['GET', `${runs}?order=up`, undefined, 400, /no field order/],
    ['GET', `${runs}?state=lost`, undefined, 400, /state/],
    ['GET', '/runs/7', undefined, 400, /7/],
    ['GET', '/runs/0:999999', undefined, 404, /999999/],
    ['GET', '/fires?cron=never', undefined, 400, /cron|never/],
    ['GET', '/nothing', undefined, 404, /openapi\.json/],
    ['GET', '', undefined, 404, /openapi\.json/],
  ];
  for (const [method, path, body, status, message] of wrong) {
    const answer = await ask(method, path, { body });
    t.match(answer, { status, body: { error: { message } } }, `${method} ${path} ${String(body).slice(0, 60)}`);
  }
  t.match(await ask('PATCH', runs), { status: 405, headers: { allow: 'POST, GET' } });
  t.equal((await ask('GET', '/apps')).status, 200, 'the server continues');
});

t.test('a body that a request cannot use is refused, and nothing is done', async (t) => {
  const { ask } = await openHttpServer(t);
  await ask('PUT', '/apps/a/jobs/j', { body: { processor: 'p' } });
  const body = '{"dryRun":true}';
  for (const request of ['POST /apps/a/dead/replay', 'DELETE /apps/a', 'DELETE /topics/t']) {
    const [method, path] = request.split(' ') as [string, string];
    const answer = await ask(method, path, { body, headers: { 'content-length': String(body.length) } });
    t.match(answer, { status: 400, text: /doesn't take the field dryRun/ }, request);
  }
  t.equal((await ask('GET', '/apps/a/jobs/j')).status, 200);
  t.ok((await ask('POST', '/apps/a/dead/replay', { body: {} })).status < 300);
  const records = [{ value: { id: 1 } }];
  t.match(await ask('POST', '/topics/t/records', { body: { records } }), { status: 400, text: /send it as text/ });
});

t.test('the first and the last date are ends of a job like any other', async (t) => {
  const { ask } = await openHttpServer(t);
  const put = (end: string) => ask('PUT', '/apps/a/jobs/j', { body: { processor: 'p', cron: '0 9 * * *', end } });
  t.match(await put('9999-12-31T23:59:59Z'), { status: 200, body: { end: /^9999-12-31T23:59:59/ } });
  t.match(await put('9999-12-31T23:59:59-05:00'), { status: 200, body: { end: /^9999-12-31T23:59:59/ } });
  t.match(await put('1970-01-01T00:00:00Z'), { status: 200, body: { end: /^1970-01-01/ } });
});

t.test('names and arguments arrive unchanged', async (t) => {
  const { ask } = await openHttpServer(t);
  for (const name of ['a/b c?d#e%f&g', '..', '.', 'Zürich 時刻', '<b>&amp;</b>', '__proto__']) {
    const path = `/apps/${encodeURIComponent(name)}/jobs/${encodeURIComponent(name)}`;
    const put = await ask('PUT', path, { body: { processor: 'p' } });
    t.match(put, { status: 200, body: { app: name, name } }, name);
    t.match(await ask('GET', path), { status: 200, body: { name } }, name);
  }
  const json =
    '{"big":12345678901234567890,"exact":0.1234567890123456789,"floats":[10.0,19.90,-0.0],"__proto__":{"a":1},"text":"\\u0000ü"}';
  const { body } = await ask('POST', '/apps/shop/runs', { body: `\ufeff{"processor":"p","arguments":${json}}` });
  const { text } = await ask('GET', `/runs/${encodeURIComponent(body.id)}`);
  const [, stored] = /"arguments":(\{.*\}),"result"/.exec(text) ?? [];
  t.equal(stored, json);
});

t.test('a page of jobs is limited by the size of their arguments', async (t) => {
  const { ask } = await openHttpServer(t);
  const path = '/apps/large/jobs';
  const args = { pad: 'x'.repeat(60_000) };
  for (let i = 10; i < 50; i++) await ask('PUT', `${path}/j${i}`, { body: { processor: 'p', arguments: args } });
  const sizes: number[] = [];
  for (let after = ''; after !== null;) {
    const { body } = await ask('GET', `${path}?limit=1000&after=${after}`);
    sizes.push(body.jobs.length);
    after = body.next;
  }
  t.same([sizes.reduce((sum, size) => sum + size), Math.max(...sizes) <= 20], [40, true]);
});

t.test('every 429 and 503 has Retry-After', async (t) => {
  const errors = [
    new HttpProblem(503, 'DRAINING', ''),
    new HttpProblem(429, 'BUSY', ''),
    new TaskdError(ErrorCode.QUOTA, ''),
    new TaskdError(ErrorCode.BUSY, '', { retry: Retry.AFTER, retryAfterMs: 2_500 }),
    new HttpProblem(400, 'INVALID', ''),
  ];
  const waits = errors.map((error) => problemOf(error).headers['retry-after']);
  t.strictSame(waits, ['1', '1', '1', '3', undefined]);
});

t.test('records are stored in and read from a topic that another client has created again', async (t) => {
  const { ask, servers } = await openHttpServer(t);
  const other = new TaskdClient({ servers });
  const store = () => ask('POST', '/topics/t/records', { body: { records: [{ value: 'v' }] } });
  const read = () => ask('GET', '/topics/t/records?partition=0');
  const statuses: number[] = [];
  for (const use of [store, store, read]) {
    await other.topics.create('t', { partitions: 1 });
    statuses.push((await use()).status);
    await other.topics.remove('t');
  }
  await other.close();
  t.same(statuses, [201, 201, 200]);
});
