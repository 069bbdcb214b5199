import { ErrorCode } from '../../../../../../src/base/errors.js';
import { replayRulesTogether } from '../../../../../../src/model/replay-rules.js';
import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { SeededRandom } from '../../../../../../src/runtime/seeded-random.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness, Outcome, RunState } from '../../harness.js';
import { budgetPut, perSecond, Shard, usesOf } from '../../owner/budgets/budget-shard.js';

const per = 'tenant';
const plan = { plan: 1 };
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));
const putFor = (shard: Harness, value: string, limits?: taskd.IBudgetLimits): number =>
  shard.client(budgetPut({ name: 'plan', value, ...(limits ? { limits } : { remove: true }) }));

t.test('each value has the limits to itself, and its own limits reach its backlog at once', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 1, ...perSecond(4) } });
  const acme = times(6, () => shard.submitFor('acme', plan));
  const other = times(2, () => shard.submitFor('other', plan));
  t.same(shard.started(), [acme[0], other[0]]);
  t.equal(
    shard.waitsFor(acme[4]!),
    'the concurrency of the budget "plan" for "acme", 1 at a time (in use: 1, its cost: 1)',
  );
  putFor(shard, 'acme', { concurrency: 10 });
  t.same(shard.started(), acme.slice(1, 4), 'the rate is still that of the budget');
  t.match(shard.budget('plan', 'acme'), { inUse: 4, spent: 4, waiting: 2, ownLimits: { concurrency: 10 } });
  t.match(shard.budget('plan'), { inUse: 5, spent: 5, waiting: 3, ownValues: 1 });
  shard.put('plan', { per, concurrency: 2, ...perSecond(5) });
  t.same(shard.started().sort(), [acme[4], other[1]].sort());
  t.same(shard.take('recall'), []);
  putFor(shard, 'acme');
  t.equal(shard.take('recall').length, 1);
  t.same(shard.core.views.budgetsOf(appId, shard.nowMs, { budget: 'plan', budgetValuesAfter: '' }), []);
});

t.test('values take turns for workers, whatever their keys', async (t) => {
  for (const keyOf of [(i: number) => `k${i}`, () => 'shared', () => '']) {
    const shard = new Shard({ plan: { per, concurrency: 100 } }, { capacity: 1 });
    const big = times(20, (i) => shard.submitFor('big', plan, { policy: { key: keyOf(i) } }));
    const small = shard.submitFor('small', plan, { policy: { key: keyOf(20) } });
    const order = times(4, () => {
      const [run] = shard.started();
      shard.end(run!);
      return run;
    });
    t.same(order, [big[0], big[1], small, big[2]]);
  }
});

t.test('a value that waits holds up no other with the same key, and keeps nothing of a shared budget', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 1 }, total: { concurrency: 3 } });
  const submit = (tenant: string, total = 1): number =>
    shard.submitFor(tenant, { plan: 1, total }, { policy: { key: 'k' } });
  const runs = [submit('a'), submit('a', 3), submit('b'), submit('c'), submit('d')];
  t.same(shard.started(), [runs[0], runs[2], runs[3]]);
  t.match(shard.waitsFor(runs[4]!), /budget "total"/);
  t.equal(shard.budget('plan', 'd').inUse, 0);
});

t.test('an account saves up for an expensive run of another processor, unless that is paused', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 2 } });
  const first = shard.submitFor('a', plan);
  const expensive = shard.submitFor('a', { plan: 2 }, { processor: 'q' });
  const cheap = shard.submitFor('a', plan);
  t.same(shard.started(), [first]);
  t.match(shard.waitsFor(cheap), /its turn at the budget "plan" for "a"/);
  shard.end(first);
  t.same(shard.started(), [expensive]);
  shard.end(expensive);
  t.same(shard.started(), [cheap]);
  shard.submitFor('a', { plan: 2 }, { processor: 'q' });
  const last = shard.submitFor('a', plan);
  shard.client(encode.pauseApp({ pause: true, processor: 'q' }));
  shard.wait(1_000);
  t.same(shard.started(), [last]);
});

t.test('runs that wait at two accounts never keep them idle for each other', async (t) => {
  for (let seed = 1; seed <= 12; seed++) {
    const random = new SeededRandom(seed);
    const processors = ['p', 'q', 'r', 's'];
    const shard = new Shard({ calls: { per, ...perSecond(5) }, seats: { per, concurrency: 3 } }, { processors });
    let open = 40;
    for (let i = 0; i < open; i++) {
      const [calls, seats] = [1 + random.below(4), 2];
      const costs = [{ calls }, { seats }, { calls, seats }, { calls, seats }][random.below(4)]!;
      shard.submitFor('a', costs, { processor: processors[random.below(4)]! });
    }
    const endsMs = new Map<number, number>();
    let [busyMs, idleMsMax] = [0, 0];
    for (let nowMs = 0; open > 0 && nowMs < 200_000; nowMs += 100) {
      for (const run of shard.started()) endsMs.set(run, nowMs + 100 * random.below(15));
      if (endsMs.size > 0) busyMs = nowMs;
      idleMsMax = Math.max(idleMsMax, nowMs - busyMs);
      for (const [run] of [...endsMs].filter(([, endMs]) => endMs <= nowMs)) {
        endsMs.delete(run);
        shard.end(run);
        open--;
      }
      shard.wait(100);
    }
    t.equal(open, 0);
    // A second after the last run, both accounts are empty.
    t.ok(idleMsMax <= 1_100, `seed ${seed}: no run executed for ${idleMsMax} ms`);
  }
});

t.test('a throttle holds only the value of its run, also after a checkpoint', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 1 } });
  const [thrower, next] = times(2, () => shard.submitFor('a', plan)) as [number, number];
  shard.started();
  shard.end(thrower, { outcome: Outcome.OUTCOME_FAILED, throttle: 'plan', retryAfterMs: 5_000 });
  t.match(shard.waitsFor(next), /throttle of its budget "plan" for "a"/);
  t.match(shard.core.views.stats(appId).throttles, [{ scope: 'budget', name: 'plan', value: 'a' }]);
  t.equal(shard.core.views.stats(appId).earliestDueMs, shard.wallMs);
  shard.restored().session = shard.worker('w', { incarnation: 2 });
  const other = shard.submitFor('b', plan);
  t.same(shard.started(), [other]);
  t.ok(shard.budget('plan', 'a').throttledUntilMs);
  shard.wait(5_000);
  t.same(shard.started(), [thrower]);
});

t.test('a checkpoint keeps own limits and spending, but names only the values with own limits', async (t) => {
  const shard = new Shard({ plan: { per, rate: { count: 1, perMs: 60_000 } } });
  putFor(shard, 'acme', { rate: { count: 2, perMs: 60_000 } });
  shard.submitFor('erased-tenant', plan);
  shard.end(shard.started()[0]!);
  const runs = times(3, () => shard.submitFor('acme', plan));
  const tokens = shard.started().map((run) => shard.leaseOf(run).token);
  const saved = shard.core.checkpoints.save().filter((part) => !Buffer.from(part).includes('tenant='));
  t.notOk(Buffer.concat(saved).includes('erased-tenant'));
  shard.restored().session = shard.worker('w', {}, tokens);
  shard.submitFor('erased-tenant', plan);
  t.match(shard.budget('plan', 'acme'), { spent: 2, inUse: 2, waiting: 1 });
  t.same(shard.started(), []);
  shard.wait(60_000);
  t.same(shard.started().length, 2);
  t.equal(shard.state(runs[2]!), RunState.RUNNING);
});

t.test('an account goes when it has no work and no recent spending', async (t) => {
  const shard = new Shard({ plan: { per, rate: { count: 1, perMs: 10_000 } } });
  const empty = shard.core.memory.tidy(shard.wallMs).backlog;
  for (let i = 0; i < 50; i++) shard.submitFor(`t${i}`, plan);
  for (const run of shard.started()) shard.end(run);
  shard.wait(5_000);
  t.equal(shard.core.memory.tidy(shard.wallMs).backlog, empty + 50);
  shard.wait(7_000);
  t.equal(shard.core.memory.tidy(shard.wallMs).backlog, empty);
});

t.test('bad uses of per and for are refused by name', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 1 }, plain: { concurrency: 1 } }, { processors: [] });
  const refusal = (offset: number): unknown => shard.core.views.verdict(offset);
  const lacksLabel = { accepted: false, code: ErrorCode.INVALID, message: /"plan".*label "tenant"/ };
  t.match(refusal(shard.submit(plan)), lacksLabel);
  t.match(refusal(shard.client(encode.put({ policy: { uses: usesOf(plan) } }))), lacksLabel);
  const limits = { concurrency: 2 };
  t.match(refusal(shard.client(budgetPut({ name: 'plain', value: 'a', limits }))), { message: /plain has no per/ });
  t.match(refusal(putFor(shard, 'a')), { code: ErrorCode.NOT_FOUND });
  const run = shard.submitFor('a', plan);
  t.match(refusal(shard.put('plan', limits)), {
    code: ErrorCode.CONFLICT,
    message: /per can't change.*unfinished run/,
  });
  shard.client(encode.cancel(run));
  putFor(shard, 'a', limits);
  t.match(refusal(shard.put('plan', limits)), { code: ErrorCode.CONFLICT, message: /limits of their own/ });
  t.equal(shard.state(shard.submitFor('a', { plan: 2 })), RunState.READY);
  t.match(refusal(shard.submitFor('b', { plan: 2 })), { message: /above its concurrency of 1/ });
});

t.test('earlier replay rules ignore per and for, as earlier releases do', async (t) => {
  const old = new Harness();
  old.acquire('me', replayRulesTogether);
  old.client(budgetPut({ name: 'plan', limits: { per, concurrency: 1 } }));
  putFor(old, 'a', { concurrency: 2 });
  t.same(old.core.views.budgetsOf(appId, old.nowMs)[0]!.limits, { concurrency: 2, rate: null });
});

t.test('the demand for slots counts only what each value may start', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 2 } }, { processors: [] });
  for (const tenant of ['a', 'b']) times(10, () => shard.submitFor(tenant, plan));
  shard.submitFor('c', plan);
  t.same([...shard.core.views.demands()], [[appId, 5]]);
});

t.test('random work keeps each limit, and every run ends', async (t) => {
  for (let seed = 1; seed <= 6; seed++) {
    const random = new SeededRandom(seed);
    const below = (count: number): number => random.below(Math.max(1, count));
    const budgets = { plan: { per, concurrency: 2 }, total: { concurrency: 5 }, user: { per: 'user', concurrency: 3 } };
    const shard = new Shard(budgets, { capacity: 6 });
    const open = new Map<number, { readonly accounts: string[]; readonly cost: number }>();
    const leased = new Set<number>();
    const limits: Record<string, number> = { t: 2, u: 3, a: 5 };
    let exceeded = '';
    for (let step = 0; step < 2_000 && (step < 200 || open.size > 0); step++) {
      const action = below(10);
      const run = [...leased][below(leased.size)];
      if (step < 200 && action < 4) {
        const [tenant, user, cost, isBoth] = [`t${below(4)}`, `u${below(2)}`, 1 + below(2), below(2) === 0];
        const policy = { key: ['', 'x', 'y'][below(3)]!, labels: [{ name: 'user', value: user }] };
        const costs = isBoth ? { plan: cost, total: cost, user: cost } : { plan: cost };
        const id = shard.submitFor(tenant, costs, { processor: 'pq'[below(2)]!, priority: below(2), policy });
        open.set(id, { accounts: isBoth ? [tenant, user, 'all'] : [tenant], cost });
      } else if (step < 200 && action === 4) {
        const waiting = [...open.keys()].filter((id) => !leased.has(id));
        const id = waiting[below(waiting.length)];
        if (id !== undefined && open.delete(id)) shard.client(encode.cancel(id));
      } else if (run !== undefined) {
        leased.delete(run);
        if (step < 200 && action === 5) shard.core.returned(shard.session, [run], [shard.leaseOf(run).token]);
        else if (step < 200 && action === 6)
          shard.end(run, { outcome: Outcome.OUTCOME_FAILED, throttle: ['', 'plan'][below(2)]!, retryAfterMs: 300 });
        else if (open.delete(run)) shard.end(run);
      }
      shard.wait(50);
      for (const id of shard.started()) leased.add(id);
      const inUse: Record<string, number> = {};
      for (const { accounts, cost } of [...leased].map((id) => open.get(id)!)) {
        for (const name of accounts) if ((inUse[name] = (inUse[name] ?? 0) + cost) > limits[name[0]!]!) exceeded = name;
      }
    }
    t.same(
      [exceeded, open.size, shard.budget('plan').inUse, shard.budget('plan').waiting],
      ['', 0, 0, 0],
      `seed ${seed}`,
    );
  }
});

t.test(
  'a debounced update moves its run to the new value, and leaves it the label that its budget needs',
  async (t) => {
    const shard = new Shard({ plan: { per, concurrency: 1 } });
    const debounce = { key: 'd', delayMs: 0 };
    const first = shard.submitFor('full', plan);
    const run = shard.submitFor('full', plan, { debounce });
    shard.submit({}, { debounce, policy: { labels: [{ name: 'other', value: 'x' }] } });
    t.match(shard.waitsFor(run), /"plan" for "full"/);
    shard.submitFor('idle', plan, { debounce });
    t.same(shard.started(), [first, run]);
  },
);
