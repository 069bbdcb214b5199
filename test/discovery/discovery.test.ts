import { silentLogger } from '../../src/base/logger.js';
import { Discovery, type Instance, type NewInstance, type Service } from '../../src/discovery/discovery.js';
import type { Connections } from '../../src/net/rpc/connections.js';
import { NameServer } from '../../src/roles/nameserver/name-server.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { loneNameServer } from '../support/lone-name-server.js';
import { LoopbackNet, LoopbackServer } from '../support/loopback.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';
import { TracedFiles } from '../support/traced-files.js';

const servers = [{ host: '127.0.0.1', port: 1 }];

class World {
  readonly clock: ManualClock = new ManualClock();
  readonly net: LoopbackNet = new LoopbackNet(this.clock);
  readonly runtime = {
    clock: this.clock,
    random: new SeededRandom(1),
    files: new TracedFiles(new Map()),
    logger: silentLogger,
  } as unknown as Runtime;

  async serve(): Promise<void> {
    const services = new LoopbackServer();
    const identity = { nodeId: 'ns', incarnation: this.clock.wallMs(), roles: ['nameserver'], clusterId: 'c' };
    await NameServer.start(this.runtime, services, identity, loneNameServer);
    this.net.serve(1, services);
  }

  discovery(clientId: string, zone = ''): Discovery {
    const connections = this.net.connections(clientId) as unknown as Connections;
    return new Discovery({ servers, clientId, zone, runtime: this.runtime }, connections);
  }
}

const shop = (instanceId: string, more: Partial<NewInstance> = {}): NewInstance => ({
  service: 'shop',
  instanceId,
  addresses: [{ host: 'h', port: 1 }],
  ...more,
});

function picked(service: Service, count: number, key?: string): Record<string, number> {
  const by: Record<string, number> = {};
  for (let i = 0; i < count; i++) {
    const { instanceId } = service.pick(key)!;
    by[instanceId] = (by[instanceId] ?? 0) + 1;
  }
  return by;
}

t.test('one program registers a service, and another one calls it', async (t) => {
  const world = new World();
  await world.serve();
  const provider = world.discovery('provider');
  for (const [id, weight] of [
    ['a', 100],
    ['b', 300],
  ] as const) {
    provider.registry.register(shop(id, { weight }));
  }
  const caller = world.discovery('caller');
  const service = caller.service('shop', { picker: 'round-robin' });
  t.equal(service.pick(), undefined, 'no instance is known yet');
  await world.clock.advance(200);
  await service.known;
  t.same(picked(service, 8), { a: 2, b: 6 });
  for (let i = 0; i < 5; i++) service.done(service.instances[1]!, { latencyMs: 1, isOk: false });
  t.same(picked(service, 4), { a: 4 }, 'instance b always fails, so it is not picked');
  t.same(
    caller
      .service('shop', { picker: 'broadcast' })
      .pickAll()
      .map(({ instanceId }: Instance) => instanceId),
    [],
  );
  world.net.serve(1, undefined);
  await world.clock.advance(60_000);
  t.same(Object.keys(picked(service, 40)).sort(), ['a', 'b'], 'without a name server, the known instances are picked');
  service.close();
  t.throws(() => caller.service('shop', { picker: 'best' }), { message: /no picker "best"/, codeName: 'INVALID' });
  t.throws(() => new Discovery({ servers: [] }), { message: /servers is empty/, codeName: 'INVALID' });
  t.throws(() => new Discovery({ servers: ['nowhere'] }), { message: /not a valid address/, codeName: 'INVALID' });
});

t.test('zone-first gets the zones of its callers from the registry', async (t) => {
  const world = new World();
  await world.serve();
  const provider = world.discovery('provider');
  for (let i = 0; i < 4; i++) provider.registry.register(shop(`s${i}`, { zone: i === 0 ? 'east' : 'west' }));
  for (let i = 0; i < 2; i++) {
    provider.registry.register(shop(`caller${i}`, { service: 'desk', zone: i === 0 ? 'east' : 'west' }));
  }
  const service = world.discovery('caller', 'east').service('shop', { picker: 'zone-first', callers: 'desk' });
  await world.clock.advance(200);
  await service.known;
  // The caller's zone has half of the callers and a quarter of the weight, so half of its calls stay there.
  const { s0 = 0 } = picked(service, 2_000);
  t.ok(Math.abs(s0 - 1_000) < 100, `${s0} of 2000`);
  for (let i = 2; i < 4; i++) provider.registry.register(shop(`caller${i}`, { service: 'desk', zone: 'west' }));
  await world.clock.advance(500);
  t.same(picked(service, 100), { s0: 100 }, 'with a quarter of the callers, all calls stay there');
});
