import type { Candidate } from '../../../src/discovery/picker.js';
import { LeastDispatchedPicker } from '../../../src/discovery/pickers/least-dispatched-picker.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { cases } from '../../support/cases.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const listOf = (...weights: number[]): Candidate[] =>
  weights.map((weight, i) => ({ id: `${i}`, weight, isSuspect: false }));

function countPicks(picker: LeastDispatchedPicker, list: readonly Candidate[], count: number): number[] {
  const counts = list.map(() => 0);
  for (let i = 0; i < count; i++) counts[list.indexOf(picker.pick(undefined, list)!)]!++;
  return counts;
}

t.test('candidates that are always usable get picks in proportion to their weights, at any moment', async () => {
  await fc.assert(
    fc.property(fc.array(fc.integer({ min: 1, max: 20 }), { minLength: 1, maxLength: 40 }), (weights) => {
      const picker = new LeastDispatchedPicker(new SeededRandom(1));
      const list = listOf(...weights);
      const total = weights.reduce((sum, weight) => sum + weight, 0);
      const had = weights.map(() => 0);
      for (let i = 1; i <= 400; i++) {
        const k = list.indexOf(picker.pick(undefined, list)!);
        had[k]!++;
        // By picks ÷ weight, the picked candidate may be ahead of the lowest one by one pick of each: 1 ÷ weight for its
        // own pick, and at most 1 for a pick of the lowest one.
        const lowest = Math.min(...weights.map((weight, each) => had[each]! / weight));
        if (had[k]! / weights[k]! > lowest + 1 / weights[k]! + 1) return false;
      }
      return weights.every((weight, k) => Math.abs(had[k]! - (400 * weight) / total) <= weight + 1);
    }),
    { numRuns: 60 },
  );
});

t.test("a new or returning candidate doesn't get extra picks to catch up", (t) => {
  const picker = new LeastDispatchedPicker(new SeededRandom(1));
  t.same(countPicks(picker, listOf(1, 1, 0), 10_000), [5_000, 5_000, 0]);
  for (const count of countPicks(picker, listOf(1, 1, 1, 1), 40)) t.ok(count >= 9 && count <= 11, `${count} of 40`);
  t.end();
});

t.test('without usable candidates, nothing is picked', (t) => {
  const picker = new LeastDispatchedPicker(new SeededRandom(1));
  t.same(
    [[], listOf(0), listOf(1), []].map((list) => picker.pick(undefined, list)?.id),
    [undefined, undefined, '0', undefined],
  );
  t.end();
});

t.test('shares stay correct when the keys have become so large that all of them are reduced', (t) => {
  const [rare] = countPicks(new LeastDispatchedPicker(new SeededRandom(1)), listOf(2 ** -29, 2 ** -28), 3_000);
  t.ok(Math.abs(rare! - 1_000) <= 20, `${rare}`);
  t.end();
});

t.test('suspects come last, weights apply, and candidates that are no longer listed are forgotten', (t) => {
  const picker = new LeastDispatchedPicker(new SeededRandom(1));
  const candidate = (id: string, weight = 1, isSuspect = false): Candidate => ({ id, weight, isSuspect });
  const picks = (list: readonly Candidate[], count: number): Record<string, number> => {
    const by: Record<string, number> = {};
    for (let i = 0; i < count; i++) {
      const { id } = picker.pick(undefined, list)!;
      by[id] = (by[id] ?? 0) + 1;
    }
    return by;
  };
  t.equal(picker.pick(undefined, []), undefined);
  t.same(picks([candidate('a'), candidate('b', 3)], 40), { a: 10, b: 30 });
  t.same(picks([candidate('a', 1, true), candidate('b', 3)], 10), { b: 10 });
  t.same(picks([candidate('a', 1, true), candidate('b', 1, true)], 10).a! > 2, true, 'all suspect: all are used');
  t.same(picks([candidate('c')], 3), { c: 3 });
  t.end();
});

t.test('a candidate that joins after 10,000 picks gets its share, without extra picks to catch up', (t) => {
  for (let seed = 1; seed <= cases(50); seed++) {
    const picker = new LeastDispatchedPicker(new SeededRandom(seed));
    const list = (count: number): Candidate[] =>
      Array.from({ length: count }, (_, i) => ({ id: `c${i}`, weight: 1 + (i % 3), isSuspect: false }));
    const nine = list(9);
    for (let i = 0; i < 10_000; i++) picker.pick(undefined, nine);
    const all = list(12);
    let had = 0;
    // The three new candidates have 6 ÷ 24 of the total weight.
    for (let i = 1; i <= 240; i++) {
      if (Number(picker.pick(undefined, all)!.id.slice(1)) >= 9) had++;
      if (had > i / 4 + 4) t.fail(`seed ${seed}: ${had} of the first ${i}`);
    }
    if (Math.abs(had - 60) > 4) t.fail(`seed ${seed}: ${had} of 240`);
  }
  t.end();
});

t.test('callers begin with different candidates', (t) => {
  const list: Candidate[] = Array.from({ length: 8 }, (_, i) => ({ id: `c${i}`, weight: 1, isSuspect: false }));
  const first = (seed: number): string => new LeastDispatchedPicker(new SeededRandom(seed)).pick(undefined, list)!.id;
  t.equal(new Set(Array.from({ length: 200 }, (_, seed) => first(seed))).size, 8);
  t.end();
});
