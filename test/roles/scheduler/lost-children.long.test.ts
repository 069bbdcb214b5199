/** What a caller gets from a child that has left no outcome of its own. */
import { NonRetryable, type TaskContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

const fates = ['was erased', 'was purged', 'was purged long ago', 'was replayed and purged long ago'];

for (const app of ['a', 'b']) {
  for (const fate of app === 'b' ? [...fates, 'has expired'] : fates) {
    t.test(`a caller's replay does not use the keys of an undone child in app ${app} that ${fate}`, (t) =>
      onStage(
        async ({ client: { runs, dead, apps }, worker, elapse, outage }) => {
          const keys: string[] = [];
          let isDown = true;
          const stay = async (_: unknown, { step }: TaskContext): Promise<void> => {
            await step('room', ({ idempotencyKey }) => keys.push(idempotencyKey), { undo: () => {} });
            if (isDown) throw new NonRetryable('declined');
          };
          const trip = (_: unknown, { call }: TaskContext) => call('stay', { app, processor: 'stay' });
          await worker({ trip, stay, noop() {} });
          await worker({ stay, noop() {} }, { app: 'b' });
          let { id } = await runs.submit('a', { processor: 'trip' });
          await elapse(5_000);
          const child = (await dead.list(app)).find((each) => each.id !== id)!.id;
          if (fate === 'was erased') await runs.erase(child);
          if (fate.startsWith('was purged')) await dead.purge(child);
          if (fate.startsWith('was replayed')) await dead.purge((await runs.result((await dead.replay(child)).id)).id);
          if (fate === 'has expired') await apps.setRetention(app, { failedMs: 60_000 });
          await elapse(61_000);
          // The wipe after an erasure makes the server start from a checkpoint.
          for (let i = 0; i < 4; i++) await runs.erase((await runs.submit(app, { processor: 'noop' })).id);
          await apps.wipe(app);
          await outage(100);
          isDown = false;
          for (let round = 0; round < 2; round++) {
            ({ id } = await dead.replay(id));
            const { state, error } = await runs.result(id);
            if (!t.match([state, error], ['DEAD', /replay (from this step|with fromStep)/])) return;
          }
          t.match(await runs.result((await dead.replay(id, { fromStep: 'stay' })).id), { state: 'SUCCEEDED' });
          t.same([...new Set(keys)], keys);
        },
        { endedRunsMax: fate.endsWith('long ago') ? 1 : 100 },
      ),
    );
  }

  for (const summary of [undefined, 'total']) {
    t.test(`a child in app ${app} fails if its time is over after its parts, with the summary ${summary}`, (t) =>
      onStage(async ({ client: { runs }, worker, runtime: { clock } }) => {
        const count = () => new Promise((resolve) => clock.timer(1_500, () => resolve(1)));
        const child = { app, processor: 'count', parts: 1, finishWithinMs: 1_000, ...(summary && { summary }) };
        const report = (_: unknown, { call }: TaskContext) => call('count', child);
        await worker({ report, count, total: () => 1 });
        await worker({ count, total: () => 1 }, { app: 'b' });
        const { id } = await runs.submit('a', { processor: 'report', retry: { attemptsMax: 1 } });
        t.match(await runs.result(id), { state: 'DEAD', error: /overdue/ });
      }),
    );
  }
}
