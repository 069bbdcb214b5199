import t from '../support/tap.js';
import { runConsumeSeed } from './consume-scenario.js';
import { passesInSituation } from './situations.js';

const seeds = [1, 2];

await t.test('a group handles all records in order, although members are killed', async (t) => {
  let handled = 0;
  for (const seed of seeds) {
    const result = await runConsumeSeed(seed);
    t.equal(
      result.problem,
      undefined,
      `${result.faults}; again: npm run sim -- --world consume --seed ${seed} --print`,
    );
    handled += result.counts['handled'] ?? 0;
  }
  t.ok(handled > 100 * seeds.length, `${handled} handled`);
});

await t.test('records are retried in place under faults', (t) =>
  passesInSituation(t, runConsumeSeed, ({ counts }) => counts['retries in place']! > 0, { first: 5 }),
);
