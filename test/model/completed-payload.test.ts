/** What a sender stores of a value that it has parsed. */
import { randomUUID } from 'node:crypto';
import { deserialize, serialize } from 'node:v8';
import { z } from 'zod';
import { withCompleted } from '../../src/model/completed-payload.js';
import { decodePayload, encodePayload, type PayloadCodec } from '../../src/model/payload.js';
import type { StandardSchema } from '../../src/model/standard-schema.js';
import { asEncoded } from '../../src/model/values/encoded.js';
import t from '../support/tap.js';

const id = z.string().default(() => randomUUID());
const v8: PayloadCodec = { encode: serialize, decode: deserialize };

// biome-ignore lint/suspicious/noExplicitAny: each schema has another output
type Sent = { output: any; stored: any };

async function send(schema: StandardSchema<unknown>, value: unknown, codec?: PayloadCodec): Promise<Sent> {
  const sending = { schema, bytes: encodePayload(value, 'they', codec), format: codec, what: 'they' };
  const use = (output: unknown, bytes: Uint8Array): Sent => {
    return { output, stored: decodePayload(bytes, 'they', codec) };
  };
  return withCompleted(sending, use, (problem) => new Error(problem));
}

t.test('added fields are stored at each depth, beside unknown fields and untransformed values', async (t) => {
  const base = z.object({ id, count: z.string().transform(Number), items: z.array(z.object({ id })) });
  const given = { count: '2', unknown: 1, items: [{}, { id: 'own' }] };
  for (const schema of [base, base.refine(async () => true)]) {
    for (const codec of [undefined, v8]) {
      const { output, stored } = await send(schema, given, codec);
      t.strictSame(stored, { ...given, id: output.id, items: [{ id: output.items[0].id }, { id: 'own' }] });
    }
  }
});

t.test('a default for the whole value, a Date, and a field that was added in place are stored', async (t) => {
  const whole = await send(z.object({ id }).prefault({}), undefined);
  t.strictSame(whole.stored, whole.output);
  const dated = await send(z.object({ at: z.coerce.date().default(() => new Date()) }), {});
  t.strictSame(dated.stored, dated.output);
  const parsed = z.iso.datetime().transform((text) => new Date(text));
  const asText = await send(z.object({ from: z.string(), at: parsed.default(() => new Date()) }), {
    from: new Date(0),
  });
  t.strictSame(asText.stored, { from: new Date(0), at: asText.output.at }, 'also if the schema takes the plain JSON');
  const fill = (value: unknown): unknown =>
    Object.assign(value as object, { id: Reflect.get(value as object, 'id') ?? randomUUID() });
  const filled = await send(z.preprocess(fill, z.any()), {});
  t.strictSame(filled.stored, filled.output);
});

t.test('plain JSON takes only the places that the schema refuses', async (t) => {
  const [at, text] = [new Date(0), new Date(0).toISOString()];
  const row = z.object({
    at: z.iso.datetime(),
    due: z.date(),
    meta: z.any(),
    made: z.date().default(() => new Date()),
  });
  const given = { at, due: at, meta: { ids: new Set([at]) } };
  const { output, stored } = await send(z.object({ rows: z.array(row), tags: z.array(z.string()) }), {
    rows: [given],
    tags: new Set([at]),
  });
  const { made } = output.rows[0];
  t.strictSame(output, { rows: [{ ...given, at: text, made }], tags: [text] });
  t.strictSame(stored.rows, [{ ...given, made }], 'the default is stored');

  const span = z.object({ from: z.any(), to: z.any() }).refine(({ from }) => from === text, { path: ['to'] });
  const compared = await send(z.object({ span, meta: z.any() }), { span: { from: at, to: at }, meta: at });
  t.strictSame(compared.output, { span: { from: text, to: text }, meta: at }, 'a rule names another field');

  const validate = (value: unknown) => {
    const index = (value as unknown[]).findIndex((each) => each !== text);
    return index < 0 ? { value } : { issues: [{ message: 'no text', path: [{ key: index }] }] };
  };
  const stopsEarly = { '~standard': { version: 1, vendor: 'test', validate } } as const;
  t.strictSame((await send(stopsEarly, Array(50).fill(at))).output, Array(50).fill(text));
});

t.test('NaN and the infinities are never text for a schema', async (t) => {
  await t.rejects(send(z.object({ name: z.string() }), { name: Number.NaN }), /name: .*expected string/);
  await t.rejects(send(z.array(z.string()), new Set([1 / 0])), /don't match/);
});

t.test('a field that only a transform makes is not stored, and keeps no default from being stored', async (t) => {
  for (const object of [z.object({ id }), z.strictObject({ id }), z.looseObject({ id })]) {
    const { output, stored } = await send(
      object.transform((given) => ({ ...given, secret: `of ${given.id}` })),
      {},
    );
    t.strictSame(stored, { id: output.id });
  }
});

t.test('a schema that copies all fields stores its defaults, and nothing that a transform makes', async (t) => {
  const copy = (value: unknown): object => ({ ...(value as object) });
  const fields = z.object({ id, isOn: z.boolean().default(true), any: z.any().default(null), n: z.int().catch(7) });
  for (const object of [z.preprocess(copy, fields), z.preprocess((value) => structuredClone(value), fields)]) {
    const { output, stored } = await send(object, {});
    t.strictSame(stored, output);
  }
  const withSecret = (given: object): object => ({ ...given, secret: 'of the sender' });
  const copying = z.preprocess(copy, fields).transform(withSecret);
  for (const schema of [copying, copying.refine(async () => true)]) {
    const { output, stored } = await send(schema, {});
    t.strictSame(stored, { id: output.id, isOn: true, any: null, n: 7 });
  }
  for (const item of [z.record(z.string(), z.string()), z.looseObject({}), z.custom<object>()]) {
    const given = [{ a: '1' }, {}];
    t.strictSame((await send(z.array(item.transform(withSecret)), given)).stored, given);
  }
});

t.test('a default that is no valid input is left out, and the others are stored', async (t) => {
  const schema = z.object({
    id,
    count: z.string().transform(Number).default(5),
    big: z.bigint().default(1n),
    doubled: z
      .number()
      .transform((n) => 2 * n)
      .prefault(1),
  });
  const { output, stored } = await send(schema, {});
  t.strictSame(stored, { id: output.id, big: 1n });
});

t.test('a schema that adds nothing parses once, and bytes keep their digits', async (t) => {
  let parses = 0;
  await send(z.object({ id, count: z.string().transform(() => ++parses) }), { id: 'own', count: '' });
  t.equal(parses, 1);
  const text = '{"n":9007199254740993}';
  t.equal((await send(z.object({ id }), asEncoded(Buffer.from(text)))).stored.n, 9007199254740993n);
});

t.test('a schema is asked only once whether it uses a default, and may throw then', async (t) => {
  let parses = 0;
  const filtered = z.preprocess((list) => (list as string[] | undefined)?.filter(Boolean), z.array(id).default([]));
  const schema = z.object({ count: z.string().transform(() => void parses++), ids: filtered });
  for (const expected of [3, 5]) {
    const { stored } = await send(schema, { count: '' });
    t.strictSame([stored, parses], [{ count: '', ids: [] }, expected]);
  }
});

t.test('a value with a cycle is stored as it is', async (t) => {
  const value: Record<string, unknown> = {};
  value['b'] = value['a'] = value;
  t.strictSame(Object.keys((await send(z.looseObject({}), value, v8)).stored as object), ['a', 'b']);
});
