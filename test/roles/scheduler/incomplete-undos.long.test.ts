/** Who learns of a run whose undoing is incomplete: alarms, figures, and the answer of an erasure. */
import type { AlarmMessage } from '../../../src/model/alarm-rules.js';
import { NonRetryable, type TaskContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage } from './policy-world.js';
import { onSplitStage } from './split/split-stage.js';

const fail = (): never => {
  throw new Error('the bank is closed');
};
const slowRetry = { attemptsMax: 5, delaysMs: [60_000] };

/** Its undo works only if it is told so. */
async function order(isUndoable: unknown, { step, waitFor }: TaskContext): Promise<void> {
  await step('charge', () => 1, { undo: isUndoable ? () => {} : fail, undoRetry: slowRetry });
  await waitFor('packed');
}

t.test('such a run is counted, listed and raises an alarm, until it is replayed', async (t) => {
  const sent: AlarmMessage[] = [];
  const send = async (_: string, message: AlarmMessage): Promise<void> => void sent.push(message);
  const rules = [{ apps: ['*'], jobs: ['*'], limits: { undoIncomplete: 0 }, receivers: ['chat'] }];
  const outlet = { settings: { rules, receivers: ['chat'], healthReceivers: [] }, send };
  await onSplitStage(
    async (stage) => {
      const { client, metrics } = stage;
      let isOpen = false;
      const trip = async (_: unknown, { step }: TaskContext): Promise<void> => {
        await step('charge', () => 1, { undo: () => isOpen || fail(), undoRetry: { attemptsMax: 1 } });
        throw new NonRetryable('no seats');
      };
      await stage.worker({ trip });
      const { id } = await client.runs.submit('a', { processor: 'trip' });
      await stage.elapse(20_000);
      const listed = async () => (await client.apps.processors('a')).processors[0]!.undoIncomplete;
      t.same(await listed(), [id]);
      t.match(sent, [{ kind: 'undoIncomplete', alarms: [{ alarm: { error: /the undo of "charge" has failed/ } }] }]);
      t.match((await client.alarms.list()).alarms, [{ kind: 'undoIncomplete', run: id, processor: 'trip' }]);

      isOpen = true;
      await client.dead.replay(id);
      await stage.elapse(20_000);
      t.same([await listed(), (await client.alarms.list()).alarms], [undefined, []]);
      t.equal((await client.apps.stats('a')).undoIncompleteTotal, 1);
      const families = metrics.map(
        (each) => each.families().find(({ name }) => name === 'runs_undo_incomplete_total')!,
      );
      t.match(
        families.flatMap((family) => [...family.read()]),
        [{ labels: { app: 'a' }, value: 1 }],
      );
    },
    { alarms: { outlet } },
  );
});

t.test('the dead descendants of an undone run are not replayed, unless they have work left to undo', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const trip = async (_: unknown, { step, call }: TaskContext): Promise<void> => {
      await step('room', () => 1, { undo: () => {} });
      await Promise.allSettled([call('half', { processor: 'half' }), call('pay', { app: 'b', processor: 'pay' })]);
      throw new NonRetryable('no seats');
    };
    const half = async (_: unknown, { step }: TaskContext): Promise<void> => {
      await step('seat', () => 1, { undo: fail, undoRetry: { attemptsMax: 1 } });
      throw new NonRetryable('no meal');
    };
    const pay = (_: unknown, { call }: TaskContext) => call('card', { processor: 'card', parts: 1 });
    const card = () => Promise.reject(new NonRetryable('declined'));
    await worker({ trip, half });
    await worker({ pay, card }, { app: 'b' });
    await client.runs.submit('a', { processor: 'trip' });
    await elapse(20_000);
    const letters = await client.dead.list('b');
    t.equal(letters.length, 3);
    for (const { id } of letters)
      await t.rejects(client.dead.replay(id), { hint: 'superseded', message: /a run that was undone/ });
    for (const { id } of await client.dead.list('a')) await t.resolves(client.dead.replay(id));
  }),
);

for (const app of ['a', 'b']) {
  for (const how of ['fails', 'is cancelled']) {
    t.test(`a caller names a child in app ${app} that ${how}, and leaves work behind`, (t) =>
      onStage(async ({ client, worker, elapse }) => {
        const trip = async (_: unknown, { step, call }: TaskContext): Promise<void> => {
          await step('room', () => 1, { undo: () => {} });
          await call('pay', { app, processor: 'pay' });
        };
        const pay = async (_: unknown, { step, waitFor }: TaskContext): Promise<void> => {
          await step('charge', () => 1, { undo: fail, undoRetry: { attemptsMax: 1 } });
          if (how === 'fails') throw new NonRetryable('no receipt');
          await waitFor('packed');
        };
        await worker({ trip });
        await worker({ pay }, { app });
        const { id } = await client.runs.submit('a', { processor: 'trip', retry: { attemptsMax: 1 } });
        await elapse(10_000);
        if (how !== 'fails') await client.runs.cancel(id);
        await elapse(10_000);
        t.match(await client.runs.get(id), { isUndoIncomplete: true, error: /the outcome of "pay" is unknown/ });
      }),
    );
  }
}

t.test('an erasure with force waits 10 s, and lists the runs and descendants that it has cut off', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const parent = (_: unknown, { call }: TaskContext) => call('c', { app: 'b', processor: 'order' });
    const stuck = async (_: unknown, { step, waitFor }: TaskContext): Promise<void> => {
      await step('charge', () => 1, { undo: () => elapse(600_000) });
      await waitFor('packed');
    };
    await worker({ order, parent, stuck });
    await worker({ order }, { app: 'b' });
    const submit = async (processor: string, args?: unknown): Promise<string> => {
      const { id } = await client.runs.submit('a', { processor, arguments: args, labels: { customer: 'c17' } });
      await elapse(1_000);
      return id;
    };
    t.same(await client.runs.erase(await submit('order', true)), { undoIncomplete: [] });

    const executing = await submit('stuck');
    const beganMs = now();
    t.same(await client.runs.erase(executing, { force: true }), { undoIncomplete: [executing] });
    t.equal(Math.round((now() - beganMs) / 1_000), 10);
    t.match(await client.runs.get(executing), { state: 'CANCELLING', isUndoIncomplete: true });

    await submit('order', true);
    const child = (await client.runs.steps(await submit('parent')))[0]!.child!.runId!;
    const { undoIncomplete = [] } = await (await client.bulk.runs('a', 'erase', { labels: { customer: 'c17' } })).apply(
      { force: true },
    );
    t.ok(undoIncomplete.includes(child));

    const { id } = await client.runs.submit('b', { processor: 'order', arguments: true });
    await elapse(1_000);
    t.same(
      (await client.apps.remove('b', { erase: true, force: true })).undoIncomplete.toSorted(),
      [child, id].toSorted(),
    );
  }),
);

t.test('the history keeps the flag, also in an erased copy', async (t) => {
  await onSplitStage(async (stage) => {
    const { client } = stage;
    await stage.worker({ order });
    const { id } = await client.runs.submit('a', { processor: 'order' });
    await stage.elapse(1_000);
    await client.runs.cancel(id);
    await stage.elapse(1_000);
    await client.runs.cancel(id, { force: true });
    await stage.elapse(10_000);
    t.match((await client.runs.historyPage()).runs, [{ id, isUndoIncomplete: true }]);
    await client.runs.erase(id, { withUndoIncomplete: true });
    t.match((await client.runs.historyPage()).runs, [{ id, isUndoIncomplete: true, isErased: true }]);
  });
});
