/** A server, two gateways, and real executors that know both. Gateways and executors keep their ports when restarted. */
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TaskdClient } from '../../../src/client/client.js';
import { freePort, type Program, startTaskd } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { Executor } from './executors.js';
import type { ExecutorKind } from './install.js';

export class GatewayProcess {
  readonly #argv: readonly string[];
  readonly #token: string;
  readonly url: string;
  program: Program | undefined;

  constructor(servers: string, port: number, token: string) {
    const listen = `127.0.0.1:${port}`;
    this.#argv = ['--role=xxl-gateway', '--server', servers, '--listen', listen, '--allow-host', '127.0.0.1'];
    this.#token = token;
    this.url = `http://${listen}/xxl-job-admin`;
  }

  async start(): Promise<void> {
    this.program = (await startTaskd(this.#argv, { TASKD_XXL_TOKEN: this.#token })).program;
  }

  async kill(): Promise<void> {
    await this.program?.stop('SIGKILL');
  }
}

export interface XxlCluster {
  /** The server's address. */
  readonly servers: string;
  readonly client: TaskdClient;
  readonly gateways: readonly GatewayProcess[];
  /** The app of each is the name of its kind. */
  readonly executors: readonly Executor[];
  readonly folder: string;
  /** The executors' access token. */
  readonly token: string;
}

/** Starts an executor for each entry of `kinds`, and calls `use` when all are workers. Then it kills everything. */
export async function withXxlCluster(
  kinds: readonly ExecutorKind[],
  use: (cluster: XxlCluster) => Promise<void>,
): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-xxl-'));
  const flags = ['--data', join(folder, 'data'), '--port', '0', '--admin-port', String(await freePort())];
  const { listen: servers, program } = await startTaskd(['standalone', ...flags]);
  const client = new TaskdClient({ servers });
  const token = randomUUID();
  const gateways = [await freePort(), await freePort()].map((port) => new GatewayProcess(servers, port, token));
  const executors: Executor[] = [];
  try {
    // An executor whose first registration fails waits 30 s.
    await Promise.all(gateways.map((gateway) => gateway.start()));
    for (const [index, kind] of kinds.entries()) {
      const admins = gateways.map(({ url }) => url);
      if (index % 2 === 1) admins.reverse();
      const place = { port: await freePort(), folder: join(folder, `executor-${index}`) };
      executors.push(new Executor({ kind, app: kind.name, admins, token, ...place }));
    }
    await Promise.all(executors.map((executor) => executor.start()));
    for (const { options } of executors) {
      await until(`the executor at port ${options.port} is a worker`, async () => {
        const stats = await client.apps.stats(options.app).catch(() => undefined);
        return stats?.workers.some(({ workerId }) => workerId.includes(`127.0.0.1:${options.port}`)) === true;
      });
    }
    await use({ servers, client, gateways, executors, folder, token });
  } finally {
    await Promise.all([...executors, ...gateways].map((each) => each.kill()));
    await client.close();
    await program.stop('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  }
}
