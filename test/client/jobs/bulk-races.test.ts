/** A bulk action leaves a run alone that no longer meets its conditions when the action arrives. */
import type { TaskdClient } from '../../../src/client/client.js';
import { ShardLog } from '../../../src/client/jobs/shard-log.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const skipped = { total: 1, done: 0, skipped: 1 };

/** Lets `change` happen before `apply`, or while the first record of `apply` is on its way. */
const moments: Record<string, <T>(change: () => Promise<unknown>, apply: () => Promise<T>) => Promise<T>> = {
  'since the selection': (change, apply) => change().then(apply),
  'at the last moment'(change, apply) {
    const { append } = ShardLog.prototype;
    ShardLog.prototype.append = async function (...given) {
      ShardLog.prototype.append = append;
      await change();
      return append.apply(this, given);
    };
    return apply().finally(() => (ShardLog.prototype.append = append));
  },
};

const submit = async (client: TaskdClient): Promise<string> => (await client.runs.submit('a', { processor: 'p' })).id;

for (const [moment, race] of Object.entries(moments)) {
  for (const action of ['cancel', 'erase'] as const) {
    t.test(`to ${action} waiting runs spares one that has started ${moment}`, (t) =>
      onStage(async ({ client, worker, elapse }) => {
        const id = await submit(client);
        const start = () => worker({ p: () => elapse(5_000) }).then(() => elapse(500));
        t.same(await race(start, (await client.bulk.runs('a', action, { states: ['READY'] })).apply), skipped);
        t.match(await client.runs.result(id), { state: 'SUCCEEDED', isErased: undefined });
      }),
    );

    t.test(`to ${action} runs that wait for a signal spares one that has got it ${moment}`, (t) =>
      onStage(async ({ client, worker, elapse }) => {
        const flows = await worker({ p: (_: unknown, { waitFor }: ProcessorContext) => waitFor('approve') });
        const id = await submit(client);
        await elapse(5_000);
        await flows.drain();
        const { apply } = await client.bulk.runs('a', action, { waitsForSignal: 'approve' });
        t.same(await race(() => client.runs.signal(id, 'approve'), apply), skipped);
        t.equal((await client.runs.get(id)).state, 'READY');
      }),
    );

    t.test(`to ${action} ready or running runs reaches one that has started ${moment}`, (t) =>
      onStage(async ({ client, worker, elapse }) => {
        const id = await submit(client);
        const p = (_: unknown, { signal }: ProcessorContext) =>
          new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
        const { apply } = await client.bulk.runs('a', action, { states: ['READY', 'RUNNING'] });
        t.same(await race(() => worker({ p }).then(() => elapse(500)), apply), { total: 1, done: 1, skipped: 0 });
        await elapse(1_000);
        t.match(await client.runs.get(id), { state: 'CANCELLED', isErased: action === 'erase' || undefined });
      }),
    );
  }

  for (const starts of [true, false]) {
    t.test(
      `to cancel waiting runs ${starts ? 'spares a prefetched one that has started' : 'reaches one that is prefetched'} ${moment}`,
      (t) =>
        onStage(async ({ client, worker, elapse }) => {
          const slot = Promise.withResolvers<void>();
          const started: string[] = [];
          const p = (isQuick: boolean, { runId }: ProcessorContext) =>
            isQuick || (started.push(runId) === 1 ? slot.promise : elapse(5_000));
          await worker({ p }, { slots: 1, prefetch: 1 });
          await client.runs.result((await client.runs.submit('a', { processor: 'p', arguments: true })).id);
          const [first, id] = await Promise.all([submit(client), submit(client)]);
          await elapse(100);
          t.match(await client.runs.get(id), { state: 'READY', workerId: /./ });
          const { apply } = await client.bulk.runs('a', 'cancel', { states: ['READY'] });
          const change = (): Promise<void> => {
            if (starts) slot.resolve();
            return elapse(50);
          };
          t.same(await race(change, apply), starts ? skipped : { total: 1, done: 1, skipped: 0 });
          slot.resolve();
          t.equal((await client.runs.result(id)).state, starts ? 'SUCCEEDED' : 'CANCELLED');
          t.same(started, starts ? [first, id] : [first]);
        }),
    );
  }

  t.test(`a retry of one failure spares a run that has failed in another way ${moment}`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      await worker({ p: (_: unknown, { attempt }: ProcessorContext) => Promise.reject(new Error(errors[attempt])) });
      const errors = ['', 'the disk is full', 'too many requests'];
      const { id } = await client.runs.submit('a', { processor: 'p', retry: { delaysMs: [2_000, 600_000] } });
      await elapse(500);
      const { groups } = await client.dead.failures({ app: 'a', withRetries: true });
      const { apply } = await client.bulk.runs('a', 'retry', { failure: groups[0]!.id });
      t.same(await race(() => elapse(3_000), apply), skipped);
      t.equal((await client.runs.get(id)).state, 'RETRY_WAIT');
    }),
  );
}

t.test('an erasure of runs that wait for a signal waits for their undoing', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let isUndone = false;
    await worker({
      async p(_: unknown, { step, waitFor }: ProcessorContext) {
        await step('book', () => {}, { undo: () => elapse(2_000).then(() => void (isUndone = true)) });
        await waitFor('approve');
      },
    });
    await submit(client);
    await elapse(5_000);
    const { apply } = await client.bulk.runs('a', 'erase', { waitsForSignal: 'approve' });
    t.same([await apply(), isUndone], [{ total: 1, done: 1, skipped: 0 }, true]);
  }),
);
