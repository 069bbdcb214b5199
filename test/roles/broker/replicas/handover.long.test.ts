import { ErrorCode } from '../../../../src/base/errors.js';
import { inEnglish } from '../../../../src/base/reason-sentences.js';
import { Producer } from '../../../../src/link/producer/producer.js';
import {
  checkMarks,
  clusterHealth,
  describeTopics,
  drainBroker,
  moveLeader,
} from '../../../../src/net/wire/methods.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { fillDisk } from '../../../sim/fault-plan.js';
import type { SimBroker } from '../../../sim/replicas/brokers.js';
import t from '../../../support/tap.js';
import { ClusterRig } from './cluster-rig.js';

const move = (rig: ClusterRig, { id: to }: SimBroker): Promise<unknown> =>
  rig.call(({ callers }) =>
    callers
      .to(rig.leader.address)
      .call(moveLeader, { to })
      .catch((error: unknown) => error),
  );

const startId = (rig: ClusterRig): Promise<number> =>
  rig.call(async ({ topics }) => (await topics.ask(checkMarks, {})).startId);

/** Appends 200 batches of 1,000 bytes. */
function fill(rig: ClusterRig): Promise<void> {
  return rig.call(async ({ runtime, callers, topics }) => {
    const producer = new Producer(runtime, callers, topics, {});
    for (let i = 0; i < 200; i++)
      await producer.send(rig.topicId, 0, { value: Buffer.alloc(1_000) }, BatchClass.CLIENT);
  });
}

await t.test('a client is connected to the successor before that one leads', async (t) => {
  const rig = await ClusterRig.start();
  const { leader, followers } = rig;
  const seen = await rig.call(async ({ runtime, callers }) => {
    void callers.to(leader.address).call(moveLeader, { to: followers[1].id });
    await new Promise<void>((resolve) => runtime.clock.timer(150, resolve));
    return [leader.set!.isLeading, ...followers.map(({ address }) => callers.serverAt(address) !== undefined)];
  });
  t.same(seen, [true, false, true]);
});

await t.test('the start id outlasts a handover, but not an election', async (t) => {
  const rig = await ClusterRig.start();
  const first = await startId(rig);
  const [successor] = rig.followers;
  await move(rig, successor);
  t.same([await startId(rig), rig.leader.id], [first, successor.id]);
  successor.process.kill();
  t.not(await startId(rig), first);
});

await t.test('a leader that is starting answers a probe once it serves', async (t) => {
  const rig = await ClusterRig.start();
  const { leader, followers } = rig;
  for (const { process } of followers) process.disk.syncExtraMs = 10;
  leader.process.kill();
  await rig.until(() => followers.some(({ set }) => set!.isLeading));
  const elected = followers.find(({ set }) => set!.isLeading)!;
  const seen = await rig.call(async ({ callers }) => {
    const wasReady = elected.isReady;
    await callers.to(elected.address).call(describeTopics, {});
    return [wasReady, elected.isReady];
  });
  t.same(seen, [false, true]);
});

await t.test('the successor holds a probe that arrives before its election', async (t) => {
  const rig = await ClusterRig.start();
  const { leader, followers } = rig;
  for (const { process } of rig.brokers) process.disk.syncExtraMs = 10;
  const seen = await rig.call(async ({ runtime, callers }) => {
    const { set, address, id } = followers[0];
    void callers.to(leader.address).call(moveLeader, { to: id });
    while (set!.contact.handover === undefined) await new Promise<void>((resolve) => runtime.clock.timer(1, resolve));
    const wasElected = set!.leader === id;
    await callers.to(address).call(describeTopics, {});
    return [wasElected, followers[0].isReady];
  });
  t.same(seen, [false, true]);
});

await t.test('the successor gets a snapshot, and knows where in its file the rest begins', async (t) => {
  const rig = await ClusterRig.start();
  await fill(rig);
  const [successor] = rig.followers;
  await move(rig, successor);
  const { keeper, logEnd, bytes } = rig.replicaOn(successor)!.log;
  const snapshot = await rig.call(() => keeper.loadSnapshot(logEnd));
  t.ok(snapshot!.end > 200, `${snapshot!.end}`);
  t.ok(bytes - snapshot!.endPosition!.position < 8_192);
});

await t.test('no snapshot is saved of a partition that is still being opened', async (t) => {
  const rig = await ClusterRig.start();
  await fill(rig);
  const { leader, followers } = rig;
  const logs = followers.map((follower) => rig.replicaOn(follower)!.log);
  for (const log of logs) log.eachHeader = () => new Promise(() => {});
  leader.process.kill();
  await rig.until(() => followers.some(({ isReady, set }) => isReady && set!.isLeading));
  await move(rig, followers.find(({ set }) => !set!.isLeading)!);
  t.same(
    logs.map(({ keeper }) => keeper.state.snapshotEnd),
    [undefined, undefined],
  );
});

await t.test('a leader stays if its successor is lost during the notice', async (t) => {
  const rig = await ClusterRig.start();
  const { leader, followers } = rig;
  const { term } = leader.set!.control.raft!;
  const moving = move(rig, followers[0]);
  rig.world.process('killer').start((runtime) => void runtime.clock.timer(100, () => followers[0].process.kill()));
  t.match(await moving, { code: ErrorCode.CONFLICT, message: /it is down/ });
  t.same([rig.leader.id, leader.set!.control.raft!.term], [leader.id, term]);
});

await t.test('a follower that is asked to move the leader names the leader', async (t) => {
  const rig = await ClusterRig.start();
  const { leader, followers } = rig;
  const refusal = await rig.call(({ callers }) =>
    callers
      .to(followers[0].address)
      .call(moveLeader, { to: 0 })
      .catch((error: unknown) => error),
  );
  t.match(refusal, { code: ErrorCode.NOT_LEADER, hint: `${leader.address.host}:${leader.address.port}` });
});

await t.test('a leader whose followers have full disks reports that writes are waiting', async (t) => {
  const rig = await ClusterRig.start();
  await rig.send('first');
  const { leader, followers } = rig;
  const health = () =>
    rig.call(async ({ callers }) => (await callers.to(leader.address).call(clusterHealth, {})).message);
  for (const { process } of followers) fillDisk(rig.world, process.disk, 0, 20_000);
  await rig.call(async ({ runtime, callers, topics }) => {
    const record = { value: Buffer.alloc(900_000) };
    new Producer(runtime, callers, topics, {}).send(rig.topicId, 0, record, BatchClass.CLIENT).catch(() => {});
    await new Promise<void>((resolve) => runtime.clock.timer(8_000, resolve));
  });
  const stalled = await health();
  t.equal(stalled.unavailable, 1);
  t.match(stalled.brokers[followers[0].id - 1]!.problemReason, { code: /diskFull/i });
  await rig.pass(20_000);
  t.equal((await health()).unavailable, 0);
  t.equal(rig.world.log.lines.filter((line) => /writes are (waiting|stored again)/.test(line)).length, 2);
});

const drain = (rig: ClusterRig, { address }: SimBroker, isDrained: boolean): Promise<unknown> =>
  rig.call(({ callers }) =>
    callers
      .to(address)
      .call(drainBroker, { isDrained })
      .catch((error: unknown) => error),
  );

await t.test('a drained broker does not lead until it is resumed, even after a restart', async (t) => {
  const rig = await ClusterRig.start();
  const drained = rig.leader;
  await drain(rig, drained, true);
  t.not(rig.leader?.id, drained.id);
  drained.process.kill({ powerLoss: true });
  await rig.heal();
  for (let round = 0; round < 6; round++) {
    await rig.pass(1_000);
    rig.leader.process.kill();
    await rig.send('stored with the help of the drained broker');
    t.not(rig.leader.id, drained.id);
    await rig.heal();
  }
  t.match(await move(rig, drained), { code: ErrorCode.CONFLICT, message: inEnglish({ code: 'drained' }) });
  await drain(rig, drained, false);
  await rig.pass(1_000);
  t.match(await move(rig, drained), { message: { leader: drained.id } });
});

await t.test('a drained broker leads if no other one can', async (t) => {
  const rig = await ClusterRig.start();
  const { leader, followers } = rig;
  for (const follower of followers) await drain(rig, follower, true);
  await rig.pass(1_000);
  t.match(await drain(rig, leader, true), { code: ErrorCode.CONFLICT, message: /no other broker can lead/ });
  leader.process.kill();
  await rig.send('second');
  t.same(await rig.read(), ['first', 'second']);
  await rig.heal();
  await rig.until(() => rig.leader === leader);
  leader.process.stepWall(60_000);
  await rig.until(() => rig.leader !== leader || !leader.isReady);
  await rig.pass(450);
  t.ok(followers.includes(rig.leader), 'it accepts the handover, so no election timeout passes');
});

await t.test('a broker that starts with a disputed clock does not replace a drained leader', async (t) => {
  const rig = await ClusterRig.start();
  const { leader, followers } = rig;
  const [drained, ahead] = followers;
  await drain(rig, drained, true);
  for (const { process } of [leader, ahead]) process.kill();
  ahead.process.stepWall(3_600_000);
  ahead.start();
  await rig.pass(15_000);
  t.equal(rig.leader.id, drained.id);
  t.match(ahead.set!.problemReason, { code: 'clockDiffers', broker: drained.id });
});
