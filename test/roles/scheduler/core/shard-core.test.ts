import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { argumentsOf } from '../../../../src/roles/scheduler/core/tables/runs/arguments-cache.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { encode, Harness, Outcome, RunState, stored } from './harness.js';

const ok = Outcome.OUTCOME_SUCCEEDED;
const failed = Outcome.OUTCOME_FAILED;

t.test('a submitted run is leased, dispatched and reported, and has succeeded', (t) => {
  const h = new Harness();
  h.acquire();
  t.equal(h.take('active').length, 1);
  const session = h.worker();
  t.equal(h.take('claimed').length, 1);
  t.equal(h.take('pong').length, 1);
  const run = h.client(encode.submit({ arguments: Buffer.from('abc'), priority: 3, timeoutMs: 500 }));
  const dispatch = h.dispatch();
  t.match(dispatch, { sessionId: session, run, attempt: 1, processor: 'p', timeoutMs: 500, epoch: h.core.epoch });
  t.equal(Buffer.from(dispatch.arguments!).toString(), 'abc');
  t.equal(h.state(run), RunState.RUNNING);
  h.core.watchRun(run);
  h.report(session, { run, token: dispatch.token, outcome: ok });
  t.equal(h.state(run), RunState.SUCCEEDED);
  t.match(h.take('acknowledged'), [{ sessionId: session, token: dispatch.token }]);
  t.match(h.take('ended'), [{ run }]);
  t.match(h.core.views.stats(7), { running: 0, ready: 0, succeededTotal: 1, submittedTotal: 1 });
  t.end();
});

t.test('a run is dispatched only after its lease has been read back', (t) => {
  const h = new Harness();
  h.acquire();
  h.worker();
  h.append([encode.submit({})], BatchClass.CLIENT);
  const records = h.core.decide(h.nowMs, h.nowMs);
  h.drain();
  t.equal(records.length, 1);
  t.equal(h.take('dispatch').length, 0);
  t.equal(h.core.decide(h.nowMs, h.nowMs).length, 0, 'the lease is not decided twice');
  h.append(records, BatchClass.OWNER);
  t.equal(h.take('dispatch').length, 1);
  t.end();
});

t.test('a worker gets only as many leases as it has credit, and a report frees credit', (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker('w', { capacity: 2 });
  for (let i = 0; i < 3; i++) h.client(encode.submit({}));
  const [first] = h.take('dispatch');
  t.equal(h.core.views.stats(7).ready, 1);
  const records = h.core.report(session, [{ run: first!.run, token: first!.token, outcome: ok }]);
  h.settle();
  t.equal(h.take('dispatch').length, 1, 'the credit is free before the report is on disk');
  h.append(records, BatchClass.OWNER);
  t.equal(h.core.views.stats(7).workers[0]?.leases, 2);
  t.end();
});

t.test('a run starts at its time or after its delay, not earlier', (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  const at = h.client(encode.submit({ runAtMs: h.nowMs + 5_000 }));
  const delayed = h.client(encode.submit({ delayMs: 7_000 }));
  t.equal(h.state(at), RunState.SCHEDULED);
  h.pass(4_999, [session]);
  t.equal(h.take('dispatch').length, 0);
  h.pass(1, [session]);
  t.equal(h.dispatch().run, at);
  h.pass(1_999, [session]);
  t.equal(h.take('dispatch').length, 0);
  h.pass(1, [session]);
  t.equal(h.dispatch().run, delayed);
  t.end();
});

t.test('a run that uses up its attempts is a dead letter until it is replayed', (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  const run = h.client(
    encode.submit({ arguments: Buffer.from('x'), retry: { attemptsMax: 3, delaysMs: [100, 1_000] } }),
  );
  for (const waitMs of [0, 110, 1_100]) {
    h.pass(waitMs, [session]);
    const { token, attempt } = h.dispatch();
    t.equal(attempt, [0, 110, 1_100].indexOf(waitMs) + 1);
    h.report(session, { run, token, outcome: failed, error: 'no' });
  }
  t.equal(h.state(run), RunState.DEAD);
  const dead = { appId: 7, states: [RunState.DEAD], job: '', before: undefined, max: 10 };
  t.equal(h.core.views.runs(dead).runs.length, 1);
  t.ok(h.core.views.run(run)!.causeAt > 0);
  const again = h.client(encode.replay(run));
  const dispatch = h.dispatch();
  t.equal(dispatch.run, again);
  t.equal(dispatch.argumentsAt, run, 'it has the arguments of the dead run');
  t.equal(h.core.views.runs(dead).runs.length, 0);
  t.equal(h.state(run), RunState.DEAD, 'the dead run keeps its state');
  t.equal(h.core.views.stats(7).dead, 0);
  const voided = h.core.voided.records;
  h.client(encode.replay(run));
  t.equal(h.core.voided.records, voided + 1, 'it can be replayed only once');
  h.report(session, { run: again, token: dispatch.token, outcome: failed, nonRetryable: true });
  t.equal(h.state(again), RunState.DEAD, 'not retryable');
  t.end();
});

t.test('retryAfterMs replaces the delay of the ladder', (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  const run = h.client(encode.submit({}));
  h.report(session, { run, token: h.dispatch().token, outcome: failed, retryAfterMs: 50 });
  t.equal(h.state(run), RunState.RETRY_WAIT);
  h.pass(50, [session]);
  t.equal(h.dispatch().attempt, 2);
  t.end();
});

t.test('an invalid submit creates a run that is refused', (t) => {
  const h = new Harness();
  h.acquire();
  h.worker();
  const bad = [
    encode.submit({ processor: '' }),
    encode.submit({ priority: 10 }),
    encode.submit({ retry: { attemptsMax: 101 } }),
    encode.submit({ retry: { delaysMs: [2 ** 31] } }),
    encode.submit({ runAtMs: 1, delayMs: 1 }),
    encode.submit({ delayMs: 2 ** 50 }),
    encode.submit({ timeoutMs: 2 ** 31 }),
    encode.submit({ arguments: new Uint8Array(70_000) }),
    { type: 20, value: Buffer.from('ffffff', 'hex') },
  ];
  for (const record of bad) t.equal(h.state(h.client(record)), RunState.REFUSED);
  t.equal(h.take('dispatch').length, 0);
  t.end();
});

t.test('cancel ends a waiting run immediately, and a running one when its lease ends', (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  const later = h.client(encode.submit({ delayMs: 1_000 }));
  h.client(encode.cancel(later));
  t.equal(h.state(later), RunState.CANCELLED);
  const run = h.client(encode.submit({}));
  const { token } = h.dispatch();
  h.client(encode.cancel(run));
  t.equal(h.state(run), RunState.CANCELLING);
  t.match(h.take('cancel'), [{ sessionId: session, token }]);
  h.report(session, { run, token, outcome: Outcome.OUTCOME_CANCELLED });
  t.equal(h.state(run), RunState.CANCELLED);
  const late = h.client(encode.submit({}));
  const { token: second } = h.dispatch();
  h.client(encode.cancel(late));
  h.report(session, { run: late, token: second, outcome: ok });
  t.equal(h.state(late), RunState.SUCCEEDED, 'a success still counts');
  t.end();
});

t.test(
  'the leases of a silent worker expire 10 s after its last answered ping; a run with a single attempt is dead',
  (t) => {
    const h = new Harness();
    h.acquire();
    const silent = h.worker();
    const run = h.client(encode.submit({}));
    const once = h.client(encode.submit({ retry: { attemptsMax: 1 } }));
    const tokens = h.take('dispatch').map(({ token }) => token);
    h.pass(9_999);
    t.equal(h.state(run), RunState.RUNNING);
    h.pass(1);
    t.equal(h.state(run), RunState.READY);
    t.equal(h.state(once), RunState.DEAD);
    h.core.ping(silent, 1, h.nowMs);
    h.take('pong');
    h.look();
    t.equal(h.take('pong').length, 0, 'that session is never answered again');
    h.append([encode.report({ run, token: tokens[0]!, outcome: ok })], BatchClass.WORKER);
    t.equal(h.state(run), RunState.SUCCEEDED, 'a late success counts as long as there is no newer lease');
    t.end();
  },
);

t.test('after six lost leases a run is a dead letter', (t) => {
  const h = new Harness();
  h.acquire();
  const run = h.client(encode.submit({}));
  for (let lost = 1; lost <= 6; lost++) {
    t.equal(h.take('dispatch').length, 0);
    const session = h.worker(`w${lost}`);
    h.pass(20_000, [session]);
    h.core.draining(session);
    h.report(session, { run, token: h.dispatch().token, outcome: Outcome.OUTCOME_ABANDONED });
    h.core.detach(session);
    t.equal(h.core.views.run(run)?.lost, lost);
  }
  t.equal(h.state(run), RunState.DEAD);
  t.end();
});

t.test('a heartbeat in the log renews the leases that it lists', (t) => {
  const h = new Harness();
  h.acquire();
  h.worker();
  h.client(encode.submit({}));
  const { run, token } = h.dispatch();
  h.pass(8_000);
  h.append([encode.alive('w', 1, [token])], BatchClass.WORKER);
  h.pass(9_000);
  t.equal(h.state(run), RunState.RUNNING);
  h.pass(1_000);
  t.not(h.state(run), RunState.RUNNING);
  t.end();
});

t.test('a worker that reconnects keeps the leases that it claims, and the others are dispatched again', (t) => {
  const h = new Harness();
  h.acquire();
  h.worker();
  h.client(encode.submit({}));
  h.client(encode.submit({}));
  const [one, two] = h.take('dispatch');
  h.take('claimed');
  const session = 99;
  const info = {
    sessionId: session,
    appId: 7,
    workerId: 'w',
    incarnation: 1,
    processors: ['p'],
    capacity: 4,
    weight: 0,
  };
  h.core.attach(info);
  const claim = { incarnation: 1, running: [one!.token, 12_345], unreported: [], acknowledgedOffset: undefined };
  h.core.claim(session, claim, h.nowMs);
  h.look();
  t.match(h.take('claimed'), [{ sessionId: session, kept: [one!.token] }]);
  t.match(h.take('dispatch'), [{ sessionId: session, token: two!.token }]);
  h.pass(11_000, [session]);
  t.equal(h.state(one!.run), RunState.RUNNING, 'the new session keeps the lease alive');
  t.end();
});

t.test('a claim is answered only after the last acknowledged report was replayed', (t) => {
  const h = new Harness();
  h.acquire();
  h.take('claimed');
  h.core.attach({ sessionId: 5, appId: 7, workerId: 'w', incarnation: 1, processors: [], capacity: 1, weight: 0 });
  h.core.claim(5, { incarnation: 1, running: [], unreported: [], acknowledgedOffset: h.nextOffset }, h.nowMs);
  h.look();
  t.equal(h.take('claimed').length, 0);
  h.append([encode.submit({})], BatchClass.CLIENT);
  h.look();
  t.equal(h.take('claimed').length, 1);
  t.end();
});

t.test('leases of an earlier incarnation expire and are not dispatched again', (t) => {
  const h = new Harness();
  h.acquire();
  h.worker();
  const run = h.client(encode.submit({}));
  h.dispatch();
  const session = h.worker('w', { incarnation: 2 });
  t.equal(h.take('dispatch').length, 0);
  h.pass(10_000, [session]);
  t.equal(h.core.views.run(run)?.lost, 1);
  t.equal(h.dispatch().run, run);
  t.end();
});

t.test('a returned lease uses no attempt, and only the current session can return it', (t) => {
  const h = new Harness();
  h.acquire();
  const old = h.worker();
  const run = h.client(encode.submit({ retry: { attemptsMax: 1 } }));
  const first = h.dispatch();
  h.core.returned(old, [run], [first.token]);
  h.settle();
  const second = h.dispatch();
  t.not(second.token, first.token);
  t.match(h.core.views.run(run), { state: RunState.RUNNING, attempt: 1, lost: 0 });
  h.worker();
  t.equal(h.dispatch().token, second.token, 'the lease is dispatched again on the new session');
  h.core.returned(old, [run], [second.token]);
  h.settle();
  t.equal(h.state(run), RunState.RUNNING);
  t.end();
});

t.test(
  'after its timeout, an attempt is stopped and counts as failed; if it neither stops nor was announced, its session is fenced',
  (t) => {
    const h = new Harness();
    h.acquire();
    const session = h.worker('w', { startsByHand: true });
    const run = h.client(encode.submit({ timeoutMs: 1_000, retry: { attemptsMax: 2, delaysMs: [10] } }));
    const { token } = h.dispatch();
    h.pass(16_000, [session]);
    t.equal(h.state(run), RunState.CANCELLING);
    t.match(h.take('cancel'), [{ token }]);
    h.report(session, { run, token, outcome: Outcome.OUTCOME_TIMED_OUT });
    t.equal(h.state(run), RunState.RETRY_WAIT);
    h.pass(100, [session]);
    h.dispatch();
    h.pass(16_000, [session]);
    t.equal(h.state(run), RunState.CANCELLING);
    h.pass(30_000, [session]);
    h.take('pong');
    h.pass(2_000, [session]);
    t.equal(h.take('pong').length, 0, 'its pings are not answered any more');
    h.pass(8_000, [session]);
    t.equal(h.state(run), RunState.TIMED_OUT);
    t.end();
  },
);

t.test('after a new owner has acquired the shard, the old one decides nothing', (t) => {
  const h = new Harness();
  h.acquire('one');
  h.worker();
  h.client(encode.submit({}));
  const { token } = h.dispatch();
  const waiting = h.append([encode.submit({})], BatchClass.CLIENT);
  const stale = h.core.decide(h.nowMs, h.nowMs);
  const two = h.replica();
  const record = two.acquire('two', 'there', 2, Uint8Array.of(9, 9), 2);
  h.append([record], BatchClass.OWNER);
  t.match(h.take('deposed'), [{ owner: 'two', host: 'there', port: 2 }]);
  t.equal(h.take('notOwner').length, 1);
  t.notOk(h.core.isActive);
  t.notOk(
    h.core.attach({ sessionId: 50, appId: 7, workerId: 'w', incarnation: 1, processors: [], capacity: 1, weight: 0 }),
  );
  const voided = h.core.voided.records;
  h.append(stale, BatchClass.OWNER);
  t.equal(h.core.voided.records, voided + 1);
  t.equal(h.core.decide(h.nowMs, h.nowMs).length, 0);
  t.equal(h.core.views.stats(7).ready, 1);
  h.acquire('one');
  h.worker();
  const [again, other] = h.take('dispatch');
  t.equal(again?.token, token, 'the earlier lease is still valid');
  t.equal(other?.run, waiting);
  t.end();
});

t.test('an Acquire with an old generation is void', (t) => {
  const h = new Harness();
  const late = h.replica().acquire('late', 'x', 1, Uint8Array.of(7), 2);
  h.acquire();
  h.append([late], BatchClass.OWNER);
  t.ok(h.core.isActive);
  t.equal(h.core.owner?.owner, 'me');
  t.end();
});

t.test('an Acquire beyond the next generation is void, because it could exhaust the numbers', (t) => {
  const h = new Harness();
  h.acquire();
  const { ACQUIRE } = taskd.RecordType;
  for (const generation of [3, Number.MAX_SAFE_INTEGER]) {
    const value = taskd.Acquire.encode({ owner: 'rogue', generation, nonce: Uint8Array.of(9) }).finish();
    h.append([{ type: ACQUIRE, value }], BatchClass.OWNER);
  }
  t.ok(h.core.isActive);
  h.acquire('next');
  t.equal(h.core.owner?.owner, 'next');
  t.end();
});

t.test('records of the wrong class, unknown types and garbage are void', (t) => {
  const h = new Harness();
  h.acquire();
  h.append([encode.submit({})], BatchClass.WORKER);
  h.append([encode.report({ run: 1, token: 1 })], BatchClass.CLIENT);
  h.append([{ type: 48 }, { type: 63 }, { type: 5_000 }], BatchClass.CLIENT);
  t.equal(h.core.voided.forbidden, 5);
  for (let type = 0; type < 70; type++) {
    for (const batchClass of [BatchClass.CLIENT, BatchClass.WORKER, BatchClass.OWNER]) {
      h.append([{ type, value: Buffer.from('ffff12', 'hex') }, { type }], batchClass);
    }
  }
  t.end();
});

t.test('the highest priority runs first, but every 16th pick takes the oldest run', (t) => {
  const h = new Harness();
  h.acquire();
  const low = h.client(encode.submit({}));
  const high: number[] = [];
  for (let i = 0; i < 20; i++) high.push(h.client(encode.submit({ priority: 9 })));
  h.worker('w', { capacity: 21 });
  const order = h.take('dispatch').map(({ run }) => run);
  t.ok(order.indexOf(low) < 20 && order.indexOf(low) > 0);
  t.strictSame(
    order.filter((run) => run !== low),
    high,
  );
  t.end();
});

t.test('the oldest run also gets the 16th lease if slots become free one at a time', async (t) => {
  const h = new Harness();
  h.acquire();
  const low = h.client(encode.submit({}));
  for (let i = 0; i < 20; i++) h.client(encode.submit({ priority: 9 }));
  const session = h.worker('w', { capacity: 1 });
  const order: number[] = [];
  for (let i = 0; i < 21; i++) {
    for (const { run, token } of h.take('dispatch')) {
      order.push(run);
      h.report(session, { run, token, outcome: ok });
    }
  }
  t.equal(order.indexOf(low), 15);
});

t.test('workers get leases in proportion to their weights', (t) => {
  const h = new Harness();
  h.acquire();
  const a = h.worker('a', { capacity: 100, weight: 100 });
  const b = h.worker('b', { capacity: 100, weight: 300 });
  for (let i = 0; i < 40; i++) h.client(encode.submit({}));
  const to = h.take('dispatch').map(({ sessionId }) => sessionId);
  t.ok(Math.abs(to.filter((each) => each === b).length - 30) <= 1);
  t.ok(to.includes(a));
  t.end();
});

t.test('a draining worker gets no more leases', (t) => {
  const h = new Harness();
  h.acquire();
  h.core.draining(h.worker());
  const run = h.client(encode.submit({}));
  t.equal(h.take('dispatch').length, 0);
  t.match(h.core.views.run(run)?.waitReason, { code: 'noWorker' });
  t.end();
});

t.test('the oldest ended runs are removed; arguments that are not in the cache are read from the log', (t) => {
  const h = new Harness({ endedRunsMax: 2, argumentsBytesMax: 1 });
  h.acquire();
  const runs: number[] = [];
  for (let i = 0; i < 30; i++) runs.push(h.client(encode.submit({ arguments: new Uint8Array(60_000) })));
  const session = h.worker('w', { capacity: 30 });
  const dispatches = h.take('dispatch');
  t.equal(dispatches[0]?.arguments, undefined);
  t.equal(dispatches[0]?.argumentsAt, runs[0]);
  t.equal(dispatches[29]?.arguments?.length, 60_000);
  const record = stored(encode.submit({ arguments: Buffer.from('abc') }), 1);
  t.equal(Buffer.from(argumentsOf(record).arguments).toString(), 'abc');
  for (const { run, token } of dispatches) h.report(session, { run, token, outcome: ok });
  t.equal(h.state(runs[0]!), undefined);
  t.equal(h.state(runs[29]!), RunState.SUCCEEDED);
  t.end();
});

t.test('a report for a lease that this owner has not read yet must be written to the log', (t) => {
  // This process has lost the shard, but hasn't read that in the log yet. The lease is from the next owner.
  const h = new Harness();
  h.acquire();
  const run = h.client(encode.submit({}));
  const session = h.worker('w', { processors: ['other'] });
  const token = h.nextOffset + 5;
  const records = h.core.report(session, [{ run, token, outcome: ok }]);
  h.drain();
  t.equal(h.take('acknowledged').length, 0);
  t.equal(records.length, 1);
  t.end();
});

t.test('while a decision on a run is pending, the run is not leased, even if its attempt ends', (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  const run = h.client(encode.submit({ timeoutMs: 1_000, retry: { attemptsMax: 3, delaysMs: [1] } }));
  const { token } = h.dispatch();
  h.pass(15_999, [session]);
  h.nowMs += 1;
  const timedOut = h.core.decide(h.nowMs, h.nowMs);
  t.equal(timedOut.length, 1);
  h.append(h.core.report(session, [{ run, token, outcome: failed, retryAfterMs: 0 }]), BatchClass.OWNER);
  t.equal(h.core.decide(h.nowMs, h.nowMs).length, 0);
  h.append([encode.cancel(run)], BatchClass.CLIENT);
  h.append(timedOut, BatchClass.OWNER);
  h.settle();
  t.equal(h.state(run), RunState.CANCELLED);
  const next = h.client(encode.submit({}));
  t.equal(h.dispatch().run, next);
  t.end();
});
