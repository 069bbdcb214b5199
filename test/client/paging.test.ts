/**
 * The library's loops over descendants, several shards and the history, in a simulated cluster with pages of two items.
 * admin/paging.long.test.ts has the table of all paged operations.
 */
import type { ProcessorContext } from '../../src/worker/worker.js';
import { range } from '../roles/scheduler/policy-world.js';
import { onSplitStage, type SplitStage, shardOf } from '../roles/scheduler/split/split-stage.js';
import { collect } from '../support/paging-rig.js';
import t from '../support/tap.js';

const small = { pageSizeMax: 2, schedulers: 1 };
/** Three full pages, and one item more. */
const counts = [6, 7];
const idsOf = (runs: readonly { readonly id: string }[]): string[] => runs.map(({ id }) => id);

/** Executes a run in `a` with `count` children, each of which has a child in `b`. Returns the ids, the root first. */
async function family(stage: SplitStage, count: number): Promise<string[]> {
  const { runs } = stage.client;
  const ids: string[] = [];
  const processors = {
    async parent(_: unknown, { runId, call }: ProcessorContext) {
      ids.push(runId);
      await Promise.all(range(count).map((i) => call(`child${i}`, { processor: 'child' })));
    },
    async child(_: unknown, { runId, call }: ProcessorContext) {
      ids.push(runId);
      await call('leaf', { app: 'b', processor: 'leaf' });
    },
    leaf: (_: unknown, { runId }: ProcessorContext) => ids.push(runId),
  };
  const workers = [await stage.worker(processors), await stage.worker(processors, { app: 'b' })];
  await runs.result((await runs.submit('a', { processor: 'parent' })).id);
  await Promise.all(workers.map((worker) => worker.stop()));
  await stage.elapse(2_000);
  return [...new Set(ids)];
}

for (const [place, count, options] of [
  ['the shards', 7, { ...small, writesHistory: false }],
  ['the history', 6, { ...small, endedRunsMax: 1 }],
] as const) {
  t.test(`an erasure reaches all descendants in ${place}`, (t) =>
    onSplitStage(async (stage) => {
      const { runs, apps } = stage.client;
      const ways = {
        'runs.erase': (id: string) => runs.erase(id),
        'apps.remove': () => apps.remove('a', { erase: true }),
      };
      for (const [way, erase] of Object.entries(ways)) {
        const ids = await family(stage, count);
        await erase(ids[0]!);
        const erased = await Promise.all(ids.map(async (id) => (await runs.get(id)).isErased));
        t.strictSame(erased, Array(1 + 2 * count).fill(true), `${way} with ${count} children`);
      }
    }, options),
  );
}

t.test('runs and parts that the shard has forgotten come from the history', (t) =>
  onSplitStage(
    async (stage) => {
      const { runs } = stage.client;
      await stage.worker({ echo: (given: unknown) => given });
      for (const count of counts) {
        const { id } = await runs.map('a', { processor: 'echo', items: range(count) });
        await runs.result(id);
        const key = `key${count}`;
        const ids = await stage.submit(count, { processor: 'echo', key });
        await stage.elapse(2_000);
        const values = (await collect(runs.parts(id))).map(({ value }) => value);
        t.strictSame(values, range(count));
        t.strictSame(idsOf(await collect(runs.search({ key }))), ids.toReversed());
      }
    },
    { ...small, endedRunsMax: 1 },
  ),
);

t.test('the pages of a split app are merged in order', (t) =>
  onSplitStage(
    async (stage) => {
      const { runs, bulk } = stage.client;
      await stage.worker({ noop: () => {} });
      await stage.split(2);
      const oldestFirst = await stage.submit(13, { processor: 'noop', labels: { kind: 'wanted' } });
      await stage.states(oldestFirst);
      const ids = oldestFirst.toReversed();
      t.equal(new Set(ids.map(shardOf)).size, 2);
      t.strictSame(idsOf(await runs.list('a', { limit: 11, before: ids[1]! })), ids.slice(2));
      const search = { app: 'a', labels: { kind: 'wanted' }, withValues: false };
      for (const limit of [5, 6]) {
        const first = await runs.searchPage({ ...search, limit });
        const rest = await runs.searchPage({ ...search, after: first.next });
        t.strictSame(
          [idsOf(first.runs), idsOf(rest.runs), rest.next],
          [ids.slice(0, limit), ids.slice(limit), undefined],
        );
      }
      t.strictSame((await bulk.runs('a', 'erase', { labels: search.labels })).ids, oldestFirst);
    },
    { ...small, schedulers: 2 },
  ),
);

t.test('a job is restored from any page of its versions', (t) =>
  onSplitStage(async ({ client: { jobs } }) => {
    const versions: number[] = [];
    for (const i of range(7)) versions.push((await jobs.put('a', 'j', { processor: `p${i}` })).version);
    for (const i of [0, 2, 1]) t.equal((await jobs.restore('a', 'j', versions[i]!)).processor, `p${i}`);
    await t.rejects(jobs.restore('a', 'j', 999), { message: /no version 999/ });
  }, small),
);

t.test('the description of a group has all members and partitions', (t) =>
  onSplitStage(async (stage) => {
    const { client } = stage;
    const topics = ['one', 'two'];
    for (const topic of topics) await client.topics.create(topic, { partitions: 2 });
    for (const _ of range(3)) void client.consumer({ group: 'g', topics }).run(() => {});
    await stage.elapse(5_000);
    const { members, partitions } = await client.groups.describe('g');
    t.equal(members.length, 3);
    const names = partitions.flatMap(({ topic, partition }) => (topics.includes(topic) ? `${topic}/${partition}` : []));
    t.strictSame(names, ['one/0', 'one/1', 'two/0', 'two/1']);
  }, small),
);

t.test('a bulk action sums what each chunk has skipped, and stops between two chunks', (t) =>
  onSplitStage(async (stage) => {
    const { bulk, runs } = stage.client;
    const ids = await stage.submit(9, { processor: 'p' });
    const selection = await bulk.runs('a', 'cancel');
    for (const i of [0, 3]) await runs.cancel(ids[i]!);
    const stop = new AbortController();
    const progress = await selection.apply({
      signal: stop.signal,
      onProgress: ({ done }) => done >= 4 && stop.abort(),
    });
    t.strictSame(progress, { total: 9, done: 4, skipped: 2 });
    t.strictSame(idsOf(await runs.list('a', { states: ['READY'] })), ids.slice(6).reverse());
  }, small),
);
