import { TimingWheel } from '../../src/timer/timing-wheel.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

interface Fired {
  readonly payload: number;
  readonly dueMs: number;
}

function advance(wheel: TimingWheel, nowMs: number): Fired[] {
  const fired: Fired[] = [];
  wheel.advance(nowMs, (payload, dueMs) => fired.push({ payload, dueMs }));
  return fired;
}

/** A simple, slow model of the wheel: a list of timers. */
class Model {
  nowMs: number;
  timers: { payload: number; dueMs: number; handle: number; isLate: boolean }[] = [];

  constructor(nowMs: number) {
    this.nowMs = nowMs;
  }

  add(dueMs: number, payload: number, handle: number): void {
    this.timers.push({ payload, dueMs, handle, isLate: dueMs <= this.nowMs });
  }

  cancel(handle: number): boolean {
    const at = this.timers.findIndex((timer) => timer.handle === handle);
    if (at >= 0) this.timers.splice(at, 1);
    return at >= 0;
  }

  /** Timers with the same due time fire in the order in which they were added, because sorting is stable. */
  advance(nowMs: number): Fired[] {
    const due = this.timers.filter((timer) => timer.dueMs <= nowMs);
    this.timers = this.timers.filter((timer) => timer.dueMs > nowMs);
    const late = due.filter((timer) => timer.isLate);
    const rest = due.filter((timer) => !timer.isLate).sort((a, b) => a.dueMs - b.dueMs);
    this.nowMs = Math.max(this.nowMs, nowMs);
    return [...late, ...rest].map(({ payload, dueMs }) => ({ payload, dueMs }));
  }

  firstDueMs(): number {
    return Math.min(...this.timers.map((timer) => timer.dueMs));
  }
}

const year = 365 * 86_400_000;
/** Random delays, and delays around the limits of each level of the wheel. */
const distance = fc.oneof(
  fc.integer({ min: -300, max: 600 }),
  fc.integer({ min: 0, max: 70_000 }),
  fc.integer({ min: 0, max: 20_000_000 }),
  fc.integer({ min: 0, max: 100 * year }),
  fc.constantFrom(
    1,
    255,
    256,
    257,
    65_535,
    65_536,
    65_537,
    2 ** 24 - 1,
    2 ** 24,
    2 ** 32 - 1,
    2 ** 32,
    2 ** 40,
    2 ** 41,
  ),
);
const step = fc.oneof(
  { weight: 5, arbitrary: fc.record({ kind: fc.constant('add' as const), ms: distance }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('cancel' as const), which: fc.nat() }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('advance' as const), ms: distance }) },
  { weight: 2, arbitrary: fc.constant({ kind: 'next' as const }) },
);

t.test('the wheel fires the same timers as a sorted list, for random steps', async () => {
  await fc.assert(
    fc.property(
      fc.constantFrom<number>(0, 1, 255, 1_700_000_000_123, -5_000),
      fc.array(step, { maxLength: 60 }),
      (startMs, steps) => {
        const wheel = new TimingWheel(startMs);
        const model = new Model(startMs);
        const handles: number[] = [];
        let nowMs = startMs;
        for (const [i, each] of steps.entries()) {
          if (each.kind === 'add') {
            const handle = wheel.add(nowMs + each.ms, i);
            if (handles.includes(handle)) throw new Error('a handle was used twice');
            model.add(nowMs + each.ms, i, handle);
            handles.push(handle);
          } else if (each.kind === 'cancel') {
            const handle = handles[each.which % Math.max(1, handles.length)] ?? 12_345;
            if (wheel.cancel(handle) !== model.cancel(handle)) throw new Error('cancel differs');
          } else {
            const next = wheel.nextDueMs();
            if ((next === undefined) !== (model.timers.length === 0)) throw new Error('nextDueMs is wrong');
            if (next !== undefined && next > model.firstDueMs()) throw new Error('nextDueMs is too late');
            // If the time goes back by less than a second, the wheel waits until it has caught up.
            nowMs = each.kind === 'next' ? Math.max(nowMs, next ?? nowMs) : nowMs + each.ms;
            if (JSON.stringify(advance(wheel, nowMs)) !== JSON.stringify(model.advance(nowMs))) {
              throw new Error('fired something else');
            }
            nowMs = Math.max(nowMs, model.nowMs);
          }
          if (wheel.size !== model.timers.length) throw new Error('size differs');
        }
        // If time only advances to `nextDueMs`, all timers fire within a limited number of steps.
        for (let wakes = 0; model.timers.length > 0; wakes++) {
          if (wakes > 20 * steps.length) throw new Error('too many wakes');
          nowMs = Math.max(nowMs, wheel.nextDueMs()!);
          if (JSON.stringify(advance(wheel, nowMs)) !== JSON.stringify(model.advance(nowMs))) {
            throw new Error('fired something else at the end');
          }
        }
        return wheel.size === 0 && wheel.nextDueMs() === undefined;
      },
    ),
    { numRuns: 1_000 },
  );
});

t.test('a timer added by a callback fires in the same advance if it is due later, else in the next one', (t) => {
  const wheel = new TimingWheel(1_000);
  const order: string[] = [];
  wheel.add(1_010, 1);
  wheel.add(1_030, 2);
  wheel.advance(1_050, (payload, dueMs) => {
    order.push(`${payload}@${dueMs}`);
    if (payload !== 1) return;
    wheel.add(1_020, 3);
    wheel.add(1_010, 4);
    wheel.add(500, 5);
    wheel.add(1_051, 6);
  });
  t.same(order, ['1@1010', '3@1020', '2@1030']);
  t.equal(wheel.nextDueMs(), 500);
  t.same(advance(wheel, 1_050), [
    { payload: 4, dueMs: 1_010 },
    { payload: 5, dueMs: 500 },
  ]);
  t.same(advance(wheel, 1_051), [{ payload: 6, dueMs: 1_051 }]);
  t.end();
});

t.test('advance ends even if a timer always adds itself again', (t) => {
  const wheel = new TimingWheel(0);
  wheel.add(0, 7);
  let fires = 0;
  const again = (): void => {
    fires++;
    wheel.add(0, 7);
  };
  wheel.advance(100, again);
  wheel.advance(100, again);
  t.equal(fires, 2);
  t.end();
});

t.test('a callback can cancel other timers that are due', (t) => {
  const wheel = new TimingWheel(0);
  const handles = [5, 5, 5, 9, 300].map((dueMs, i) => wheel.add(dueMs, i));
  const fired: number[] = [];
  wheel.advance(1_000, (payload) => {
    fired.push(payload);
    if (payload === 0) for (const handle of handles) wheel.cancel(handle);
  });
  t.same(fired, [0]);
  t.equal(wheel.size, 0);
  t.end();
});

t.test('if a callback throws, only its own timer is lost', (t) => {
  for (const dueMs of [-5, 10]) {
    const wheel = new TimingWheel(0);
    for (let i = 0; i < 4; i++) wheel.add(dueMs, i);
    t.throws(
      () =>
        wheel.advance(10, (payload) => {
          if (payload === 1) throw new Error('from the callback');
        }),
      { message: 'from the callback' },
    );
    t.equal(wheel.size, 2);
    t.ok(wheel.nextDueMs()! <= 10);
    t.same(
      advance(wheel, 10).map(({ payload }) => payload),
      [2, 3],
    );
  }
  t.end();
});

t.test('the handle of an old timer does nothing, even if its index was reused', (t) => {
  const wheel = new TimingWheel(0);
  const stale: number[] = [];
  for (let i = 0; i < 1_000; i++) {
    const handle = wheel.add(10, i);
    t.equal(wheel.payloadOf(handle), i);
    for (const old of stale.slice(-3)) {
      if (wheel.cancel(old)) t.fail('an old handle cancelled a new timer');
    }
    t.ok(wheel.cancel(handle));
    t.equal(wheel.payloadOf(handle), undefined);
    stale.push(handle);
  }
  t.equal(new Set(stale).size, 1_000);
  for (const wrong of [0, -1, 1.5, 2 ** 53, Number.NaN]) t.notOk(wheel.cancel(wrong));
  t.end();
});

t.test('if the time goes back by a lot, the wheel goes back too', (t) => {
  const wheel = new TimingWheel(1_000_000);
  wheel.add(1_500_000, 1);
  t.same(advance(wheel, 1_400_000), []);
  wheel.add(1_400_000, 2);
  t.same(advance(wheel, 500_000), [], 'also before the start');
  wheel.add(600_000, 3);
  t.equal(wheel.size, 3);
  t.same(
    advance(wheel, 2_000_000).map(({ payload }) => payload),
    [3, 2, 1],
  );
  t.end();
});

t.test('no timer fires early because of fractions', (t) => {
  const wheel = new TimingWheel(0.9);
  wheel.add(5.1, 1);
  t.same(advance(wheel, 5.9), []);
  t.same(advance(wheel, 6), [{ payload: 1, dueMs: 6 }]);
  t.end();
});

t.test('the arrays grow, and their indexes are reused', (t) => {
  const wheel = new TimingWheel(0);
  let seed = 1;
  for (let round = 0; round < 2; round++) {
    for (let i = 0; i < 20_000; i++) {
      seed = (seed * 48_271) % 2_147_483_647;
      wheel.add(round * 100_000 + (seed % 100_000), i);
    }
    let last = 0;
    let count = 0;
    wheel.advance((round + 1) * 100_000, (_, dueMs) => {
      if (dueMs < last) t.fail('out of order');
      last = dueMs;
      count++;
    });
    t.equal(count, 20_000);
  }
  t.ok(wheel.bytes < 32_768 * 28 + 1_000, 'the second round reused the indexes of the first');
  t.end();
});

t.test('invalid arguments fail an assertion', (t) => {
  const wheel = new TimingWheel(0);
  t.throws(() => wheel.add(Number.NaN, 1), /due time/);
  t.throws(() => wheel.add(Number.POSITIVE_INFINITY, 1), /due time/);
  wheel.add(1, 1);
  t.throws(() => wheel.advance(2, () => wheel.advance(3, () => {})), /within fire/);
  t.end();
});

t.test('bounded calls fire by due time and insertion, also if timers and the clock change between them', async (t) => {
  for (const backMs of [0, 60_000]) {
    for (let cutAt = 1; cutAt < 40; cutAt++) {
      const wheel = new TimingWheel(0);
      const handles = Array.from({ length: 200 }, (_, i) => wheel.add(70_000 + (i % 2), i));
      const fired: number[] = [];
      let calls = 0;
      do {
        wheel.advance(80_000, (payload) => fired.push(payload), 1);
        if (++calls !== cutAt) continue;
        wheel.cancel(handles[199]!);
        if (backMs > 0) wheel.advance(backMs, () => t.fail('fired early'), 1);
        wheel.add(70_001, 199);
      } while (wheel.nextDueMs()! <= 80_000);
      t.equal(fired.join(), [...handles.keys()].sort((a, b) => (a % 2) - (b % 2)).join());
      t.ok(calls > 220, 'moves count too');
    }
  }
});
