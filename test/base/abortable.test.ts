import { getEventListeners } from 'node:events';
import { abortable, abortableIterator } from '../../src/base/abortable.js';
import t from '../support/tap.js';

const reason = new Error('enough');
const done = { done: true, value: undefined };
const never = (): Promise<never> => new Promise(() => {});

t.test('calls share one listener, which is gone afterwards', async (t) => {
  const controller = new AbortController();
  const { signal } = controller;
  const calls = Array.from({ length: 20 }, (_, i) => abortable(signal, async () => i));
  t.equal(getEventListeners(signal, 'abort').length, 1);
  await Promise.all(calls);
  t.equal(getEventListeners(signal, 'abort').length, 0);
  const waiting = abortable(signal, never);
  controller.abort(reason);
  await t.rejects(waiting, reason);
  await t.rejects(
    abortable(signal, () => Promise.reject(new Error('was called'))),
    reason,
  );
  await t.rejects(abortable(controller as never, never), { message: /give an AbortSignal/ });
});

function stuck(signal?: AbortSignal) {
  const seen = { stop: undefined as AbortSignal | undefined, isClosed: false };
  const iterator = abortableIterator({ signal }, async function* (stop) {
    seen.stop = stop;
    try {
      yield 1;
      await never();
    } finally {
      seen.isClosed = true;
    }
  });
  return { seen, iterator };
}

t.test('return() ends a pending next()', async (t) => {
  const { signal } = new AbortController();
  const { seen, iterator } = stuck(signal);
  await iterator.next();
  const pending = iterator.next();
  t.same([await iterator.return(), await pending, await iterator.next()], [done, done, done]);
  t.same([seen.stop!.aborted, getEventListeners(signal, 'abort')], [true, []]);
});

t.test('an abort rejects the pending next(), or else the following one', async (t) => {
  for (const isPending of [true, false]) {
    const controller = new AbortController();
    const { seen, iterator } = stuck(controller.signal);
    await iterator.next();
    const pending = isPending ? iterator.next() : undefined;
    controller.abort(reason);
    await t.rejects(pending ?? iterator.next(), reason);
    t.same([await iterator.next(), seen.stop!.aborted, seen.isClosed], [done, true, !isPending]);
  }
  await t.rejects(stuck(AbortSignal.abort(reason)).iterator.next(), reason);
});
