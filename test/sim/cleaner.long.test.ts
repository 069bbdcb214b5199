import t from '../support/tap.js';
import { runFullDiskSeed } from './full-disk-scenario.js';
import { runFullMemorySeed } from './full-memory-scenario.js';
import { runCheckpointsSeed } from './policies-scenario.js';
import { runCleanerSeed } from './scenario.js';

for (const [world, run, seeds, counted] of [
  ['checkpoints', runCheckpointsSeed, 3, ['checkpoints', 'loads']],
  ['cleaner', runCleanerSeed, 2, ['heads', 'carries']],
  ['full-disk', runFullDiskSeed, 3, ['refused', 'fires']],
  ['full-memory', runFullMemorySeed, 2, ['refused', 'fires']],
] as const) {
  await t.test(`the world ${world} holds under faults`, async (t) => {
    const totals = counted.map(() => 0);
    for (let seed = 1; seed <= seeds; seed++) {
      const { problem, counts } = await run(seed);
      t.equal(problem, undefined, `again: npm run sim -- --world ${world} --seed ${seed} --print`);
      for (const [i, name] of counted.entries()) totals[i]! += counts[name]!;
    }
    for (const [i, name] of counted.entries()) t.ok(totals[i]! > seeds, `${totals[i]} ${name}`);
  });
}
