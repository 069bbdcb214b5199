import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TaskdClient } from '../../src/client/client.js';
import { freePort, startTaskd } from './programs.js';

export interface TemporaryServer {
  /** The address for clients and workers. */
  readonly servers: string;
  /** The address of the console. */
  readonly url: string;
  readonly pid: number;
  readonly client: TaskdClient;
}

/** Runs `taskd standalone` in a temporary folder until `use` ends. Its alarms go to a receiver that discards them. */
export async function withServer<T>(use: (server: TemporaryServer) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-temporary-'));
  const receiver = createServer((_, response) => response.end('ok')).listen(0, '127.0.0.1');
  try {
    await once(receiver, 'listening');
    const team = { type: 'slack', url: `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/` };
    const alarms = join(folder, 'alarms.yaml');
    writeFileSync(alarms, JSON.stringify({ receivers: { team }, rules: [{ dead: true, noWorker: '1s' }] }));
    const adminPort = String(await freePort());
    const flags = ['--data', join(folder, 'data'), '--port', '0', '--admin-port', adminPort, '--alarms', alarms];
    const { listen: servers, program } = await startTaskd(['standalone', ...flags]);
    const client = new TaskdClient({ servers });
    try {
      return await use({ servers, url: `http://127.0.0.1:${adminPort}/`, pid: program.pid, client });
    } finally {
      await client.close();
      await program.stop('SIGKILL');
    }
  } finally {
    receiver.close();
    rmSync(folder, { recursive: true, force: true });
  }
}
