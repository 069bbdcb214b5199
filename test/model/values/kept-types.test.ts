import { noClasses } from '../../../src/model/values/classes.js';
import { parseExactly } from '../../../src/model/values/exact-json.js';
import { fromJson } from '../../../src/model/values/from-json.js';
import { keptTypes } from '../../../src/model/values/kept-types.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const [d1, d2, d3] = ['2020-01-01T00:00:00.000Z', '2021-02-03T04:05:06.000Z', '2022-03-04T00:00:00.000Z'];
const text = (json: unknown): string => JSON.stringify(json);
function kept(before: unknown, types: unknown, now: unknown, given?: unknown): unknown {
  return JSON.parse(
    keptTypes({ json: text(before), types: text(types) }, text(now), given === undefined ? given : text(given)) ||
      'null',
  );
}

type Row = [before: unknown, types: unknown, now: unknown, expected: unknown];
const due = { due: 'Date' };
const rows = [
  { id: 1, due: d1 },
  { id: 2, due: null },
  { id: 3, due: d2 },
];
const [first, second, third] = rows as [object, object, object];
const rowTypes = { '0,2': due };
const money = ['fromJSON', null, 'Money'];
const instance = (inner: unknown): unknown => ['instance', inner, 'Order', []];

const edits: Record<string, Row> = {
  'another field': [{ due: d1, n: 1 }, due, { n: 2, due: d1 }, due],
  'another date': [{ due: d1 }, due, { due: '2021-05-06' }, due],
  'a date to a number': [{ due: d1, at: d1 }, { ...due, at: 'Date' }, { due: 5, at: d1 }, { at: 'Date' }],
  'a date to null': [{ due: d1 }, due, { due: null }, null],
  'a removed date': [{ due: d1 }, due, {}, null],
  'an invalid date': [{ due: null }, due, { due: null, n: 1 }, due],
  'a corrected date': [{ due: null }, due, { due: d1 }, due],
  'still undefined': [{}, { a: 'undefined' }, { b: 1 }, { a: 'undefined' }],
  'undefined to a value': [{}, { a: 'undefined', b: 'undefined' }, { a: 1, b: null }, null],
  'a bigint to a fraction': [[1, 2], { '*': 'bigint' }, [3, 2.5], { 0: 'bigint' }],
  'NaN to a number': ['NaN', 'number', 4, null],
  'an object to an array': [{ 0: d1 }, { 0: 'Date' }, [d1], null],
  'a set with another item': [[d1], ['Set', { '*': 'Date' }], [d1, d2, 3], ['Set', { '0,1': 'Date' }]],
  'an emptied set': [[d1], ['Set', { '*': 'Date' }], [], ['Set', { '*': 'Date' }]],
  'a broken pair': [[['a', d1]], ['Map', { '*': { 1: 'Date' } }], [['a', d1], 7], { 0: { 1: 'Date' } }],
  'damaged base64': [{ base64: 'AA==' }, ['Uint8Array', 'bytes'], { base64: 'A' }, null],
  'an instance without its date': [{ due: d1 }, instance(due), { due: 1 }, instance(null)],
  'a subclass without its Map': [[[1, 2]], instance('Map'), [1], null],
  'the same form for fromJSON': ['4 EUR', money, '5 EUR', money],
  'another form for fromJSON': ['4 EUR', money, 5, null],
  'an inserted row': [rows, rowTypes, [{ id: 0, due: d3 }, ...rows], { '1,3': due }],
  'a removed row': [rows, rowTypes, [second, third], { 1: due }],
  'swapped rows': [rows, rowTypes, [second, first, third], { '1,2': due }],
  'an inserted and an edited row': [
    rows,
    rowTypes,
    [{ id: 0, due: d3 }, { id: 1, due: d3 }, second, third],
    { '1,3': due },
  ],
  'a row that is edited in all fields': [rows, rowTypes, [first, second, { id: 4, due: d3 }], rowTypes],
  'text that looks like a date': [[d1, d2], { 0: 'Date' }, [d3, d1, d2], { 1: 'Date' }],
  'equal items': [[d1, d1], { 0: 'Date' }, [0, d1, d1], { 1: 'Date' }],
  'a new row like all others': [[first], { '*': due }, [third, first], { '*': due }],
  __proto__: [
    JSON.parse(`{"__proto__":"${d1}","a":1}`),
    JSON.parse('{"__proto__":"Date","a":"bigint"}'),
    JSON.parse(`{"__proto__":"${d2}"}`),
    JSON.parse('{"__proto__":"Date"}'),
  ],
  'a Decimal': [['4.50', '1'], { '*': 'Decimal' }, ['5E+2', 4], { 0: 'Decimal' }],
  'a UUID': ['00000000-0000-0000-0000-000000000001', 'UUID', 17, null],
  'a leap day': ['2020-01-01', 'date', '2020-02-29', 'date'],
  'a datetime without its offset': [
    d1,
    ['datetime', null, 'Europe/Berlin'],
    '2020-01-01T10:00',
    ['datetime', null, null],
  ],
  'a time': [['10:00:00'], { '*': 'time' }, ['23:59', null], { 0: 'time' }],
  'a timedelta': [['P1D'], { '*': 'timedelta' }, ['-PT1.5S', null], { 0: 'timedelta' }],
  'a list in a set': [[1], 'set', [1, [2]], null],
  'a tuple in a set': [[[1]], ['set', { '*': 'tuple' }], [[1], [2]], ['set', { '*': 'tuple' }]],
  'a key that is no number': [{ 1: 0 }, ['keys', null, 'literal'], { 1: 0, x: 0 }, ['keys', null, { 1: 'literal' }]],
  'a frozendict to a list': [[{}, {}], { '*': 'frozendict' }, [{ a: 1 }, []], { 0: 'frozendict' }],
  'a frozendict in a set': [[{ a: 1 }], ['set', { '*': 'frozendict' }], [{ a: 2 }], ['set', { '*': 'frozendict' }]],
  'a list in a frozendict in a set': [[{ a: 1 }], ['set', { '*': 'frozendict' }], [{ a: [] }], { '*': 'frozendict' }],
  'raw JSON': [
    [1.5, 'a'],
    { 0: ['rawJSON', null, '1.5'], 1: ['rawJSON', null, '"a"'] },
    [1.5, 'b'],
    { 0: ['rawJSON', null, '1.5'] },
  ],
  'a Temporal value': [[d1, d1], { '*': 'Temporal.Instant' }, [d2, null], { 0: 'Temporal.Instant' }],
  'what toJSON has returned': ['1.5', ['toJSON', null, 'Decimal'], '2.5', ['toJSON', null, 'Decimal']],
  'a boxed number': [[1, 2], { '*': 'boxed' }, [3, {}], { 0: 'boxed' }],
  'an object without a prototype': [{ due: d1 }, ['nullPrototype', due], { a: 1 }, 'nullPrototype'],
  'a deque beyond its limit': [[1], ['deque', null, 1], [1, 2], 'deque'],
  'a field that was unset': [{ a: 1, b: 1 }, { a: 'unset', b: 'unset' }, { a: 2, b: 1 }, { b: 'unset' }],
  'a field that a model had not set': [
    { a: 1, b: 1 },
    ['model', null, 'M', { unset: [['a'], ['b']] }],
    { a: 2, b: 1 },
    ['model', null, 'M', { unset: [['b']] }],
  ],
};

t.test('an edit keeps the types that still fit, with and without the stale types', async (t) => {
  for (const [name, [before, types, now, expected]] of Object.entries(edits)) {
    t.equal(text(kept(before, types, now)), text(expected), name);
    t.equal(text(kept(before, types, now, types)), text(expected), `${name}, stale`);
    t.equal(text(kept(before, types, before)), text(types), `${name}, not edited`);
  }
});

t.test('text that is edited into the wrong form is refused, with its path and the remedy', async (t) => {
  const typos: [name: string, before: unknown, edits: string[]][] = [
    ['Date', d1, ['2031-01-01T09:00:00', '2031-02-31T09:00:00Z', '2031-04-31', 'soon']],
    ['Date', null, ['1.1.2031']],
    ['URL', 'https://shop.test/', ['shop']],
    ['Decimal', '4.50', ['4,50']],
    ['UUID', '00000000-0000-0000-0000-000000000001', ['17']],
    ['date', '2020-01-01', ['2021-02-29']],
    ['time', '10:00:00', ['24:00']],
    ['timedelta', 'P1D', ['P', '1 day']],
  ];
  for (const [name, before, edits] of typos) {
    const types = { list: { '*': name } };
    const message = new RegExp(`text at list\\[0\\] is no valid ${name}: write .*"argumentsTypes": null`);
    for (const now of edits)
      for (const given of [undefined, types])
        t.throws(() => kept({ list: [before] }, types, { list: [now] }, given), message, now);
  }
});

t.test('other types replace the old ones, as far as they fit', async (t) => {
  t.same(kept({ due: d1 }, due, { due: d1, n: 1, m: 'x' }, { n: 'bigint', m: 'bigint' }), { n: 'bigint' });
  t.same(kept({}, null, [d1], { '0,5': 'Date' }), { '*': 'Date' });
  t.equal(kept({ due: d1 }, due, { due: d1 }, null), null);
});

t.test('new arguments with the same types are not taken for moved rows', async (t) => {
  const now = [{ id: 2, due: d3 }, { id: 1, due: null }, third];
  t.same(kept(rows, rowTypes, now, rowTypes), rowTypes);
});

t.test('many rows are followed, and types that multiply are refused', async (t) => {
  const many = Array.from({ length: 20_000 }, (_, id) => ({ id, due: id === 0 ? null : d1 }));
  const from = (start: number): object => ({
    [many
      .slice(1)
      .map((_, i) => start + i)
      .join()]: due,
  });
  t.same(kept(many, from(1), [0, ...many.map((row) => ({ ...row, n: 1 }))]), from(2));
  const wide = { '*': ['instance', null, 'x'.repeat(100_000)] };
  t.throws(() => kept([{}], wide, Array(1_000).fill({})), /too large or too deep to be kept/);
});

t.test('no edit makes the types unfit', async () => {
  const known = Object.values(edits);
  const part = fc.oneof(
    fc.jsonValue({ maxDepth: 2 }),
    fc.constantFrom(...known.flatMap(([before, , now]) => [before, now])),
  );
  const edit = fc.oneof(part, fc.array(part, { maxLength: 4 }), fc.record({ due: part, a: part }));
  await fc.assert(
    fc.property(fc.constantFrom(...known), edit, fc.boolean(), ([before, types], now, isStale) => {
      let left: unknown = null;
      try {
        left = kept(before, types, now, isStale ? types : undefined);
      } catch (error) {
        if (!/the edited text/.test(String(error))) throw error;
      }
      fromJson(parseExactly(text(now), true), text(left), 'the arguments', noClasses);
    }),
    { numRuns: 10_000 },
  );
});
