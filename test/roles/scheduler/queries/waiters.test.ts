import { ErrorCode, TaskdError } from '../../../../src/base/errors.js';
import { Waiters, waitersMax } from '../../../../src/roles/scheduler/queries/waiters.js';
import fc from '../../../support/seeded-check.js';
import t from '../../../support/tap.js';

function waiter(into: (TaskdError | undefined)[]): { done(error: TaskdError | undefined): void } {
  return { done: (error) => void into.push(error) };
}

t.test(
  'a waiter for an offset ends when its record is applied, or when a later check of the log finds no such record',
  async (t) => {
    const waiters = new Waiters();
    const results: (TaskdError | undefined)[] = [];
    waiters.awaitApplied(5, 100, waiter(results));
    waiters.awaitApplied(9, 100, waiter(results));
    waiters.applied(5);
    t.equal(results.length, 0, '5 is the next offset, so the record at 5 is not applied yet');
    waiters.applied(6);
    t.equal(results.length, 1);
    waiters.logChecked(99);
    t.equal(results.length, 1, 'that check began before the waiter was added');
    waiters.logChecked(100);
    t.equal(results.length, 2);
    t.equal(waiters.count, 0);
  },
);

t.test('waiters for runs and proposals end with their event, and failAll ends all', async (t) => {
  const waiters = new Waiters();
  const results: (TaskdError | undefined)[] = [];
  waiters.awaitEnded(7, waiter(results));
  waiters.awaitEnded(7, waiter(results));
  waiters.awaitDecided(7, waiter(results));
  waiters.ended(7);
  t.same(results, [undefined, undefined]);
  waiters.decided(7);
  t.equal(results.length, 3);
  waiters.awaitEnded(8, waiter(results));
  waiters.awaitApplied(8, 0, waiter(results));
  const reason = new TaskdError(ErrorCode.NOT_OWNER, 'gone');
  waiters.failAll(reason);
  t.same(results.slice(3), [reason, reason]);
  t.equal(waiters.count, 0);
});

t.test('waiters can be removed, and their number is limited', async (t) => {
  const waiters = new Waiters();
  const results: (TaskdError | undefined)[] = [];
  const forget = Array.from({ length: waitersMax }, (_, i) => waiters.awaitEnded(i % 10, waiter(results)));
  waiters.awaitEnded(1, waiter(results));
  t.match(results, [{ code: ErrorCode.BUSY }]);
  for (const each of forget) {
    each();
    each();
  }
  t.equal(waiters.count, 0);
  waiters.ended(1);
  t.equal(results.length, 1);
});

t.test('every waiter is called once or removed, and the count is right', async () => {
  const step = fc.record({
    kind: fc.constantFrom('applied', 'decided', 'ended', 'forget', 'reach', 'decide', 'end', 'look'),
    key: fc.nat(6),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const waiters = new Waiters();
      const open = new Map<number, () => void>();
      const results = new Map<number, number>();
      steps.forEach(({ kind, key }, id) => {
        const done = {
          done: () => {
            results.set(id, (results.get(id) ?? 0) + 1);
            open.delete(id);
          },
        };
        if (kind === 'applied') open.set(id, waiters.awaitApplied(key, id, done));
        else if (kind === 'decided') open.set(id, waiters.awaitDecided(key, done));
        else if (kind === 'ended') open.set(id, waiters.awaitEnded(key, done));
        else if (kind === 'reach') waiters.applied(key);
        else if (kind === 'decide') waiters.decided(key);
        else if (kind === 'end') waiters.ended(key);
        else if (kind === 'look') waiters.logChecked(id);
        else {
          const [first] = open.entries();
          if (first === undefined) return;
          open.delete(first[0]);
          first[1]();
        }
      });
      if (waiters.count !== open.size) return false;
      waiters.failAll(new TaskdError(ErrorCode.NOT_OWNER, 'gone'));
      return open.size === 0 && waiters.count === 0 && [...results.values()].every((times) => times === 1);
    }),
    { numRuns: 300 },
  );
});
