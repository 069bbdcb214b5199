import { NonRetryable } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { range } from './policy-world.js';
import { Rig } from './rig.js';

t.test('lists of runs have the errors, also if these exceed a frame together', async (t) => {
  const rig = new Rig();
  await rig.startScheduler('node-1');
  const client = rig.client();
  const errorOf = (i: number): string => `${i} ${'错'.repeat(3_000)}`;
  const fail = (i: unknown): never => {
    throw new NonRetryable(errorOf(i as number));
  };
  const worker = rig.worker('shop', { fail });
  await worker.start();
  const runs = await Promise.all(
    range(200).map((i) => client.runs.submit('shop', { processor: 'fail', arguments: i })),
  );
  await Promise.all(runs.map(({ id }) => client.runs.result(id)));
  const dead = (await client.dead.list('shop', 1_000)).toReversed();
  t.same(
    dead.map(({ id, error }, i) => [id, error.includes(errorOf(i))]),
    runs.map(({ id }) => [id, true]),
  );
  await worker.stop();
  await rig.close();
});
