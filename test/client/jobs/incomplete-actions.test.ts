/** A bulk action or an erasure that leaves runs does the rest, and then says so. */
import { IncompleteError, type TaskdClient } from '../../../src/client/client.js';
import { NonRetryable, type ProcessorContext, task } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const labels = { tenant: 'acme' };
const send = task({ app: 'a', name: 'send', labels: (tenant: string) => ({ tenant }), run() {} });
const startSender = ({ worker }: Stage) => worker({}, { tasks: [send] } as never);

t.test('an action fails only if a run that it could concern still waits for its labels', (t) =>
  onStage(async (stage) => {
    const { bulk, runs } = stage.client;
    await (await startSender(stage)).drain();
    await stage.client.submit(send, 'acme', { delayMs: 60_000 });
    const { id } = await runs.submit('a', { processor: 'send', arguments: 'acme', delayMs: 60_000 });
    const cancel = async (more = {}) => (await bulk.runs('a', 'cancel', { labels, ...more })).apply();
    const error = await cancel().catch((error: unknown) => error);
    t.ok(error instanceof IncompleteError);
    t.match(error, { progress: { total: 1, done: 1, unpreparedTasks: ['send'] }, left: [] });
    t.match(await cancel({ processor: 'other' }), { total: 0 });
    t.match(await cancel({ text: 'beta' }), { total: 0 });
    t.match(await (await bulk.runs('a', 'purge', { labels })).apply(), { total: 0 });
    await runs.cancel(id);
    await stage.client.submit(send, 'acme', { delayMs: 60_000 });
    t.match(await cancel(), { done: 1, unpreparedTasks: ['send'] }, 'no repeat would find the cancelled run');
  }),
);

t.test('an action waits for a connected worker to compute the labels', (t) =>
  onStage(async (stage) => {
    const { bulk, runs } = stage.client;
    await startSender(stage);
    await runs.submit('a', { processor: 'send', arguments: 'acme', delayMs: 60_000 });
    t.match(await (await bulk.runs('a', 'cancel', { labels })).apply(), { done: 1 });
  }),
);

for (const action of ['cancel', 'erase'] as const) {
  for (const attemptMs of [2_000, 20_000]) {
    t.test(`to ${action} runs that wait for a retry, while one executes it for ${attemptMs} ms`, (t) =>
      onStage(async ({ client, worker, elapse }) => {
        const p = (_: unknown, { attempt }: ProcessorContext) =>
          elapse(attempt === 1 ? 0 : attemptMs).then(() => Promise.reject(new Error('down')));
        await worker({ p });
        const submit = (firstMs: number) =>
          client.runs.submit('a', { processor: 'p', retry: { attemptsMax: 5, delaysMs: [firstMs, 600_000] } });
        const [{ id }] = [await submit(1_000), await submit(600_000)];
        await elapse(500);
        const { apply } = await client.bulk.runs('a', action, { states: ['RETRY_WAIT'] });
        await elapse(1_000);
        if (attemptMs === 2_000) t.same(await apply(), { total: 2, done: 2, skipped: 0 });
        else await t.rejects(apply(), { progress: { total: 2, done: 1, skipped: 0 }, left: [id], message: /busy/ });
      }),
    );
  }
}

type Erase = (client: TaskdClient, id: string, options: object) => Promise<{ undoIncomplete?: readonly string[] }>;
const erasures: Record<string, Erase> = {
  'of one run': ({ runs }, id, options) => runs.erase(id, options),
  'by a label': async ({ bulk }, _, options) => (await bulk.runs('a', 'erase', { labels })).apply(options),
  'of an app': ({ apps }, _, options) => apps.remove('a', { ...options, erase: true }),
};

for (const [name, erase] of Object.entries(erasures)) {
  t.test(`an erasure ${name} leaves an incomplete undoing, unless it is told so, or a replay has finished that`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      let isOpen = false;
      const undo = async () => isOpen || Promise.reject(new NonRetryable('the bank is closed'));
      const order = async (isSoldOut: boolean, { step, waitFor }: ProcessorContext): Promise<void> => {
        await step('charge', () => 1, { undo });
        await (isSoldOut ? Promise.reject(new NonRetryable('no seats')) : waitFor('packed'));
      };
      await worker({ order });
      const submit = async (isSoldOut: boolean): Promise<string> => {
        const { id } = await client.runs.submit('a', { processor: 'order', arguments: isSoldOut, labels });
        await elapse(3_000);
        return id;
      };
      const waiting = await submit(false);
      await t.rejects(
        erase(client, waiting, {}),
        { left: [waiting], message: /undoing/ },
        'the undo fails during the erasure',
      );
      await t.rejects(erase(client, waiting, { force: true }), { left: [waiting], message: /withUndoIncomplete/ });
      t.match(await client.runs.get(waiting), { labels, error: /"charge"/ });
      t.same((await erase(client, waiting, { withUndoIncomplete: true })).undoIncomplete, [waiting]);

      const dead = await submit(true);
      await t.rejects(erase(client, dead, {}), { left: [dead], message: /undoing/ });
      isOpen = true;
      await client.runs.result((await client.dead.replay(dead)).id);
      await erase(client, dead, {});
      t.equal((await client.runs.get(dead)).isErased, true);
    }),
  );
}
