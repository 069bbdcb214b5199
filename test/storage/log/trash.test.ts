import { existsSync, mkdirSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ErrorCode } from '../../../src/base/errors.js';
import { AgeClock } from '../../../src/runtime/age-clock.js';
import { LogStore } from '../../../src/storage/log/log-store.js';
import { Trash } from '../../../src/storage/log/trash.js';
import { temporaryFolder } from '../../support/broker-node.js';
import t from '../../support/tap.js';
import { allValues, batchOf, synced } from './batches.js';
import { FixedRuntime } from './fixed-runtime.js';

const dayMs = 24 * 3_600_000;

/** A data folder with one record in each partition: two of topic 1, one of topic 2. */
async function filled(runtime: FixedRuntime, folder: string): Promise<LogStore> {
  const store = await LogStore.open(runtime, folder);
  for (const [topicId, partition] of [
    [1, 0],
    [1, 1],
    [2, 0],
  ] as const) {
    const log = await store.create(topicId, partition);
    log.append(batchOf('x'));
    await synced(log);
  }
  return store;
}

const partitionNames = (store: LogStore): string[] =>
  store.replicas().map((each) => `${each.topicId}/${each.partition}`);

t.test('the files of a deleted topic stay in the trash for a day, and its replica ids are never reused', async (t) => {
  const folder = temporaryFolder(t);
  const runtime = new FixedRuntime();
  const store = await filled(runtime, folder);
  const log = await store.open(1, 0);
  await store.remove(1);
  t.same(partitionNames(store), ['2/0']);
  t.throws(() => log.append(batchOf('y')), { code: ErrorCode.DRAINING });
  t.notOk(existsSync(join(folder, 'data', '1')));
  const trash = join(folder, 'trash');
  t.same(readdirSync(trash), [`1-${runtime.wallMs}`]);
  await store.remove(1);
  mkdirSync(join(trash, 'mine'));
  writeFileSync(join(trash, 'a file'), '');
  runtime.pass(dayMs - 1);
  await store.maintain();
  t.equal(readdirSync(trash).length, 3);
  runtime.pass(1);
  await store.maintain();
  t.same(readdirSync(trash).sort(), ['a file', 'mine'], 'other files and folders stay');
  t.equal((await store.create(1, 0)).replicaId, 4);
  await store.close();
  const again = await LogStore.open(runtime, folder);
  t.same(partitionNames(again), ['1/0', '2/0']);
  t.equal((await again.create(3, 0)).replicaId, 5);
  await again.close();
});

t.test('after a crash between the rename and the journal write, another `remove` completes the removal', async (t) => {
  const folder = temporaryFolder(t);
  const runtime = new FixedRuntime();
  await (await filled(runtime, folder)).close();
  // The state after such a crash: the journal still has the topic.
  mkdirSync(join(folder, 'trash'));
  renameSync(join(folder, 'data', '1'), join(folder, 'trash', '1-5'));
  const store = await LogStore.open(runtime, folder);
  t.same(partitionNames(store), ['1/0', '1/1', '2/0']);
  await store.remove(1);
  t.same(partitionNames(store), ['2/0']);
  t.same(await allValues(await store.open(2, 0)), ['x']);
  runtime.pass(dayMs);
  await store.maintain();
  t.same(readdirSync(join(folder, 'trash')), []);
  await store.close();
});

t.test('an unknown folder is kept and logged', async (t) => {
  const folder = temporaryFolder(t);
  const runtime = new FixedRuntime();
  await (await filled(runtime, folder)).close();
  mkdirSync(join(folder, 'data', '77'));
  await (await LogStore.open(runtime, folder)).close();
  t.match(runtime.warnings, [{ fields: { path: `${folder}/data/77` } }]);
  t.ok(existsSync(join(folder, 'data', '77')));
});

t.test('a wrong clock neither empties the trash nor keeps it for years', async (t) => {
  const folder = temporaryFolder(t);
  const runtime = new FixedRuntime();
  const store = await filled(runtime, folder);
  await store.remove(1);
  runtime.wallMs += 730 * dayMs;
  await store.maintain();
  await store.remove(2);
  t.same(readdirSync(join(folder, 'trash')).length, 2, 'kept while the clock is ahead');
  t.match(runtime.warnings, [{ message: /jumped ahead/ }]);
  runtime.wallMs -= 730 * dayMs;
  await store.maintain();
  t.same(readdirSync(join(folder, 'trash')).sort(), [`1-${runtime.wallMs}`, `2-${runtime.wallMs}`]);
  runtime.pass(dayMs);
  await store.maintain();
  t.same(readdirSync(join(folder, 'trash')), []);
  await store.close();
});

t.test('several partitions of a topic can be moved to the trash in the same millisecond', async (t) => {
  const folder = temporaryFolder(t);
  const runtime = new FixedRuntime();
  const inners = ['data/1/0', 'data/1/1', 'data/1/2'];
  for (const inner of inners) mkdirSync(join(folder, inner, 'replica'), { recursive: true });
  const trash = new Trash(runtime, folder, new AgeClock(runtime.clock));
  await Promise.all(inners.map((inner) => trash.take(1, inner)));
  t.equal(readdirSync(join(folder, 'trash')).length, 3);
});
