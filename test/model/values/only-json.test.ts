/** An instance with `toJSON` doesn't pass for its JSON, unless someone has asked for that. */
import { inspect } from 'node:util';
import { z } from 'zod';
import { json } from '../../../src/client/client.js';
import { decodePayload, encodePayload, ways } from '../../../src/model/payload.js';
import { Classes } from '../../../src/model/values/classes.js';
import { joinPayload } from '../../../src/model/values/trailer.js';
import { runProcessor } from '../../../src/worker/testing.js';
import { type ProcessorContext, task } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

class Price {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
  toJSON(): string {
    return this.text;
  }
}

class Row {
  readonly _doc = { _id: '65a1', mail: 'ann@example.com' };
  readonly role = 'admin';
  get id(): string {
    return this._doc._id;
  }
  toJSON(): object {
    return this._doc;
  }
}

const price = new Price('4.50');
const restoring = { class: Price, fromJSON: (text: string) => new Price(text) };
const asJson = { class: Price, asJson: true } as const;
const remedy = /add \{ class: Price, fromJSON: .* \} to classes .* \{ class: Price, asJson: true \}/;
const asResult = (value: unknown, format?: Classes): Uint8Array => encodePayload(value, 'they', format, ways.result);
// biome-ignore lint/suspicious/noExplicitAny: each test reads other fields
const read = (payload: Uint8Array, format?: Classes): any => decodePayload(payload, 'they', format);

t.test('arguments and signals refuse it, with its path and the entries that help', async (t) => {
  for (const way of [ways.arguments, ways.signal]) {
    t.throws(() => encodePayload({ lines: [{ price }] }, 'they', undefined, way), /Price.* at lines\[0\]\.price/);
    t.throws(() => encodePayload(price, 'they', undefined, way), remedy);
  }
  t.equal(String(encodePayload({ price }, 'they', new Classes([asJson]))), '{"price":"4.50"}');
  t.equal(String(json({ price, row: new Row() })), JSON.stringify({ price, row: new Row() }), "a topic's record");
  for (const bad of [
    { ...restoring, ...asJson },
    { class: Price, asJson: 1 },
    { class: Set, asJson: true },
  ])
    t.throws(() => new Classes([bad]), /has asJson/);
});

t.test('in a result, reading it throws, but printing and sending it on work', async (t) => {
  const value = { id: 1, price, prices: [price], byName: new Map([['tea', price]]) };
  const payload = asResult(value);
  const got = read(payload);
  const uses = [() => got.price, () => ({ ...got }), () => got.prices[0] > 5, () => `${got.byName.get('tea')}`];
  for (const use of [...uses, () => read(asResult(price)).length, () => encodePayload(got, 'they')])
    t.throws(use, remedy);
  t.equal(JSON.stringify(got), JSON.stringify(value));
  const plain = { id: 1, price: '4.50', prices: ['4.50'], byName: new Map([['tea', '4.50']]) };
  t.equal(inspect(got), inspect(plain));
  t.equal(JSON.stringify(await read(asResult(price))), '"4.50"');
  t.strictSame(asResult(got), payload);
  got.price = 5;
  t.strictSame([got.price, Object.keys(got), JSON.parse(JSON.stringify(got)).price], [5, Object.keys(value), 5]);

  t.strictSame(read(payload, new Classes([restoring])), value, 'the remedies work for what is stored');
  t.strictSame(read(payload, new Classes({ Other: asJson })), plain);
});

t.test('what its object leaves out is lost', async (t) => {
  for (const way of [ways.arguments, ways.result]) {
    const got = read(encodePayload(new Row(), 'they', undefined, way));
    t.strictSame({ ...got }, new Row()._doc);
    for (const name of ['id', 'role']) t.throws(() => got[name], /it was a member of Row: add \{ class: Row/);
  }
  t.equal(read(asResult(new Row(), new Classes([{ class: Row, asJson: true }]))).id, undefined);
});

t.test('a fromJSON gets the JSON of the instances in its form', async (t) => {
  class Line {
    readonly #price: Price;
    constructor(text: string) {
      this.#price = new Price(text);
    }
    toJSON = () => ({ price: this.#price });
    static fromJSON = ({ price }: { price: string }) => new Line(price);
  }
  const classes = new Classes([Line]);
  t.equal(JSON.stringify(read(encodePayload(new Line('1.00'), 'they', classes), classes)), '{"price":"1.00"}');
});

t.test('what 0.6.0 has stored arrives as before', async (t) => {
  t.strictSame(read(joinPayload('{"price":"4.50"}', '{"price":["fromJSON",null,"Price"]}')), { price: '4.50' });
});

t.test('a schema may accept the JSON, in arguments, signals and a restart', async (t) => {
  const schema = z.object({ price: z.string(), round: z.number().default(1) });
  const bill = task({
    ...{ app: 'a', name: 'bill', schema, idempotencyKey: 'k', signals: { pay: z.string() } },
    async run(args, { waitFor, restart }) {
      return args.round === 1
        ? restart({ price: price as never, round: 2 })
        : [args.price, (await waitFor('pay')).value];
    },
  });
  await onStage(async ({ client, elapse, worker }) => {
    await worker({}, { tasks: [bill] } as object);
    const args = { price: price as never };
    const { id } = await client.submit(bill, args);
    await elapse(5_000);
    await client.signal(bill, args, 'pay', price as never);
    t.strictSame((await client.runs.result(id)).value, ['4.50', '4.50']);
  });
  const strict = task({ app: 'a', name: 'strict', schema: z.instanceof(Price), run() {} });
  await t.rejects(runProcessor(strict, price), remedy);
});

t.test("a client's and a worker's classes hold for calls by name or id", (t) =>
  onStage(async (stage) => {
    const double = async ({ price }: { price: Price }, { waitFor, call }: ProcessorContext): Promise<unknown> => {
      const { value } = await waitFor<Price>('more');
      return [price instanceof Price, value, await call('child', { processor: 'echo', arguments: price })];
    };
    const checked = task({ app: 'a', name: 'checked', schema: z.string(), run: (text) => text });
    await stage.worker({ double, echo: (given: unknown) => given }, { classes: [restoring] });
    await stage.worker({}, { tasks: [checked] } as object);
    const client = stage.newClient({ classes: [restoring] });
    const { id } = await client.runs.submit('a', { processor: 'double', arguments: { price } });
    await client.runs.signal(id, 'more', new Price('1'));
    t.strictSame((await client.runs.result(id)).value, [true, new Price('1'), price]);
    const { value } = await stage.client.runs.result(id);
    t.throws(() => (value as Price[])[1]!.text, remedy);
    t.equal(
      await client.run(checked, price as never),
      '4.50',
      'a worker without the class, whose schema takes the JSON',
    );
    t.throws(() => stage.newClient({ classes: [7 as never] }), /classes has 7/);
  }),
);
