/** The versions of budgets, calendars, limits and retentions. */
import { ErrorCode } from '../../../src/base/errors.js';
import type { TaskdClient } from '../../../src/client/client.js';
import { replayRulesCentre } from '../../../src/model/replay-rules.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { versionOf } from '../../../src/roles/scheduler/core/tables/log/versioned.js';
import t from '../../support/tap.js';
import { appId, Harness } from './core/harness.js';
import { budgetPut } from './core/owner/budgets/budget-shard.js';
import { onStage } from './policy-world.js';

interface Subject {
  /** Stores one of several different contents. */
  put(client: TaskdClient, n: number, more: object): Promise<void>;
  get(client: TaskdClient): Promise<{ readonly version: number }>;
  remove(client: TaskdClient): Promise<void>;
}

const subjects: Record<string, Subject> = {
  'a budget': {
    put: ({ budgets }, n, more) => budgets.put('a', 'b', { concurrency: n, ...more }),
    get: ({ budgets }) => budgets.get('a', 'b'),
    remove: ({ budgets }) => budgets.remove('a', 'b'),
  },
  'a value': {
    put: ({ budgets }, n, more) => budgets.put('a', 'plan', { for: 'acme', concurrency: n, ...more }),
    get: ({ budgets }) => budgets.get('a', 'plan', { for: 'acme' }),
    remove: ({ budgets }) => budgets.remove('a', 'plan', { for: 'acme' }),
  },
  'a calendar': {
    put: ({ calendars }, n, more) => calendars.put('a', 'c', { days: [`01-0${n}`], ...more }),
    get: ({ calendars }) => calendars.describe('a', 'c'),
    remove: ({ calendars }) => calendars.remove('a', 'c'),
  },
  'the limits': {
    put: ({ apps }, n, more) => apps.setLimits('a', { concurrency: n, ...more }),
    get: ({ apps }) => apps.limits('a'),
    remove: ({ apps }) => apps.setLimits('a', {}),
  },
  'the retention': {
    put: ({ apps }, n, more) => apps.setRetention('a', { failedMs: n * 60_000, ...more }),
    get: ({ apps }) => apps.retention('a'),
    remove: ({ apps }) => apps.setRetention('a', {}),
  },
};

const conflict = { code: ErrorCode.CONFLICT, message: /^version \d+ was expected, but .*: read .* again$/ };

for (const [name, { put, get, remove }] of Object.entries(subjects)) {
  t.test(`${name}: of two changes that expect the same version, one is refused`, (t) =>
    onStage(async ({ client, newClient, outage }) => {
      await client.budgets.put('a', 'plan', { per: 'tenant', concurrency: 9 });
      const both = async (expectedVersion: number): Promise<string[]> => {
        const puts = [client, newClient()].map((each, i) => put(each, i + 1, { expectedVersion }));
        return (await Promise.allSettled(puts)).map(({ status }) => status).sort();
      };
      t.same(await both(0), ['fulfilled', 'rejected'], 'both create it');
      const first = await get(client);
      await outage(1_000);
      t.same(await both(first.version), ['fulfilled', 'rejected'], 'both change it');
      const second = await get(client);
      t.ok(second.version > first.version);
      const entries = (await client.audit.list({ app: 'a' })).entries.length;
      await t.rejects(put(client, 3, { expectedVersion: first.version }), conflict);
      t.same(await get(client), second);
      t.equal((await client.audit.list({ app: 'a' })).entries.length, entries);

      await remove(client);
      await t.rejects(put(client, 3, { expectedVersion: second.version }), conflict, 'it was deleted');
      await put(client, 3, { expectedVersion: 0 });
      await put(client, 4, {});
      await t.rejects(put(client, 5, { expectedVersion: -1 }), { code: ErrorCode.INVALID, message: /expectedVersion/ });
    }),
  );
}

t.test('a program can put back what it has read', (t) =>
  onStage(async ({ client: { apps, calendars } }) => {
    await calendars.put('a', 'c', ['01-01']);
    await calendars.put('a', 'copy', await calendars.describe('a', 'c'));
    await apps.setLimits('a', { ...(await apps.limits('a')), concurrency: 2 });
    await apps.setRetention('a', { ...(await apps.retention('a')), failedMs: 60_000 });
    t.match([await apps.limits('a'), await apps.retention('a')], [{ concurrency: 2 }, { failedMs: 60_000 }]);
  }),
);

t.test('the limits of a split app reach its other shards without the expected version', (t) =>
  onStage(async ({ client, worker }) => {
    await client.apps.setLimits('a', { concurrency: 5 });
    await client.apps.setLimits('a', {});
    await client.apps.split('a', 2);
    const runs = await Promise.all(Array.from({ length: 8 }, () => client.runs.submit('a', { processor: 'p' })));
    await client.apps.setLimits('a', { concurrency: 2 });
    await client.apps.setLimits('a', { concurrency: 1, expectedVersion: (await client.apps.limits('a')).version });
    await worker({ p: () => 1 });
    for (const { id } of runs) t.match(await client.runs.result(id), { state: 'SUCCEEDED' });
  }),
);

t.test('a checkpoint keeps the versions, and what is older than the rules has version 1', async (t) => {
  const { RecordType } = taskd;
  const shard = new Harness();
  const putAll = (expectedVersion: number): number[] =>
    [
      budgetPut({ name: 'b', limits: { per: 'tenant', concurrency: 1 }, expectedVersion }),
      budgetPut({ name: 'b', value: 'acme', limits: { concurrency: 1 }, expectedVersion }),
      {
        type: RecordType.CALENDAR_PUT,
        value: taskd.CalendarPut.encode({ appId, calendar: { name: 'c' }, expectedVersion }).finish(),
      },
      {
        type: RecordType.APP_LIMITS,
        value: taskd.AppLimits.encode({ appId, concurrency: 1, expectedVersion }).finish(),
      },
      {
        type: RecordType.APP_RETENTION,
        value: taskd.AppRetention.encode({ appId, retention: { failedMs: 60_000 }, expectedVersion }).finish(),
      },
    ].map((record) => shard.client(record));
  const restoredVersions = (): unknown[] => {
    const { views, checkpoints } = new Harness().core;
    checkpoints.load(Buffer.concat(shard.core.checkpoints.save()), shard.nowMs);
    const { calendars, limits, retention } = views.app(appId)!;
    const budgets = [{}, { budgetValue: 'acme' }].map(
      (each) => views.budgetsOf(appId, 0, { budget: 'b', ...each })[0]!,
    );
    return [...budgets.map(({ version }) => version), ...[calendars.get('c'), limits, retention].map(versionOf)];
  };
  shard.acquire('me', replayRulesCentre);
  putAll(77);
  t.same(restoredVersions(), [1, 1, 1, 1, 1]);
  shard.acquire();
  const offsets = putAll(1);
  putAll(1);
  t.same(restoredVersions(), offsets);
});
