import t from '../support/tap.js';
import { runBudgetsSeed } from './budgets-scenario.js';

const seeds = 6;

await t.test('under faults, order, budgets, throttles, batches and output keep their promises', async (t) => {
  const totals = new Map<string, number>();
  let lastDigest = 0;
  for (let seed = 2; seed <= seeds; seed++) {
    const { problem, counts, digest } = await runBudgetsSeed(seed);
    t.equal(problem, undefined, `again: npm run sim -- --world budgets --seed ${seed} --print`);
    for (const [name, count] of Object.entries(counts)) totals.set(name, (totals.get(name) ?? 0) + count);
    lastDigest = digest;
  }
  // A few seeds may have no fault that hits a running attempt.
  totals.delete('interrupted runs');
  for (const [name, count] of totals) t.ok(count > 0, `${count} ${name}`);
  t.equal((await runBudgetsSeed(seeds)).digest, lastDigest, 'the same seed gives the same log');
});
