import { ErrorCode } from '../../../src/base/errors.js';
import { MemoryLevel } from '../../../src/model/state-growth.js';
import { signalKeyMs } from '../../../src/model/steps.js';
import { heavyAppsOf } from '../../../src/roles/scheduler/memory/refusals.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { criticalMib, fullMib, withBacklog } from './memory-world.js';
import { range } from './policy-world.js';

const refused = { code: ErrorCode.STORAGE_FULL, message: /this app is among those that use most/ };
const oneShard = { shards: 1 };

t.test('the fuller the memory, the more apps are heavy', async (t) => {
  const bytes = new Map([800, 400, 100, 99, 0].entries());
  const { LOW, CRITICAL, FULL } = MemoryLevel;
  t.same(
    [LOW, CRITICAL, FULL].map((level) => heavyAppsOf(bytes, level)),
    [new Set([0, 1]), new Set([0, 1, 2]), undefined],
  );
  t.equal(heavyAppsOf(new Map(range(17).map((id) => [id, 1])), LOW), undefined, 'no app stands out');
});

t.test("a small app in the large app's shard submits, signals, replays and fans out until memory is full", (t) =>
  withBacklog(
    1_000,
    async ({ client: { runs, dead, budgets }, worker, use, submit }) => {
      const flow = (_: unknown, { call }: ProcessorContext) =>
        Promise.all(range(9).map((i) => call(`${i}`, { processor: 'leaf' })));
      await worker({ flow, leaf() {}, fail: () => Promise.reject(new Error('no')) }, { app: 'b' });
      const [large, letter] = [
        await submit(),
        await runs.submit('b', { processor: 'fail', retry: { attemptsMax: 1 } }),
      ];
      await use(criticalMib);
      await t.rejects(submit(), refused);
      await t.rejects(runs.signal(large, 'unasked'), refused);
      const [ofLarge, ofSmall] = await Promise.allSettled([submit(), runs.submit('b', { processor: 'flow' })]);
      t.same([ofLarge.status, ofSmall.status], ['rejected', 'fulfilled'], 'one client sends them apart');
      t.equal((await runs.result((ofSmall as PromiseFulfilledResult<{ id: string }>).value.id)).state, 'SUCCEEDED');
      await runs.signal((await runs.submit('b', { processor: 'absent' })).id, 'unasked');
      await dead.replay(letter.id);
      await budgets.put('b', 'new', { concurrency: 1 });
      await use(fullMib);
      await t.rejects(runs.submit('b', { processor: 'leaf' }), { code: ErrorCode.STORAGE_FULL });
    },
    oneShard,
  ),
);

t.test("a small app's jobs fire on time, and the large app's fires come late", (t) =>
  withBacklog(
    1_000,
    async ({ client: { jobs }, worker, use, elapse }) => {
      const fires = { a: [] as number[], b: [] as number[] };
      const job = { processor: 'tick', cron: '*/10 * * * * *', missed: 'skip' } as const;
      for (const app of ['a', 'b'] as const)
        await worker({ tick: (_: unknown, { dueMs }: ProcessorContext) => void fires[app].push(dueMs) }, { app });
      await jobs.put('a', 'tick', job);
      await use(90);
      await t.rejects(jobs.put('a', 'new', job), refused);
      await jobs.put('b', 'tick', job);
      const before = fires.a.length;
      await elapse(100_000);
      t.same([fires.a.length, fires.b.length], [before, 10]);
      await use(50);
      t.same(
        fires.b.slice(0, 10).filter((dueMs) => !fires.a.includes(dueMs)),
        [],
      );
    },
    oneShard,
  ),
);

t.test('the keys of signals make an app heavy, and go when they have expired', (t) =>
  withBacklog(
    100,
    async ({ client: { runs }, use, submit, outage, elapse, shardSet }) => {
      const { id } = await runs.submit('hooks', { processor: 'absent' });
      await Promise.all(range(1_000).map((i) => runs.signal(id, 'event', 1, { idempotencyKey: `${i}` })));
      await runs.cancel(id);
      await use(90);
      await elapse(10_000);
      await t.rejects(runs.submit('hooks', { processor: 'absent' }), refused);
      await submit();
      await outage(100, signalKeyMs);
      await elapse(20_000);
      t.equal(shardSet().drivers[0]!.core.memory.hasExpiredReceipts(Number.POSITIVE_INFINITY), false);
      await t.resolves(runs.submit('hooks', { processor: 'absent' }));
    },
    oneShard,
  ),
);

t.test('who waits for a reply learns that the app was removed', (t) =>
  withBacklog(1, async ({ client: { runs, apps }, submit, elapse }) => {
    const asked = t.rejects(runs.ask(await submit(), 'question'), {
      code: ErrorCode.CONFLICT,
      message: /app was removed/,
    });
    await elapse(1_000);
    await apps.remove('a');
    await asked;
  }),
);

t.test("short memory shrinks the audit trails, and spares other apps' entries", (t) =>
  withBacklog(1, async ({ client: { runs, audit }, use, submit, outage, elapse, shardSet }) => {
    const trails = () => shardSet().drivers.map(({ core }) => core.audit);
    const mib = (): number => trails().reduce((sum, trail) => sum + Math.max(...trail.topicBytes()), 0) / 2 ** 20;
    await runs.signal(await submit(), 'rare', 'kept');
    for (const app of ['b', 'c', 'd', 'e', 'f', 'g', 'h']) {
      const { id } = await runs.submit(app, { processor: 'absent' });
      await Promise.all(range(280).map(() => runs.signal(id, 'event', 'x'.repeat(15_000))));
      await runs.cancel(id);
    }
    await use(50);
    t.ok(mib() > 15, 'they stay while there is room');
    await use(70);
    t.ok(mib() > 8 && mib() <= 8.8, 'a tenth of the budget');
    t.match((await audit.list({ app: 'a' })).entries, [{ action: 'run.signal', after: { signal: 'rare' } }]);
    const kept = JSON.stringify(trails().map((trail) => trail.entries()));
    await use(50);
    await outage(100);
    await elapse(20_000);
    t.ok(JSON.stringify(trails().map((trail) => trail.entries())) === kept, 'replay keeps the same entries');
  }),
);
