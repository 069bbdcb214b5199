import { type Beat, beatMs, ShardPlanner } from '../../../src/server/kafka/shard-plan.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const shards = 12;

/** Schedulers that share a log. Each one that runs writes a beat per round, and then reads all new beats. */
class Group {
  readonly log: Beat[] = [];
  readonly members = new Map<string, { planner: ShardPlanner; next: number }>();
  readonly paused = new Set<string>();
  loadOf = (_shard: number): number => 0;
  nowMs = 0;

  constructor(...names: string[]) {
    for (const name of names) this.start(name);
    this.rounds(8);
  }

  start(name: string): void {
    this.members.set(name, { planner: new ShardPlanner(name, shards), next: this.log.length });
  }

  rounds(count: number): void {
    for (let i = 0; i < count; i++) {
      this.nowMs += beatMs;
      const running = [...this.members].filter(([name]) => !this.paused.has(name));
      for (const [member, { planner }] of running) {
        const loads = this.owners(member).flatMap((owner, shard) =>
          owner === member ? [[shard, this.loadOf(shard)] as const] : [],
        );
        this.log.push({ member, plan: planner.next(), loads });
      }
      for (const [, each] of running)
        for (; each.next < this.log.length; each.next++) each.planner.read(this.log[each.next]!, each.next, this.nowMs);
    }
  }

  owners(viewer: string): (string | undefined)[] {
    return Array.from({ length: shards }, (_, shard) => this.members.get(viewer)!.planner.ownerOf(shard));
  }

  counts(viewer: string): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const owner of this.owners(viewer)) counts[owner!] = (counts[owner!] ?? 0) + 1;
    return counts;
  }
}

t.test('only the shards of a scheduler that falls silent move', async (t) => {
  const group = new Group('a', 'b', 'c');
  t.strictSame(group.counts('a'), { a: 4, b: 4, c: 4 });
  const before = group.owners('a');
  group.paused.add('c');
  group.rounds(4);
  t.strictSame(group.owners('a'), before, 'a short pause changes nothing');
  group.rounds(4);
  t.strictSame(group.counts('b'), { a: 6, b: 6 });
  t.ok(group.owners('b').every((owner, shard) => before[shard] === 'c' || owner === before[shard]));
});

t.test('a scheduler that leaves is replaced in the next beat', async (t) => {
  const group = new Group('a', 'b');
  group.members.delete('b');
  group.log.push({ member: 'b', isLeaving: true });
  group.rounds(2);
  t.strictSame(group.counts('a'), { a: shards });
});

t.test('an outage of Kafka moves nothing, even if one scheduler recovers 2 s later', async (t) => {
  const group = new Group('a', 'b');
  const before = group.owners('a');
  group.nowMs += 30_000;
  group.paused.add('b');
  group.rounds(8);
  t.strictSame(group.owners('a'), before);
});

t.test('a dead scheduler is removed although every beat is slow', async (t) => {
  const group = new Group('a', 'b');
  group.members.delete('b');
  for (let i = 0; i < 20; i++) {
    group.nowMs += 2_000;
    group.rounds(1);
  }
  t.strictSame(group.counts('a'), { a: shards });
});

t.test('two busy shards of one scheduler are separated, and a move by hand lasts while the load stays', async (t) => {
  const group = new Group('a', 'b');
  const [first, second] = group.owners('a').flatMap((owner, shard) => (owner === 'b' ? [shard] : []));
  group.loadOf = (shard) => (shard === first || shard === second ? 1_000 : 0);
  group.rounds(130);
  t.not(group.owners('a')[first!], group.owners('a')[second!]);
  for (const shard of [first!, second!]) {
    group.log.push({ member: 'b', plan: group.members.get('b')!.planner.moved(shard, 'a') });
    group.rounds(1);
  }
  group.rounds(300);
  t.strictSame([group.owners('b')[first!], group.owners('b')[second!]], ['a', 'a']);
});

t.test('after any starts, kills and pauses, all agree on a plan with exactly the running schedulers', async (t) => {
  const event = fc.tuple(
    fc.constantFrom('start', 'kill', 'pause', 'wake'),
    fc.constantFrom('a', 'b', 'c', 'd'),
    fc.nat(9),
  );
  await fc.assert(
    fc.property(fc.array(event, { maxLength: 25, size: 'max' }), (events) => {
      const group = new Group('z');
      for (const [kind, name, rounds] of events) {
        if (kind === 'start') group.start(name);
        else if (kind === 'kill') group.members.delete(name);
        else group.paused[kind === 'pause' ? 'add' : 'delete'](name);
        group.rounds(rounds);
      }
      group.paused.clear();
      group.rounds(40);
      const names = [...group.members.keys()].sort();
      const agree = names.every((name) => group.owners(name).join() === group.owners('z').join());
      return agree && Object.keys(group.counts('z')).sort().join() === names.join();
    }),
  );
  t.pass();
});
