import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../scripts/support/programs.js';
import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode } from '../../src/base/errors.js';
import { Discovery } from '../../src/discovery/discovery.js';
import { brokerService, instanceFrom, schedulerService } from '../../src/discovery/instance.js';
import type { Address } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { Rivals } from '../../src/server/rivals.js';
import type { Role } from '../../src/server/role-names.js';
import { type RolesOptions, type RunningRoles, startRoles } from '../../src/server/roles.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-rivals-'));
const log = new MemoryLogger();
const running = new Set<RunningRoles>();
t.teardown(async () => {
  // Stop schedulers before the broker, because they store their last records.
  for (const each of [...running].reverse()) await each.stop();
  rmSync(folder, { recursive: true, force: true });
});

/** Called instead of ending this process. */
let onHalt: (cause: string) => void = () => {};
const runtime = { ...nodeRuntime(log) };
runtime.process = {
  ...runtime.process,
  hostName: 'host',
  busyMs: () => 0,
  halt: (cause) => onHalt(cause),
};

const names: Address = { host: '127.0.0.1', port: await freePort() };

async function start(role: Role, name: string, more: Partial<RolesOptions> = {}): Promise<RunningRoles> {
  const options: RolesOptions = {
    roles: [role],
    listen: { host: '127.0.0.1', port: 0 },
    dataFolder: join(folder, name),
    nameServers: [names],
    shards: 1,
    nodeId: 'twin',
    discoveryCacheFile: join(folder, name, 'discovery-cache'),
    ...more,
  };
  const roles = await startRoles(runtime, options, new MetricSet());
  running.add(roles);
  return roles;
}

async function stop(roles: RunningRoles): Promise<void> {
  running.delete(roles);
  await roles.stop();
}

/** The ports of the listed instances. */
async function listed(service: string): Promise<number[]> {
  const discovery = new Discovery({ servers: [`127.0.0.1:${names.port}`], runtime: nodeRuntime(log) });
  try {
    return (await discovery.registry.list(service)).map(({ addresses }) => addresses[0]!.port);
  } finally {
    await discovery.close();
  }
}

t.test('a server with the node id of another live server is refused, and replaces nothing', async (t) => {
  const nameServer = await start('nameserver', 'n1', { listen: names });
  let broker = await start('broker', 'b1');
  const isRefused = { code: ErrorCode.CONFLICT, message: /node id.*--node-id/ };
  await t.rejects(start('broker', 'b2'), isRefused);
  t.same(await listed(brokerService), [broker.address.port]);
  await stop(broker);
  broker = await start('broker', 'b1');
  t.same(await listed(brokerService), [broker.address.port], 'the same broker may start at another address');

  const scheduler = await start('scheduler', 's1');
  await t.rejects(start('scheduler', 's2'), isRefused);
  t.same(await listed(schedulerService), [scheduler.address.port]);
  await t.rejects(start('nameserver', 'n2'), isRefused);
  t.match(nameServer.states(), { nameserver: 'ready' });
  await t.rejects(start('broker', 'b2', { nodeId: 'other' }), { message: /twin at .* is already the broker/ });

  await t.test('without name servers, a broker and a scheduler start from their caches', async (t) => {
    // Closing a server writes its cache.
    for (const each of [scheduler, broker, nameServer]) await stop(each);
    log.lines.length = 0;
    const again = await start('broker', 'b1', { listen: broker.address });
    const scheduling = await start('scheduler', 's1');
    t.match(again.states(), { broker: 'ready' });
    t.match(
      log.lines.filter(({ message }) => message.includes('registering as soon as')),
      [{ fields: { service: brokerService } }, { fields: { service: schedulerService } }],
    );
    const stopped = new Promise((resolve) => {
      onHalt = () =>
        resolve(log.lines.findLast(({ message }) => message === 'this server must stop')?.fields['reason']);
      start('broker', 'b3', { nodeId: 'new' }).catch(({ message }: Error) => resolve(message));
    });
    while (!log.lines.some(({ message }) => message.includes('waiting for a name server'))) {
      await new Promise(setImmediate);
    }
    await start('nameserver', 'n1', { listen: names });
    t.match(await stopped, /twin at .* is already the broker/, 'a new broker gives way to the one that was running');
    while ((await listed(schedulerService)).length === 0) await new Promise(setImmediate);
    while ((await listed(brokerService)).length === 0) await new Promise(setImmediate);
    t.same(await listed(brokerService), [again.address.port]);
    t.same(await listed(schedulerService), [scheduling.address.port]);
  });
});

t.test('a broker waits while another one may only be paused', async (t) => {
  // The operating system accepts connections for a paused process, but nothing answers.
  const paused = createServer((socket) => socket.on('error', () => {})).listen(0, '127.0.0.1');
  await once(paused, 'listening');
  t.teardown(() => paused.close());
  const { port } = paused.address() as AddressInfo;
  // A scheduler that stops after its broker would try for two minutes to release its shard.
  for (const each of [...running].reverse()) await stop(each);
  await start('nameserver', 'n3', { listen: names });
  const discovery = new Discovery({ servers: [`127.0.0.1:${names.port}`], runtime: nodeRuntime(log) });
  t.teardown(() => discovery.close());
  const addresses = [{ host: '127.0.0.1', port }];
  const instance = discovery.registry.register({ service: brokerService, instanceId: 'paused', addresses });
  await instance.registered;
  log.lines.length = 0;
  const broker = start('broker', 'b4', { nodeId: 'new' });
  while (!log.lines.some(({ message }) => message.includes('it may be paused'))) await new Promise(setImmediate);
  t.same(await listed(brokerService), [port]);
  await instance.close();
  t.match((await broker).states(), { broker: 'ready' });
});

t.test('a broker without --brokers is refused beside replicas, but not beside ones that wait to join', async (t) => {
  for (const each of [...running].reverse()) await stop(each);
  await start('nameserver', 'n4', { listen: names });
  const brokers: Address[] = [];
  while (brokers.length < 3) brokers.push({ host: '127.0.0.1', port: await freePort() });
  const replica = (i: number) => start('broker', `r${i}`, { nodeId: `r${i}`, listen: brokers[i]!, brokers });
  const logged = async (text: RegExp) => {
    for (;;) {
      const line = log.lines.find(({ message }) => text.test(message));
      if (line !== undefined) return line;
      await new Promise(setImmediate);
    }
  };

  const single = await start('broker', 'r0', { nodeId: 'r0', listen: brokers[0]! });
  log.lines.length = 0;
  const joining = [replica(1), replica(2)];
  await logged(/refused the connection/);
  t.same(await listed(brokerService), [single.address.port], 'brokers that wait to join are not registered');
  await stop(single);
  const [first] = await Promise.all([replica(0), ...joining]);
  await stop(first!);
  const refusal = { code: ErrorCode.CONFLICT, message: /without --brokers.* r1 at .*disable this server/ };
  await t.rejects(start('broker', 'empty', { nodeId: 'r0', listen: brokers[0]! }), refusal);
});

t.test('a scheduler is refused beside one whose jobs are in another Kafka', async (t) => {
  const { address } = await start('nameserver', 'n5', { nodeId: 'other', nameServers: [] });
  const self = { nodeId: 'new', incarnation: 1, roles: ['scheduler'], clusterId: '' };
  const rivals = new Rivals(runtime, { clientId: 'new', kind: 'scheduler' }, self);
  const listedAs = (instanceId: string) => [
    instanceFrom({ instanceId, addresses: [address], metadata: { kafka: 'a' } }),
  ];
  await t.rejects(rivals.refuseOtherKafka(listedAs('other'), 'b'), { code: ErrorCode.CONFLICT, message: /same --log/ });
  await t.resolves(rivals.refuseOtherKafka(listedAs('other'), 'a'));
  await t.resolves(rivals.refuseOtherKafka(listedAs('gone'), 'b'), 'a stale entry does not count');
});
