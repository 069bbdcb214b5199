import { Outliers, outlierDefaults } from '../../src/discovery/outliers.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { cases } from '../support/cases.js';
import t from '../support/tap.js';

function outliersOf(count: number): Outliers {
  const outliers = new Outliers(outlierDefaults);
  for (let i = 0; i < count; i++) outliers.add(`c${i}`);
  return outliers;
}

/** Records five failures in a row. Returns true if they eject the candidate. */
function fail(outliers: Outliers, id: string, nowMs: number, count: number): boolean {
  for (let i = 0; i < 4; i++) if (outliers.record(id, false, nowMs, count)) return false;
  return outliers.record(id, false, nowMs, count);
}

t.test('five errors in a row eject a candidate; a success in between resets the count', (t) => {
  const outliers = outliersOf(10);
  for (let i = 0; i < 20; i++) t.notOk(outliers.record('c0', i % 5 === 4, 0, 10));
  t.ok(fail(outliers, 'c0', 0, 10));
  t.ok(outliers.isEjected('c0'));
  t.notOk(outliers.record('stranger', false, 0, 10));
  t.end();
});

t.test('ejections last 30 s, then 30 s longer each time, up to 300 s; time without errors shortens them', (t) => {
  const outliers = outliersOf(1);
  let nowMs = 0;
  const outMs: number[] = [];
  for (let i = 0; i < 12; i++) {
    t.ok(fail(outliers, 'c0', nowMs, 1));
    outMs.push(outliers.nextReturnMs - nowMs);
    outliers.advance(outliers.nextReturnMs - 1);
    t.ok(outliers.isEjected('c0'), 'the candidate is ejected until the last millisecond');
    nowMs = outliers.nextReturnMs;
    outliers.advance(nowMs);
    t.notOk(outliers.isEjected('c0'));
    t.equal(outliers.nextReturnMs, Number.POSITIVE_INFINITY);
  }
  t.same(
    outMs.map((ms) => ms / 1_000),
    [30, 60, 90, 120, 150, 180, 210, 240, 270, 300, 300, 300],
  );
  // There were twelve ejections. One is forgotten every 30 s, so two remain after 10 × 30 s.
  nowMs += 10 * 30_000;
  t.ok(fail(outliers, 'c0', nowMs, 1));
  t.equal(outliers.nextReturnMs - nowMs, 90_000);
  nowMs = outliers.nextReturnMs;
  outliers.advance(nowMs);
  nowMs += 24 * 3_600_000;
  t.ok(fail(outliers, 'c0', nowMs, 1));
  t.equal(
    outliers.nextReturnMs - nowMs,
    30_000,
    'all ejections are forgotten, so the next one is as long as the first',
  );
  t.end();
});

t.test('at most a tenth of the candidates, but at least one, may be ejected at the same time', (t) => {
  for (const [count, max] of [
    [1, 1],
    [2, 1],
    [19, 1],
    [20, 2],
    [99, 9],
    [100, 10],
  ] as const) {
    const outliers = outliersOf(count);
    for (let i = 0; i < count; i++) t.equal(fail(outliers, `c${i}`, i, count), i < max);
    t.equal(outliers.ejectedCount, max);
    if (count === max) continue;
    outliers.advance(30_000);
    t.ok(outliers.record(`c${max}`, false, 30_001, count), 'the errors of the candidate were not forgotten');
  }
  t.end();
});

t.test('beyond this share, 20 errors in a row eject a candidate', (t) => {
  const outliers = outliersOf(3);
  t.ok(fail(outliers, 'c0', 0, 3));
  for (let i = 0; i < 19; i++) t.notOk(outliers.record('c1', false, 0, 3));
  outliers.record('c1', true, 0, 3);
  for (let i = 0; i < 19; i++) t.notOk(outliers.record('c1', false, 0, 3));
  t.ok(outliers.record('c1', false, 0, 3));
  t.equal(outliers.ejectedCount, 2);
  t.end();
});

t.test('a success can end an ejection early', (t) => {
  const outliers = outliersOf(1);
  t.ok(fail(outliers, 'c0', 0, 1));
  outliers.readmit('c0', 10_000);
  t.equal(outliers.ejectedCount, 0);
  t.ok(fail(outliers, 'c0', 10_000, 1));
  t.equal(outliers.nextReturnMs, 70_000, 'the second ejection is longer than the first');
  t.end();
});

t.test("results of an ejected candidate don't count, and a restart clears its history", (t) => {
  const outliers = outliersOf(2);
  t.ok(fail(outliers, 'c0', 0, 2));
  t.notOk(outliers.record('c0', true, 1, 2));
  t.ok(outliers.isEjected('c0'));
  for (let i = 0; i < 9; i++) outliers.record('c0', false, 2, 2);
  outliers.advance(30_000);
  t.notOk(outliers.record('c0', false, 30_000, 2), 'errors from before the ejection are forgotten');
  t.ok(fail(outliers, 'c1', 30_000, 2));
  outliers.add('c1');
  t.notOk(outliers.isEjected('c1'));
  t.ok(fail(outliers, 'c1', 30_000, 2));
  t.equal(outliers.nextReturnMs, 60_000);
  outliers.remove('c1');
  t.equal(outliers.ejectedCount, 0);
  t.notOk(outliers.record('c1', false, 30_000, 2));
  t.end();
});

t.test('in random runs, no more candidates are ejected than allowed', (t) => {
  for (let seed = 1; seed <= cases(50); seed++) {
    const random = new SeededRandom(seed);
    const outliers = outliersOf(0);
    const present = new Set<string>();
    let nowMs = 0;
    for (let step = 0; step < 2_000; step++) {
      const id = `c${random.below(40)}`;
      const kind = random.below(40);
      nowMs += random.below(400);
      outliers.advance(nowMs);
      if (kind === 0 && present.delete(id)) outliers.remove(id);
      else if (kind <= 4 && !present.has(id)) {
        outliers.add(id);
        present.add(id);
      }
      const before = outliers.ejectedCount;
      const isEjected = outliers.record(id, random.below(2) === 0, nowMs, present.size);
      if (isEjected !== outliers.ejectedCount > before) t.fail(`seed ${seed}: record returned ${isEjected}`);
      if (isEjected && outliers.ejectedCount > Math.max(1, Math.floor(present.size / 10)))
        t.fail(`seed ${seed}: too many candidates are ejected`);
      if (isEjected && outliers.nextReturnMs > nowMs + 300_000)
        t.fail(`seed ${seed}: a candidate is ejected for too long`);
    }
  }
  t.end();
});
