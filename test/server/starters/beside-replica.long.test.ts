/** Three simulated replicas, each with a scheduler. */
import { MetricSet } from '../../../src/base/counters.js';
import { TaskdClient } from '../../../src/client/client.js';
import { schedulersGroup } from '../../../src/model/group-partition.js';
import { jobsTopicName } from '../../../src/model/system-topics.js';
import { Connections } from '../../../src/net/rpc/connections.js';
import { clusterHealth, listApps, moveLeader } from '../../../src/net/wire/methods.js';
import { FetchService } from '../../../src/roles/broker/fetch/fetch-service.js';
import { ProduceService } from '../../../src/roles/broker/produce/produce-service.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { roleNames } from '../../../src/server/role-names.js';
import { type RunningRoles, startRoles } from '../../../src/server/roles.js';
import { Worker } from '../../../src/worker/worker.js';
import { addressesOf } from '../../sim/replicas/brokers.js';
import t from '../../support/tap.js';

const shards = 3;
const brokers = addressesOf(3);

class Stage {
  readonly world: SimWorld;
  readonly runtime: Runtime;
  readonly client: TaskdClient;
  readonly connections: Connections;
  readonly #servers: readonly RunningRoles[];

  constructor(world: SimWorld, runtime: Runtime, servers: readonly RunningRoles[]) {
    this.world = world;
    this.runtime = runtime;
    this.client = new TaskdClient({ servers: brokers, runtime });
    this.connections = new Connections(runtime, { clientId: 'user', kind: 'client' });
    this.#servers = servers;
  }

  /** The number of shards that each server owns. */
  get owned(): number[] {
    return this.#servers.map((server) => server.shardSet()!.drivers.filter(({ state }) => state === 'active').length);
  }

  /** The index of the leader, among the servers that are alive. */
  async leader(): Promise<number> {
    for (const [i, address] of brokers.entries()) {
      if (!this.world.process(`server-${i}`).isAlive) continue;
      if ((await this.connections.to(address).call(clusterHealth, {})).message.isServing) return i;
    }
    throw new Error('there is no leader');
  }

  pass(ms: number): Promise<void> {
    return elapse(this.runtime.clock, ms);
  }

  async execute(runs: number): Promise<void> {
    for (let i = 0; i < runs; i++) {
      await this.client.runs.result((await this.client.runs.submit('a', { processor: 'noop' })).id);
    }
  }
}

async function onStage(play: (stage: Stage) => Promise<void>): Promise<void> {
  const network = { typicalMs: 0.05, slowMs: 1, slowChance: 0 };
  const world = new SimWorld(1, { network, disk: { typicalMs: 0.02, syncTypicalMs: 0.2, slowMs: 1, slowChance: 0 } });
  const servers: RunningRoles[] = [];
  brokers.forEach((listen, i) => {
    const options = { dataFolder: '/data', nameServers: brokers, brokers, nodeId: undefined, shards, listen };
    world.process(`server-${i}`).start(async (runtime) => {
      servers[i] = await startRoles(runtime, { ...options, roles: roleNames }, new MetricSet());
    });
  });
  await world.run({ untilMs: 15_000 });
  let playing: Promise<void> | undefined;
  let isOver = false;
  world.process('user').start(async (runtime) => {
    await new Worker({ servers: brokers, app: 'a', processors: { noop: () => {} }, runtime }).start();
    playing = play(new Stage(world, runtime, servers));
    await playing.catch(() => {});
    isOver = true;
  });
  if (!(await world.run({ untilMs: 300_000, until: () => isOver }))) throw new Error('the test did not end');
  await playing;
}

const allAt = (leader: number): number[] => brokers.map((_, i) => (i === leader ? shards : 0));

t.test('the owner reaches its logs without the network, and the others read them in few fetches', (t) =>
  onStage(async (stage) => {
    t.same(stage.owned, allAt(await stage.leader()));
    await stage.execute(1);
    const remote = { fetches: 0, appends: 0 };
    const { handle: fetch } = FetchService.prototype;
    const { handle: produce } = ProduceService.prototype;
    FetchService.prototype.handle = function (request, call) {
      if (call.peer.id !== 0) remote.fetches++;
      fetch.call(this, request, call);
    };
    ProduceService.prototype.handle = function (request, call) {
      if (call.peer.id !== 0 && call.peer.kind !== 'client') remote.appends++;
      produce.call(this, request, call);
    };
    t.teardown(() => {
      FetchService.prototype.handle = fetch;
      ProduceService.prototype.handle = produce;
    });
    await stage.execute(200);
    t.equal(remote.appends, 0);
    t.ok(remote.fetches < 200, `${remote.fetches} fetches on connections for 200 runs`);
  }),
);

t.test('a scheduler that follows lazily lists each change that was acknowledged', (t) =>
  onStage(async (stage) => {
    const follower = stage.connections.to(brokers[((await stage.leader()) + 1) % 3]!);
    const isPaused = async (): Promise<boolean> => (await follower.call(listApps, {})).message.apps[0]!.paused != null;
    for (let i = 0; i < 5; i++) {
      await stage.execute(3);
      await stage.client.apps.pause('a');
      t.equal(await isPaused(), true);
      await stage.client.apps.resume('a');
    }
  }),
);

t.test('the shards follow the leadership once it has settled, and at once if their owner is dead', (t) =>
  onStage(async (stage) => {
    const first = await stage.leader();
    const second = (first + 1) % 3;
    await stage.connections.to(brokers[first]!).call(moveLeader, { to: second + 1 });
    await stage.pass(1_500);
    t.same(stage.owned, allAt(first));
    await stage.execute(1);
    await stage.pass(3_000);
    t.same(stage.owned, allAt(second));

    stage.world.process(`server-${second}`).kill();
    await stage.execute(1);
    await stage.pass(500);
    t.equal(stage.owned[await stage.leader()], shards);
  }),
);

t.test('a shard that an operator has moved stays there', (t) =>
  onStage(async (stage) => {
    const leader = await stage.leader();
    const other = (leader + 1) % 3;
    const { members } = await stage.client.groups.describe(schedulersGroup);
    const { memberId } = members.find((member) => member.memberId.startsWith(`server-${other}-`))!;
    await stage.client.groups.move(schedulersGroup, jobsTopicName, 0, memberId);
    // Another plan is due when a member leaves.
    stage.world.process(`server-${(leader + 2) % 3}`).kill();
    await stage.pass(3_000);
    t.same([stage.owned[leader], stage.owned[other]], [shards - 1, 1]);
  }),
);

t.test('the shards are balanced when the leader has no room', (t) =>
  onStage(async (stage) => {
    const leader = stage.world.process(`server-${await stage.leader()}`);
    for (let i = 0; i < 80; i++) {
      leader.busyMs += 450;
      await stage.pass(500);
    }
    t.same(stage.owned, [1, 1, 1]);
    await stage.execute(1);
  }),
);
