/** Gateways with a real server, a token that may only work, and mock executors. */
import { EventEmitter, once } from 'node:events';
import { type Logger, silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import type { Waits } from '../../src/gateway/executor-core.js';
import { ExecutorHosts, parseHostRule } from '../../src/gateway/executor-hosts.js';
import { Gateway } from '../../src/gateway/gateway.js';
import { accessToken as tokenOf } from '../../src/programs/taskd/xxl-gateway/gateway-flags.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { openHttpServer } from '../support/http-server.js';
import t, { type Test } from '../support/tap.js';
import { accessToken, MockExecutor, post } from './mock-executor.js';

const waits: Waits = { probeMs: 20, pollMs: 20, searchMs: 60_000, callbackMs: 60_000, silentMs: 60_000 };

t.test('gateways', async (t) => {
  const server = await openHttpServer(t, { isProtected: true });
  const cluster = parseServers(await server.invite('work:xxl-*'));
  const client = new TaskdClient({ servers: await server.invite('admin') });
  t.teardown(() => client.close());

  async function open(t: Test, changed: Partial<Waits> = {}, allowed = '127.0.0.1') {
    const lines: string[] = [];
    const written = new EventEmitter();
    const write = (fields: object, message: string): void => {
      lines.push(`${message} ${JSON.stringify(fields)}`);
      written.emit('line');
    };
    const logger: Logger = { ...silentLogger, info: write, warn: write, child: () => logger };
    const hosts = new ExecutorHosts([parseHostRule(allowed)]);
    const options = {
      cluster,
      token: accessToken,
      hosts,
      slots: 8,
      goExecutors: ['xxl-named'],
      waits: { ...waits, ...changed },
    };
    const gateway = new Gateway(nodeRuntime(logger), options);
    t.teardown(() => gateway.close());
    const { port } = await gateway.listen({ host: '127.0.0.1', port: 0 });
    await gateway.start();
    const logged = async (pattern: RegExp): Promise<void> => {
      while (!lines.some((line) => pattern.test(line))) await once(written, 'line');
    };
    return { gateway, url: `http://127.0.0.1:${port}/xxl-job-admin`, lines, logged };
  }

  async function executorAt(t: Test, url: string, app: string, userAgent?: string): Promise<MockExecutor> {
    const executor = await new MockExecutor().listen();
    executor.userAgent = userAgent;
    t.teardown(() => executor.close());
    t.strictSame(await executor.register(url, app), { code: 200, msg: null });
    return executor;
  }

  async function logOf(id: string): Promise<string[]> {
    const lines: string[] = [];
    for await (const { text } of client.runs.logs(id, { follow: true })) lines.push(text);
    return lines;
  }

  await t.test('a handler gets plain JSON, and its message is text', async (t) => {
    const { url } = await open(t);
    const executor = await executorAt(t, url, 'xxl-typed');
    const iso = new Date(0).toISOString();
    for (const [given, parameter] of [
      [{ due: new Date(0) }, `{"due":"${iso}"}`],
      [new Date(0), iso],
      [Buffer.from('a=1'), 'a=1'],
    ]) {
      const { id } = await client.runs.submit('xxl-typed', { processor: 'mail', arguments: given });
      const request = await executor.next('run');
      t.equal(request.executorParams, parameter);
      await executor.finish(url, request, 200, 'not JSON');
      t.equal((await client.runs.result(id)).value, 'not JSON');
    }
  });

  await t.test('success, retry, timeout and cancel', async (t) => {
    const { url } = await open(t);
    const executor = await executorAt(t, url, 'xxl-a');
    const { id } = await client.runs.submit('xxl-a', {
      processor: 'mail',
      arguments: 'to=ann',
      retry: { delaysMs: [1] },
    });
    const first = await executor.next('run');
    t.match(first, { executorHandler: 'mail', executorParams: 'to=ann', glueType: 'BEAN', broadcastTotal: 1 });
    await executor.finish(url, first, 500, 'no route');
    const second = await executor.next('run');
    executor.lines.push('live');
    while ((await executor.next('log')).fromLineNum === 1);
    executor.lines.push('last');
    t.equal(await executor.finish(url, second, 200, 'sent'), 200);
    t.match(await client.runs.get(id), { state: 'SUCCEEDED' }, 'the answer follows the report');
    t.match(await client.runs.result(id), { value: 'sent' });
    t.match(await logOf(id), [/attempt 1 failed on http:.*no route/, 'live', 'last']);

    const slow = await client.runs.submit('xxl-a', { processor: 'mail', timeoutMs: 60_500, retry: { attemptsMax: 1 } });
    const third = await executor.next('run');
    t.equal(third.executorTimeout, 61);
    await executor.finish(url, third, 502);
    t.match(await client.runs.get(slow.id), { state: 'TIMED_OUT' });

    const unwanted = await client.runs.submit('xxl-a', { processor: 'mail' });
    const fourth = await executor.next('run');
    await client.runs.cancel(unwanted.id);
    t.same(await executor.next('kill'), { jobId: fourth.jobId });
    await executor.finish(url, fourth, 500, 'killed');
    t.match(await client.runs.get(unwanted.id), { state: 'CANCELLED' });
  });

  await t.test('another gateway stores a callback, and the next one adopts an attempt', async (t) => {
    const [first, second] = [await open(t), await open(t)];
    const executor = await executorAt(t, first.url, 'xxl-b');
    await client.jobs.put('xxl-b', 'report', { processor: 'report', externalId: '7', overlap: 'allow' });
    const runs = [await client.jobs.run('xxl-b', 'report'), await client.jobs.run('xxl-b', 'report')];
    const one = await executor.next('run');
    await executor.next('log');
    t.match(executor.calls.run, [{ jobId: 7 }], 'the second run waits for the job id');
    executor.lines.push('a');
    await executor.finish(second.url, one, 200, 'one');
    const two = await executor.next('run');
    await first.gateway.close();
    const third = await open(t);
    await third.logged(/serves an executor/);
    executor.lines.push('b');
    await executor.finish(second.url, two, 200, 'two');
    t.match(await Promise.all(runs.map(({ id }) => client.runs.result(id))), [{ value: 'one' }, { value: 'two' }]);
    t.same([executor.calls.run!.length, executor.calls.kill!.length], [2, 0]);

    await executor.register(third.url, 'xxl-b');
    const unwanted = await client.jobs.run('xxl-b', 'report');
    const three = await executor.next('run');
    await client.runs.cancel(unwanted.id);
    await executor.next('kill');
    await executor.finish(second.url, three, 500, 'killed');
    t.match(await client.runs.result(unwanted.id), { state: 'CANCELLED' });
    await client.jobs.run('xxl-b', 'report');
    await executor.next('run');
    t.notMatch(third.lines.join('\n'), /did not stop/, 'the id is free without a wait for the callback');
  });

  await t.test('an unclear run is not repeated, and a restart loses it', async (t) => {
    const { url, logged } = await open(t, { callbackMs: 60 });
    const executor = await executorAt(t, url, 'xxl-c');
    executor.answers.run = (response) => response.end('<html>');
    const { id } = await client.runs.submit('xxl-c', { processor: 'mail', retry: { attemptsMax: 1 } });
    await logged(/may not have received a run.*not the JSON/);
    await executor.next('idleBeat');
    const sockets: unknown[] = [];
    executor.answers.idleBeat = (response) => {
      sockets.push(response.socket);
      response.end('{"code":200}');
    };
    t.match(await client.runs.result(id), { state: 'DEAD' });
    await logged(/an attempt is lost.*may have been restarted/);
    t.equal(new Set(sockets).size, sockets.length, 'each probe has its own connection');
    t.equal(executor.calls.run!.length, 1);
  });

  await t.test('an adopted attempt without a log is not sent again, because it may still arrive', async (t) => {
    const app = 'xxl-unsent';
    const first = await open(t, { pollMs: 60_000 });
    const executor = await executorAt(t, first.url, app);
    executor.lines.push('start');
    await client.runs.submit(app, { processor: 'mail' });
    await executor.finish(first.url, await executor.next('run'), 200);
    const { id } = await client.runs.submit(app, { processor: 'mail', retry: { attemptsMax: 1 } });
    executor.missingLogs.add((await executor.next('run')).logId);
    await first.gateway.close();
    executor.busy.clear();
    const second = await open(t, { callbackMs: 60 });
    await executor.register(second.url, app);
    t.match(await Promise.race([client.runs.result(id), executor.next('run')]), { state: 'DEAD' });
  });

  for (const [app, userAgent] of [
    ['xxl-go', 'Go-http-client/1.1'],
    ['xxl-named', undefined],
  ] as const) {
    await t.test(`${app}: two jobs of one handler don't overlap, also after a change of gateway`, async (t) => {
      const [first, second] = [await open(t), await open(t)];
      const executor = await executorAt(t, first.url, app, userAgent);
      for (const externalId of ['1', '2']) {
        await client.jobs.put(app, externalId, { processor: 'mail', externalId });
        await client.jobs.run(app, externalId);
      }
      const one = await executor.next('run');
      await client.runs.submit(app, { processor: 'other' });
      t.match(await executor.next('run'), { executorHandler: 'other' });
      await first.gateway.close();
      const third = await open(t);
      await third.logged(/serves an executor/);
      await executor.register(third.url, app);
      await client.runs.submit(app, { processor: 'later' });
      t.match(await executor.next('run'), { executorHandler: 'later' });
      await executor.finish(second.url, one, 200);
      t.match(await executor.next('run'), { jobId: 3 - one.jobId });
    });
  }

  await t.test('DotXxlJob reports a missing handler to each gateway, and serves no log', async (t) => {
    const [first, second] = [await open(t), await open(t)];
    const lacking = await executorAt(t, first.url, 'xxl-net');
    const { id } = await client.runs.submit('xxl-net', { processor: 'mail', retry: { attemptsMax: 1 } });
    const run = await lacking.next('run');
    await lacking.register(first.url, 'xxl-net', 'registryRemove');
    for (const { url } of [second, first]) await lacking.finish(url, run, 500, 'job handler [mail not found.');
    if (!t.not((await client.runs.get(id)).state, 'DEAD')) return;
    const other = await executorAt(t, first.url, 'xxl-net');
    other.answers.log = (response) => response.end('{"code":500,"msg":"执行器内部错误","content":null}');
    const again = await other.next('run');
    for (const { url } of [first, second]) await other.finish(url, again, 200, 'sent');
    t.match(await client.runs.result(id), { value: 'sent' });
    t.match((await logOf(id)).join('\n'), /only on the executor.*32-bit/);
    t.equal(other.calls.log!.length, 1);
  });

  await t.test('a burst of log keeps its beginning and its end', async (t) => {
    const { url } = await open(t, { pollMs: 60_000 });
    const executor = await executorAt(t, url, 'xxl-burst');
    for (let i = 1; i <= 20_000; i++) executor.lines.push(`${i} ${'"好\\'.repeat(30)}`);
    const { id } = await client.runs.submit('xxl-burst', { processor: 'mail' });
    await executor.finish(url, await executor.next('run'), 200);
    const log = await logOf(id);
    t.same([log[0], log.at(-1)], [executor.lines[0], executor.lines.at(-1)]);
    const counts = log.map((line) => Number(/^(\d+) lines? \w+ missing/.exec(line)?.[1] ?? 1));
    t.equal(
      counts.reduce((sum, count) => sum + count),
      20_000,
    );
  });

  await t.test("the next process at an address gets none of the old app's runs", async (t) => {
    const [first, second] = [await open(t, { probeMs: 60_000 }), await open(t)];
    const executor = await executorAt(t, first.url, 'xxl-old');
    await first.logged(/serves an executor/);
    executor.close();
    await executor.listen();
    await client.runs.submit('xxl-old', { processor: 'old' });
    await executor.register(second.url, 'xxl-next');
    await client.runs.submit('xxl-next', { processor: 'new' });
    t.match(await executor.next('run'), { executorHandler: 'new' });
  });

  await t.test('an executor whose server closes each idle connection still gets runs', async (t) => {
    const { url, logged } = await open(t);
    const executor = await new MockExecutor().listen();
    t.teardown(() => executor.close());
    executor.answers.beat = (response) => response.end('{"code":200}', () => response.req.socket.end());
    await executor.register(url, 'xxl-hasty');
    await logged(/serves an executor/);
    await client.runs.submit('xxl-hasty', { processor: 'mail' });
    t.match(await executor.next('run'), { executorHandler: 'mail' });
  });

  await t.test('a refused connection and a missing handler use no attempt; the last callback counts', async (t) => {
    const { url, logged } = await open(t, { probeMs: 60_000, silentMs: 600_000 });
    const executor = await new MockExecutor().listen();
    t.teardown(() => executor.close());
    // Without an open connection, only the run finds out that the executor is gone.
    executor.answers.beat = (response) => response.setHeader('connection', 'close').end('{"code":200}');
    await executor.register(url, 'xxl-d');
    await logged(/serves an executor/);
    executor.close();
    const { id } = await client.runs.submit('xxl-d', { processor: 'mail', retry: { attemptsMax: 1 } });
    await logged(/did not take a run/);
    executor.answers.run = (response) => response.end('{"code":500,"msg":"job handler [mail] not found."}');
    await (await executor.listen()).register(url, 'xxl-d');
    await logged(/refuses a run/);
    const other = await executorAt(t, url, 'xxl-d');
    const run = await other.next('run');
    await other.register(url, 'xxl-d', 'registryRemove');
    await other.finish(url, run, 200);
    t.match(await client.runs.get(id), { state: 'SUCCEEDED' });
    await logged(/has left/);
  });

  await t.test('an attempt is lost if its probes get a 404', async (t) => {
    const { url, logged } = await open(t, { probeMs: 10, silentMs: 300 });
    const executor = await executorAt(t, url, 'xxl-g');
    executor.answers.idleBeat = (response) => response.writeHead(404).end();
    await client.runs.submit('xxl-g', { processor: 'mail', retry: { attemptsMax: 1 } });
    while (executor.calls.run!.length === 0) await executor.register(url, 'xxl-g');
    await logged(/doesn't say whether an attempt runs.*404/);
    await logged(/an attempt is lost.*idleBeat/);
  });

  await t.test('the session moves to the gateway that gets the registrations', async (t) => {
    const [first, second] = [await open(t, { silentMs: 300, callbackMs: 60 }), await open(t)];
    const executor = await executorAt(t, first.url, 'xxl-h');
    const { id } = await client.runs.submit('xxl-h', { processor: 'mail' });
    while (executor.calls.run!.length === 0) await executor.register(first.url, 'xxl-h');
    await executor.register(second.url, 'xxl-h');
    await second.logged(/serves an executor/);
    await executor.finish(second.url, await executor.next('run'), 200);
    t.match(await client.runs.result(id), { state: 'SUCCEEDED' });
    t.equal(executor.calls.run!.length, 1);
  });

  await t.test('an address passes to another app at another gateway', async (t) => {
    const [first, second] = [await open(t, { searchMs: 50 }), await open(t)];
    const executor = await executorAt(t, first.url, 'xxl-i');
    await first.logged(/serves an executor/);
    await executor.register(second.url, 'xxl-i', 'registryRemove');
    await executor.register(second.url, 'xxl-j');
    await first.logged(/has left/);
    await client.runs.submit('xxl-i', { processor: 'old' });
    await client.runs.submit('xxl-j', { processor: 'new' });
    t.match(await executor.next('run'), { executorHandler: 'new' });
  });

  await t.test('an echo of the token is masked in errors and logs', async (t) => {
    const { url } = await open(t);
    const executor = await executorAt(t, url, 'xxl-echo');
    executor.lines.push(`log ${accessToken}`);
    const retry = { attemptsMax: 3, delaysMs: [1] };
    executor.answers.run = (response) => response.end(`{"code":500,"msg":"run \\u0073${accessToken.slice(1)}"}`);
    const { id } = await client.runs.submit('xxl-echo', { processor: 'mail', retry });
    await executor.next('run');
    executor.answers.run = undefined;
    await executor.finish(url, await executor.next('run'), 500, `callback ${accessToken}`);
    await executor.finish(url, await executor.next('run'), 200);
    const log = (await logOf(id)).join('\n');
    for (const source of ['run', 'log', 'callback']) t.match(log, `${source} ***`);
  });

  await t.test('bad input is named in the log, and harms nothing', async (t) => {
    const { url, lines, logged } = await open(t);
    const executor = await executorAt(t, url, 'xxl-e');
    for (let i = 0; i < 3; i++) t.match(await post(`${url}/api/callback`, [], 'other'), { code: 500, msg: /token/ });
    t.equal(lines.filter((line) => /wrong access token/.test(line)).length, 1);
    const registryValue = executor.address.replace('http:', 'ftp:');
    const registration = { registryGroup: 'EXECUTOR', registryKey: 'xxl-e', registryValue };
    t.match(await post(`${url}/api/registry`, registration), { code: 500, msg: /must be a URL/ });
    t.match(await post(`${url}/api/callback`, '{'), { code: 500, msg: /JSON array/ });
    t.match(await post(`${url}/api/addJob`, {}), { code: 500, msg: /serves only/ });
    const unknown = [5, 1e15, 1e15 + 1_000].map((logId) => ({ logId, handleCode: 200 }));
    t.same(await post(`${url}/api/callback`, [null, ...unknown]), { code: 200, msg: null });
    await logged(/callback is ignored/);

    const strict = await open(t, {}, 'https://127.0.0.1');
    t.match(await executor.register(strict.url, 'xxl-e'), { code: 500, msg: /is not an allowed host/ });
    await post(`${strict.url}/api/callback`, ' '.repeat(17 * 1024 * 1024)).catch(() => {});
    await strict.logged(/the body has more than/);

    const forbidden = await executorAt(t, url, 'forbidden');
    await logged(/the cluster refuses an executor/);
    t.match(await forbidden.register(url, 'forbidden'), { code: 500, msg: /needs the right work:forbidden/ });
    const echoing = await executorAt(t, url, 'xxl-f');
    echoing.answers.beat = (response) => response.end(JSON.stringify({ code: 500, msg: `not ${accessToken}` }));
    await logged(/fails its health check/);

    executor.answers.log = (response) => response.end(Buffer.alloc(3 * 1024 * 1024));
    const { id } = await client.runs.submit('xxl-e', { processor: 'mail' });
    const run = await executor.next('run');
    await logged(/log can't be read/);
    t.same([await executor.finish(url, run, 200), await executor.finish(url, run, 500)], [200, 200]);
    t.match(await client.runs.get(id), { state: 'SUCCEEDED' });
    t.match(await logOf(id), [/the rest of this log is only on the executor/]);
    t.equal(executor.calls.log!.length, 1);
    t.notMatch(lines.join('\n'), accessToken);
  });
});

t.test('beyond loopback, the access token must be a secret', async (t) => {
  const token = (host: string, value?: string): string => tokenOf({ TASKD_XXL_TOKEN: value }, { host, port: 1 });
  t.same([token('127.0.0.1'), token('::1', 'default_token'), token('0.0.0.0', 's\n')], ['', 'default_token', 's']);
  t.throws(() => token('0.0.0.0', ' '), /is not set/);
  t.throws(() => token('0.0.0.0', 'default_token'), /XXL-JOB's default/);
});
