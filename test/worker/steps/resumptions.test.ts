import { runProcessor } from '../../../src/worker/testing.js';
import { type ProcessorContext, Worker } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { FakeJournal, type Flow } from './fake-journal.js';

t.test('each line and each progress is written once', async (t) => {
  const journal = new FakeJournal();
  const flow: Flow = async ({ log, progress, step, waitFor, defer }) => {
    log('begun');
    defer(() => log('-'));
    await step('a', () => log('in a'));
    progress(0.5);
    await Promise.all(['x', 'y', 'z'].map((name) => waitFor(name).then(() => log(name))));
    log('done');
  };
  await journal.run(flow);
  for (const name of ['y', 'z', 'x']) {
    journal.signal(name, 1);
    await journal.run(flow);
  }
  t.same(journal.lines, ['begun', 'in a', '0.5', '-', 'y', '-', 'z', '-', 'x', 'done', '-']);
});

t.test('a resumption that fails on its way keeps the lines that say why', async (t) => {
  const journal = new FakeJournal();
  await journal.run(({ sleep }) => sleep('s', 5));
  await journal.run(({ log }) => Promise.reject(log('no database')));
  t.same(journal.lines, ['no database']);
});

t.test('patched is false only for a run that had passed its place, and stays the same', async (t) => {
  const old: Flow = async ({ step, sleep }) => {
    await step('first', () => 1);
    for (const name of ['week 1', 'week 2', 'end']) await sleep(name, 5);
  };
  for (const [executions, expected] of [true, true, false, false].entries()) {
    for (const hasSeenEntries of [true, false]) {
      const journal = new FakeJournal();
      const closeAll = (): void => [...journal.open.keys()].forEach((name) => void journal.close(name));
      for (let i = 0; i < executions; i++) await journal.run(old).then(closeAll);
      if (!hasSeenEntries) journal.seenEntries = 0;
      const answers = new Set<boolean>();
      const flow: Flow = async ({ step, sleep, patched }) => {
        await step('first', () => 1);
        await sleep('week 1', 5);
        await step('added', () => 1, { catchUp: true });
        if (await patched('grace')) await sleep('grace', 5);
        answers.add(await patched('grace')).add(await patched('second'));
        for (const name of ['week 2', 'end', 'more']) await sleep(name, 5);
        return 1;
      };
      while ((await journal.run(flow)).value === undefined) closeAll();
      t.same([...answers], [expected], `after ${executions} old executions`);
    }
  }
});

t.test('patched in the first line, and in parallel branches', async (t) => {
  const journal = new FakeJournal();
  await journal.run(({ waitFor }) => Promise.all([waitFor('a'), waitFor('b')]));
  journal.signal('a', 1);
  await journal.run(({ waitFor }) => Promise.all([waitFor('a'), waitFor('b')]));
  journal.signal('b', 1);
  const { value } = await journal.run(({ waitFor, patched }) =>
    Promise.all([patched('top'), ...['a', 'b'].map((name) => waitFor(name).then(() => patched(name)))]),
  );
  t.same(value, [false, false, true]);
});

t.test('each wait of a name takes the next signal, also after a timeout', async (t) => {
  for (const name of ['signed', 'x'.repeat(256)]) {
    const flow = async (_: unknown, { waitFor }: ProcessorContext) => {
      const values: unknown[] = [];
      while (values.length < 4) values.push((await waitFor(name, { timeoutMs: 1_000 }))?.value ?? 'none');
      return values;
    };
    const signals = [0, 0, 1_500].map((afterMs, value) => ({ name, value, afterMs }));
    t.match(await runProcessor(flow, null, { signals }), { value: [0, 1, 'none', 2] });
  }
  const { report } = await new FakeJournal().run(({ waitFor }) => Promise.all([waitFor('a'), waitFor('a')]));
  t.match(report, { error: /is still open: .*cancel it first/ });
});

t.test('with stepRetry, finally sees no passing error; the nearest setting counts', async (t) => {
  const calls: string[] = [];
  const run = async (options: object, { step }: ProcessorContext) => {
    try {
      await step('pay', () => (calls.push('pay') < 3 ? Promise.reject(new Error('down')) : 1), options);
    } finally {
      await step('unlock', () => calls.push('unlock'));
    }
  };
  t.match(await runProcessor(run, {}, { stepRetry: {} }), { outcome: 'succeeded' });
  t.same(calls.splice(0), ['pay', 'pay', 'pay', 'unlock']);
  await runProcessor({ run, stepRetry: { attemptsMax: 2 } }, {}, { stepRetry: {} });
  t.same(calls.splice(0), ['pay', 'pay', 'unlock']);
  await runProcessor({ process: run, stepRetry: {} }, { retry: { attemptsMax: 1 } });
  t.same(calls.splice(0), ['pay', 'unlock']);
  const options = { servers: ['127.0.0.1:1'], app: 'a', processors: { run }, stepRetry: { attemptsMax: 0 } };
  t.throws(() => new Worker(options), /stepRetry.attemptsMax is 0/);
});
