/** Tests the types with which values arrive. The compiler must refuse the code after each `@ts-expect-error`. */

import type { Json, TaskdClient } from '../../src/client/client.js';
import { runProcessor } from '../../src/worker/testing.js';
import { type TaskContext, task, type WithCodec, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

type Same<A, B> = (<X>() => X extends A ? 1 : 2) extends <X>() => X extends B ? 1 : 2 ? true : false;
const isTrue = <_ extends true>(): void => {};

declare class Order {
  readonly placed: Date;
  total(): number;
}
declare class Decimal {
  plus(other: Decimal): Decimal;
  toJSON(): string;
}
declare class Row {
  save(): Promise<void>;
  toJSON(): { id: bigint; price: Decimal; at: Date };
}
declare class Declined extends Error {
  readonly at: Date;
  advice(): string;
}

interface Common {
  at: Date;
  ids: Set<bigint>;
  byDay: Map<Date, readonly number[]>;
  known: ReadonlyMap<string, ReadonlySet<string>>;
  file: { bytes: Buffer; raw: ArrayBuffer; vector: Float32Array };
  link: URL;
  pattern: RegExp;
  errors: [Error, AggregateError];
  gaps: (number | undefined)[];
  note?: string;
}
type Folder = Map<string, Folder | Decimal>;
type Data = string | Data[] | { [key: string]: Data };

export function arriving(folder: Json<Folder>, data: Json<Data>, declined: Json<Declined>): unknown {
  isTrue<Same<Json<Common>, Common>>();
  isTrue<Same<Json<Order>, { readonly placed: Date }>>();
  isTrue<Same<Json<Set<Row>>, Set<{ id: bigint; price: string; at: Date }>>>();
  isTrue<Same<Json<{ id: number; onDone: () => void }>, { id: number }>>();
  // @ts-expect-error its class isn't listed
  declined.advice();
  return [folder.get('a') satisfies object | string | undefined, data satisfies Data, declined satisfies Error];
}

export async function withClasses(client: TaskdClient, order: Order, price: Decimal, common: Common): Promise<void> {
  const helper = ({ step }: TaskContext): Promise<{ placed: Date }> => step('a', () => order);
  const listed = task({
    app: 'a',
    name: 'listed',
    classes: [Order, Declined],
    async run(_: Order, context) {
      const got = await context.step('a', () => ({ orders: [order], price }), {
        undo: (done) => done.orders[0]?.total(),
      });
      isTrue<Same<typeof got, { orders: Order[]; price: string }>>();
      await helper(context);
      return { order, price };
    },
  });
  const later = task({ app: 'a', name: 'later', classes: { Money: Decimal } }).returns<Decimal>();
  later.withRun((_, { step }) => step('a', () => price));
  const foreign = task({
    app: 'a',
    name: 'foreign',
    classes: [Order, { class: Decimal, fromJSON: (text) => price.plus(text) }],
    run: () => ({ order, price }),
  });
  const restored = await client.run(foreign);
  isTrue<Same<typeof restored, { order: Order; price: Decimal }>>();
  const batch = task({
    app: 'a',
    name: 'b',
    classes: [Order],
    batch: { size: 2, waitMs: 1 },
    run: (all: Order[]) => all,
  });
  const plain = task({
    app: 'a',
    name: 'plain',
    async run(_, { step, call }) {
      const [called, bytes] = [await call('a', listed, order), await step('b', () => Buffer.from('x'))];
      isTrue<Same<typeof called, { order: Order; price: string }>>();
      bytes.readUInt8();
      // @ts-expect-error this task doesn't list the class
      (await step('c', () => order)).total();
      return { order, common };
    },
  });
  new Worker({ tasks: [listed, later, batch, plain] });
  const results = [await client.run(listed, order), await client.run(later), await client.run(plain)] as const;
  isTrue<Same<(typeof results)[0], { order: Order; price: string }>>();
  isTrue<Same<(typeof results)[1], Decimal>>();
  isTrue<Same<(typeof results)[2], { order: { readonly placed: Date }; common: Common }>>();
  (await client.run(batch, order)).total();
  const outcome = await runProcessor(listed, order);
  if (outcome.outcome === 'succeeded') outcome.value.order.total();
  // @ts-expect-error these are no classes
  task({ app: 'a', name: 'wrong', classes: ['Order'] });
}

interface Tasks {
  price: { args: Buffer; result: Decimal };
}

export async function byName(
  plain: TaskContext<Tasks>,
  coded: TaskContext<WithCodec<Tasks>>,
  price: Decimal,
): Promise<void> {
  const run = { processor: 'price', arguments: Buffer.from('x') } as const;
  const got = [await plain.call('a', run), await coded.call('a', run), await coded.step('b', () => price)] as const;
  isTrue<Same<typeof got, readonly [string, Decimal, Decimal]>>();
  new Worker<Tasks>({ app: 'a', processors: { price: (bytes) => (bytes.readUInt8() ? price : price) } });
}

t.test('the compiler checks this file', async (t) => t.equal(typeof arriving, 'function'));
