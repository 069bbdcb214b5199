import { replayRulesSteps } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { runOutcome } from '../../../../src/roles/scheduler/queries/run-view.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness, Outcome, RunState } from './harness.js';
import { TwinShard } from './replay/steps/twin-shard.js';

const policy = { startWithinMs: 5_000 };
const retry = { delaysMs: [60_000] };
/** No worker has this processor. */
const unserved = { processor: 'q', policy };

function errorOf(h: Harness, id: number): string {
  const run = h.core.views.run(id)!;
  const cause = h.log.flatMap(({ records }) => records).find(({ offset }) => offset === run.causeAt);
  return runOutcome(run, cause).error;
}

/** Passes `ms`, and returns the run's states 1 ms before the end and at the end. */
function statesAround(h: TwinShard, run: number, ms: number): unknown[] {
  h.pass(ms - 1, [h.session]);
  const before = h.state(run);
  h.pass(1, [h.session]);
  return [before, h.state(run)];
}

const expires = [RunState.READY, RunState.TIMED_OUT];

function announcing(): TwinShard {
  const h = new TwinShard();
  h.session = h.worker('w', { startsByHand: true, takesSteps: true });
  return h;
}

function begin(h: TwinShard, { run, token }: DispatchEffect): void {
  h.core.begin(h.session, [run], [token]);
  h.settle();
}

function hurry(h: Harness, run: number): string | undefined {
  const offset = h.client({ type: taskd.RecordType.RUN_HURRY, value: taskd.RunHurry.encode({ run }).finish() });
  return h.core.views.verdict(offset)?.message;
}

t.test('a run without a worker expires on time, is counted, and its replay has the full time again', async (t) => {
  const h = new TwinShard();
  const run = h.client(encode.submit({ ...unserved, delayMs: 2_000 }));
  t.same(statesAround(h, run, 7_000), expires);
  t.equal(errorOf(h, run), 'expired: no attempt could start within 5000 ms after it was first due (startWithinMs)');
  t.match(h.core.views.stats(appId), { dead: 1, expiredTotal: 1, failedAttemptsTotal: 0 });
  t.same(statesAround(h, h.replay(run), 5_000), expires);
});

t.test('a run that was due too long ago gets no lease', async (t) => {
  const h = new TwinShard();
  const run = h.client(encode.submit({ policy, runAtMs: h.wallMs - 5_000 }));
  t.same([h.state(run), h.take('dispatch')], [RunState.TIMED_OUT, []]);
});

t.test("a retry doesn't move the deadline, and a new owner knows it and the last error", async (t) => {
  const h = new TwinShard();
  const lease = h.start({ policy, retry });
  h.pass(1_000, [h.session]);
  h.end(lease, Outcome.OUTCOME_FAILED, { error: 'busy' });
  h.acquire();
  t.same(statesAround(h, lease.run, 4_000), [RunState.RETRY_WAIT, RunState.TIMED_OUT]);
  t.match(errorOf(h, lease.run), /^expired: no further attempt .* The last attempt: busy$/);
});

t.test('a restarted owner that reads its first batches late keeps a deadline', async (t) => {
  const h = new Harness();
  // These batches are read 2 s after they were appended.
  h.aheadMs = -2_000;
  h.acquire('former');
  const run = h.append([encode.submit(unserved)], BatchClass.CLIENT);
  h.acquire();
  h.aheadMs = 0;
  h.look();
  h.client(encode.submit({ processor: 'q' }));
  h.pass(2_999);
  const before = h.state(run);
  h.pass(1);
  t.same([before, h.state(run)], expires);
});

t.test('a submit that is read so late that the clock seems set back gets no extra time', async (t) => {
  for (const startWithinMs of [5_000, 8_000]) {
    const h = announcing();
    // This batch is read 7 s after it was appended.
    h.aheadMs = -7_000;
    const run = h.append([encode.submit({ policy: { startWithinMs } })], BatchClass.CLIENT);
    h.aheadMs = 0;
    h.settle();
    for (const dispatch of h.take('dispatch')) begin(h, dispatch);
    const isLate = startWithinMs < 7_000;
    t.equal(h.state(run) === RunState.TIMED_OUT, isLate);
    t.equal(h.take('begun').length, isLate ? 0 : 1);
  }
});

t.test('an attempt goes on past the deadline, but none follows its lost lease', async (t) => {
  const h = new TwinShard();
  const { run } = h.start({ policy });
  h.pass(6_000, [h.session]);
  t.equal(h.state(run), RunState.RUNNING);
  h.pass(11_000);
  t.match(errorOf(h, run), /^expired: .*its worker was lost$/);
});

t.test("a run whose attempt fails after the deadline doesn't wait for its retry", async (t) => {
  const h = new TwinShard();
  const lease = h.start({ policy, retry });
  h.pass(6_000, [h.session]);
  h.end(lease, Outcome.OUTCOME_FAILED);
  t.equal(h.state(lease.run), RunState.TIMED_OUT);
});

t.test('a prefetched run ends on time, and its worker is told', async (t) => {
  const h = announcing();
  const lease = h.start({ policy });
  t.match(lease, { guarded: true, startByMs: h.nowMs + 5_000 });
  t.same(statesAround(h, lease.run, 5_000), expires);
  begin(h, lease);
  t.match([h.take('cancel'), h.take('begun')], [[{ token: lease.token }], []]);
});

t.test('a start that reaches the disk too late is not confirmed', async (t) => {
  const h = announcing();
  const lease = h.start({ policy });
  h.core.begin(h.session, [lease.run], [lease.token]);
  const records = h.core.decide(h.wallMs, h.nowMs);
  h.nowMs += 5_000;
  h.append(records, BatchClass.OWNER);
  begin(h, lease);
  t.same([h.state(lease.run), h.take('begun')], [RunState.TIMED_OUT, []]);
});

t.test('a worker that has forgotten a confirmed start must ask again', async (t) => {
  const h = announcing();
  begin(h, h.start({ policy }));
  h.worker('w', { startsByHand: true });
  t.equal(h.dispatch().guarded, true);
});

t.test('a resume is no start', async (t) => {
  const h = announcing();
  const lease = h.start({ policy });
  begin(h, lease);
  h.wait(lease, 'w', 8_000);
  h.suspend(lease);
  t.equal(hurry(h, lease.run), 'it waits in one of its steps');
  h.pass(8_000, [h.session]);
  t.match(h.dispatch(), { run: lease.run, guarded: false, startByMs: null });
});

t.test('a jump of the wall clock moves only the deadline after a fixed time', async (t) => {
  const h = new TwinShard();
  const delayed = h.client(encode.submit(unserved));
  const fixed = h.client(encode.submit({ ...unserved, runAtMs: h.wallMs + 1_000 }));
  h.aheadMs = 3_600_000;
  t.same(statesAround(h, delayed, 5_000), expires);
  t.ok(h.core.views.run(fixed)!.endedMs < h.core.views.run(delayed)!.endedMs);
});

t.test("parts have their parent's deadline, and the summary has none", async (t) => {
  const h = new TwinShard();
  const run = h.client(
    encode.submit({ processor: 'q', policy: { ...policy, parts: 2, summary: 'p', allowFailures: true } }),
  );
  h.pass(5_000, [h.session]);
  t.match(h.dispatch(), { run, links: { parts: { failed: 2 } } });
});

t.test('the replay of a parent that expired before its split has parts', async (t) => {
  const h = new TwinShard();
  const run = h.client(encode.submit({ policy: { ...policy, parts: 2 }, runAtMs: h.wallMs - 9_000 }));
  t.same([h.state(run), h.take('dispatch')], [RunState.TIMED_OUT, []]);
  h.replay(run);
  t.equal(h.take('dispatch').length, 2);
});

t.test('the run of a job expires behind an earlier one', async (t) => {
  const h = new TwinShard();
  h.client(encode.put({ cron: '', policy }));
  h.client(encode.run());
  t.same(statesAround(h, h.client(encode.run()), 5_000), [RunState.SCHEDULED, RunState.TIMED_OUT]);
});

t.test('RunHurry ends a delay and the wait for a retry, and nothing else', async (t) => {
  const h = new TwinShard();
  const run = h.client(encode.submit({ delayMs: 60_000, retry }));
  t.equal(hurry(h, run), undefined);
  t.equal(hurry(h, run), 'a worker has it already');
  h.end(h.dispatch(), Outcome.OUTCOME_FAILED);
  t.equal(hurry(h, run), undefined);
  const second = h.dispatch();
  t.equal(second.attempt, 2);
  h.end(second, Outcome.OUTCOME_SUCCEEDED);
  t.equal(hurry(h, run), 'it has ended');

  const fixed = h.client(encode.submit({ ...unserved, runAtMs: h.wallMs + 60_000 }));
  t.same([hurry(h, fixed), hurry(h, fixed)], [undefined, 'it is due already']);
  t.same(statesAround(h, fixed, 5_000), expires);
});

t.test('under older rules, RunHurry is void', async (t) => {
  const h = new TwinShard({}, replayRulesSteps);
  const run = h.client(encode.submit({ delayMs: 60_000 }));
  hurry(h, run);
  t.equal(h.state(run), RunState.SCHEDULED);
});
