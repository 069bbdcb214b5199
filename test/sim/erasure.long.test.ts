import t from '../support/tap.js';
import { runErasureSeed } from './erasure-scenario.js';

await t.test('under faults, erased runs stay hidden and leave the disks, and the others stay whole', async (t) => {
  const totals = new Map<string, number>();
  // worlds.long.test.ts runs seed 1. Seed 4 has three brokers, and seed 9 has a retention.
  for (const seed of [4, 9]) {
    const { problem, counts } = await runErasureSeed(seed);
    t.equal(problem, undefined, `again: npm run sim -- --world erasure --seed ${seed} --print`);
    for (const [name, count] of Object.entries(counts)) totals.set(name, (totals.get(name) ?? 0) + count);
  }
  for (const name of ['erased runs', 'erased tenants', 'wipes', 'reads']) t.ok(totals.get(name), name);
});
