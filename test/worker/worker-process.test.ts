import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { freePort, isListening, Program, root } from '../../scripts/support/programs.js';
import { ErrorCode } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { Worker, type WorkerOptions } from '../../src/worker/worker.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';

const host = '127.0.0.1';
const server = await startStandalone(nodeRuntime(silentLogger), {
  dataFolder: t.testdir(),
  listen: { host, port: 0 },
  shards: 1,
});
const settings = { servers: `${host}:${server.address.port}`, logger: silentLogger };
const client = new TaskdClient(settings);
t.teardown(() => client.close().then(() => server.stop()));

const workerOf = (app: string, processors: WorkerOptions['processors'] = { p: () => 'next' }): Worker =>
  new Worker({ ...settings, app, processors });
const event = (worker: Worker, name: 'ready' | 'started'): Promise<void> =>
  new Promise((resolve) => worker.on(name, () => resolve()));
const status = async (port: number, path = '/readyz'): Promise<number> =>
  (await fetch(`http://${host}:${port}${path}`)).status;
const signal = (name: NodeJS.Signals): boolean => process.emit(name, name);
const handlers = (): number => process.listenerCount('SIGTERM') + process.listenerCount('SIGINT');

t.test('a signal lets the runs finish, also if npm repeats it', async (t) => {
  process.env['npm_execpath'] = 'npm';
  t.teardown(() => void delete process.env['npm_execpath']);
  const handlersBefore = handlers();
  let finish: (value: string) => void = () => {};
  const worker = workerOf('drained', { p: () => new Promise((resolve) => (finish = resolve)) });
  const { id } = await client.runs.submit('drained', { processor: 'p', retry: { attemptsMax: 1 } });
  const port = await freePort();
  const ran = worker.run({ readinessPort: port, readinessHost: host });
  await Promise.all([event(worker, 'ready'), event(worker, 'started')]);
  t.same([await status(port), await status(port, '/readyz?verbose'), await status(port, '/')], [200, 200, 404]);
  await t.rejects(workerOf('other').run({ readinessPort: port, readinessHost: host }), { code: ErrorCode.NOT_READY });
  const silent = connect(port, host);
  const hungUp = once(silent, 'close');
  await once(silent, 'connect');
  signal('SIGINT');
  signal('SIGINT');
  t.equal(await status(port), 503);
  finish('done');
  await Promise.all([ran, hungUp]);
  t.equal((await client.runs.result(id)).value, 'done');
  t.same([handlers(), await isListening(port)], [handlersBefore, false]);
});

for (const [app, drainTimeoutMs, signals] of [
  ['second-signal', 3_600_000, 2],
  ['timeout', 0, 1],
] as const) {
  t.test(`runs are handed back: ${app}`, async (t) => {
    const worker = workerOf(app, { p: () => new Promise(() => {}) });
    const { id } = await client.runs.submit(app, { processor: 'p' });
    const ran = worker.run({ drainTimeoutMs });
    await event(worker, 'started');
    for (let i = 0; i < signals; i++) signal('SIGTERM');
    await ran;
    const next = workerOf(app);
    const nextRan = next.run();
    t.match(await client.runs.result(id), { value: 'next', attempt: 1, lost: 0 });
    await Promise.all([next.drain(), nextRan]);
  });
}

t.test('a signal while the port is opened', async (t) => {
  const worker = workerOf('early').on('ready', () => t.fail('it has started'));
  const ran = worker.run({ readinessPort: await freePort(), readinessHost: host });
  signal('SIGTERM');
  await t.resolves(ran);
});

t.test('start, wrong calls and a failed start leave no handler', async (t) => {
  const handlersBefore = handlers();
  const worker = workerOf('wrong');
  for (const options of [
    { readinessPort: '80' },
    { readinessHost: 1 },
    { drainTimeoutMs: -1 },
    { timeoutMs: 1 },
    null,
  ]) {
    await t.rejects(worker.run(options as never), { code: ErrorCode.INVALID });
  }
  await worker.start();
  await t.rejects(worker.run(), /remove start/);
  const p = { start: () => Promise.reject(new Error('no database')), process: () => 1 };
  await t.rejects(workerOf('wrong', { p }).run(), /no database/);
  t.same([handlers(), worker.isConnected], [handlersBefore, true]);
  await worker.stop();
});

t.test('the example exits with 0 on SIGTERM while it waits for a server', async (t) => {
  const port = await freePort();
  const environment = { TASKD_SERVER: `${host}:${await freePort()}`, READINESS_PORT: String(port) };
  const program = new Program('worker', join(root, 'examples', 'worker.mjs'), [], environment);
  t.teardown(() => program.stop('SIGKILL'));
  await program.waitFor('a warning', () => true);
  t.equal(await status(port), 503);
  t.same(await program.stop('SIGTERM'), { code: 0, signal: null });
});
