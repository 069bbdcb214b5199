import { ExitCode } from '../../../src/programs/exit-codes.js';
import { FolderCluster } from '../../sim/folder-cluster.js';
import { cases } from '../../support/cases.js';
import t from '../../support/tap.js';

/** The server `nb` is name server and broker, on one of several folders. The scheduler `s` survives its restores. */
class Cluster extends FolderCluster {
  constructor(seed = 1) {
    super(seed, ['nb']);
  }

  async begin(starts: number): Promise<void> {
    this.start('s', ['scheduler']);
    for (let i = 0; i < starts; i++) await this.lasts('/a');
  }

  /** Like a backup, the copy has neither a generation nor the name server's files. */
  restore(source: string, target: string, host = 'nb'): void {
    this.copy('nb', source, host, target);
    this.host(host).disk.remove(`${target}/generation`);
    this.host(host).disk.removeFolder(`${target}/nameserver`);
  }

  /** Starts `nb` on the folder. True if it still serves once the scheduler has had time to connect. */
  async lasts(dataFolder: string): Promise<boolean> {
    this.start('nb', ['nameserver', 'broker'], { dataFolder, discoveryCacheFile: `${dataFolder}/discovery-cache` });
    return this.stillServes();
  }

  async stillServes(): Promise<boolean> {
    await this.run(12_000);
    return this.serves('nb', 1_000);
  }
}

t.test('a folder that is restored elsewhere with its name server replaces the original', async (t) => {
  for (let seed = 1; seed <= cases(4); seed++) {
    const cluster = new Cluster(seed);
    await cluster.begin(seed === 1 ? 2 : 1);
    cluster.host('nb').kill();
    cluster.restore('/a', '/b');
    t.same([await cluster.lasts('/b'), await cluster.lasts('/b')], [true, true], `seed ${seed}`);
    t.notOk(await cluster.lasts('/a'), 'the original is outdated');
  }
});

t.test('a scheduler that returns late does not stop a folder that was restored or put back', async (t) => {
  for (const kind of ['elsewhere', 'in place', 'put back']) {
    const cluster = new Cluster();
    await cluster.begin(1);
    cluster.host('nb').kill();
    cluster.copy('nb', '/a', 'nb', '/older');
    for (let i = 0; i < 3; i++) await cluster.lasts('/a');
    for (const name of ['nb', 's']) cluster.host(name).kill();
    const folder = kind === 'elsewhere' ? '/b' : '/a';
    if (kind === 'put back') cluster.copy('nb', '/older', 'nb', folder);
    else cluster.restore('/older', folder);
    for (let i = 0; i < 2; i++) await cluster.lasts(folder);
    await cluster.run(70_000);
    cluster.host('s').restart();
    t.ok(await cluster.stillServes(), kind);
  }
});

t.test('a restored folder that a later restore has replaced keeps its name server up for the adoption', async (t) => {
  const cluster = new Cluster();
  await cluster.begin(1);
  cluster.host('nb').kill();
  for (const folder of ['/b', '/c']) cluster.restore('/a', folder);
  for (const folder of ['/b', '/c']) t.ok(await cluster.lasts(folder));
  t.notOk(await cluster.lasts('/b'));
  t.notOk(await cluster.lasts('/b'));
  t.ok(cluster.host('nb').isAlive);
  await cluster.adopt();
  t.ok(await cluster.stillServes(), 'it goes on without a restart');
});

t.test('a restored folder yields to an original that answers, and stays outdated', async (t) => {
  const cluster = new Cluster();
  await cluster.begin(1);
  cluster.restore('/a', '/data', 'copy');
  const nameServers = ['nb', 'copy'].map((name) => cluster.addressOf(name));
  cluster.separate(['copy'], ['nb', 's']);
  cluster.start('copy', ['nameserver', 'broker'], { nameServers });
  t.ok(await cluster.serves('copy', 60_000));
  cluster.world.network.heal();
  t.ok(await cluster.stillServes());
  t.equal(cluster.host('copy').exitCode, ExitCode.DATA);
  cluster.host('nb').kill();
  cluster.host('copy').restart();
  t.notOk(await cluster.serves('copy'));
});
