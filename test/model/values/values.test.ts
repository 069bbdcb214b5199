/** What `encodePayload` and `decodePayload` make of values. */
import { deepStrictEqual } from 'node:assert';
import { inspect } from 'node:util';
import { runInNewContext } from 'node:vm';
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { decodePayload, encodePayload, resultValue, ways } from '../../../src/model/payload.js';
import { Classes } from '../../../src/model/values/classes.js';
import { keptTypes } from '../../../src/model/values/kept-types.js';
import { joinPayload, shownPayload, splitPayload } from '../../../src/model/values/trailer.js';
import { carriedValue, classes, Declined, Order } from '../../support/carried-values.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const listed = new Classes(classes);
const asArguments = (value: unknown, format?: Classes): Uint8Array => encodePayload(value, 'they', format);
const asResult = (value: unknown, format?: Classes): Uint8Array => encodePayload(value, 'they', format, ways.result);
// biome-ignore lint/suspicious/noExplicitAny: each test reads other fields
const read = (payload: Uint8Array, format?: Classes): any => decodePayload(payload, 'they', format);
const text = (payload: Uint8Array): string => Buffer.from(payload).toString();

t.test('any carried value arrives equal, and its payload is JSON or its own bytes', async (t) => {
  fc.assert(
    fc.property(carriedValue, (value) => {
      const payload = asArguments(value, listed);
      deepStrictEqual(read(payload, listed), value);
      deepStrictEqual(resultValue(asResult(value, listed), listed), value);
      if (Buffer.isBuffer(value)) deepStrictEqual(Buffer.from(splitPayload(payload).body), value);
      else if (value !== undefined) JSON.parse(text(payload));
    }),
    { numRuns: 3_000 },
  );
  t.pass();
});

t.test('plain data has no trailer, and other JSON has all the content', async (t) => {
  const plain = { a: [1, 'b', null], date: '1970-01-01T00:00:00.000Z', base64: 'AA==', large: [2 ** 53, 1e300] };
  t.equal(text(asArguments(plain)), JSON.stringify(plain));
  const value = {
    at: new Date(0),
    tags: new Set([1n]),
    prices: new Map([['tea', Number.NaN]]),
    id: 2 ** 60,
    pdf: Buffer.of(0),
  };
  t.equal(
    text(asArguments(value)).trimEnd(),
    '{"at":"1970-01-01T00:00:00.000Z","tags":[1],"prices":[["tea","NaN"]],"id":1152921504606846976,"pdf":{"base64":"AA=="}}',
  );
  const rows = Array.from({ length: 1_000 }, () => ({ at: new Date() }));
  t.equal(splitPayload(asArguments(rows)).types, '{"*":{"at":"Date"}}');
});

t.test('the places of many dates are listed only if the value has other types, or text like a date', async (t) => {
  const row = { created: new Date(0), changed: [null, new Date(1)], deleted: new Date(2), note: 'soon' };
  t.equal(splitPayload(asArguments(row)).types, '"dates"');
  for (const other of [1, 1n, new Date(0).toISOString(), [new Date(0).toISOString()], new Date(8e15)]) {
    deepStrictEqual(read(asArguments({ ...row, other })), { ...row, other });
  }
  const old = { json: JSON.stringify(row), types: '"dates"' };
  const edited = JSON.stringify({ ...row, deleted: 7, note: new Date(0) });
  for (const given of [undefined, old.types]) {
    t.equal(keptTypes(old, edited, given), '{"created":"Date","changed":{"1":"Date"}}');
    t.equal(keptTypes(old, old.json, given), old.types);
  }
});

t.test('values from another realm, subclasses and odd dates keep their type', async (t) => {
  const foreign = runInNewContext('({ at: new Date(0), ids: new Set([1]), why: new TypeError("no"), list: [/a/] })');
  deepStrictEqual(read(asArguments(foreign)), {
    at: new Date(0),
    ids: new Set([1]),
    why: new TypeError('no'),
    list: [/a/],
  });
  deepStrictEqual(read(asArguments([new (class extends Map<number, number> {})([[1, 2]]), Object('a')])), [
    new Map([[1, 2]]),
    'a',
  ]);
  t.ok(Number.isNaN(read(asArguments(new Date('soon'))).getTime()));
  const row = { dataValues: 'hidden', toJSON: () => ({ at: new Date(0) }) };
  deepStrictEqual(read(asArguments({ row })), { row: { at: new Date(0) } });
});

t.test('an error keeps its stack, its fields and its built-in class', async (t) => {
  const sent = Object.assign(new AggregateError([new DOMException('late', 'TimeoutError')], 'all'), { code: 'E' });
  const got = read(asArguments(sent));
  t.strictSame([got.constructor, got.stack, Object.keys(got)], [AggregateError, sent.stack, ['code']]);
  t.strictSame([got.errors[0].constructor, got.errors[0].name, got.errors[0].code], [DOMException, 'TimeoutError', 23]);
  t.equal(read(asArguments(new Declined('no'))).constructor, Error, 'a class that is not listed');
});

t.test('an integer is a bigint if a number would print other digits', async (t) => {
  const long = '9007199254740993';
  for (let at = 0; at < 17; at++) t.equal(read(Buffer.from(`${' '.repeat(at)}${long}`)), BigInt(long));
  const others = `[${2 ** 53},${2 ** 60},"a\\" ${long}",${long}.5,1e-${long},${'9'.repeat(21)}]`;
  deepStrictEqual(read(Buffer.from(others)), JSON.parse(others));
  const nested = read(Buffer.from(`{"a":"\\\\","__proto__":[-${long},18446744073709551615]}`));
  deepStrictEqual(Object.values(nested), ['\\', [-BigInt(long), 2n ** 64n - 1n]]);
});

t.test('arguments refuse what cannot be carried, with its path', async (t) => {
  const cycle = { items: [{}] };
  cycle.items[0] = { owner: cycle };
  const refusals: [unknown, RegExp][] = [
    [{ a: [{ 'b c': () => {} }] }, /a function at a\[0\]\["b c"\]: leave it out/],
    [{ order: new Order() }, /a member of Order that can't be sent at order\.total: .*classes/],
    [{ query: new URLSearchParams('a=1') }, /URLSearchParams .* at query\./],
    [new Map([[1, Symbol('s')]]), /a symbol at \[0\]\[1\]/],
    [cycle, /a cycle at items\[0\]\.owner/],
    [{ user: Promise.resolve() }, /a Promise at user: await it first/],
    [Array.from({ length: 100_000 }).reduce((inner) => [inner], []), /call stack/],
  ];
  for (const [value, message] of refusals) t.throws(() => asArguments(value), { code: ErrorCode.INVALID, message });
  class Filters {
    apply() {}
  }
  deepStrictEqual(read(asArguments({ filters: new Filters() })), { filters: {} }, "methods don't count");
  t.throws(() => asResult([Promise.resolve()]), /use await Promise\.all/);
  t.throws(() => asResult(() => {}), /a function/);
});

t.test('in a result, only reading a lost part throws, also after it was sent on', async (t) => {
  const sent = {
    order: new Order([1]),
    close() {},
    later: Promise.resolve(),
    hooks: [() => {}],
    response: new Response(''),
  };
  const first = read(asResult(sent));
  for (const got of [first, read(asResult(first))]) {
    t.throws(() => got.order.total, /order\.total in they has not arrived/);
    t.throws(() => got.close, /close in they has not arrived/);
    t.throws(() => got.later, /later in they/);
    t.throws(() => got.hooks[0](), /hooks\[0\] in they/);
    t.throws(() => got.response.status, /response\.status in they/);
    t.throws(() => Array.from(got.response), /response/);
    t.same(Object.keys({ ...got }), ['order', 'hooks', 'response']);
    t.match(inspect(got), /prices: \[ 1 \]/);
  }
  t.throws(() => asArguments(first.order), /at total/);
  first.order.total = 1;
  deepStrictEqual(read(asArguments(first.order)), { prices: [1], total: 1 });
});

t.test('only a reader that lists a class restores it', async (t) => {
  class Money {
    readonly #cents: bigint;
    constructor(cents: bigint) {
      this.#cents = cents;
    }
    toJSON = () => this.#cents;
    static fromJSON = (cents: bigint) => new Money(cents);
  }
  class Rush extends Order {
    get fee() {
      return 1;
    }
  }
  const renamed = new Classes({ Bill: Order, Money });
  const payload = asResult({ order: new Rush([2, 3]), price: new Money(5n) }, renamed);
  const got = read(payload, renamed);
  t.strictSame([got.order.constructor, got.order.total, got.price.toJSON()], [Order, 5, 5n]);
  t.throws(() => got.order.fee, /Rush/);
  const plain = read(payload, listed);
  t.strictSame([plain.order.constructor, plain.price], [Object, 5n]);
  t.throws(() => plain.order.total, /add Bill to the classes/);
  for (const bad of [Order, [() => {}], [undefined], [class Order {}, Order]])
    t.throws(() => new Classes(bad), /^classes/);
});

t.test('bytes that taskd has shown stand for their payload, but only as arguments', async (t) => {
  for (const value of [{ at: new Date(0) }, { plain: 1 }, Buffer.from('1'), Buffer.of(), undefined]) {
    const shown = shownPayload(asArguments(value));
    deepStrictEqual([read(shown), read(asArguments(shown))], [value, value]);
    deepStrictEqual(resultValue(asResult(shown)), Buffer.from(shown));
    t.notMatch(text(shown), /\s/);
  }
  const likePayload = Buffer.from(asArguments(new Date(0)));
  deepStrictEqual([read(asArguments(likePayload)), resultValue(asResult(likePayload))], [likePayload, likePayload]);
});

t.test('types that do not fit are refused, and reach no prototype', async (t) => {
  const misfits = [
    ['{"at":7}', '{"at":"Date"}'],
    ['"soon 1"', '"Date"'],
    ['[]', '{"0":"Date"}'],
    ['1.5', '"bigint"'],
    ['{"base64":"*"}', '["Uint8Array","bytes"]'],
    ['{}', '{"__proto__":{"polluted":"undefined"}}'],
    ['{}', '{"constructor":{"prototype":{"polluted":"undefined"}}}'],
    ['{}', '{'],
  ];
  for (const [json, types] of misfits) t.throws(() => read(joinPayload(json!, types!)), /don't fit the types/, types!);
  t.notOk('polluted' in {});
  deepStrictEqual(
    read(joinPayload('[["1.5"]]', '["tuple",{"*":["set",{"*":"Decimal"}]}]')),
    [['1.5']],
    "Python's names",
  );

  const names = [
    'Date',
    'Map',
    'Set',
    'Error',
    'bytes',
    'lost',
    'lostMembers',
    'instance',
    'fromJSON',
    'undefined',
    'bigint',
  ];
  const word = fc.constantFrom(...names, '__proto__', 'constructor', '*', '0', 'name', 'message', 'Order');
  const tree = fc.anything({ key: word, values: [word, fc.constant(null), fc.nat(2)], maxDepth: 4 });
  fc.assert(
    fc.property(tree, tree, (json, types) => {
      try {
        read(joinPayload(JSON.stringify(json), JSON.stringify(types)), listed);
      } catch (error) {
        if (!isTaskdError(error)) throw error;
      }
      return Object.keys(Object.prototype).length === 0;
    }),
    { numRuns: 5_000 },
  );
});
