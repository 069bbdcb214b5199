import { Mutex } from '../../src/base/mutex.js';
import t from '../support/tap.js';

t.test('work runs one piece at a time, in order, and never synchronously', async (t) => {
  const mutex = new Mutex();
  const events: string[] = [];
  const results = ['a', 'b'].map((name) =>
    mutex.run(async () => {
      events.push(`${name} begins`);
      await new Promise(setImmediate);
      events.push(`${name} ends`);
      return name;
    }),
  );
  t.strictSame(events, []);
  t.equal(await mutex.idle(), undefined);
  t.strictSame(events, ['a begins', 'a ends', 'b begins', 'b ends']);
  t.strictSame(await Promise.all(results), ['a', 'b']);
});

t.test('only its caller gets a rejection, and handles it before the next work begins', async (t) => {
  const mutex = new Mutex();
  const events: string[] = [];
  void mutex.run(() => Promise.reject(new Error('failed'))).catch(({ message }: Error) => events.push(message));
  const idle = mutex.idle();
  await mutex.run(() => events.push('next'));
  t.strictSame(events, ['failed', 'next']);
  await t.resolves(idle);
});

t.test('idle does not wait for later work', async (t) => {
  const mutex = new Mutex();
  void mutex.run(() => 1);
  const idle = mutex.idle();
  void mutex.run(() => new Promise(() => {}));
  await t.resolves(idle);
});
