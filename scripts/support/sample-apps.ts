/** Apps with jobs, workers and runs in several states, for pictures and measurements of the console. */
import { once } from 'node:events';
import { setTimeout as elapse } from 'node:timers/promises';
import { silentLogger } from '../../src/base/logger.js';
import type { TaskdClient } from '../../src/client/client.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { type TemporaryServer, withServer } from './temporary-server.js';

interface Order {
  readonly error?: string;
  readonly isEndless?: boolean;
}

async function work({ error, isEndless }: Order, { log, progress, signal }: TaskContext): Promise<unknown> {
  log('loaded 1,250 customers');
  for (const batch of [1, 2, 3]) progress(batch / 5, `batch ${batch} of 5`);
  // The stack would show the paths of this machine.
  if (error !== undefined) throw Object.assign(new Error(error), { stack: `Error: ${error}` });
  if (isEndless) await once(signal, 'abort');
  return { customers: 1_250 };
}

const jobs = [
  ['billing', 'invoices', 'charge', '0 3 * * *', 'the payment service answered 503'],
  ['billing', 'dunning', 'charge', '0 9 * * 1', undefined],
  ['mail', 'digest', 'send', '0 8 * * 1-5', undefined],
  ['mail', 'newsletter', 'send', '30 10 1 * *', 'the template "spring" is missing'],
  ['search', 'reindex', 'index', '15 2 * * *', undefined],
] as const;

const about = {
  invoices: { description: 'Charges the orders of the day before', owner: 'Payments' },
  dunning: { description: 'Reminds customers of unpaid bills', owner: 'Payments' },
  digest: { description: 'Tells each user what is new', owner: 'Mei Lin' },
  newsletter: { description: 'Sends the monthly letter', owner: 'Marketing' },
  reindex: { description: 'Rebuilds the product index', owner: 'Jonas Weber' },
} as const;

const slowly =
  <T>(ms: number, value: T) =>
  (): Promise<T> =>
    elapse(ms, value);

/** A flow with two children, of which one may wait for a signal. */
const flows = {
  checkout: async (order: Order, { step, sleep, call }: TaskContext) => {
    await step('reserve', slowly(300, { items: 3 }));
    await step('charge', slowly(600, 'ch_4711'));
    await sleep('cool-off', 500);
    await Promise.all([
      call('invoice', { processor: 'invoice' }),
      call('ship', { processor: 'ship', arguments: order }),
    ]);
  },
  invoice: (_: unknown, { step }: TaskContext) => step('render', slowly(700, 'invoice.pdf')),
  ship: async ({ isEndless }: Order, { step, waitFor }: TaskContext) => {
    await step('print-label', slowly(400, 'parcel 0034'));
    if (isEndless) await waitFor('delivered', { timeoutMs: 3 * 86_400_000 });
  },
};

/** Submits an order of `tenant`, and resolves with the id of its flow. */
export async function submitOrder(client: TaskdClient, tenant: string, number: number, order: Order): Promise<string> {
  const labels = { tenant, order: `A-${number}` };
  return (await client.runs.submit('shop', { processor: 'checkout', arguments: order, labels })).id;
}

async function fill(client: TaskdClient, jobCount: number): Promise<void> {
  const common = { zone: 'Europe/Berlin', arguments: { region: 'eu' }, retry: { attemptsMax: 1 } };
  const more = jobCount - jobs.length;
  for (let first = 0; first < more; first += 500) {
    const numbers = Array.from({ length: Math.min(500, more - first) }, (_, i) => first + i);
    await Promise.all(
      numbers.map((n) =>
        client.jobs.put('mail', `report-${String(n).padStart(6, '0')}`, {
          ...common,
          processor: 'send',
          cron: `${n % 60} ${n % 24} 29 2 *`,
        }),
      ),
    );
  }
  for (const [app, name, processor, cron, error] of jobs) {
    await client.jobs.put(app, name, { ...common, ...about[name], processor, cron });
    for (const order of [{}, {}, { error }]) {
      await client.runs.result((await client.jobs.run(app, name, { arguments: { region: 'eu', ...order } })).id);
    }
  }
  await client.jobs.run('search', 'reindex', { arguments: { isEndless: true } });
  for (let i = 0; i < 12; i++) await client.runs.submit('images', { processor: 'resize' });
}

/** Runs a server with the sample apps until `use` ends. The app `mail` gets jobs until there are `jobCount` in all. */
export function withSampleApps<T>(jobCount: number, use: (server: TemporaryServer) => Promise<T>): Promise<T> {
  return withServer((server) => withSamples(server, jobCount, () => use(server)));
}

/** Adds the sample apps to a running server, and runs their workers until `use` ends. */
export async function withSamples<T>(
  server: Pick<TemporaryServer, 'servers' | 'client'>,
  jobCount: number,
  use: () => Promise<T>,
): Promise<T> {
  const workers = jobs.map(
    ([app, , processor], i) =>
      new Worker({
        servers: server.servers,
        app,
        workerId: `${app}-${i + 1}`,
        logger: silentLogger,
        processors: { [processor]: work },
      }),
  );
  const { servers } = server;
  workers.push(new Worker({ servers, app: 'shop', workerId: 'shop-1', logger: silentLogger, processors: flows }));
  try {
    await Promise.all(workers.map((worker) => worker.start()));
    await fill(server.client, jobCount);
    return await use();
  } finally {
    await Promise.all(workers.map((worker) => worker.stop()));
  }
}
