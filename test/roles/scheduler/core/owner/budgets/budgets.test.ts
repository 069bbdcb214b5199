import { ErrorCode } from '../../../../../../src/base/errors.js';
import { replayRulesErasure } from '../../../../../../src/model/replay-rules.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness, Outcome, RunState } from '../../harness.js';
import { budgetPut, type Costs, perSecond, Shard, usesOf } from './budget-shard.js';

t.test('a rate is a sum of costs over all processors, in a sliding window', async (t) => {
  const shard = new Shard({ api: perSecond(10) });
  const a = shard.submit({ api: 6 });
  shard.wait(400);
  const [b, c] = [shard.submit({ api: 4 }, { processor: 'q' }), shard.submit({ api: 7 })];
  const plain = shard.submit({});
  t.same(shard.started(), [a, b, plain]);
  t.equal(shard.waitsFor(c), 'the rate of the budget "api", 10 per 1 s (spent: 10, its cost: 7)');
  t.match(shard.budget('api'), { spent: 10, inUse: 10, waiting: 1 });
  shard.wait(999);
  t.same(shard.started(), []);
  shard.wait(1);
  t.same(shard.started(), [c]);
});

t.test('concurrency counts leases that are not read back, and each retry pays the rate again', async (t) => {
  const shard = new Shard({ db: { concurrency: 3, ...perSecond(100) } });
  const policy = { uses: usesOf({ db: 2 }) };
  const first = shard.append([encode.submit({ policy, retry: { delaysMs: [10] } })], BatchClass.CLIENT);
  const leases = shard.core.decide(shard.wallMs, shard.nowMs);
  const second = shard.append([encode.submit({ policy, processor: 'q' })], BatchClass.CLIENT);
  t.same(shard.core.decide(shard.wallMs, shard.nowMs), []);
  shard.append(leases, BatchClass.OWNER);
  t.same(shard.started(), [first]);
  t.match(shard.waitsFor(second), /concurrency of the budget "db", 3 at a time \(in use: 2/);
  shard.end(first, { outcome: Outcome.OUTCOME_FAILED });
  t.same(shard.started(), [second]);
  shard.end(second);
  shard.wait(20);
  t.same(shard.started(), [first]);
  t.match(shard.budget('db'), { spent: 6, inUse: 2 });
});

t.test('a void lease takes nothing', async (t) => {
  const shard = new Shard({ db: { concurrency: 1, ...perSecond(1) } });
  const run = shard.append([encode.submit({ policy: { uses: usesOf({ db: 1 }) } })], BatchClass.CLIENT);
  const lease = shard.core.decide(shard.wallMs, shard.nowMs);
  shard.append([encode.cancel(run)], BatchClass.CLIENT);
  shard.append(lease, BatchClass.OWNER);
  t.match(shard.budget('db'), { spent: 0, inUse: 0 });
});

t.test('a lease that waits at its worker counts until a period after its start, or comes back unpaid', async (t) => {
  const shard = new Shard({ api: perSecond(2) }, { startsByHand: true });
  const [a, b, c, d] = [0, 1, 2, 3].map(() => shard.submit({ api: 1 })) as [number, number, number, number];
  t.same(shard.started(), [a, b]);
  shard.wait(1_500);
  t.same(shard.started(), []);
  t.ok(shard.core.started(shard.session, [shard.leaseOf(a).number]), 'the driver decides after a start');
  shard.settle();
  shard.core.returned(shard.session, [b], [shard.leaseOf(b).token]);
  shard.settle();
  shard.end(a);
  t.same(shard.started(), [b]);
  shard.wait(999);
  t.same(shard.started(), []);
  shard.wait(1);
  t.same(shard.started(), [c]);
  t.equal(shard.state(d), RunState.READY);
});

t.test('keys take turns, and cheap runs of any processor do not overtake an expensive one', async (t) => {
  const shard = new Shard({ db: { concurrency: 4 } });
  const big = Array.from({ length: 10 }, () => shard.submit({ db: 1 }, { policy: { key: 'big' } }));
  const expensive = shard.submit({ db: 4 }, { policy: { key: 'small' } });
  t.same(shard.started(), big.slice(0, 4));
  shard.end(big[0]!);
  t.same(shard.started(), [big[4]]);
  const other = shard.submit({ db: 1 }, { processor: 'q' });
  for (const run of big.slice(1, 4)) shard.end(run);
  t.same(shard.started(), []);
  t.match(shard.waitsFor(other), /its turn at the budget "db"/);
  shard.end(big[4]!);
  t.same(shard.started(), [expensive]);
  shard.end(expensive);
  t.same(shard.started().sort(), [other, ...big.slice(5, 8)].sort());
});

t.test('a higher priority comes first at a budget, but does not starve a lower one', async (t) => {
  for (const processor of ['p', 'q']) {
    const shard = new Shard({ db: { concurrency: 2 } });
    let running = [shard.submit({ db: 2 })];
    const low = shard.submit({ db: 2 }, { processor });
    for (let i = 0; i < 40; i++) shard.submit({ db: 1 }, { priority: 1 });
    shard.started();
    let passed = 0;
    for (; running[0] !== low; passed++) {
      shard.end(running.shift()!);
      running = [...running, ...shard.started()];
    }
    t.ok(passed > 8 && passed < 24, `${passed} runs have passed`);
  }
});

t.test('a run that waits for one budget leaves its others to other runs', async (t) => {
  const shard = new Shard({ a: { concurrency: 1 }, b: { concurrency: 1 } });
  const [first, long] = [shard.submit({ a: 1 }), shard.submit({ b: 1 })];
  const both = shard.submit({ a: 1, b: 1 });
  const [second, third] = [shard.submit({ a: 1 }), shard.submit({ a: 1 })];
  shard.started();
  shard.wait(5_000);
  shard.end(first);
  shard.wait(100);
  t.same(shard.started(), [second]);
  shard.end(second);
  t.same(shard.started(), [third]);
  t.match(shard.waitsFor(both), /budget "b"/);
  shard.end(third);
  shard.end(long);
  t.same(shard.started(), [both]);
});

t.test('a run with two budgets starts although they are never free at the same time', async (t) => {
  const shard = new Shard({ a: { concurrency: 1 }, b: { concurrency: 1 } });
  for (let i = 0; i < 20; i++) for (const name of ['a', 'b']) shard.submit({ [name]: 1 });
  const both = shard.submit({ a: 1, b: 1 });
  const running = shard.started();
  let ends = 0;
  for (; !running.includes(both) && ends < 20; ends++) {
    shard.wait(500);
    running.push(...shard.started());
    shard.end(running.shift()!);
    running.push(...shard.started());
  }
  t.ok(ends < 8, `after ${ends} other runs`);
});

t.test('a run that is paused, or has no worker or a busy one, does not hold up the budget', async (t) => {
  for (const how of ['paused', 'gone', 'busy']) {
    const shard = new Shard({ db: { concurrency: 2 } });
    const other = shard.worker('other', { processors: ['r'], capacity: 1 });
    const first = shard.submit({ db: 1 });
    shard.submit({ db: 2 }, { processor: 'r' });
    const later = shard.submit({ db: 1 });
    t.same(shard.started(), [first]);
    if (how === 'paused') shard.client(encode.pauseApp({ processor: 'r' }));
    else if (how === 'gone') shard.core.detach(other, true);
    else shard.submit({}, { processor: 'r' });
    if (how === 'busy') shard.end(first);
    shard.pass(100, how === 'gone' ? [] : [other]);
    t.ok(shard.started().includes(later), how);
  }
});

t.test('a run obeys the limits of its key too', async (t) => {
  const shard = new Shard({ db: { concurrency: 2 } });
  const [a, b] = [0, 1].map(() => shard.submit({ db: 1 }, { policy: { key: 'k', concurrency: 1 } }));
  const c = shard.submit({ db: 1 });
  t.same(shard.started(), [a, c]);
  shard.end(a!);
  t.same(shard.started(), [b]);
});

t.test('a suspended run gives its concurrency back, and pays no rate to go on', async (t) => {
  const shard = new Shard({ db: { concurrency: 1, rate: { count: 2, perMs: 60_000 } } });
  const [flow, other, late] = [0, 1, 2].map(() => shard.submit({ db: 1 })) as [number, number, number];
  shard.started();
  shard.end(flow, { outcome: Outcome.OUTCOME_SUSPENDED });
  t.same(shard.started(), [other]);
  t.match(shard.waitsFor(flow), /concurrency of the budget/);
  shard.end(other);
  t.same(shard.started(), [flow]);
  t.match(shard.waitsFor(late), /rate of the budget/);
  t.match(shard.budget('db'), { spent: 2, inUse: 1 });
});

t.test('parts use the budgets, and a summary does not', async (t) => {
  const shard = new Shard({ api: perSecond(1) });
  const parent = shard.submit({ api: 1 }, { policy: { parts: 2, summary: 'q' } });
  for (const waitMs of [0, 1_000]) {
    shard.wait(waitMs);
    const parts = shard.started();
    t.equal(parts.length, 1);
    shard.end(parts[0]!);
  }
  t.same(shard.started(), [parent]);
});

t.test('a lower budget recalls leases, and sets aside the runs that are too expensive for it', async (t) => {
  const shard = new Shard({ db: { concurrency: 5 } }, { startsByHand: true });
  const prefetched = shard.submit({ db: 5 });
  const cheap = shard.submit({ db: 1 });
  shard.started();
  shard.put('db', { concurrency: 6 });
  t.same([shard.take('recall'), shard.started()], [[], [cheap]]);
  shard.put('db', { concurrency: 2 });
  t.equal(shard.take('recall').length, 1);
  t.same(shard.core.views.unconfirmed({ appId, limits: true, budget: 'db' }).mayStart, ['w']);
  shard.core.detach(shard.session, true);
  shard.session = shard.worker();
  t.same(shard.started(), [cheap]);
  t.match(shard.waitsFor(prefetched), /"db" to be raised: it allows 2 at a time, but the cost is 5/);
  t.match([...shard.core.facts.queues()], [{ ready: 1 }]);
  shard.end(cheap);
  shard.put('db', { concurrency: 5 });
  t.same(shard.started(), [prefetched]);
});

t.test('the limits hold after a takeover, also from a checkpoint', async (t) => {
  for (const from of ['log', 'checkpoint']) {
    const shard = new Shard({ api: { rate: { count: 3, perMs: 5_000 } }, db: { concurrency: 1 } });
    const [a, b] = [shard.submit({ api: 3 }), shard.submit({ db: 1 })];
    const [c, d] = [shard.submit({ api: 1 }), shard.submit({ db: 1 })];
    shard.started();
    shard.end(a);
    if (from === 'checkpoint') shard.restored();
    else Object.assign(shard, { core: shard.replica() }).acquire('next');
    shard.session = shard.worker('w', {}, [shard.leaseOf(b).token]);
    shard.wait(4_999);
    t.same(shard.started(), [], from);
    shard.wait(1);
    t.same(shard.started(), [c]);
    shard.report(shard.session, { run: b, token: shard.leaseOf(b).token, outcome: Outcome.OUTCOME_SUCCEEDED });
    t.same(shard.started(), [d]);
  }
});

t.test('a lease that has waited at its worker comes back unpaid after a takeover, and only once', async (t) => {
  for (const from of ['checkpoint', 'memory']) {
    const shard = new Shard({ api: { rate: { count: 10, perMs: 3_600_000 } } }, { startsByHand: true });
    shard.submit({ api: 1 });
    shard.end(shard.started()[0]!);
    shard.submit({ api: 2 });
    shard.wait(2_000);
    shard.append([encode.submit({ policy: { uses: usesOf({ api: 4 }) } })], BatchClass.CLIENT);
    t.equal(shard.core.decide(shard.wallMs, shard.nowMs).length, 1, 'a lease that never reaches the log');
    if (from === 'checkpoint') shard.restored();
    else shard.acquire();
    shard.worker('w', { processors: ['other'] });
    t.match(shard.budget('api'), { spent: 1, inUse: 0 }, from);
  }
});

t.test('a returned lease whose cost has left the window takes no later cost with it', async (t) => {
  const shard = new Shard({ api: perSecond(10) });
  const old = shard.submit({ api: 2 }, { processor: 'q' });
  shard.wait(1_500);
  shard.submit({ api: 3 });
  shard.started();
  shard.core.returned(shard.session, [old], [shard.leaseOf(old).token]);
  shard.settle();
  t.match(shard.budget('api'), { spent: 5 });
});

t.test('the runs of a job follow its uses', async (t) => {
  const shard = new Shard({ a: { concurrency: 1 }, b: { concurrency: 1 } });
  const put = (costs: Costs): number => shard.client(encode.put({ policy: { uses: usesOf(costs) } }));
  t.match(shard.core.views.verdict(put({ c: 1 })), { accepted: false, message: /no budget "c"/ });
  shard.submit({ a: 1 });
  put({ a: 1 });
  const run = shard.client(encode.run());
  t.match(shard.waitsFor(run), /budget "a"/);
  t.match(shard.core.views.verdict(shard.client(budgetPut({ name: 'a', remove: true }))), { message: /the job j/ });
  shard.started();
  put({ b: 1 });
  t.same(shard.started(), [run]);
  t.match(shard.budget('b'), { inUse: 1 });
});

t.test('replay refuses what no budget allows', async (t) => {
  const shard = new Shard({ both: { concurrency: 2, ...perSecond(100) } });
  const refusal = (offset: number): unknown => shard.core.views.verdict(offset);
  const unknown = shard.submit({ nope: 1 }, { idempotencyKey: 'k' });
  t.match(refusal(unknown), { code: ErrorCode.INVALID, message: /no budget "nope"/ });
  t.equal(shard.state(unknown), RunState.REFUSED);
  t.match(refusal(shard.submit({ both: 3 })), { message: /above its concurrency of 2.*two budgets/ });
  t.equal(shard.state(shard.submit({ both: 0 })), RunState.REFUSED);
  t.match(refusal(shard.put('empty', {})), { code: ErrorCode.INVALID });
  const run = shard.submit({ both: 1 }, { idempotencyKey: 'k', retry: { attemptsMax: 1 } });
  const remove = budgetPut({ name: 'both', remove: true });
  t.match(refusal(shard.client(remove)), { code: ErrorCode.CONFLICT, message: /an unfinished run uses/ });
  shard.started();
  shard.end(run, { outcome: Outcome.OUTCOME_FAILED });
  t.equal(refusal(shard.client(remove)), undefined);
  t.match(refusal(shard.client(encode.replay(run))), { code: ErrorCode.INVALID, message: /no budget "both"/ });
  shard.put('both', { concurrency: 1 });
  const replay = shard.client(encode.replay(run));
  t.same(shard.started(), [replay]);

  const old = new Harness();
  old.acquire('me', replayRulesErasure);
  old.client(budgetPut({ name: 'a', limits: { concurrency: 1 } }));
  t.same(old.core.views.budgetsOf(appId, old.nowMs), []);
});

t.test('the demand for slots counts only the runs that the budgets allow', async (t) => {
  const shard = new Shard({ db: { concurrency: 6 }, daily: { rate: { count: 1, perMs: 86_400_000 } } });
  for (let i = 0; i < 5; i++) {
    for (const processor of ['r', 's']) shard.submit({ db: 2 }, { processor });
    shard.submit({ daily: 1 });
  }
  shard.end(shard.started()[0]!);
  t.same([...shard.core.views.demands()], [[appId, 3]]);
});

t.test('a suspect waits for its budget, and gets its turn', async (t) => {
  const shard = new Shard({ db: { concurrency: 1 } });
  const suspect = shard.submit({ db: 1 });
  for (let i = 0; i < 4; i++) {
    shard.wait(60_000);
    t.same(shard.started(), [suspect]);
    if (i === 3) for (let n = 0; n < 2; n++) shard.submit({ db: 1 });
    shard.end(suspect, { outcome: Outcome.OUTCOME_ABANDONED });
  }
  const [other] = shard.started();
  shard.worker('idle');
  shard.pass(60_000, [shard.session, shard.session + 1]);
  t.match(shard.waitsFor(suspect), /budget "db"/);
  const order: number[] = [];
  for (let last = other!; order.length < 2; order.push(last)) {
    shard.end(last);
    last = shard.started()[0]!;
  }
  t.ok(order.includes(suspect));
});

t.test('a suspect that waits for its budget reserves no worker', async (t) => {
  const shard = new Shard({ db: { concurrency: 1 } });
  const suspect = shard.submit({ db: 1 });
  for (let i = 0; i < 4; i++) {
    shard.wait(60_000);
    shard.started();
    if (i === 3) shard.submit({});
    shard.end(suspect, { outcome: Outcome.OUTCOME_ABANDONED });
  }
  shard.wait(60_000);
  shard.started();
  shard.put('db', { rate: { count: 1, perMs: 3_600_000 } });
  shard.worker('other', { processors: ['r'] });
  shard.submit({ db: 1 }, { processor: 'r' });
  const plain = shard.submit({});
  t.ok(shard.started().includes(plain));
});

t.test('many budgets with waiting runs are reviewed less often, but not forgotten', async (t) => {
  const names = Array.from({ length: 40 }, (_, i) => `b${i}`);
  const shard = new Shard(Object.fromEntries(names.map((name) => [name, { concurrency: 1 }])));
  const runs = names.flatMap((name) => [shard.submit({ [name]: 1 }), shard.submit({ [name]: 1 })]);
  shard.started();
  shard.wait(10);
  shard.end(runs[0]!);
  t.same(shard.started(), []);
  t.equal(shard.core.nextWakeMs(shard.wallMs, shard.nowMs), 4);
  shard.wait(4);
  t.same(shard.started(), [runs[1]]);
});

t.test('only the budget that holds runs back is exhausted', async (t) => {
  const shard = new Shard({ api: perSecond(10), db: { concurrency: 5 }, plan: { per: 'tenant', concurrency: 1 } });
  const exhausted = (): string[] => ['api', 'db', 'plan'].filter((name) => shard.budget(name).isExhausted);
  shard.submit({ api: 10 });
  t.same(exhausted(), [], 'it is full, but no run waits');
  shard.submit({ api: 6, db: 1 });
  t.same(exhausted(), ['api']);
  shard.wait(2_000);
  t.same(exhausted(), []);

  const [first] = ['acme', 'acme', 'bolt'].map((tenant) => shard.submitFor(tenant, { plan: 1 }));
  t.same(exhausted(), ['plan']);
  t.ok(shard.budget('plan', 'acme').isExhausted);
  t.notOk(shard.budget('plan', 'bolt').isExhausted);
  shard.started();
  shard.end(first!);
  t.same(exhausted(), []);

  shard.submit({ db: 5 });
  shard.put('db', { concurrency: 2 });
  // The first worker has yet to answer the recall.
  shard.worker('other', { processors: ['p'] });
  t.same(exhausted(), ['db'], 'a run costs more than the lowered limit');
});
