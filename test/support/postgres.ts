/** A real PostgreSQL in a temporary folder, and the part of the package pg that the tests use. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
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

const debianFolder = '/usr/lib/postgresql';
const nobody = 65_534;

/** Debian doesn't put these programs on the PATH. */
function program(name: string): string {
  const newest = existsSync(debianFolder) ? Math.max(...readdirSync(debianFolder).map(Number)) : 0;
  const path = join(debianFolder, String(newest), 'bin', name);
  return existsSync(path) ? path : name;
}

/** The server listens on 127.0.0.1, and lets the user `test` in without a password. */
export async function startPostgres(): Promise<{ readonly port: number; stop(): Promise<void> }> {
  needs('PostgreSQL', 'postgresql', [program('initdb'), '--version']);
  const folder = mkdtempSync(join(tmpdir(), 'taskd-postgres-'));
  // PostgreSQL refuses to run as root.
  const isRoot = process.getuid?.() === 0;
  if (isRoot) chownSync(folder, nobody, nobody);
  const options = { ...(isRoot && { uid: nobody, gid: nobody }), cwd: folder };
  const setup = ['-D', folder, '-U', 'test', '-A', 'trust', '-E', 'UTF8', '--no-locale', '--no-sync'];
  await promisify(execFile)(program('initdb'), setup, options);
  const port = await freePort();
  const argv = ['-D', folder, '-p', String(port), '-h', '127.0.0.1', '-k', folder, '-c', 'fsync=off'];
  const server = spawn(program('postgres'), argv, { ...options, stdio: ['ignore', 'ignore', 'pipe'] });
  const exited = once(server, 'exit');
  await new Promise<void>((resolve, reject) => {
    let last = '';
    createInterface({ input: server.stderr })
      .on('line', (line) => (last = line).includes('ready to accept connections') && resolve())
      .on('close', () => reject(new Error(`postgres has ended: ${last}`)));
  });
  return {
    port,
    async stop() {
      // An immediate shutdown, which also ends the server's other processes.
      server.kill('SIGQUIT');
      await exited;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
