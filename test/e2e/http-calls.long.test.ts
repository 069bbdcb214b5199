import { once } from 'node:events';
import fs from 'node:fs';
import { createServer, type IncomingHttpHeaders, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { startCommandWorker } from '../../scripts/support/command-worker.js';
import { freePort, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const seen: { origin: string; method: string; url: string; headers: IncomingHttpHeaders; body: string }[] = [];
const serve: RequestListener = async (request, response) => {
  const { method = '', url = '', headers } = request;
  seen.push({ origin: `http://${headers.host}`, method, url, headers, body: await text(request) });
  const { pathname, searchParams } = new URL(url, 'http://service');
  if (pathname === '/silent') return;
  if (pathname === '/early') await fetch(headers['taskd-callback'] as string, { method: 'POST', body: '{"result":1}' });
  response.writeHead(Number(searchParams.get('status') ?? 200), Object.fromEntries(searchParams));
  const more = (): void => void response.write(Buffer.alloc(1 << 20, 'x'), (error) => error ?? more());
  if (pathname === '/endless') more();
  else if (pathname === '/latin') response.end('Gr\xf6\xdfe', 'latin1');
  else if (pathname === '/encoded')
    response.end(`${encodeURIComponent(`${headers.authorization}`)} ${'x'.repeat(32_740)}${headers.authorization}`);
  else response.end(`you sent ${headers.authorization}`);
};
async function listen(): Promise<string> {
  const server = createServer(serve).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
const [shop, other, third, forbidden] = [await listen(), await listen(), await listen(), await listen()];

const folder = temporaryFolder(t);
const servers = `127.0.0.1:${await freePort()}`;
const startServer = async () =>
  (await startTaskd(['standalone', '--data', join(folder, 'data'), '--listen', servers, '--admin-port', '0'])).program;
let server = await startServer();
const client = new TaskdClient({ servers });
fs.writeFileSync(join(folder, 'headers.yaml'), `${shop}:\n  Authorization: { env: SHOP_TOKEN }\n`);
const flags = [
  ...['--allow-host', shop, '--allow-host', other, '--allow-host', third, '--headers', join(folder, 'headers.yaml')],
  ...['--callback-listen', `127.0.0.1:${await freePort()}`, '--callback-key', join(folder, 'key')],
];
const startWorker = () => startCommandWorker(servers, 'web', flags, { SHOP_TOKEN: 'Bearer top/secret-of-the-shop' });
let worker = await startWorker();
t.teardown(async () => {
  await client.close();
  await worker.stop('SIGKILL');
  await server.stop('SIGKILL');
});

const submit = async (args: unknown, settings = {}) =>
  (
    await client.runs.submit('web', {
      processor: 'http',
      arguments: args,
      retry: { attemptsMax: 2, delaysMs: [0] },
      ...settings,
    })
  ).id;
const run = async (args: unknown, settings = {}) => client.runs.result(await submit(args, settings));
const redirect = (status: number, to: string) => `${shop}/?status=${status}&location=${encodeURIComponent(to)}`;

t.test("a call has the run's body and the worker's secret, which no result shows", async (t) => {
  const json = `{"url":"${shop}/orders","headers":{"X-Day":1,"authorization":"mine"},"body":{"id":12345678901234567890}}`;
  const { id, value } = await run(Buffer.from(json));
  t.same(value, { status: 200, body: 'you sent [secret]' });
  t.match(seen.at(-1), {
    method: 'POST',
    body: '{"id":12345678901234567890}',
    headers: {
      authorization: 'Bearer top/secret-of-the-shop',
      'x-day': '1',
      'taskd-run': id,
      'content-type': 'application/json',
    },
  });
});

t.test('a call tells the fire that it follows, also of a job whose name is not ASCII', async (t) => {
  const fire = '2020-01-01T00:00:00.000Z';
  const job = { processor: 'http', arguments: { url: shop } };
  await client.jobs.put('web', '年报', { ...job, cron: '0 0 1 1 *' });
  await client.jobs.put('web', 'later', { ...job, after: ['年报'] });
  const [first] = await client.jobs.backfill('web', '年报', { fromMs: new Date(fire), toMs: new Date(fire) });
  let later: { id: string } | undefined;
  while (later === undefined) [later] = await client.runs.list('web', { job: 'later' });
  await client.runs.result(later.id);
  const { headers } = seen.at(-1)!;
  t.equal(headers['taskd-after-fire-time'], fire);
  t.same(JSON.parse(headers['taskd-after'] as string), { 年报: { runId: first!.id, fire } });
});

t.test('a secret is also hidden if it is encoded, cut or in a redirect', async (t) => {
  t.match((await run({ url: `${shop}/encoded` })).value, { body: /^\[secret\] x+\[secret\]$/ });
  t.match(await run({ url: redirect(302, `${forbidden}/top/secret-of-the-shop`) }), { error: /\/\[secret\], which/ });
});

t.test('the status decides about success and retries', async (t) => {
  const url = (status: number) => `${shop}/?status=${status}`;
  t.match(await run({ url: url(503) }), {
    state: 'DEAD',
    attempt: 2,
    error: /answered 503 Service Unavailable\nyou sent/,
  });
  t.match(await run({ url: url(404) }), { state: 'DEAD', attempt: 1 });
  t.match(await run({ url: url(404), retry: ['4xx'] }), { state: 'DEAD', attempt: 2 });
  t.match(await run({ url: url(404), success: [404] }), { state: 'SUCCEEDED' });
  t.match(await run({ url: url(202) }), { state: 'SUCCEEDED' });
  t.match((await run({ url: `${shop}/latin?content-type=text/plain;charset=iso-8859-1` })).value, { body: 'Größe' });
  const id = await submit({ url: `${url(429)}&retry-after=3600` });
  let waiting = await client.runs.get(id);
  while (waiting.state !== 'RETRY_WAIT') waiting = await client.runs.get(id);
  t.ok(waiting.dueMs - waiting.createdMs >= 3_600_000);
});

t.test('redirects stay among the allowed hosts, and take no secrets along', async (t) => {
  t.match(await run({ url: redirect(307, other), body: 'text', headers: { cookie: 'c' } }), { state: 'SUCCEEDED' });
  const { origin, method, body, headers } = seen.at(-1)!;
  t.strictSame(
    [origin, method, body, headers.authorization, headers.cookie],
    [other, 'POST', 'text', undefined, undefined],
  );
  await run({ url: redirect(303, '/done'), body: 'text' });
  t.match(seen.at(-1), { method: 'GET', url: '/done', body: /^$/ });
  await run({ url: redirect(302, Buffer.from('/café').toString('latin1')) });
  t.equal(seen.at(-1)!.url, '/caf%C3%A9', 'a location in raw UTF-8');
  const cases: [unknown, RegExp][] = [
    [{ url: forbidden }, /not allowed on this worker.*--allow-host/],
    [{ url: `${shop}@${forbidden.slice(7)}` }, /not allowed/],
    [{ url: redirect(302, forbidden) }, /redirects to .*, which is not allowed/],
    [{ url: redirect(302, 'file:///x') }, /scheme file:, which is not allowed/],
    [{ url: redirect(302, '#again') }, /redirects more than 10 times/],
    [{ url: shop, headers: { Host: 'x' } }, /headers.Host is set by the worker/],
    [{ url: shop, headers: { a: 'x\r\nb: y' } }, /headers.a has a line break/],
    [{ url: 'shop/health' }, /url must be a URL/],
    [{ url: shop, callback: true }, /needs a timeout/],
    [{ url: `${shop}/endless` }, /answered with more than 64 MiB/],
    [{ url: `${shop}/?content-length=x` }, /was answered, but not in valid HTTP/],
  ];
  for (const [args, error] of cases) t.match(await run(args), { state: 'DEAD', attempt: 1, error }, String(error));
  t.notOk(seen.some(({ origin }) => origin === forbidden));
});

t.test("a URL's credentials follow redirects only within its origin", async (t) => {
  const sent = async (location: string) => {
    const before = seen.length;
    await run({ url: `${other.replace('//', '//u:p%40@')}/?status=301&location=${encodeURIComponent(location)}` });
    return seen.slice(before + 1).map(({ headers }) => headers.authorization);
  };
  for (const to of ['/next', `${other}/next`]) t.strictSame(await sent(to), [`Basic ${btoa('u:p@')}`], to);
  t.strictSame(await sent(other.replace('//', '//v:q@')), [`Basic ${btoa('v:q')}`]);
  t.strictSame(await sent(`${third}/?status=302&location=${other}`), [undefined, undefined]);
});

t.test('a service that never answers makes the run time out', async (t) => {
  const ended = await run({ url: `${shop}/silent` }, { timeoutMs: 200 });
  t.match(ended, { state: 'TIMED_OUT', error: /silent was aborted before the answer was complete/ });
});

/** Resolves when the attempt waits for its callback. */
async function detachedAttempt(id: string, attempt = 1) {
  let now = await client.runs.get(id);
  while (now.attempt !== attempt || now.waitReason?.code !== 'callback') now = await client.runs.get(id);
  const url = seen.findLast(({ headers }) => headers['taskd-run'] === id)!.headers['taskd-callback'] as string;
  return async (body: string | Buffer<ArrayBuffer>, change = (same: string) => same, headers = {}) =>
    (await fetch(change(url), { method: 'POST', body, headers })).status;
}
// The status alone counts, whatever happens to the body.
const longWork = { url: `${shop}/endless?status=202`, callback: true };

t.test('an attempt stays open for its callback while the worker and the server restart', async (t) => {
  const id = await submit(longWork, { timeoutMs: 600_000, retry: { attemptsMax: 1 } });
  const callBack = await detachedAttempt(id);
  await Promise.all([worker.stop('SIGKILL'), server.stop('SIGKILL')]);
  server = await startServer();
  worker = await startWorker();
  t.equal(await callBack('{}', (url) => url.replace(/\.(\d+)(\.[^.]+)$/, '.1$1$2')), 404);
  const url = seen.findLast(({ headers }) => headers['taskd-run'] === id)!.headers['taskd-callback'] as string;
  const withOtherKey = await fetch(url.replace(/[^.]+$/, 'x'.repeat(43)), { method: 'POST' });
  t.match([withOtherKey.status, await withOtherKey.text()], [404, /--callback-key/]);
  t.equal(await callBack('{"eror":"x"}'), 400);
  t.equal(await callBack('{"error":"x","result":1}'), 400);
  t.equal(await callBack(`{"result":"${'x'.repeat(70_000)}"}`), 413);
  t.equal(await callBack('{"result":{"rows":7}}'), 204);
  t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 1, lost: 0, value: { rows: 7 } });
  t.equal(await callBack('{"error":"again"}'), 409);
  t.equal(seen.filter(({ headers }) => headers['taskd-run'] === id).length, 1);
});

t.test('a callback is decoded by its charset, or refused', async (t) => {
  const id = await submit(longWork, { timeoutMs: 600_000 });
  const callBack = await detachedAttempt(id);
  const body = Buffer.from('{"result":"größe"}', 'latin1');
  const type = (charset: string) => ({ 'content-type': `application/json; charset=${charset}` });
  t.equal(await callBack(body), 400);
  t.equal(await callBack(body, undefined, type('unknown')), 415);
  t.equal(await callBack(Buffer.from(gzipSync('{}')), undefined, { 'content-encoding': 'gzip' }), 415);
  t.equal(await callBack(body, undefined, type('ISO-8859-1')), 204);
  t.equal((await client.runs.result(id)).value, 'größe');
});

t.test('each attempt has its own callback', async (t) => {
  const id = await submit(longWork, { timeoutMs: 600_000, retry: { attemptsMax: 3, delaysMs: [0] } });
  const first = await detachedAttempt(id);
  t.equal(await first('{"error":"try again"}'), 204);
  const second = await detachedAttempt(id, 2);
  t.equal(await first(''), 409);
  t.equal(await second('{"error":"no such report","final":true}'), 204);
  t.match(await client.runs.get(id), { state: 'DEAD', attempt: 2, error: /^no such report$/ });
});

t.test('a callback may come before the answer, or never', async (t) => {
  const early = await run({ url: `${shop}/early?status=202`, callback: true }, { timeoutMs: 600_000 });
  t.match(early, { state: 'SUCCEEDED', value: 1 });
  const never = await run(longWork, { timeoutMs: 2_000, retry: { attemptsMax: 1 } });
  t.match(never, { state: 'TIMED_OUT' });
});
