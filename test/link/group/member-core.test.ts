import { partitionKey } from '../../../src/base/partition-key.js';
import { type Holding, MemberCore, type PartitionId } from '../../../src/link/group/member-core.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const sessionMs = 6_000;
const at = (partition: number): PartitionId => ({ topicId: 7, partition });

class Rig {
  readonly core = new MemberCore<undefined>(sessionMs);
  nowMs = 1_000;
  readonly held = new Map<number, Holding<undefined>>();
  readonly releasing: Holding<undefined>[] = [];
  joins: { epoch: number; owned: number[] }[] = [];
  beats: { epoch: number; owned: number[] }[] = [];
  lost: number[] = [];
  /** Number of the latest heartbeat. */
  number = 0;

  /** A push from a coordinator that has received all heartbeats. */
  push(epoch: number, ...partitions: number[]): void {
    const assigned = partitions.map(at);
    this.core.pushed({ epoch, assigned, heartbeatMs: 1_000, sessionTimeoutMs: 0, heard: this.number }, this.nowMs);
    this.perform();
  }

  perform(): void {
    const numbers = (places: readonly PartitionId[]): number[] => places.map(({ partition }) => partition).sort();
    for (const effect of this.core.take()) {
      if (effect.kind === 'join') {
        this.joins.push({ epoch: effect.epoch, owned: numbers(effect.owned) });
        this.core.opened(this.nowMs);
      } else if (effect.kind === 'beat') {
        this.beats.push({ epoch: effect.epoch, owned: numbers(effect.owned) });
        if (effect.number <= this.number) throw new Error('numbers of beats grow');
        this.number = effect.number;
      } else if (effect.kind === 'lose') {
        for (const holding of effect.holdings) {
          this.held.delete(holding.partition);
          this.lost.push(holding.partition);
        }
      } else if (effect.kind === 'release') this.releasing.push(...effect.holdings);
      else for (const holding of effect.holdings) this.held.set(holding.partition, holding);
    }
  }

  release(partition: number): void {
    const at = this.releasing.findIndex((each) => each.partition === partition);
    const [holding] = this.releasing.splice(at, 1);
    this.held.delete(partition);
    this.core.released(holding!, this.nowMs);
    this.perform();
  }
}

function member(...partitions: number[]): Rig {
  const rig = new Rig();
  rig.core.join();
  rig.perform();
  rig.push(1, ...partitions);
  return rig;
}

t.test('a member joins without partitions, takes the assigned ones and sends heartbeats', async (t) => {
  const rig = member(1, 2);
  t.same(rig.joins, [{ epoch: 0, owned: [] }]);
  t.same([...rig.held.keys()], [1, 2]);
  t.same(rig.beats, [{ epoch: 1, owned: [1, 2] }]);
  rig.nowMs += 1_000;
  rig.core.tick(rig.nowMs);
  rig.perform();
  t.equal(rig.beats.length, 2);
  t.equal(rig.core.dueMs, rig.nowMs + 1_000);
});

t.test('every heartbeat lists a partition until its release, which triggers the next heartbeat', async (t) => {
  const rig = member(1, 2);
  rig.push(2, 2, 3);
  t.same(
    rig.releasing.map(({ partition }) => partition),
    [1],
  );
  t.same(rig.beats.at(-1), { epoch: 2, owned: [1, 2, 3] });
  rig.release(1);
  t.same(rig.beats.at(-1), { epoch: 2, owned: [2, 3] });
});

t.test('a partition assigned again during its release is taken again afterwards', async (t) => {
  const rig = member(1);
  const first = rig.held.get(1);
  rig.push(2);
  rig.push(3, 1);
  t.equal(rig.held.get(1), first);
  rig.release(1);
  t.not(rig.held.get(1), first);
  t.same(rig.beats.at(-1), { epoch: 3, owned: [1] });
});

t.test('after a lost stream, the member rejoins with its epoch and its partitions', async (t) => {
  const rig = member(1, 2);
  rig.core.disconnected(rig.nowMs);
  rig.core.tick((rig.nowMs += 400));
  rig.perform();
  t.equal(rig.beats.length, 1, 'no beat without a session');
  t.ok(rig.core.mayStart(rig.nowMs));
  rig.core.disconnected(rig.nowMs);
  t.notOk(rig.core.mayStart((rig.nowMs += 200)), 'other members may soon have its partitions, as after a clean close');
  rig.core.join();
  rig.perform();
  t.same(rig.joins.at(-1), { epoch: 1, owned: [1, 2] });
  t.notOk(rig.core.mayStart(rig.nowMs));
  rig.push(1, 1, 2);
  t.ok(rig.core.mayStart(rig.nowMs));
  t.same(rig.lost, []);
});

t.test('a fenced member loses all partitions and joins with epoch 0', async (t) => {
  const rig = member(1, 2);
  rig.push(2, 2);
  rig.core.fenced(rig.nowMs);
  rig.core.join();
  rig.perform();
  t.same(rig.lost.sort(), [1, 2]);
  t.same(rig.joins.at(-1), { epoch: 0, owned: [] });
  t.notOk(rig.core.mayStart(rig.nowMs));
  rig.core.released(rig.releasing[0]!, rig.nowMs);
  rig.push(1, 5);
  t.same([...rig.held.keys()], [5]);
});

t.test('after a pause of the process, the member joins again instead of sending a heartbeat', async (t) => {
  const rig = member(1);
  rig.nowMs += 10_000;
  t.notOk(rig.core.mayStart(rig.nowMs));
  rig.core.tick(rig.nowMs);
  rig.perform();
  t.equal(rig.beats.length, 1);
  t.same(rig.joins.at(-1), { epoch: 1, owned: [1] });
  const late = member(1);
  late.nowMs += 10_000;
  late.push(2, 1, 2);
  t.same(late.joins.at(-1), { epoch: 2, owned: [1, 2] });
  t.notOk(
    late.core.mayStart(late.nowMs),
    'a push that arrived during the pause does not prove that the member is still in the group',
  );
});

t.test("unconfirmed heartbeats don't extend the session", async (t) => {
  const rig = member(1);
  const joined = rig.nowMs;
  for (rig.nowMs += 1_000; rig.nowMs <= joined + 5_000; rig.nowMs += 1_000) {
    rig.core.tick(rig.nowMs);
    rig.perform();
  }
  t.equal(rig.beats.length, 6);
  t.ok(rig.core.mayStart(joined + 5_800));
  t.notOk(rig.core.mayStart(joined + 6_000), 'the coordinator may have removed the member by then');
  rig.core.tick(rig.nowMs);
  rig.perform();
  t.equal(rig.joins.length, 2);
});

t.test('the session is counted from the sending of the last confirmed heartbeat', async (t) => {
  const rig = member(1);
  const joined = rig.nowMs;
  rig.core.heard(rig.number);
  const first = rig.number;
  rig.core.tick((rig.nowMs += 1_000));
  rig.perform();
  rig.nowMs += 3_000;
  rig.core.heard(first);
  t.notOk(rig.core.mayStart(joined + 6_000), 'only the earlier heartbeat was confirmed');
  rig.core.heard(rig.number);
  t.ok(rig.core.mayStart(joined + 6_500));
  t.notOk(rig.core.mayStart(joined + 7_000), 'the time of the push does not count');
  rig.core.fenced(rig.nowMs);
  rig.core.heard(rig.number);
  t.notOk(rig.core.mayStart(rig.nowMs));
});

t.test('a late first push confirms only the join', async (t) => {
  const rig = new Rig();
  rig.core.join();
  rig.perform();
  rig.nowMs += 5_000;
  rig.push(1, 1);
  t.ok(rig.core.mayStart(rig.nowMs));
  t.notOk(rig.core.mayStart(rig.nowMs + 1_000));
});

t.test('a push with an older epoch is ignored, and the coordinator can refuse a single partition', async (t) => {
  const rig = member(1, 2);
  rig.push(5, 1, 2);
  rig.push(4, 1);
  t.same(rig.releasing, []);
  rig.core.refused(rig.held.get(2)!, rig.nowMs);
  rig.perform();
  t.same(rig.lost, [2]);
  t.same(rig.beats.at(-1), { epoch: 5, owned: [1] });
});

t.test('a closing member releases all partitions and takes none', async (t) => {
  const rig = member(1, 2);
  rig.core.releaseAll();
  rig.perform();
  rig.push(2, 1, 2, 3);
  rig.release(1);
  rig.release(2);
  t.same([...rig.held.keys()], []);
  t.equal(rig.core.heldCount, 0);
});

t.test('property: heartbeats list every held partition and no released or lost one', async () => {
  const step = fc.oneof(
    fc.record({ kind: fc.constant('push' as const), set: fc.uniqueArray(fc.nat(5)), back: fc.boolean() }),
    fc.record({ kind: fc.constant('release' as const), at: fc.nat(10) }),
    fc.constant({ kind: 'cut' as const }),
    fc.constant({ kind: 'fence' as const }),
    fc.record({ kind: fc.constant('refuse' as const), at: fc.nat(10) }),
    fc.record({ kind: fc.constant('time' as const), ms: fc.nat(8_000) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const rig = new Rig();
      const { core } = rig;
      core.join();
      rig.perform();
      let epoch = 0;
      for (const each of steps) {
        const { kind } = each;
        const beats = rig.beats.length;
        if (kind === 'push') rig.push(each.back ? Math.max(0, epoch - 1) : ++epoch, ...each.set);
        else if (kind === 'release') {
          const open = rig.releasing.filter(({ isGone }) => !isGone);
          rig.releasing.splice(0, rig.releasing.length, ...open);
          if (open.length > 0) rig.release(open[each.at % open.length]!.partition);
        } else if (kind === 'refuse') {
          const held = [...rig.held.values()];
          if (held.length > 0) core.refused(held[each.at % held.length]!, rig.nowMs);
          rig.perform();
        } else if (kind === 'time') {
          core.tick((rig.nowMs += each.ms));
          rig.perform();
        } else {
          if (kind === 'cut') core.disconnected(rig.nowMs);
          else {
            core.fenced(rig.nowMs);
            epoch = 0;
          }
          core.join();
          rig.perform();
        }
        const held = [...rig.held.keys()].sort();
        for (const { owned } of rig.beats.slice(beats)) {
          if (JSON.stringify(owned) !== JSON.stringify(held)) throw new Error(`beat ${owned}, held ${held}`);
        }
        const known = [...core.holdings].map(({ topicId, partition }) => partitionKey(topicId, partition)).sort();
        if (JSON.stringify(known) !== JSON.stringify(held.map((p) => partitionKey(7, p)))) throw new Error('holdings');
      }
    }),
    { numRuns: 300 },
  );
});
