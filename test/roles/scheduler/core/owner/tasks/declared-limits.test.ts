import { Bit } from '../../../../../../src/model/setting-origins.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { App } from '../../../../../../src/roles/scheduler/core/tables/apps/ready-queue.js';
import { sliceRunsMax } from '../../../../../../src/roles/scheduler/core/tables/gates/limit-changes.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode } from '../../harness.js';
import { LimitedShard, withTask } from './limited-shard.js';

const perPeriod = (count: number): taskd.IRunPolicy => ({ rate: { count, perMs: 10_000 } });

const changes: [name: string, before: taskd.IRunPolicy, after: taskd.IRunPolicy, most: number][] = [
  ['lowered', { concurrency: 10 }, { concurrency: 2 }, 2],
  ['raised', { concurrency: 2 }, { concurrency: 10 }, 10],
  ['added', {}, { concurrency: 2 }, 2],
  ['removed', { concurrency: 2 }, {}, 20],
];
for (const [name, before, after, most] of changes) {
  for (const way of ['by name', 'with the task']) {
    for (const owner of ['same', 'log', 'checkpoint'] as const) {
      t.test(`a concurrency that is ${name} holds for a backlog ${way}, in its order (owner: ${owner})`, async (t) => {
        let h = new LimitedShard();
        h.declare(before);
        const runs = h.submit(20, way === 'by name' || before.concurrency === undefined ? {} : withTask(before));
        h.write(after);
        if (owner === 'same') h.connect();
        else h = h.successor(owner);
        t.same(h.finish(), { order: runs, most });
      });
    }
  }
}

t.test('an added limit writes no record for the waiting runs', async (t) => {
  const h = new LimitedShard();
  h.submit(20);
  const end = h.nextOffset;
  h.declare({ concurrency: 2 });
  h.pass(5_000);
  t.equal(h.nextOffset, end + 1);
});

t.test('the limit of a caller stays, and so does that of a released client', async (t) => {
  for (const retry of [{ inherited: Bit.key }, null]) {
    const h = new LimitedShard();
    h.submit(9, { policy: { key: 'p', concurrency: 4 }, retry });
    h.declare({ concurrency: 1 });
    h.connect();
    t.equal(h.finish().most, 4);
  }
});

t.test('a limit that the caller has switched off stays off', async (t) => {
  const h = new LimitedShard();
  h.declare({ concurrency: 1 });
  h.submit(5, { retry: { explicit: Bit.concurrency } });
  h.connect();
  t.equal(h.finish().most, 5);
});

t.test('a client that is newer than the workers keeps its limit', async (t) => {
  const h = new LimitedShard();
  h.declare({});
  h.submit(5, withTask({ concurrency: 2 }));
  h.connect();
  t.equal(h.finish().most, 2);
});

t.test('an added limit counts the runs that execute or sleep', async (t) => {
  const h = new LimitedShard();
  h.connect(2);
  const [executing, sleeping] = h.submit(2) as [number, number];
  h.step(sleeping, { kind: taskd.StepKind.STEP_KIND_WAIT, delayMs: 3_600_000 });
  h.suspend(sleeping);
  h.declare({ concurrency: 2 });
  h.connect(50, h.leases);
  const later = h.submit(3);
  for (const shard of [h.successor('log'), h.successor('checkpoint'), h]) {
    t.same(shard.running, [executing]);
    t.match(shard.core.views.run(later[0]!)!.waitReason, { code: 'concurrency', limit: 2, of: { key: 'p' } });
    shard.end(executing);
    t.same(shard.finish(), { order: later, most: 1 });
  }
});

t.test('a lowered limit takes back the runs that a worker has prefetched', async (t) => {
  const h = new LimitedShard();
  h.declare({ concurrency: 10 });
  h.connect();
  const runs = h.submit(12, withTask({ concurrency: 10 }));
  h.declare({ concurrency: 11 });
  t.same([h.running.length, h.take('recall')], [11, []]);
  h.declare({ concurrency: 2 });
  t.match(h.take('recall'), [{ sessionId: h.session }]);
  h.connect(50, h.leases.slice(0, 1));
  t.same(h.finish(), { order: runs, most: 2 });
});

t.test('a changed rate holds at once, and counts the starts before it', async (t) => {
  const h = new LimitedShard();
  h.declare(perPeriod(2));
  h.connect();
  const runs = h.submit(9, withTask(perPeriod(2)));
  t.same(h.finish().order, runs.slice(0, 2));
  h.declare(perPeriod(5));
  t.same(h.finish().order, runs.slice(2, 5));
  h.declare(perPeriod(1));
  h.pass(10_010, [h.session]);
  t.same(h.finish().order, runs.slice(5, 6));
  h.declare({});
  t.same(h.finish().order, runs.slice(6));
});

t.test('a changed share holds for the backlog', async (t) => {
  const h = new LimitedShard();
  h.declare({ share: 1 }, 'p', ['key']);
  const heavy = h.submit(40, withTask({ key: 'a', share: 1 }));
  h.submit(40, { policy: { key: 'b', share: 1 } });
  h.connect(1);
  const heavyAmong = (count: number): number =>
    Array.from({ length: count }).filter(() => {
      const [run] = h.running;
      h.end(run!);
      return heavy.includes(run!);
    }).length;
  for (const [share, expected] of [
    [3, 9],
    [1, 6],
  ] as const) {
    h.declare({ share }, 'p', ['key']);
    heavyAmong(8);
    t.equal(heavyAmong(12), expected);
  }
});

t.test('runs that have begun without a key count under the key that the task declares', async (t) => {
  const h = new LimitedShard();
  h.connect();
  const [first, second] = h.submit(2) as [number, number];
  for (const key of ['old', 'db']) h.declare({ key, concurrency: 2 });
  h.connect(50, h.leases);
  const other = h.submit(1, { processor: 'q', policy: { key: 'db', concurrency: 2 } });
  t.same(h.running, [first, second]);
  h.end(first);
  t.same(h.running, [second, ...other]);
  t.same(h.submit(1, { processor: 'q', policy: { key: 'old', concurrency: 1 } }), h.running.slice(2));
});

t.test('a removed limit frees its runs behind those of another task', async (t) => {
  const h = new LimitedShard();
  h.declare({ key: 'db', concurrency: 1 });
  h.connect();
  const [other] = h.submit(2, { processor: 'q', policy: { key: 'db', concurrency: 1 } });
  const runs = h.submit(3, withTask({ key: 'db', concurrency: 1 }));
  h.declare({ key: 'db' });
  t.same(h.running, [other, ...runs]);
});

t.test("a job's runs follow the task's limit, and the job's own beside it", async (t) => {
  const h = new LimitedShard();
  h.declare({ concurrency: 3 });
  const job = { cron: 'every 1000000000', jobPolicy: { overlap: taskd.Overlap.OVERLAP_ALLOW } };
  h.client(encode.put({ ...job, ...withTask({ concurrency: 3 }) } as taskd.IJobPut));
  for (let i = 0; i < 9; i++) h.client(encode.run());
  h.declare({ concurrency: 1 });
  h.connect();
  t.equal(h.running.length, 1);
  h.client(encode.put({ ...job, policy: { key: 'p', concurrency: 2 }, retry: { inherited: Bit.key } }));
  h.connect(50, h.leases);
  t.equal(h.running.length, 1);
  h.declare({ concurrency: 3 });
  h.connect(50, h.leases);
  t.equal(h.finish().most, 2);
});

t.test('a change moves a bounded number of runs in each round, and another app goes on', async (t) => {
  const h = new LimitedShard();
  const runs = h.submit(10 * sliceRunsMax);
  h.worker('other', { appId: appId + 1 });
  h.write({ concurrency: 1 });
  const other = h.append([encode.submit({ appId: appId + 1 })], BatchClass.CLIENT);
  const atGate = (): number => runs.length - (h.core.views.app(appId) as App).busy[0]!.size;
  h.append(h.core.decide(h.wallMs, h.nowMs), BatchClass.OWNER);
  t.equal(h.dispatch().run, other);
  t.equal(atGate(), sliceRunsMax - 1);
  t.equal(h.core.nextWakeMs(h.wallMs, h.nowMs), 0);
  h.write({ concurrency: 2 });
  h.connect();
  t.same(h.running, runs.slice(0, 2), 'a second change may overtake the first');
});

t.test("a new owner keeps a job's own limits beside its task's, and the order of its runs", async (t) => {
  const h = new LimitedShard();
  h.declare({ concurrency: 1 });
  const job = { cron: 'every 1000000000', jobPolicy: { overlap: taskd.Overlap.OVERLAP_ALLOW } };
  h.client(encode.put({ ...job, policy: { concurrency: 2, rate: { count: 4, perMs: 20_000 } } }));
  const runs = Array.from({ length: 5 }, () => h.client(encode.run()));
  h.connect();
  h.end(runs[0]!);
  for (const shard of [h.successor('log'), h.successor('checkpoint'), h]) {
    const reasonOf = (i: number) => shard.core.views.run(runs[i]!)!.waitReason;
    t.match(reasonOf(2), { code: 'concurrency', limit: 1, of: { key: 'p' } });
    t.match(reasonOf(3), { code: 'concurrency', limit: 2, of: { code: 'ownJob' } });
    t.same(shard.finish(), { order: runs.slice(1, 4), most: 1 });
    t.match(reasonOf(4), { code: 'rate', of: { code: 'ownJob' } });
  }
});
