import t from '../support/tap.js';
import { runRotSeed } from './rot-scenario.js';
import { passesInSituation } from './situations.js';

t.test("20 flipped bits in a single broker's folder cost no job, run or record", async (t) => {
  let corrected = 0;
  for (let seed = 1; seed <= 20; seed++) {
    const { problem, faults, counts } = await runRotSeed(seed, { harm: 'flip' });
    t.equal(problem, undefined, faults);
    corrected += counts['corrected'] ?? 0;
  }
  t.ok(corrected > 10, `${corrected} bits were corrected by a repair; the others were harmless`);
});

t.test('a scheduler that runs through the repair may add a lost run to the history', async (t) => {
  const run = (seed: number) => runRotSeed(seed, { harm: 'garbled batches', hasLateEnds: true });
  await passesInSituation(t, run, ({ counts }) => counts['lost runs in the history']! > 0, { seeds: 40 });
});
