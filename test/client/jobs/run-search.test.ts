import { ErrorCode } from '../../../src/base/errors.js';
import type { FoundRun, RunSearch, TaskdClient } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { NonRetryable } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { open } from './fake-network.js';
import { encoded, failure, inTurn, listed, scripted } from './scripted-runs.js';

const acme = { tenant: 'acme' };

async function all(client: TaskdClient, search: RunSearch): Promise<FoundRun[]> {
  const runs: FoundRun[] = [];
  for await (const run of client.runs.search(search)) runs.push(run);
  return runs;
}

const idsOf = (runs: readonly { id: string }[]): string[] => runs.map(({ id }) => id);
const found = (run: number, more: object = {}) => ({
  run: { shard: 3, run, createdMs: run, app: 'a', state: taskd.RunState.SUCCEEDED, ...more },
});

for (const writesHistory of [true, false]) {
  t.test(`a tenant's runs are found once, with their values, ${writesHistory ? 'with' : 'without'} a history`, (t) =>
    onStage(
      async ({ client, worker, elapse }) => {
        const submit = async (app: string, processor: string, tenant: string, length = 1): Promise<string> => {
          await elapse(1);
          return (await client.runs.submit(app, { processor, arguments: length, labels: { tenant } })).id;
        };
        await worker({ text: (length: number) => 'x'.repeat(length) });
        const small = await submit('a', 'text', 'acme');
        await submit('a', 'text', 'other');
        const large = await submit('a', 'text', 'acme', 100_000);
        const elsewhere = await submit('b', 'later', 'acme');
        const waiting = await submit('a', 'later', 'acme');
        await elapse(3_000);

        const runs = await all(client, { app: 'a', labels: acme });
        t.same(idsOf(runs), [waiting, large, small]);
        t.ok(runs[0]!.value === undefined && runs[1]!.value === 'x'.repeat(100_000) && runs[2]!.value === 'x');
        t.equal((await client.runs.get(small)).value, 'x');
        t.same(idsOf(await all(client, { labels: acme })), [waiting, elsewhere, large, small]);
        t.match(await all(client, { labels: acme, after: runs[1]!.cursor, withValues: false }), [
          { id: small, value: undefined },
        ]);

        const first = await client.runs.searchPage({ labels: acme, limit: 2 });
        await client.runs.cancel(waiting);
        await submit('a', 'later', 'acme');
        const second = await client.runs.searchPage({ labels: acme, limit: 2, after: first.next });
        t.same([idsOf(second.runs), second.next], [[large, small], undefined], 'a full last page has no next');
        await t.rejects(all(client, { app: 'misspelt' }), { code: ErrorCode.NOT_FOUND });
      },
      { writesHistory },
    ),
  );
}

t.test('bulk actions select by labels, and only what they apply to', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ fail: () => Promise.reject(new NonRetryable('no')) });
    const submit = async (processor: string, tenant: string) =>
      (await client.runs.submit('a', { processor, labels: { tenant } })).id;
    const [purged, dead, waiting] = [
      await submit('fail', 'acme'),
      await submit('fail', 'acme'),
      await submit('p', 'acme'),
    ];
    await Promise.all([submit('fail', 'other'), submit('p', 'other')]);
    await elapse(3_000);
    await client.dead.purge(purged);
    t.same((await client.bulk.runs('a', 'cancel', { labels: acme })).ids, [waiting]);
    t.same((await client.bulk.runs('a', 'replay', { labels: acme })).ids, [dead]);
    const failure = (await client.dead.failures()).groups[0]!.id;
    t.same((await client.bulk.runs('a', 'purge', { labels: acme, failure })).ids, [dead]);
  }),
);

t.test('an unset or misspelt condition never widens a search', async (t) => {
  const { client, network } = open();
  for (const wrong of [
    ...[{ labels: undefined }, { labels: {} }, { labels: { tenant: undefined } }, { labels: { tenant: '' } }],
    ...[
      { labels: new Map([['tenant', 'acme']]) },
      { label: acme },
      { tenant: 'acme' },
      { app: undefined },
      { app: '' },
    ],
    ...[{ key: null }, { key: 7 }, { states: [] }, { states: ['dead'] }, { parent: undefined }, { sinceMs: 1.7e9 }],
    ...[{ after: '' }, { withValues: 'false' }, null],
  ]) {
    await t.rejects(all(client, wrong as RunSearch), { code: ErrorCode.INVALID }, JSON.stringify(wrong));
    await t.rejects(client.runs.searchPage(wrong as RunSearch), { code: ErrorCode.INVALID });
  }
  await t.rejects(client.runs.searchPage({ limit: 1_001 }), { message: /1 to 1000/ });
  t.same(network.names(), []);
});

t.test('a rare label takes one call to each source, and a result that is lost only gets a warning', async (t) => {
  const { client, network } = open({
    'scheduler.searchRuns': () => ({ runs: [found(9, { result: Buffer.from('{no json') })] }),
    'history.searchRuns': () => ({
      runs: [found(9), { ...found(5, { result: Buffer.from('12') }), resultBytes: 9_000 }],
    }),
    'history.readDetail': () => ({}),
  });
  const { runs } = await client.runs.searchPage({ app: 'a', labels: acme });
  t.same(network.names().slice(1), ['scheduler.searchRuns', 'history.searchRuns', 'history.readDetail']);
  t.same(runs[0]!.value, new Uint8Array(Buffer.from('{no json')));
  t.match(runs[1], { id: '3:5', value: undefined, warning: /first 8 KiB/ });
});

t.test('a page is filled from empty answers, but only for 2 s', async (t) => {
  const { client, network } = open({
    'scheduler.searchRuns': () => ({}),
    'history.searchRuns': ({ before }: taskd.SearchRunsRequest) => {
      network.clock.ms += 100;
      const { run } = found((before?.run ?? 31) - 1);
      return { runs: run.run % 10 === 5 ? [{ run }] : [], next: run.run > 0 ? run : null };
    },
  });
  const first = await client.runs.searchPage({ app: 'a', text: 'rare' });
  const second = await client.runs.searchPage({ app: 'a', text: 'rare', after: first.next });
  t.same([idsOf(first.runs), idsOf(second.runs), second.next], [['3:25', '3:15'], ['3:5'], undefined]);
});

t.test('a search of all apps asks each shard that was ever used', async (t) => {
  const { client, network } = open({ 'scheduler.listApps': () => ({ usedShards: range(3) }) });
  network.handlers['scheduler.searchRuns'] = ({ shard }: taskd.SearchRunsRequest) => ({ runs: [found(1, { shard })] });
  t.same(idsOf((await client.runs.searchPage({ states: ['READY'] })).runs), ['2:1', '1:1', '0:1']);
});

t.test('all shards and the history get the whole filter on every page', async (t) => {
  const sinceMs = 1.7e12;
  const next = { createdMs: sinceMs - 5, shard: 3, run: 1 };
  const { runs, requests } = scripted({
    'scheduler.searchRuns': inTurn({ runs: [found(2, { createdMs: sinceMs })], extraShards: [4], next }, {}),
    'history.searchRuns': () => ({}),
  });
  const texts = { app: 'shop', key: 'k', processor: 'p', job: 'daily', text: 'x' };
  const times = { sinceMs: sinceMs - 0.75, untilMs: sinceMs + 0.25 };
  await listed(runs.search({ ...texts, ...times, states: ['READY', 'REFUSED'], parent: '5:6' }));
  const states = [taskd.RunState.READY, taskd.RunState.REFUSED];
  const filter = { ...texts, sinceMs, untilMs: sinceMs + 1, states, parents: [{ shard: 5, run: 6 }] };
  const same = { filter: { ...filter, withCandidates: true, wholeText: true }, countMax: 250, withPayloads: true };
  const home = { ...same, shard: 3, jobsTopicId: 9 };
  t.same(requests('scheduler.searchRuns'), [home, { ...home, shard: 4 }, { ...home, before: next }]);
  t.same(requests('history.searchRuns'), [same, { ...same, before: next }]);
});

t.test(
  'a page ends at 100 runs, or once arguments and results fill it, and continues behind its last run',
  async (t) => {
    const stored = range(101).map((i) => found(200 - i, { arguments: encoded(1), result: encoded(22) }));
    for (const [bytesMax, length] of [
      [undefined, 100],
      [15, 3],
      [16, 4],
    ] as const) {
      const { runs } = scripted(
        { 'scheduler.searchRuns': () => ({ runs: stored }), 'history.searchRuns': () => ({}) },
        bytesMax,
      );
      const page = await runs.searchPage({ app: 'a' });
      t.same([page.runs.length, page.next], [length, page.runs.at(-1)!.cursor]);
    }
  },
);

t.test('a large value from the history is whole, or has a warning, and is not loaded without values', async (t) => {
  const cut = { argumentsBytes: 9_001, resultBytes: 9_002 };
  const { runs } = scripted({
    'scheduler.searchRuns': () => ({}),
    'history.searchRuns': () => ({ runs: [{ ...found(1, { result: encoded(1) }), ...cut }] }),
    'history.readDetail': inTurn(
      { detail: { arguments: encoded(34), result: encoded(12) } },
      failure('BUSY'),
      failure('CANCELLED'),
    ),
  });
  const search = (withValues: boolean) => listed(runs.search({ app: 'a', withValues }));
  t.match(await search(false), [{ value: undefined, warning: undefined }]);
  t.match(await search(true), [{ value: 12, arguments: encoded(34), resultBytes: undefined, warning: undefined }]);
  t.match(await search(true), [{ value: undefined, ...cut, warning: /could not be loaded: BUSY/ }]);
  await t.rejects(search(true), { code: ErrorCode.CANCELLED });
});
