import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import t from '../../../../../support/tap.js';
import { appId, encode, RunState } from '../../harness.js';
import { CallingShard } from './calling-shard.js';

const { RecordType, StepKind } = taskd;

/** A child has stored a step and died. Its caller has died of that, and was replayed. */
function replayedCaller() {
  const shard = new CallingShard();
  const first = shard.start();
  const dead = shard.call(first);
  const child = shard.dispatch();
  shard.step(child, { kind: StepKind.STEP_KIND_RESULT });
  shard.fail(child);
  shard.end(first, { outcome: taskd.Outcome.OUTCOME_FAILED, nonRetryable: true, redoSteps: [dead] });
  shard.client(encode.replay(first.run));
  const parent = shard.dispatch();
  const call = { shard: 3, id: shard.call(parent, {}, 3), appendMs: 5 };
  const origin = shard.core.calls.originOf(parent.run, 's', -1)!;
  /** Decides as the relay does. The result appends the record, and returns its offset. */
  const decide = (): (() => number) => {
    const earlier = shard.reloaded()[0].calls.earlierChild(appId, origin) ?? null;
    const caller = { run: parent.run, depth: 1, ...origin };
    const taken = { epoch: shard.core.epoch, call, caller, child: { appId, processor: 'p' }, earlier };
    return () => shard.owners(RecordType.CALL_TAKEN, taskd.CallTaken.encode(taken));
  };
  const { originRun, originMs } = child.journal!;
  return { shard, dead, decide, origin: { originRun, originMs }, guests: () => [...shard.core.calls.guests.values()] };
}

t.test('a call that is made again replays its dead child', async (t) => {
  const { shard, dead, decide, origin, guests } = replayedCaller();
  const replay = decide()();
  const lease = shard.dispatch();
  t.match(lease, { run: replay, journal: { length: 1, ...origin } });
  t.equal((await shard.view(replay)).replayOf, dead);
  t.equal(shard.state(shard.client(encode.replay(dead))), undefined, 'the child is replayed once');
  shard.end(lease);
  t.match(guests(), [{ child: replay, state: RunState.SUCCEEDED }]);
});

t.test("it waits for a client's replay of the child, also if that overtakes it", async (t) => {
  const { shard, dead, decide, guests } = replayedCaller();
  const late = decide();
  const replay = shard.client(encode.replay(dead));
  late();
  t.same(guests(), []);
  decide()();
  shard.end(shard.dispatch());
  t.match(guests(), [{ child: replay, state: RunState.SUCCEEDED }]);
});

t.test('it takes the outcome of a replay that has ended', async (t) => {
  const { shard, dead, decide, guests } = replayedCaller();
  const replay = shard.client(encode.replay(dead));
  shard.end(shard.dispatch());
  decide()();
  t.match(guests(), [{ child: replay, state: RunState.SUCCEEDED, cause: shard.core.views.run(replay)!.causeAt }]);
  t.same(shard.take('dispatch'), []);
});

t.test('after a purge, a new child gets the same origin', async (t) => {
  const { shard, dead, decide, origin } = replayedCaller();
  shard.client({ type: RecordType.RUN_DISCARD, value: taskd.RunDiscard.encode({ run: dead }).finish() });
  const child = decide()();
  t.match(shard.dispatch(), { run: child, journal: { length: 0, ...origin } });
});
