import { ErrorCode, isTaskdError, Retry } from '../../../../src/base/errors.js';
import { partitionKey } from '../../../../src/base/partition-key.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { groupRemoved } from '../../../../src/roles/broker/groups/core/group-record.js';
import { offsetsKeptMs } from '../../../../src/roles/broker/groups/group-expiry.js';
import { cases } from '../../../support/cases.js';
import t from '../../../support/tap.js';
import { CoordinatorRig, topicId } from './coordinator-rig.js';
import { runSlowRelease } from './slow-release.js';

const all = [0, 1, 2, 3].map((partition) => partitionKey(topicId, partition));
const dayMs = 24 * 60 * 60 * 1_000;

t.test('a member without heartbeats is removed after its session timeout', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join({ memberId: 'a' });
  const b = await rig.join({ memberId: 'b' });
  await rig.clock.settle();
  for (let second = 0; second < 7; second++) {
    rig.beat('a', 0, []);
    await rig.pass(1_000);
  }
  t.equal(a.ended, undefined);
  t.match(b.ended, { code: ErrorCode.UNKNOWN_MEMBER, message: /no heartbeat for 6000 ms/ });
  t.same(a.last.assigned, [{ topicId, partitions: [0, 1, 2, 3] }]);
});

t.test('if the release of partitions cannot be written, the next heartbeat tries again', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join({ memberId: 'a' });
  const b = await rig.join({ memberId: 'b' });
  const append = rig.log.append.bind(rig.log);
  let failures = 0;
  rig.log.append = (...args) => (++failures < 100 ? Promise.reject(new Error('the disk is full')) : append(...args));
  rig.beat('a', a.epoch, []);
  await rig.clock.settle();
  t.equal(failures, 1, 'the write is not repeated in a loop');
  t.same(b.last.assigned, []);
  rig.log.append = append;
  rig.beat('a', a.epoch, []);
  await rig.clock.settle();
  t.equal(b.last.assigned?.[0]?.partitions?.length, 2);
});

t.test("pauses of the coordinator don't count as missing heartbeats", async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join();
  await rig.clock.advance(60_000);
  rig.coordinator.tick(rig.clock.monotonicMs(), true);
  await rig.pass(5_500);
  t.equal(a.ended, undefined);
  await rig.pass(1_000);
  t.match(a.ended, { code: ErrorCode.UNKNOWN_MEMBER });
});

t.test('a new coordinator keeps the members and starts their session timeouts again', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join();
  const memberEpoch = a.epoch;
  await rig.pass(5_500);
  const before = rig.coordinator.shard.describe();
  await rig.restart();
  t.match(a.ended, { code: ErrorCode.DRAINING });
  t.equal(rig.coordinator.shard.describe(), before);
  await rig.pass(5_500);
  const again = await rig.join({ memberEpoch, owned: [{ topicId, partitions: [0, 1, 2, 3] }] });
  t.equal(again.epoch, memberEpoch);
  t.same(again.last.assigned, [{ topicId, partitions: [0, 1, 2, 3] }]);
  await rig.restart();
  await rig.pass(6_500);
  t.equal(rig.coordinator.shard.groups.get('g')?.members.size, 0, 'a member that does not return is removed');
  const late = await rig.join({ memberEpoch });
  t.match(late.ended, { code: ErrorCode.UNKNOWN_MEMBER });
});

t.test('a member is removed one second after its connection closed, unless it may still return', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const membersAfter = async (ms: number): Promise<number> => {
    await rig.pass(ms);
    return rig.coordinator.shard.groups.get('g')!.members.size;
  };
  (await rig.join({ memberId: 'early' })).close();
  t.equal(await membersAfter(2_000), 1, 'with a new coordinator, disconnected members may still return');
  t.equal(await membersAfter(5_000), 0);
  const quick = await rig.join({ memberId: 'quick' });
  quick.close();
  t.equal(await membersAfter(750), 1);
  const back = await rig.join({ memberId: 'quick', memberEpoch: quick.epoch });
  t.equal(await membersAfter(2_000), 1, 'the member has returned');
  back.close();
  t.equal(await membersAfter(1_250), 0);
  const sentAway = await rig.join({ memberId: 'guest' });
  sentAway.peer.isSentAway = true;
  sentAway.close();
  (await rig.join({ memberId: 'static', instanceId: 'i' })).close();
  t.equal(await membersAfter(5_500), 2);
  t.equal(await membersAfter(1_000), 0);
});

t.test("pushes confirm a member's heartbeats, but not while it is being removed", async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join({ memberId: 'a' });
  await rig.clock.settle();
  const { length } = a.pushes;
  rig.beat('a', a.epoch, [], 1);
  t.match(a.last, { unchanged: true, heard: 1, memberEpoch: a.epoch });
  for (let number = 2; number < 6; number++) rig.beat('a', a.epoch, [], number);
  t.equal(a.pushes.length, length + 1, 'heartbeats in quick succession are not all confirmed');
  await rig.pass(500);
  rig.beat('a', a.epoch, [], 6);
  rig.beat('a', a.epoch, [], 4);
  t.match(a.last, { unchanged: true, heard: 6 });
  t.equal(a.pushes.length, length + 2);
  await rig.join({ memberId: 'b' });
  await rig.clock.settle();
  t.match(a.last, { heard: 6, unchanged: undefined }, 'every push confirms the latest heartbeat');
  await rig.clock.advance(6_000);
  const before = a.pushes.length;
  rig.coordinator.tick(rig.clock.monotonicMs(), false);
  rig.beat('a', a.epoch, [], 7);
  t.equal(a.pushes.length, before, 'a heartbeat after the session timeout is not confirmed');
  await rig.clock.settle();
  t.match(a.ended, { code: ErrorCode.UNKNOWN_MEMBER });
});

t.test('a second stream of a member ends the first', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const first = await rig.join();
  const second = await rig.join({ memberEpoch: first.epoch });
  t.match(first.ended, { code: ErrorCode.SUPERSEDED });
  first.close();
  await rig.pass(2_000);
  t.equal(second.ended, undefined);
});

t.test("a push that a full stream can't take is sent later", async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join({ memberId: 'a' });
  a.credit = 0;
  const { length } = a.pushes;
  await rig.join({ memberId: 'b' });
  t.equal(a.pushes.length, length);
  a.grant(5);
  t.equal(a.pushes.length, length + 1);
  t.equal(a.last.assigned?.[0]?.partitions?.length, 2);
});

t.test('concurrent commits share records, and a commit without changes writes none', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join();
  const memberEpoch = a.epoch;
  const commit = (partition: number, offset: number) =>
    rig.commit({ memberEpoch, offsets: [{ topicId, partition, offset }] });
  const answers: Promise<unknown>[] = [];
  for (let i = 0; i < 1_000; i++) answers.push(commit(i % 4, 1 + Math.floor(i / 4)));
  await rig.clock.advance(100);
  for (const answer of await Promise.all(answers)) t.match(answer, { results: [{ topicId }] });
  t.ok(rig.coordinator.commits.recordsTotal <= 3, `${rig.coordinator.commits.recordsTotal} records`);
  const before = rig.log.nextOffset;
  await commit(0, 250);
  t.equal(rig.log.nextOffset, before);
  const back = commit(0, 1);
  await rig.clock.advance(100);
  await back;
  t.equal(rig.log.nextOffset, before + 1, 'an earlier offset is a change too');
  t.equal(rig.coordinator.shard.groups.get('g')?.offsets.get(all[0]!)?.offset, 1);
});

t.test('the number of memberless groups per client is limited, and removing some makes room again', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const withoutMember = async (group: string, clientId: string): Promise<unknown> => {
    const answer = rig.commit({ group, memberId: '', offsets: [{ topicId, partition: 0, offset: 1 }] }, clientId);
    await rig.clock.advance(100);
    return answer;
  };
  // Concurrent commits count too.
  const first = Array.from({ length: 600 }, (_, i) =>
    rig.commit({ group: `a-${i}`, memberId: '', offsets: [{ topicId, partition: 0, offset: 1 }] }, 'a'),
  );
  await rig.clock.advance(100);
  const refused = (await Promise.all(first)).filter((answer) => isTaskdError(answer));
  t.equal(refused.length, 100);
  t.match(refused[0], {
    code: ErrorCode.QUOTA,
    retry: Retry.NEVER,
    message:
      /group "a-500": client "a" has created 500 groups .*limit for one client; remove some \("taskctl groups rm"\)/,
  });
  t.notOk(isTaskdError(await withoutMember('a-7', 'a')), 'its existing groups can still be used');
  t.notOk(isTaskdError(await withoutMember('b-0', 'b')), 'other clients have their own limit');
  t.ok(isTaskdError(await withoutMember('a-500', 'a')));
  void rig.coordinator.write([groupRemoved({ group: 'a-0' })]);
  await rig.clock.advance(100);
  t.notOk(isTaskdError(await withoutMember('a-500', 'a')), 'one of its groups was removed');
  t.ok(isTaskdError(await withoutMember('a-501', 'a')));
  t.notOk(isTaskdError((await rig.join({ group: 'a-1', memberId: 'm' })).ended));
  t.notOk(isTaskdError(await withoutMember('a-501', 'a')), 'one of its groups has members now');
});

t.test('an offset beyond the log end is refused, and one at the end is accepted', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const { epoch: memberEpoch } = await rig.join();
  const offsets = [1_001, 1_002, 7, Number.MAX_SAFE_INTEGER].map((offset, partition) => ({
    topicId,
    partition,
    offset,
  }));
  const answer = rig.commit({ memberEpoch, offsets });
  await rig.clock.advance(100);
  const { results } = (await answer) as taskd.CommitOffsetsResponse;
  const refused = results.filter(({ error }) => error?.code);
  t.match(refused, [{ topicId, partition: 1, error: { code: ErrorCode.OFFSET_OUT_OF_RANGE } }]);
  t.match(
    refused[0]!.error?.message,
    /offset 1002 is past the end of partition 1 .* ends at 1001: commit the offset after/,
  );
  const stored = rig.coordinator.shard.groups.get('g')?.offsets;
  t.same(
    all.map((key) => stored?.get(key)?.offset),
    [1_001, undefined, 7, Number.MAX_SAFE_INTEGER],
    'any offset is accepted for a partition that does not serve',
  );
  const withoutMember = rig.commit({ group: 'hand', memberId: '', offsets: [offsets[1]!] });
  await rig.clock.advance(100);
  t.match(await withoutMember, { results: [{ error: { code: ErrorCode.OFFSET_OUT_OF_RANGE } }] });
  t.notOk(rig.coordinator.shard.groups.has('hand'), 'no group was created');
});

t.test('the log of the groups is rewritten and trimmed without losing state', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join();
  const memberEpoch = a.epoch;
  let logMax = 0;
  for (let i = 1; i <= 400; i++) {
    // Send several commits together, so that some arrive while earlier ones are being written.
    const answers = [0, 1, 2, 3].map((partition) =>
      rig.commit({ memberEpoch, offsets: [{ topicId, partition, offset: i, metadata: 'm'.repeat(200) }] }),
    );
    await rig.pass(250);
    await Promise.all(answers);
    logMax = Math.max(logMax, rig.log.nextOffset - rig.logStart);
  }
  t.ok(rig.logStart > 100, 'the log was trimmed');
  t.ok(logMax < 200, `${logMax} records at most`);
  const before = rig.coordinator.shard.describe();
  await rig.restart();
  t.equal(rig.coordinator.shard.describe(), before);
});

t.test('a commit is refused if its member is removed before it is replayed', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join();
  const memberEpoch = a.epoch;
  const offsets = [{ topicId, partition: 0, offset: 9 }];
  // Both are checked before either is replayed, so their order in the log decides.
  const left = rig.coordinator.leave(new taskd.LeaveGroupRequest({ group: 'g', memberId: 'm' }));
  const late = rig.commit({ memberEpoch, offsets });
  await rig.clock.advance(50);
  await left;
  t.match(await late, { code: ErrorCode.UNKNOWN_MEMBER });
  t.equal(rig.coordinator.shard.groups.get('g')?.offsets.size, 0);
});

t.test('a group without members is forgotten after seven days, or sooner if it has no offsets', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const names = (): string[] => [...rig.coordinator.shard.groups.keys()];
  const sweep = async (): Promise<void> => {
    rig.coordinator.sweep();
    await rig.clock.settle();
  };
  await rig.join({ group: 'idle' });
  await rig.join();
  const withoutMember = rig.commit({ group: 'hand', memberId: '', offsets: [{ topicId, partition: 0, offset: 1 }] });
  await rig.clock.settle();
  await withoutMember;
  await rig.pass(7_000);
  await sweep();
  t.same(names(), ['hand']);
  rig.clock.ms += offsetsKeptMs - dayMs;
  await sweep();
  t.same(names(), ['hand']);
  const again = rig.commit({ group: 'hand', memberId: '', offsets: [{ topicId, partition: 0, offset: 2 }] });
  await rig.clock.settle();
  await again;
  rig.clock.ms += 2 * dayMs;
  await sweep();
  t.same(names(), ['hand'], 'the group was used again');
  rig.clock.ms += offsetsKeptMs;
  await sweep();
  t.same(names(), []);
  t.equal(rig.coordinator.expiredTotal, 3);
});

t.test('a wrong clock forgets no group, and keeps none for years', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const names = (): string[] => [...rig.coordinator.shard.groups.keys()];
  const commit = async (group: string): Promise<void> => {
    const committed = rig.commit({ group, memberId: '', offsets: [{ topicId, partition: 0, offset: 1 }] });
    await rig.clock.advance(50);
    await committed;
  };
  const sweep = async (): Promise<void> => {
    rig.coordinator.sweep();
    await rig.clock.settle();
  };
  await commit('before');
  rig.clock.ms += dayMs;
  for (const stepMs of [-dayMs / 24, 8 * dayMs, 730 * dayMs]) {
    rig.clock.steppedMs = stepMs;
    await sweep();
    await commit(`at${stepMs}`);
    rig.clock.ms += 60_000;
    await sweep();
    rig.clock.steppedMs = 0;
    await sweep();
    t.equal(names().length, names().indexOf(`at${stepMs}`) + 1);
  }
  t.equal(names().length, 4);
  rig.clock.ms += 6 * dayMs + 60_000;
  await sweep();
  t.notOk(names().includes('before'));
  t.equal(names().length, 3);
  rig.clock.ms += dayMs;
  await sweep();
  t.same(names(), []);
});

t.test(
  'concurrent commits create at most the allowed number of memberless groups and leave room for groups with members',
  async (t) => {
    const rig = new CoordinatorRig();
    await rig.start();
    const withoutMember = (group: string, clientId = 'c') =>
      rig.commit({ group, memberId: '', offsets: [{ topicId, partition: 0, offset: 1 }] }, clientId);
    const answers = Array.from({ length: 2_500 }, (_, i) => withoutMember(`hand-${i}`, `c-${Math.floor(i / 500)}`));
    await rig.clock.settle();
    await rig.clock.advance(100);
    const refused = (await Promise.all(answers)).filter((answer) => isTaskdError(answer));
    t.equal(rig.coordinator.shard.groups.size, 1_500);
    t.equal(refused.length, 1_000);
    t.match(refused[0], {
      code: ErrorCode.QUOTA,
      retry: Retry.NEVER,
      message: /no room for group "hand-1500".*groups rm/,
    });
    t.notOk(isTaskdError(await withoutMember('hand-7')), 'an existing group can still be used');

    const joins = Array.from({ length: 600 }, (_, i) => rig.join({ group: `g-${i}`, memberId: `m-${i}` }));
    const streams = await Promise.all(joins);
    const outside = streams.filter(({ isOpen }) => !isOpen);
    t.equal(outside.length, 100);
    t.match(outside[0]!.ended, { code: ErrorCode.QUOTA, retry: Retry.NEVER });
    t.equal(rig.coordinator.shard.groups.size, 2_000);
  },
);

t.test('a write that is under way when the coordinator stops has an unknown outcome', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const written = rig.coordinator.write([groupRemoved({ group: 'g' })]);
  rig.coordinator.close();
  await t.rejects(written, { code: ErrorCode.OUTCOME_UNKNOWN, retry: Retry.OTHER });
});

t.test('free partitions are assigned although their target was replaced before the plan was written', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  await rig.join({ memberId: 'leaver' });
  await rig.join({ memberId: 'old', instanceId: 'host' });
  const append = rig.log.append.bind(rig.log);
  const held: (() => void)[] = [];
  rig.log.append = (...args) => new Promise<void>((resolve) => held.push(resolve)).then(() => append(...args));
  const left = rig.coordinator.leave(
    taskd.LeaveGroupRequest.create({ group: 'g', memberId: 'leaver' }) as taskd.LeaveGroupRequest,
  );
  await rig.clock.settle();
  const successor = await rig.join({ memberId: 'new', instanceId: 'host' });
  // The plan is made after the leave is read back, and is written after the join.
  while (held.length > 0) {
    held.shift()!();
    await rig.clock.settle();
  }
  await left;
  t.same(successor.last.assigned?.[0]?.partitions?.toSorted(), [0, 1, 2, 3]);
});

t.test('the release timeout ends when the member has released its partitions', async (t) => {
  const rig = new CoordinatorRig();
  await rig.start();
  const a = await rig.join({ memberId: 'a', releaseTimeoutMs: 2_000 });
  const b = await rig.join({ memberId: 'b' });
  for (let number = 1; number <= 12; number++) {
    rig.beat('a', a.epoch, [], number);
    rig.beat('b', b.epoch, [], number);
    await rig.pass(1_000);
  }
  t.equal(a.ended, undefined);
  t.equal(a.last.heard, 12);
});

t.test('a member that misses its release timeout is removed after its lease has expired', async (t) => {
  for (let seed = 1; seed <= cases(10); seed++) t.equal(await runSlowRelease(seed), undefined);
});
