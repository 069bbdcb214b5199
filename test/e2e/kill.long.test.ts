import { killRounds } from '../../scripts/e2e/kill-rounds.js';
import t from '../support/tap.js';

t.test('a standalone taskd that is killed three times under load loses no acknowledged run', async (t) => {
  const seed = Date.now() % 1_000_000;
  t.comment(`seed ${seed}`);
  const account = await killRounds(3, seed, (text) => t.comment(text));
  t.strictSame(account.lost, []);
  t.strictSame(account.startedAfterSuccess, []);
  t.strictSame(account.notOnceInHistory, []);
  t.strictSame(account.wrongInChart, []);
  t.equal(account.succeeded, account.acknowledged);
  t.comment(`${account.acknowledged} acknowledged, ${account.notAcknowledged} not, ${account.starts} starts`);
});
