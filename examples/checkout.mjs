// A checkout as one flow: reserve, charge, wait for the warehouse's webhook, then ship. Otherwise taskd undoes the steps.
import { TaskdClient } from 'taskd/client';
import { task, Worker } from 'taskd/worker';

const servers = [process.env.TASKD_SERVER ?? '127.0.0.1:7400'];

/** Stands for a call to another system, which would use the key to ignore a repeated request. */
function request(/** @type {string} */ what, /** @type {string} */ idempotencyKey) {
  console.log(what);
  return { receipt: idempotencyKey };
}

const ship = task({
  app: 'checkout',
  name: 'ship',
  run: async (/** @type {{ box: number }} */ { box }) => `shipped in box ${box}`,
});

const checkout = task({
  app: 'checkout',
  name: 'checkout',
  finishWithinMs: 3 * 86_400_000,
  // Each step is tried again before the code sees its error.
  stepRetry: { attemptsMax: 5, delaysMs: [1_000, 10_000] },
  async run(/** @type {{ order: string }} */ { order }, { step, waitFor, call }) {
    await step('reserve', ({ idempotencyKey }) => request(`${order}: reserved`, idempotencyKey), {
      undo: (_, { idempotencyKey }) => request(`${order}: released`, idempotencyKey),
    });
    await step('charge', ({ idempotencyKey }) => request(`${order}: charged`, idempotencyKey), {
      undo: ({ receipt }, { idempotencyKey }) => request(`${order}: refunded ${receipt}`, idempotencyKey),
      timeoutMs: 30_000,
    });
    // The run holds no slot while it waits, and survives restarts of workers and servers.
    const packed = await waitFor('packed');
    return call('ship', ship, packed.value);
  },
});

const worker = new Worker({ servers, tasks: [checkout, ship] });
await worker.start();
const client = new TaskdClient({ servers });

// The number of the order is its idempotency key, so the webhook needs no run id.
const order = `order-${Date.now()}`;
const packed = await client.submit(checkout, { order }, { idempotencyKey: order });
// What the handler of the webhook does. The signal may come before the run waits for it.
await client.runs.signal({ app: 'checkout', idempotencyKey: order }, 'packed', { box: 7 });
console.log(`run ${packed.id}: ${(await client.runs.result(packed.id)).value}`);

// Nobody packs this order in time.
const forgotten = await client.submit(checkout, { order: `${order}-b` }, { finishWithinMs: 3_000 });
console.log(`run ${forgotten.id}: ${(await client.runs.result(forgotten.id)).state}`);

await worker.drain();
await client.close();
