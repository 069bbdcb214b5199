import { deleteTopic } from '../../../../src/net/wire/methods.js';
import { addressesOf, dataFolder, leaderOf, networkOf, SimBroker } from '../../../sim/replicas/brokers.js';
import t from '../../../support/tap.js';
import { ClusterRig } from './cluster-rig.js';

/** Runs a broker without `--brokers`, and stores a record in it. */
async function runAlone(rig: ClusterRig, broker: SimBroker): Promise<void> {
  broker.list = undefined;
  broker.start();
  await rig.send('alone', [broker.address]);
  broker.process.kill();
  broker.list = addressesOf(3);
}

await t.test('a broker that does not belong to the cluster is refused, and the cluster goes on', async (t) => {
  const rig = await ClusterRig.start();
  const [broker, other] = rig.followers;
  const list = addressesOf(3);

  const twinList = list.with(broker.id - 1, { host: '127.0.0.1', port: 7_500 });
  const twin = new SimBroker(rig.world.process('twin'), broker.id, twinList);
  t.match(await rig.refusalOf(twin), /broker \d is already running at .*: stop it first/, 'an id twice');
  twin.replaceFolder(rig.copyOf(broker));
  t.match(await rig.refusalOf(twin), /broker \d is already running/, 'also with a copy of its folder');

  broker.process.kill();
  const own = rig.copyOf(broker);
  broker.list = list.with(other.id - 1, rig.leader.address).with(rig.leader.id - 1, other.address);
  t.match(await rig.refusalOf(broker), /the lists of brokers differ.*in the same order/);
  broker.list = undefined;
  t.match(await rig.refusalOf(broker), /belongs to a replicated broker.*add --brokers/);
  broker.list = list;

  broker.replaceFolder(rig.copyOf(other));
  t.match(await rig.refusalOf(broker), /correct --brokers or --data/, "another broker's folder");
  const foreign = await ClusterRig.start(2);
  broker.replaceFolder(foreign.copyOf(foreign.brokers[broker.id - 1]!));
  t.match(await rig.refusalOf(broker), /belongs to the cluster \w+, and broker \d to \w+: check --brokers/);

  broker.replaceFolder(own);
  await rig.heal();
  t.strictSame(await rig.read(), ['first']);
});

await t.test('an older copy of a folder is refused', async (t) => {
  const rig = await ClusterRig.start();
  const [broker] = rig.followers;
  broker.process.kill();
  const old = rig.copyOf(broker);
  await rig.heal();
  await rig.send('second');
  await rig.pass(1_000);
  broker.replaceFolder(old);
  t.match(await rig.refusalOf(broker), /is an older copy.*start this broker with an empty folder/);
  broker.replaceFolder();
  await rig.heal();
  t.strictSame(await rig.read(), ['first', 'second']);
});

await t.test('a broker with an empty disk does not help to elect one that lacks records', async (t) => {
  const rig = await ClusterRig.start();
  const { leader } = rig;
  const [emptied, behind] = rig.followers;
  rig.separate(leader, behind);
  await rig.send('second');
  const lost = rig.copyOf(emptied);
  emptied.replaceFolder();
  emptied.start();
  await rig.until(() => emptied.set !== undefined);
  leader.process.kill();
  await rig.pass(5_000);
  t.equal(leaderOf(rig.brokers), undefined);
  await rig.heal();
  t.strictSame(await rig.read(), ['first', 'second']);
  emptied.replaceFolder(lost);
  t.match(await rig.refusalOf(emptied), /is an older copy/, 'the lost disk is refused if it returns');
});

await t.test('two folders with data are not merged', async (t) => {
  const rig = new ClusterRig();
  const [first, second, third] = rig.brokers as [SimBroker, SimBroker, SimBroker];
  await runAlone(rig, third);
  await runAlone(rig, second);
  for (const broker of rig.brokers) broker.start();
  await rig.until(() => (second.error ?? third.error) !== undefined);
  t.match(
    (second.error ?? third.error)!.message,
    /they can't be merged: stop all brokers, keep the folder with the right data/,
  );
  t.equal(first.brokersFile, undefined);
  third.replaceFolder();
  await rig.heal();
  t.strictSame(await rig.read(), ['alone']);
});

await t.test('a failed sync during the founding is not reported as lost records', async (t) => {
  const rig = new ClusterRig();
  const broker = rig.brokers[0]!;
  await runAlone(rig, broker);
  Object.assign(broker.process.disk, { failingSyncs: 1, failingUnder: `${dataFolder}/data/${rig.topicId}/` });
  t.match(await rig.refusalOf(broker), /could not be recovered.*repair the disk/);
  await rig.heal();
  t.strictSame(await rig.read(), ['alone']);
});

await t.test('a folder founds a cluster although a crash has interrupted the deletion of a topic', async (t) => {
  const rig = new ClusterRig();
  const broker = rig.brokers[0]!;
  await runAlone(rig, broker);
  const { disk } = broker.process;
  broker.list = undefined;
  broker.start();
  const { topicId } = await rig.call(({ topics }) => topics.create('doomed', 1, false));
  const client = rig.world.process('deleter');
  client.start(async (runtime) => {
    await networkOf(runtime, [broker.address]).topics.ask(deleteTopic, { name: 'doomed' });
  });
  await rig.until(() => !disk.exists(`${dataFolder}/data/${topicId}`));
  client.kill();
  broker.process.kill();
  broker.list = addressesOf(3);
  await rig.heal();
  t.strictSame(await rig.read(), ['alone']);
});

await t.test("a cluster is restored from one follower's folder", async (t) => {
  const rig = await ClusterRig.start();
  const { leader } = rig;
  const [source] = rig.followers;
  await rig.pass(100);
  const { log } = rig.replicaOn(source)!;
  let isSaved = false;
  source.process.runtime.clock.timer(0, async () => {
    await log.keeper.saveSnapshot({ end: log.logEnd + 2, bytes: new Uint8Array(0), endPosition: undefined });
    isSaved = true;
  });
  await rig.until(() => isSaved);
  const backup = new Map(rig.copyOf(source));
  await rig.send('after the backup');
  const former = rig.copyOf(leader);

  backup.delete(`${dataFolder}/brokers`);
  for (const broker of rig.brokers) broker.replaceFolder(broker === source ? backup : undefined);
  await rig.heal();
  t.equal(rig.replicaOn(source)!.log.keeper.state.snapshotEnd, undefined, 'a snapshot ahead of the log is dropped');
  source.process.kill();
  await rig.send('second');
  t.strictSame(await rig.read(), ['first', 'second'], 'the others have the records');
  await rig.heal();
  leader.replaceFolder(former);
  t.match(
    await rig.refusalOf(leader),
    /folders that do not match: one is from before a restore.*the other from after it/,
  );
});
