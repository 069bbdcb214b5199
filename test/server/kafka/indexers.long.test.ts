import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { BlockFile } from '../../../src/roles/broker/history/block-file.js';
import { readFile, replaceFile } from '../../../src/runtime/whole-file.js';
import { searchPatienceMs } from '../../../src/server/kafka/indexer-choice.js';
import { entries, entry, erasure, HistoryRig } from '../../roles/broker/history/history-rig.js';
import { cases } from '../../support/cases.js';
import t from '../../support/tap.js';
import { folder, IndexersRig } from './indexers-rig.js';

const [used, unused] = ['ab'.repeat(32), 'cd'.repeat(32)];

/** `a` and `b` index 50 runs, which Kafka no longer has. The first names an artifact. */
async function aged(others = 'cd', seed = 1): Promise<IndexersRig> {
  const rig = new IndexersRig(seed);
  await rig.start('ab');
  await rig.start(others, 2_000);
  await rig.append([entry(0, { arguments: Buffer.from(`"sha256:${used}"`) }), ...entries(1, 50)]);
  await rig.expire();
  return rig;
}

async function named(rig: IndexersRig, name: string): Promise<string> {
  const { history } = rig.nodes.get(name)!;
  const lists = await rig.on(name, () => history.artifactsOf('shop', Buffer.from(unused + used, 'hex')));
  return Buffer.concat(lists).toString('hex');
}

const ends = (rig: IndexersRig, name: string) => rig.on(name, () => rig.nodes.get(name)!.history.ends());

t.test('two schedulers index, and the others get current answers from them', async (t) => {
  const rig = await aged();
  t.equal(rig.holders, 'ab');
  await rig.append(entries(50, 51));
  t.match(await ends(rig, 'd'), [{ run: 50 }]);
  t.equal(await rig.count('c'), 51);
  t.equal(await named(rig, 'c'), used);
  await rig.append([erasure({ runs: [0] })]);
  t.equal(await named(rig, 'c'), '');
  t.same(await rig.on('c', () => rig.nodes.get('c')!.history.erasedArtifactsOf('shop')), new Map([[used, 0]]));
});

t.test('a new scheduler, a restart, a short pause and an outage of Kafka move no index', async (t) => {
  const rig = await aged();
  await rig.start('A');
  rig.kill('a');
  t.equal(await rig.count('c'), 50);
  await rig.pass(4_000);
  await rig.start('a');
  for (const [name, ms] of [
    ['b', 5_000],
    ['kafka', 30_000],
  ] as const) {
    rig.world.process(name).pause(ms);
    const isMoved = () => rig.holders !== 'ab';
    t.notOk(await rig.world.run({ until: isMoved, untilMs: rig.world.nowMs + ms + 3_000 }));
  }
});

t.test('replacements get the runs that Kafka has deleted, and returning indexers delete their files', async (t) => {
  const rig = await aged();
  rig.world.process('a').pause(16_000);
  t.same([await rig.count('c'), await rig.count('d')], [50, 50]);
  await rig.pass(20_000);
  t.equal(rig.holders, 'bc');
  rig.kill('b');
  await rig.pass(14_000);
  await rig.start('b');
  t.equal(rig.holders, 'ac');
  t.same([await rig.count('a'), await named(rig, 'b')], [50, used]);
});

t.test('if both indexers hang and Kafka has all runs, a waiting search gets its answer from a new one', async (t) => {
  const rig = new IndexersRig();
  await rig.start('abc');
  await rig.append(entries(0, 50));
  t.equal(rig.holders, 'ab');
  for (const name of 'ab') rig.world.process(name).pause(60_000);
  t.equal(await rig.count('c'), 50);
});

t.test('an index that lacks the runs of absent indexers gives no answer, also on a new scheduler', async (t) => {
  const rig = await aged('c');
  rig.kill('abc');
  await rig.append(entries(50, 51));
  await rig.start('ce', 12_000);
  const refusal = { code: ErrorCode.NOT_READY, message: /start a or b/ };
  for (const name of 'ce') {
    await t.rejects(rig.count(name), refusal);
    await t.rejects(ends(rig, name), refusal);
  }
  rig.kill('e');
  await rig.pass(searchPatienceMs);
  t.equal(await rig.count('c'), 1);
  await t.rejects(named(rig, 'c'), refusal, 'the collector waits longer');
  t.match(rig.nodes.get('c')!.index.problems(), [{ text: /start a or b/ }]);
  await rig.start('a');
  rig.kill('a');
  t.same([await rig.count('c'), await named(rig, 'c'), rig.nodes.get('c')!.index.problems()], [51, used, []]);
});

t.test('an indexer that was away for longer than Kafka keeps records copies what it has missed', async (t) => {
  const rig = await aged('');
  rig.kill('a');
  await rig.append(entries(50, 60));
  await rig.expire();
  await rig.start('a', 500);
  t.equal(await rig.count('a'), 60);
  await rig.pass(4_000);
  rig.kill('b');
  t.equal(await rig.count('a'), 60);
});

t.test('an index with runs that no other has is never deleted', async (t) => {
  const rig = await aged();
  rig.kill('ab');
  await rig.append(entries(50, 60));
  await rig.pass(6_000);
  await rig.expire();
  await rig.start('ab', 15_000);
  t.equal(rig.holders, 'abcd');
  t.ok(await rig.hasText('a', used));
  await t.rejects(named(rig, 'c'), /searches lack old runs that are on a/);
});

t.test('after a long stop of all schedulers, an empty index does not count as complete', async (t) => {
  const rig = await aged('c');
  await rig.append(entries(50, 51));
  await rig.stop('abc');
  await rig.expire();
  await rig.start('c');
  await rig.start('ab');
  t.equal(await rig.count('c'), 51);
});

t.test('after an upgrade, the index that reaches back furthest survives', async (t) => {
  const rig = await aged('');
  rig.kill('ab');
  await rig.start('cde');
  await rig.append(entries(50, 60));
  rig.world.process('a').disk.remove(`${folder}/topic/gaps.json`);
  await rig.start('a', 8_000);
  t.equal(rig.indexers.length, 2);
  rig.kill('a');
  t.equal(await rig.count('e'), 60);
});

t.test('a block that fills slowly is written before Kafka deletes its runs', async (t) => {
  const rig = await HistoryRig.start();
  await rig.open({ isCache: true, retentionMs: 1_200_000 });
  await rig.append(entry(7, { endedMs: rig.nowMs }));
  await rig.brokers.pass(601_000);
  t.equal((await rig.filesWith('<7>')).length, 1);
});

t.test('schedulers with full disks leave the index to others', async (t) => {
  const rig = await aged();
  for (const name of 'ac') rig.world.process(name).disk.limitBytes = 0;
  for (let run = 50; run < 450; run += 20) await rig.append(entries(run, run + 20));
  await rig.pass(2_000);
  t.equal(await rig.count('a'), 450);
  await rig.pass(40_000);
  t.same([rig.indexers, rig.holders], ['bd', 'bd']);
});

t.test('under kills and pauses, each answer is complete, and two indexes remain', async (t) => {
  for (let seed = 1; seed <= cases(3); seed++) {
    const rig = await aged('cd', seed);
    const { random } = rig.world;
    const any = () => rig.world.process('abcd'[random.below(4)]!);
    const wrong: number[] = [];
    for (let run = 50; run < 66; run++) {
      await rig.append([entry(run)]);
      const victim = any();
      if (!victim.isAlive) await rig.start(victim.name, 1_000);
      else if (random.below(2) === 0) rig.kill(victim.name);
      else victim.pause(random.below(15_000));
      await rig.pass(random.below(12_000));
      const asked = any();
      if (!asked.isAlive) continue;
      await rig.count(asked.name).then(
        (count) => count === run + 1 || wrong.push(count),
        (error) => isTaskdError(error) || Promise.reject(error),
      );
    }
    await rig.start([...'abcd'].filter((name) => !rig.world.process(name).isAlive).join(''), 30_000);
    t.same([wrong, rig.holders.length, await rig.count('d')], [[], 2, 66], `seed ${seed}`);
  }
});

t.test('a power loss during a copy leaves no partial index', async (t) => {
  for (let seed = 1; seed <= cases(5); seed++) {
    const rig = await aged('c', seed);
    rig.kill('a');
    rig.world.process('c').killAfterOperations(5 + 6 * seed, { powerLoss: true });
    await rig.pass(12_000);
    await rig.start('c', 12_000);
    rig.kill('b');
    t.equal(await rig.count('c'), 50);
  }
});

/** Changes a byte of a run in the first block of a scheduler. */
async function damage(rig: IndexersRig, name: string, part: 'entries' | 'index'): Promise<void> {
  await rig.on(name, async ({ files }) => {
    const block = (await files.list(`${folder}/topic`)).find((each) => each.name.endsWith('.runs'))!;
    const path = `${folder}/topic/${block.name}`;
    const bytes = Buffer.from((await readFile(files, path, 1_000_000))!);
    const { entryBytes } = (await BlockFile.open(files, path)).head;
    bytes[part === 'entries' ? bytes.indexOf(used) : entryBytes]! ^= 1;
    await replaceFile(files, path, bytes);
  });
}

t.test('a copy of a damaged index never takes the place of a whole one', async (t) => {
  const rig = await aged('c');
  await damage(rig, 'a', 'entries');
  rig.world.process('b').pause(16_000);
  await rig.pass(50_000);
  t.equal(rig.holders.length, 2);
  for (const name of rig.holders) {
    const bytes = await rig.on(name, async ({ files }) => {
      const [block] = (await files.list(`${folder}/topic`)).filter((each) => each.name.endsWith('.runs'));
      return Buffer.from((await readFile(files, `${folder}/topic/${block!.name}`, 1_000_000))!);
    });
    t.ok(bytes.includes(used), `${name} has the undamaged run`);
  }
});

t.test('an indexer that finds a damaged file copies the other index', async (t) => {
  const rig = await aged('');
  await damage(rig, 'a', 'index');
  await rig.count('a');
  await rig.pass(15_000);
  rig.kill('b');
  t.equal(await rig.count('a'), 50);
});

t.test('an indexer that fails to write a single block is replaced', async (t) => {
  const rig = await aged('c');
  rig.world.process('a').disk.limitBytes = 0;
  await rig.append(entries(50, 51));
  await rig.pass(1_000);
  await rig.on('a', () => rig.nodes.get('a')!.index.history!.store!.fileNames());
  await rig.pass(30_000);
  t.equal(rig.indexers, 'bc');
});

t.test('a scheduler counts as an indexer only if no other is known to have more', async (t) => {
  const rig = await aged('c');
  t.ok(rig.nodes.get('a')!.index.isIndexer);
  rig.kill('ab');
  await rig.pass(15_000);
  t.match(rig.nodes.get('c')!.index, { state: 'ready', isIndexer: false });
});
