import { StepPermits } from '../../../src/admin/http/step-permits.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

t.test('a pause waits 250 ms for the last permit to reach its worker', async (t) => {
  const clock = new ManualClock();
  const permits = new StepPermits(clock, true);
  permits.given();
  clock.ms = 1_000;
  permits.announce('a', false);
  clock.ms = 1_100;
  const held = permits.hold().then(() => clock.ms);
  await clock.advance(1_000);
  t.equal(await held, 1_250);
});

t.test('a run from another server may be in a step until it stores one', async (t) => {
  const permits = new StepPermits(new ManualClock(), true);
  permits.inherited();
  t.ok(permits.isExecuting);
  for (const name of ['a', 'b']) permits.announce(name, false);
  permits.stored('a');
  t.ok(permits.isExecuting);
  permits.stored('b');
  t.notOk(permits.isExecuting);
});
