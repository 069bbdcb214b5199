import { replayRulesCheckpoints, replayRulesNewest } from '../../../../../../src/model/replay-rules.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { encode, everyPlanner, Harness, Outcome, RunState } from '../../harness.js';

const hourMs = 3_600_000;

function detachedRun({ rules = replayRulesNewest, timeoutMs = hourMs, attemptsMax = 1 } = {}) {
  const shard = new Harness();
  shard.acquire('me', rules);
  const session = shard.worker('w', { capacity: 1 });
  const policy = { key: 'k', concurrency: 1 };
  const run = shard.client(encode.submit({ timeoutMs, policy, retry: { attemptsMax, delaysMs: [1_000] } }));
  const { token } = shard.dispatch();
  shard.report(session, { run, token, outcome: Outcome.OUTCOME_DETACHED });
  const callBack = (outcome: number) => shard.append([encode.report({ run, token, outcome })], BatchClass.WORKER);
  return { shard, session, run, token, policy, callBack };
}

t.test('a detached attempt frees its slot, keeps its place in the limits, and outlives its worker', async (t) => {
  const { shard, session, run, token, policy, callBack } = detachedRun();
  t.match(shard.take('acknowledged'), [{ token }]);
  const sameKey = shard.client(encode.submit({ policy }));
  const other = shard.client(encode.submit({}));
  t.equal(shard.dispatch().run, other);
  shard.core.detach(session);
  shard.pass(60_000);
  t.match(shard.core.views.run(run), { state: RunState.RUNNING, lost: 0, waitReason: { code: 'callback' } });
  t.match(shard.core.facts.leasedBefore(shard.wallMs), [{ run }]);
  shard.worker('next');
  t.equal(shard.state(sameKey), RunState.READY);
  callBack(Outcome.OUTCOME_SUCCEEDED);
  shard.settle();
  t.same([shard.state(run), shard.state(sameKey)], [RunState.SUCCEEDED, RunState.RUNNING]);
});

t.test('the timeout counts from the lease, also after a takeover', async (t) => {
  const { shard, run, callBack } = detachedRun({ timeoutMs: 100_000 });
  shard.pass(60_000);
  shard.acquire();
  shard.pass(39_000);
  t.equal(shard.state(run), RunState.RUNNING);
  shard.pass(2_000);
  t.equal(shard.state(run), RunState.TIMED_OUT);
  callBack(Outcome.OUTCOME_SUCCEEDED);
  t.equal(shard.state(run), RunState.TIMED_OUT);
});

t.test('after an outage, callbacks get some time before their runs time out', async (t) => {
  const { shard, run, callBack } = detachedRun();
  shard.core.abandon();
  shard.nowMs += 2 * hourMs;
  shard.acquire();
  shard.pass(10_000);
  callBack(Outcome.OUTCOME_SUCCEEDED);
  t.equal(shard.state(run), RunState.SUCCEEDED);
});

t.test('a cancel ends a detached attempt at once', async (t) => {
  const { shard, run } = detachedRun();
  shard.client(encode.cancel(run));
  t.equal(shard.state(run), RunState.CANCELLED);
});

t.test("a failed attempt's callback has no effect on the next attempt", async (t) => {
  const { shard, session, run, callBack } = detachedRun({ attemptsMax: 2 });
  callBack(Outcome.OUTCOME_FAILED);
  shard.pass(2_000, [session]);
  t.match(shard.dispatch(), { run, attempt: 2 });
  callBack(Outcome.OUTCOME_SUCCEEDED);
  t.equal(shard.state(run), RunState.RUNNING);
});

t.test('under older rules, and without a timeout, the report counts as a failure', async (t) => {
  for (const options of [{ rules: replayRulesCheckpoints }, { timeoutMs: 0 }]) {
    const { shard, run } = detachedRun(options);
    t.equal(shard.state(run), RunState.DEAD);
  }
});

t.test('a checkpoint keeps a detached lease', async (t) => {
  const { shard, run } = detachedRun({ timeoutMs: 100_000 });
  const loaded = new Harness();
  const core = new ShardCore(shard.nowMs, { planner: everyPlanner });
  core.checkpoints.load(Buffer.concat(shard.core.checkpoints.save()), shard.nowMs);
  Object.assign(loaded, { core, nextOffset: shard.nextOffset });
  loaded.acquire();
  loaded.pass(99_000);
  t.equal(loaded.state(run), RunState.RUNNING);
  loaded.pass(2_000);
  t.equal(loaded.state(run), RunState.TIMED_OUT);
});

t.test('a report on a session ends a detached attempt, and is acknowledged only when it is on disk', async (t) => {
  const { shard, session, run, token, callBack } = detachedRun();
  shard.take('acknowledged');
  const repeat = { run, token, outcome: Outcome.OUTCOME_DETACHED };
  shard.report(session, repeat);
  t.equal(shard.take('acknowledged').length, 1);
  const records = shard.core.report(session, [{ run, token, outcome: Outcome.OUTCOME_SUCCEEDED }, repeat]);
  callBack(Outcome.OUTCOME_DETACHED);
  t.same(shard.take('acknowledged'), []);
  shard.append(records, BatchClass.OWNER);
  t.same([shard.state(run), shard.take('acknowledged').length], [RunState.SUCCEEDED, 1]);
});
