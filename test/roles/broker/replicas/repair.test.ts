import { moveLeader } from '../../../../src/net/wire/methods.js';
import { BatchBuilder } from '../../../../src/storage/batch/builder.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { snapshotName } from '../../../../src/storage/log/snapshot-file.js';
import { fillDisk } from '../../../sim/fault-plan.js';
import type { SimBroker } from '../../../sim/replicas/brokers.js';
import { batchesIn } from '../../../sim/replicas/disks.js';
import t from '../../../support/tap.js';
import { ClusterRig } from './cluster-rig.js';

/** Damages the header of a log's first batch. */
function damageHeader(rig: ClusterRig, broker: SimBroker): void {
  const { disk } = broker.process;
  const [first] = batchesIn(disk, rig.logFolderOn(broker));
  disk.file(first!.path).flipBit(first!.position + 33, 0);
}

function damageSnapshot(rig: ClusterRig, broker: SimBroker): void {
  const name = snapshotName(rig.replicaOn(broker)!.log.keeper.state.snapshotEnd!);
  broker.process.disk.file(`${rig.logFolderOn(broker)}/${name}`).flipBit(40, 0);
}

/** Resolves when the broker has a new log, and the cluster is healthy. */
async function repaired(rig: ClusterRig, broker: SimBroker, damagedId: number): Promise<void> {
  await rig.until(() => (rig.replicaOn(broker)?.log.replicaId ?? damagedId) !== damagedId);
  await rig.until(() => broker.set!.problem === '' && rig.replicaOn(broker)!.problem === undefined);
}

const replicaIdOn = (rig: ClusterRig, broker: SimBroker): number => rig.replicaOn(broker)!.log.replicaId;

await t.test('a follower with a slow disk trims its log, although nothing more is appended', async (t) => {
  const rig = await ClusterRig.start();
  const [slow] = rig.followers;
  slow.process.disk.syncExtraMs = 150;
  const offset = await rig.trim();
  await rig.pass(5_000);
  t.equal(rig.replicaOn(slow)!.log.logStart, offset);
  t.equal(rig.leader.set!.awakeCount, 1);
});

await t.test('a follower waits for room to restart its log', async (t) => {
  const rig = await ClusterRig.start();
  const [broker] = rig.followers;
  rig.separate(rig.leader, broker);
  await rig.send('missed');
  const offset = await rig.trim();
  const { log } = rig.replicaOn(broker)!;
  const { keeper } = log;
  const load = keeper.loadSnapshot.bind(keeper);
  // The disk fills up after the leader's snapshot is stored, just before the log is replaced.
  keeper.loadSnapshot = (end) => {
    fillDisk(rig.world, broker.process.disk, 0, 1_000);
    return load(end);
  };
  rig.world.network.heal();
  rig.world.network.cut(rig.leader.process.name, broker.process.name);
  await repaired(rig, broker, log.replicaId);
  t.equal(rig.replicaOn(broker)!.log.logStart, offset);
});

await t.test('a broker with a damaged snapshot is repaired before it serves the partition', async (t) => {
  const rig = await ClusterRig.start();
  await rig.trim();
  await rig.pass(1_000);
  const [next] = rig.followers;
  const damagedId = replicaIdOn(rig, next);
  damageSnapshot(rig, next);
  await rig.call(({ topics }) => topics.ask(moveLeader, { to: next.id }).catch(() => {}));
  await repaired(rig, next, damagedId);
  await rig.send('second');
  t.notMatch(rig.world.log.lines.join('\n'), /snapshot of a partition is invalid/);
});

await t.test('a leader does not spread its damaged snapshot', async (t) => {
  const rig = await ClusterRig.start();
  await rig.trim();
  await rig.pass(1_000);
  const { leader } = rig;
  const [emptied] = rig.followers;
  const damagedId = replicaIdOn(rig, leader);
  damageSnapshot(rig, leader);
  const [intact] = rig.followers.slice(1);
  const { log } = rig.replicaOn(intact!)!;
  emptied.replaceFolder();
  await rig.heal();
  await repaired(rig, leader, damagedId);
  const sizeOn = (broker: SimBroker): number =>
    broker.process.disk.file(`${rig.logFolderOn(broker)}/${snapshotName(log.keeper.state.snapshotEnd!)}`).size;
  t.equal(sizeOn(emptied), sizeOn(intact!));
});

await t.test('a replica is repaired if a damaged header prevents a truncation', async (t) => {
  const rig = await ClusterRig.start();
  const { leader, followers } = rig;
  const replica = rig.replicaOn(leader)!;
  const { replicaId } = replica.log;
  for (const follower of followers) rig.separate(leader, follower);
  leader.process.runtime.clock.timer(0, async () => {
    const builder = new BatchBuilder();
    builder.append({ value: Buffer.from('never committed') });
    (await replica.lead()).append(builder.finish({ baseTimestamp: 0, batchClass: BatchClass.CLIENT }));
  });
  await rig.pass(2_000);
  await rig.send(
    'second',
    followers.map(({ address }) => address),
  );
  damageHeader(rig, leader);
  rig.world.network.heal();
  await repaired(rig, leader, replicaId);
  t.strictSame(await rig.read(), ['first', 'second']);
});

await t.test('the leading broker is repaired although no other one can take over', async (t) => {
  const rig = await ClusterRig.start();
  await rig.pass(1_500);
  const { leader } = rig;
  const damagedId = replicaIdOn(rig, leader);
  damageHeader(rig, leader);
  for (const { set } of rig.followers) set!.isLeaving = true;
  leader.process.kill();
  leader.start();
  await repaired(rig, leader, damagedId);
  t.strictSame(await rig.read(), ['first']);
  t.equal(rig.leader, leader);
});

await t.test('a leader whose clock is far from the others hands over', async (t) => {
  const rig = await ClusterRig.start();
  const { leader } = rig;
  leader.process.stepWall(3_600_000);
  await rig.pass(3_000);
  t.match(leader.set!.problemReason, { code: 'clockAhead', seconds: 30 });
  t.not(rig.leader, leader);
  t.same([rig.leader.set!.problem, leader.set!.isComplete], ['', true]);
});
