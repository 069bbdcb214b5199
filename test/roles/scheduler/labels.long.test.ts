import type { Labels } from '../../../src/model/labels.js';
import { runProcessor } from '../../../src/worker/testing/run-processor.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, range } from './policy-world.js';
import { onSplitStage, shardOf } from './split/split-stage.js';

const labels = { document: 'd7', tenant: 'acme' };
const echo = (_: unknown, context: ProcessorContext): Labels => context.labels;

t.test("fires, backfills, runs by hand, parts, items, summaries and replays have their source's labels", (t) =>
  onStage(async ({ client: { jobs, runs, dead: letters }, worker, elapse, now }) => {
    const seen: Record<string, Labels[]> = {};
    const note = (_: unknown, context: ProcessorContext): void => {
      (seen[context.processor] ??= []).push(context.labels);
      if (context.processor === 'dies') throw new Error('no luck');
    };
    await worker({ job: note, part: note, item: note, sum: note, dies: note, plain: note });
    await jobs.put('a', 'j', { processor: 'job', everyMs: 60_000, labels });
    await jobs.update('a', 'j', { priority: 1 });
    t.same((await jobs.get('a', 'j')).labels, labels);
    await elapse(60_000);
    await jobs.backfill('a', 'j', { fromMs: now() - 180_000, toMs: now() - 120_000 });
    await runs.result((await jobs.run('a', 'j')).id);
    await runs.result((await runs.submit('a', { processor: 'part', parts: 2, summary: 'sum', labels })).id);
    await runs.result((await runs.map('a', { processor: 'item', labels, items: [1, 2] })).id);
    const dead = await runs.result(
      (await runs.submit('a', { processor: 'dies', retry: { attemptsMax: 1 }, labels })).id,
    );
    t.same((await runs.result((await letters.replay(dead.id)).id)).labels, labels);
    t.notOk('labels' in (await runs.result((await runs.submit('a', { processor: 'plain' })).id)));
    const times = (count: number): Labels[] => range(count).map(() => labels);
    t.same(seen, { job: times(3), part: times(2), sum: times(1), item: times(2), dies: times(2), plain: [{}] });
  }),
);

t.test("children in any app add their labels to their caller's, up to the limit", (t) =>
  onStage(async ({ client, worker }) => {
    const many = Object.fromEntries(range(7).map((i) => [`n${i}`, 'v']));
    await worker(
      { middle: (_: unknown, { call }: ProcessorContext) => call('c', { processor: 'echo', app: 'a' }) },
      { app: 'b' },
    );
    await worker({
      echo,
      flow: async (_: unknown, { call }: ProcessorContext) => [
        await call('plain', { processor: 'echo' }),
        await call('far', { processor: 'middle', app: 'b', key: 'k', labels: { document: 'd8', ['__proto__']: 'x' } }),
      ],
      greedy: (_: unknown, { call }: ProcessorContext) => call('c', { processor: 'echo', labels: many }),
    });
    const resultOf = async (processor: string) =>
      client.runs.result((await client.runs.submit('a', { processor, labels, retry: { attemptsMax: 1 } })).id);
    const far = '{"__proto__":"x","document":"d8","tenant":"acme"}';
    t.equal(JSON.stringify((await resultOf('flow')).value), `[${JSON.stringify(labels)},${far}]`);
    t.match((await resultOf('greedy')).error, /would have 9 labels with the 2 of its caller; at most 8/);
  }),
);

t.test('a split app spreads runs that have only labels, and keeps their children with them', (t) =>
  onSplitStage(async (stage) => {
    const flow = (_: unknown, { call }: ProcessorContext) => call('c', { processor: 'where' });
    await stage.worker({
      noop: () => {},
      flow,
      where: (_: unknown, context: ProcessorContext) => [context.runId, context.labels],
    });
    await stage.split(2);
    const ids = await stage.submit(4, { processor: 'flow', labels });
    t.equal(new Set(ids.map(shardOf)).size, 2);
    for (const id of ids) {
      const [child, inherited] = (await stage.client.runs.result(id)).value as [string, Labels];
      t.same([shardOf(child), inherited], [shardOf(id), labels]);
    }
    t.equal(new Set((await stage.submit(4, { processor: 'noop', labels, key: 'k' })).map(shardOf)).size, 1);
  }),
);

t.test('runProcessor passes labels on as a scheduler does', async (t) => {
  const flow = (_: unknown, { call }: ProcessorContext) => call('c', { processor: 'echo', labels: { document: 'd8' } });
  const value = { ...labels, document: 'd8' };
  t.has(await runProcessor(flow, undefined, { labels, children: { echo } }), { value });
  t.has(await runProcessor((_, context) => JSON.stringify(context.labels)), { value: '{}' });
  await t.rejects(runProcessor(echo, undefined, { labels: { tenant: '' } }), { message: /is empty/ });
});
