import { ErrorCode } from '../../../src/base/errors.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import { checkFilters } from '../../support/filter-property.js';
import t from '../../support/tap.js';
import { open } from './fake-network.js';

for (const [name, options, shards] of [
  ['with a history', { writesHistory: true }, 1],
  ['without a history', { writesHistory: false }, 1],
  ['in a split app', { writesHistory: true, shards: 4 }, 3],
] as const) {
  t.test(`count, search and bulk selection agree for random runs and filters, ${name}`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      await client.apps.setLimits('a', {});
      if (shards > 1) await client.apps.split('a', shards);
      await checkFilters(t, { client, app: 'a', worker, elapse, seed: name.length, filters: 60 });
    }, options),
  );
}

t.test('the largest groups come first, and the answer says if there are more', (t) =>
  onStage(async ({ client }) => {
    const tenants = ['b', 'a', 'c', 'c', 'c', '__proto__', undefined, undefined];
    await Promise.all(
      tenants.map((tenant) => client.runs.submit('a', { processor: 'p', ...(tenant && { labels: { tenant } }) })),
    );
    const groups = [
      { value: 'c', count: 3 },
      { value: '', count: 2 },
      { value: '__proto__', count: 1 },
    ];
    const count = await client.runs.count({ app: 'a' }, { by: { label: 'tenant' }, limit: 3 });
    t.same(count, { total: 8, groups, isLowerBound: false, hasMoreGroups: true });
    t.same(await client.runs.count(), { total: 8, groups: [], isLowerBound: false, hasMoreGroups: false });
  }),
);

t.test('a count whose time is over says that it is a lower bound', async (t) => {
  const { client, network } = open({
    'scheduler.countRuns': () => ({ total: 1 }),
    'history.countRuns': ({ before }: taskd.CountRunsRequest) => {
      network.clock.ms += 100;
      return { total: 10, next: before === 1 ? null : (before ?? 5) - 1 };
    },
  });
  t.match(await client.runs.count({ app: 'a' }, { withinMs: 200 }), { total: 21, isLowerBound: true });
  t.match(await client.runs.count({ app: 'a' }), { total: 51, isLowerBound: false });
});

t.test('wrong groups and lists are refused before anything is sent', async (t) => {
  const { client, network } = open();
  for (const by of ['tenant', { labels: 'a' }, { label: '' }, { label: 'a', more: 1 }, null]) {
    await t.rejects(client.runs.count({}, { by } as never), { code: ErrorCode.INVALID }, JSON.stringify(by));
  }
  for (const tenant of [[], [''], [undefined], range(1_001).map(String)]) {
    await t.rejects(client.runs.count({ labels: { tenant } } as never), { code: ErrorCode.INVALID });
  }
  await t.rejects(client.runs.count({ by: 'state' } as never), { message: /second argument/ });
  t.same(network.names(), []);
});
