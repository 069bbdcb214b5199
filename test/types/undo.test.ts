/** Tests the types of `undo`. The compiler must refuse the code after each `@ts-expect-error`. */

import { runProcessor } from '../../src/worker/testing.js';
import { type ProcessorContext, type StepOptions, task, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

interface Plan {
  readonly city: string;
}

const done: string[] = [];
const hotel = {
  book: async ({ city }: Plan) => ({ city, since: new Date(0) }),
  release: async (room: { city: string; since: Date }) => done.push(`release ${room.city}`),
};
const bank = { charge: async (_: Plan) => 7, refund: async (charge: number) => done.push(`refund ${charge}`) };
const mail = { send: (_: Plan): Promise<void> => Promise.reject(new Error('no mail')) };

const trip = task({
  app: 'travel',
  name: 'trip',
  finishWithinMs: 3_600_000,
  async run(plan: Plan, { step }) {
    await Promise.all([
      step('room', () => hotel.book(plan), { undo: (room) => hotel.release(room) }),
      step('charge', () => bank.charge(plan), { undo: (charge) => bank.refund(charge), timeoutMs: 30_000 }),
    ]);
    await step('confirm', () => mail.send(plan));
  },
});

const seat = task({ app: 'air', name: 'seat', run: (row: number) => ({ row }) });

export const inferred: unknown = task({
  app: 'travel',
  name: 'inferred',
  async run(_: Plan, { step, call, stableId }) {
    const shared: StepOptions = { retry: { attemptsMax: 2 }, timeoutMs: 5 };
    const count: number = await step('a', () => 1, shared);
    await step('b', () => count, { undo: (_, { idempotencyKey }) => idempotencyKey + stableId.length, undoRetry: {} });
    // @ts-expect-error the result is a number
    await step('c', () => 1, { undo: (result) => result.length });
    await step('d', () => new Date(), { undo: (result: Date) => result });
    await call('e', seat, 4, { undo: ({ row }) => row.toFixed(), undoRetry: { attemptsMax: 2 } });
    // @ts-expect-error the result has no such field
    await call('f', seat, 4, { undo: ({ column }) => column });
    await call('g', { app: 'air', processor: 'seat', undo: (result) => result.row });
  },
});

interface Tasks {
  trip: { args: Plan; result: unknown };
  seat: { args: number; result: { row: number } };
}

export function withMap(): unknown {
  const flow = (_: Plan, { step }: ProcessorContext) => step('a', () => 1, { undo: (result) => result.toFixed() });
  new Worker({ app: 'a', processors: { flow, keyed: (_, { stableId }) => stableId.length } });
  return new Worker<Tasks>({
    app: 'a',
    processors: {
      seat: (row) => ({ row }),
      async trip(_, { call }) {
        await call('a', { processor: 'seat', arguments: 4, undo: ({ row }) => row.toFixed() });
        // @ts-expect-error the result has no such field
        await call('b', { processor: 'seat', arguments: 4, undo: ({ column }) => column });
      },
    },
  });
}

t.test('the trip is undone when its last attempt fails', async (t) => {
  const retried = await runProcessor(trip, { city: 'Oslo' });
  t.strictSame([retried.outcome, retried.isUndoIncomplete, done], ['failed', undefined, []]);
  const last = await runProcessor(trip, { city: 'Oslo' }, { attemptsMax: 1 });
  t.match(last, { outcome: 'failed', error: { message: 'no mail' }, isUndoIncomplete: false });
  t.strictSame(done.sort(), ['refund 7', 'release Oslo']);
});
