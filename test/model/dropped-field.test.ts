import { z } from 'zod';
import { droppedField } from '../../src/model/dropped-field.js';
import t from '../support/tap.js';

const jsonOf = (schema: object): unknown =>
  schema instanceof z.ZodType ? z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' }) : schema;
const find = (value: unknown, own: object, kept: object): string | undefined =>
  droppedField(value, jsonOf(own), jsonOf(kept));

const before = z.object({ id: z.string() });
const after = before.extend({ optOut: z.boolean().default(false) });
const ann = { id: 'ann', optOut: true };

t.test('a new field is found at any depth', async (t) => {
  const cases: [(schema: z.ZodObject) => z.ZodType, (value: object) => unknown, string][] = [
    [(each) => each, (each) => each, 'optOut'],
    [(each) => each.strict(), (each) => each, 'optOut'],
    [(each) => each.transform(String), (each) => each, 'optOut'],
    [(each) => z.object({ a: each.nullish() }), (a) => ({ a }), 'a.optOut'],
    [(each) => z.object({ a: z.array(each) }), (each) => ({ a: [{ id: '' }, each] }), 'a[].optOut'],
    [(each) => z.tuple([z.string(), each]), (each) => ['', each], '[].optOut'],
    [(each) => z.record(z.string(), each), (each) => ({ 'ann@example.com': each }), '*.optOut'],
    [(each) => each.and(z.object({ b: z.number() })), (each) => ({ ...each, b: 1 }), 'optOut'],
    [(each) => each.extend({ lacking: z.unknown() }), (each) => each, 'optOut'],
  ];
  for (const [schemaOf, valueWith, field] of cases) {
    t.equal(find(valueWith(ann), schemaOf(before), schemaOf(after)), field);
    t.equal(find(valueWith({ id: 'bob', typo: 1 }), schemaOf(before), schemaOf(after)), undefined, 'both drop it');
    t.equal(find(valueWith(ann), schemaOf(after), schemaOf(before)), undefined, 'it was removed on purpose');
  }
});

t.test('a schema that keeps unknown fields', async (t) => {
  for (const loose of [before.loose(), z.any(), z.record(z.string(), z.unknown()), { type: 'object' }]) {
    t.equal(find(ann, loose, after), undefined);
    t.equal(find(ann, before, loose), '*');
  }
});

t.test('only the members of a union that fit the value count', async (t) => {
  const card = z.object({ kind: z.literal('card'), memo: z.string().optional() });
  const bank = z.object({ kind: z.literal('bank') });
  const own = z.discriminatedUnion('kind', [card, bank]);
  const kept = z.discriminatedUnion('kind', [card, bank.extend({ memo: z.string().optional() })]);
  t.equal(find({ kind: 'bank', memo: '' }, own, kept), 'memo');
  t.equal(find({ kind: 'card', memo: '' }, own, kept), undefined);
  const other = z.object({ other: z.string(), optOut: z.boolean() });
  t.equal(find(ann, z.union([other, before]), z.union([other, after])), 'optOut');
});

t.test('recursive schemas, aliases and alternatives', async (t) => {
  const tree = (node: z.ZodObject): z.ZodType => {
    const schema: z.ZodType = node.extend({ children: z.lazy(() => z.array(schema)).optional() });
    return schema;
  };
  const value = { id: '', children: [{ id: '', children: [ann] }] };
  t.equal(find(value, tree(before), tree(after)), 'children[].children[].optOut');
  const aliased = { properties: { id: {}, opt_out: { 'x-aliases': ['optOut'] } }, required: ['opt_out'] };
  t.equal(find(ann, before, aliased), 'optOut');
  t.equal(find(ann, aliased, after), undefined);
  const single = (only: z.ZodType) => ({ properties: { only: {} }, required: ['only'], 'x-alternative': jsonOf(only) });
  t.equal(find(ann, single(before), single(after)), 'optOut');
});

t.test('a malformed schema keeps everything', async (t) => {
  for (const own of [{ $ref: '#' }, { $ref: '#/no/such' }, { anyOf: 1, required: 2, items: 3 }, { allOf: [null] }])
    t.equal(find(ann, own, after), undefined);
});
