/** A submit by name gets its task's delay, overlap and debounce. worker/settings-table.long.test.ts compares the ways to submit. */
import { z } from 'zod';
import { type TaskContext, task } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const app = 'a';
const first = (text: string): string => text[0]!;
const debounce = { key: first, delayMs: 10_000 };

function shop(stage: Stage, settings: object, workMs = 0) {
  const beganMs = stage.now();
  /** The arguments of each execution, and the second in which it began. */
  const seen: string[] = [];
  const run = async (text: string) => {
    seen.push(`${text.slice(0, 5)}@${Math.floor((stage.now() - beganMs) / 1_000)}`);
    await stage.elapse(workMs);
    return text.slice(0, 5);
  };
  const declare = (more: object) => task({ app, name: 'sync', run, ...more });
  const sync = declare(settings);
  const submit = async (text: unknown, more = {}) =>
    (await stage.client.runs.submit(app, { processor: 'sync', arguments: text, ...more })).id;
  const start = (...tasks: unknown[]) => stage.worker({}, { tasks: tasks.length > 0 ? tasks : [sync] } as never);
  return { seen, sync, declare, submit, start };
}

t.test('an update ends as a duplicate, and each id gives the run with the last arguments and labels', (t) =>
  onStage(async (stage) => {
    const { runs } = stage.client;
    const { seen, submit, start } = shop(stage, { debounce, labels: (text: string) => ({ text: text.slice(0, 5) }) });
    await start();
    const ids = [await submit('a1'), await submit('b1'), await submit('a2'), await submit('a3'.padEnd(70_000, '.'))];
    const results = await Promise.all(ids.map((id) => runs.result(id)));
    t.same(seen.sort(), ['a3...@10', 'b1@10']);
    t.same(
      results.map(({ id }) => id),
      [ids[0], ids[1], ids[0], ids[0]],
    );
    t.same([results[0]!.labels, results[0]!.value], [{ text: 'a3...' }, 'a3...']);
    const { state, duplicateOf, labels, arguments: kept } = await runs.get(ids[2]!);
    t.same([state, duplicateOf, labels, kept.length], ['CANCELLED', ids[0], undefined, 0]);
    t.same(await stage.client.dead.list(app), []);
  }),
);

t.test("a debounced run executes with the defaults from which its last update's labels were computed", (t) =>
  onStage(async (stage) => {
    let count = 0;
    const schema = z.object({ ticket: z.string().default(() => `${++count}`) });
    const labels = (args: object) => args;
    const { submit, start } = shop(stage, { debounce: { key: 'all', delayMs: 1_000 }, schema, labels, run: labels });
    await start();
    const [id] = [await submit({}), await submit({})];
    const run = await stage.client.runs.result(id);
    t.same(run.value, run.labels);
  }),
);

t.test('the client that has created a run gets its last arguments with the result', (t) =>
  onStage(async (stage) => {
    const { submit, start } = shop(stage, { debounce: { key: first, delayMs: 100 } });
    await start();
    const id = await submit('a1');
    await submit('a2');
    t.equal(Buffer.from((await stage.client.runs.result(id)).arguments).toString(), '"a2"');
  }),
);

for (const [name, settings, expected] of [
  ['delayMs', { delayMs: 10_000 }, ['a1@10', 'a2@12', 'b1@12']],
  ['debounce', { debounce }, ['a2@12', 'b1@12']],
  ['maxDelayMs', { debounce: { ...debounce, maxDelayMs: 11_000 } }, ['a2@11', 'b1@12']],
  ['skip', { overlap: 'skip', key: first }, ['a1@5', 'b1@5']],
  ['cancel-previous', { overlap: 'cancel-previous', key: first }, ['a2@5', 'b1@5']],
] as const) {
  t.test(`${name} holds for submits from before the first declaration, counted from them`, (t) =>
    onStage(async (stage) => {
      const { seen, submit, start } = shop(stage, settings);
      await submit('a1');
      await stage.elapse(2_000);
      await Promise.all([submit('a2'), submit('b1')]);
      await stage.elapse(3_000);
      await start();
      await stage.elapse(20_000);
      t.same(seen.sort(), expected);
    }),
  );
}

for (const [name, settings, expected] of [
  ['debounce', { debounce: { key: first, delayMs: 0 } }, 'a1199'],
  ['skip', { overlap: 'skip', key: first }, 'a0'],
  ['cancel-previous', { overlap: 'cancel-previous', key: first }, 'a1199'],
  ['skip without a key', { overlap: 'skip' }, 'a0'],
] as const) {
  t.test(`${name}: one run executes for a backlog, however long its keys take, also across an outage`, (t) =>
    onStage(async (stage) => {
      const { seen, submit, start } = shop(stage, settings);
      await (await start()).drain();
      await submit('a0');
      await stage.elapse(1_000);
      const rest = Array.from({ length: 1_199 }, (_, i) => ({ processor: 'sync', arguments: `a${i + 1}` }));
      await stage.client.runs.submitMany(app, rest);
      await stage.outage(1_000);
      await start();
      await stage.elapse(10_000);
      t.same(
        seen.map((each) => each.split('@')[0]),
        [expected],
      );
    }),
  );
}

for (const [name, settings] of [
  ['debounce', { debounce }],
  ['cancel-previous', { overlap: 'cancel-previous', key: first }],
] as const) {
  t.test(`${name}: a submit whose key comes late doesn't replace a newer one that had the task`, (t) =>
    onStage(async (stage) => {
      const { seen, sync, submit, start } = shop(stage, settings);
      await (await start()).drain();
      await submit('a1');
      await stage.client.submit(sync, 'a2');
      await stage.elapse(20_000);
      await start();
      await stage.elapse(20_000);
      t.match(seen.join(), /^a2@\d+$/);
    }),
  );
}

t.test("the caller's own settings win, and so does its null", async (t) => {
  const executed = async (settings: object, more: (nowMs: number) => object): Promise<string[]> => {
    let all: string[] = [];
    await onStage(async (stage) => {
      const { seen, sync, submit, start } = shop(stage, settings, 500);
      await start();
      const given = more(stage.now());
      await Promise.all([submit('a1', given), submit('a2', given)]);
      if (Object.values(given).includes(null)) await stage.client.submit(sync, 'a3', given);
      await stage.elapse(20_000);
      all = seen.sort();
    });
    return all;
  };
  t.same(await executed({ delayMs: 10_000 }, () => ({ delayMs: 0 })), ['a1@0', 'a2@0']);
  t.same(await executed({ delayMs: 10_000 }, (nowMs) => ({ runAtMs: nowMs + 2_000 })), ['a1@2', 'a2@2']);
  t.same(await executed({ delayMs: 10_000 }, () => ({ debounce: { key: 'k', delayMs: 3_000 } })), ['a2@3']);
  t.same(await executed({ debounce }, () => ({ delayMs: 0 })), ['a1@0', 'a2@0']);
  t.same(await executed({ debounce }, () => ({ key: 'k', overlap: 'skip' })), ['a1@0']);
  t.same(await executed({ debounce }, () => ({ debounce: null })), ['a1@0', 'a2@0', 'a3@0']);
  t.same(await executed({ overlap: 'skip' }, () => ({ overlap: null })), ['a1@0', 'a2@0', 'a3@0']);
  t.same(await executed({ overlap: 'skip', key: first }, () => ({ key: 'own' })), ['a1@0']);
});

t.test('a deploy that adds a setting drops none of the runs that wait, and one that removes it frees new runs', (t) =>
  onStage(async (stage) => {
    const { seen, declare, submit, start } = shop(stage, { overlap: 'cancel-previous' });
    await (await start(declare({}))).drain();
    await Promise.all([submit('a1'), submit('a2')]);
    await (await start()).drain();
    await (await start(declare({ debounce }))).drain();
    await Promise.all([submit('a3'), submit('a4')]);
    await start(declare({ priority: 1 }));
    await stage.elapse(20_000);
    t.equal(seen.length, 4);
  }),
);

t.test(
  'a skipped or merged submit leaves its idempotency key and its signal to the run that does the work',
  async (t) => {
    for (const settings of [{ overlap: 'skip' }, { debounce }]) {
      await onStage(async (stage) => {
        const { runs } = stage.client;
        const run = async (_: string, { waitFor }: TaskContext) => [
          (await waitFor('go'))!.value,
          (await waitFor('go'))!.value,
        ];
        const { submit, start } = shop(stage, { ...settings, run });
        await start();
        const signal = (key: string) =>
          runs.signal({ app, idempotencyKey: key }, 'go', key, { submit: { processor: 'sync', arguments: 'a' } });
        await signal('one');
        await signal('two');
        const id = await submit('a', { idempotencyKey: 'one' });
        await stage.outage(1_000);
        t.same((await runs.result(id)).value, ['one', 'two']);
        t.equal(await submit('a', { idempotencyKey: 'two' }), id);
      });
    }
  },
);

t.test('a run whose debounce key fails is a dead letter, and holds no other run back', (t) =>
  onStage(async (stage) => {
    const { seen, submit, start } = shop(stage, { debounce });
    await start();
    const id = await submit('');
    await submit('a1');
    t.match(await stage.client.runs.result(id), { state: 'DEAD', error: /could compute the debounce/ });
    await stage.elapse(20_000);
    t.same(seen, ['a1@10']);
  }),
);

t.test('a child by name cancels its rivals, but never its own caller, and a cancelled run says why', (t) =>
  onStage(async (stage) => {
    const run = async (text: string, { call, sleep }: TaskContext): Promise<unknown> => {
      if (text === 'a waits') return sleep('long', 60_000);
      return text === 'b calls' ? call('child', { processor: 'sync', arguments: 'b' }) : text;
    };
    const { sync, submit, start } = shop(stage, { overlap: 'cancel-previous', key: first, run });
    const flow = task({
      app,
      name: 'flow',
      run: (_: undefined, { call }) => call('child', { processor: 'sync', arguments: 'a' }),
    });
    await start(sync, flow);
    const waiting = await submit('a waits');
    t.equal(await stage.client.run(flow), 'a');
    t.match(await stage.client.runs.get(waiting), {
      state: 'CANCELLED',
      error: /by a newer run/,
      duplicateOf: undefined,
    });
    t.match(await stage.client.runs.result(await submit('b calls')), { value: 'b' });
  }),
);
