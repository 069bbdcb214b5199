import { AgeClock } from '../../src/runtime/age-clock.js';
import { FixedRuntime } from '../storage/log/fixed-runtime.js';
import t from '../support/tap.js';

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;

t.test('data is old only after the clock has run for a while without a jump ahead', async (t) => {
  const runtime = new FixedRuntime();
  const jumps: number[] = [];
  const ages = new AgeClock(runtime.clock, (aheadMs) => jumps.push(Math.round(aheadMs / 1_000)));
  const thenMs = runtime.wallMs - 8 * dayMs;
  t.notOk(ages.isOlder(thenMs, 7 * dayMs), 'at the start, the clock may be wrong');
  runtime.pass(hourMs);
  t.ok(ages.isOlder(thenMs, 7 * dayMs));
  runtime.wallMs += 730 * dayMs;
  t.notOk(ages.isOlder(thenMs, 7 * dayMs));
  t.same(jumps, [730 * 86_400]);
  runtime.pass(dayMs - hourMs);
  t.notOk(ages.isOlder(thenMs, 7 * dayMs));
  runtime.pass(hourMs);
  t.ok(ages.isOlder(thenMs, 7 * dayMs));
  runtime.wallMs -= 730 * dayMs;
  t.ok(ages.isOlder(thenMs, 7 * dayMs), 'a step back makes nothing older');
  t.notOk(ages.isOlder(thenMs, 30 * dayMs));
  t.equal(jumps.length, 1);
});

t.test('data with a short life is not kept longer than that life after a jump', async (t) => {
  const runtime = new FixedRuntime();
  const ages = new AgeClock(runtime.clock);
  const thenMs = runtime.wallMs;
  runtime.wallMs += dayMs;
  t.notOk(ages.isOlder(thenMs, 5_000));
  runtime.pass(5_000);
  t.ok(ages.isOlder(thenMs, 5_000));
});

t.test('a suspension of the host does not hold up deletion', async (t) => {
  const runtime = new FixedRuntime();
  let suspendedMs = 0;
  const ages = new AgeClock({ ...runtime.clock, suspendedMs: () => suspendedMs }, () => t.fail('a jump was reported'));
  const thenMs = runtime.wallMs;
  runtime.pass(hourMs);
  runtime.wallMs += dayMs;
  suspendedMs += dayMs;
  t.ok(ages.isOlder(thenMs, dayMs));
});
