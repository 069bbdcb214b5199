import { ErrorCode } from '../../../src/base/errors.js';
import { RelayPool } from '../../../src/client/outbox/relay-pool.js';
import type { Clock } from '../../../src/runtime/clock.js';
import t from '../../support/tap.js';

/** A pool whose statements end, and whose timers fire, only when the test says so. */
function silentPool() {
  const answers: ((result: unknown) => void)[] = [];
  const timers = new Set<{ ms: number; fire(): void }>();
  const timer: Clock['timer'] = (ms, fire) => {
    const entry = { ms, fire };
    timers.add(entry);
    return { cancel: () => void timers.delete(entry) };
  };
  const pool = new RelayPool({ query: () => new Promise((resolve) => answers.push(resolve)) }, { timer } as Clock);
  return { pool, answers, timers };
}

t.test('a statement without an answer fails, and the timeout doubles until one is answered', async (t) => {
  const { pool, answers, timers } = silentPool();
  const timeOut = (seconds: number): Promise<unknown> => {
    const statement = pool.query('', []);
    [...timers][0]!.fire();
    return t.rejects(statement, { code: ErrorCode.DEADLINE, message: new RegExp(`within ${seconds} s`) });
  };
  for (const seconds of [10, 20, 40, 80, 160, 320, 600]) await timeOut(seconds);
  const answered = pool.query('', []);
  answers[0]!('late');
  answers.at(-1)!('rows');
  t.equal(await answered, 'rows');
  await timeOut(10);
});

t.test('two statements run at a time, and close rejects the rest and leaves no timer', async (t) => {
  const { pool, answers, timers } = silentPool();
  const [first, ...rest] = Array.from({ length: 5 }, () => pool.query('', []));
  t.equal(answers.length, 2);
  answers[0]!([]);
  await first;
  t.equal(answers.length, 3);
  pool.close();
  await Promise.all(rest.map((statement) => t.rejects(statement, { code: ErrorCode.CANCELLED })));
  t.same([answers.length, timers.size], [3, 0]);
});
