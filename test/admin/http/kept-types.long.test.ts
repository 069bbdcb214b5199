/** Edits through the HTTP API and taskctl keep the types of arguments, and no output has a trailer. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NameServerClient } from '../../../src/admin/operations/name-servers.js';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { control } from '../../../src/programs/taskctl/control.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { NonRetryable, type TaskContext, Worker } from '../../../src/worker/worker.js';
import { lines } from '../../support/fake-control-client.js';
import { openHttpServer } from '../../support/http-server.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers });
const folder = mkdtempSync(join(tmpdir(), 'taskd-kept-'));
const [iso, later] = ['2020-01-02T03:04:05.000Z', '2021-01-01T00:00:00.000Z'];
const typed = { due: new Date(iso), tags: new Set([1n]), note: undefined, to: 'ada' };
const json = { due: iso, tags: [1], to: 'ada' };
const edit = { due: later, tags: [1, 2], note: 'x', to: 'bob' };
const edited = { due: new Date(later), tags: new Set([1n, 2n]), note: 'x', to: 'bob' };

async function echo(given: unknown, { step, emit, setStatus }: TaskContext): Promise<unknown> {
  await step('keep', () => given);
  await emit(given);
  await setStatus(given);
  return given;
}
function check(given: typeof typed): unknown {
  if (given.to === 'ada') throw new NonRetryable('not her');
  return given;
}
const worker = new Worker({ servers, app: 'shop', processors: { echo, check }, logger: silentLogger });
await worker.on('failed', () => {}).start();
t.teardown(async () => {
  await worker.stop();
  await client.close();
  rmSync(folder, { recursive: true, force: true });
});

async function taskctl(...argv: string[]): Promise<string> {
  let [out, err] = ['', ''];
  const { files } = nodeRuntime(silentLogger);
  const code = await control(argv, {
    ...{ files, lines, nowMs: Date.now(), environment: { TASKD_SERVER: servers }, onStop: () => {} },
    sink: { out: (text) => void (out += text), err: (text) => void (err += text) },
    connect: async () => new TaskdClient({ servers }),
    nameServers: (cluster) => new NameServerClient(cluster),
  });
  if (code !== 0) throw new Error(err + out);
  return out;
}
const taskctlJson = async (...argv: string[]) => JSON.parse(await taskctl(...argv, '--json'));

async function putFile(content: unknown): Promise<void> {
  writeFileSync(join(folder, 'jobs.json'), typeof content === 'string' ? content : JSON.stringify(content));
  await taskctl('jobs', 'put', '--file', join(folder, 'jobs.json'));
}

const path = '/apps/shop/jobs/bill';
const send = async (method: string, to: string, body?: object) => (await ask(method, to, { body })).body;
const putJob = (given: unknown = typed) =>
  client.jobs.put('shop', 'bill', { processor: 'echo', arguments: given, cron: '0 0 1 1 *' });
const stored = async (): Promise<unknown> => client.decode((await client.jobs.get('shop', 'bill')).arguments);
const resultOf = async (id: string): Promise<unknown> => (await client.runs.result(id)).value;
async function ended(processor: string, given: unknown = typed): Promise<string> {
  const { id } = await client.runs.submit('shop', { processor, arguments: given });
  await client.runs.result(id);
  return id;
}

t.test('each way to edit arguments keeps their types', async (t) => {
  const args = ['--args', JSON.stringify(edit)];
  const period = { from: '2025-01-01T00:00:00Z', to: '2025-01-01T00:00:00Z' };
  const argumentsTypes = (await send('GET', `/runs/${await ended('echo')}`)).argumentsTypes;
  const body = { arguments: edit };
  const ways: Record<string, () => Promise<unknown>> = {
    PUT: () => send('PUT', path, { processor: 'echo', ...body }).then(stored),
    'PUT with stale types': () => send('PUT', path, { processor: 'echo', ...body, argumentsTypes }).then(stored),
    PATCH: () => send('PATCH', path, body).then(stored),
    run: async () => resultOf((await send('POST', `${path}/run`, body)).id),
    backfill: async () => resultOf((await send('POST', `${path}/backfill`, { ...period, ...body })).runs[0].id),
    replay: async () => resultOf((await send('POST', `/runs/${await ended('check')}/replay`, body)).id),
    'a copy of a run': async () =>
      resultOf(
        (await send('POST', '/apps/shop/runs', { processor: 'echo', ...body, typesFrom: await ended('echo') })).id,
      ),
    'a copy of a run, in a job': async () => {
      await putJob(json);
      return resultOf((await send('POST', `${path}/run`, { ...body, typesFrom: await ended('echo') })).id);
    },
    'jobs put': () => taskctl('jobs', 'put', 'shop', 'bill', ...args).then(stored),
    'jobs put --file': () => putFile([{ app: 'shop', name: 'bill', processor: 'echo', ...body }]).then(stored),
    'an edited export': async () =>
      putFile({ ...(await taskctlJson('jobs', 'get', 'shop', 'bill')), ...body }).then(stored),
    'jobs run': async () => resultOf((await taskctlJson('jobs', 'run', 'shop', 'bill', ...args)).id),
    'jobs backfill': async () =>
      resultOf(
        (await taskctlJson('jobs', 'backfill', 'shop', 'bill', '--from', period.from, '--to', period.to, ...args))[0]
          .id,
      ),
    'dlq replay': async () => resultOf((await taskctlJson('dlq', 'replay', await ended('check'), ...args))[0].run),
  };
  for (const [name, way] of Object.entries(ways)) {
    await putJob();
    t.strictSame(await way(), edited, name);
  }
});

t.test('null says that the arguments are plain, or that there are none', async (t) => {
  await putJob();
  await send('PATCH', path, { arguments: json, argumentsTypes: null });
  t.strictSame(await stored(), json);
  await putJob();
  await putFile([{ app: 'shop', name: 'bill', processor: 'echo', arguments: json, argumentsTypes: null }]);
  t.strictSame(await stored(), json);
  await putJob();
  await send('PATCH', path, { arguments: null, argumentsTypes: (await send('GET', path)).argumentsTypes });
  t.equal(await stored(), undefined);
});

t.test('bytes stay bytes while the edit is text or base64', async (t) => {
  await putJob(Buffer.from('{}'));
  for (const [given, expected] of [
    ['[1]', Buffer.from('[1]')],
    [{ base64: '/w==' }, Buffer.of(255)],
    [{ a: 1 }, { a: 1 }],
  ]) {
    await send('PATCH', path, { arguments: given });
    t.strictSame(await stored(), expected);
  }
});

t.test('arguments in an artifact keep their types, or the edit is refused', async (t) => {
  await putJob({ ...typed, to: 'x'.repeat(2_000_000) });
  await send('PATCH', path, { arguments: edit });
  t.strictSame(await stored(), edited);
  const to = 'x'.repeat(5_000_000);
  await putJob({ ...typed, to });
  t.match(await send('PATCH', path, { arguments: edit }), { error: { code: 'TOO_LARGE', message: /argumentsTypes/ } });
  await taskctl('jobs', 'put', 'shop', 'bill', '--args', JSON.stringify(edit));
  t.strictSame(await stored(), edited);
  await putJob({ to });
  await send('PATCH', path, { arguments: edit });
  t.strictSame(await stored(), edit);
});

t.test('an exported job is put again with its types', async (t) => {
  const proto = Object.defineProperty({}, '__proto__', { value: new Date(iso), enumerable: true });
  const bytes = ['{"a": 1}', 'text', '', [255]].map((each) => Buffer.from(each as string));
  for (const given of [
    typed,
    new Map([[1, new URL('https://example.com/')]]),
    2n ** 70n,
    new Date(Number.NaN),
    proto,
    ...bytes,
  ]) {
    const before = await putJob(given);
    const exported = await taskctl('jobs', 'get', 'shop', 'bill', '--json');
    const { argumentsTypes } = await send('GET', path);
    t.equal(JSON.stringify(JSON.parse(exported).argumentsTypes), JSON.stringify(argumentsTypes));
    await client.jobs.remove('shop', 'bill');
    await putFile(exported);
    t.same((await client.jobs.get('shop', 'bill')).arguments, before.arguments);
    t.equal(JSON.stringify((await send('GET', path)).argumentsTypes), JSON.stringify(argumentsTypes));
  }
});

t.test('taskctl and the audit trail show plain JSON', async (t) => {
  await putJob();
  const { id } = await taskctlJson('jobs', 'run', 'shop', 'bill', '--args', JSON.stringify(json));
  await client.runs.result(id);
  const commands = [
    ['runs', 'get', id],
    ['runs', 'steps', id],
    ['runs', 'watch', id],
    ['jobs', 'get', 'shop', 'bill'],
    ['audit'],
  ];
  for (const command of commands) {
    for (const text of [await taskctl(...command), await taskctl(...command, '--json')]) {
      t.notMatch(text, /[\t\r]|\\[tr]|\\x0[9d]|\\u000[9d]/, command.join(' '));
      t.match(text, iso);
    }
  }
  const run = await taskctlJson('runs', 'get', id);
  t.match(run, {
    arguments: json,
    result: json,
    status: json,
    argumentsTypes: { due: 'Date' },
    resultTypes: { due: 'Date' },
  });
  t.match(run, { statusTypes: { due: 'Date' } });
  t.notMatch(await taskctl('runs', 'get', id), /Date/);
});

t.test('a search sees the JSON, and nothing of the types', async (t) => {
  const id = await ended('echo', new URL('https://example.com/found'));
  for (const search of ['/runs?app=shop', '/history?app=shop']) {
    const ids = async (text: string): Promise<string[]> =>
      (await send('GET', `${search}&text=${encodeURIComponent(text)}`)).runs.map((run: { id: string }) => run.id);
    await poll(async () => (await ids('/found"')).includes(id));
    t.same(await ids('\t\r'), [], search);
  }
});
