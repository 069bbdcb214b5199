import { ErrorCode } from '../../../../../../src/base/errors.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { LeaseFacts } from '../../../../../../src/roles/scheduler/core/owner/budgets/payment-desk.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome, RunState } from '../../harness.js';
import { budgetPut, type Costs, perSecond, Shard, usesOf } from '../../owner/budgets/budget-shard.js';

type Action = 'PAY' | 'BEGIN' | 'CORRECT' | 'END' | 'WITHDRAW';
const perMinute = (count: number): taskd.IBudgetLimits => ({ rate: { count, perMs: 60_000 } });

class Desk extends Shard {
  #number = 0;

  /** Submits a run, and returns it once it is leased. */
  leased(costs: Costs = {}, tenant = 'a'): number {
    this.submitFor(tenant, costs);
    return this.started()[0]!;
  }

  /** Queues a request for the step `s`, and returns its number. */
  send(action: Action, run: number, costs: Costs = {}, fields: taskd.IPaymentRequest = {}): number {
    const number = ++this.#number;
    const leases = fields.leases ?? [{ run, token: this.leaseOf(run).token }];
    const request = { number, action: taskd.PaymentAction[`PAYMENT_ACTION_${action}`], name: 's', uses: usesOf(costs) };
    const bytes = taskd.PaymentRequests.encode({ requests: [{ ...request, ...fields, leases }] }).finish();
    this.core.pay(this.session, taskd.PaymentRequests.decode(bytes));
    return number;
  }

  /** Like `send`, and returns a function that tells the latest answer. */
  ask(...args: Parameters<Desk['send']>): () => string {
    const number = this.send(...args);
    this.settle();
    return () => this.answer(number);
  }

  answer(number: number): string {
    const answers = this.effects.flatMap((each) => (each.kind === 'payment' ? each.answer : []));
    const last = answers.findLast((each) => each.number === number);
    return last === undefined ? 'none' : last.isWaiting ? 'waits' : (last.message ?? 'done');
  }

  suspendFor(run: number, costs: Costs): void {
    this.end(run, { outcome: Outcome.OUTCOME_SUSPENDED, awaitedStep: { name: 's', uses: usesOf(costs) } });
  }
}

t.test('steps and runs take turns at one budget, and a payment ends with its call or its lease', async (t) => {
  const shard = new Desk({ db: { concurrency: 1 } });
  const [a, b] = [shard.leased(), shard.leased()];
  t.equal(shard.ask('PAY', a, { db: 1 })(), 'done');
  const run = shard.submit({ db: 1 });
  const second = shard.ask('PAY', b, { db: 1 });
  t.equal(second(), 'waits');
  t.equal(
    shard.waitsFor(b),
    'the concurrency of the budget "db", 1 at a time (in use: 1, its cost: 1), for its step "s"',
  );
  t.match(shard.budget('db'), { inUse: 1, waiting: 2 });
  t.equal(shard.ask('END', a)(), 'done');
  t.same([shard.started(), second()], [[run], 'waits']);
  shard.end(run);
  t.equal(second(), 'done');
  shard.pass(11_000);
  t.equal(shard.budget('db').inUse, 0, 'its worker is lost');
});

t.test('a rate counts from the start of the call, each try pays, and a withdrawn one does not', async (t) => {
  const shard = new Desk({ api: perSecond(1) });
  const run = shard.leased();
  shard.ask('PAY', run, { api: 1 });
  t.equal(shard.ask('PAY', run, { api: 1 })(), 'done', 'a repeated request');
  shard.ask('WITHDRAW', run);
  t.equal(shard.budget('api').spent, 0);
  shard.ask('PAY', run, { api: 1 });
  shard.wait(3_000);
  shard.ask('BEGIN', run);
  shard.ask('END', run);
  const retry = shard.ask('PAY', run, { api: 1 });
  shard.wait(999);
  t.equal(retry(), 'waits');
  shard.wait(1);
  t.equal(retry(), 'done');
});

t.test('a withdrawn payment is given back even if the report that follows it reaches the log first', async (t) => {
  for (const isStored of [true, false]) {
    const shard = new Desk({ api: perMinute(1) });
    const run = shard.leased();
    shard.send('PAY', run, { api: 1 });
    const made = shard.core.decide(shard.wallMs, shard.nowMs);
    if (isStored) shard.append(made, BatchClass.OWNER);
    shard.send('WITHDRAW', run);
    if (!isStored) shard.append(made, BatchClass.OWNER);
    shard.end(run);
    t.match(shard.budget('api'), { inUse: 0, spent: 0 });
  }
});

t.test(
  'a later owner also gives back a payment whose withdrawal follows the report, and gives it back once',
  async (t) => {
    const shard = new Desk({ api: perMinute(5) });
    const [run, other] = [shard.leased(), shard.leased()];
    for (const each of [run, other]) shard.ask('PAY', each, { api: 1 });
    shard.ask('BEGIN', other);
    shard.send('WITHDRAW', run);
    shard.send('WITHDRAW', run);
    const { sessionId, token } = shard.leaseOf(run);
    const report = shard.core.report(sessionId, [{ run, token, outcome: Outcome.OUTCOME_SUCCEEDED }]);
    shard.append([...report, ...shard.core.decide(shard.wallMs, shard.nowMs)], BatchClass.OWNER);
    for (const core of [shard.core, shard.replica()])
      t.equal(core.views.budgetsOf(appId, shard.nowMs, { budget: 'api' })[0]!.spent, 1);
  },
);

t.test('a later owner gives back only once a payment whose lease has come back unstarted', async (t) => {
  const shard = new Desk({ api: perMinute(5) });
  const [run, other] = [shard.leased(), shard.leased()];
  for (const each of [run, other]) shard.ask('PAY', each, { api: 1 });
  shard.end(other);
  shard.send('WITHDRAW', run);
  shard.core.returned(shard.session, [run], [shard.leaseOf(run).token]);
  shard.settle();
  for (const core of [shard.core, shard.replica()])
    t.equal(core.views.budgetsOf(appId, shard.nowMs, { budget: 'api' })[0]!.spent, 1);
});

t.test('a run that waits long for a step needs no slot and no attempt, and its next lease pays', async (t) => {
  for (const hasCheckpoint of [false, true]) {
    const shard = new Desk({ api: { per: 'tenant', ...perMinute(1) } });
    shard.end(shard.leased({ api: 1 }));
    const run = shard.leased();
    shard.suspendFor(run, { api: 1 });
    if (hasCheckpoint) shard.restored().session = shard.worker('w', { incarnation: 2, takesSteps: true });
    t.match(shard.waitsFor(run), /^the rate of the budget "api" for "a".*for its step "s"$/);
    t.match(shard.core.views.verdict(shard.client(budgetPut({ name: 'api', remove: true }))), { accepted: false });
    shard.wait(59_000);
    t.same(shard.started(), []);
    shard.wait(1_000);
    t.same([shard.started(), shard.leaseOf(run).attempt], [[run], 1]);
    t.equal(shard.ask('PAY', run, { api: 1 })(), 'done');
    t.match(shard.budget('api', 'a'), { spent: 1, inUse: 1 });
    shard.end(run, { outcome: Outcome.OUTCOME_SUSPENDED, isReady: true });
    t.same(shard.started(), [run], 'only one lease pays');
  }
});

t.test('waiting for steps any number of times loses no lease', async (t) => {
  const shard = new Desk({ db: { concurrency: 1 } });
  const run = shard.leased();
  for (let i = 0; i < 150; i++) {
    shard.suspendFor(run, { db: 1 });
    shard.started();
  }
  t.match(shard.core.views.run(run), { state: RunState.RUNNING, lost: 0 });
});

t.test('a returned lease keeps the wait for its step, and a cancel or a new entry ends it', async (t) => {
  const shard = new Desk({ db: { concurrency: 1 } }, { startsByHand: true });
  const run = shard.leased();
  const steps = [{ kind: taskd.StepKind.STEP_KIND_SLEEP, name: 'nap', delayMs: 5_000 }];
  const lease = taskd.LeaseSteps.encode({ run, token: shard.leaseOf(run).token, sequence: 1, steps }).finish();
  shard.append(shard.core.checkSteps(appId, taskd.LeaseSteps.decode(lease)).records, BatchClass.OWNER);
  const awaitedStep = { name: 's', uses: usesOf({ db: 1 }) };
  shard.end(run, { outcome: Outcome.OUTCOME_SUSPENDED, knownEntries: 1, awaitedStep });
  t.same(shard.started(), [run]);
  const holder = shard.submit({ db: 1 });
  shard.core.returned(shard.session, [run], [shard.leaseOf(run).token]);
  shard.settle();
  t.same(shard.started(), [holder]);
  t.match(shard.waitsFor(run), /for its step/);
  shard.wait(5_000);
  t.same([shard.started(), shard.budget('db').inUse], [[run], 1]);
  shard.end(run, { outcome: Outcome.OUTCOME_SUSPENDED, knownEntries: 2, awaitedStep });
  shard.client(encode.cancel(run));
  t.same(shard.started(), [run], 'it compensates at once');
});

t.test('a correction sets a total, for a step or for an attempt that was suspended', async (t) => {
  const shard = new Desk({ tokens: perMinute(10) });
  const run = shard.leased({ tokens: 8 });
  const next = shard.submit({ tokens: 8 });
  const correct = (tokens: number, name = ''): number => {
    t.equal(shard.ask('CORRECT', run, { tokens }, { name })(), 'done');
    return shard.budget('tokens').spent!;
  };
  t.same([correct(9), correct(3), correct(3)], [9, 3, 3]);
  shard.end(run, { outcome: Outcome.OUTCOME_SUSPENDED });
  shard.started();
  shard.restored().session = shard.worker('w', { takesSteps: true }, [shard.leaseOf(run).token]);
  t.equal(correct(3), 3);
  t.same([correct(0), shard.started()], [8, [next]]);
  shard.ask('PAY', run, { tokens: 2 });
  t.same([correct(30, 's'), correct(1, 's')], [38, 9]);
  t.match(shard.ask('CORRECT', run, { other: 1 })(), /"other", which was not paid/);
});

t.test('payments survive a takeover, and one that was never answered is made again', async (t) => {
  const shard = new Desk({ db: { concurrency: 2, ...perMinute(3) } });
  const [a, b] = [shard.leased(), shard.leased()];
  for (const run of [a, b]) shard.ask('PAY', run, { db: 1 });
  shard.ask('BEGIN', a);
  const tokens = [a, b].map((run) => shard.leaseOf(run).token);
  shard.restored().session = shard.worker('w', {}, tokens);
  t.match(shard.budget('db'), { inUse: 2, spent: 2 });
  t.equal(shard.ask('PAY', b, { db: 1 })(), 'done');
  t.match(shard.budget('db'), { inUse: 2, spent: 2 });
  shard.report(shard.session, { run: a, token: tokens[0]!, outcome: Outcome.OUTCOME_SUCCEEDED });
  t.equal(shard.budget('db').inUse, 1);
});

t.test('a lease that has paid for a step, and is returned after a takeover, costs nothing', async (t) => {
  for (const hasCheckpoint of [false, true]) {
    const shard = new Desk({ api: perMinute(1) });
    const run = shard.leased();
    shard.suspendFor(run, { api: 1 });
    t.same(shard.started(), [run]);
    if (hasCheckpoint) shard.restored();
    else shard.acquire('next');
    shard.session = shard.worker('w', { takesSteps: true });
    t.same(shard.started(), [run]);
    t.match(shard.budget('api'), { spent: 1 });
  }
});

t.test('a payment that stricter limits overtake is not answered, and waits again', async (t) => {
  const shard = new Desk({ db: { concurrency: 2 } });
  const [holder, run] = [shard.leased({ db: 1 }), shard.leased()];
  const number = shard.send('PAY', run, { db: 1 });
  const made = shard.core.decide(shard.wallMs, shard.nowMs);
  shard.append([budgetPut({ name: 'db', limits: { concurrency: 1 } })], BatchClass.CLIENT);
  shard.append(made, BatchClass.OWNER);
  shard.settle();
  t.same([shard.answer(number), shard.budget('db').inUse], ['waits', 1]);
  shard.end(holder);
  t.equal(shard.answer(number), 'done');
});

t.test('a batch holds its budget until its last run has ended, and takes no slot while it waits', async (t) => {
  const batches = [{ processor: 'p', size: 2, waitMs: 1_000 }];
  const shard = new Desk({ db: { concurrency: 1 } }, { capacity: 2, batches });
  const runs = [1, 2, 3, 4, 5].map(() => shard.submit({}));
  const plain = shard.submit({}, { processor: 'q' });
  t.same(shard.started(), runs.slice(0, 4));
  const pay = (some: number[]): (() => string) => {
    const leases = some.map((run) => ({ run, token: shard.leaseOf(run).token }));
    return shard.ask('PAY', 0, { db: 1 }, { name: 'p', isBatch: true, leases });
  };
  const [first, second] = [pay(runs.slice(0, 2)), pay(runs.slice(2, 4))];
  t.same([first(), second(), shard.started()], ['done', 'waits', [plain]]);
  t.match(shard.waitsFor(runs[3]!), /"db".*for its batch$/);
  shard.end(runs[0]!);
  t.equal(second(), 'waits');
  shard.end(runs[1]!);
  t.equal(second(), 'done');
});

t.test('a lease in another shard pays here, until it ends there', async (t) => {
  let facts: LeaseFacts = 'unread';
  const shard = new Desk({ plan: { per: 'tenant', concurrency: 1 } }, {}, { foreignLeases: () => facts });
  const answer = shard.ask('PAY', 0, { plan: 1 }, { leases: [{ shard: 5, run: 1, token: 2 }] });
  t.equal(answer(), 'none');
  facts = { labels: [{ name: 'tenant', value: 'a' }] };
  shard.wait(1_000);
  t.same([answer(), shard.budget('plan', 'a').inUse], ['done', 1]);
  facts = 'ended';
  shard.wait(1_000);
  t.equal(shard.budget('plan').inUse, 0);
});

t.test('a run in a shard without the budget asks again after growing delays', async (t) => {
  const shard = new Desk({});
  const run = shard.leased();
  for (const delayMs of [250, 500, 1_000]) {
    shard.suspendFor(run, { db: 1 });
    t.equal(shard.waitsFor(run), 'its next try to pay for its step "s"');
    shard.wait(delayMs - 1);
    t.same(shard.started(), []);
    shard.wait(1);
    t.same(shard.started(), [run]);
  }
});

t.test('a throttled budget pays no step', async (t) => {
  const shard = new Desk({ plan: { per: 'tenant', concurrency: 5 } });
  const [thrower, same, other] = [shard.leased(), shard.leased(), shard.leased({}, 'b')];
  shard.end(thrower, { outcome: Outcome.OUTCOME_FAILED, throttle: 'plan', retryAfterMs: 2_000 });
  const answer = shard.ask('PAY', same, { plan: 1 });
  t.same([answer(), shard.ask('PAY', other, { plan: 1 })(), shard.started()], ['waits', 'done', []]);
  t.match(shard.waitsFor(same), /throttle of its budget "plan" for "a"/);
  shard.wait(2_000);
  t.same([answer(), shard.started()], ['done', [thrower]]);
});

t.test('bad requests are refused by name', async (t) => {
  const shard = new Desk({ db: { concurrency: 2 }, plan: { per: 'user', concurrency: 1 } });
  const [run, holder] = [shard.leased(), shard.leased({ db: 1 })];
  const cases: [number, Costs, taskd.IPaymentRequest, RegExp][] = [
    [run, { none: 1 }, {}, /no budget "none"/],
    [run, { db: 3 }, {}, /above its concurrency/],
    [run, { db: 0 }, {}, /the cost for the budget "db" is 0/],
    [run, { plan: 1 }, {}, /label "user", which the run lacks/],
    [run, { plan: 1 }, { isBatch: true }, /a batch mixes values/],
    [holder, { db: 1 }, {}, /"db", which its own run holds/],
    [run, { db: 1 }, { enclosing: ['db'] }, /a step around it/],
    [run, { db: 1 }, { leases: [] }, /needs 1 to 1 leases/],
  ];
  for (const [id, costs, fields, message] of cases) t.match(shard.ask('PAY', id, costs, fields)(), message);
  t.ok(shard.take('payment').every(({ answer }) => answer.code === ErrorCode.INVALID));
  shard.session = shard.worker('stranger', { appId: appId + 1 });
  t.equal(shard.ask('PAY', run, { db: 1 })(), 'the lease has ended');
});

t.test('a step that its lease has paid waits again if the limit was lowered since', async (t) => {
  const shard = new Desk({ db: { concurrency: 2 } });
  const runs = [shard.leased(), shard.leased()];
  for (const run of runs) shard.suspendFor(run, { db: 1 });
  t.same(shard.started(), runs);
  shard.put('db', { concurrency: 1 });
  const answers = runs.map((run) => shard.ask('PAY', run, { db: 1 }));
  t.same(
    answers.map((answer) => answer()),
    ['done', 'waits'],
  );
});

t.test('a test server may skip time while a batch only waits to pay', async (t) => {
  const shard = new Desk(
    { api: perMinute(1) },
    { startsByHand: true, batches: [{ processor: 'p', size: 1, waitMs: 0 }] },
  );
  const [paid, waiting] = [shard.leased(), shard.leased()];
  for (const run of [paid, waiting]) shard.ask('PAY', run, { api: 1 }, { name: 'p', isBatch: true });
  t.ok(shard.core.skips.isAtWork);
  shard.ask('BEGIN', paid, {}, { name: 'p' });
  shard.end(paid);
  t.notOk(shard.core.skips.isAtWork);
});

t.test('an attempt that pays its rate again forgets its corrections', async (t) => {
  const shard = new Desk({ tokens: perMinute(100) });
  const run = shard.leased({ tokens: 8 });
  shard.ask('CORRECT', run, { tokens: 3 }, { name: '' });
  shard.end(run, { outcome: Outcome.OUTCOME_SUSPENDED });
  shard.started();
  shard.end(run, { outcome: Outcome.OUTCOME_FAILED, throttle: '', retryAfterMs: 100 });
  shard.wait(100);
  t.same(shard.started(), [run]);
  shard.ask('CORRECT', run, { tokens: 3 }, { name: '' });
  t.equal(shard.budget('tokens').spent, 6);
});

t.test('a batch does not wait for ever for the rate that its own run has taken', async (t) => {
  const shard = new Desk(
    { api: perSecond(8) },
    { startsByHand: true, batches: [{ processor: 'p', size: 1, waitMs: 0 }] },
  );
  const answer = shard.ask('PAY', shard.leased({ api: 3 }), { api: 6 }, { name: 'p', isBatch: true });
  t.equal(answer(), 'waits');
  shard.wait(1_000);
  t.equal(answer(), 'done');
});
