import t from '../support/tap.js';
import { runTimingSeed } from './timing-scenario.js';

const seeds = 6;

await t.test('under faults, runs start when their settings allow it', async (t) => {
  const totals = new Map<string, number>();
  let lastDigest = 0;
  for (let seed = 2; seed <= seeds; seed++) {
    const { problem, counts, digest } = await runTimingSeed(seed);
    t.equal(problem, undefined, `again: npm run sim -- --world timing --seed ${seed} --print`);
    for (const [name, count] of Object.entries(counts)) totals.set(name, (totals.get(name) ?? 0) + count);
    lastDigest = digest;
  }
  for (const [name, count] of totals) t.ok(count > 0, `${count} ${name}`);
  t.equal((await runTimingSeed(seeds)).digest, lastDigest, 'the same seed gives the same log');
});
