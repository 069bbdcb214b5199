import { ErrorCode } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { exchangePins, serverHealth } from '../../../src/net/wire/methods.js';
import { FolderCluster } from '../../sim/folder-cluster.js';
import t from '../../support/tap.js';

/** True if a new client gets a run acknowledged. */
async function takesRuns(cluster: FolderCluster, nameServer: string): Promise<boolean> {
  const servers = [cluster.addressOf(nameServer)];
  const client = new TaskdClient({ servers, runtime: cluster.client, deliveryTimeoutMs: 15_000 });
  const [outcome] = await cluster.finish(Promise.allSettled([client.runs.submit('app', { processor: 'p' })]));
  void client.close();
  return outcome.status === 'fulfilled';
}

async function apart(): Promise<FolderCluster> {
  const cluster = new FolderCluster(1, ['n']);
  cluster.start('n', ['nameserver']);
  cluster.start('b', ['broker']);
  cluster.start('s', ['scheduler']);
  await cluster.run(5_000);
  return cluster;
}

t.test('an empty folder is refused and stays empty, until it is adopted', async (t) => {
  const cluster = await apart();
  cluster.unmount('b');
  cluster.host('b').restart();
  t.notOk(await cluster.serves('b'));
  t.same(cluster.host('b').disk.list('/data'), []);
  const { brokerRefusal } = await cluster.finish(cluster.call('n', serverHealth, {}));
  t.match(brokerRefusal, /^b:\/data is empty.*mount the disk.*"taskctl cluster adopt new"/);
  await cluster.run(2_000);
  t.match(await cluster.finish(cluster.call('s', serverHealth, {})), { brokerRefusal }, 'schedulers learn it too');

  cluster.host('n').restart({ powerLoss: true });
  await cluster.run(1_000);
  await t.rejects(cluster.adopt('typo'), { code: ErrorCode.NOT_FOUND, message: /refused were: new/ });
  await cluster.adopt();
  await t.resolves(cluster.adopt(), 'the command may be repeated');
  cluster.host('b').restart();
  t.ok(await takesRuns(cluster, 'n'));

  cluster.mount('b');
  cluster.host('b').restart();
  t.notOk(await cluster.serves('b'), 'the former folder is foreign');
  await cluster.adopt();
  cluster.unmount('b');
  cluster.host('b').restart();
  t.notOk(await cluster.serves('b'), 'an empty folder does not profit from the adoption of another');
  cluster.mount('b');
  cluster.host('b').restart();
  t.ok(await takesRuns(cluster, 'n'));
});

t.test('an empty folder waits for a name server, also with a cache of servers', async (t) => {
  const cluster = await apart();
  for (const name of ['n', 's']) cluster.host(name).kill();
  cluster.unmount('b');
  cluster.start('b', ['broker'], { discoveryCacheFile: '/disk/discovery-cache' });
  t.notOk(await cluster.serves('b'));
  t.ok(cluster.host('b').isAlive);
  cluster.host('n').restart();
  t.notOk(await cluster.serves('b'));
  t.equal(cluster.host('b').exitCode, 8);
});

t.test('a scheduler remembers the folder for a name server whose file is damaged', async (t) => {
  const cluster = await apart();
  for (const name of ['n', 's']) cluster.host(name).kill({ powerLoss: true });
  cluster.unmount('b');
  cluster.host('n').disk.file('/data/nameserver/pins').write(Buffer.from('x'), 50);
  for (const name of ['n', 's']) cluster.host(name).restart();
  await cluster.run(3_000);
  t.match(cluster.lines.join('\n'), /data folder is damaged/);
  cluster.host('b').restart();
  t.notOk(await cluster.serves('b'));
});

t.test('a server with all roles and an empty folder waits beside other name servers', async (t) => {
  const cluster = new FolderCluster(1, ['all', 'n']);
  cluster.start('all', ['nameserver', 'broker', 'scheduler']);
  cluster.start('n', ['nameserver']);
  t.ok(await cluster.serves('all'));
  cluster.unmount('all');
  cluster.host('all').restart();
  t.notOk(await takesRuns(cluster, 'all'));
  t.notOk(await cluster.serves('all', 1_000));
  await cluster.adopt();
  t.ok(await takesRuns(cluster, 'n'), 'it goes on without a restart');
});

t.test('a scheduler does not follow a broker that has lost its folder together with the name server', async (t) => {
  const cluster = new FolderCluster(1, ['nb']);
  cluster.start('nb', ['nameserver', 'broker']);
  cluster.start('s', ['scheduler']);
  t.ok(await takesRuns(cluster, 'nb'));
  cluster.unmount('nb');
  cluster.host('nb').restart();
  t.notOk(await takesRuns(cluster, 'nb'));
  t.equal(cluster.host('nb').exitCode, 8);
  cluster.host('s').kill();
  cluster.host('nb').restart();
  t.notOk(await cluster.serves('nb'), 'it has learned the pin');
  cluster.mount('nb');
  for (const name of ['nb', 's']) cluster.host(name).restart();
  t.ok(await takesRuns(cluster, 'nb'));

  cluster.host('s').kill();
  cluster.unmount('nb');
  for (const name of ['nb', 's']) cluster.host(name).restart();
  t.notOk(await takesRuns(cluster, 'nb'), 'nor does one that starts');
  t.match(cluster.lines.join('\n'), /does not follow the broker/);
  await cluster.adopt();
  t.ok(await takesRuns(cluster, 'nb'));
});

t.test('a scheduler with the folder of another cluster does not stop the broker', async (t) => {
  const cluster = await apart();
  cluster.start('other', ['nameserver', 'broker'], { nameServers: [] });
  await cluster.run(3_000);
  cluster.host('other').kill();
  cluster.copy('other', '/data/nameserver', 'stray', '/data');
  cluster.start('stray', ['scheduler']);
  await cluster.run(5_000);
  t.match(cluster.lines.join('\n'), /does not follow the broker/);
  await cluster.adopt();
  await cluster.run(5_000);
  t.ok(await cluster.serves('b'), 'nor does the adoption of its own folder');
  const pins = await cluster.finish(Promise.all(['n', 'stray'].map((name) => cluster.call(name, exchangePins, {}))));
  t.same(pins[1]!.pins, pins[0]!.pins);
});

t.test('replicas that all start empty are refused, and so are replicas that a backup has replaced', async (t) => {
  const cluster = new FolderCluster(1, ['n']);
  const replicas = ['r1', 'r2', 'r3'];
  const brokers = replicas.map((name) => cluster.addressOf(name));
  const startAll = async (): Promise<boolean> => {
    for (const name of replicas) cluster.start(name, ['broker'], { brokers });
    await cluster.run(6_000);
    return (await cluster.finish(Promise.all(replicas.map((name) => cluster.write(name))))).includes(true);
  };
  cluster.start('n', ['nameserver']);
  t.ok(await startAll());
  for (const name of replicas) cluster.unmount(name);
  t.notOk(await startAll());
  t.same(cluster.host('r1').disk.list('/data'), []);
  for (const name of replicas) cluster.mount(name);
  t.ok(await startAll());

  for (const name of replicas) cluster.host(name).kill();
  cluster.copy('r1', '/data', 'single', '/data');
  for (const name of ['brokers', 'generation']) cluster.host('single').disk.remove(`/data/${name}`);
  cluster.start('single', ['broker']);
  t.ok(await cluster.serves('single'));
  t.notOk(await startAll());
  t.match(cluster.lines.join('\n'), /single:\/data has replaced this broker/);

  for (const name of replicas) cluster.unmount(name);
  cluster.host('single').kill();
  t.notOk(await startAll());
  await cluster.adopt();
  t.ok(await startAll());
});
