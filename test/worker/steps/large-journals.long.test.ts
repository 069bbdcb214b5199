import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

for (const size of [50_000, 100_000]) {
  const page = (number: number): Buffer => Buffer.alloc(size, number);
  const numbers = Array.from({ length: 30 }, (_, i) => i);

  t.test(`code that changes its results of ${size} bytes gets them unchanged after each wake, and in its undos`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      const [got, undone]: [boolean[], number[]] = [[], []];
      await worker({
        async p(_, { step, waitFor }: ProcessorContext) {
          for (const i of numbers) {
            const undo = (result: Buffer): unknown => undone.push(result.equals(page(i)) ? i : -1);
            const result = await step(`page ${i}`, () => page(i), { undo });
            got.push(result.equals(page(i)));
            result.fill(255);
          }
          for (;;) await waitFor('go');
        },
      });
      const { id } = await client.runs.submit('a', { processor: 'p' });
      for (let wake = 0; wake < 2; wake++) {
        await elapse(20_000);
        await client.runs.signal(id, 'go');
      }
      await elapse(20_000);
      await client.runs.cancel(id);
      t.equal((await client.runs.result(id, 60_000)).state, 'CANCELLED');
      t.same(got, Array(4 * numbers.length).fill(true));
      t.same(undone, numbers.toReversed());
    }),
  );
}

t.test('a worker that has had an erased or restarted run gives its results to no other', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const got: string[] = [];
    let pages = 0;
    await worker({
      async p(isRestarted, { step, waitFor, restart }: ProcessorContext) {
        got.push((await step('page', () => String(++pages).repeat(100_000)))[0]!);
        await waitFor('go');
        return isRestarted ? waitFor('end') : restart(true);
      },
    });
    for (let round = 0; round < 2; round++) {
      const { id } = await client.runs.submit('a', { processor: 'p', arguments: false, key: 'customer' });
      for (let wake = 0; wake < 2; wake++) {
        await elapse(20_000);
        await client.runs.signal(id, 'go');
      }
      await elapse(20_000);
      await client.runs.erase(id);
    }
    t.equal(got.join('').replace(/(.)\1+/g, '$1'), '1234');
  }),
);
