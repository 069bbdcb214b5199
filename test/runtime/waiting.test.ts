import { setImmediate as turn } from 'node:timers/promises';
import type { Clock } from '../../src/runtime/clock.js';
import { failAfter, orAfter, wokenWithin } from '../../src/runtime/waiting.js';
import t from '../support/tap.js';

/** A clock whose timers fire when the test says so. */
function manualClock() {
  const timers = new Set<() => void>();
  const timer = (_ms: number, fire: () => void) => {
    timers.add(fire);
    return { cancel: () => void timers.delete(fire) };
  };
  const fire = (): void => {
    for (const each of timers) each();
  };
  return { clock: { timer } as Clock, timers, fire };
}

const never = new Promise<never>(() => {});

t.test('work that settles in time gives its outcome, and leaves no timer', async (t) => {
  const { clock, timers } = manualClock();
  t.equal(await orAfter(clock, 5, Promise.resolve('done'), () => 'late'), 'done');
  await t.rejects(
    orAfter(clock, 5, Promise.reject(new Error('failed')), () => 'late'),
    /failed/,
  );
  t.equal(timers.size, 0);
});

t.test('late work gives the other outcome, and may fail afterwards', async (t) => {
  const { clock, fire } = manualClock();
  let fail = (_: Error): void => {};
  const value = orAfter(clock, 5, new Promise((_, reject) => (fail = reject)), () => 'late');
  const failure = failAfter(clock, 5, never, () => new Error('too late'));
  fire();
  await t.rejects(failure, /too late/);
  t.equal(await value, 'late');
  fail(new Error('not an unhandled rejection'));
  await turn();
});

t.test('a wait stops listening, whether it was woken or has timed out', async (t) => {
  const { clock, timers, fire } = manualClock();
  const listeners = new Set<() => void>();
  const listen = (wake: () => void) => {
    listeners.add(wake);
    return () => void listeners.delete(wake);
  };
  const woken = wokenWithin(clock, 5, listen);
  for (const wake of listeners) wake();
  await woken;
  t.same([listeners.size, timers.size], [0, 0]);
  const timedOut = wokenWithin(clock, 5, listen);
  fire();
  await timedOut;
  t.equal(listeners.size, 0);
});
