import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { LoopSignals } from '../../../src/link/watchdog/loop-signals.js';
import { LoopWatch, type WatchedLoop } from '../../../src/link/watchdog/loop-watch.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { groupBeat, listInstances, sessionPing, stalledWorker } from '../../../src/net/wire/methods.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { identity, tester } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

const at = (port: number) => ({ host: '127.0.0.1', port });
const worker = { shard: 0, key: 1, appId: 1, workerId: 'w', incarnation: 1, processors: [], tags: [] };

/** A blocked event loop whose session is on server 1. It knows the servers 1 to 3, but not 4. */
function blocked(session: WatchedLoop['session']) {
  const world = new SimWorld(1);
  const cluster = { owner: 1, silent: [] as number[], stalls: [] as number[], listed: 1 };
  const heard = new Set<number>();
  for (const port of [1, 2, 3, 4]) {
    world.process(`server ${port}`).start(async (runtime) => {
      const server = new RpcServer(runtime, identity);
      server.onSend(groupBeat, () => void heard.add(port));
      server.onSend(stalledWorker, () => void cluster.stalls.push(port));
      server.onCall(sessionPing, (_request, call) => {
        if (cluster.silent.includes(port)) return;
        heard.add(port);
        if (port === cluster.owner) call.reply({});
        else call.fail(new TaskdError(ErrorCode.NOT_OWNER, 'not the owner', { hint: `127.0.0.1:${cluster.owner}` }));
      });
      server.onCall(listInstances, (_request, call) =>
        call.reply({ instances: [{ addresses: [at(cluster.listed)] }] }),
      );
      await server.listen(at(port));
    });
  }
  world.process('watchdog').start((runtime) => {
    const signals = new LoopSignals();
    signals.heartbeat(runtime.clock.monotonicMs());
    const servers = { server: at(1), others: [at(2), at(3)], nameServers: [at(2)] };
    new LoopWatch(runtime).add({ id: 1, memory: signals.memory, stallMs: 1_000, self: tester, session, ...servers });
  });
  const heardWithin = async (ms: number) => {
    heard.clear();
    await world.run({ untilMs: world.nowMs + ms });
    return [...heard].sort();
  };
  return { cluster, heardWithin };
}

for (const owner of [3, 4]) {
  t.test(`a new owner hears of a blocked worker before it splits broadcasts (server ${owner})`, async (t) => {
    const { cluster, heardWithin } = blocked(worker);
    t.same(await heardWithin(900), []);
    t.same(await heardWithin(5_000), [1]);
    Object.assign(cluster, { owner, silent: [1, 2] });
    t.ok((await heardWithin(2_500)).includes(owner));
    t.same(await heardWithin(10_000), [owner]);
    t.same(cluster.stalls, [1]);
  });
}

t.test('all replicas, and a broker at a new address, hear of a blocked consumer', async (t) => {
  const { cluster, heardWithin } = blocked({ group: 'g', memberId: 'm' });
  t.same(await heardWithin(1_500), [1, 2, 3]);
  cluster.listed = 4;
  t.same(await heardWithin(1_500), [1, 2, 3, 4]);
});

t.test('heartbeats go through the forwarded port, and not to another server at the advertised address', async (t) => {
  const world = new SimWorld(1);
  const heard = new Set<number>();
  for (const port of [1, 2]) {
    world.process(`server ${port}`).start(async (runtime) => {
      const server = new RpcServer(runtime, { ...identity, incarnation: port, advertised: '127.0.0.1:1' });
      server.onSend(groupBeat, () => void heard.add(port));
      await server.listen(at(port));
    });
  }
  world.process('watchdog').start((runtime) => {
    const signals = new LoopSignals();
    signals.heartbeat(runtime.clock.monotonicMs());
    const servers = { server: at(1), others: [], nameServers: [at(2)] };
    new LoopWatch(runtime).add({
      id: 1,
      memory: signals.memory,
      stallMs: 1_000,
      self: tester,
      session: {},
      ...servers,
    });
  });
  await world.run({ untilMs: 5_000 });
  t.same([...heard], [2]);
});
