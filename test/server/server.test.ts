import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { dial } from '../../src/net/rpc/connection.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { meetBroker } from '../../src/net/wire/methods.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { HaltCause } from '../../src/runtime/process.js';
import { roleNames } from '../../src/server/role-names.js';
import { Server, type ServerConfig } from '../../src/server/server.js';
import { poll } from '../support/poll.js';
import t from '../support/tap.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-server-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));
const runtime = nodeRuntime(silentLogger);

function configOf(name: string): ServerConfig {
  return {
    ...{ roles: roleNames, listen: { host: '127.0.0.1', port: 0 }, nameServers: [], nodeId: 'embedded', shards: 1 },
    ...{ dataFolder: join(folder, name), hasFolder: true, needsTokens: false, space: { reserveBytesMax: 0 } },
    zeroCopy: 'off' as const,
  };
}

function embedded(name: string, halts: HaltCause[] = []): Server {
  const owner = { metrics: new MetricSet(), environment: {}, invite() {}, halt: halts.push.bind(halts) };
  return new Server(runtime, configOf(name), owner);
}

async function withClient<T>(server: Server, use: (client: TaskdClient) => Promise<T>): Promise<T> {
  const client = new TaskdClient({ servers: [server.roles!.address], logger: silentLogger });
  return use(client).finally(() => client.close());
}

t.test('a server starts, stops and starts again inside an application, and handles no signals', async (t) => {
  const listeners = (): number[] => ['SIGINT', 'SIGTERM', 'SIGHUP'].map((name) => process.listenerCount(name));
  const before = listeners();
  const first = embedded('again');
  t.same(Object.keys((await first.start()).states()), roleNames);
  t.same(listeners(), before);
  await withClient(first, (client) => client.jobs.put('shop', 'report', { processor: 'report' }));
  await first.stop();

  const second = embedded('again');
  await second.start();
  t.equal((await withClient(second, (client) => client.jobs.get('shop', 'report')))?.processor, 'report');
  await second.stop();
});

t.test('a second server on the same folder is refused', async (t) => {
  const [first, second] = [embedded('twice'), embedded('twice')];
  await first.start();
  t.teardown(() => first.stop());
  await t.rejects(
    second.start().then(() => second.stop()),
    { code: ErrorCode.CONFLICT },
  );
});

t.test('a server that must not continue disconnects and frees its folder, and the process stays', async (t) => {
  const halts: HaltCause[] = [];
  const server = embedded('halt', halts);
  const { address } = await server.start();
  const self = { clientId: 'replica', kind: 'broker' };
  const connection = await dial(runtime, address, self);
  // A replicated broker of the same cluster shows that this one was started without its list of brokers.
  const sender = { folder: taskd.BrokerFolder.FOLDER_MEMBER, clusterId: connection.server.clusterId };
  await t.rejects(connection.call(meetBroker, { sender }));
  t.same(halts, ['outdated']);
  await t.rejects(dial(runtime, address, self), 'the port is closed');

  await server.stop();
  const next = embedded('halt');
  await next.start();
  await next.stop();
});

t.test('a refused start leaves nothing that keeps the process alive', async (t) => {
  const first = embedded('first');
  const { address } = await first.start();
  const timers = new Set<object>();
  let isRefused = false;
  const { clock } = runtime;
  const counting = Object.create(clock, {
    wallMs: { value: () => clock.wallMs() },
    monotonicMs: { value: () => clock.monotonicMs() },
    defer: { value: (callback: () => void) => clock.defer(callback) },
    timer: {
      value(ms: number, callback: () => void) {
        const timer = clock.timer(ms, () => !isRefused && timers.delete(timer) && callback());
        timers.add(timer);
        return { cancel: () => timers.delete(timer) && timer.cancel() };
      },
    },
  });
  const second = { ...configOf('second'), roles: ['broker', 'scheduler'] as const, nameServers: [address] };
  const alarms = { settings: { rules: [], receivers: [] } } as never;
  const owner = { metrics: new MetricSet(), environment: {}, alarms, invite() {}, halt() {} };
  await t.rejects(new Server({ ...runtime, clock: counting }, second, owner).start(), { code: ErrorCode.CONFLICT });
  // Sockets report their end a little later. From now on, only a cancel removes a timer.
  isRefused = true;
  await poll(() => timers.size === 0);
  await first.stop();
});
