import { Raft } from '../../src/storage/raft/raft.js';
import { spy } from '../support/spy.js';
import t from '../support/tap.js';
import { runRaftSeed } from './raft-scenario.js';
import { passesInSituation } from './situations.js';

t.test('a Raft group keeps its invariants under faults, and recovers', async (t) => {
  for (let seed = 1; seed <= 12; seed++) t.equal((await runRaftSeed(seed)).problem?.message, undefined, `seed ${seed}`);
});

t.test('a seed always takes the same course', async (t) => {
  t.strictSame(await runRaftSeed(3), await runRaftSeed(3));
});

t.test('a group recovers if a voter is lost, and only a learner has the newest log', async (t) => {
  let hasLearnerLed = false;
  spy(t, Raft.prototype, 'step', ({ role, id, log }) => {
    hasLearnerLed ||= role === 'leader' && log.membership.learners.includes(id);
  });
  const run = (seed: number) => {
    hasLearnerLed = false;
    return runRaftSeed(seed);
  };
  await passesInSituation(t, run, ({ counts }) => hasLearnerLed && counts['lost disks']! > 0, {
    first: 801,
    seeds: 1_000,
  });
});
