/**
 * Takes each reason for which replay refuses a submission through each client. Clients find most of these faults
 * themselves, so the test adds the fault to the record just before replay reads it. The processor selects the fault.
 */

import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { promisify } from 'node:util';
import { runProgram } from '../../scripts/support/programs.js';
import { runArgumentsBytesMax } from '../../src/base/limits.js';
import { silentLogger } from '../../src/base/logger.js';
import { ErrorCode, TaskdClient } from '../../src/client/client.js';
import { outcomesOf } from '../../src/client/jobs/submit-outcomes.js';
import { Outbox } from '../../src/client/outbox/outbox.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { RunCreator } from '../../src/roles/scheduler/core/replay/creation/run-creator.js';
import { ShardState } from '../../src/roles/scheduler/core/tables/shard-state.js';
import { Worker } from '../../src/worker/worker.js';
import { openHttpServer } from '../support/http-server.js';
import { inTransaction, openPool, startPostgres } from '../support/postgres.js';
import { installPackage } from '../support/python.js';
import t from '../support/tap.js';

const yearMs = 366 * 86_400_000;
const reasons: [fault: taskd.IRunSubmit, message: RegExp, code?: 'QUOTA'][] = [
  [{ processor: '' }, /no processor/],
  [{ processor: 'p'.repeat(300) }, /name is too long; at most/],
  [{ arguments: new Uint8Array(runArgumentsBytesMax + 1) }, /arguments have \d+ bytes; at most/],
  [{ priority: 10 }, /range 0 to 9/],
  [{ runAtMs: 1, delayMs: 1 }, /not both/],
  [{ delayMs: 11 * yearMs }, /ten years ahead: give an earlier/],
  [{ retry: { delaysMs: Array(9_000).fill(1) } }, /retry policy has \d+ bytes; at most/],
  [{ retry: { attemptsMax: 1_000_000 } }, /attempts; at most/],
  [{ retry: { delaysMs: Array(101).fill(1) } }, /levels; at most/],
  [{ retry: { delaysMs: [8 * 86_400_000] } }, /retry delay is \d+ ms; at most/],
  [{ timeoutMs: 8 * 86_400_000 }, /timeout is \d+ ms; at most/],
  [{ policy: { key: 'k'.repeat(9_000) } }, /policy has more than \d+ bytes: give fewer/],
  [{ policy: { ordered: true } }, /ordered.*key/],
  [{ policy: { labels: [{ name: 'a' }] } }, /is empty: give it a value/],
  [{ policy: { uses: [{ name: 'none', cost: 1 }] } }, /no budget.*: create it/],
  [{ policy: { uses: [{ name: 'small', cost: 2 }] } }, /lower the cost/],
  [{ debounce: { delayMs: 1 } }, /debounce.key is missing: give/],
  [{ idempotencyKey: 'k'.repeat(300) }, /key has more than \d+ bytes: use a hash/],
  [{ idempotencyKey: 'k', idempotencyMs: 2 * yearMs }, /kept for at most/],
  [{ idempotencyKey: 'k' }, /idempotency keys.*: update all servers/, 'QUOTA'],
];

mock.getter(ShardState.prototype, 'idempotencyKeysMax', () => 0);
for (const name of ['submitted', 'submittedByClient'] as const) {
  const apply: RunCreator['submitted'] = RunCreator.prototype[name];
  RunCreator.prototype[name] = function (this: RunCreator, ...[{ offset, value }, ...rest]: Parameters<typeof apply>) {
    const submit = taskd.RunSubmit.decode(value!);
    const fault = reasons[Number(submit.processor.slice(1))]?.[0];
    return apply.call(this, { offset, value: taskd.RunSubmit.encode({ ...submit, ...fault }).finish() }, ...rest);
  };
}

const [{ servers, port, ask }, database, python] = await Promise.all([
  openHttpServer(t),
  startPostgres(),
  installPackage(),
]);
const folder = mkdtempSync(join(tmpdir(), 'taskd-refusals-'));
const pool = openPool(`postgresql://test@127.0.0.1:${database.port}/postgres`);
const client = new TaskdClient({ servers, logger: silentLogger });
t.teardown(async () => {
  await Promise.all([client.close(), pool.end()]);
  await database.stop();
  rmSync(folder, { recursive: true });
});
await client.budgets.put('a', 'small', { concurrency: 1 });

const rows = reasons.map(([, message, code = 'INVALID' as const], i) => ({
  run: { processor: `p${i}`, idempotencyKey: `k${i}` },
  message,
  code,
}));
const all = rows.map(({ run }) => run);
const errors = rows.map(({ code, message }) => ({ error: { code, message } }));

t.test('the library', async (t) => {
  const { runs } = client;
  for (const { run, code, message } of rows) {
    const error = { code: ErrorCode[code], message };
    await t.rejects(runs.submit('a', run), error);
    await t.rejects(runs.map('a', { ...run, items: [1] }), error);
    const { processor, idempotencyKey } = run;
    await t.rejects(runs.signal({ app: 'a', idempotencyKey }, 's', 1, { submit: { processor } }), error);
    t.match(
      await outcomesOf(runs.submitMany('a', [{ processor: 'good' }, run, { processor: 'good', uses: { small: 1 } }])),
      [{ status: 'fulfilled' }, { reason: error }, { status: 'fulfilled' }],
    );
  }
  const { run, message } = rows[0]!;
  const waiting = [
    { uses: { small: 1 } },
    { debounce: { key: 'd', delayMs: 1 } },
    { key: 'k', overlap: 'skip' },
  ] as const;
  for (const each of waiting) await t.rejects(runs.submit('a', { processor: run.processor, ...each }), { message });
});

t.test('a plain submit resolves, and is counted', async (t) => {
  await client.budgets.put('plain', 'small', { concurrency: 1 });
  for (const { run, message } of rows) {
    const { id } = await client.runs.submit('plain', { processor: run.processor });
    t.match(await client.runs.result(id), { state: 'REFUSED', error: message });
  }
  t.equal((await ask('GET', '/apps/plain')).body.refusedTotal, rows.length);
});

t.test('HTTP', async (t) => {
  for (const [i, { run, code }] of rows.entries()) {
    const answer = { status: code === 'QUOTA' ? 429 : 400, body: errors[i] };
    t.match(await ask('POST', '/apps/a/runs', { body: run }), answer);
    t.match(await ask('POST', '/apps/a/maps', { body: { ...run, items: [1] } }), answer);
  }
  t.match((await ask('POST', '/apps/a/runs/many', { body: { runs: all } })).body.outcomes, errors);
});

t.test('taskctl', async (t) => {
  const taskctl = (...argv: string[]) => runProgram('taskctl', ['--server', servers, 'runs', ...argv]);
  const path = join(folder, 'runs.jsonl');
  writeFileSync(path, all.map((run) => JSON.stringify(run)).join('\n'));
  const { code, out, err } = await taskctl('submit-many', 'a', path, '--json');
  t.not(code, 0);
  for (const { message } of rows) t.match(out + err, message);
  for (const { run, message } of [rows[0]!, rows.at(-1)!])
    t.match(await taskctl('submit', 'a', run.processor, '--idempotency-key', 'k'), { code: 5, err: message });
});

t.test('Python, which repeats no refused submit', async (t) => {
  const script = `
import json, taskd
client = taskd.Client("http://127.0.0.1:${port}")
runs = [{"processor": f"p{i}", "idempotency_key": f"k{i}"} for i in range(${rows.length})]
errors = []
for run in runs:
    try:
        client.submit("a", **run)
    except taskd.TaskdError as error:
        errors.append(error)
try:
    client.submit_many("a", runs)
except taskd.SubmitManyFailed as error:
    errors += error.outcomes
print(json.dumps([{"error": {"code": each.code, "message": str(each)}} for each in errors]))`;
  const before = await client.apps.stats('a');
  const { stdout } = await promisify(execFile)(python, ['-c', script]);
  t.match(JSON.parse(stdout), [...errors, ...errors]);
  t.equal((await client.apps.stats('a')).submittedTotal - before.submittedTotal, 2 * rows.length);
});

t.test('the children of a flow', async (t) => {
  const worker = new Worker({
    ...{ servers, app: 'a', logger: silentLogger },
    processors: {
      flow: (_, { call }) => Promise.all(all.map(({ processor }) => call(processor, { processor }).catch(String))),
    },
  });
  await worker.start();
  t.teardown(() => worker.stop());
  const { id } = await client.runs.submit('a', { processor: 'flow' });
  t.match(await client.runs.result(id, 60_000), { value: rows.map(({ message }) => message) });
});

t.test('an outbox', async (t) => {
  const outbox = new Outbox();
  await pool.query(outbox.sql);
  for (const run of all) await inTransaction(pool, (tx) => outbox.submit(tx, 'a', run));
  await outbox.relay(pool, client).flush();
  t.match(
    await outbox.refused(pool),
    rows.map(({ message }) => ({ error: message })),
  );
});
