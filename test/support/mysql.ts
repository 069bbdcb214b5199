/** A real MySQL in a temporary folder. MariaDB can't stand in for it: it accepts indexes that MySQL refuses. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { condaProgram } from '../../scripts/cache/conda.js';
import { freePort } from '../../scripts/support/programs.js';

/** The server listens on 127.0.0.1, and lets the user `root` in without a password. */
export async function startMysql(): Promise<{ readonly port: number; stop(): Promise<void> }> {
  const mysqld = await condaProgram('mysqld', 'mysql-server');
  const folder = mkdtempSync(join(tmpdir(), 'taskd-mysql-'));
  const flags = ['--no-defaults', `--datadir=${folder}`, `--user=${userInfo().username}`, '--skip-log-bin'];
  await promisify(execFile)(mysqld, [...flags, '--initialize-insecure']);
  const port = await freePort();
  const address = [`--port=${port}`, '--bind-address=127.0.0.1', `--socket=${join(folder, 'socket')}`, '--mysqlx=OFF'];
  const server = spawn(mysqld, [...flags, ...address], { stdio: ['ignore', 'ignore', 'pipe'] });
  const exited = once(server, 'exit');
  await new Promise<void>((resolve, reject) => {
    let log = '';
    createInterface({ input: server.stderr })
      .on('line', (line) => (log += `${line}\n`).includes('ready for connections') && resolve())
      .on('close', () => reject(new Error(`mysqld has ended: ${log}`)));
  });
  return {
    port,
    async stop() {
      server.kill('SIGKILL');
      await exited;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
