/** A broker that can't create or load a partition. */

import { clusterHealth, deleteTopic, moveLeader } from '../../../../src/net/wire/methods.js';
import { failOperation } from '../../../sim/fault-plan.js';
import type { SimBroker } from '../../../sim/replicas/brokers.js';
import t from '../../../support/tap.js';
import { ClusterRig } from './cluster-rig.js';

const health = (rig: ClusterRig) =>
  rig.call(async ({ callers }) => (await callers.to(rig.leader.address).call(clusterHealth, {})).message);
const create = (rig: ClusterRig) => rig.call(({ topics }) => topics.create('new', 1, true).catch(() => {}));
const forbid = ({ process }: SimBroker) => failOperation(process.disk, 'makeFolder', 'EACCES');
const replicaCounts = (rig: ClusterRig) => new Set(rig.brokers.map(({ set }) => [...set!.all()].length));

for (const role of ['follower', 'leader']) {
  await t.test(
    `a ${role} that lacks a partition reports it, doesn't lead, and creates it after the repair`,
    async (t) => {
      const rig = await ClusterRig.start();
      const broker = role === 'leader' ? rig.leader : rig.followers[0];
      const repair = forbid(broker);
      await create(rig);
      await rig.pass(15_000);
      t.not(rig.leader, broker);
      const { brokers, underReplicated, unavailable } = await health(rig);
      t.match(brokers[broker.id - 1], { problem: /EACCES/, problemReason: { code: 'replicaMissing' } });
      t.same({ underReplicated, unavailable }, { underReplicated: 1, unavailable: 0 });
      t.notOk(broker.isReady);
      const logged = rig.world.log.lines.filter((line) => line.includes('a replica could not be created'));
      t.equal(logged.length, 1);
      repair();
      await rig.heal();
      t.equal(replicaCounts(rig).size, 1);
      t.equal((await health(rig)).underReplicated, 0);
    },
  );
}

await t.test('if no broker can create a partition, it is unavailable until the repair', async (t) => {
  const rig = await ClusterRig.start();
  const { partitions } = await health(rig);
  const repairs = rig.brokers.map(forbid);
  await create(rig);
  await rig.pass(25_000);
  t.ok((await health(rig)).brokers.some(({ problem }) => /EACCES/.test(problem ?? '')));
  t.equal((await health(rig)).unavailable, 1);
  for (const repair of repairs) repair();
  await rig.heal();
  await rig.pass(1_000);
  t.same([...replicaCounts(rig)], [partitions + 1]);
  t.equal((await health(rig)).unavailable, 0);
});

await t.test('the problem ends when the topic is deleted, also if the follower is cut off then', async (t) => {
  const rig = await ClusterRig.start();
  const [broker] = rig.followers;
  forbid(broker);
  await create(rig);
  await rig.until(() => broker.set!.problem !== '');
  broker.process.pause(3_000);
  await rig.pass(1_500);
  await rig.call(({ topics }) => topics.ask(deleteTopic, { name: 'new' }));
  rig.world.network.cut(rig.leader.process.name, broker.process.name);
  await rig.heal();
  t.equal(broker.set!.problem, '');
});

for (const operation of ['list', 'file'] as const) {
  await t.test(`replicas recover from a lack of file descriptors in "${operation}" of a new log`, async (t) => {
    const rig = await ClusterRig.start();
    const { partitions } = await health(rig);
    const repairs = rig.followers.map(({ process }) => failOperation(process.disk, operation, 'EMFILE', '/data/'));
    await create(rig);
    for (const repair of repairs) repair();
    await rig.heal();
    await rig.pass(1_000);
    t.match(await health(rig), { partitions: partitions + 1, underReplicated: 0, unavailable: 0 });
    t.equal(replicaCounts(rig).size, 1);
  });
}

/** Makes reads of the topic's log fail on these brokers, and moves the leadership to the first of them. */
async function leadWithUnreadableLog(rig: ClusterRig, brokers: readonly SimBroker[]): Promise<void> {
  for (const { process } of brokers) failOperation(process.disk, 'file', 'EACCES', `/${rig.topicId}/`);
  await rig.call(({ topics }) => topics.ask(moveLeader, { to: brokers[0]!.id }).catch(() => {}));
  await rig.pass(30_000);
}

await t.test(
  "a new leader that can't load a partition hands over, and is reported and avoided for a while",
  async (t) => {
    const rig = await ClusterRig.start();
    const [broker] = rig.followers;
    await leadWithUnreadableLog(rig, [broker]);
    t.not(rig.leader, broker);
    t.match((await health(rig)).brokers[broker.id - 1]!.problemReason, { code: 'loadFailed' });
    const intact = rig.followers.find((each) => each !== broker);
    rig.leader.process.kill();
    await rig.pass(5_000);
    t.equal(rig.leader, intact);
    await rig.send('second');
    t.same(await rig.read(), ['first', 'second']);
    await rig.pass(600_000);
    t.equal(broker.set!.problem, '');
  },
);

await t.test('if no broker can load a partition, it is unavailable, and the handovers end', async (t) => {
  const rig = await ClusterRig.start();
  await leadWithUnreadableLog(rig, [...rig.followers, rig.leader]);
  const { term } = rig.leader.set!.control.raft!;
  await rig.pass(60_000);
  t.equal(rig.leader.set!.control.raft!.term, term);
  t.equal((await health(rig)).unavailable, 1);
});
