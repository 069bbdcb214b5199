/**
 * A worker process of steps.long.test.ts: `node checkout-worker.js SERVERS BANK_FILE SLOTS`. Each effect is a line in the
 * file, which outlives the process: the action, the order and the idempotency key.
 */
import { appendFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { type ProcessorContext, Worker } from '../../src/worker/worker.js';

const [servers, bankFile, slots] = process.argv.slice(2) as [string, string, string];

function act({ step }: ProcessorContext, action: string, order: number): Promise<string> {
  return step(action, async ({ idempotencyKey }) => {
    appendFileSync(bankFile, `${action} ${order} ${idempotencyKey}\n`);
    // Real time: a kill during this pause comes after the effect, but before the step is stored.
    await setTimeout(5);
    return idempotencyKey;
  });
}

const worker = new Worker({
  servers,
  app: 'shop',
  slots: Number(slots),
  processors: {
    async checkout({ order, patienceMs }: { order: number; patienceMs: number }, context) {
      await act(context, 'reserve', order);
      const charge = await act(context, 'charge', order);
      const packed = await context.waitFor('packed', { timeoutMs: patienceMs });
      if (packed !== undefined)
        return { charge, label: await context.call('ship', { processor: 'ship', arguments: order }), ...packed };
      await act(context, 'refund', order);
      return { charge };
    },
    async ship(order: number, context) {
      await act(context, 'ship', order);
      return `label ${order}`;
    },
    parent: (number: number, { call }) =>
      Promise.all([1, 2].map((i) => call(`child ${i}`, { processor: 'child', arguments: number * i }))),
    child: (number: number) => number + 1,
  },
});
await worker.start();
