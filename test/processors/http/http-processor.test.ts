import { on, once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { freePort } from '../../../scripts/support/programs.js';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { AllowedHosts, parseHostPattern } from '../../../src/processors/http/allowed-hosts.js';
import { httpProcessor } from '../../../src/processors/http/http-processor.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { Proxies } from '../../../src/runtime/node/proxies.js';
import { Attempt } from '../../../src/worker/attempts/attempt.js';
import type { ReportedFailure } from '../../../src/worker/attempts/report.js';
import type { TaskContext } from '../../../src/worker/processors/processor.js';
import { Worker } from '../../../src/worker/worker.js';
import { openProxy } from '../../support/mock-proxy.js';
import { startStandalone } from '../../support/standalone.js';
import t from '../../support/tap.js';

/** The path `/307/200` answers 307 with the location `/200`. */
const seen: string[] = [];
const server = createServer((request, response) => {
  seen.push(`${request.method} ${request.url}`);
  const [, step, ...rest] = request.url!.split('/');
  if (step === 'silent') return;
  if (step === 'limited') return void response.writeHead(429, JSON.parse(decodeURIComponent(rest[0]!))).end();
  if (step === 'cut') return void request.socket.destroy();
  if (step === 'half') return void response.writeHead(201).write('half', () => request.socket.destroy());
  const location = rest[0] === 'away' ? `http://localhost:${port}/200` : `/${rest.join('/')}`;
  response.writeHead(Number(step), rest.length === 0 ? {} : { location }).end(`page ${step}`);
});
await once(server.listen(0, '127.0.0.1'), 'listening');
t.teardown(() => server.close().closeAllConnections());
const { port } = server.address() as AddressInfo;
const host = `127.0.0.1:${port}`;

/** Resolves with the result or the failure's report, and with the requests that the service got. */
async function run(path: string, args: object = {}, environment = {}, context: Partial<TaskContext> = {}) {
  const reach = { hosts: new AllowedHosts([parseHostPattern(host)]), proxies: new Proxies(environment) };
  const bytes = Buffer.from(JSON.stringify({ url: `http://${host}${path}`, body: 'order', ...args }));
  const whole = {
    runId: '1:1',
    attempt: 1,
    signal: new AbortController().signal,
    log: () => {},
    taskdAttempt: {},
    ...context,
  };
  const outcome = await Promise.resolve(
    httpProcessor(reach, undefined).run(bytes, whole as unknown as TaskContext),
  ).then(
    (value) => ({ value }),
    ({ report }: ReportedFailure) => ({
      error: report.error,
      isFinal: report.nonRetryable === true,
      ...(report.throttle != null && { throttle: [report.throttle, report.retryAfterMs] }),
    }),
  );
  return { ...outcome, seen: seen.splice(0) };
}

t.test('a POST that 301 or 302 would turn into a GET fails, unless that status means success', async (t) => {
  for (const status of [301, 302]) {
    const error = new RegExp(`answered ${status} .*\\nThe redirect to http://${host}/200 .*\\["2xx",${status}\\]`);
    t.match(await run(`/${status}/200`), { error, isFinal: true, seen: [`POST /${status}/200`] });
  }
  t.match(await run('/308/302/200'), { isFinal: true, seen: ['POST /308/302/200', 'POST /302/200'] });
  t.match(await run('/302/200', { success: ['2xx', 302] }), { value: { status: 302 }, seen: ['POST /302/200'] });
  t.match(await run('/301/200', { method: 'PUT' }), { value: { status: 200 }, seen: ['PUT /301/200', 'PUT /200'] });
});

t.test('a request that was accepted with 303 succeeds, whatever becomes of its result', async (t) => {
  t.strictSame(await run('/303/302/200'), {
    value: { status: 200, body: 'page 200' },
    seen: ['POST /303/302/200', 'GET /302/200', 'GET /200'],
  });
  const cases: [string, RegExp][] = [
    ['/303/503', /accepted.*answered 503/],
    ['/307/303/404', /accepted.*answered 404/],
    ['/303/cut', /accepted.*failed/],
    ['/303/away', /accepted.*not allowed/],
  ];
  for (const [path, note] of cases) {
    for (const method of ['POST', 'DELETE']) {
      t.match(await run(path, { method }), { value: { status: 303, notes: [note] } }, `${method} ${path}`);
    }
  }
  t.match(await run('/303'), { value: { status: 303 } }, 'without a location');
  t.match(await run('/303/silent', {}, {}, { deadline: Date.now() + 200 }), {
    value: { status: 303, notes: [/did not answer/] },
  });
  t.match(await run('/303/503', { body: null }), { isFinal: false }, 'a GET is judged by its last answer');
});

t.test('with `throttle`, 429 throttles for the time in Retry-After', async (t) => {
  const limited = (headers: object): string => `/limited/${encodeURIComponent(JSON.stringify(headers))}`;
  const date = 'Mon, 01 Jan 2024 10:00:00 GMT';
  const cases: [object, number][] = [
    [{ 'retry-after': '30' }, 30_000],
    [{ date, 'retry-after': 'Mon, 01 Jan 2024 10:02:00 GMT' }, 120_000],
    [{ date, 'retry-after': 'Mon, 01 Jan 2024 09:00:00 GMT' }, 5_000],
    [{ 'retry-after': '31536000' }, 7 * 86_400_000],
    [{}, 5_000],
  ];
  for (const [headers, ms] of cases)
    t.match(await run(limited(headers), { throttle: 'crm' }), { throttle: ['crm', ms], error: /answered 429/ });
  t.match(await run('/429', { throttle: true, retry: [] }), { throttle: { 0: /^$/ }, isFinal: false });
  t.match(await run('/429'), { throttle: undefined, isFinal: false });
  t.match(await run('/503', { throttle: true }), { throttle: undefined, isFinal: false });
  t.match(await run('/429', { throttle: 5 }), { error: /throttle must be true, false, or the name/, isFinal: true });
});

t.test('an accepted request succeeds although its answer is cut off', async (t) => {
  t.match(await run('/half'), { value: { status: 201, notes: [/accepted.*could not be read/] } });
  t.match(await run('/half', { body: null }), { isFinal: false }, 'a GET is tried again');
});

t.test('a worker that stops while it fetches the result of an accepted request reports success', async (t) => {
  const dataFolder = t.testdir();
  const listen = { host: '127.0.0.1', port: 0 };
  const roles = await startStandalone(nodeRuntime(silentLogger), { dataFolder, listen, shards: 1 });
  const options = { servers: [roles.address], logger: silentLogger };
  const reach = { hosts: new AllowedHosts([parseHostPattern(host)]), proxies: new Proxies({}) };
  const worker = new Worker({ ...options, app: 'shop', processors: { http: httpProcessor(reach, undefined) } });
  const client = new TaskdClient(options);
  await worker.start();
  const requests = on(server, 'request');
  const call = { url: `http://${host}/303/silent`, body: 'order' };
  const { id } = await client.runs.submit('shop', { processor: 'http', arguments: call });
  for await (const [request] of requests) if (request.method === 'GET') break;
  await worker.stop();
  const { state } = (await client.runs.get(id))!;
  t.same([state, seen.splice(0)], ['SUCCEEDED', ['POST /303/silent', 'GET /silent']]);
  await client.close();
  await roles.stop();
});

t.test('an accepted request succeeds although its run is cancelled while it fetches the result', async (t) => {
  const reach = { hosts: new AllowedHosts([parseHostPattern(host)]), proxies: new Proxies({}) };
  const call = Buffer.from(JSON.stringify({ url: `http://${host}/303/silent`, body: 'order' }));
  const attempt = new Attempt(taskd.Dispatch.create({ arguments: call }), 0, httpProcessor(reach, undefined));
  const requests = on(server, 'request');
  const ended = attempt.execute();
  for await (const [request] of requests) if (request.method === 'GET') break;
  attempt.stop('cancelled');
  t.match(await ended, { status: 303, notes: [/accepted.*was aborted/] });
  seen.length = 0;
});

const through = (url: string) => ({ NODE_USE_ENV_PROXY: '1', HTTP_PROXY: url, HTTPS_PROXY: url });
const secure = { url: `https://${host}/200` };

t.test('each request of a call uses the proxy, and the allowed hosts judge its target', async (t) => {
  const proxy = await openProxy(t);
  const environment = through(proxy.url.replace('//', '//ada:p%40ss@'));
  t.match(await run('/307/200', {}, environment), { value: { body: 'page 200' } });
  t.match(await run('/307/away', {}, environment), { error: /localhost.* is not allowed/ });
  t.match(await run('', { url: proxy.url }, environment), { error: /is not allowed/ });
  t.match(await run('/200', {}, { ...environment, NO_PROXY: host }), { value: { status: 200 } });
  t.strictSame(
    proxy.seen,
    ['/307/200', '/200', '/307/away'].map((path) => `POST http://${host}${path} ada:p@ss`),
  );
  proxy.refusal = 502;
  t.match(await run('/200', {}, environment), { error: /refused Basic \[secret\]$/ });
});

t.test("a proxy's refusal is not the service's answer", async (t) => {
  const proxy = await openProxy(t);
  const any = { success: ['2xx', '3xx', '4xx'] };
  for (const status of [303, 403, 407]) {
    proxy.refusal = status;
    const error = new RegExp(`the proxy ${proxy.url} answered ${status}`);
    t.match(await run('', { ...secure, ...any }, through(proxy.url)), { error, isFinal: false });
  }
  t.match(await run('/200', any, through(proxy.url)), { error: /407 .*password in HTTP_PROXY/, isFinal: false });
  const closed = through(`http://127.0.0.1:${await freePort()}`);
  for (const args of [{}, secure]) {
    t.match(await run('/200', args, closed), { error: /the proxy .* can't be reached/, isFinal: false });
  }
});

t.test('an aborted call closes its connection to a silent proxy', async (t) => {
  const proxy = await openProxy(t);
  proxy.refusal = 'silent';
  const stop = new AbortController();
  const outcome = run('', secure, through(proxy.url), { signal: stop.signal });
  const ended = once(await proxy.tunnel(), 'end');
  stop.abort(new Error('cancelled'));
  t.match(await outcome, { error: /was aborted .*: cancelled/ });
  await ended;
});
