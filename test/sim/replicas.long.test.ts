import { Replica } from '../../src/roles/broker/replicas/replica.js';
import { spy } from '../support/spy.js';
import t from '../support/tap.js';
import { growingSeeds, runReplicasSeed } from './replicas-scenario.js';
import { passesInSituation } from './situations.js';

await t.test('several brokers keep every acknowledged record under faults, and heal', async (t) => {
  for (let seed = 1; seed <= 4; seed++) {
    const again = `npm run sim -- --world replicas --seed ${seed} --print`;
    t.equal((await runReplicasSeed(seed)).problem?.message, undefined, again);
  }
});

await t.test('the cluster grows under faults', async (t) => {
  const sizes = new Set<number | undefined>();
  spy(t, Replica.prototype, 'pump', ({ raft }) => sizes.add(raft?.log.membership.voters.length));
  await passesInSituation(t, runReplicasSeed, () => sizes.has(3) && sizes.has(5), { first: growingSeeds, seeds: 1 });
});

await t.test("the founder's log is damaged before it has stored that the others have become voters", async (t) => {
  let hasOccurred = false;
  spy(t, Replica.prototype, 'pump', ({ problem, log }) => {
    // `voters` has a bit for each voter.
    hasOccurred ||= problem === 'replicaDamaged' && Number.isInteger(Math.log2(log.keeper.state.raft!.voters));
  });
  const run = (seed: number) => runReplicasSeed(seed, { damagesFounder: true });
  await passesInSituation(t, run, () => hasOccurred, { seeds: 40 });
});

await t.test('a leader finds its damage before it has committed anything', async (t) => {
  let hasOccurred = false;
  spy(t, Replica.prototype, 'pump', ({ problem, raft }) => {
    hasOccurred ||= problem === 'replicaDamaged' && raft?.role === 'leader' && !raft.isEstablished;
  });
  await passesInSituation(t, runReplicasSeed, () => hasOccurred, { first: 509, seeds: 100 });
});

await t.test('the same seed gives the same result', async (t) => {
  t.equal((await runReplicasSeed(2)).digest, (await runReplicasSeed(2)).digest);
});
