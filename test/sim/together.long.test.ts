import t from '../support/tap.js';
import { runTogetherSeed } from './together-scenario.js';

const seeds = 7;

await t.test('a run whose attempt has just timed out in a batch that pays is in no deadlock with itself', async (t) => {
  const features = ['parts', 'timeoutMs', 'jobs', 'after', 'batch', 'output', 'per', 'batch uses'];
  t.equal((await runTogetherSeed(203, { features })).problem, undefined);
});

await t.test('a second bad signal that overtakes a timer is set aside too', async (t) => {
  const features = ['conversations', 'pause', 'two schedulers'];
  t.equal((await runTogetherSeed(79, { features })).problem, undefined);
});

await t.test('features that meet keep their promises', async (t) => {
  let lastDigest = 0;
  for (let seed = 2; seed <= seeds; seed++) {
    const { problem, digest } = await runTogetherSeed(seed);
    t.equal(problem, undefined, `again: npm run sim -- --world together --seed ${seed}`);
    lastDigest = digest;
  }
  t.equal((await runTogetherSeed(seeds)).digest, lastDigest, 'the same seed gives the same log');
});
