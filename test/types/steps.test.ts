/** Tests the types of steps. The compiler must refuse the code after each `@ts-expect-error`. */

import { type SignalMessage, type TaskContext, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

interface Tasks {
  greet: { args: { name: string }; result: { at: Date } };
  tidy: { args: undefined; result: number };
}

type Same<A, B> = (<X>() => X extends A ? 1 : 2) extends <X>() => X extends B ? 1 : 2 ? true : false;
const isTrue = <_ extends true>(): void => {};

export function typed(): Worker<Tasks> {
  return new Worker<Tasks>({
    app: 'hello',
    processors: {
      tidy: async (_, { step, sleep, waitFor, call }) => {
        const stored = await step('a', async ({ idempotencyKey }) => ({ idempotencyKey, at: new Date() }));
        isTrue<Same<typeof stored, { idempotencyKey: string; at: Date }>>();
        const greeted = await call('b', { processor: 'greet', arguments: { name: 'you' }, tags: ['x'] });
        isTrue<Same<typeof greeted, { at: Date }>>();
        const other = await call('c', { app: 'other', processor: 'any', arguments: 1 });
        isTrue<Same<typeof other, unknown>>();
        const signal = await waitFor<number>('d', { timeoutMs: 5 });
        isTrue<Same<typeof signal, SignalMessage<number> | undefined>>();
        await sleep('e', new Date());
        // @ts-expect-error there is no such processor
        await call('f', { processor: 'great' });
        // @ts-expect-error name is a string
        await call('g', { processor: 'greet', arguments: { name: 7 } });
        // @ts-expect-error greet needs arguments
        await call('h', { processor: 'greet' });
        return call('i', { processor: 'tidy' });
      },
    },
  });
}

export function withStepDefaults(): Worker<Tasks> {
  return new Worker<Tasks>({
    app: 'hello',
    processors: {
      greet: { stepRetry: {}, run: async ({ name }, { patched }) => ({ at: new Date(+(await patched(name))) }) },
    },
  });
}

export function untyped(): Worker {
  const plain = (_: unknown, { step }: TaskContext): Promise<number> => step('a', () => 1);
  void new Worker<Tasks>({ app: 'hello', processors: { tidy: plain } });
  return new Worker({
    app: 'hello',
    processors: {
      any: async (_, { step, call }) => {
        const [date, bytes] = [await step('a', () => new Date()), await step('b', () => Buffer.from('x'))];
        isTrue<Same<[typeof date, typeof bytes], [Date, Buffer<ArrayBuffer>]>>();
        return call('c', { processor: 'whatever', arguments: date });
      },
      flow: { stepRetry: {}, run: ({ day }: { day: number }, { sleep }) => sleep('a', day) },
      managed: { process: (_, { sleep }) => sleep('a', 5) },
    },
  });
}

t.test('the compiler checks this file', async (t) => t.equal(typeof typed, 'function'));
