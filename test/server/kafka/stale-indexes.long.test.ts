import { ErrorCode } from '../../../src/base/errors.js';
import { BlockFile } from '../../../src/roles/broker/history/block-file.js';
import { readFile, replaceFile } from '../../../src/runtime/whole-file.js';
import { entries, erasure, HistoryRig } from '../../roles/broker/history/history-rig.js';
import { cases } from '../../support/cases.js';
import t from '../../support/tap.js';
import { folder, IndexersRig } from './indexers-rig.js';

const secret = '<7>';
const staleName = 'topic.stale-0-20';

/** These schedulers index 20 runs, which Kafka no longer has. */
async function aged(names: string, seed = 1): Promise<IndexersRig> {
  const rig = new IndexersRig(seed);
  await rig.start(names);
  await rig.append(entries(0, 20));
  await rig.expire();
  return rig;
}

/** Erases the run with the secret and wipes, and then Kafka deletes the erasure. */
async function erase(rig: IndexersRig): Promise<void> {
  await rig.append([erasure({ runs: [7] })]);
  await rig.pass(2_000);
  await rig.wipe('a');
  await rig.expire();
}

/** Only the disk of `b` has the 20 runs, and it has missed the erasure. No scheduler runs. */
async function withStaleDisk(seed = 1): Promise<IndexersRig> {
  const rig = await aged('ab', seed);
  rig.kill('b');
  await erase(rig);
  rig.kill('a');
  rig.replaceDisks('a');
  return rig;
}

const problems = (rig: IndexersRig, name: string): string[] =>
  rig.nodes
    .get(name)!
    .index.problems()
    .map(({ text }) => text);

/** Changes a byte of the newest block, and returns its path. */
function damage(rig: IndexersRig, name: string, part: 'entries' | 'head'): Promise<string> {
  return rig.on(name, async ({ files }) => {
    const block = (await files.list(`${folder}/topic`)).findLast((each) => each.name.endsWith('.runs'))!;
    const path = `${folder}/topic/${block.name}`;
    const bytes = Buffer.from((await readFile(files, path, 1_000_000))!);
    const { entryBytes } = (await BlockFile.open(files, path)).head;
    bytes[part === 'head' ? bytes.length - 1 : entryBytes]! ^= 1;
    await replaceFile(files, path, bytes);
    return path;
  });
}

/** Leaves the folder of a stopped scheduler as 0.4.0 writes it. */
function asOlderRelease(rig: IndexersRig, name: string): void {
  rig.world.process(name).disk.remove(`${folder}/topic/vetted.json`);
}

function accept(rig: IndexersRig, name: string): void {
  const { disk } = rig.world.process(name);
  disk.removeFolder(`${folder}/topic`);
  disk.rename(`${folder}/${staleName}`, `${folder}/topic`);
}

t.test(
  'an index that has missed an erasure is not searched or copied, and holds up wipes until it is deleted',
  async (t) => {
    const rig = await withStaleDisk();
    await rig.start('ab', 15_000);
    t.same([await rig.count('a'), await rig.count('b'), await rig.hasText('a', secret)], [0, 0, false]);
    const remedy = new RegExp(`kafka-history/${staleName} may have missed erasures.*: delete it`);
    t.match(problems(rig, 'b'), [remedy, /searches lack old runs that are on b/]);
    for (const name of 'ab') await t.rejects(rig.wipe(name), { code: ErrorCode.NOT_READY, message: remedy });
    const named = () => rig.on('a', () => rig.nodes.get('a')!.history.artifactsOf('shop', new Uint8Array(32)));
    await t.rejects(named(), /on b/, 'its runs may name artifacts');
    await rig.append(entries(20, 25));
    rig.kill('b');
    await rig.start('b');
    t.equal(await rig.count('b'), 5, 'the history goes on');
    t.match(problems(rig, 'b'), [remedy, /on b/]);

    rig.world.process('b').disk.removeFolder(`${folder}/${staleName}`);
    await rig.wipe('a');
    await rig.pass(1_000);
    t.same([problems(rig, 'a'), problems(rig, 'b'), await rig.hasText('b', secret)], [[], [], false]);
    await named();
  },
);

t.test('a stale index is deleted once an index with its runs is back', async (t) => {
  const rig = await aged('ab');
  rig.kill('b');
  await erase(rig);
  rig.kill('a');
  await rig.start('b', 12_000);
  await t.rejects(rig.count('b'), /start a/);
  t.ok(await rig.hasText('b', secret));
  await rig.start('a', 8_000);
  t.same([problems(rig, 'b'), await rig.hasText('b', secret)], [[], false]);
  rig.kill('a');
  t.equal(await rig.count('b'), 20);
});

t.test('an index goes stale while its process is paused', async (t) => {
  const rig = await aged('ab');
  rig.world.process('b').pause(20_000);
  await rig.append([erasure({ runs: [7] })]);
  await rig.pass(1_000);
  await rig.on('a', () => rig.nodes.get('a')!.index.history!.store!.fileNames());
  await rig.trim();
  rig.kill('a');
  rig.replaceDisks('a');
  await rig.start('a', 30_000);
  t.same([await rig.count('a'), await rig.count('b')], [0, 0]);
  await t.rejects(rig.wipe('a'), /scheduler b: .*may have missed erasures/);
});

t.test('an index that is only behind catches up, and so does one without runs before its gap', async (t) => {
  const rig = await aged('ab');
  await rig.stop('b');
  await rig.append([erasure({ runs: [7] }), ...entries(20, 25)]);
  rig.kill('a');
  rig.replaceDisks('a');
  await rig.start('ab', 15_000);
  await rig.wipe('a');
  t.same([await rig.count('a'), problems(rig, 'b'), await rig.hasText('b', secret)], [25, [], false]);

  const empty = new IndexersRig();
  await empty.start('a');
  empty.world.process('a').pause(5_000);
  await empty.append(entries(0, 5));
  await empty.trim();
  await empty.append(entries(5, 8));
  await empty.pass(8_000);
  t.same([await empty.count('a'), problems(empty, 'a')], [3, []]);
});

t.test('an operator keeps the runs of a stale index by renaming its folder', async (t) => {
  const rig = await withStaleDisk();
  await rig.start('b', 8_000);
  rig.kill('b');
  accept(rig, 'b');
  await rig.append(entries(20, 22));
  await rig.trim();
  await rig.start('ab', 15_000);
  await erase(rig);
  for (const name of 'ab') {
    rig.kill(name);
    await rig.start(name);
    t.same([await rig.count(name), problems(rig, name), await rig.hasText(name, secret)], [20, [], false]);
  }

  rig.kill('ab');
  await rig.append(entries(22, 23));
  await rig.trim();
  await rig.start('ab', 8_000);
  t.equal(await rig.count('b'), 0, 'a later gap is not accepted');
});

t.test('a gap that 0.4.0 has recorded makes the index stale, unless it is a damaged file', async (t) => {
  const rig = await withStaleDisk();
  await rig.start('b', 8_000);
  rig.kill('b');
  accept(rig, 'b');
  await rig.start('b');
  await rig.append(entries(20, 22));
  await rig.stop('b');
  asOlderRelease(rig, 'b');
  await rig.start('ab', 8_000);
  t.equal(await rig.count('b'), 2);
  t.match(problems(rig, 'b'), [/may have missed erasures/, /on b/]);

  const damaged = await aged('a');
  await damaged.append(entries(20, 22));
  await damaged.expire();
  await damage(damaged, 'a', 'entries');
  await damaged.count('a');
  await damaged.pass(1_000);
  damaged.kill('a');
  asOlderRelease(damaged, 'a');
  await damaged.start('ab', 8_000);
  t.same(damaged.nodes.get('b')!.index.gaps, [{ base: 20, end: 22 }]);
  t.same([await damaged.count('a'), await damaged.count('b'), problems(damaged, 'a')], [20, 20, []]);
});

t.test('an index is stale if the only file with an erasure is damaged', async (t) => {
  const rig = await aged('a');
  await rig.append([erasure({ runs: [7] })]);
  await rig.expire();
  await damage(rig, 'a', 'head');
  rig.kill('a');
  await rig.start('a', 8_000);
  t.equal(await rig.count('a'), 0);
  await t.rejects(rig.wipe('a'), /may have missed erasures/);
});

t.test('the index of a topic that was replaced is stale', async (t) => {
  const rig = await aged('a');
  rig.kill('a');
  rig.topicUuid = 'other';
  await rig.start('a');
  await t.rejects(rig.wipe('a'), /kafka-history\/topic may have missed erasures/);
});

t.test('a power loss while an index is set aside neither loses it nor brings it back', async (t) => {
  for (let operations = 1; operations <= cases(30); operations++) {
    const rig = await withStaleDisk(operations);
    rig.world.process('b').disk.syncFolder(folder);
    await rig.start('b', 0);
    rig.world.process('b').killAfterOperations(operations, { powerLoss: true });
    await rig.pass(5_000);
    if (rig.world.process('b').isAlive) rig.kill('b');
    await rig.start('ab', 6_000);
    t.same([await rig.count('b'), await rig.hasText('b', secret)], [0, true], `after ${operations} operations`);
  }
});

t.test('records without a run are written before Kafka deletes them, so a quiet index does not go stale', async (t) => {
  const rig = await HistoryRig.start();
  await rig.open({ isCache: true, retentionMs: 1_200_000 });
  await rig.append(erasure({ runs: [7] }));
  await rig.brokers.pass(601_000);
  t.equal(rig.history.store!.writtenEnd, 1);
});
