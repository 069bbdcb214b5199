import { replayRulesBudgets } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { appId, encode, type Harness, Outcome, RunState } from './harness.js';
import { result, StepShard } from './replay/steps/step-shard.js';
import { TwinShard } from './replay/steps/twin-shard.js';

const { RecordType } = taskd;
const dayMs = 86_400_000;
const keyed = (key: string, more: taskd.IRunPolicy = {}): taskd.IRunSubmit => ({ policy: { key, ...more } });

function reportOf({ run, token }: DispatchEffect, retryAfterMs: number, throttle = ''): taskd.IRunReport {
  return { run, token, outcome: Outcome.OUTCOME_FAILED, error: 'not now', retryAfterMs, throttle };
}

function throttle(h: Harness, lease: DispatchEffect, ms: number, budget = ''): void {
  h.report(lease.sessionId, reportOf(lease, ms, budget));
}

const started = (h: Harness): number[] => h.take('dispatch').map(({ run }) => run);
const reasonOf = (h: Harness, run: number): unknown => h.core.views.run(run)?.waitReason;

/** Passes `ms`, and returns the runs that were dispatched before its last millisecond, and in it. */
function startsAround(h: Harness, session: number, ms: number): number[][] {
  h.pass(ms - 1, [session]);
  const before = started(h);
  h.pass(1, [session]);
  return [before, started(h)];
}

function hurry(h: Harness, run: number): string | undefined {
  const offset = h.client({ type: RecordType.RUN_HURRY, value: taskd.RunHurry.encode({ run }).finish() });
  return h.core.views.verdict(offset)?.message;
}

t.test('throttles ahead of their reports need the lease, and a storm of them takes few records', (t) => {
  const h = new TwinShard();
  const { run, token } = h.start({});
  const send = (...all: taskd.IRunThrottle[]) => {
    const throttles = all.map((each) => new taskd.RunThrottle({ run, token, ...each }));
    return h.core.checkThrottles(appId, throttles, h.nowMs);
  };
  t.match(send({ token: token - 1, delayMs: 9 }, { budget: 'none', delayMs: 9 }), {
    records: { length: 0 },
    answers: [{ message: /lease has ended/ }, { message: /"none", which the app doesn't have/ }],
  });
  let count = 0;
  for (let i = 0; i < 100; i++) {
    const { records } = send({ delayMs: 3_000 }, { delayMs: 4_000 }, { delayMs: 3_500 });
    if (records.length > 0) h.append(records, BatchClass.OWNER);
    count += records.length;
    const leftMs = h.core.views.stats(appId).throttles![0]!.untilMs! - h.wallMs;
    if (leftMs < 4_000 || leftMs > 4_250) t.fail(`${leftMs} ms are left`);
    h.pass(10, [h.session]);
  }
  t.equal(count, 5);
  const late = send({ delayMs: dayMs }).records;
  h.report(h.session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
  h.append(late, BatchClass.OWNER);
  t.ok(h.core.views.stats(appId).throttles![0]!.untilMs! <= h.wallMs + 4_250, 'a record after the lease is void');
  t.end();
});

t.test('throttled runs ask an autoscaler for no worker', async (t) => {
  const h = new TwinShard();
  throttle(h, h.start({}), dayMs);
  for (let i = 0; i < 5; i++) h.client(encode.submit({}));
  t.same([...h.core.views.demands()], [[appId, 0]]);
});

t.test('a run without a key holds its processor, and uses not even its only attempt', async (t) => {
  const h = new TwinShard();
  const lease = h.start({ retry: { attemptsMax: 1 } });
  throttle(h, lease, 3_000);
  const later = h.client(encode.submit(keyed('a')));
  t.match(reasonOf(h, later), { code: 'processorThrottled', processor: 'p' });
  t.match(h.core.views.stats(appId), {
    ...{ ready: 2, failedAttemptsTotal: 0, throttledTotal: 1 },
    throttles: [{ scope: 'processor', name: 'p', untilMs: h.wallMs + 3_000 }],
  });
  h.worker('other', { processors: ['q'] });
  t.equal(h.start({ processor: 'q' }).processor, 'q', 'other processors go on');
  h.pass(2_999, [h.session]);
  t.same(started(h), []);
  h.pass(1, [h.session]);
  t.match(
    h.take('dispatch').find(({ run }) => run === lease.run),
    { attempt: 1, dueMs: lease.dueMs },
  );
  t.equal(h.core.views.stats(appId).throttles, undefined);
});

for (const limits of [{}, { share: 3 }, { concurrency: 2 }, { rate: { count: 9, perMs: 1_000 } }]) {
  t.test(`a key with ${JSON.stringify(limits)} is held alone, and keeps its order`, async (t) => {
    const h = new TwinShard();
    const lease = h.start(keyed('a', limits));
    throttle(h, lease, 3_000);
    const [second, cancelled, third] = [1, 2, 3].map(() => h.client(encode.submit(keyed('a', limits))));
    h.cancel(cancelled!);
    for (const other of [keyed('b'), {}]) h.end(h.start(other), Outcome.OUTCOME_SUCCEEDED);
    t.match(reasonOf(h, third!), { code: 'keyThrottled', key: 'a' });
    t.match(h.core.views.stats(appId), { earliestDueMs: lease.dueMs, throttles: [{ scope: 'key', name: 'a' }] });
    t.match([...h.core.facts.queues()], [{ oldestDueMs: lease.dueMs, hasWorker: true }], 'the alarm sees it');
    t.same(startsAround(h, h.session, 3_000), [[], [lease.run, second, third].slice(0, limits.concurrency)]);
  });
}

function withBudgets(...names: string[]): TwinShard {
  const h = new TwinShard();
  for (const name of names) {
    const value = taskd.BudgetPut.encode({ appId, name, limits: { concurrency: 2 } }).finish();
    h.client({ type: RecordType.BUDGET_PUT, value });
  }
  return h;
}

const using = (key: string, ...names: string[]): taskd.IRunSubmit =>
  keyed(key, { uses: names.map((name) => ({ name, cost: 1 })) });

t.test('a budget is held for all keys, and its runs keep nothing of their other budgets', async (t) => {
  const h = withBudgets('ai', 'db');
  const lease = h.start(using('a', 'ai'));
  t.same(lease.budgets, ['ai']);
  throttle(h, lease, 3_000, 'ai');
  const both = h.client(encode.submit(using('b', 'ai', 'db')));
  t.match(reasonOf(h, both), { code: 'budgetThrottled', budget: 'ai' });
  t.match(h.core.views.budgetsOf(appId, h.nowMs)[0], { inUse: 0, waiting: 2, throttledUntilMs: h.wallMs + 3_000 });
  const others = [h.start(using('a', 'db')), h.start(using('b', 'db'))];
  for (const other of others) h.end(other, Outcome.OUTCOME_SUCCEEDED);
  const [before, after] = startsAround(h, h.session, 3_000);
  t.same([before, after!.sort((a, b) => a - b)], [[], [lease.run, both]]);
});

t.test('a run that throttles a budget without using it waits too, and takes nothing of it', async (t) => {
  const h = withBudgets('ai');
  const lease = h.start();
  throttle(h, lease, 3_000, 'ai');
  const users = ['a', 'b'].map((key) => h.client(encode.submit(using(key, 'ai'))));
  h.end(h.start(), Outcome.OUTCOME_SUCCEEDED);
  t.match(reasonOf(h, lease.run), { code: 'budgetThrottled', budget: 'ai' });
  t.equal(Math.min(...[...h.core.facts.queues()].map(({ oldestDueMs }) => oldestDueMs)), lease.dueMs);
  const [before, after] = startsAround(h, h.session, 3_000);
  t.same([before, after!.sort((a, b) => a - b)], [[], [lease.run, ...users]]);
});

t.test('a throttled key does not hold up a budget', async (t) => {
  const h = withBudgets('ai');
  const lease = h.start(using('a', 'ai'));
  throttle(h, lease, 3_000);
  h.client(encode.submit(using('a', 'ai')));
  const others = [h.start(using('b', 'ai')), h.start(using('c', 'ai'))];
  t.same(startsAround(h, h.session, 3_000), [[], []]);
  h.end(others[0]!, Outcome.OUTCOME_SUCCEEDED);
  t.same(started(h), [lease.run]);
});

t.test('a checkpoint has the throttle but not its key, and the next owner waits only for the rest', async (t) => {
  const h = StepShard.owned();
  const session = h.worker();
  const first = h.client(encode.submit(keyed('secret')));
  throttle(h, h.dispatch(), 9_000);
  h.pass(4_000, [session]);
  h.client({ type: RecordType.RUN_ERASE, value: taskd.RunErase.encode({ appId, runs: [first] }).finish() });
  t.notOk(Buffer.concat(h.core.checkpoints.save()).includes('secret'));
  const next = h.successor();
  const run = next.client(encode.submit(keyed('secret')));
  t.same(startsAround(next, next.worker(), 5_000), [[], [run]]);
});

t.test('a shorter throttle shortens nothing, a longer one prolongs, and none lasts over 7 days', async (t) => {
  const h = new TwinShard();
  const [a, b, c] = [h.start(), h.start(), h.start()];
  throttle(h, a, 3_000);
  throttle(h, b, 1_000);
  h.pass(2_000, [h.session]);
  throttle(h, c, 2_000);
  t.same(startsAround(h, h.session, 2_000), [[], [a.run, b.run, c.run]]);
  throttle(h, h.start(), 40 * dayMs);
  t.equal(h.core.views.stats(appId).throttles![0]!.untilMs, h.wallMs + 7 * dayMs);
});

t.test('an end that a longer throttle has overtaken is void', async (t) => {
  const h = new TwinShard();
  const [a, b] = [h.start(), h.start()];
  throttle(h, a, 1_000);
  h.nowMs += 1_000;
  const late = h.core.decide(h.wallMs, h.nowMs);
  h.append([encode.report(reportOf(b, 2_000))], BatchClass.WORKER);
  h.append(late, BatchClass.OWNER);
  t.same(startsAround(h, h.session, 2_000), [[], [a.run, b.run]]);
});

for (const stepMs of [600_000, -600_000]) {
  t.test(`a wall clock that steps by ${stepMs} ms changes no throttle`, async (t) => {
    const h = new TwinShard();
    const [a, b] = [h.start(), h.start()];
    throttle(h, a, 5_000);
    h.aheadMs += stepMs;
    throttle(h, b, 1_000);
    t.same(startsAround(h, h.session, 5_000), [[], [a.run, b.run]]);
  });
}

t.test('a pause and a throttle do not end each other', async (t) => {
  const h = new TwinShard();
  const lease = h.start();
  throttle(h, lease, 2_000);
  for (const pause of [true, false, true]) h.client(encode.pauseApp({ pause }));
  h.pass(3_000, [h.session]);
  t.same(started(h), []);
  h.client(encode.pauseApp({ pause: false }));
  t.same(started(h), [lease.run]);
});

t.test('an operator ends the throttles of a run with retryNow, and the deletion of an app ends all', async (t) => {
  const h = new TwinShard();
  const [plain, withKey] = [h.start(), h.start(keyed('a'))];
  for (const lease of [plain, withKey]) throttle(h, lease, dayMs);
  t.equal(hurry(h, withKey.run), undefined);
  const leases = h.take('dispatch');
  t.equal(leases.length, 2);
  for (const lease of leases) throttle(h, lease, dayMs);
  h.client({ type: RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId }).finish() });
  t.equal(h.start(keyed('a')).attempt, 1);
});

t.test('a storm names each prefetched lease once, and recalls no worker', async (t) => {
  const h = StepShard.owned();
  const session = h.worker('w', { startsByHand: true });
  for (const key of ['a', 'a', 'a', 'b']) h.client(encode.submit(keyed(key)));
  const [first, second, third] = h.take('dispatch');
  for (const lease of [first!, second!]) throttle(h, lease, 5_000);
  t.same(
    h.take('hold').map(({ sessionId, token }) => [sessionId, token]),
    [second!, third!].map(({ token }) => [session, token]),
  );
  t.same(h.take('recall'), []);
  t.equal(h.core.leaseOf(third!.run, third!.token), 'throttled');
});

t.test('a lease that a report in the log has overtaken is not dispatched', async (t) => {
  const h = new TwinShard();
  const lease = h.start();
  const run = h.append([encode.submit({})], BatchClass.CLIENT);
  const leased = h.core.decide(h.wallMs, h.nowMs);
  h.append([encode.report(reportOf(lease, 1_000)), encode.report(reportOf(lease, 9_000))], BatchClass.WORKER);
  h.append(leased, BatchClass.OWNER);
  t.same(startsAround(h, h.session, 1_000), [[], [lease.run, run]], 'and a repeated report is void');
});

t.test('a run that is cancelled at the same moment ends, and its throttle holds', async (t) => {
  const h = new TwinShard();
  const lease = h.start();
  h.cancel(lease.run);
  throttle(h, lease, 1_000);
  t.equal(h.state(lease.run), RunState.CANCELLED);
  const run = h.client(encode.submit({}));
  t.same(startsAround(h, h.session, 1_000), [[], [run]]);
});

t.test('a run that is throttled again and again expires, with the reason', async (t) => {
  const h = new TwinShard();
  const lease = h.start({ policy: { startWithinMs: 5_000 } });
  throttle(h, lease, 3_000);
  h.pass(3_000, [h.session]);
  throttle(h, h.dispatch(), 3_000);
  h.pass(2_000, [h.session]);
  t.equal(h.state(lease.run), RunState.TIMED_OUT);
  t.equal(taskd.RunExpired.decode(h.log.at(-1)!.records[0]!.value!).error, 'not now');
});

t.test('a throttled step counts its deadline and its age from the step before it', async (t) => {
  const h = new TwinShard();
  const lease = h.start({ policy: { startWithinMs: 5_000 } });
  h.pass(8_000, [h.session]);
  h.step(lease, 'slow');
  throttle(h, lease, dayMs);
  t.match([...h.core.facts.queues()], [{ oldestDueMs: h.wallMs }]);
  h.pass(4_999, [h.session]);
  t.equal(h.state(lease.run), RunState.READY);
  h.pass(1, [h.session]);
  t.equal(h.state(lease.run), RunState.TIMED_OUT);
});

t.test('1,000 throttles of a step add nothing to the run but a count', async (t) => {
  const h = StepShard.owned();
  const session = h.worker();
  const run = h.client(encode.submit({}));
  let lease = h.dispatch();
  h.store(lease, [result('first')]);
  for (let i = 0; i < 1_000; i++) {
    throttle(h, lease, 1);
    h.pass(1, [session]);
    lease = h.dispatch();
    h.effects.length = 0;
  }
  t.match(lease, { attempt: 1, journal: { length: 1, isNewAttempt: undefined } });
  t.match(h.successor().core.views.timeline(run)!.attempts, { length: 1, 0: { throttles: 1_000 } });
});

t.test('a run that the throttles of others stop before its step again and again is not lost', async (t) => {
  const h = StepShard.owned();
  const session = h.worker();
  const [refused, stopped] = [1, 2].map(() => h.client(encode.submit({})));
  for (let i = 0; i < 110; i++) {
    const leases = h.take('dispatch');
    const leaseOf = (id?: number): DispatchEffect => leases.find(({ run }) => run === id)!;
    throttle(h, leaseOf(refused), 1);
    h.report(session, { ...leaseOf(stopped), outcome: Outcome.OUTCOME_SUSPENDED, isReady: true });
    h.pass(1, [session]);
  }
  t.match(h.core.views.run(stopped!), { state: RunState.RUNNING, lost: 0 });
});

t.test('a held suspect does not block the suspects of other keys', async (t) => {
  const h = new TwinShard();
  const lose = (lease: DispatchEffect): void => {
    const value = taskd.LeaseLost.encode({ epoch: h.core.epoch, run: lease.run, token: lease.token }).finish();
    h.append([{ type: RecordType.LEASE_LOST, value }], BatchClass.OWNER);
    hurry(h, lease.run);
  };
  const suspect = (key: string): DispatchEffect => {
    lose(h.start(keyed(key)));
    lose(h.dispatch());
    return h.dispatch();
  };
  throttle(h, suspect('a'), dayMs);
  t.same(started(h), []);
  t.equal(suspect('b').links?.key, 'b');
});

t.test('the report is a RetryAfter under older rules, and for an unknown budget', async (t) => {
  for (const [rules, budget] of [
    [replayRulesBudgets - 1, ''],
    [replayRulesBudgets, 'mail'],
  ] as const) {
    const h = new TwinShard({}, rules);
    const lease = h.start();
    throttle(h, lease, 2_000, budget);
    t.equal(h.start().attempt, 1);
    h.pass(2_000, [h.session]);
    t.match(h.dispatch(), { run: lease.run, attempt: 2 });
  }
});
