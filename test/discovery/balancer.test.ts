import { ErrorCode } from '../../src/base/errors.js';
import { Balancer, type BalancerOptions } from '../../src/discovery/balancer.js';
import { type Candidate, type Picker, usable } from '../../src/discovery/picker.js';
import { pickerNamed, pickerNames } from '../../src/discovery/pickers/picker-names.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { cases } from '../support/cases.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

function candidates(count: number, more: (i: number) => Partial<Candidate> = () => ({})): Candidate[] {
  return Array.from({ length: count }, (_, i) => ({ id: `c${i}`, weight: 100, isSuspect: false, ...more(i) }));
}

/** A picker that picks candidates in turn and records the lists that it gets. */
class Watching implements Picker {
  readonly lists: (readonly Candidate[])[] = [];
  #next = 0;

  pick<C extends Candidate>(_key: string | undefined, list: readonly C[]): C | undefined {
    if (this.lists.at(-1) !== list) this.lists.push(list);
    const from = usable(list);
    return from[this.#next++ % Math.max(1, from.length)];
  }

  get list(): readonly Candidate[] {
    return this.lists.at(-1)!;
  }

  weightOf(id: string): number {
    return this.list.find((each) => each.id === id)!.weight;
  }
}

function setUp(options?: BalancerOptions): { clock: ManualClock; inner: Watching; balancer: Balancer } {
  const clock = new ManualClock();
  const inner = new Watching();
  return { clock, inner, balancer: new Balancer(inner, clock, options) };
}

function chosen(balancer: Balancer, list: readonly Candidate[], count = 50): string[] {
  const ids = new Set<string>();
  for (let i = 0; i < count; i++) ids.add(balancer.pick(undefined, list)!.id);
  return [...ids].sort();
}

t.test('candidates of the first list have their whole weight; later ones reach it in 30 s', (t) => {
  const { clock, inner, balancer } = setUp();
  t.equal(balancer.pick(undefined, []), undefined);
  const first = candidates(3);
  balancer.pick(undefined, first);
  t.same(
    inner.list.map(({ weight }) => weight),
    [100, 100, 100],
  );
  clock.ms = 5_000;
  const more = candidates(4);
  const seen: number[] = [];
  for (let ageMs = 0; ageMs <= 31_000; ageMs += 500) {
    clock.ms = 5_000 + ageMs;
    balancer.pick(undefined, more);
    const weight = inner.weightOf('c3');
    const exact = ageMs >= 30_000 ? 100 : Math.max(10, (100 * ageMs) / 30_000);
    // Weights rise in steps of 1/32. Rounding adds up to half a step, and a late update up to one more.
    t.ok(Math.abs(weight - exact) <= 100 / 64 + 100 / 32, `${weight} at ${ageMs} ms`);
    t.equal(inner.weightOf('c0'), 100);
    seen.push(weight);
  }
  t.same(
    seen,
    [...seen].sort((a, b) => a - b),
  );
  t.equal(seen[0], 10);
  t.equal(seen.at(-1), 100);
  const lists = inner.lists.length;
  clock.ms += 1_000_000;
  balancer.pick(undefined, more);
  t.equal(inner.lists.length, lists, 'the picker gets no further lists');
  t.end();
});

t.test('slow start begins again when a candidate restarts or returns, not when its weight changes', (t) => {
  const { clock, inner, balancer } = setUp();
  balancer.pick(
    undefined,
    candidates(3, () => ({ incarnation: 1 })),
  );
  clock.ms = 60_000;
  balancer.pick(
    undefined,
    candidates(3, (i) => ({ incarnation: i === 1 ? 2 : 1, weight: i === 2 ? 50 : 100 })),
  );
  t.same(
    inner.list.map(({ weight }) => weight),
    [100, 10, 50],
  );
  clock.ms = 120_000;
  balancer.pick(undefined, candidates(2, () => ({ incarnation: 2 })).slice(1));
  balancer.pick(
    undefined,
    candidates(2, () => ({ incarnation: 2 })),
  );
  t.same(
    inner.list.map(({ weight }) => weight),
    [10, 100],
  );
  t.end();
});

t.test('with a weighted picker, a new candidate gets the share of its current weight', (t) => {
  const clock = new ManualClock();
  const balancer = new Balancer(pickerNamed('round-robin', { random: new SeededRandom(1), clock }), clock);
  balancer.pick(undefined, candidates(3));
  clock.ms = 1_000;
  const list = candidates(4);
  balancer.pick(undefined, list);
  clock.ms += 15_000;
  let had = 0;
  for (let i = 0; i < 700; i++) if (balancer.pick(undefined, list)!.id === 'c3') had++;
  t.ok(Math.abs(had - 100) <= 1, `${had} of 700, with half the weight of each of the three others`);
  t.end();
});

t.test('a candidate that fails five times in a row is skipped for 30 s', (t) => {
  const { clock, balancer } = setUp();
  const list = candidates(4);
  chosen(balancer, list);
  for (let i = 0; i < 5; i++) balancer.done('c1', { latencyMs: 1, isOk: false });
  t.same(chosen(balancer, list), ['c0', 'c2', 'c3']);
  t.equal(balancer.ejectedCount, 1);
  t.notOk(balancer.isPanicking);
  clock.ms += 29_999;
  t.same(chosen(balancer, list), ['c0', 'c2', 'c3']);
  clock.ms += 1;
  t.same(chosen(balancer, list), ['c0', 'c1', 'c2', 'c3']);
  t.equal(balancer.ejectedCount, 0);
  t.end();
});

t.test('only one of two candidates may be ejected; a single candidate is picked even if it fails', (t) => {
  const { balancer } = setUp();
  const list = candidates(2);
  chosen(balancer, list);
  for (const id of ['c0', 'c1']) for (let i = 0; i < 9; i++) balancer.done(id, { latencyMs: 1, isOk: false });
  t.same(chosen(balancer, list), ['c1'], 'only one of two candidates may be ejected');
  const alone = candidates(1);
  t.same(chosen(balancer, alone), ['c0']);
  t.equal(balancer.ejectedCount, 1);
  t.ok(balancer.isPanicking);
  const calm = setUp({ panicBelow: 0 });
  chosen(calm.balancer, alone);
  for (let i = 0; i < 5; i++) calm.balancer.done('c0', { latencyMs: 1, isOk: false });
  t.same(chosen(calm.balancer, alone), ['c0'], 'the only candidate is picked although it fails');
  t.end();
});

t.test("suspects are skipped until fewer than half are healthy; then all that aren't disabled are tried", (t) => {
  const { balancer } = setUp();
  const suspects = (count: number): Candidate[] =>
    candidates(6, (i) => ({ isSuspect: i < count, isDisabled: i === 5, weight: i === 4 ? 0 : 1 }));
  // c4 has weight 0 and c5 is disabled, so they are never picked, and don't count as candidates.
  t.same(chosen(balancer, suspects(0)), ['c0', 'c1', 'c2', 'c3']);
  t.same(chosen(balancer, suspects(1)), ['c1', 'c2', 'c3']);
  t.same(chosen(balancer, suspects(2)), ['c2', 'c3'], 'half of the candidates being healthy is enough');
  t.notOk(balancer.isPanicking);
  t.same(chosen(balancer, suspects(3)), ['c0', 'c1', 'c2', 'c3']);
  t.ok(balancer.isPanicking);
  t.same(chosen(balancer, suspects(4)), ['c0', 'c1', 'c2', 'c3']);
  t.equal(
    balancer.pick(
      undefined,
      candidates(3, () => ({ isDisabled: true })),
    ),
    undefined,
  );
  t.notOk(balancer.isPanicking);
  t.end();
});

/** The pickers that choose among several candidates. */
const choosing = pickerNames().filter((name) => !['specified', 'broadcast'].includes(name));

/** Makes calls with each picker, and returns the ids of the called candidates. */
function callsOf(name: string, list: readonly Candidate[], count: number, isAlive: (id: string) => boolean): string[] {
  const clock = new ManualClock();
  const balancer = new Balancer(pickerNamed(name, { random: new SeededRandom(3), clock }), clock);
  return Array.from({ length: count }, (_, i) => {
    const { id } = balancer.pick(`key ${i}`, list)!;
    clock.ms += 10;
    balancer.done(id, { latencyMs: 10, isOk: isAlive(id) });
    return id;
  });
}

t.test('if two of three candidates are dead, few calls go to them', (t) => {
  const isDead = (id: string): boolean => id !== 'c2';
  for (const name of choosing) {
    const suspected = callsOf(
      name,
      candidates(3, (i) => ({ isSuspect: i < 2 })),
      300,
      (id) => !isDead(id),
    );
    t.equal(suspected[0], 'c2', `${name} begins with the healthy one`);
    t.ok(suspected.filter(isDead).length <= 2, `${name}: each suspect is tried at most once`);
    const unnoticed = callsOf(name, candidates(3), 300, (id) => !isDead(id)).filter(isDead).length;
    t.ok(unnoticed <= 5 + 20 + 2, `${name}: ${unnoticed} calls until both are ejected`);
  }
  t.end();
});

t.test('wrongly suspected candidates are soon used like healthy ones', (t) => {
  const list = candidates(10, (i) => ({ isSuspect: i < 9 }));
  for (const name of choosing.filter((name) => name !== 'failover')) {
    const calls = callsOf(name, list, 3_000, () => true).slice(-1_000);
    t.equal(new Set(calls).size, 10, name);
    t.ok(calls.filter((id) => id === 'c9').length < 300, `${name}: the healthy one gets about its share`);
  }
  t.end();
});

t.test('after a failure of all candidates, all are used again as soon as they answer', (t) => {
  const clock = new ManualClock();
  const balancer = new Balancer(pickerNamed('round-robin', { random: new SeededRandom(3), clock }), clock);
  const list = candidates(10);
  const call = (isOk: boolean): string => {
    const { id } = balancer.pick(undefined, list)!;
    clock.ms++;
    balancer.done(id, { latencyMs: 1, isOk });
    return id;
  };
  for (let i = 0; i < 1_000; i++) call(false);
  t.equal(new Set(Array.from({ length: 100 }, () => call(false))).size, 10, 'none is better than another');
  for (let i = 0; i < 200; i++) call(true);
  t.equal(new Set(Array.from({ length: 10 }, () => call(true))).size, 10);
  t.equal(balancer.ejectedCount, 0);
  t.end();
});

t.test('options that are not numbers are refused, and undefined ones have their defaults', (t) => {
  const wrong: [BalancerOptions, RegExp][] = [
    [{ panicBelow: Number.NaN }, /panicBelow is NaN: give a number/],
    [{ outliers: { errorsInRow: '5' as unknown as number } }, /errorsInRow is "5": give a number/],
    [{ slowStart: { windowsMs: 0 } as object }, /slowStart: there is no option windowsMs: did you mean windowMs/],
  ];
  for (const [options, message] of wrong) t.throws(() => setUp(options), { code: ErrorCode.INVALID, message });
  const { clock, inner, balancer } = setUp({ slowStart: { windowMs: undefined } as object });
  balancer.pick(undefined, candidates(1));
  clock.ms += 1_000;
  balancer.pick(undefined, candidates(2));
  t.equal(inner.weightOf('c1'), 10);
  t.end();
});

t.test('without panic, suspects are only picked if there are no others', (t) => {
  const { balancer } = setUp({ panicBelow: 0 });
  t.same(
    chosen(
      balancer,
      candidates(5, (i) => ({ isSuspect: i > 0 })),
    ),
    ['c0'],
  );
  t.same(
    chosen(
      balancer,
      candidates(3, () => ({ isSuspect: true })),
    ).length,
    3,
  );
  t.end();
});

t.test('an ejected candidate stays in the list of the picker with all its fields, marked as disabled', (t) => {
  const { clock, inner, balancer } = setUp();
  const list = candidates(3, (i) => ({ zone: `z${i}`, colour: 'red' }));
  chosen(balancer, list);
  for (let i = 0; i < 5; i++) balancer.done('c0', { latencyMs: 1, isOk: false });
  balancer.pick(undefined, list);
  t.match(inner.list, [
    { id: 'c0', isDisabled: true, zone: 'z0', colour: 'red' },
    { id: 'c1', isDisabled: false, zone: 'z1' },
    { id: 'c2' },
  ]);
  clock.ms += 30_000;
  balancer.pick(undefined, list);
  t.equal(inner.list[0]!.isDisabled, false);
  t.end();
});

t.test('`pickAll` returns all enabled candidates for a broadcast, and one for other pickers', (t) => {
  const clock = new ManualClock();
  const deps = { random: new SeededRandom(1), clock };
  const list = candidates(3, (i) => ({ isDisabled: i === 1 }));
  t.same(new Balancer(pickerNamed('broadcast', deps), clock).pickAll(undefined, list), [list[0], list[2]]);
  const specified = new Balancer(pickerNamed('specified', deps), clock);
  t.same(specified.pickAll('c2', list), [list[2]]);
  t.same(specified.pickAll('c1', list), []);
  t.end();
});

t.test('in random runs, an enabled candidate is picked if there is one, and at most a tenth are ejected', (t) => {
  for (let seed = 1; seed <= cases(60); seed++) {
    const random = new SeededRandom(seed);
    const { clock, inner, balancer } = setUp();
    let list: Candidate[] = [];
    for (let step = 0; step < 1_500; step++) {
      clock.ms += random.below(1_000);
      if (step % 40 === 0) {
        const size = random.below(30);
        list = candidates(30, () => ({
          isSuspect: random.below(5) === 0,
          isDisabled: random.below(10) === 0,
          incarnation: random.below(50) === 0 ? step : 1,
        })).slice(random.below(5), size);
      }
      const open = list.filter(({ isDisabled }) => isDisabled !== true);
      const picked = balancer.pick(undefined, list);
      if ((picked === undefined) !== (open.length === 0)) t.fail(`seed ${seed}: ${picked?.id} of ${open.length}`);
      if (picked !== undefined && !open.includes(picked)) t.fail(`seed ${seed}: ${picked.id} is disabled`);
      const shown = inner.list.filter(({ isDisabled }) => isDisabled !== true).length;
      const hidden = balancer.isPanicking ? 0 : open.length - shown;
      if (hidden > balancer.ejectedCount) t.fail(`seed ${seed}: ${hidden} hidden, ${balancer.ejectedCount} out`);
      const before = balancer.ejectedCount;
      if (picked !== undefined) balancer.done(picked.id, { latencyMs: 1, isOk: random.below(2) === 0 });
      if (balancer.ejectedCount > Math.max(before, 1, Math.floor(open.length / 10)))
        t.fail(`seed ${seed}: too many candidates are ejected`);
      for (const { weight } of inner.list) if (weight < 10 || weight > 100) t.fail(`seed ${seed}: weight ${weight}`);
    }
  }
  t.end();
});

t.test('a disabled candidate does not take the trial slot', async (t) => {
  const { balancer } = setUp();
  balancer.pick(
    undefined,
    candidates(4, (i) => ({ isSuspect: i < 3 })),
  );
  t.same(
    chosen(
      balancer,
      candidates(4, (i) => ({ isSuspect: i < 3, isDisabled: i === 0 })),
    ),
    ['c1', 'c2', 'c3'],
  );
});

t.test('pickAll tries unhealthy candidates in a panic', async (t) => {
  const all: Picker = { pick: () => undefined, pickAll: (_key, list) => usable(list) };
  for (const picker of [new Watching(), all]) {
    const balancer = new Balancer(picker, new ManualClock());
    const list = candidates(3, (i) => ({ isSuspect: i > 0 }));
    const picked = Array.from({ length: 50 }, () => balancer.pickAll(undefined, list)).flat();
    t.same(
      picked.filter(({ isSuspect }) => isSuspect),
      list.slice(1),
    );
  }
});

for (const name of pickerNames().filter((each) => each !== 'specified')) {
  for (const failsLate of [false, true]) {
    const when = failsLate ? 'after' : 'before';
    t.test(`${name}: calls that fail ${when} a restart don't keep calls from the new process`, (t) => {
      const clock = new ManualClock();
      const picker = pickerNamed(name, { random: new SeededRandom(1), clock });
      const balancer = new Balancer(picker, clock, { slowStart: { windowMs: 0 } });
      const call = (list: Candidate[], key: number): string => {
        const { id, incarnation } = balancer.pickAll(`key ${key}`, list)[0]!;
        balancer.done(id, { latencyMs: 2, isOk: true }, incarnation);
        return id;
      };
      const fail = () => Array.from({ length: 5 }, () => balancer.done('c0', { latencyMs: 2, isOk: false }, 1));
      const before = candidates(3, () => ({ incarnation: 1 }));
      const after = candidates(3, (i) => ({ incarnation: i === 0 ? 2 : 1 }));
      call(before, 0);
      if (!failsLate) fail();
      call(after, 0);
      if (failsLate) fail();
      t.ok(Array.from({ length: 50 }, (_, key) => call(after, key)).includes('c0'));
      t.end();
    });
  }
}
