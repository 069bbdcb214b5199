import { entries } from '../../roles/broker/history/history-rig.js';
import { cases } from '../../support/cases.js';
import t from '../../support/tap.js';
import { IndexersRig } from './indexers-rig.js';

/** `a` and `b` index 20 runs, which Kafka no longer has. */
async function aged(others: string, seed = 1): Promise<IndexersRig> {
  const rig = new IndexersRig(seed);
  await rig.start('ab');
  await rig.start(others, 2_000);
  await rig.append(entries(0, 20));
  await rig.expire();
  return rig;
}

const handedOver = [/handing over the index/, /another scheduler has taken over/];

t.test('the last indexer hands over its index', async (t) => {
  const rig = await aged('c');
  t.same(await rig.stop('a'), []);
  t.match(await rig.stop('b'), handedOver);
  await rig.append(entries(20, 21));
  t.same([await rig.count('c'), rig.nodes.get('c')!.index.problems()], [21, []]);
});

t.test('of two indexers that stop at once, one hands over', async (t) => {
  for (let seed = 1; seed <= cases(5); seed++) {
    const rig = await aged('c', seed);
    t.match(await rig.stop('ab'), handedOver);
    t.equal(await rig.count('c'), 20);
  }
});

t.test('an orderly restart of one indexer moves no index', async (t) => {
  const rig = await aged('c');
  await rig.stop('a');
  await rig.pass(4_000);
  await rig.start('a');
  t.equal(rig.holders, 'ab');
  t.same(await rig.stop('c'), []);
});

t.test('a copy that has failed does not delay the copy of another index', async (t) => {
  const rig = await aged('c');
  rig.kill('a');
  let isCopying = false;
  rig.world.log.onMessage = (message) => (isCopying ||= message.startsWith('copying the index'));
  await rig.world.run({ until: () => isCopying });
  rig.kill('b');
  await rig.start('a', 1_000);
  t.match(await rig.stop('a'), handedOver);
  t.equal(await rig.count('c'), 20);
});

t.test('a scheduler waits for another one that is paused', async (t) => {
  const rig = await aged('c');
  await rig.stop('a');
  rig.world.process('c').pause(4_000);
  t.match(await rig.stop('b'), handedOver);
});

t.test('a scheduler says that its time did not suffice', async (t) => {
  const rig = await aged('c');
  await rig.stop('a');
  rig.world.process('c').disk.limitBytes = 0;
  t.match(await rig.stop('b'), [/handing over/, /the time did not suffice .*: keep this data folder/]);
  await rig.pass(2_000);
  t.match(rig.nodes.get('c')!.index.problems().slice(-1), [{ text: /start a or b/ }]);
});

t.test('a whole cluster stops without using up its time', async (t) => {
  const rig = await aged('c');
  t.match((await rig.stop('abc')).slice(-1), [/no other scheduler is running .*: keep this data folder/]);
});

t.test('a scheduler that is alone needs no Kafka to know that', async (t) => {
  const rig = new IndexersRig();
  await rig.start('a');
  rig.world.process('kafka').pause(10_000);
  t.match(await rig.stop('a'), [/no other scheduler is running/]);
});

t.test('however schedulers are scaled up and down in order, no run is lost', async (t) => {
  for (let seed = 1; seed <= cases(5); seed++) {
    const rig = await aged('cd', seed);
    const { random } = rig.world;
    const running = (): string[] => [...'abcd'].filter((name) => rig.world.process(name).isAlive);
    for (let round = 0; round < 8; round++) {
      const leaving = running().filter(() => random.below(2) === 0);
      const names = leaving.slice(0, running().length - 1).join('');
      await rig.stop(names);
      rig.replaceDisks(names);
      const coming = [...'abcd'].filter((name) => !running().includes(name) && random.below(2) === 0);
      await rig.start(coming.join(''), 1_000 + random.below(3_000));
    }
    // New schedulers under the old names end the wait for lost disks.
    await rig.start([...'abcd'].filter((name) => !running().includes(name)).join(''), 5_000);
    t.equal(await rig.count('a'), 20, `seed ${seed}`);
  }
});
