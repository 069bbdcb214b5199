import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { SeededRandom } from '../../../../../../src/runtime/seeded-random.js';
import t from '../../../../../support/tap.js';
import { encode, Outcome } from '../../harness.js';
import { budgetPut, perSecond, Shard } from './budget-shard.js';

const per = 'tenant';
const plan = { plan: 1 };
const hourly = (count: number) => ({ rate: { count, perMs: 3_600_000 } });
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));
const onKey = (limits: taskd.IRunPolicy) => ({ policy: { key: 'k', ...limits } });
const single = onKey({ concurrency: 1 });

/** Ends runs until none starts, and returns them in the order of their starts. */
function finish(shard: Shard): number[] {
  const runs = shard.started();
  for (const run of runs) {
    shard.end(run);
    runs.push(...shard.started());
  }
  return runs;
}

for (const limits of [{ concurrency: 1 }, { concurrency: 4 }, hourly(5)]) {
  t.test(`a tenant beyond its quota takes no place of a key with ${JSON.stringify(limits)}`, async (t) => {
    const shard = new Shard({ plan: { per, ...hourly(2) } });
    const big = times(600, () => shard.submitFor('big', plan, onKey(limits)));
    t.same(finish(shard), big.slice(0, 2));
    const others = [shard.submitFor('small', plan, onKey(limits)), shard.submit({}, onKey(limits))];
    t.same(finish(shard), others);
    for (const run of [big[2]!, big[599]!]) t.match(shard.waitsFor(run), /^the rate of the budget "plan" for "big"/);
    t.same([shard.budget('plan').waiting, shard.budget('plan', 'big').waiting], [598, 598]);
    shard.restored().session = shard.worker('w', { incarnation: 2 });
    const late = shard.submitFor('late', plan, onKey(limits));
    shard.wait(100);
    t.same(finish(shard), [late], 'also under a new owner');
  });
}

t.test('the same holds for a throttled tenant, and for one whose limit is below the cost', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 5 } });
  const [thrower, ...rest] = ['a', 'a', 'b', 'b', 'c'].map((tenant) => shard.submitFor(tenant, { plan: 2 }, single));
  shard.client(budgetPut({ name: 'plan', value: 'b', limits: { concurrency: 1 } }));
  shard.started();
  shard.end(thrower!, { outcome: Outcome.OUTCOME_FAILED, throttle: 'plan', retryAfterMs: 5_000 });
  t.same(finish(shard), [rest[3]]);
  shard.client(budgetPut({ name: 'plan', value: 'b', remove: true }));
  t.same(finish(shard), rest.slice(1, 3));
  shard.wait(6_000);
  t.equal(finish(shard).length, 2);
});

t.test('nobody passes an ordered run', async (t) => {
  const shard = new Shard({ plan: { per, ...perSecond(1) } });
  const runs = ['a', 'a', 'b'].map((tenant) => shard.submitFor(tenant, plan, onKey({ concurrency: 1, ordered: true })));
  t.same(finish(shard), runs.slice(0, 1));
  shard.wait(1_100);
  t.same(finish(shard), runs.slice(1));
});

t.test('for its own tenant, a waiting run still takes a place', async (t) => {
  const shard = new Shard({ plan: { per, ...hourly(1) } });
  const two = onKey({ concurrency: 2 });
  const [first, second] = times(2, () => shard.submitFor('a', plan, two));
  const free = shard.submitFor('a', {}, two);
  t.same(finish(shard), [first, free]);
  shard.submitFor('a', plan, two);
  const last = shard.submitFor('a', {}, two);
  t.same(finish(shard), []);
  t.match(shard.waitsFor(last), `run ${second} with the same key and tenant, which waits for the rate of the budget`);
  shard.client(encode.cancel(second!));
  t.same(finish(shard), [last]);
});

t.test('a run that was passed gets the next place, and leaves its budget to other keys meanwhile', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 1 } });
  const holder = shard.submitFor('a', plan);
  const [passed, long, later] = ['a', 'b', 'c'].map((tenant) => shard.submitFor(tenant, plan, single));
  const other = shard.submitFor('a', plan);
  t.same(shard.started(), [holder, long]);
  shard.end(holder);
  t.same(finish(shard), [other]);
  t.match(shard.waitsFor(passed!), /concurrency/);
  shard.end(long!);
  t.same(finish(shard), [passed, later]);
});

t.test('a run that has missed returns before the younger runs of its tenant', async (t) => {
  const shard = new Shard({ plan: { per, concurrency: 1 } });
  const holder = shard.submitFor('a', plan);
  const [passed, long] = ['a', 'b'].map((tenant) => shard.submitFor(tenant, plan, single));
  const younger = times(3, () => shard.submitFor('a', plan));
  shard.started();
  shard.end(holder);
  shard.end(long!);
  t.same(finish(shard), [younger[0], passed, ...younger.slice(1)]);
});

for (const before of [1, 2]) {
  t.test(`a debounced run behind ${before} leaves its tenant's line when an update relabels it`, async (t) => {
    const shard = new Shard({ plan: { per, ...perSecond(1) } });
    const debounced = { ...single, debounce: { key: 'doc', delayMs: 10 } };
    const earlier = times(before, () => shard.submitFor('a', plan, single));
    finish(shard);
    const run = shard.submitFor('a', plan, debounced);
    shard.wait(50);
    const later = shard.submitFor('a', plan, single);
    shard.submitFor('b', plan, debounced);
    const order = times(6, () => {
      shard.wait(600);
      return finish(shard);
    }).flat();
    t.same(order, [run, ...earlier.slice(1), later]);
  });
}

for (const processor of ['p', 'q']) {
  t.test(`a run starts although its key and its budget are never free together (rival: ${processor})`, async (t) => {
    const shard = new Shard({ plan: { per, concurrency: 1 } });
    const rivals = times(40, () => shard.submitFor('a', plan, { processor }));
    const run = shard.submitFor('a', plan, single);
    const others = times(40, (i) => shard.submitFor(`t${i}`, plan, single));
    const active = new Set<number>();
    for (let i = 0; i < 200 && !active.has(run); i++) {
      const ending = (i % 2 ? rivals : others).find((each) => active.delete(each));
      if (ending !== undefined) shard.end(ending);
      // Both stay busy.
      (i % 2 ? rivals : others).push(
        i % 2 ? shard.submitFor('a', plan, { processor }) : shard.submitFor(`u${i}`, plan, single),
      );
      shard.wait(400);
      for (const each of shard.started()) active.add(each);
    }
    t.ok(active.has(run));
  });
}

t.test('with any mix, limits hold, each tenant keeps its order, and all runs start', async (t) => {
  for (let seed = 31; seed <= 50; seed++) {
    const random = new SeededRandom(seed);
    const below = (count: number) => random.u32() % count;
    const limits = [{ concurrency: 1 }, { concurrency: 3 }, perSecond(3)][seed % 3]!;
    const shard = new Shard({ plan: { per, ...(seed % 2 ? { concurrency: 1 } : perSecond(1)) } });
    const waiting = new Map<number, { key: string; line: string }>();
    const active = new Map<number, string>();
    const problems: string[] = [];
    const look = () => {
      for (const run of shard.started()) {
        const { key, line } = waiting.get(run)!;
        if ([...waiting].find(([, each]) => each.line === line)![0] !== run) problems.push(`${run} overtakes`);
        waiting.delete(run);
        active.set(run, key);
        if ([...active.values()].filter((each) => each === key).length > (limits.concurrency ?? 99))
          problems.push(`${run} exceeds the limit`);
      }
    };
    const end = (run: number) => active.delete(run) && shard.end(run);
    for (let step = 0; step < 200; step++, look()) {
      const action = below(20);
      if (action < 8) {
        const [tenant, key, kind] = [`t${below(3)}`, `k${below(2)}`, seed % 5 < 2 ? 0 : below(3)];
        const run = shard.submitFor(tenant, kind === 2 ? {} : plan, {
          processor: kind ? 'q' : 'p',
          policy: { key, ...limits },
        });
        waiting.set(run, { key, line: `${tenant} ${key} ${limits.concurrency === 1 || kind}` });
      } else if (action < 15) end([...active.keys()][below(active.size)]!);
      else if (action < 18) shard.wait(below(600));
      else if (action === 18 && waiting.size > 0) {
        const run = [...waiting.keys()][below(waiting.size)]!;
        if (shard.waitsFor(run) === '') problems.push(`${run} has no reason`);
        waiting.delete(run);
        shard.client(encode.cancel(run));
      } else if (active.size === 0)
        shard.restored().session = shard.worker(`w${step}`, { processors: ['p', 'q'], capacity: 100 });
    }
    for (let i = 0; i < 200 && waiting.size > 0; i++, look()) {
      for (const run of [...active.keys()]) end(run);
      shard.wait(500);
    }
    t.same([problems, [...waiting.keys()], shard.budget('plan').waiting], [[], [], 0], `seed ${seed}`);
  }
});
