// A checkout as one processor: reserve, charge, wait for the warehouse's webhook, then ship or refund.
import { TaskdClient } from 'taskd/client';
import { Worker } from 'taskd/worker';

const servers = [process.env.TASKD_SERVER ?? '127.0.0.1:7400'];

/** Stands for a call to another system, which would use the key to ignore a repeated request. */
function request(/** @type {string} */ what, /** @type {string} */ idempotencyKey) {
  console.log(what);
  return { receipt: idempotencyKey };
}

const worker = new Worker({
  servers,
  app: 'checkout',
  // Each step is tried again before the code sees its error.
  stepRetry: { attemptsMax: 5, delaysMs: [1_000, 10_000] },
  // After a cancel, only the steps with `cancellable: false` begin.
  strictCancel: true,
  processors: {
    checkout: async ({ order, packWithinMs }, { step, waitFor, call }) => {
      await step('reserve', ({ idempotencyKey }) => request(`${order}: reserved`, idempotencyKey));
      const charge = await step('charge', ({ idempotencyKey }) => request(`${order}: charged`, idempotencyKey));
      // The run holds no slot while it waits, and survives restarts of workers and servers.
      const packed = await waitFor('packed', { timeoutMs: packWithinMs });
      if (packed === undefined) {
        // A cancel must not stop the refund halfway.
        const undo = { cancellable: false };
        await step(
          'refund',
          ({ idempotencyKey }) => request(`${order}: refunded ${charge.receipt}`, idempotencyKey),
          undo,
        );
        await step('release', ({ idempotencyKey }) => request(`${order}: released`, idempotencyKey), undo);
        return 'not packed in time';
      }
      return call('ship', { processor: 'ship', arguments: packed.value });
    },
    ship: async ({ box }) => `shipped in box ${box}`,
  },
});
await worker.start();

const client = new TaskdClient({ servers });

/** Submits a checkout. The number of the order is its idempotency key, so the webhook needs no run id. */
function buy(/** @type {string} */ order, /** @type {number} */ packWithinMs) {
  const run = { processor: 'checkout', arguments: { order, packWithinMs }, idempotencyKey: order };
  return client.runs.submit('checkout', run);
}

const order = `order-${Date.now()}`;
const packed = await buy(order, 3 * 86_400_000);
// What the handler of the webhook does. The signal may come before the run waits for it.
await client.runs.signal({ app: 'checkout', idempotencyKey: order }, 'packed', { box: 7 });
console.log(`run ${packed.id}: ${(await client.runs.result(packed.id)).value}`);

const forgotten = await buy(`${order}-b`, 300);
console.log(`run ${forgotten.id}: ${(await client.runs.result(forgotten.id)).value}`);

await worker.drain();
await client.close();
