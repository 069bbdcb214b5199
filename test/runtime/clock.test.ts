import { aligned } from '../../src/runtime/clock.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

t.test('an aligned delay ends at a multiple of 250 ms, and is never longer than asked for', async (t) => {
  const clock = new ManualClock();
  const at = (nowMs: number): number[] => {
    clock.ms = nowMs;
    return [100, 250, 312, 1_000].map((delayMs) => aligned(clock, delayMs));
  };
  t.same(at(500), [100, 250, 250, 1_000]);
  t.same(at(502), [100, 248, 248, 998]);
  t.same(at(749), [100, 1, 251, 751]);
});
