import { ErrorCode } from '../../../../../../src/base/errors.js';
import { replayRulesDeploys, replayRulesOutcomes } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome, RunState } from '../../harness.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';

class Chats extends TwinShard {
  say(runKey = 'k', policy: taskd.IRunPolicy | null = null): number {
    const signal = { name: 'say', appId, runKey, start: { processor: 'p', idempotencyMs: 0, policy } };
    return this.client({ type: taskd.RecordType.RUN_SIGNAL, value: taskd.RunSignal.encode(signal).finish() });
  }

  /** Lets the next run take a signal and die. */
  takeAndDie(): void {
    const lease = this.dispatch();
    this.wait(lease, 'say');
    this.die(lease);
  }

  /** Makes the shard look for expired keys. */
  sweep(): void {
    for (const idempotencyKey of 'abc') this.client(encode.submit({ processor: 'other', idempotencyKey }));
  }
}

t.test('a signal starts no run in the place of a dead letter that has taken signals', async (t) => {
  const h = new Chats();
  const dead = h.say();
  h.takeAndDie();
  h.sweep();
  t.has(h.core.views.verdict(h.say()), { code: ErrorCode.CONFLICT, deadLetter: dead });
});

t.test('a signal starts a run under earlier rules, or if the dead letter has taken none', async (t) => {
  const old = new Chats({}, replayRulesDeploys);
  old.say();
  old.takeAndDie();
  t.equal(old.core.views.appOf(old.say()), appId);
  const h = new Chats();
  h.say();
  h.die(h.dispatch());
  t.equal(h.core.views.appOf(h.say()), appId);
});

t.test('only the last run of the key counts', async (t) => {
  const h = new Chats({}, replayRulesOutcomes);
  h.say();
  h.takeAndDie();
  h.end(h.start({ idempotencyKey: 'k', idempotencyMs: 0 }), Outcome.OUTCOME_SUCCEEDED);
  h.sweep();
  t.equal(h.core.views.appOf(h.say()), appId);
});

t.test('an unread signal starts no run in its place either', async (t) => {
  const h = new Chats();
  const policy = { key: 'room', overlap: taskd.Overlap.OVERLAP_SKIP };
  const rival = h.start({ policy });
  h.say('k', policy);
  h.die(rival);
  h.say();
  h.takeAndDie();
  const replay = h.replay(rival.run);
  h.end(h.dispatch(), Outcome.OUTCOME_SUCCEEDED);
  t.has(h.core.views.run(replay), { state: RunState.SUCCEEDED, unreadSignals: 1 });
  t.equal(h.core.views.runWithKey(appId, 'k'), undefined);
});

t.test('nor does a submit, until the dead letter is purged', async (t) => {
  const h = new Chats();
  const dead = h.say();
  h.takeAndDie();
  h.sweep();
  const submit = (): number => h.client(encode.submit({ processor: 'p', idempotencyKey: 'k' }));
  t.match(h.core.views.verdict(submit()), { code: ErrorCode.CONFLICT, message: `taskctl dlq replay 0:${dead}` });
  h.client({ type: taskd.RecordType.RUN_DISCARD, value: taskd.RunDiscard.encode({ run: dead }).finish() });
  t.equal(h.core.views.appOf(submit()), appId);
});
