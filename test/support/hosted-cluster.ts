/** Runs the servers of a cluster in the test's own process, which saves the start and the warm-up of a `taskd` for each. */
import { healthyLeader } from '../../scripts/bench/three-brokers.js';
import { freePort } from '../../scripts/support/programs.js';
import { until } from '../../scripts/support/until.js';
import { readConfig } from '../../src/programs/hosting/config.js';
import { HostedServer } from '../../src/programs/hosting/hosted-server.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { StderrLogger } from '../../src/runtime/node/stderr-logger.js';
import { SkippingClock } from '../../src/runtime/skipping-clock.js';
import type { Test } from './tap.js';

const shards = 2;

export interface HostedCluster {
  /** For the option `servers` of clients and workers. */
  readonly addresses: string;
  /** The URL of the first server's admin port. */
  readonly admin: string;
  /** The warnings and errors of all servers. */
  readonly log: readonly string[];
}

/** Starts a server on each of the data folders, with its clock set to `nowMs`. They stop with the test. */
export async function hostCluster(t: Test, folders: readonly string[], nowMs: number): Promise<HostedCluster> {
  const ports = await Promise.all(folders.map(freePort));
  const adminPort = await freePort();
  const addresses = ports.map((port) => `127.0.0.1:${port}`).join();
  const isAlone = folders.length === 1;
  const common = {
    shards: String(shards),
    minFree: '1MiB',
    ...(!isAlone && { role: 'nameserver,broker,scheduler', brokers: addresses }),
  };
  const log: string[] = [];
  const skippedMs = nowMs - Date.now();
  const servers = folders.map((data, i) => {
    const nodeId = `server-${i + 1}`;
    const flags = { ...common, nodeId, data, port: String(ports[i]), adminPort: String(i === 0 ? adminPort : 0) };
    const runtime = nodeRuntime(new StderrLogger((_, { text }) => log.push(`${nodeId}: ${text}`)));
    const clock = Object.assign(new SkippingClock(runtime.clock), { skippedMs });
    return new HostedServer({ ...runtime, clock }, readConfig(isAlone ? 'standalone' : 'roles', flags, {}, data), {
      invite() {},
      halt: (cause) => t.fail([`${nodeId} has halted: ${cause}`, ...log].join('\n')),
    });
  });
  t.teardown(() => Promise.all(servers.map((server) => server.stop())));
  const started = await Promise.all(servers.map((server) => server.start()));
  if (!isAlone) await healthyLeader(ports, false);
  // On a busy machine, this can take longer than a query waits.
  const active = () => started.flatMap((roles) => roles.shardSet()!.drivers).filter(({ state }) => state === 'active');
  await until('the shards have owners', () => active().length === shards);
  return { addresses, admin: `http://127.0.0.1:${adminPort}`, log };
}
