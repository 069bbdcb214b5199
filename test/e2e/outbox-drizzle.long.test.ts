/** Follows the manual's page on the outbox's migrations with the real drizzle-kit and a real PostgreSQL. */

import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { cached } from '../../scripts/cache/cached.js';
import { freePort, root } from '../../scripts/support/programs.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { Outbox } from '../../src/client/outbox/outbox.js';
import { poll } from '../support/poll.js';
import { inTransaction, openPool, startPostgres } from '../support/postgres.js';
import t from '../support/tap.js';

const run = promisify(execFile);
const folder = mkdtempSync(join(tmpdir(), 'taskd-drizzle-'));
const packages = ['drizzle-kit@0.31.11', 'drizzle-orm@0.45.4'];
const installed = await cached('drizzle', packages, (cwd) =>
  run('npm', ['install', '--prefix', cwd, '--ignore-scripts', '--no-audit', '--no-fund', ...packages], { cwd }),
);
cpSync(installed, folder, { recursive: true });
symlinkSync(join(root, 'node_modules', 'pg'), join(folder, 'node_modules', 'pg'));
const database = await startPostgres();
const url = `postgresql://test@127.0.0.1:${database.port}/postgres`;
const pool = openPool(url);
t.teardown(async () => {
  await pool.end();
  await database.stop();
  rmSync(folder, { recursive: true, force: true });
});

const page = readFileSync(join(root, 'docs', 'reference', 'procedures', 'outbox-migrations.md'), 'utf8');
const ownSchema = /table: '(.*?)'/.exec(page)![1]!;
const declaration = /^```ts\n(.*?)^```/ms.exec(page)![1]!;

/** Returns the output, because drizzle-kit also exits with 0 after a failed statement. */
async function push(schema: string): Promise<string> {
  const config = { dialect: 'postgresql', schema: 'schema.ts', schemaFilter: ['public'], dbCredentials: { url } };
  writeFileSync(join(folder, 'drizzle.config.json'), JSON.stringify(config));
  writeFileSync(join(folder, 'schema.ts'), schema);
  const argv = ['node_modules/drizzle-kit/bin.cjs', 'push', '--force', '--verbose'];
  const { stdout, stderr } = await run(process.execPath, argv, { cwd: folder });
  return stdout + stderr;
}

const rowsIn = async (table: string): Promise<number> => (await pool.query(`SELECT FROM ${table}`)).rows.length;

t.test('a push keeps a table in its own schema and a declared table, and drops any other', async (t) => {
  for (const table of [ownSchema, 'taskd_outbox', 'dropped']) {
    const outbox = new Outbox({ table });
    await Promise.all([pool.query(outbox.sql), pool.query(outbox.sql)]);
    await inTransaction(pool, (tx) => outbox.submit(tx, 'a', { processor: 'p' }));
  }
  const output = await push(declaration);
  t.match(output, 'Changes applied');
  t.notMatch(output, 'taskd_outbox');
  t.same([await rowsIn(ownSchema), await rowsIn('taskd_outbox')], [1, 1]);
  await t.rejects(rowsIn('dropped'), /does not exist/);
});

t.test('a relay logs the cause that Drizzle has wrapped', async (t) => {
  const load = createRequire(join(folder, 'schema.ts'));
  const { sql } = load('drizzle-orm');
  const drizzle = load('drizzle-orm/node-postgres').drizzle({ client: pool });
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (...line: unknown[]) => void warnings.push(JSON.stringify(line)) };
  const client = new TaskdClient({ servers: `127.0.0.1:${await freePort()}`, logger });
  t.teardown(() => client.close());
  const query = (text: string, values: string[]) => drizzle.execute(sql(text.split(/\$\d/), ...values));
  new Outbox({ table: 'missing' }).relay({ query }, client);
  await poll(() => warnings.join().includes('outbox'));
  t.match(warnings.join(), /does not exist.*outbox-migrations/);
});

t.test('a user who may not create schemas can use one that exists', async (t) => {
  await pool.query('CREATE ROLE narrow; CREATE SCHEMA given AUTHORIZATION narrow');
  await pool.query(`SET LOCAL ROLE narrow; ${new Outbox({ table: 'given.outbox' }).sql}`);
  t.equal(await rowsIn('given.outbox'), 0);
});
