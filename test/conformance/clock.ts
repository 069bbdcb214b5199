import type { Clock } from '../../src/runtime/clock.js';
import type { Test } from '../support/tap.js';
import type { InRuntime } from './in-runtime.js';

function wait(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => {
    clock.timer(ms, resolve);
  });
}

/** Tests that every implementation of `Clock` must pass. */
export async function clockConformance(t: Test, run: InRuntime): Promise<void> {
  await t.test('no timer fires early', (t) =>
    run(async ({ clock, random }) => {
      let early = 0;
      let left = 200;
      await new Promise<void>((resolve) => {
        for (let i = 0; i < 200; i++) {
          const delayMs = random.unit() * 20;
          const dueMs = clock.monotonicMs() + delayMs;
          clock.timer(delayMs, () => {
            if (clock.monotonicMs() < dueMs) early++;
            if (--left === 0) resolve();
          });
        }
      });
      t.equal(early, 0);
    }),
  );

  await t.test('monotonic time never decreases, and wall time is in whole milliseconds', (t) =>
    run(async ({ clock }) => {
      let last = clock.monotonicMs();
      let isMonotonic = true;
      for (let i = 0; i < 1000; i++) {
        const now = clock.monotonicMs();
        if (now < last) isMonotonic = false;
        last = now;
      }
      await wait(clock, 1);
      t.ok(isMonotonic);
      t.ok(clock.monotonicMs() > last);
      t.ok(Number.isInteger(clock.wallMs()));
    }),
  );

  await t.test('timers that are due at the same time fire in the order in which they were set', (t) =>
    run(async ({ clock }) => {
      const fired: number[] = [];
      await new Promise<void>((resolve) => {
        // Most of these are due in the same millisecond. If the process is paused here, the later ones are due later.
        for (let i = 0; i < 100; i++) {
          clock.timer(5, () => {
            fired.push(i);
            if (fired.length === 100) resolve();
          });
        }
      });
      t.same(
        fired,
        fired.map((_, i) => i),
      );
    }),
  );

  await t.test('timers fire in the order of their due times, even if they were set in another order', (t) =>
    run(async ({ clock }) => {
      const fired: string[] = [];
      await new Promise<void>((resolve) => {
        clock.timer(12, () => {
          fired.push('second');
          resolve();
        });
        clock.timer(3, () => fired.push('first'));
      });
      t.same(fired, ['first', 'second']);
    }),
  );

  await t.test('a cancelled timer never fires, even if a timer with the same due time cancels it', (t) =>
    run(async ({ clock }) => {
      const fired: string[] = [];
      const dead = clock.timer(1, () => fired.push('dead'));
      dead.cancel();
      dead.cancel();
      clock.timer(2, () => victim.cancel());
      const victim = clock.timer(2, () => fired.push('victim'));
      const spent = clock.timer(1, () => fired.push('spent'));
      await wait(clock, 5);
      spent.cancel();
      t.same(fired, ['spent']);
    }),
  );

  await t.test('a timer with a longer delay than setTimeout supports does not fire immediately', (t) =>
    run(async ({ clock }) => {
      let fired = false;
      const far = clock.timer(2 ** 31 + 1000, () => {
        fired = true;
      });
      await wait(clock, 5);
      t.equal(fired, false);
      far.cancel();
    }),
  );

  await t.test('deferred callbacks run in order, after the promises of the turn and before later timers', (t) =>
    run(async ({ clock }) => {
      const seen: string[] = [];
      await new Promise<void>((resolve) => {
        clock.timer(1, () => {
          clock.timer(0, () => {
            seen.push('timer');
            resolve();
          });
          clock.defer(() => seen.push('first'));
          clock.defer(() => {
            seen.push('second');
            clock.defer(() => seen.push('next turn'));
          });
          void Promise.resolve()
            .then(() => Promise.resolve())
            .then(() => seen.push('promise'));
          seen.push('turn');
        });
      });
      t.same(seen.slice(0, 4), ['turn', 'promise', 'first', 'second']);
      t.ok(seen.includes('timer'));
    }),
  );

  await t.test('a callback that is deferred by the promise of another one needs no further event', (t) =>
    run(async ({ clock }) => {
      let timers = 0;
      const timer = clock.timer(60_000, () => timers++);
      for (let turn = 0; turn < 3; turn++) await new Promise<void>((resolve) => clock.defer(resolve));
      timer.cancel();
      t.equal(timers, 0);
    }),
  );
}
