import { type TaskContext, Throttled } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

/** The step `render` awaits a helper, whose first step takes 2 s. `done` gets the steps that begin. */
function report(done: string[], elapse: (ms: number) => Promise<void>, load = () => {}) {
  const noted = (name: string, work: () => unknown) => () => {
    done.push(name);
    return work();
  };
  return async (_: unknown, { step }: TaskContext) => {
    const data = (async () => {
      await step(
        'log in',
        noted('log in', () => elapse(2_000)),
      );
      for (const page of [1, 2, 3]) await step(`load ${page}`, noted(`load ${page}`, load));
      return 7;
    })();
    return step(
      'render',
      noted('render', async () => `report ${await data}`),
    );
  };
}

const all = ['log in', 'render', 'load 1', 'load 2', 'load 3'];

t.test('a step that awaits a helper goes on when the pause is over, and no step begins before', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const done: string[] = [];
    await worker({ p: report(done, elapse) });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    await elapse(1_000);
    await client.apps.pause('a');
    await elapse(120_000);
    t.same(done, ['log in', 'render']);
    await client.apps.resume('a');
    t.match(await client.runs.result(id, 12_000), { state: 'SUCCEEDED', value: 'report 7', attempt: 1 });
    t.same(done, all);
  }),
);

t.test('a drain lets the helper of a step go on', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const done: string[] = [];
    const started = await worker({ p: report(done, elapse) });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    await elapse(1_000);
    await started.drain();
    t.match(await client.runs.get(id), { state: 'SUCCEEDED', value: 'report 7' });
    t.same(done, all);
  }),
);

t.test('the throttled step of such a helper is tried again after its time', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const done: string[] = [];
    const load = () => {
      if (done.length === 3) throw new Throttled(60_000);
    };
    await worker({ p: report(done, elapse, load) });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    await elapse(55_000);
    t.same(done, all.slice(0, 3));
    t.match(await client.runs.result(id, 30_000), { state: 'SUCCEEDED', value: 'report 7', attempt: 1 });
    t.same(done, ['log in', 'render', 'load 1', 'load 1', 'load 2', 'load 3']);
  }),
);

t.test('a step that is merely slow keeps its result, and a pause throws nothing into its flow', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    for (const stop of ['pause', 'cancel']) {
      const done: string[] = [];
      const started = await worker({
        async p(_, { step }) {
          const slow = step('slow', () => elapse(60_000).then(() => done.push('slow')), {
            undo: () => done.push('undo'),
          });
          const quick = async () => {
            await step('first', () => elapse(2_000));
            await step('second', () => done.push('second'));
          };
          await Promise.all([slow, quick()]).catch(() => done.push('caught'));
        },
      });
      const { id } = await client.runs.submit('a', { processor: 'p' });
      await elapse(1_000);
      await (stop === 'pause' ? client.apps.pause('a') : client.runs.cancel(id));
      await elapse(70_000);
      await client.apps.resume('a');
      const { state, isUndoIncomplete } = await client.runs.result(id, 10_000);
      const expected =
        stop === 'pause' ? ['SUCCEEDED', 'slow', 'second'] : ['CANCELLED', 'caught', 'slow', 'caught', 'undo'];
      t.same([state, ...done], expected);
      t.notOk(isUndoIncomplete);
      await started.stop();
    }
  }),
);

t.test('code that comes to a stored step only after a slow one is not held', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const old = await worker({ p: (_, { step, waitFor }) => step('stored', () => 1).then(() => waitFor('go')) });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    await elapse(3_000);
    await old.drain();
    await worker({
      p: (_, { step, waitFor }) =>
        Promise.all([
          step('slow', () => elapse(15_000), { catchUp: true }).then(async () => [
            await step('stored', () => 2),
            await waitFor('go'),
          ]),
          step('new', () => 3),
        ]),
    });
    await client.runs.signal(id, 'go');
    t.match(await client.runs.result(id, 17_000), { state: 'SUCCEEDED', attempt: 1 });
  }),
);
