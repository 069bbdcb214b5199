import { LoopDelays } from '../../src/admin/loop-delays.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

t.test('the event loop is sampled every 10 ms only while it is busy, and delays show in both states', async (t) => {
  const clock = new ManualClock();
  let activeMs = 0;
  let wakeUps = 0;
  const timer = clock.timer.bind(clock);
  clock.timer = (delayMs, callback) => {
    wakeUps++;
    return timer(delayMs, callback);
  };
  const delays = new LoopDelays(clock, () => activeMs);
  const after = async (ms: number, blockedMs = 0): Promise<object> => {
    wakeUps = 0;
    clock.ms += blockedMs;
    activeMs += blockedMs;
    await clock.advance(ms);
    let figures = {};
    delays.take(({ count, max }) => (figures = { wakeUps, count, maxMs: Math.round(max / 1e6) }));
    return figures;
  };
  delays.start();
  t.same(await after(1_000), { wakeUps: 2, count: 100, maxMs: 10 }, 'idle');
  t.same(await after(0, 600), { wakeUps: 1, count: 50, maxMs: 110 }, 'a delay of the idle check');
  t.same(await after(100, 40), { wakeUps: 11, count: 11, maxMs: 40 }, 'busy');
  await after(1_260);
  t.same(await after(1_000), { wakeUps: 2, count: 100, maxMs: 10 }, 'idle again');
  delays.stop();
  t.equal(clock.timersPending, 0);
});
