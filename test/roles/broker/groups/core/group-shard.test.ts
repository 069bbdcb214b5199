import { RangeAssignor } from '../../../../../src/roles/broker/groups/assign/range-assignor.js';
import { GroupShard } from '../../../../../src/roles/broker/groups/core/group-shard.js';
import { SeededRandom } from '../../../../../src/runtime/seeded-random.js';
import { BatchClass } from '../../../../../src/storage/batch/header.js';
import fc from '../../../../support/seeded-check.js';
import t from '../../../../support/tap.js';
import { addTopic, allKeys, GroupWorld, storedRecord, WorldMember } from './group-world.js';

const topicNames = ['a', 'b', 'c'];

/** One random event. */
function step(world: GroupWorld, random: SeededRandom, serial: { next: number }): void {
  const members = [...world.members.values()];
  const member = members[random.below(Math.max(1, members.length))];
  const topics = (): string[] => (random.below(3) === 0 ? topicNames.slice(0, 1 + random.below(3)) : topicNames);
  const die = random.below(100);
  if (die < 40) world.replay();
  else if (die < 50) world.plan();
  else if (member === undefined || (die < 54 && members.length < 8)) {
    const instanceId = random.below(4) === 0 ? `i${random.below(3)}` : '';
    world.join(new WorldMember(`m${serial.next++}`, instanceId, topics()));
  } else if (die < 66) world.deliver(member);
  else if (die < 74) world.hear(member);
  else if (die < 80) {
    for (const key of member.leaving) if (random.below(2) === 0) member.release(key);
    world.beat(member);
  } else if (die < 84) world.beat(member);
  else if (die < 90) {
    const held = [...member.held];
    // Sometimes commit an offset for a partition that the member doesn't hold.
    const keys = held.length === 0 || random.below(4) === 0 ? allKeys(world, topicNames) : held;
    if (keys.length > 0) world.commit(member, keys[random.below(keys.length)]!);
  } else if (die < 92) world.removeMember(member.id);
  else if (die < 94) world.disconnect(member);
  else if (die < 96) {
    if (!member.isConnected) world.join(member);
  } else if (die < 97) {
    if (random.below(2) === 0) member.topics = topics();
    world.join(member);
  } else if (die < 98) world.kill(member);
  else if (die < 99) addTopic(world, topicNames[random.below(3)]!, 1 + random.below(9));
  else if (random.below(2) === 0) world.rewrite();
  else world.restart();
  world.check();
}

/**
 * Returns undefined if each subscribed partition is owned and consumed by a subscriber. Otherwise returns the problem.
 */
function problemAtRest(world: GroupWorld): string | undefined {
  const { group } = world;
  const wanted = new Set<number>();
  for (const member of world.members.values()) for (const key of allKeys(world, member.topics)) wanted.add(key);
  for (const key of wanted) {
    const owner = group?.ownerOf(key);
    if (owner === undefined) return `nobody owns ${key}`;
    const member = world.members.get(owner.memberId);
    if (member === undefined) return `${key} belongs to ${owner.memberId}, whose process has ended`;
    if (!member.held.has(key)) return `${owner.memberId} doesn't consume ${key}`;
    if (!allKeys(world, owner.topics).includes(key)) return `${owner.memberId} doesn't want ${key}`;
  }
  if (group !== undefined && group.movingCount > 0) return `${group.movingCount} partitions are still moving`;
  return undefined;
}

/** Removes the members whose processes have ended, as their session timeout would. */
function expireGone(world: GroupWorld): void {
  for (const memberId of world.group?.members.keys() ?? [])
    if (!world.members.has(memberId)) world.removeMember(memberId);
}

t.test(
  'random events: a partition has at most one owner, only owners commit, and the group becomes stable',
  async (t) => {
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 1_000_000 }), fc.boolean(), (seed, isRange) => {
        const random = new SeededRandom(seed);
        const world = isRange ? new GroupWorld(random, new RangeAssignor()) : new GroupWorld(random);
        for (const name of topicNames) if (random.below(4) > 0) addTopic(world, name, 1 + random.below(9));
        const serial = { next: 0 };
        for (let i = 0; i < 400; i++) step(world, random, serial);
        while (world.pending > 0) world.replay();
        expireGone(world);
        world.settle();
        t.equal(problemAtRest(world), undefined, `seed ${seed}`);
        t.equal(world.replayed().describe(), world.shard.describe(), 'a replay of the log gives the same state');
      }),
      { numRuns: 60 },
    );
  },
);

t.test(
  '100 members, 1,000 partitions: a join interrupts no other member and moves as few partitions as possible',
  (t) => {
    const world = new GroupWorld(new SeededRandom(1));
    addTopic(world, 'wide', 1_000);
    const add = (name: string): WorldMember => {
      const member = new WorldMember(name, '', ['wide']);
      world.join(member);
      return member;
    };
    for (let i = 0; i < 100; i++) add(`m${i}`);
    world.settle();
    const revoked = (): number => {
      let sum = 0;
      for (const member of world.members.values()) sum += member.revocations;
      return sum;
    };
    const sizes = (): number[] => [...world.members.values()].map(({ held }) => held.size).sort((a, b) => a - b);
    t.same([sizes()[0], sizes()[99]], [10, 10]);
    for (let n = 101; n <= 110; n++) {
      const before = new Map([...world.members].map(([id, member]) => [id, new Set(member.held)]));
      const paused = revoked();
      const planned = world.movesPlanned;
      const joined = add(`m${n}`);
      world.settle();
      const fewest = Math.floor(1_000 / n);
      t.equal(joined.held.size, fewest);
      t.equal(world.movesPlanned - planned, fewest, 'only its share moves');
      t.equal(revoked() - paused, fewest, 'the consumption of no other partition pauses');
      for (const [id, held] of before) {
        for (const key of world.members.get(id)!.held) if (!held.has(key)) t.fail(`${id} was given ${key}`);
      }
    }
    const leaver = world.members.get('m7')!;
    const [count, paused, planned] = [leaver.held.size, revoked(), world.movesPlanned];
    world.removeMember('m7');
    world.kill(leaver);
    world.settle();
    t.equal(world.movesPlanned - planned, count, 'only the partitions of the removed member move');
    t.equal(revoked(), paused + 0 - leaver.revocations, 'no other member is interrupted');
    t.ok(sizes().at(-1)! - sizes()[0]! <= 1);
    t.end();
  },
);

t.test('messages that a member sent before it rejoined are refused', (t) => {
  const world = new GroupWorld(new SeededRandom(1));
  addTopic(world, 'a', 2);
  const member = new WorldMember('m', '', ['a']);
  world.join(member);
  world.settle();
  const [key] = [...member.held] as [number];
  const { epoch } = member;
  member.drop();
  world.join(member);
  world.settle();
  t.ok(member.epoch > epoch);
  const known = world.group!.members.get('m')!;
  t.equal(world.group!.mayCommit(known, epoch, key), false);
  t.equal(world.group!.mayCommit(known, member.epoch, key), true);
  t.end();
});

t.test('replay never throws, whatever bytes a record contains', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 0, max: 12 }),
      fc.uint8Array({ maxLength: 60 }),
      fc.integer({ min: 0, max: 2 }),
      (type, value, batchClass) => {
        const shard = new GroupShard();
        const record = storedRecord({ value, type }, 0);
        shard.replay(record, {
          baseOffset: 0,
          appendTimestampMs: 1,
          batchClass: batchClass as (typeof BatchClass)['OWNER'],
          records: [record],
        });
        if (batchClass !== BatchClass.OWNER && shard.groups.size > 0) return false;
        shard.describe();
        return true;
      },
    ),
    { numRuns: 2_000 },
  );
});
