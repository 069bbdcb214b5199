import t from '../../../support/tap.js';
import { World } from './simulation.js';

const seeds = 20;

t.test(`${seeds} simulated shards with random faults follow all rules`, (t) => {
  let acquires = 0;
  let voided = 0;
  for (let seed = 1; seed <= seeds; seed++) {
    try {
      const outcomes = new World(seed).run();
      acquires += outcomes.acquires;
      voided += outcomes.voided;
    } catch (error) {
      t.fail(`seed ${seed}: ${(error as Error).message}`);
    }
  }
  t.ok(acquires > seeds, 'the shard changed its owner');
  t.ok(voided > 0, 'late decisions were void');
  t.end();
});

for (const [mode, title] of [
  ['outages', 'no lease of a living worker is lost while the log is away'],
  ['detached', 'attempts that continue outside their workers follow the rules, and end'],
  ['stops', 'workers that stop in order cost their runs nothing'],
] as const) {
  t.test(title, (t) => {
    for (let seed = 1; seed <= seeds; seed++) {
      try {
        new World(seed, mode).run();
      } catch (error) {
        t.fail(`seed ${seed}: ${(error as Error).message}`);
      }
    }
    t.end();
  });
}
