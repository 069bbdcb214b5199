import type { Submission } from '../../../../src/model/job-definition.js';
import type { ProcessorContext } from '../../../../src/worker/worker.js';
import t from '../../../support/tap.js';
import { range } from '../policy-world.js';
import { onSplitStage, type SplitStage } from '../split/split-stage.js';

const hourMs = 3_600_000;
const alarms = { outlet: { settings: { receivers: ['chat'], rules: [] }, send: async () => {} } };

/** A flow that waits until all runs have their places, and then calls the child that its arguments describe. */
const flow =
  (wait: (child: Promise<unknown>, context: ProcessorContext) => Promise<unknown>) =>
  async (child: unknown, context: ProcessorContext) => {
    await context.sleep('gather', 3_000);
    await wait(context.call('child', child as never), context);
  };
const processors = {
  leaf: () => {},
  idle: (_: unknown, { waitFor }: ProcessorContext) => waitFor('go'),
  calls: flow((child) => child),
  inStep: flow((child, { step }) => step('use', async () => await child)),
  orSleep: flow((child, { sleep }) => Promise.race([child, sleep('limit', hourMs)])),
  orSignal: flow((child, { waitFor }) => Promise.race([child, waitFor('stop')])),
  orTimeout: flow((child, { waitFor }) => Promise.race([child, waitFor('stop', { timeoutMs: hourMs })])),
  orChild: flow((child, { call }) => Promise.race([child, call('other', { processor: 'idle' })])),
  undoes: (child: unknown, { waitFor, call }: ProcessorContext) =>
    waitFor('go').catch(() => call('undo', { ...(child as object), cancellable: false } as never)),
};

const ordered = (key: string) => ({ key, ordered: true });
const limited = (key: string, concurrency = 1) => ({ key, concurrency });
const calling = (own: object, child: object): Submission => ({
  processor: 'calls',
  arguments: { processor: 'leaf', ...child },
  retry: { attemptsMax: 1 },
  ...own,
});
const submit = ({ client }: SplitStage, ...all: Submission[]): Promise<string[]> =>
  Promise.all(all.map(async (each) => (await client.runs.submit('a', each)).id));
const crossed = (stage: SplitStage, own: object = {}, child: object = {}): Promise<string[]> =>
  submit(
    stage,
    calling({ ...ordered('x'), ...own }, { ...ordered('y'), ...child }),
    calling(ordered('y'), ordered('x')),
  );
const listed = async ({ client }: SplitStage) => (await client.alarms.list()).alarms.filter(({ app }) => app !== '');

/** Runs in five apps, so that the cycle passes both schedulers. */
async function ringOfApps(stage: SplitStage, last: object): Promise<string[]> {
  const apps = ['b', 'c', 'd', 'e', 'f'];
  for (const app of apps) await stage.worker(processors, { app });
  const ring = apps.map(async (app, i) => {
    const child = { ...limited('x'), app: apps.at(i - 1), delayMs: 500, ...(i === 0 && last) };
    return (await stage.client.runs.submit(app, calling(limited('x'), child))).id;
  });
  return Promise.all(ring);
}

/** Resolves with the ids of runs that wait. */
type Situation = (stage: SplitStage) => Promise<string[]>;

const deadlocks: Record<string, Situation> = {
  'ordered keys': (stage) => crossed(stage),
  'an open wait for a signal': (stage) => crossed(stage, { processor: 'orSignal' }),
  'a step that awaits its call': (stage) => crossed(stage, { processor: 'inStep' }),
  'a step that keeps a permit': (stage) =>
    submit(stage, calling({ ...limited('x'), processor: 'inStep' }, ordered('y')), calling(ordered('y'), limited('x'))),
  'twelve keys': (stage) =>
    submit(stage, ...range(12).map((i) => calling(ordered(`${i}`), ordered(`${(i + 1) % 12}`)))),
  'all holders of two limits': (stage) =>
    submit(stage, ...range(6).map((i) => calling(limited(`${i % 2}`, 3), limited(`${(i + 1) % 2}`, 3)))),
  'a stricter run in the line at a gate': (stage) =>
    submit(
      stage,
      calling(limited('x', 5), ordered('y')),
      { processor: 'leaf', ...limited('x'), delayMs: 1_000 },
      calling(ordered('y'), limited('x', 5)),
    ),
  'a grandchild': (stage) =>
    submit(stage, calling(ordered('x'), calling({}, limited('y'))), calling(limited('y'), ordered('x'))),
  parts: (stage) =>
    submit(stage, calling(ordered('x'), { ...limited('y'), parts: 3 }), calling(limited('y'), ordered('x'))),
  'the undoing of a replaced run': async (stage) => {
    const newest = { processor: 'undoes', key: 'x', overlap: 'cancel-previous' };
    return submit(stage, calling(newest, ordered('y')), calling(ordered('y'), newest));
  },
  'the undoing of a cancelled child': async (stage) => {
    const child = { processor: 'undoes', arguments: { processor: 'leaf', ...ordered('y') } };
    const [caller] = await submit(stage, calling(ordered('x'), child));
    const ids = await submit(stage, calling(ordered('y'), ordered('x')));
    await stage.elapse(5_000);
    await stage.client.runs.cancel(caller!);
    return ids;
  },
  "a job's turn": async (stage) => {
    await stage.client.jobs.put('a', 'j', calling({}, ordered('x')) as never);
    const first = await stage.client.jobs.run('a', 'j');
    await stage.elapse(500);
    await stage.client.jobs.put('a', 'j', { processor: 'leaf', ...ordered('x') });
    return [first.id, (await stage.client.jobs.run('a', 'j')).id];
  },
  'ordered keys, with a debounced run behind them': async (stage) => {
    const debounced = { ...calling({}, { ...ordered('x'), delayMs: 1 }), debounce: { key: 'd', delayMs: 100 } };
    const ids = [...(await crossed(stage)), ...(await submit(stage, debounced))];
    await stage.elapse(1_000);
    return [...ids, ...(await submit(stage, debounced))];
  },
};

for (const [name, arrange] of Object.entries(deadlocks)) {
  t.test(`a deadlock through ${name} is reported until a named run is cancelled`, (t) =>
    onSplitStage(
      async (stage) => {
        const { runs } = stage.client;
        await stage.worker(processors);
        const ids = await arrange(stage);
        await stage.elapse(25_000);
        const raised = await listed(stage);
        t.same(
          raised.map(({ kind, app }) => [kind, app]),
          [['deadlock', 'a']],
        );
        for (const id of ids) {
          const { waitsFor, waitReason } = await runs.get(id);
          t.equal(waitReason?.code, 'runDeadlock');
          t.ok(waitsFor.includes(raised[0]!.error), waitsFor);
        }
        // A run that is undoing its work ends only with force.
        const named = await runs.get(raised[0]!.run);
        await runs.cancel(named.id, { force: named.state === 'CANCELLING' });
        await stage.elapse(15_000);
        t.same(await listed(stage), []);
        for (const id of ids) t.not((await runs.get(id)).waitReason?.code, 'runDeadlock');
      },
      { alarms },
    ),
  );
}

const delays: Record<string, Situation> = {
  'a race with a sleep': (stage) => crossed(stage, { processor: 'orSleep' }),
  "a race with a signal's timeout": (stage) => crossed(stage, { processor: 'orTimeout' }),
  'a race with another child': (stage) => crossed(stage, { processor: 'orChild' }),
  "an attempt's timeout": (stage) => crossed(stage, { processor: 'inStep', timeoutMs: hourMs }),
  "a child's deadline": (stage) => crossed(stage, {}, { startWithinMs: hourMs }),
  'a deadline at another scheduler': (stage) => ringOfApps(stage, { startWithinMs: hourMs }),
  'a holder that can go on': (stage) =>
    submit(
      stage,
      calling(limited('x', 2), ordered('y')),
      { processor: 'idle', ...limited('x', 2) },
      calling(ordered('y'), limited('x', 2)),
    ),
  "a job's next fire": async (stage) => {
    const job = { ...calling(ordered('x'), ordered('y')), everyMs: hourMs, overlap: 'cancel-previous' };
    await stage.client.jobs.put('a', 'j', job as never);
    await stage.client.jobs.run('a', 'j');
    return submit(stage, calling(ordered('y'), ordered('x')));
  },
};

for (const [name, arrange] of Object.entries(delays)) {
  t.test(`a cycle with ${name} is no deadlock`, (t) =>
    onSplitStage(
      async (stage) => {
        await stage.worker(processors);
        const ids = await arrange(stage);
        await stage.elapse(20_000);
        t.same(await listed(stage), []);
        for (const id of ids) {
          const { endedMs, waitsFor } = await stage.client.runs.get(id);
          t.equal(endedMs, 0);
          t.notMatch(waitsFor, /deadlock/);
        }
      },
      { alarms },
    ),
  );
}

t.test('each app of a deadlock gets one alarm, which outlasts its scheduler', (t) =>
  onSplitStage(
    async (stage) => {
      const ids = await ringOfApps(stage, {});
      await stage.elapse(25_000);
      const raised = await listed(stage);
      t.same(raised.map(({ app }) => app).sort(), ['b', 'c', 'd', 'e', 'f']);
      t.equal(new Set(raised.map(({ error }) => error)).size, 1);
      for (const id of ids)
        t.match((await stage.client.runs.get(id)).waitReason, { more: 2, first: { code: 'steps' } });
      stage.schedulers[0]!.kill();
      await stage.elapse(45_000);
      t.same(await listed(stage), raised);
      await stage.client.runs.cancel(ids[2]!);
      await stage.elapse(15_000);
      t.same(await listed(stage), []);
    },
    { alarms },
  ),
);
