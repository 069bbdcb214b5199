/** Deadlocks through what leased runs hold while they wait. */
import type { Submission } from '../../../../src/model/job-definition.js';
import { type TaskContext, task } from '../../../../src/worker/worker.js';
import t from '../../../support/tap.js';
import { onSplitStage, type SplitStage } from '../split/split-stage.js';

const hourMs = 3_600_000;
const alarms = { outlet: { settings: { receivers: ['chat'], rules: [] }, send: async () => {} } };

const one = { uses: { one: 1 } };
const other = { uses: { other: 1 } };
const three = (cost: number) => ({ uses: { three: cost } });
const plan = (tenant: string) => ({ uses: { plan: 1 }, labels: { tenant } });
const ordered = (key: string) => ({ key, ordered: true });
const limited = { key: 'k', concurrency: 1 };
const run = (processor: string, own: object = {}, child: object = {}): Submission => ({
  processor,
  arguments: { processor: 'leaf', ...child },
  ...own,
});

async function startWorker(stage: SplitStage, slots: number): Promise<void> {
  const { runs } = stage.client;
  /** First lets all runs take their places. */
  const result = async (child: unknown, options?: object): Promise<void> => {
    await stage.elapse(2_000);
    await runs.result((await runs.submit('a', child as Submission)).id, options);
  };
  const work = () => stage.elapse(hourMs);
  const processors: Record<string, (child: unknown, context: TaskContext) => unknown> = {
    leaf: () => {},
    work,
    awaits: (child) => result(child),
    awaitsAll: (child) => Promise.all([result(child), result(child), result(run('leaf'))]),
    awaitsSettled: (child) => Promise.allSettled([result(child), result(child)]),
    awaitsLate: async (child) => {
      const pending = result(child);
      await stage.elapse(7_000);
      await pending;
    },
    ownSignal: (child, { signal }) => result(child, { signal }),
    stepSignal: (child, { step }) => step('wait', ({ signal }) => result(child, { signal })),
    otherSignal: (child) => result(child, { signal: new AbortController().signal }),
    timeout: (child) => result(child, { timeoutMs: hourMs }),
    races: (child) => Promise.race([result(child), result(run('work'))]),
    callsBack: (child) =>
      new Promise(
        (resolve) =>
          void result(child).then(
            () => resolve(1),
            () => {},
          ),
      ),
    calls: (child, { call }) => call('child', child as never),
    callsInStep: (child, { call, step }) => {
      const called = call('child', child as never);
      return step('use', async () => await called);
    },
    sleeps: (_, { sleep }) => sleep('nap', 5_000),
    pays: (_, { step }) => step('pay', () => {}, one),
    paysOrSleeps: (_, { step, sleep }) => Promise.race([step('pay', () => {}, one), sleep('nap', hourMs)]),
    paysTwice: (_, { step }) => Promise.all([step('a', work, one), step('b', work, one)]),
    inStep: (child, { step }) => step('wait', () => result(child), one),
    besideStep: (child, { step }) => Promise.all([step('work', work, one), result(child)]),
  };
  const batch = (name: string, uses: object, call: (items: unknown[]) => Promise<unknown[]>) =>
    task({ app: 'a', name, batch: { size: 3, waitMs: 500, ...uses }, run: call });
  const awaitAll = (items: unknown[]) => Promise.all(items.map((each) => result(each)));
  const tasks = [
    batch('batchPays', one, async (items) => items),
    batch('batchPaysOther', other, async (items) => items),
    batch('batchAwaits', {}, awaitAll),
    batch('itemAwaits', {}, async (items) => items.map((each, i) => (i === 0 ? result(each) : work()))),
    batch('paidBatchAwaits', three(2), awaitAll),
  ];
  await stage.worker(processors as never, { tasks, slots } as never);
}

/** The first run is the one to look at. */
type Situation = Submission[] | { readonly runs: Submission[]; concurrency?: number; groups?: number; slots?: number };

async function arrange(stage: SplitStage, situation: Situation): Promise<string> {
  const { budgets, apps, runs } = stage.client;
  const { runs: all, concurrency, groups, slots = 16 } = Array.isArray(situation) ? { runs: situation } : situation;
  await budgets.put('a', 'one', { concurrency: 1 });
  await budgets.put('a', 'other', { concurrency: 1 });
  await budgets.put('a', 'three', { concurrency: 3 });
  await budgets.put('a', 'plan', { per: 'tenant', concurrency: 1 });
  await budgets.put('a', 'hourly', { rate: { count: 1, perMs: hourMs } });
  await startWorker(stage, slots);
  if (groups) {
    await stage.worker({ noop: () => {} });
    await stage.split(groups);
  }
  if (concurrency) await apps.setLimits('a', { concurrency });
  const ids: string[] = [];
  for (const each of all) ids.push((await runs.submit('a', each)).id);
  await stage.elapse(28_000);
  return ids[0]!;
}

const listed = async ({ client }: SplitStage) => (await client.alarms.list()).alarms.filter(({ app }) => app !== '');
const thrice = (each: Submission): Submission[] => [each, each, each];

const deadlocks: Record<string, Situation> = {
  'a budget that several runs fill': thrice(run('awaits', three(1), three(1))),
  'a working holder that frees too little': [run('awaits', three(2), three(2)), run('work', three(1))],
  'a higher cost that comes first': [run('awaits', three(1), three(1)), run('leaf', three(3))],
  'a higher cost in another queue': [run('awaits', three(1), three(1)), run('work', three(3))],
  "a tenant's account": [run('awaits', plan('x'), plan('x')), run('work', plan('y'))],
  'two budgets': [run('awaits', one, other), run('awaits', other, one)],
  'a chain': [run('awaits', one, run('calls', {}, run('awaits', {}, one)))],
  "a key's concurrency": [run('awaits', limited, limited)],
  'ordered keys': [run('awaits', ordered('x'), ordered('y')), run('awaits', ordered('y'), ordered('x'))],
  "an app's concurrency": { runs: thrice(run('awaits')), concurrency: 3 },
  "a split app's concurrency": { runs: thrice(run('awaits')), concurrency: 3, groups: 2 },
  parts: [run('awaits', one, { ...one, parts: 2 })],
  'Promise.all': [run('awaitsAll', one, one)],
  'Promise.allSettled': [run('awaitsSettled', one, one)],
  'a callback': [run('callsBack', one, one)],
  'a key whose holder waits for the budget': [run('awaits', one, limited), run('leaf', { ...one, ...limited })],
  'an earlier run of its key and tenant': [
    run('awaits', plan('x'), { ...limited, labels: { tenant: 'x' } }),
    run('leaf', { ...plan('x'), ...limited }),
  ],
  'a late await': [run('awaitsLate', one, one)],
  "the attempt's own signal": [run('ownSignal', one, one)],
  "the step's own signal": [run('stepSignal', one, one)],
  "a step's call": [run('callsInStep', one, run('awaits', {}, one))],
  'a step that must pay': [run('awaits', one, run('pays'))],
  'a step that has paid': [run('inStep', {}, one)],
  'a flow that has woken': [run('sleeps', { ...one, ...ordered('x') }), run('awaits', one, ordered('x'))],
  'a batch that must pay': [run('awaits', one, run('batchPays'))],
  'two batches that must pay': [run('batchPays', other), run('batchPaysOther', one)],
  'the runs of a batch': thrice(run('batchAwaits', three(1), three(1))),
  'a batch that has paid': thrice(run('paidBatchAwaits', {}, three(2))),
};

for (const [name, situation] of Object.entries(deadlocks)) {
  t.test(`a deadlock with ${name} is reported`, (t) =>
    onSplitStage(
      async (stage) => {
        const { waitReason, waitsFor, state, error } = await stage.client.runs.get(await arrange(stage, situation));
        t.equal(waitReason?.code, 'runDeadlock', `${state} ${waitsFor} ${error}`);
        t.same([...new Set((await listed(stage)).map(({ kind }) => kind))], ['deadlock']);
      },
      { alarms },
    ),
  );
}

const delays: Record<string, Situation> = {
  'a rate': [run('awaits', { uses: { hourly: 1 } }, { uses: { hourly: 1 } })],
  'a working holder': [run('awaits', three(2), three(1)), run('work', three(1))],
  'a holder that awaits a working run': [run('awaits', three(2), three(1)), run('awaits', three(1), run('work'))],
  'a higher cost with a deadline': [
    run('awaits', three(1), three(1)),
    run('leaf', { ...three(3), startWithinMs: hourMs }),
  ],
  'another tenant': [run('awaits', plan('x'), plan('y')), run('work', plan('y'))],
  'a working run of the app': { runs: [run('awaits'), run('work')], concurrency: 2 },
  'a timeout of the wait': [run('timeout', one, one)],
  'a timeout of the attempt': [run('awaits', { ...one, timeoutMs: hourMs }, one)],
  'a deadline of the awaited run': [run('awaits', one, { ...one, startWithinMs: hourMs })],
  'a signal': [run('otherSignal', one, one)],
  'a race with a working run': [run('races', one, one)],
  'a payment that races a sleep': [run('awaits', one, run('paysOrSleeps'))],
  'parallel steps': [run('paysTwice')],
  'a working step beside it': [run('besideStep', {}, one)],
  'working items of its batch, which end by themselves': thrice(run('itemAwaits', three(1), three(1))),
  'the one payment of a batch': [...thrice(run('paidBatchAwaits', {}, three(1))), run('work', three(1))],
};

for (const [name, situation] of Object.entries(delays)) {
  t.test(`a wait with ${name} is no deadlock`, (t) =>
    onSplitStage(
      async (stage) => {
        const { state, waitsFor } = await stage.client.runs.get(await arrange(stage, situation));
        t.equal(state, 'RUNNING');
        t.notMatch(waitsFor, /deadlock/);
        t.same(await listed(stage), []);
      },
      { alarms },
    ),
  );
}

t.test('if prefetched runs fill the budget, the worker warns of its slots', (t) =>
  onSplitStage(async (stage) => {
    const id = await arrange(stage, { runs: thrice(run('awaits', three(1), three(1))), slots: 2 });
    const lines: string[] = [];
    for await (const { text } of stage.client.runs.logs(id)) lines.push(text);
    t.match(lines, [/each slot of this worker/]);
  }),
);

t.test('the report outlasts a scheduler, fails nothing, and ends when the budget is raised', async (t) => {
  for (const lost of [0, 1]) {
    await onSplitStage(
      async (stage) => {
        const id = await arrange(stage, [run('awaits', one, one)]);
        stage.schedulers[lost]!.kill();
        await stage.elapse(60_000);
        t.match(await listed(stage), [{ kind: 'deadlock', run: id }]);
        await stage.client.budgets.put('a', 'one', { concurrency: 2 });
        t.match(await stage.client.runs.result(id), { state: 'SUCCEEDED', attempt: 1 });
        await stage.elapse(15_000);
        t.same(await listed(stage), []);
      },
      { alarms },
    );
  }
});
