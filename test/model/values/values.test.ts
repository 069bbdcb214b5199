/** What `encodePayload` and `decodePayload` make of values. */
import { deepStrictEqual } from 'node:assert';
import { EventEmitter } from 'node:events';
import { inspect } from 'node:util';
import { runInNewContext } from 'node:vm';
import { z } from 'zod';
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

class Cents {
  readonly #count: number;
  constructor(count: number) {
    this.#count = count;
  }
  toString(): string {
    return `${this.#count}`;
  }
}

t.test('any carried value arrives equal, and its payload is JSON or its own bytes', async (t) => {
  await fc.assert(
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
    Object('a'),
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

t.test('an error in a value loses its credentials at any depth, as a thrown one does', async (t) => {
  const request = () => ({ method: 'get', url: 'https://shop.test/?key=hush', headers: { authorization: 'hush' } });
  class HttpError extends Error {
    readonly config = request();
    readonly response = { status: 402, data: { at: new Date(0) }, config: this.config, request: new EventEmitter() };
    readonly card = '4242 hush';
    get isFinal(): boolean {
      return true;
    }
    toJSON(): object {
      return { config: request(), card: '4242' };
    }
  }
  const details = {
    links: ['db://me:hush@db.test', new URL('https://me:hush@shop.test/')],
    settings: new Map([['password', 'hush']]),
    errors: { password: 'is too short' },
    stderr: Buffer.from('db://me:hush@db.test'),
  };
  const sent = [
    Object.assign(new Error('db://me:hush@db.test', { cause: new HttpError() }), details),
    { secret: 'own' },
  ];
  for (const payload of [asResult(sent), asArguments(sent)]) {
    t.notMatch(text(payload), /hush/);
    const [{ cause, errors, stderr }, beside] = read(payload);
    t.strictSame([cause.response.status, cause.response.data, cause.card], [402, { at: new Date(0) }, '4242']);
    t.strictSame([errors, stderr, beside], [details.errors, '[redacted]', { secret: 'own' }]);
    t.throws(() => cause.isFinal, /isFinal in they has not arrived/);
  }
});

t.test('an error in a result keeps its hidden fields, and loses only a field that has a cycle', async (t) => {
  const { error } = z.string().safeParse(1);
  const got = read(asResult({ error })).error;
  t.strictSame([got.issues, { ...got }], [error!.issues, { ...error }]);

  const peers = Array.from({ length: 30 }, () => ({ peers: [] as object[] }));
  for (const each of peers) each.peers = peers;
  const sent = { failed: Object.assign(new Error('odd', { cause: peers }), { at: new Date(0) }), next: [1n] };
  const first = read(asResult(sent));
  for (const { failed, next } of [first, read(asResult(first))]) {
    t.throws(() => failed.cause, /failed\.cause in they has not arrived/);
    t.strictSame([{ ...failed }, next], [{ at: new Date(0) }, [1n]]);
    t.match(inspect(failed), /odd/);
  }
  t.throws(() => asArguments(sent), /a cycle at failed\.cause/);
  t.throws(() => asResult([new Error('odd'), peers]), /a cycle at \[1\]\[0\]\.peers: /);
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
    [{ where: { tenant: 7, [Symbol.for('or')]: [{ a: 1 }] } }, /the key Symbol\(or\) at where: send its content under/],
    [[Object.assign(Object.create(null), { [Symbol('gt')]: 5 })], /the key Symbol\(gt\) at \[0\]/],
    [{ a: 1, [Symbol('b')]: 2 }, /the key Symbol\(b\): send its content under a name/],
    [{ rows: Object.assign([1], { count: 3 }) }, /a member of an array .* at rows\.count/],
    [{ price: new Cents(5) }, /a member of Cents .* at price\.toString: .*fromJSON/],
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

t.test("a query's condition under a symbol is lost in a result, and a library's hook is left out", async (t) => {
  const or = Symbol.for('or');
  const first = read(asResult({ where: { tenant: 7, [or]: [{ a: 1 }] } }));
  for (const { where } of [first, read(asResult(first))]) {
    t.throws(() => where[or], /where\["Symbol\(or\)"\] in they has not arrived/);
    t.throws(() => ({ ...where }), /has not arrived/, 'no copy lacks the condition');
    t.match(inspect(where), /tenant: 7/);
  }
  t.throws(() => asArguments(first), /the key Symbol\(or\) at where/);
  const row = { id: 1, [inspect.custom]: () => 'row', [Symbol.toStringTag]: 'Row' };
  Object.defineProperty(row, Symbol('state'), { value: {} });
  for (const encode of [asArguments, asResult]) t.equal(text(encode(row)), '{"id":1}');
});

t.test('any other symbol key throws when it is read, also after it was sent on', async (t) => {
  for (const key of [Symbol('id'), Symbol(), Symbol.for('id')]) {
    class Entity {
      readonly a = 1;
      readonly [key] = 2;
    }
    const first = read(asResult({ row: { a: 1, close() {}, [key]: 2 }, entity: new Entity() }));
    for (const { row } of [first, read(asResult(first))]) {
      t.throws(() => row[key], /row\["Symbol\((id)?\)"\] in they has not arrived, because its key is a symbol/);
      t.throws(() => row.close, /has not arrived/);
      deepStrictEqual([row, { ...row }, row[Symbol('other')]], [{ a: 1 }, { a: 1 }, undefined]);
      // Newer versions of Node.js say that it is a proxy.
      t.match(inspect(row), /^(Proxy\()?\{ a: 1 \}\)?$/);
    }
    t.throws(() => asArguments(first.row), /an earlier result/);
    for (const entity of [first.entity, read(asArguments(new Entity()))]) t.throws(() => entity[key], /is a symbol/);
    first.row[key] = 3;
    t.equal(first.row[key], 3);
  }
  const key = Symbol('KEY');
  t.throws(() => read(asResult({ a: 1, [key]: { id: 7 } }))[key], /has not arrived/);
});

t.test("a listed class's getter is lost if it reads a field under a symbol", async (t) => {
  const count = Symbol('count');
  class Stock extends EventEmitter {
    readonly [count] = 3;
    get left(): number {
      return this[count];
    }
  }
  const stocks = new Classes([Stock]);
  t.throws(() => asArguments(new Stock(), stocks), /a member of Stock .* at left: .*fromJSON/);
  t.throws(() => read(asResult(new Stock(), stocks), stocks).left, /left in they has not arrived/);
});

t.test('extra fields of an array and conversions to text throw in a result', async (t) => {
  class Rows extends Array<number> {}
  class Name {
    readonly first = 'Ada';
    toString(): string {
      return this.first;
    }
  }
  const hidden = { rows: Object.defineProperty(Rows.of(1), 'count', { value: 3 }), name: new Name() };
  const got = read(asResult({ match: /(?<n>a)/.exec('a'), query: new URLSearchParams('a=1'), price: new Cents(5) }));
  t.throws(() => got.match.groups, /match\.groups in they has not arrived/);
  t.strictSame([...got.match], ['a', 'a']);
  t.throws(() => `${got.query}`, /query\.toString in they/);
  t.throws(() => got.price + 1, /price\.valueOf in they/);
  const first = read(asResult(hidden));
  for (const { rows, name } of [first, read(asArguments(hidden))]) {
    t.throws(() => rows.count, /rows\.count in they/);
    t.throws(() => `${name}`, /name\.toString in they/);
  }
  deepStrictEqual(read(asArguments(first)), { rows: [1], name: { first: 'Ada' } });
});

t.test('a listed class sends only what its toJSON shows', async (t) => {
  class User {
    readonly id = 1;
    readonly hash = 'hush';
    readonly born = new Date(0);
    toJSON(): object {
      const { hash: _, ...fields } = this;
      return { ...fields, born: this.born.getTime() };
    }
  }
  class Point {
    x = 1n;
    toJSON(): object {
      return { x: this.x };
    }
  }
  class Day extends Date {}
  const both = new Classes([User, Point, Day]);
  const payload = asResult(new User(), both);
  t.notMatch(text(payload), /hush/);
  for (const got of [read(payload, both), read(asResult(read(payload, both), both), both)]) {
    t.strictSame([got instanceof User, got.id, JSON.stringify(got)], [true, 1, '{"id":1,"born":0}']);
    for (const key of ['hash', 'born']) t.throws(() => got[key], /has not arrived.*static fromJSON/);
  }
  t.throws(() => asArguments(new User(), both), /a member of User .* at hash: .*static fromJSON/);
  deepStrictEqual(read(asArguments([new Point(), new Day(0)], both), both), [new Point(), new Day(0)]);
});

t.test('a subclass or a class with private fields is refused or marked, with the remedy', async (t) => {
  class Gift extends Order {
    override get total(): number {
      return 0;
    }
  }
  class Special extends Order {}
  const both = new Classes([Order, Cents]);
  for (const order of [new Gift(), new Special()])
    t.throws(() => asArguments({ order }, both), /would arrive as Order at order: add \w+ to the task's classes/);
  t.throws(() => asArguments([new Cents(5)], both), /at \[0\]\.toString: give Cents toJSON\(\) and a static fromJSON/);
  const [gift, price] = read(asResult([new Gift([30]), new Cents(5)], both), both);
  t.throws(() => gift.total, /member of Gift/);
  t.throws(() => `${price}`, /private fields, give it toJSON/);
});

t.test('an entry gives fromJSON and toJSON for the class of a library', async (t) => {
  const entries = new Classes([
    { class: URLSearchParams, toJSON: String, fromJSON: (query: string) => new URLSearchParams(query) },
    {
      class: Cents,
      toJSON: (cents: Cents) => BigInt(`${cents}`),
      fromJSON: (count: bigint) => new Cents(Number(count)),
    },
  ]).with(listed);
  const payload = asArguments([new URLSearchParams('a=1'), new Cents(5)], entries);
  t.strictSame(read(payload, entries).map(String), ['a=1', '5']);
  t.throws(() => read(payload).map(String), /instance of URLSearchParams: add \{ class: URLSearchParams, fromJSON/);
  for (const bad of [{ class: Cents, fromJSON: String }, { class: Cents, toJSON: String }, { fromJSON: String }])
    t.throws(() => new Classes([bad]), /classes/);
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
  t.equal(plain.order.constructor, Object);
  t.throws(() => plain.price, /price in they has not arrived.*class: Money/);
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
    ['"2031-02-31T09:00:00Z"', '"Date"'],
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
    [new Set(['1.5'])],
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
    'hiddenMembers',
    'lostSymbols',
    'instance',
    'fromJSON',
    'undefined',
    'bigint',
  ];
  const word = fc.constantFrom(...names, '__proto__', 'constructor', '*', '0', 'name', 'message', 'Order');
  const tree = fc.anything({ key: word, values: [word, fc.constant(null), fc.nat(2)], maxDepth: 4 });
  await fc.assert(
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
