import t from '../support/tap.js';
import { runTopicsSeed } from './topics-scenario.js';

await t.test('after crashes while __cluster is trimmed, no topic is lost and no id is issued twice', async (t) => {
  let trims = 0;
  for (let seed = 1; seed <= 12; seed++) {
    const { problem, faults, counts } = await runTopicsSeed(seed);
    t.equal(problem, undefined, `${faults}; again: npm run sim -- --world topics --seed ${seed}`);
    trims += counts['trims'] ?? 0;
  }
  t.ok(trims > 24, `${trims} trims`);
});
