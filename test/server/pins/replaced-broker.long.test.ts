import { serverHealth } from '../../../src/net/wire/methods.js';
import { ExitCode } from '../../../src/programs/exit-codes.js';
import type { Role } from '../../../src/server/role-names.js';
import { FolderCluster } from '../../sim/folder-cluster.js';
import { cases } from '../../support/cases.js';
import t from '../../support/tap.js';

/** Name servers, and the servers `old` and `new` with the same role. */
class Cluster extends FolderCluster {
  readonly #role: Role;
  readonly #names: readonly string[];

  constructor(seed: number, role: Role = 'broker', names: readonly string[] = ['n1']) {
    super(seed, names);
    this.#role = role;
    this.#names = names;
    for (const name of names) this.start(name, ['nameserver']);
  }

  serve(name: string, nodeId = name): void {
    this.start(name, [this.#role], { nodeId });
  }

  /** Starts `old`, and gives `new` a copy of its folder unless `isEmpty`. The clock of `new` is a day behind. */
  async prepare(isEmpty = false): Promise<void> {
    this.serve('old');
    await this.run(15_000);
    this.host('new').stepWall(-86_400_000);
    if (!isEmpty) this.copy('old', '/data', 'new', '/data');
  }

  /** Cuts `old` off, and starts `new`. */
  async replace(nodeId: string): Promise<void> {
    this.separate(['old'], [...this.#names, 'new']);
    await this.run(8_000);
    this.serve('new', nodeId);
    await this.run(40_000);
  }

  /** Heals the network. Returns the exit codes of `old` and `new` after a while. */
  async outcome(): Promise<unknown[]> {
    this.world.network.heal();
    await this.run(30_000);
    return ['old', 'new'].map((name) => this.host(name).exitCode ?? 'runs');
  }
}

const oldStops = [ExitCode.DATA, 'runs'];

t.test('a server that was replaced while it was cut off stops when it returns', async (t) => {
  for (const role of ['broker', 'artifacts'] as const) {
    for (const nodeId of ['new', 'old']) {
      const cluster = new Cluster(1, role);
      await cluster.prepare();
      await cluster.replace(nodeId);
      t.same(await cluster.outcome(), oldStops, `${role}, node id ${nodeId}`);
      t.match(cluster.lines.join('\n'), /new:\/data has replaced this .* disable this server/);
    }
  }
});

t.test('a replaced broker stops even if it has restarted while it was cut off', async (t) => {
  const cluster = new Cluster(1);
  await cluster.prepare();
  await cluster.replace('new');
  cluster.host('old').restart();
  await cluster.run(30_000);
  t.same(await cluster.outcome(), oldStops);
});

t.test('the replacement stays if both register again after the name server has lost its folder', async (t) => {
  for (let seed = 1; seed <= cases(4); seed++) {
    const cluster = new Cluster(seed);
    await cluster.prepare();
    await cluster.replace(seed % 2 === 0 ? 'old' : 'new');
    cluster.unmount('n1');
    cluster.host('n1').restart();
    t.same(await cluster.outcome(), oldStops, `seed ${seed}`);
  }
});

t.test('the replacement stays when a partition between name servers heals', async (t) => {
  for (let seed = 1; seed <= cases(2); seed++) {
    const cluster = new Cluster(seed, 'broker', ['n1', 'n2']);
    await cluster.prepare();
    cluster.separate(['old', 'n1'], ['new', 'n2']);
    await cluster.run(30_000);
    cluster.serve('new', seed % 2 === 0 ? 'old' : 'new');
    await cluster.run(60_000);
    for (let i = 0; i < 2; i++) {
      cluster.host('old').restart();
      await cluster.run(15_000);
    }
    t.same(await cluster.outcome(), oldStops, `seed ${seed}`);
  }
});

t.test('an empty folder replaces no server that is cut off', async (t) => {
  for (const role of ['broker', 'artifacts'] as const) {
    const cluster = new Cluster(1, role);
    await cluster.prepare(true);
    await cluster.replace('new');
    t.same(await cluster.outcome(), ['runs', ExitCode.DATA], role);
  }
});

t.test('a replaced folder serves again after its adoption, and its replacement is refused', async (t) => {
  const cluster = new Cluster(1);
  await cluster.prepare();
  await cluster.replace('new');
  await cluster.outcome();
  await t.rejects(cluster.adopt(), /is running .* stop it before/);
  cluster.host('new').kill();
  await cluster.adopt();
  cluster.serve('old');
  t.ok(await cluster.serves('old'));
  cluster.host('old').kill();
  cluster.serve('new');
  t.notOk(await cluster.serves('new'));
});

t.test('of two brokers of a new cluster that start at the same moment, exactly one stays', async (t) => {
  for (let seed = 1; seed <= cases(6); seed++) {
    const cluster = new Cluster(seed, 'broker', ['n1', 'n2']);
    await cluster.run(3_000);
    cluster.serve('old');
    cluster.serve('new', seed % 2 === 0 ? 'old' : 'new');
    t.same((await cluster.outcome()).sort(), oldStops, `seed ${seed}`);
  }
});

t.test('health shows the folder that was refused last, and only that one is adopted', async (t) => {
  const cluster = new Cluster(1);
  await cluster.prepare();
  cluster.copy('old', '/data', 'third', '/data');
  cluster.host('third').disk.remove('/data/generation');
  cluster.host('old').kill();
  const starts = async (name: string): Promise<boolean> => {
    cluster.serve(name);
    const serves = await cluster.serves(name, 60_000);
    cluster.host(name).kill();
    return serves;
  };
  for (const name of ['new', 'third']) t.ok(await starts(name));
  for (const name of ['new', 'old', 'new']) t.notOk(await starts(name));
  const { brokerRefusal } = await cluster.finish(cluster.call('n1', serverHealth, {}));
  t.match(brokerRefusal, /new:\/data is outdated/);
  await cluster.adopt();
  t.same([await starts('old'), await starts('third'), await starts('new')], [false, false, true]);
});
