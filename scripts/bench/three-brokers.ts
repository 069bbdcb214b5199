/** Three brokers on loopback, each in its own process and folder. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLogger } from '../../src/base/logger.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { clusterHealth } from '../../src/net/wire/methods.js';
import type { Credentials } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { freePort, Program, root, whenReady } from '../support/programs.js';
import { serverOf } from './encrypted-server.js';

export const threeBrokersDurability = 'three replicas: fdatasync on the leader and on a follower before each answer';

export interface ThreeBrokers {
  /** What a client connects to: the leader's address, or a connection string. */
  readonly server: string;
  /** The leader comes first, in both lists. */
  readonly ports: readonly number[];
  readonly programs: readonly Program[];
}

export interface BrokersOptions {
  /** The `taskd` program of another clone. */
  readonly script?: string;
  /** The brokers demand TLS and tokens. */
  readonly isProtected?: boolean;
}

/** The connection string of the administrator, from the folder of a server that has created its own tokens. */
export const adminOf = (data: string): string => readFileSync(join(data, 'security', 'admin'), 'utf8').trim();

/** Calls `work` once the brokers are healthy, and stops them after it. Each also runs a name server and `moreRoles`. */
export async function withThreeBrokers<T>(
  folder: string,
  moreRoles: readonly string[],
  work: (brokers: ThreeBrokers) => Promise<T>,
  { script = join(root, 'bin', 'taskd.cjs'), isProtected = false }: BrokersOptions = {},
): Promise<T> {
  const ports = [await freePort(), await freePort(), await freePort()];
  const list = ports.map((port) => `127.0.0.1:${port}`).join(',');
  const common = [`--role=${['nameserver', 'broker', ...moreRoles].join(',')}`, '--brokers', list, '--admin-port', '0'];
  if (isProtected) common.push('--security', 'on', '--print-tokens', 'on');
  const dataOf = (port: number): string => join(folder, String(port));
  const start = (port: number, environment: Record<string, string> = {}): Program =>
    new Program('taskd', script, [...common, '--port', String(port), '--data', dataOf(port)], environment);
  const programs = [start(ports[0]!)];
  try {
    const ready = programs.map(whenReady);
    const environment: Record<string, string> = {};
    if (isProtected) {
      const printed = programs[0]!.waitFor('it printed TASKD_JOIN', (line) => /TASKD_JOIN='(.*)'/.exec(line)?.[1]);
      environment['TASKD_JOIN'] = await printed;
    }
    programs.push(...ports.slice(1).map((port) => start(port, environment)));
    await Promise.all([...ready, ...programs.slice(1).map(whenReady)]);
    const admin = isProtected ? adminOf(dataOf(ports[0]!)) : undefined;
    const first = await healthyLeader(ports, true, admin === undefined ? undefined : serverOf(admin).credentials);
    const order = [first, ...ports.keys()].filter((at, i) => i === 0 || at !== first);
    const server = admin ?? `127.0.0.1:${ports[first]}`;
    return await work({ server, ports: order.map((at) => ports[at]!), programs: order.map((at) => programs[at]!) });
  } finally {
    await Promise.all(programs.map((program) => program.stop('SIGKILL')));
  }
}

/** Resolves with the index of the leader, once it serves every partition. `isComplete`: and all brokers have them. */
export async function healthyLeader(
  ports: readonly number[],
  isComplete = true,
  credentials?: Credentials,
): Promise<number> {
  const connections = new Connections(nodeRuntime(silentLogger), { clientId: 'bench', kind: 'client', credentials });
  for (let at = 0; ; at = (at + 1) % ports.length) {
    const { message } = await connections.to({ host: '127.0.0.1', port: ports[at]! }).call(clusterHealth, {});
    if (message.isServing && message.unavailable === 0 && !(isComplete && message.underReplicated > 0)) {
      await connections.close();
      return at;
    }
    await sleep(50);
  }
}
