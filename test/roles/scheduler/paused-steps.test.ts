import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

t.test('a pause suspends a running attempt at its next step, and the resume lets it go on', async (t) => {
  await onStage(async ({ client, worker, elapse }) => {
    const sent: number[] = [];
    const send = async (i: number): Promise<void> => {
      sent.push(i);
      if (i === 1) await client.apps.pause('a');
    };
    await worker({
      mail: async (_, { step }) => {
        for (let i = 0; i < 5; i++) await step(`mail ${i}`, () => send(i));
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'mail' });
    await elapse(5_000);
    t.same(sent, [0, 1]);
    t.equal((await client.apps.stats('a')).running, 0);
    await client.apps.resume('a');
    t.equal((await client.runs.result(id)).state, 'SUCCEEDED');
    t.same(sent, [0, 1, 2, 3, 4]);
  });
});
