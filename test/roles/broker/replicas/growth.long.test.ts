import { alterTopic, moveLeader } from '../../../../src/net/wire/methods.js';
import { addressesOf, dataFolder, lackOf, leaderOf, SimBroker } from '../../../sim/replicas/brokers.js';
import t from '../../../support/tap.js';
import { ClusterRig } from './cluster-rig.js';

const [short, long] = [addressesOf(3), addressesOf(5)];

function startAdded(rig: ClusterRig): SimBroker[] {
  const added = [4, 5].map((id) => new SimBroker(rig.world.process(`broker-${id}`), id, long));
  for (const broker of added) broker.start();
  return added;
}

async function restart(rig: ClusterRig, broker: SimBroker, list: typeof long): Promise<void> {
  broker.process.kill();
  broker.list = list;
  broker.start();
  await rig.until(() => rig.brokers.every(({ isReady }) => isReady));
}

async function grown(): Promise<ClusterRig> {
  const rig = await ClusterRig.start();
  const added = startAdded(rig);
  for (const broker of rig.brokers) await restart(rig, broker, long);
  rig.brokers.push(...added);
  await rig.heal();
  return rig;
}

await t.test('the added brokers wait for the last restart, and until then the short list works', async (t) => {
  const rig = await ClusterRig.start();
  const [first, second] = rig.brokers as [SimBroker, SimBroker];
  const added = startAdded(rig);
  await restart(rig, first, long);
  await restart(rig, second, long);
  await rig.send('second');
  await rig.pass(1_000);
  t.same(
    added.map(({ process, brokersFile }) => process.isAlive && brokersFile === undefined),
    [true, true],
  );
  await restart(rig, first, short);
  await restart(rig, second, short);
  await rig.heal();
  t.strictSame(await rig.read(), ['first', 'second']);
});

await t.test('a grown cluster works without two of its first brokers, and refuses the short list', async (t) => {
  const rig = await grown();
  const [first, second] = rig.brokers as [SimBroker, SimBroker];
  first.process.kill();
  second.process.kill();
  await rig.send('second', long);
  const { topicId } = await rig.call(({ topics }) => topics.create('new', 1, false), long);
  t.ok([...rig.leader.set!.all()].find((each) => each.topicId === topicId)!.isLeading);

  first.list = short;
  t.match(await rig.refusalOf(first), /broker 1 of 5, but --brokers makes this broker 1 of 3: name all 5 brokers/);
  first.replaceFolder();
  t.match(await rig.refusalOf(first), /the lists of brokers differ/, 'also with an empty folder');
  first.list = long;
  await rig.heal();
  t.strictSame(await rig.read(long), ['first', 'second']);
});

await t.test('an added broker that leads can add a partition to a topic from before the growth', async (t) => {
  const rig = await ClusterRig.start();
  const { topicId } = await rig.call(({ topics }) => topics.create('old', 1, false));
  const added = startAdded(rig);
  for (const broker of rig.brokers) await restart(rig, broker, long);
  rig.brokers.push(...added);
  await rig.heal();
  await rig.pass(1_000);
  await rig.call(({ callers }) => callers.to(rig.leader.address).call(moveLeader, { to: 5 }));
  await rig.until(() => leaderOf(rig.brokers)?.id === 5 && lackOf(rig.brokers) === undefined);
  const { term } = rig.leader.set!.control.raft!;
  await rig.call(({ topics }) => topics.ask(alterTopic, { name: 'old', partitions: 2 }), long);
  await rig.heal();
  t.same([rig.leader.id, rig.leader.set!.control.raft!.term], [5, term], 'the leader stays');
  const { raft, isLeading } = [...rig.leader.set!.all()].find((each) => each.topicId === topicId && each.partition)!;
  t.same([isLeading, raft!.log.start.membership.voters, raft!.log.membership.voters.length], [true, [1, 2, 3], 5]);
});

await t.test("three brokers are restored from a grown cluster's folder", async (t) => {
  const rig = await grown();
  await rig.call(({ topics }) => topics.create('new', 1, false), long);
  await rig.pass(100);
  const backup = new Map(rig.copyOf(rig.brokers[4]!));
  backup.delete(`${dataFolder}/brokers`);
  for (const { process } of rig.brokers.splice(3)) process.kill();
  for (const broker of rig.brokers) {
    broker.replaceFolder(broker.id === 1 ? backup : undefined);
    broker.list = short;
  }
  await rig.heal();
  rig.brokers[2]!.process.kill();
  await rig.call(({ topics }) => topics.ask(alterTopic, { name: 'new', partitions: 2 }));
  t.ok(
    [...rig.leader.set!.all()].every(({ isLeading }) => isLeading),
    'two of three are enough for a new partition',
  );
  t.strictSame(await rig.read(), ['first']);
});
