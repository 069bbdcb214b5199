import { keyPartition } from '../../../../src/base/murmur2.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { AppDirectory } from '../../../../src/roles/scheduler/apps/app-directory.js';
import { appBind, appReservation, type BoundApp } from '../../../../src/roles/scheduler/apps/app-table.js';
import { salvageApps, type UsedApp } from '../../../../src/roles/scheduler/salvage/apps-salvage.js';
import { recordAt } from '../../../../src/roles/scheduler/salvage/bridges.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import { CopiedCluster } from '../../../sim/older-copy.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import t from '../../../support/tap.js';
import { range } from '../policy-world.js';
import { onSplitStage, shardOf } from '../split/split-stage.js';

const shards = 8;
const hashOf = (name: string): number => keyPartition(Buffer.from(name), shards);
const countsOf = (apps: readonly BoundApp[]): number[] =>
  range(shards).map((shard) => apps.filter((app) => app.shard === shard).length);
const names = (count: number): string[] => range(count).map((i) => `shop-${i}`);

/** Each scheduler creates its list of apps, all at the same time. Returns the apps that a later scheduler reads. */
async function create(lists: readonly string[][], before: readonly NewRecord[] = []): Promise<readonly BoundApp[]> {
  const clock = new ManualClock();
  const log = new MemoryTaskLog(clock);
  for (const record of before) void log.append([record], BatchClass.OWNER);
  const directories = lists.map(() => new AppDirectory(clock, log, shards));
  for (const directory of directories) directory.start();
  await clock.settle();
  const created = Promise.all(lists.flatMap((list, i) => list.map((name) => directories[i]!.resolve(name, true))));
  await clock.settle();
  await created;
  const later = new AppDirectory(clock, log, shards);
  later.start();
  await clock.settle();
  return later.list();
}

t.test('apps that are created at the same time fill the shards evenly', async (t) => {
  const all = names(16);
  const even = range(shards).map(() => 2);
  t.same(countsOf(await create([all])), even, 'on one scheduler');
  t.same(countsOf(await create(all.map((name) => [name]))), even, 'each on another scheduler');
  t.same(countsOf(await create([all, [...all].reverse()])), even, 'each on two schedulers');
});

t.test('the hash breaks ties', async (t) => {
  for (const name of names(4)) t.match(await create([[name]]), [{ shard: hashOf(name) }]);
});

t.test('existing apps stay, and new ones go to the other shards', async (t) => {
  const old = ['x', 'y', 'z'].map((name) => appBind(name, 2));
  t.same(countsOf(await create([['x', ...names(14)]], old)), [2, 2, 3, 2, 2, 2, 2, 2]);
});

t.test('a reservation creates no app, and counts once whoever binds its name', async (t) => {
  const left = appReservation('x', []);
  const even = range(shards).map(() => 1);
  t.same(await create([], [left]), []);
  t.same(countsOf(await create([[...names(7), 'x']], [left])), even, 'a scheduler that tries again');
  const elsewhere = (hashOf('x') + 1) % shards;
  const apps = await create([names(7)], [left, appBind('x', elsewhere), appBind('x', hashOf('x'))]);
  t.same([countsOf(apps), apps.at(-1)!.shard], [even, elsewhere], 'an older scheduler');
});

t.test('a removed app leaves its place to the next, and returns to its own shard', (t) =>
  onSplitStage(async (stage) => {
    const { runs, apps } = stage.client;
    const place = async (app: string): Promise<number> => shardOf((await runs.submit(app, { processor: 'p' })).id);
    const homes = await Promise.all(names(4).map(place));
    t.equal(new Set(homes).size, 4);
    for (const [i, name] of names(4).entries()) {
      await apps.remove(name);
      await stage.elapse(100);
      t.equal(await place(`next-${i}`), homes[i]);
    }
    t.same(await Promise.all(names(4).map(place)), homes);
  }),
);

t.test('a worker and a client follow an app that a restore has lost, and that gets another shard', async (t) => {
  const cluster = new CopiedCluster(true, 2);
  const { runs } = cluster.client('client');
  const submit = async (app: string): Promise<string> => (await runs.submit(app, { processor: 'work' })).id;
  const execute = () => cluster.finish(submit('b').then((id) => runs.result(id)));
  await cluster.elapse(5_000);
  cluster.copy();
  await cluster.finish(submit('a'));
  await cluster.worker('b', () => {});
  t.match(await execute(), { id: /^1:/, state: 'SUCCEEDED' });
  await cluster.restore();
  t.match(await execute(), { id: /^0:/, state: 'SUCCEEDED' });
});

t.test('a repair keeps each app in its shard, whichever record is lost', async (t) => {
  const split = { type: taskd.RecordType.APP_SPLIT, value: taskd.AppSplit.encode({ appId: 3, shards: [0] }).finish() };
  const records = [appReservation('a', []), appReservation('b', []), appBind('a', 4), appBind('b', 5), split];
  const apps = [
    { name: 'a', appId: 2, shard: 4 },
    { name: 'b', appId: 3, shard: 5 },
  ];
  const used: UsedApp[] = [{ ...apps[1]!, shard: 0 }, ...apps].map((app) => ({ ...app, hasJobs: false }));
  for (const lost of records.keys()) {
    async function* batches() {
      for (const [baseOffset, { type, value }] of records.entries()) {
        const batch = { baseOffset, appendTimestampMs: 1, batchClass: BatchClass.OWNER };
        if (baseOffset !== lost) yield { ...batch, records: [recordAt(baseOffset, type!, value!)] };
      }
    }
    const log = { start: 0, end: records.length, gaps: [{ from: lost, to: lost + 1 }], batches };
    t.same((await salvageApps(log, shards, used)).table.all(), apps, `without record ${lost}`);
  }
});
