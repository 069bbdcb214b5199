/** The demo's flow with steps: checkouts that are charged before the kills, and get their webhooks after them. */
import type { TaskdClient } from '../../src/client/client.js';
import type { TaskContext } from '../../src/worker/worker.js';
import { readStarts } from './starts.js';

const orders = 20;
const keyOf = (order: number): string => `order-${order}`;
/** Every fourth order is out of stock. */
const isInStock = (order: number): boolean => order % 4 !== 0;

/** Returns the processor. It calls `noteCharge` with the idempotency key of each charge. */
export function checkout(noteCharge: (key: string) => void): (order: number, context: TaskContext) => Promise<unknown> {
  return async (order, { step, waitFor, call }) => {
    await step('reserve', () => `reservation ${order}`);
    const charge = await step('charge', ({ idempotencyKey }) => {
      noteCharge(idempotencyKey);
      return idempotencyKey;
    });
    const packed = await waitFor('packed', { timeoutMs: 86_400_000 });
    const end =
      packed?.value === true
        ? await call('ship', { processor: 'echo', arguments: 'shipped' })
        : await step('refund', () => 'refunded');
    return { end, charge };
  };
}

/** Submits the checkouts. Resolves with their ids when all wait for their webhooks. */
export function beginCheckouts(client: TaskdClient, app: string): Promise<string[]> {
  return Promise.all(
    Array.from({ length: orders }, async (_, order) => {
      const run = { processor: 'checkout', arguments: order, idempotencyKey: keyOf(order) };
      const { id } = await client.runs.submit(app, run);
      const untilMs = performance.now() + 20_000;
      while (!(await client.runs.steps(id)).some(({ name }) => name === 'packed')) {
        if (performance.now() > untilMs) throw new Error(`the checkout ${id} doesn't wait for its webhook`);
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
      return id;
    }),
  );
}

/** Sends the webhooks, and checks that each order was charged once and has ended as its webhook says. */
export async function endCheckouts(
  client: TaskdClient,
  app: string,
  ids: readonly string[],
  startsFolder: string,
): Promise<{ seen: string; isRight: boolean }> {
  const results = await Promise.all(
    ids.map(async (id, order) => {
      await client.runs.signal({ app, idempotencyKey: keyOf(order) }, 'packed', isInStock(order));
      return ((await client.runs.result(id, 20_000)).value ?? {}) as { end?: string; charge?: string };
    }),
  );
  const starts = readStarts(startsFolder);
  const once = results.filter(({ charge = '' }) => starts.get(charge)?.length === 1).length;
  const count = (end: string): number => results.filter((result) => result.end === end).length;
  return {
    seen: `${once} of ${orders} charged once; ${count('shipped')} shipped, ${count('refunded')} refunded`,
    isRight: once === orders && results.every(({ end }, order) => end === (isInStock(order) ? 'shipped' : 'refunded')),
  };
}
