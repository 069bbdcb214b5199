import { ErrorCode } from '../../../../src/base/errors.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { Verdicts } from '../../../../src/roles/scheduler/core/tables/log/verdicts.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness, Outcome } from './harness.js';

const conflict = { accepted: false, code: ErrorCode.CONFLICT };

function restored(saved: Iterable<taskd.SavedVerdict.$Properties>): Verdicts {
  const verdicts = new Verdicts();
  for (const each of saved) verdicts.restore(taskd.SavedVerdict.decode(taskd.SavedVerdict.encode(each).finish()));
  return verdicts;
}

t.test('an erasure removes exactly the quote, whatever the wording, also after a checkpoint', async (t) => {
  const verdicts = new Verdicts();
  verdicts.set(1, { ...conflict, message: 'the key <ada> is taken: see "help"', quote: '<ada>' });
  verdicts.set(2, { ...conflict, message: 'it has ended: see "help"' });
  for (const each of [restored(verdicts.saved()), verdicts]) {
    each.dropKeys();
    t.strictSame(each.get(1), { ...conflict, message: 'the key [erased] is taken: see "help"' });
    t.strictSame(each.get(2), { ...conflict, message: 'it has ended: see "help"' });
  }
});

t.test('an erasure removes the whole message of a conflict that an older release saved', async (t) => {
  const message = 'a newer run has the key "ada"';
  const invalid = { accepted: false, code: ErrorCode.INVALID, message: 'the cron expression is invalid' };
  const loaded = restored([
    { offset: 1, ...conflict, message, hint: 'superseded' },
    { offset: 2, ...invalid },
  ]);
  for (const each of [restored(loaded.saved()), loaded]) {
    t.equal(each.get(1)!.message, message);
    each.dropKeys();
    t.match(each.get(1), { ...conflict, hint: 'superseded', message: /an erasure or expiry has removed the reason/ });
    t.notMatch(JSON.stringify([...each.saved()]), 'ada');
    t.strictSame(each.get(2), invalid);
  }
});

t.test('a refused replay loses its idempotency key with the next erasure', async (t) => {
  const shard = new Harness();
  shard.acquire();
  const session = shard.worker();
  const submit = encode.submit({ idempotencyKey: 'ada "$&" \\ \n', idempotencyMs: 0 });
  const dead = shard.client(submit);
  shard.report(session, {
    run: dead,
    token: shard.dispatch().token,
    outcome: Outcome.OUTCOME_FAILED,
    nonRetryable: true,
  });
  shard.client(submit);
  const refused = shard.client(encode.replay(dead));
  t.match(shard.core.views.verdict(refused), { ...conflict, message: /the idempotency key "ada/ });
  shard.client({ type: taskd.RecordType.RUN_ERASE, value: taskd.RunErase.encode({ appId, runs: [dead] }).finish() });
  t.match(shard.core.views.verdict(refused)!.message, 'has the idempotency key [erased] of this dead letter: let');
  t.notMatch(JSON.stringify(shard.core.views.verdict(refused)), 'ada');
});
