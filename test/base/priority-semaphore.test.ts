import { PrioritySemaphore } from '../../src/base/priority-semaphore.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

t.test('the slots in use are limited, and users of the same kind take turns', async () => {
  // In each step, a user requests a slot, or the oldest slot in use is released. Users below 10 are urgent.
  const step = fc.oneof(fc.record({ who: fc.nat(29) }), fc.constant('done' as const));
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 5 }), fc.array(step, { maxLength: 400 }), (runningMax, steps) => {
      const queue = new PrioritySemaphore<number>(runningMax);
      const isUrgent = (who: number): boolean => who < 10;
      const running: number[] = [];
      const waiting: number[] = [];
      /** For each waiting user, the users of the same kind that got a slot since its request. */
      const passed = new Map<number, Set<number>>();
      let urgentInRow = 0;
      const begin = (who: number): void => {
        running.push(who);
        for (const other of waiting) {
          if (isUrgent(other) !== isUrgent(who)) continue;
          const before = passed.get(other)!;
          if (before.has(who)) throw new Error(`${who} got two slots while ${other} waited`);
          before.add(who);
        }
      };
      for (const each of steps) {
        if (each !== 'done') {
          if (running.includes(each.who) || waiting.includes(each.who)) continue;
          const wasFree = running.length < runningMax;
          if (queue.acquire(each.who, isUrgent(each.who)) !== wasFree) throw new Error('a free slot was not given');
          if (wasFree) begin(each.who);
          else {
            waiting.push(each.who);
            passed.set(each.who, new Set());
          }
        } else if (running.length > 0) {
          running.shift();
          const next = queue.release();
          if ((next === undefined) !== (waiting.length === 0)) throw new Error('a waiter was forgotten');
          if (next !== undefined) {
            const hadOrdinary = waiting.some((who) => !isUrgent(who));
            urgentInRow = isUrgent(next) ? urgentInRow + 1 : 0;
            if (hadOrdinary && urgentInRow > 8) throw new Error('ordinary users wait too long');
            if (!isUrgent(next) && urgentInRow === 0 && !hadOrdinary) throw new Error('no ordinary user was waiting');
            waiting.splice(waiting.indexOf(next), 1);
            begin(next);
          }
        }
        if (queue.running !== running.length || queue.waiting !== waiting.length) throw new Error('miscounted');
        if (running.length > runningMax) throw new Error('too many');
      }
    }),
    { numRuns: 300 },
  );
});

t.test('urgent users get slots first', (t) => {
  const queue = new PrioritySemaphore<string>(1);
  t.ok(queue.acquire('a', false));
  for (const who of ['b', 'c']) t.notOk(queue.acquire(who, false));
  for (const who of ['U', 'V']) t.notOk(queue.acquire(who, true));
  t.same(
    Array.from({ length: 5 }, () => queue.release()),
    ['U', 'V', 'b', 'c', undefined],
  );
  t.equal(queue.running, 0);
  t.end();
});
