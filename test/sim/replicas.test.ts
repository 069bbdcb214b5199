import t from 'tap';
import { runReplicasSeed } from './replicas-scenario.js';

await t.test('several brokers keep every acknowledged record under faults, and heal', async (t) => {
  for (let seed = 1; seed <= 4; seed++) {
    const again = `npm run sim -- --world replicas --seed ${seed} --print`;
    t.equal((await runReplicasSeed(seed)).problem?.message, undefined, again);
  }
});

await t.test('the same seed gives the same result', async (t) => {
  t.equal((await runReplicasSeed(2)).digest, (await runReplicasSeed(2)).digest);
});
