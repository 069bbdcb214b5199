import { freePort } from '../../scripts/support/programs.js';
import { NameServerClient } from '../../src/admin/operations/name-servers.js';
import { MetricSet } from '../../src/base/counters.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { ClusterDialer } from '../../src/discovery/cluster-dialer.js';
import { RpcServer } from '../../src/net/rpc/server.js';
import { type Address, type Net, NetError } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { roleNames } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const host = '127.0.0.1';
const pod = { host: 'Pod-0.test', port: 1 };
const service = { host: 'service.test', port: 1 };

/** A runtime in which each name leads to a port on loopback, or is missing, or leads to an address that is silent. */
function withNames(names: Record<string, number | 'missing' | 'stale'>): Runtime {
  const real = nodeRuntime(silentLogger);
  const dial: Net['dial'] = (address, timeoutMs, trust, signal) => {
    const port = names[address.host] ?? address.port;
    if (typeof port === 'number') return real.net.dial({ host, port }, timeoutMs, trust, signal);
    return new Promise((_, reject) => {
      const fail = (): void => reject(new NetError('ENOTFOUND', `${address.host} is ${port}`));
      const timer = real.clock.timer(port === 'stale' ? timeoutMs : 0, fail);
      signal?.addEventListener('abort', () => {
        timer.cancel();
        fail();
      });
    });
  };
  return { ...real, net: { dial, listen: (...all) => real.net.listen(...all), regions: real.net.regions } };
}

for (const fault of ['missing', 'stale'] as const) {
  t.test(`a run succeeds while the advertised name is ${fault}`, async (t) => {
    const listen = { host, port: await freePort() };
    const runtime = withNames({ [pod.host]: fault, [service.host]: listen.port });
    const options = { roles: roleNames, nameServers: [], nodeId: undefined, shards: 1, dataFolder: t.testdir() };
    const server = await startRoles(runtime, { ...options, listen, advertise: pod }, new MetricSet());
    const settings = { runtime, servers: 'service.test:1' };
    const client = new TaskdClient(settings);
    const worker = new Worker({ ...settings, app: 'a', processors: { p: () => 'done' } });
    try {
      const [{ id }] = await Promise.all([client.runs.submit('a', { processor: 'p' }), worker.start()]);
      t.equal((await client.runs.result(id)).value, 'done');
    } finally {
      await Promise.all([worker.stop(), client.close()]);
      await server.stop();
    }
  });
}

t.test('behind a load balancer, only the wanted server is accepted', async (t) => {
  const names: Parameters<typeof withNames>[0] = { [pod.host]: 'missing' };
  const runtime = withNames(names);
  const serve = async (nodeId: string): Promise<number> => {
    const server = new RpcServer(runtime, {
      nodeId,
      incarnation: 1,
      roles: [],
      clusterId: '',
      advertised: `${nodeId}.test:1`,
    });
    const port = await freePort();
    await server.listen({ host, port });
    t.teardown(() => server.close());
    return port;
  };
  const [wanted, other] = [await serve('pod-0'), await serve('pod-1')];
  const dialer = new ClusterDialer(runtime, { clientId: 'c', kind: 'client' }, () => [service]);
  t.teardown(() => dialer.close());
  const answering = async (address: Address): Promise<string> => {
    const connection = await dialer.dial(address);
    t.ok(connection.isOpen);
    connection.close();
    return connection.server.nodeId;
  };
  names[service.host] = wanted;
  await answering(service);
  names[service.host] = other;
  await t.rejects(answering(pod), /Pod-0.test is missing/);
  names[service.host] = wanted;
  t.equal(await answering(pod), 'pod-0');
  Object.assign(names, { [pod.host]: wanted, [service.host]: 'stale' });
  t.equal(await answering(pod), 'pod-0', 'a dead balancer does no harm');
});

t.test('taskctl avoids another server at the advertised address', async (t) => {
  const runtime = nodeRuntime(silentLogger);
  const [listen, advertise] = [
    { host, port: await freePort() },
    { host, port: await freePort() },
  ];
  const other = new RpcServer(runtime, { nodeId: 'same', incarnation: 1, roles: roleNames, clusterId: 'other' });
  const options = { roles: roleNames, nameServers: [], nodeId: 'same', shards: 1, dataFolder: t.testdir() };
  const server = await startRoles(runtime, { ...options, listen, advertise }, new MetricSet());
  await other.listen(advertise);
  const names = new NameServerClient({ servers: [listen], credentials: undefined });
  try {
    t.same(
      (await names.connections()).map(({ answer }) => (answer instanceof Error ? answer.message : answer.nodeId)),
      ['same'],
    );
  } finally {
    await names.close();
    await server.stop();
    other.close();
  }
});
