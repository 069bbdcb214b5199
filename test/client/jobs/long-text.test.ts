/** Searches and erasures by a text that is in a large value. */
import { NonRetryable } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { listed } from './scripted-runs.js';

const servers = { shard: { writesHistory: false }, history: { endedRunsMax: 1 } };

/** A value of `bytes` bytes that has the name at the position `at`. */
type Shape = readonly [at: number, bytes: number];
const textOf = ([at, bytes]: Shape, name = 'Zoë Miller'): string => `${'x'.repeat(at)}${name}`.padEnd(bytes, 'y');

/** Returns the ids of runs with the name in their arguments or result, and that of a run with another name. */
async function endedRuns({ client, worker, elapse }: Stage, shapes: readonly Shape[]) {
  await worker({
    take() {},
    give: (shape: Shape) => textOf(shape),
    fail: (shape: Shape) => Promise.reject(new NonRetryable(textOf(shape))),
  });
  const run = async (processor: string, given: unknown): Promise<string> => {
    const { id } = await client.runs.submit('a', { processor, arguments: given });
    await client.runs.result(id);
    return id;
  };
  const ids: string[] = [];
  for (const shape of shapes) ids.push(await run('take', textOf(shape)), await run('give', shape));
  const other = await run('take', textOf([0, 70_000], 'Max'));
  for (let i = 0; i < 4; i++) await Promise.all([run('take', i), elapse(1_000)]);
  return { ids, other, run };
}

for (const [where, options] of Object.entries(servers)) {
  t.test(`a search, a count and a bulk action read all of large arguments and results in the ${where}`, (t) =>
    onStage(async (stage) => {
      const { runs, bulk } = stage.client;
      const { ids } = await endedRuns(stage, [
        [900, 2_000],
        [2_000, 3_000],
        [20_000, 30_000],
        [69_000, 70_000],
      ]);
      const expected = ids.toReversed();
      const conditions = { app: 'a', text: 'ZOË miller' };
      const idsOf = async (found: AsyncIterable<{ id: string }>) => (await listed(found)).map(({ id }) => id);
      t.same(await idsOf(runs.search(conditions)), expected);
      t.equal((await runs.count(conditions)).total, 8);
      if (where === 'history') t.same(await idsOf(runs.history(conditions)), expected);
      for (const at of [2_000, 100_000])
        await runs.submit('a', { processor: 'absent', arguments: textOf([at, at + 100]) });
      t.equal((await bulk.runs('a', 'cancel', conditions)).ids.length, 2, 'also among waiting runs');
    }, options),
  );

  t.test(`an erasure by text reads whole values in the ${where}`, (t) =>
    onStage(async (stage) => {
      const { runs, bulk, apps, artifacts } = stage.client;
      const { ids, other, run } = await endedRuns(stage, [
        [2_000, 3_000],
        [20_000, 30_000],
        [2 ** 20 - 5, 1_100_000],
      ]);
      ids.push(await run('fail', [1_500, 2_000]));
      const selection = await bulk.runs('a', 'erase', { text: 'zoë miller' });
      t.same(selection.ids, ids);
      await selection.apply();
      await apps.wipe('a');
      const left = (await artifacts.list('a')).artifacts.map(({ digest }) => digest);
      t.same(left, [(await runs.get(other)).argumentsArtifact]);
    }, options),
  );
}
