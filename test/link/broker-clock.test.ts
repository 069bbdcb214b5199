import { BrokerClock } from '../../src/link/broker-clock.js';
import { FixedRuntime } from '../storage/log/fixed-runtime.js';
import t from '../support/tap.js';

const yearMs = 365 * 86_400_000;

t.test("a client whose clock is wrong uses the broker's clock", (t) => {
  const runtime = new FixedRuntime();
  // The runtime's monotonic time also advances with real time.
  let monoMs = 0;
  const clock = new BrokerClock({ ...runtime.clock, wallMs: () => runtime.wallMs, monotonicMs: () => monoMs });
  const started = clock.now();
  t.equal(clock.at(started), started.wallMs, 'no answer yet');
  const askedMs = clock.now().monoMs;
  clock.heard(runtime.wallMs + 3, askedMs);
  t.equal(clock.at(started), started.wallMs, 'the clocks agree');
  t.notOk(clock.isDoubtful);
  const rightMs = runtime.wallMs;
  monoMs += 60_000;
  runtime.wallMs += 60_000 + yearMs;
  t.ok(clock.isDoubtful);
  t.ok(Math.abs(clock.at(clock.now()) - rightMs - 60_000) < 1_000);
  t.ok(Math.abs(clock.delayFrom(clock.now()) - rightMs - 60_000) < 1_000);
  t.equal(clock.at(started), started.wallMs, 'at the start, the clock was right');
  clock.heard(rightMs + 60_000, clock.now().monoMs);
  t.notOk(clock.isDoubtful, 'the broker was asked just now');
  t.end();
});

t.test("a broker's clock that is years ahead counts for positions, but not for delays", (t) => {
  const runtime = new FixedRuntime();
  const clock = new BrokerClock(runtime.clock);
  clock.heard(runtime.wallMs + yearMs, clock.now().monoMs);
  t.ok(clock.at(clock.now()) >= runtime.wallMs + yearMs - 1_000);
  t.equal(clock.delayFrom(clock.now()), runtime.wallMs);
  clock.heard(runtime.wallMs, clock.now().monoMs);
  t.equal(clock.at(clock.now()), runtime.wallMs, 'the clock of the broker was set right');
  t.end();
});
