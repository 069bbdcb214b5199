/** Three brokers on loopback, each in its own process and folder. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLogger } from '../../src/base/logger.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { clusterHealth } from '../../src/net/wire/methods.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { freePort, type Program, startTaskd } from '../programs.js';

export const threeBrokersDurability = 'three replicas: fdatasync on the leader and on a follower before each answer';

export interface ThreeBrokers {
  /** The leader comes first, in both lists. */
  readonly ports: readonly number[];
  readonly programs: readonly Program[];
}

/** Calls `work` once the brokers are healthy, and stops them after it. Each also runs a name server and `moreRoles`. */
export async function withThreeBrokers<T>(
  folder: string,
  moreRoles: readonly string[],
  work: (brokers: ThreeBrokers) => Promise<T>,
  script?: string,
): Promise<T> {
  const ports = [await freePort(), await freePort(), await freePort()];
  const list = ports.map((port) => `127.0.0.1:${port}`).join(',');
  const common = [`--role=${['nameserver', 'broker', ...moreRoles].join(',')}`, '--brokers', list, '--admin-port', '0'];
  const started = await Promise.all(
    ports.map((port) =>
      startTaskd([...common, '--port', String(port), '--data', join(folder, String(port))], {}, script),
    ),
  );
  try {
    const first = await healthyLeader(ports);
    const order = [first, ...ports.keys()].filter((at, i) => i === 0 || at !== first);
    return await work({ ports: order.map((at) => ports[at]!), programs: order.map((at) => started[at]!.program) });
  } finally {
    await Promise.all(started.map(({ program }) => program.stop('SIGKILL')));
  }
}

/** Resolves with the index of the leader, once it serves every partition. `isComplete`: and all brokers have them. */
export async function healthyLeader(ports: readonly number[], isComplete = true): Promise<number> {
  const connections = new Connections(nodeRuntime(silentLogger), { clientId: 'bench', kind: 'client' });
  for (let at = 0; ; at = (at + 1) % ports.length) {
    const { message } = await connections.to({ host: '127.0.0.1', port: ports[at]! }).call(clusterHealth, {});
    if (message.isServing && message.unavailable === 0 && !(isComplete && message.underReplicated > 0)) {
      await connections.close();
      return at;
    }
    await sleep(50);
  }
}
