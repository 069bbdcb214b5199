import { ErrorCode, isTaskdError } from '../../../../src/base/errors.js';
import { dial } from '../../../../src/net/rpc/connection.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { command, resolveApp } from '../../../../src/net/wire/methods.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { ProcessorContext } from '../../../../src/worker/worker.js';
import t from '../../../support/tap.js';
import { Rig, shards } from '../rig.js';

async function start(t: { teardown(callback: () => unknown): void }) {
  const rig = new Rig();
  await rig.startScheduler();
  t.teardown(() => rig.close());
  const send = async (request: taskd.CommandRequest.$Properties) => {
    const connection = await dial(rig.runtime, rig.address!, { clientId: 'test', kind: 'client' });
    try {
      for (;;) {
        try {
          return (await connection.call(command, request)).message;
        } catch (error) {
          // The scheduler has just started and must acquire its shards first. Try again.
          if (!isTaskdError(error, ErrorCode.NOT_READY) || !/taken over/.test(error.message)) throw error;
        }
      }
    } finally {
      connection.close();
    }
  };
  /** Writes a record to the log of an existing app, as an older scheduler did. Returns its id as a run. */
  const write = async (app: string, type: number, encode: (appId: number) => Uint8Array, key?: string) => {
    const connection = await dial(rig.runtime, rig.address!, { clientId: 'test', kind: 'client' });
    const { appId, shard } = (await connection.call(resolveApp, { app })).message;
    connection.close();
    const record = { type, value: encode(appId), ...(key === undefined ? {} : { key: Buffer.from(key) }) };
    const [offset] = await rig.logs.jobs[shard]!.append([record], BatchClass.CLIENT);
    return `${shard}:${offset}`;
  };
  return { rig, send, write, client: rig.client() };
}

t.test(
  'one call submits a run, and repeated calls with its request id do nothing, even at another scheduler',
  async (t) => {
    const { rig, send, client } = await start(t);
    const request = {
      app: 'mail',
      submit: { processor: 'send', arguments: Buffer.from('{"to":1}') },
      requestId: 'r-1',
    };
    const { run } = await send(request);
    t.match(await client.runs.get(run), { app: 'mail', processor: 'send', state: 'READY' });
    t.equal((await send(request)).run, run);
    await rig.stopScheduler();
    await rig.startScheduler('node-2');
    t.equal((await send(request)).run, run);
    t.equal((await client.runs.list('mail')).length, 1);
    t.not((await send({ ...request, requestId: 'r-2' })).run, run);
    t.not((await send({ ...request, requestId: '' })).run, run);
    t.equal((await client.runs.list('mail')).length, 3);
  },
);

t.test('jobs are put, paused, resumed, run and deleted; runs are cancelled', async (t) => {
  const { send, client } = await start(t);
  const job = { name: 'digest', processor: 'send', cron: '0 8 * * *', dialect: 1 };
  t.match((await send({ app: 'mail', putJob: job })).job, { app: 'mail', name: 'digest', paused: false });
  t.match((await send({ app: 'mail', pauseJob: { name: 'digest' } })).job, { paused: true });
  t.match((await send({ app: 'mail', resumeJob: { name: 'digest' } })).job, { paused: false });
  const { run } = await send({ app: 'mail', runJob: { name: 'digest' } });
  t.equal((await client.runs.get(run)).job, 'digest');
  t.equal((await send({ cancelRun: run })).run, run);
  t.equal((await client.runs.get(run)).state, 'CANCELLED');
  t.notOk((await send({ app: 'mail', deleteJob: { name: 'digest' } })).job);
  await t.rejects(client.jobs.get('mail', 'digest'), { code: ErrorCode.NOT_FOUND });
});

t.test('an invalid command is refused with the reason', async (t) => {
  const { send } = await start(t);
  const refusals: [taskd.CommandRequest.$Properties, ErrorCode, RegExp][] = [
    [{ app: 'mail' }, ErrorCode.INVALID, /no command/],
    [{ app: '', submit: { processor: 'p' } }, ErrorCode.INVALID, /app's name/],
    [{ app: 'mail', submit: {} }, ErrorCode.INVALID, /processor is missing/],
    [{ app: 'mail', submit: { processor: 'p', arguments: Buffer.alloc(70_000) } }, ErrorCode.TOO_LARGE, /65536/],
    [{ app: 'mail', submit: { processor: 'p' }, requestId: 'x'.repeat(65) }, ErrorCode.INVALID, /at most 64/],
    [{ app: 'none', pauseJob: { name: 'j' } }, ErrorCode.NOT_FOUND, /no app "none"/],
    [{ app: 'mail', putJob: { name: 'j', processor: 'p', cron: 'never', dialect: 1 } }, ErrorCode.INVALID, /never/],
    [{ cancelRun: 'x' }, ErrorCode.INVALID, /not a run id/],
    [{ cancelRun: '99:1' }, ErrorCode.NOT_FOUND, /no shard 99/],
  ];
  await send({ app: 'mail', submit: { processor: 'p' } });
  for (const [request, code, message] of refusals) await t.rejects(send(request), { code, message });
});

t.test('a debounced submit answers with the surviving run', async (t) => {
  const submit = { processor: 'p', debounce: { key: 'k', delayMs: 3_600_000 } };
  const request = { app: 'mail', submit };
  const { send } = await start(t);
  t.equal((await send(request)).run, (await send(request)).run);
});

t.test('an idempotency key outlasts its run, unless idempotency_ms is 0', async (t) => {
  const { send } = await start(t);
  const isKept = async (fields: taskd.RunSubmit.$Properties) => {
    const request = { app: 'mail', submit: { processor: 'p', ...fields } };
    const { run } = await send(request);
    await send({ cancelRun: run });
    return (await send(request)).run === run;
  };
  t.equal(await isKept({ idempotencyKey: 'a' }), true);
  t.equal(await isKept({ idempotencyKey: 'b', idempotencyMs: 0 }), false);
  const moved = { processor: 'p', idempotencyKey: 'a', delayMs: 500 };
  await t.rejects(send({ app: 'mail', submit: moved }), { code: ErrorCode.CONFLICT, message: /cancelled run/ });
});

t.test('a job without a dialect gets the current rules, unless it is an unchanged format-1 job', async (t) => {
  const { send, write, client } = await start(t);
  const { CRON_DIALECT_CRON, CRON_DIALECT_FORMAT_1 } = taskd.CronDialect;
  const job = { name: 'old', processor: 'p', cron: '0 8 * * *' };
  const dialect = async (fields: taskd.JobPut.$Properties) =>
    (await send({ app: 'mail', putJob: { ...job, ...fields } })).job!.dialect;
  t.equal(await dialect({ name: 'new' }), CRON_DIALECT_CRON);
  await write('mail', taskd.RecordType.JOB_PUT, (appId) => taskd.JobPut.encode({ ...job, appId }).finish());
  await client.jobs.pause('mail', 'old');
  t.equal(await dialect({ priority: 1 }), CRON_DIALECT_FORMAT_1);
  t.equal(await dialect({ cron: '0 9 * * *' }), CRON_DIALECT_CRON);
});

t.test('fields that the JavaScript client refuses are refused in commands too', async (t) => {
  const { send, client } = await start(t);
  const app = 'mail';
  const digest = `sha256:${'0'.repeat(64)}`;
  await send({ app, putJob: { name: 'j', processor: 'p' } });
  const submits: [taskd.RunSubmit.$Properties, RegExp][] = [
    [{ priority: 10 }, /priority 10/],
    [{ processor: 'p ' }, /whitespace/],
    [{ retry: { attemptsMax: 101 } }, /101 attempts/],
    [{ runAtMs: 1, delayMs: 1 }, /not both/],
    [{ delayMs: 2 ** 50 }, /ten years/],
    [{ traceparent: 'x' }, /W3C/],
    [{ policy: { concurrency: 1 } }, /give a key/],
    [{ idempotencyMs: 1 }, /set idempotency_key/],
    [{ debounce: { key: 'k' }, delayMs: 1 }, /debounce and delayMs/],
    [{ idempotencyKey: 'k'.repeat(257) }, /256 bytes/],
    [{ argumentsArtifact: digest, arguments: Buffer.from('1') }, /both set/],
  ];
  const code = ErrorCode.INVALID;
  for (const [fields, message] of submits) {
    await t.rejects(send({ app, submit: { processor: 'p', ...fields } }), { code, message });
  }
  for (const kind of ['submit', 'putJob', 'runJob']) {
    const work = { name: 'j', processor: 'p' };
    await t.rejects(send({ app, [kind]: { ...work, argumentsArtifact: 'x' } }), { code, message: /64 hex digits/ });
    await t.rejects(send({ app, [kind]: { ...work, arguments: Buffer.alloc(70_000) } }), { code: ErrorCode.TOO_LARGE });
  }
  await t.rejects(send({ app, putJob: { name: 'j ', processor: 'p' } }), { code, message: /whitespace/ });
  await t.rejects(send({ app, putJob: { name: 'j', processor: 'p', dialect: 7 as number } }), {
    code,
    message: /dialect is 7/,
  });
  t.same(await client.runs.list(app), []);
  const late = { processor: 'p', runAtMs: 2 ** 50 };
  await t.rejects(send({ app, submit: late }), { code: ErrorCode.CONFLICT, message: /ten years/ });
  await send({ app, runJob: { name: 'j', argumentsArtifact: digest } });
  t.match((await client.runs.list(app))[0], { waitReason: { code: 'noWorker' } });
});

t.test('a request id applies only to one app and one kind of command', async (t) => {
  const { send, client } = await start(t);
  const requestId = 'x'.repeat(64);
  // At least two of these apps share a shard.
  for (let i = 0; i <= shards; i++) {
    const app = `app-${i}`;
    const { run } = await send({ app, requestId, submit: { processor: 'p' } });
    await send({ requestId, cancelRun: run });
    t.match(await client.runs.get(run), { app, state: 'CANCELLED' });
    t.match((await send({ app, requestId, putJob: { name: 'j', processor: 'p' } })).job, { app });
  }
});

t.test('a command that creates no run names the cause', async (t) => {
  const { send } = await start(t);
  const { NOT_FOUND, CONFLICT, INVALID } = ErrorCode;
  const app = 'mail';
  const submit = async (fields: taskd.RunSubmit.$Properties) =>
    (await send({ app, submit: { processor: 'p', ...fields } })).run;
  const item = (id: string, part = 0) => ({ app, submit: { processor: 'p', parent: Number(id.split(':')[1]), part } });
  const run = await submit({});
  await send({ cancelRun: run });
  const map = await submit({ policy: { map: true, parts: 2 } });
  await send(item(map));
  const missing = run.replace(/:.*/, ':999');
  const refusals: [taskd.CommandRequest.$Properties, ErrorCode, RegExp][] = [
    [{ app, runJob: { name: 'j' }, requestId: 'r' }, NOT_FOUND, /no job "j" in app "mail"/],
    [{ app, runJob: { name: 'j' }, requestId: 'r' }, NOT_FOUND, /no job "j" in app "mail"/],
    [{ replayRun: run, requestId: 'r' }, CONFLICT, /is CANCELLED, and only dead letters/],
    [{ replayRun: run, requestId: 'r' }, NOT_FOUND, /use a new request_id/],
    [{ replayRun: missing }, NOT_FOUND, /no run \d+:999/],
    [item(missing), NOT_FOUND, /no run \d+:999: set parent/],
    [item(run), CONFLICT, /not a map/],
    [item(map), CONFLICT, /already has part 0/],
    [item(map, 2), INVALID, /has 2 parts/],
  ];
  for (const [request, code, message] of refusals) await t.rejects(send(request), { code, message });
});

t.test('only a cancel with force ends a compensation', async (t) => {
  const { rig, send, client } = await start(t);
  const flow = (_: unknown, { waitFor }: ProcessorContext) => waitFor('go');
  const worker = rig.worker('mail', { flow });
  await worker.start();
  const submit = async (): Promise<string> => (await send({ app: 'mail', submit: { processor: 'flow' } })).run;
  const runs = [await submit(), await submit(), await submit()] as const;
  for (const id of runs) while ((await client.runs.steps(id)).length === 0);
  await worker.drain();
  for (let i = 0; i < 2; i++) await send({ cancelRun: runs[0], force: false });
  await send({ cancelRun: runs[1], force: true });
  await client.runs.cancel(runs[2], { force: true });
  const states = await Promise.all(runs.map(async (id) => (await client.runs.get(id)).state));
  t.same(states, ['CANCELLING', 'CANCELLED', 'CANCELLED']);
});

t.test('a replay names the idempotency key that an unfinished run has', async (t) => {
  const { send, client } = await start(t);
  const keyed = { processor: 'p', idempotencyKey: 'k', idempotencyMs: 0 };
  const map = (await send({ app: 'mail', submit: { ...keyed, policy: { map: true, parts: 1 } } })).run;
  const item = await send({ app: 'mail', submit: { processor: 'p', parent: Number(map.split(':')[1]) } });
  await send({ cancelRun: item.run });
  await client.runs.result(map);
  await send({ app: 'mail', submit: keyed });
  await t.rejects(send({ replayRun: map }), { code: ErrorCode.CONFLICT, message: /idempotency key "k"/ });
});
