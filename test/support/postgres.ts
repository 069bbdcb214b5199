/** A real PostgreSQL and a real PgBouncer in temporary folders, and the part of the package pg that the tests use. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { freePort } from '../../scripts/support/programs.js';
import { needs } from './needs.js';

export interface Connection {
  query(text: string, values?: unknown[]): Promise<{ rows: Record<string, unknown>[] }>;
}

export interface Pool extends Connection {
  connect(): Promise<Connection & { release(): void }>;
  end(): Promise<void>;
}

export function openPool(connectionString: string): Pool {
  const pg = createRequire(import.meta.url)('pg') as { Pool: new (options: object) => Pool };
  return new pg.Pool({ connectionString });
}

/** Calls `work` in a transaction, and commits that. */
export async function inTransaction(pool: Pool, work: (transaction: Connection) => Promise<void>): Promise<void> {
  const transaction = await pool.connect();
  try {
    await transaction.query('BEGIN');
    await work(transaction);
  } finally {
    await transaction.query('COMMIT');
    transaction.release();
  }
}

const debianFolder = '/usr/lib/postgresql';
const nobody = 65_534;

/** Debian doesn't put these programs on the PATH. */
function program(name: string): string {
  const newest = existsSync(debianFolder) ? Math.max(...readdirSync(debianFolder).map(Number)) : 0;
  const path = join(debianFolder, String(newest), 'bin', name);
  return existsSync(path) ? path : name;
}

interface Server {
  readonly port: number;
  stop(): Promise<void>;
}

interface Home {
  readonly cwd: string;
  readonly uid?: number;
  readonly gid?: number;
}

/** Both programs refuse to run as root. */
function newHome(): Home {
  const cwd = mkdtempSync(join(tmpdir(), 'taskd-postgres-'));
  if (process.getuid?.() !== 0) return { cwd };
  chownSync(cwd, nobody, nobody);
  return { cwd, uid: nobody, gid: nobody };
}

/** Resolves, with the function that stops the server, when it has logged `ready`. */
async function serve(path: string, argv: string[], home: Home, ready: string): Promise<Server['stop']> {
  const server = spawn(path, argv, { ...home, stdio: ['ignore', 'ignore', 'pipe'] });
  const exited = once(server, 'exit');
  await new Promise<void>((resolve, reject) => {
    let last = '';
    createInterface({ input: server.stderr })
      .on('line', (line) => (last = line).includes(ready) && resolve())
      .on('close', () => reject(new Error(`${path} has ended: ${last}`)));
  });
  return async () => {
    // An immediate shutdown, which also ends the server's other processes.
    server.kill('SIGQUIT');
    await exited;
    rmSync(home.cwd, { recursive: true, force: true });
  };
}

/** The server listens on 127.0.0.1, and lets the user `test` in without a password. */
export async function startPostgres(): Promise<Server> {
  needs('PostgreSQL', 'postgresql', [program('initdb'), '--version']);
  const home = newHome();
  const setup = ['-D', home.cwd, '-U', 'test', '-A', 'trust', '-E', 'UTF8', '--no-locale', '--no-sync'];
  await promisify(execFile)(program('initdb'), setup, home);
  const port = await freePort();
  const argv = ['-D', home.cwd, '-p', String(port), '-h', '127.0.0.1', '-k', home.cwd, '-c', 'fsync=off'];
  return { port, stop: await serve(program('postgres'), argv, home, 'ready to accept connections') };
}

/** Pools in transaction mode. It resets a connection after each transaction, so nothing of a session survives by luck. */
export async function startPgBouncer(postgres: Server): Promise<Server> {
  const path = existsSync('/usr/sbin/pgbouncer') ? '/usr/sbin/pgbouncer' : 'pgbouncer';
  needs('PgBouncer', 'pgbouncer', [path, '--version']);
  const home = newHome();
  const port = await freePort();
  const settings = `[databases]
* = host=127.0.0.1 port=${postgres.port} user=test
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${port}
unix_socket_dir =
auth_type = any
pool_mode = transaction
server_reset_query_always = 1
`;
  writeFileSync(join(home.cwd, 'pgbouncer.ini'), settings);
  return { port, stop: await serve(path, ['pgbouncer.ini'], home, 'process up') };
}
