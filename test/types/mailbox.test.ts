/** Tests the types of a flow's mailbox. The compiler must refuse the code after each `@ts-expect-error`. */
import { z } from 'zod';
import {
  type AnyTasks,
  type DeclaredTask,
  type TaskContext,
  type TaskOptions,
  task,
  Worker,
  type WorkerTask,
} from '../../src/worker/worker.js';
import t from '../support/tap.js';

const Item = z.object({ sku: z.string(), count: z.number().default(1) });
const Cart = z.object({ user: z.string(), items: z.array(Item).optional() });
type Item = z.output<typeof Item>;

const cart = task({
  app: 'shop',
  name: 'cart',
  schema: Cart,
  idempotencyKey: ({ user }) => user,
  idempotencyMs: 0,
  signals: { add: Item, checkout: z.null() },
  async run({ user, items = [] }, { waitFor, setStatus, restart }) {
    for (let turn = 0; turn < 1_000; turn++) {
      const message = await waitFor(['add', 'checkout']);
      if (message.name === 'checkout') return items;
      items.push(message.value);
      await setStatus({ count: items.length });
      await message.reply(items.length);
    }
    return restart({ user, items });
  },
});

declare function send<A, R, S, N extends keyof S>(task: DeclaredTask<A, R, S>, name: N, value: NoInfer<S[N]>): R;
declare function helper(context: TaskContext): void;

export function typed(options: TaskOptions<number, string>): unknown {
  const items: Item[] = send(cart, 'add', { sku: 'a' });
  // @ts-expect-error the task has no such signal
  send(cart, 'remove', null);
  // @ts-expect-error the value belongs to another signal
  send(cart, 'add', null);
  send(task(options), 'any', 1);
  cart.withRun(async ({ user }, context) => {
    helper(context);
    const count: number = (await context.waitFor('add')).value.count;
    // @ts-expect-error the task has no such signal
    await context.waitFor(['add', 'remove']);
    // @ts-expect-error the wait may end without a signal
    (await context.waitFor('add', { until: new Date() })).value;
    // @ts-expect-error the arguments lack the user
    await context.restart({ items: [] });
    return count > 1 ? [] : context.restart({ user });
  });
  task({ app: 'a', name: 'a', run: async (_, { waitFor }) => (await waitFor<string>('paid')).value.length });
  task({
    app: 'a',
    name: 'undeclared',
    async run(_, { waitFor }) {
      const [timed, untimed] = [await waitFor<number>('bid', { timeoutMs: 1 }), await waitFor('bid')];
      await timed?.reply(untimed.sentMs + 1);
      // @ts-expect-error the time is a number
      return untimed.sentMs.length;
    },
  });
  task({ app: 'a', name: 'b', run: (_, { restart }) => restart() });
  const counting = task({ app: 'a', name: 'c', run: async (n: number, { restart }) => (n > 9 ? 'x' : restart(n + 1)) });
  const text: string = send(counting, 'any', 1);
  const named = async (
    n: number,
    { waitFor, restart }: TaskContext<AnyTasks, unknown, number, { add: number }>,
  ): Promise<number> => (n > 9 ? n : restart(n + (await waitFor('add')).value));
  new Worker({ app: 'a', processors: { named, inferred: (_, { setStatus }) => setStatus(1) } });
  new Worker<{ named: { args: number; result: number } }>({ app: 'a', processors: { named } });
  const widened: [
    DeclaredTask<{ user: string }, Item[]>,
    WorkerTask<z.input<typeof Cart>, Item[], z.output<typeof Cart>>,
  ] = [cart, cart];
  return [items, text, widened];
}

t.test('the types of a mailbox are checked when the tests are compiled', async (t) => {
  t.equal(cart.name, 'cart');
});
