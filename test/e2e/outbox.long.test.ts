/** Tests `taskd/outbox` with a real PostgreSQL, and a server that checks tokens. */

import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import postgres from 'postgres';
import { Program, root } from '../../scripts/support/programs.js';
import { MetricSet } from '../../src/base/counters.js';
import { silentLogger } from '../../src/base/logger.js';
import { ErrorCode, TaskdClient } from '../../src/client/client.js';
import { type Database, Outbox } from '../../src/client/outbox/outbox.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { pastKeysMax } from '../../src/roles/scheduler/core/tables/submissions/outbox-keys.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { roleNames } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { ClusterKeeper } from '../../src/server/security/keeper.js';
import { Protection } from '../../src/server/security/protection.js';
import { task, Worker } from '../../src/worker/worker.js';
import { poll } from '../support/poll.js';
import { inTransaction, openPool, type Pool, startPgBouncer, startPostgres } from '../support/postgres.js';
import t, { type Test } from '../support/tap.js';
import { makeProject } from '../support/typescript-project.js';

const runtime = nodeRuntime(silentLogger);
const dataFolder = mkdtempSync(join(tmpdir(), 'taskd-outbox-'));
const keeper = await ClusterKeeper.open(dataFolder, () => Date.now());
const settings = { roles: roleNames, dataFolder, nameServers: [], shards: 4, nodeId: undefined };
const [server, database] = await Promise.all([
  startRoles(
    runtime,
    { ...settings, listen: { host: '127.0.0.1', port: 0 }, protection: new Protection(runtime, keeper) },
    new MetricSet(),
  ),
  startPostgres(),
]);
const urlOf = (name: string): string => `postgresql://test@127.0.0.1:${database.port}/${name}`;
const maintenance = openPool(urlOf('postgres'));
const servers = await keeper.invite(server.address, 'all', ['submit:*', 'work:*', 'manage:*']);
const client = new TaskdClient({ servers, logger: silentLogger });
const outbox = new Outbox();
t.teardown(async () => {
  await client.close();
  await maintenance.end();
  await Promise.all([server.stop(), database.stop()]);
  rmSync(dataFolder, { recursive: true, force: true });
});

async function newDatabase(t: Test, name: string): Promise<Pool> {
  await maintenance.query(`CREATE DATABASE ${name}`);
  const pool = openPool(urlOf(name));
  t.teardown(() => pool.end());
  await pool.query(outbox.sql);
  return pool;
}

/** Spares the test the wait for a claim to expire. */
const dropClaims = (pool: Pool): Promise<unknown> =>
  pool.query('UPDATE taskd_outbox SET claimed_at = NULL WHERE claimed_at IS NOT NULL');

const isDrained = async (pool: Pool): Promise<boolean> =>
  (await pool.query('SELECT FROM taskd_outbox WHERE error IS NULL LIMIT 1')).rows.length === 0;

async function relayAll(pool: Pool, through: TaskdClient = client): Promise<void> {
  await dropClaims(pool);
  const relay = outbox.relay(pool, through);
  await poll(() => isDrained(pool));
  await relay.close();
}

const submitted = async (app: string): Promise<number> => (await client.apps.stats(app)).submittedTotal;

/** Starts a relay that stops at the first statement that contains `piece`, after the database has answered. */
function pausedRelay(pool: Pool, piece: string) {
  const relay = { isPaused: false, statementsSince: 0, wake: (): void => {}, close: () => running.close() };
  const awake = new Promise<void>((resolve) => (relay.wake = resolve));
  const query = async (text: string, values: string[]): Promise<unknown> => {
    // The look for apps goes on beside the paused batch.
    if (relay.isPaused && !text.includes('RECURSIVE')) relay.statementsSince++;
    const result = await pool.query(text, values);
    if (relay.isPaused || !text.includes(piece)) return result;
    relay.isPaused = true;
    return awake.then(() => result);
  };
  const running = outbox.relay({ query }, client);
  return relay;
}

t.test('rows carry types and bytes, and the rows of 0.5.0 keep their meaning', async (t) => {
  const pool = await newDatabase(t, 'typed');
  const typed = { due: new Date(0), tags: new Set([2n ** 70n]), file: Buffer.of(255) };
  const values = [typed, { ...typed, text: 'x'.repeat(100_000) }, Buffer.from('{"a":1}'), Buffer.of(255), Buffer.of()];
  for (const [i, value] of values.entries()) {
    await inTransaction(pool, (tx) =>
      outbox.submit(tx, 'typed', { processor: 'echo', arguments: value, idempotencyKey: `${i}` }),
    );
  }
  const echo = task({ app: 'typed', name: 'echo', run: (given: unknown) => given });
  await inTransaction(pool, (tx) => outbox.submit(tx, echo, typed, { idempotencyKey: 'task' }));
  const old = {
    processor: 'echo',
    arguments: Buffer.from('{"due":"1970-01-01T00:00:00.000Z"}'),
    idempotencyKey: 'old',
    idempotencyMs: 86_400_000,
  };
  const insert = "INSERT INTO taskd_outbox (app, processor, submission) VALUES ('typed', 'echo', decode($1, 'base64'))";
  await pool.query(insert, [Buffer.from(taskd.RunSubmit.encode(old).finish()).toString('base64')]);
  await relayAll(pool);
  const worker = new Worker({ servers, app: 'typed', tasks: [echo], logger: silentLogger });
  t.teardown(() => worker.stop());
  await worker.start();
  const resultOf = async (key: string): Promise<unknown> =>
    (await client.runs.result((await client.runs.withKey('typed', key))!.id)).value;
  for (const [i, value] of values.entries()) t.strictSame(await resultOf(`${i}`), value);
  t.strictSame(await resultOf('task'), typed);
  t.strictSame(await resultOf('old'), { due: '1970-01-01T00:00:00.000Z' });
});

t.test('3,000 transactions, a third rolled back, relays killed: each committed row is one run', async (t) => {
  const pool = await newDatabase(t, 'shop');
  const sql = postgres(urlOf('shop'));
  t.teardown(() => sql.end());
  /** The ids of the runs of each row. */
  const ran = new Map<string, Set<string>>();
  const worker = new Worker({
    servers,
    app: 'shop',
    slots: 256,
    logger: silentLogger,
    processors: {
      p: async (row: string, { runId }) => void ran.set(row, (ran.get(row) ?? new Set<string>()).add(runId)),
    },
  });
  await worker.start();
  t.teardown(() => worker.drain());
  await client.apps.split('shop', 2);

  const rowsOf = (n: number): string[] => (n % 10 === 1 ? [`${n}`, `${n} second`] : [`${n}`]);
  const isRolledBack = (n: number): boolean => n % 3 === 0;
  const write = async (transaction: Database, n: number): Promise<void> => {
    for (const row of rowsOf(n)) await outbox.submit(transaction, 'shop', { processor: 'p', arguments: row });
  };
  const rollback = new Error('rollback');
  const withPostgresJs = (n: number): Promise<unknown> =>
    sql
      .begin(async (transaction) => {
        await write(transaction, n);
        if (isRolledBack(n)) throw rollback;
      })
      .catch((error: unknown) => (error === rollback ? undefined : Promise.reject(error)));
  const withPg = async (n: number): Promise<void> => {
    const transaction = await pool.connect();
    await transaction.query('BEGIN');
    await write(transaction, n);
    await transaction.query(isRolledBack(n) ? 'ROLLBACK' : 'COMMIT');
    transaction.release();
  };

  // The row with the lowest id commits last.
  const slow = await pool.connect();
  await slow.query('BEGIN');
  await write(slow, -1);

  // Two relays at a time. They die between the submit and the mark, between the release and the delete, or after a claim.
  const fatal = ['is_submitted = true', 'DELETE', 'bytes_before'];
  const script = join(root, 'build', 'test', 'support', 'relay-program.js');
  const relays = new Set<Program>();
  const kills = new Set<string>();
  let isOver = false;
  const keepRelay = async (first: number): Promise<void> => {
    for (let i = first; !isOver; i++) {
      const relay = new Program('relay', script, [servers, urlOf('shop'), fatal[i % 3]!]);
      relays.add(relay);
      if ((await relay.exited).signal === null) throw new Error(relay.lastLines.join('\n'));
      if (!isOver) kills.add(fatal[i % 3]!);
      await dropClaims(pool);
    }
  };
  const keepers = [keepRelay(0), keepRelay(1)];
  let next = 0;
  const writer = async (): Promise<void> => {
    for (let n = next++; n < 3_000; n = next++) {
      // Real time: slows the load, so that rows keep coming until a relay has died at each place.
      if (n >= 2_000 && kills.size < fatal.length) await delay(100);
      await (n % 2 === 0 ? withPg(n) : withPostgresJs(n));
    }
  };
  try {
    await Promise.all(Array.from({ length: 8 }, writer));
    await slow.query('COMMIT');
    slow.release();
  } finally {
    isOver = true;
    await Promise.all([...relays].map((relay) => relay.stop('SIGKILL')));
    await Promise.all(keepers);
  }
  await dropClaims(pool);
  const last = outbox.relay(sql, client);
  await poll(() => isDrained(pool));
  await last.close();

  const numbers = [-1, ...Array(3_000).keys()].filter((n) => !isRolledBack(n));
  const committed = numbers.flatMap(rowsOf);
  const runs = await submitted('shop');
  t.equal(runs, committed.length);
  await poll(async () => (await client.apps.stats('shop')).succeededTotal >= runs);
  t.equal(kills.size, fatal.length, 'a relay was killed at each place');
  t.equal(ran.size, committed.length, 'no other row ran');
  t.strictSame(
    committed.filter((row) => ran.get(row)?.size !== 1),
    [],
  );
  const offsetOf = (row: string): number => Number([...ran.get(row)!][0]!.split(':')[1]);
  t.strictSame(
    numbers.filter((n) => n % 10 === 1 && offsetOf(`${n}`) > offsetOf(`${n} second`)),
    [],
    'the rows of a transaction keep their order',
  );
  t.strictSame(await outbox.refused(pool), []);
});

t.test('a relay that wakes up after the shard has forgotten its row creates no second run', async (t) => {
  const pool = await newDatabase(t, 'paused');
  await inTransaction(pool, (tx) => outbox.submit(tx, 'paused', { processor: 'p' }));
  const relay = pausedRelay(pool, 'bytes_before');
  await poll(() => relay.isPaused);
  await pool.query(`INSERT INTO taskd_outbox (app, processor, submission)
    SELECT app, processor, submission FROM taskd_outbox, generate_series(1, ${pastKeysMax})`);
  await relayAll(pool);
  relay.wake();
  await poll(() => relay.statementsSince > 0);
  await relay.close();
  t.equal(await submitted('paused'), pastKeysMax + 1);
});

t.test('databases that share an app or use ids again lose no row', async (t) => {
  const pools = [await newDatabase(t, 'east'), await newDatabase(t, 'west')];
  for (const round of [1, 2]) {
    for (const pool of pools) {
      await pool.query('TRUNCATE taskd_outbox RESTART IDENTITY');
      await inTransaction(pool, (tx) => outbox.submit(tx, 'shared', { processor: 'p' }));
    }
    await Promise.all(pools.map((pool) => relayAll(pool)));
    t.equal(await submitted('shared'), 2 * round);
  }
});

t.test('options pass through, and a delay counts from the call', async (t) => {
  const pool = await newDatabase(t, 'options');
  const large = 'x'.repeat(100_000);
  const hourMs = 3_600_000;
  const submission = { processor: 'p', arguments: large, priority: 7, idempotencyKey: 'k', delayMs: 3 * hourMs };
  await inTransaction(pool, (tx) => outbox.submit(tx, 'options', submission));
  await inTransaction(pool, (tx) => outbox.submit(tx, 'options', submission));
  await pool.query("UPDATE taskd_outbox SET created_at = created_at - interval '1 hour'");
  await relayAll(pool);
  const run = await client.runs.get((await client.runs.withKey('options', 'k'))!.id);
  t.equal(client.decode(run.arguments!), large);
  t.equal(run.priority, 7);
  t.equal(Math.round((run.dueMs - run.createdMs) / hourMs), 2);
  t.equal(await submitted('options'), 1);

  const debounce = { key: 'product', delayMs: hourMs };
  for (const version of [1, 2])
    await inTransaction(pool, (tx) => outbox.submit(tx, 'debounced', { processor: 'p', arguments: version, debounce }));
  await relayAll(pool);
  const runs = await Promise.all((await client.runs.list('debounced')).map(({ id }) => client.runs.get(id)));
  t.strictSame(
    runs.map((each) => client.decode(each.arguments!)),
    [2],
  );
});

t.test('a deadline to start counts from the call, and flush waits for the rows', async (t) => {
  const pool = await newDatabase(t, 'deadlines');
  const minuteMs = 60_000;
  const cases = {
    stale: { startWithinMs: 30 * minuteMs },
    staleAfterDelay: { startWithinMs: 30 * minuteMs, delayMs: 10 * minuteMs },
    staleAfterTime: { startWithinMs: 30 * minuteMs, runAtMs: Date.now() - 40 * minuteMs },
    fresh: { startWithinMs: 90 * minuteMs },
    freshAfterDelay: { startWithinMs: 30 * minuteMs, delayMs: 50 * minuteMs },
    freshAfterTime: { startWithinMs: 30 * minuteMs, runAtMs: Date.now() - 10 * minuteMs },
  };
  const worker = new Worker({ servers, app: 'deadlines', logger: silentLogger, processors: { p: () => {} } });
  await worker.start();
  t.teardown(() => worker.drain());
  for (const [idempotencyKey, options] of Object.entries(cases))
    await inTransaction(pool, (tx) => outbox.submit(tx, 'deadlines', { processor: 'p', idempotencyKey, ...options }));
  await pool.query("UPDATE taskd_outbox SET created_at = created_at - interval '1 hour'");
  const relay = outbox.relay(pool, client);
  await relay.flush();
  t.equal(await submitted('deadlines'), 6);
  await relay.close();
  await t.rejects(relay.flush(), { code: ErrorCode.CANCELLED });
  for (const key of Object.keys(cases)) {
    const { state } = await client.runs.result((await client.runs.withKey('deadlines', key))!.id);
    t.equal(state, key.startsWith('stale') ? 'TIMED_OUT' : 'SUCCEEDED', key);
  }
});

t.test('outbox.sql may run in many processes at once, and beside an open transaction', async (t) => {
  const pool = await newDatabase(t, 'definitions');
  for (const table of ['first', 'public.second']) {
    const other = new Outbox({ table });
    await Promise.all(Array.from({ length: 6 }, () => pool.query(other.sql)));
    const transaction = await pool.connect();
    await transaction.query('BEGIN');
    await other.submit(transaction, 'a', { processor: 'p' });
    await t.resolves(pool.query(`SET LOCAL lock_timeout = '1s'; ${other.sql}`));
    await transaction.query('ROLLBACK');
    transaction.release();
  }
});

t.test('locked rows hold up neither the pool nor other apps', async (t) => {
  const pool = await newDatabase(t, 'locks');
  // In three apps the oldest row is locked, and in three the second one.
  const apps = ['a', 'b', 'c', 'd', 'e', 'f'].map((name) => `locked-${name}`);
  for (const app of [...apps, ...apps]) await inTransaction(pool, (tx) => outbox.submit(tx, app, { processor: 'p' }));
  const transaction = await pool.connect();
  await transaction.query('BEGIN');
  await transaction.query('SELECT FROM taskd_outbox WHERE id IN (1, 2, 3, 10, 11, 12) FOR UPDATE');
  let refusedLocks = 0;
  const query = (text: string, values: string[]): Promise<unknown> =>
    pool.query(text, values).catch((error: { code: string }) => {
      if (error.code === '55P03') refusedLocks++;
      throw error;
    });
  const relay = outbox.relay({ query }, client);
  await poll(() => refusedLocks >= 3);
  await inTransaction(pool, (tx) => outbox.submit(tx, 'unlocked', { processor: 'p' }));
  await poll(async () => (await pool.query("SELECT FROM taskd_outbox WHERE app = 'unlocked'")).rows.length === 0);
  t.strictSame((await pool.query('SELECT FROM pg_locks WHERE NOT granted')).rows, []);
  await transaction.query('COMMIT');
  transaction.release();
  await relay.close();
  await relayAll(pool);
  t.strictSame(await Promise.all(apps.map(submitted)), [2, 2, 2, 2, 2, 2]);
});

t.test('a refused row keeps its error, blocks nothing, and can be retried', async (t) => {
  const pool = await newDatabase(t, 'refusals');
  const token = await keeper.invite(server.address, 'narrow', ['submit:allowed']);
  const narrow = new TaskdClient({ servers: token, logger: silentLogger });
  t.teardown(() => narrow.close());
  await inTransaction(pool, (tx) => outbox.submit(tx, 'forbidden', { processor: 'a' }));
  await inTransaction(pool, (tx) =>
    outbox.submit(tx, 'allowed', { processor: 'b', argumentsArtifact: `sha256:${'0'.repeat(64)}` }),
  );
  await pool.query("INSERT INTO taskd_outbox (app, processor, submission) VALUES ('allowed', 'c', '\\xff')");
  await pool.query("INSERT INTO taskd_outbox (app, processor, submission) VALUES ('allowed', 'd', '')");
  await inTransaction(pool, (tx) => outbox.submit(tx, 'allowed', { processor: 'e', idempotencyKey: 'e' }));
  await relayAll(pool, narrow);
  t.ok(await client.runs.withKey('allowed', 'e'));
  t.match(await outbox.refused(pool), [
    { id: '1', app: 'forbidden', processor: 'a', error: /submit:forbidden/ },
    { processor: 'b', error: /artifact/ },
    { processor: 'c', error: /can't be decoded/ },
    { processor: 'd', error: /no processor was given/ },
  ]);
  await pool.query("UPDATE taskd_outbox SET created_at = '2030-01-02 03:04:05.5Z' WHERE id = 1");
  t.equal((await outbox.refused(pool))[0]!.createdMs, Date.parse('2030-01-02T03:04:05.5Z'));
  const relay = outbox.relay(pool, narrow);
  await t.resolves(relay.flush(), "flush doesn't wait for refused rows");
  await relay.close();
  t.equal(await outbox.retry(pool, '1'), 1);
  t.equal(await outbox.retry(pool, '1'), 0, 'only refused rows count');
  await relayAll(pool);
  t.equal(await submitted('forbidden'), 1);
  t.equal(await outbox.retry(pool), 3);
});

t.test('a relay says what is wrong with its database, and submits nothing uncommitted', async (t) => {
  const pool = await newDatabase(t, 'wrong');
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (...line: unknown[]) => void warnings.push(JSON.stringify(line)) };
  const warned = new TaskdClient({ servers, runtime: nodeRuntime({ ...logger, child: () => logger }) });
  new Outbox({ table: 'public.missing' }).relay(pool, warned);
  await poll(() => warnings.length === 1);
  const transaction = await pool.connect();
  await transaction.query('BEGIN');
  await outbox.submit(transaction, 'wrong', { processor: 'p' });
  outbox.relay(transaction, warned);
  await poll(() => warnings.length === 2);
  await warned.close();
  await transaction.query('ROLLBACK');
  transaction.release();
  t.match(warnings, [/create it with the statements in outbox.sql/, /give the relay a pool/]);
  t.equal(await submitted('wrong'), 0);
});

t.test('what commits each statement is refused, and gets no row', async (t) => {
  const pool = await newDatabase(t, 'pools');
  const sql = postgres(urlOf('pools'));
  t.teardown(() => sql.end());
  const withoutBegin = await pool.connect();
  const adapter = { query: (text: string, values: string[]) => pool.query(text, values) };
  for (const given of [pool, sql, adapter, withoutBegin]) {
    const refusal = { code: ErrorCode.INVALID, message: /no open transaction/ };
    await t.rejects(outbox.submit(given, 'a', { processor: 'p' }), refusal);
  }
  withoutBegin.release();
  t.ok(await isDrained(pool));
});

t.test('behind PgBouncer in transaction mode', async (t) => {
  await maintenance.query('CREATE DATABASE bounced');
  const bouncer = await startPgBouncer(database);
  const url = `postgresql://test@127.0.0.1:${bouncer.port}/bounced`;
  // With its default, postgres.js prepares its own COMMIT.
  const [pool, sql] = [openPool(url), postgres(url, { prepare: false })];
  t.teardown(() => Promise.all([pool.end(), sql.end()]).then(bouncer.stop));
  await pool.query(outbox.sql);
  const submit = (transaction: Database) => outbox.submit(transaction, 'bounced', { processor: 'p' });
  for (const [i, each] of [pool, sql].entries()) {
    await t.rejects(submit(each), /no open transaction/);
    const relay = outbox.relay(each, client);
    for (let round = 0; round < 5; round++) {
      await Promise.all([inTransaction(pool, submit), sql.begin(submit)]);
      await relay.flush();
    }
    await relay.close();
    t.equal(await submitted('bounced'), 10 * (i + 1));
  }
});

t.test('bad input is refused before the transaction is used', async (t) => {
  const unused = { query: async () => t.fail('no statement') };
  const invalid = (message: RegExp) => ({ code: ErrorCode.INVALID, message });
  const typed = new Outbox<{ greet: { args: string; result: string } }>();
  // @ts-expect-error
  await t.rejects(typed.submit(unused, 'a', { processor: 'greet', arguments: '', delay: 1 }), invalid(/delayMs/));
  // @ts-expect-error
  await t.rejects(typed.submit(unused, '', { processor: 'greet', arguments: 1 }), invalid(/the app/));
  await t.rejects(outbox.submit({} as Database, 'a', { processor: 'p' }), invalid(/give a transaction/));
  await t.rejects(outbox.retry(unused, 'all'), invalid(/outbox.refused/));
  t.throws(() => new Outbox({ table: 'a"; b' }), invalid(/lower-case/));
});

t.test('the example of the guide', async (t) => {
  const { folder, remove } = makeProject();
  t.teardown(remove);
  symlinkSync(join(root, 'node_modules', 'pg'), join(folder, 'node_modules', 'pg'));
  const page = readFileSync(join(root, 'docs', 'guide', 'outbox.md'), 'utf8');
  const [, code, output] = /^```js\n(.*?)^```$.*?^```text\n(.*?)^```/ms.exec(page)!;
  writeFileSync(join(folder, 'example.mjs'), code!);
  const env = {
    TASKD_SERVER: servers,
    PGHOST: '127.0.0.1',
    PGPORT: `${database.port}`,
    PGUSER: 'test',
    PGDATABASE: 'postgres',
  };
  t.equal((await promisify(execFile)(process.execPath, ['example.mjs'], { cwd: folder, env })).stdout, output);
});
