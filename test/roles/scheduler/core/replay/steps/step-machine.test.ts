import { ErrorCode } from '../../../../../../src/base/errors.js';
import { runArgumentsBytesMax } from '../../../../../../src/base/limits.js';
import { atOnce } from '../../../../../../src/base/sliced.js';
import { replayRulesFullDisk } from '../../../../../../src/model/replay-rules.js';
import { openWaitsMax, stepsMax } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { retiredSizeMax } from '../../../../../../src/roles/scheduler/core/tables/journals/journals.js';
import { stopsMax } from '../../../../../../src/roles/scheduler/core/tables/runs/retry-policy.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { canonical } from '../../canonical.js';
import { appId, encode, Outcome, payloadsOf, RunState } from '../../harness.js';
import { result, StepShard, sleep, waitFor } from './step-shard.js';

const { Overlap, RecordType, StepKind } = taskd;
const hourMs = 3_600_000;

function leasedRun(submit: taskd.IRunSubmit = {}, shard = StepShard.owned()) {
  const session = shard.worker();
  const run = shard.client(encode.submit(submit));
  return { shard, session, run, lease: shard.dispatch() };
}

const runStep = (message: taskd.RunStep.$Properties) => ({
  type: RecordType.RUN_STEP,
  value: taskd.RunStep.encode(message).finish(),
});

t.test('a step is stored once, in sequence, and only with the lease', async (t) => {
  const { shard, run, lease } = leasedRun();
  const { token } = lease;
  t.match(lease, { journal: null, createdMs: shard.wallMs });
  const first = shard.store(lease, [result('a'), result('b')]);
  t.same(first, { indexes: [0, 1], ids: [token + 1, token + 2], length: 2 });
  t.same(shard.store(lease, [result('a'), result('b')], 1), first, 'sent again');
  t.match(shard.store(lease, [result('d')], 4), { code: ErrorCode.INVALID, message: /sequence 3, not 4/ });
  const step = result('c');
  shard.append(
    [runStep({ run, token, sequence: 2, step }), runStep({ run, token: 1, sequence: 3, step })],
    BatchClass.OWNER,
  );
  shard.append([runStep({ run, token, sequence: 3, step })], BatchClass.WORKER);
  t.same(shard.core.voided, { records: 3, forbidden: 1 });
  t.match(shard.core.checkSteps(appId + 1, new taskd.LeaseSteps({ run, token })).refusal, { code: ErrorCode.CONFLICT });
  shard.finish(lease, Outcome.OUTCOME_ABANDONED);
  t.match(shard.store(lease, [step], 3), { code: ErrorCode.CONFLICT });
  const next = shard.dispatch();
  t.match(next.journal, { length: 2, originRun: run, originMs: lease.createdMs });
  t.same(shard.store(next, [step]).indexes, [2]);
});

t.test('a bad step is refused with its cause, and the steps before it are stored', async (t) => {
  const { shard, lease } = leasedRun();
  const refused = [
    [result(''), ErrorCode.INVALID, /1 to 256 characters/],
    [{ kind: StepKind.STEP_KIND_SIGNAL, name: 's' }, ErrorCode.INVALID, /kind 8/],
    [result('r', { closes: 3 }), ErrorCode.INVALID, /cancel/],
    [result('r', { valueArtifact: 'x' }), ErrorCode.INVALID, /no digest/],
    [sleep('s', Number.MAX_SAFE_INTEGER), ErrorCode.INVALID, /100 years/],
    [result('r', { value: new Uint8Array(runArgumentsBytesMax + 1) }), ErrorCode.TOO_LARGE, /store it elsewhere/],
  ] as const;
  refused.forEach(([step, code, message], i) => {
    t.match(shard.store(lease, [result(`good ${i}`), step, result('later')]), { length: i + 1, code, message });
  });
  const waits = Array.from({ length: openWaitsMax + 1 }, (_, i) => waitFor(`w${i}`));
  t.match(shard.store(lease, waits), { code: ErrorCode.QUOTA, message: /"w10000".*open waits/ });
  const results = Array.from({ length: stepsMax }, (_, i) => result(`r${i}`));
  t.match(shard.store(lease, results), { length: stepsMax, code: ErrorCode.QUOTA, message: /25000 steps/ });
});

t.test('under the old rules, a step is void and a suspension is a failure', async (t) => {
  const { shard, run, lease } = leasedRun({}, StepShard.owned(replayRulesFullDisk));
  t.match(shard.store(lease, [result('a')]), { length: 0 });
  shard.finish(lease, Outcome.OUTCOME_SUSPENDED);
  t.equal(shard.state(run), RunState.RETRY_WAIT);
});

t.test('a suspended run says what it waits for, is no backlog, and goes on with the same attempt', async (t) => {
  const { shard, session, run, lease } = leasedRun({ retry: { attemptsMax: 1 }, timeoutMs: 1_000 });
  shard.suspend(lease, [sleep('nap', 20_000), waitFor('paid', { untilMs: hourMs }), waitFor('x'), waitFor('y')]);
  t.match(shard.core.views.run(run), {
    state: RunState.SCHEDULED,
    waitReason: {
      code: 'steps',
      waits: [
        { code: 'sleep', name: 'nap', time: '1970-01-01T00:17:00.000Z' },
        { code: 'signal', name: 'paid', time: '1970-01-01T01:00:00.000Z' },
        { code: 'signal', name: 'x', time: undefined },
      ],
      more: 1,
    },
  });
  t.same([...shard.core.facts.queues()], []);
  shard.finish(lease);
  t.equal(shard.state(run), RunState.SCHEDULED, 'the lease has had its report');
  t.match(shard.core.views.run(run), { attempt: 1 }, 'the attempt is still in progress');
  shard.core.watchJournal(run);
  shard.pass(19_999, [session]);
  t.same([shard.take('dispatch'), shard.take('stepped')], [[], []]);
  shard.pass(1, [session]);
  t.match(shard.take('stepped'), [{ run }]);
  const next = shard.dispatch();
  t.match(next, { attempt: 1, journal: { length: 5 } });
  shard.finish(next);
  t.match(shard.core.views.run(run), { state: RunState.SUCCEEDED, attempt: 1, lost: 0, stops: 0 });
  const end = shard.nextOffset;
  shard.nowMs += hourMs;
  shard.look();
  t.equal(shard.nextOffset, end, 'the waits of an ended run have no timers');
  t.equal(canonical(shard.replica()), canonical(shard.core));
});

t.test('a run is ready at once if its worker has missed an entry, or no wait is open, but not for ever', async (t) => {
  const { shard, run, lease } = leasedRun({ retry: { attemptsMax: 1 } });
  shard.suspend(lease, [result('a')]);
  shard.suspend(shard.dispatch(), [waitFor('w')], 1);
  for (let i = 1; i < stopsMax; i++) shard.suspend(shard.dispatch(), [], 0);
  t.equal(shard.state(run), RunState.RUNNING);
  shard.suspend(shard.dispatch(), [], 0);
  t.equal(shard.state(run), RunState.DEAD);
});

t.test('a delay ignores the wall clock, and a time follows it', async (t) => {
  const { shard, session, run, lease } = leasedRun();
  shard.suspend(lease, [sleep('delay', 5_000)]);
  const timed = shard.client(encode.submit({}));
  shard.suspend(shard.dispatch(), [waitFor('time', { untilMs: shard.wallMs + hourMs })]);
  shard.aheadMs = hourMs;
  shard.look();
  t.equal(shard.dispatch().run, timed);
  shard.aheadMs = -500_000;
  shard.pass(5_000, [session]);
  t.equal(shard.dispatch().run, run);
});

t.test('a stored step resets the count of lost leases', async (t) => {
  const { shard, run, lease } = leasedRun();
  for (let i = 0, current = lease; i < 10; i++, current = shard.dispatch()) {
    shard.store(current, [result(`s${i}`)]);
    shard.finish(current, Outcome.OUTCOME_ABANDONED);
  }
  t.match(shard.core.views.run(run), { state: RunState.RUNNING, lost: 1 });
});

t.test('a lease that has stored steps is not dispatched again with its token', async (t) => {
  const { shard, lease } = leasedRun();
  shard.store(lease, [result('a')]);
  shard.worker();
  t.not(shard.dispatch().token, lease.token);
});

t.test('a worker without steps gets no run with entries', async (t) => {
  const { shard, session, run, lease } = leasedRun({ retry: { attemptsMax: 2, delaysMs: [1] } });
  shard.store(lease, [result('a')]);
  shard.core.draining(session);
  const old = shard.worker('old', { takesSteps: false });
  shard.worker('executor', { processors: [], anyProcessor: true });
  shard.finish(lease, Outcome.OUTCOME_FAILED);
  shard.pass(10, [old]);
  t.match(shard.core.views.run(run)!.waitReason, { code: 'noStepsWorker' });
  const plain = shard.client(encode.submit({}));
  t.match(shard.dispatch(), { run: plain, sessionId: old });
  const sessionId = shard.worker('new');
  t.match(shard.dispatch(), { run, sessionId, attempt: 2 });
});

for (const isRestored of [false, true]) {
  const where = isRestored ? 'after a checkpoint' : 'on one owner';
  const goOn = (shard: StepShard, session: number): [StepShard, number] => {
    if (!isRestored) return [shard, session];
    const next = shard.successor();
    return [next, next.worker()];
  };

  t.test(`a suspended run keeps its place in its key's concurrency, ${where}`, async (t) => {
    const policy = { key: 'k', concurrency: 1 };
    const first = leasedRun({ policy });
    const second = first.shard.client(encode.submit({ policy }));
    first.shard.suspend(first.lease, [sleep('s', 5_000)]);
    const [shard, session] = goOn(first.shard, first.session);
    t.match(shard.core.views.run(second)!.waitReason, {
      counts: { running: 0, resting: 1, ahead: undefined, waiting: 1 },
    });
    shard.pass(5_000, [session]);
    const resumed = shard.dispatch();
    t.equal(resumed.run, first.run);
    shard.finish(resumed);
    t.equal(shard.dispatch().run, second);
  });

  for (const of of ['key', 'app']) {
    t.test(`the rate of its ${of} neither holds up a resume nor counts it, ${where}`, async (t) => {
      const rate = { count: 1, perMs: 10_000 };
      const submit = of === 'key' ? { policy: { key: 'k', rate } } : {};
      const owned = StepShard.owned();
      const value = taskd.AppLimits.encode({ appId, rate }).finish();
      if (of === 'app') owned.client({ type: RecordType.APP_LIMITS, value });
      const first = leasedRun(submit, owned);
      const second = owned.client(encode.submit(submit));
      owned.suspend(first.lease, [sleep('s', 5_000)]);
      const [shard, session] = goOn(owned, first.session);
      shard.pass(5_000, [session]);
      const resumed = shard.dispatch();
      t.equal(resumed.run, first.run);
      shard.suspend(resumed, [waitFor('w')]);
      shard.pass(6_500, [session]);
      t.equal(shard.dispatch().run, second);
    });
  }

  t.test(`suspended runs count as executing when their job stops allowing overlaps, ${where}`, async (t) => {
    const owned = StepShard.owned();
    const before = owned.worker();
    owned.client(encode.put({ jobPolicy: { overlap: Overlap.OVERLAP_ALLOW } }));
    const runs = [3_000, 1_000].map((delayMs) => {
      const run = owned.client(encode.run());
      owned.suspend(owned.dispatch(), [sleep('s', delayMs)]);
      return run;
    });
    owned.client(encode.put({ jobPolicy: { overlap: Overlap.OVERLAP_QUEUE_ALL }, policy: { concurrency: 5 } }));
    const third = owned.client(encode.run());
    const [shard, session] = goOn(owned, before);
    shard.pass(1_000, [session]);
    const straggler = shard.dispatch();
    t.equal(straggler.run, runs[1]);
    shard.suspend(straggler, [sleep('again', 4_000)]);
    for (const run of runs) {
      shard.pass(2_000, [session]);
      const resumed = shard.dispatch();
      t.equal(resumed.run, run);
      shard.finish(resumed);
    }
    t.equal(shard.dispatch().run, third);
  });
}

t.test('a suspended run keeps its job busy, and outlasts a change and the deletion of its job', async (t) => {
  const shard = StepShard.owned();
  const session = shard.worker('w', { processors: ['p'] });
  shard.client(encode.put({ jobPolicy: { overlap: Overlap.OVERLAP_SKIP } }));
  const run = shard.client(encode.run());
  shard.suspend(shard.dispatch(), [sleep('s', 10_000)]);
  t.equal(shard.state(shard.client(encode.run())), RunState.REFUSED);
  shard.core.detach(session);
  shard.client(encode.put({ processor: 'q' }));
  shard.pass(5_000, [shard.worker('other', { processors: ['q'] })]);
  shard.client(encode.remove());
  shard.pass(5_000, [shard.worker()]);
  t.match(shard.dispatch(), { run, processor: 'p', attempt: 1 });
});

t.test('a run with one attempt needs permission for each execution, and is dead once one is lost', async (t) => {
  const shard = StepShard.owned();
  const session = shard.worker('w', { startsByHand: true });
  const run = shard.client(encode.submit({ retry: { attemptsMax: 1 } }));
  const begun = () => {
    const lease = shard.dispatch();
    t.ok(lease.guarded);
    shard.core.begin(session, [run], [lease.token]);
    shard.settle();
    return lease;
  };
  shard.suspend(begun(), [sleep('s', 1_000)]);
  shard.pass(1_000, [session]);
  shard.core.returned(session, [run], [shard.dispatch().token]);
  shard.settle();
  shard.finish(begun(), Outcome.OUTCOME_ABANDONED);
  t.equal(shard.state(run), RunState.DEAD);
});

t.test("a checkpoint keeps a journal, its lease's sequence, and the rest of a delay", async (t) => {
  const { shard, lease } = leasedRun();
  const steps = [result('a'), sleep('s', 5_000)];
  const stored = shard.store(lease, steps);
  shard.nowMs += 2_000;
  const next = shard.successor();
  const sessionId = next.worker('w', {}, [lease.token]);
  t.same(next.store(lease, steps, 1), stored);
  t.same([...next.core.checkpoints.needed([])], stored.ids);
  t.same(payloadsOf(next.core.views), stored.ids);
  next.suspend({ ...lease, sessionId }, []);
  next.pass(2_999, [sessionId]);
  t.same(next.take('dispatch'), []);
  next.pass(1, [sessionId]);
  t.match(next.dispatch().journal, { length: 3, originRun: lease.run });
});

t.test(
  "the journals of ended runs go when there are too many, or to free the disk, but a dead letter's stays",
  async (t) => {
    const { shard, lease } = leasedRun({ retry: { attemptsMax: 1 } });
    const [dead] = shard.store(lease, [result('a')]).ids!;
    shard.finish(lease, Outcome.OUTCOME_FAILED);
    const succeed = (steps: taskd.Step.$Properties[]): number => {
      shard.client(encode.submit({}));
      const each = shard.dispatch();
      const [id] = shard.store(each, steps).ids!;
      shard.finish(each);
      shard.log.length = 0;
      return id!;
    };
    const isNeeded = (offset: number): boolean => shard.core.checkpoints.needed([]).includes(offset);
    const oldest = succeed([result('a')]);
    t.ok(isNeeded(oldest));
    const large = [result('large', { value: new Uint8Array(runArgumentsBytesMax) })];
    let newest = 0;
    for (let size = 0; size <= retiredSizeMax; size += runArgumentsBytesMax / 1_024) newest = succeed(large);
    t.same([dead!, oldest, newest].map(isNeeded), [true, false, true]);
    t.ok(atOnce(shard.core.checkpoints.forgettable(shard.nextOffset)).others.offsets.includes(newest));
    const value = taskd.RunsForgotten.encode({ epoch: shard.core.epoch, before: shard.nextOffset }).finish();
    shard.append([{ type: RecordType.RUNS_FORGOTTEN, value }], BatchClass.OWNER);
    t.same([dead!, newest].map(isNeeded), [true, false]);
  },
);
