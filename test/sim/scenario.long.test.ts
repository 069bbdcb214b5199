import t from '../support/tap.js';
import { runSeed } from './scenario.js';

const seeds = 3;
let last: Awaited<ReturnType<typeof runSeed>>;

for (let seed = 1; seed <= seeds; seed++) {
  await t.test(`under seed ${seed}, the world jobs breaks no rule`, async (t) => {
    const result = await runSeed(seed);
    t.equal(result.problem, undefined, `${result.faults}; again with: npm run sim -- --seed ${seed} --print`);
    last = result;
    t.ok((result.counts.submits ?? 0) > 0);
  });
}

await t.test('the same seed gives the same result', async (t) => {
  const { digest, events } = await runSeed(seeds);
  t.equal(digest, last.digest);
  t.equal(events, last.events);
});
