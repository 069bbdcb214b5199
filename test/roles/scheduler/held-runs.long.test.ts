import { ErrorCode } from '../../../src/base/errors.js';
import { outcomesOf } from '../../../src/client/jobs/submit-outcomes.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { criticalMib, fullMib, withBacklog } from './memory-world.js';
import { range } from './policy-world.js';

const refused = { code: ErrorCode.STORAGE_FULL };

t.test('at critical memory, runs fan out one after another, and lose no attempt and no result', (t) =>
  withBacklog(1_000, async ({ client: { runs }, worker, use, submit, elapse, outage }) => {
    const ids = await Promise.all(range(5).map(() => submit('flow')));
    await use(criticalMib);
    let works = 0;
    const flow = (_: unknown, { step, sleep }: ProcessorContext) =>
      Promise.all([
        ...range(20).map((i) => sleep(`s${i}`, 60_000)),
        step('work', () => elapse(900).then(() => ++works)),
      ]);
    await worker({ flow }, { slots: 2 });
    await elapse(20_000);
    const reasons = await Promise.all(ids.map(async (id) => (await runs.get(id))?.waitReason?.code));
    t.same(reasons.sort(), [...Array(4).fill('stepMemory'), 'steps']);
    await runs.cancel(ids[4]!);
    await elapse(5_000);
    t.equal((await runs.get(ids[4]!))?.state, 'CANCELLED');
    await outage(100);
    for (const id of ids.slice(0, 4)) t.equal((await runs.result(id)).state, 'SUCCEEDED', 'in its only attempt');
    t.equal(works, 5);
  }),
);

t.test('at critical memory, a tree of calls to one processor finishes', (t) =>
  withBacklog(1_000, async ({ client: { runs }, worker, use }) => {
    const { id } = await runs.submit('a', { processor: 'tree', arguments: 2 });
    await use(criticalMib);
    const tree = (depth: number, { call }: ProcessorContext) =>
      Promise.all(range(depth && 6).map((i) => call(`c${i}`, { processor: 'tree', arguments: depth - 1 })));
    await worker({ tree }, { slots: 3 });
    t.equal((await runs.result(id)).state, 'SUCCEEDED');
  }),
);

t.test('at full memory, runs get the signals that they wait for, and finish', (t) =>
  withBacklog(0, async ({ client: { runs }, worker, use, submit }) => {
    let works = 0;
    const flow = async (_: unknown, { step, sleep, waitFor }: ProcessorContext) => {
      await waitFor('go');
      for (const i of range(20)) await step(`s${i}`, () => ++works);
      await sleep('rest', 5_000);
    };
    await worker({ flow });
    const ids = await Promise.all(range(3).map(() => submit('flow')));
    await use(fullMib);
    await t.rejects(runs.signal(ids[0]!, 'unasked'), refused);
    for (const id of ids) await runs.signal(id, 'go');
    for (const id of ids) t.equal((await runs.result(id)).state, 'SUCCEEDED');
    t.equal(works, 60);
  }),
);

t.test('an attempt that times out while it waits for memory is not counted', (t) =>
  withBacklog(0, async ({ client: { runs }, worker, use, elapse }) => {
    const { id } = await runs.submit('a', { processor: 'flow', timeoutMs: 20_000, retry: { attemptsMax: 1 } });
    await use(fullMib);
    // The step keeps the execution from suspending.
    const flow = (_: unknown, { step, sleep }: ProcessorContext) => {
      const sleeps = Promise.all(range(9).map((i) => sleep(`s${i}`, 10)));
      return step('outer', async () => void (await sleeps));
    };
    await worker({ flow });
    await elapse(60_000);
    t.match(await runs.get(id), { state: 'READY', waitReason: { code: 'stepMemory' } });
    await use(20);
    t.equal((await runs.result(id)).state, 'SUCCEEDED');
  }),
);

t.test('critical memory refuses settings that add to the state, and takes those that replace or remove', (t) =>
  withBacklog(1_000, async ({ client: { jobs, calendars, budgets, apps }, use }) => {
    const puts = (name: string): (() => Promise<unknown>)[] => [
      () => jobs.put('a', 'job', { processor: 'p', arguments: name }),
      () => calendars.put('a', name, ['2040-01-01']),
      () => budgets.put('a', name, { concurrency: 1 }),
    ];
    const limit = (app: string) => apps.setLimits(app, { concurrency: 1 });
    for (const put of puts('old')) await put();
    await limit('old');
    await use(criticalMib);
    for (const put of puts('longer')) await t.rejects(put(), refused);
    for (const put of puts('old')) await t.resolves(put());
    await t.resolves(Promise.all([calendars.remove('a', 'old'), budgets.remove('a', 'old'), apps.pause('a')]));
    await use(fullMib);
    await t.rejects(limit('new'), refused);
    await t.resolves(limit('old'));
  }),
);

t.test('a burst from many clients stops near the budget', (t) =>
  withBacklog(1_000, async ({ newClient, memory, shardSet }) => {
    const runs = (): number => shardSet().drivers.reduce((sum, { core }) => sum + core.memory.runs, 0);
    const clients = range(30).map(() => newClient());
    for (const client of clients) await client.runs.submit('a', { processor: 'p' });
    memory.liveBytes = () => 84 * 2 ** 20 + 1_024 * runs();
    await Promise.all(
      clients.map((client) => outcomesOf(client.runs.submitMany('a', Array(1_000).fill({ processor: 'p' })))),
    );
    t.ok(runs() > 4_000 && runs() < 13_000, `${runs()} runs, where 4,096 fill the budget`);
  }),
);

t.test('a call that would create an app waits for memory, and loses no attempt and no result', (t) =>
  withBacklog(0, async ({ client: { runs }, worker, use, elapse, shardSet, outage }) => {
    const submit = (processor: string) => runs.submit('a', { processor, timeoutMs: 5_000, retry: { attemptsMax: 1 } });
    const submitted = [await submit('flow'), await submit('bare')];
    await Promise.all(range(1_000).map((i) => shardSet().apps.resolve(`app-${i}`, true)));
    await use(65);
    let works = 0;
    const bare = (_: unknown, { call }: ProcessorContext) => call('child', { app: 'new', processor: 'child' });
    const flow = (_: unknown, context: ProcessorContext) =>
      Promise.all([bare(_, context), context.step('work', () => elapse(900).then(() => ++works))]);
    await worker({ flow, bare }, { slots: 1 });
    await elapse(20_000);
    await outage(100);
    await elapse(20_000);
    for (const { id } of submitted) t.match(await runs.get(id), { state: 'READY', waitReason: { code: 'stepMemory' } });
    await use(20);
    await worker({ child: () => {} }, { app: 'new' });
    for (const { id } of submitted) t.equal((await runs.result(id)).state, 'SUCCEEDED');
    t.equal(works, 1);
  }),
);
