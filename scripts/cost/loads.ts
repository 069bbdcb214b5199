/** The loads of `npm run cost`. Each does a given number of runs with the library of one build, and checks them. */
import type { TaskdClient } from '../../src/client/client.js';
import type { SubmitOptions } from '../../src/model/declared-task.js';
import type { Processor } from '../../src/worker/worker.js';
import { attachmentOf, type Order, placeOrder, receiptOf } from '../bench/awaited-figures.js';
import { increment, valueOfRun } from '../bench/steps-figures.js';

export const app = 'cost';
export const processor = 'work';

export interface Load {
  readonly about: string;
  readonly inFlight: number;
  /** The runs between two points at which the builds wait for each other. */
  readonly turnRuns: number;
  /** Returns the worker's code, and a function that resolves when run number `n` has ended as it should. */
  open(client: TaskdClient): Promise<{ work: Processor; run(n: number): Promise<void> }>;
}

function orders(about: string, optionsOf?: (order: Order) => SubmitOptions, kb = 1): Load {
  return {
    about,
    inFlight: 256,
    turnRuns: 1_024,
    async open(client) {
      if (optionsOf !== undefined) await client.budgets.put(app, 'calls', { concurrency: 2_560 });
      const execute = async (order: Order): Promise<unknown> => {
        const { id } = await client.runs.submit(
          app,
          Object.assign({ processor, arguments: order }, optionsOf?.(order)),
        );
        return (await client.runs.result(id)).value;
      };
      const attachment = attachmentOf(kb);
      return { work: async (order) => receiptOf(order as Order), run: (n) => placeOrder(n, execute, attachment) };
    },
  };
}

/** The data of a round must fit into memory, so a turn has few runs. */
function largeOrders(kb: number, turnRuns: number): Load {
  return { ...orders(`${kb} KB of arguments, and each result awaited`, undefined, kb), inFlight: 8, turnRuns };
}

function unawaited(about: string, argumentsOf: (n: number) => number | { readonly n: number }): Load {
  return {
    about,
    inFlight: 512,
    turnRuns: 4_096,
    async open(client) {
      const waiting = new Map<number, () => void>();
      return {
        async work(given) {
          const n: number = given.n ?? given;
          waiting.get(n)!();
          waiting.delete(n);
        },
        run: (n) =>
          new Promise((resolve) => {
            waiting.set(n, resolve);
            // A rejection ends the process.
            void client.runs.submit(app, { processor, arguments: argumentsOf(n) });
          }),
      };
    },
  };
}

const dates = Array.from({ length: 10 }, (_, i) => new Date(1.8e12 + i * 123_456_789));

/** A row of 1 KB. */
function rowWith(times: readonly unknown[]): (n: number) => { n: number } {
  const fields = Object.fromEntries(times.map((time, i) => [`changed${i}At`, time]));
  return (n) => ({ n, note: 'x'.repeat(580), ...fields });
}

const optionsWith = (key: string, n: number): SubmitOptions => ({
  idempotencyKey: `order-${n}`,
  key,
  ordered: true,
  labels: { tenant: `tenant-${n % 100}`, document: `document-${n}` },
  uses: { calls: 1 },
});

export const loads: Readonly<Record<string, Load>> = {
  empty: unawaited('runs that do nothing, and that nobody awaits', (n) => n),
  texts: unawaited(
    'the same with 1 KB of arguments, in which ten dates are strings',
    rowWith(dates.map((each) => each.toISOString())),
  ),
  dates: unawaited('the same with ten Dates', rowWith(dates)),
  awaited: orders('1 KB of arguments, and each result awaited'),
  options: orders('the same with 1,000 ordered keys, idempotency, labels and a budget', ({ customer, n }) =>
    optionsWith(customer, n),
  ),
  unique: orders('the same with a new key for each run', ({ n }) => optionsWith(`customer-${n}`, n)),
  '60kb': largeOrders(60, 48),
  '100kb': largeOrders(100, 64),
  '1000kb': largeOrders(1_000, 8),
  flow: {
    about: 'flows of three steps',
    inFlight: 256,
    turnRuns: 512,
    open: async (client) => ({
      async work(given, { step }) {
        let n = given as number;
        for (const name of ['one', 'two', 'three']) n = await step(name, () => increment(n));
        return n;
      },
      async run(n) {
        const result = await valueOfRun(client, app, processor, n);
        if (result !== n + 3) throw new Error(`the flow of ${n} has the result ${String(result)}`);
      },
    }),
  },
};
