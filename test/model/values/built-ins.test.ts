/** Each class that Node.js has built in keeps its type, or is refused. A new one fails this test until it has an entry. */
import { deepStrictEqual } from 'node:assert';
import { execFileSync } from 'node:child_process';
import { integerDigitsMax } from '../../../src/base/limits.js';
import { decodePayload, encodePayload, ways } from '../../../src/model/payload.js';
import { joinPayload } from '../../../src/model/values/trailer.js';
import t from '../../support/tap.js';

// biome-ignore lint/suspicious/noExplicitAny: the compiler doesn't know all globals
const global: any = globalThis;
// biome-ignore lint/suspicious/noExplicitAny: each test reads other fields
const read = (payload: Uint8Array): any => decodePayload(payload, 'they');
const words = (text: string): string[] => text.trim().split(/\s+/);
const made = (names: string, ...parameters: unknown[]): Record<string, () => unknown> =>
  Object.fromEntries(
    words(names).map((name) => [name, () => new (name.split('.').reduce((at, key) => at[key], global))(...parameters)]),
  );
const temporal = (kind: string, text: string) => ({ [`Temporal.${kind}`]: () => global.Temporal[kind].from(text) });

const kept: Record<string, () => unknown> = {
  Object: () => Object.assign(Object.create(null), { a: new Date(0), b: 1 }),
  JSON: () => ['1.10', '12345678901234567890123', '"a"'].map(global.JSON.rawJSON),
  BigInt: () => [7n, Object(7n)],
  Buffer: () => Buffer.of(1),
  DataView: () => new DataView(new ArrayBuffer(2)),
  AggregateError: () => new AggregateError([new RangeError('r')], 'all'),
  SuppressedError: () => new SuppressedError(new TypeError('t'), new RangeError('r'), 'both'),
  DOMException: () => new DOMException('late', 'TimeoutError'),
  ...made('Array Number String Boolean Date ArrayBuffer', 0),
  ...made('Error EvalError RangeError ReferenceError SyntaxError TypeError URIError RegExp URL', 'http://a.test/'),
  ...made('Map Set', [[1, 2]]),
  ...made('Int8Array Uint8Array Uint8ClampedArray Int16Array Uint16Array Int32Array Uint32Array', [1]),
  ...made('Float16Array Float32Array Float64Array', [0.1, Number.NaN]),
  ...made('BigInt64Array BigUint64Array', [1n]),
  ...temporal('Instant', '2020-01-31T00:00:00.123456789Z'),
  ...temporal('ZonedDateTime', '2020-10-25T02:30+01:00[Europe/Berlin][u-ca=japanese]'),
  ...temporal('PlainDate', '2030-01-05'),
  ...temporal('PlainTime', '09:00'),
  ...temporal('PlainDateTime', '2030-01-05T09:00'),
  ...temporal('PlainYearMonth', '2030-01'),
  ...temporal('PlainMonthDay', '02-29'),
  ...temporal('Duration', '-P1Y2DT0.000000001S'),
};

/** They arrive as their built-in parent, with their names. */
const errors = made(
  'WebAssembly.CompileError WebAssembly.LinkError WebAssembly.RuntimeError WebAssembly.SuspendError',
  'no',
);

const key = await crypto.subtle.generateKey({ name: 'AES-GCM', length: 128 }, true, ['encrypt']);

const refused: Record<string, () => unknown> = {
  Function: () => () => {},
  Symbol: () => Object(Symbol('a')),
  Promise: () => Promise.resolve(),
  Iterator: () => [1].values(),
  AbortSignal: () => AbortSignal.abort(),
  Crypto: () => crypto,
  SubtleCrypto: () => crypto.subtle,
  CryptoKey: () => key,
  Navigator: () => navigator,
  ReadableStreamDefaultReader: () => new ReadableStream().getReader(),
  WritableStreamDefaultWriter: () => new WritableStream().getWriter(),
  ...made(`WeakMap WeakSet URLSearchParams AbortController EventTarget TextEncoder TextDecoder TransformStream
    WritableStream ReadableStream TextEncoderStream TextDecoderStream Blob URLPattern FormData Headers Response
    DisposableStack AsyncDisposableStack SharedArrayBuffer QuotaExceededError`),
  ...made('WeakRef FinalizationRegistry PerformanceObserver', () => {}),
  ...made('Event CustomEvent MessageEvent CloseEvent ErrorEvent Request', 'http://a.test/'),
  ...made('ByteLengthQueuingStrategy CountQueuingStrategy', { highWaterMark: 1 }),
  ...made('CompressionStream DecompressionStream', 'gzip'),
  ...made('File', [], 'a.txt'),
  ...made(
    `Intl.DateTimeFormat Intl.NumberFormat Intl.Collator Intl.PluralRules Intl.RelativeTimeFormat Intl.ListFormat
    Intl.Locale Intl.Segmenter Intl.DurationFormat`,
    'en',
  ),
  ...made('Intl.DisplayNames', 'en', { type: 'region' }),
  ...made('WebAssembly.Memory WebAssembly.Table', { initial: 0, element: 'anyfunc' }),
  ...made('WebAssembly.Global WebAssembly.Tag', { value: 'i32', parameters: [] }),
  ...made('WebAssembly.Module', Buffer.from('0061736d01000000', 'hex')),
};

/** They have `toJSON`, so they follow the rule of any class with that. */
const withJson = words('Performance PerformanceEntry PerformanceMark PerformanceMeasure PerformanceResourceTiming');

/** Namespaces, constants, and the handles of connections and running things. */
const noData = words(`Infinity NaN Math Atomics Reflect Proxy Intl Temporal Temporal.Now WebAssembly WebAssembly.JSTag
  WebAssembly.Instance WebAssembly.Exception WebAssembly.Suspending TransformStreamDefaultController
  WritableStreamDefaultController ReadableStreamBYOBReader ReadableStreamBYOBRequest ReadableByteStreamController
  ReadableStreamDefaultController BroadcastChannel MessageChannel MessagePort PerformanceObserverEntryList WebSocket Storage`);

t.test('each global has an entry', async (t) => {
  // Other tests have added globals to this process.
  const list = `const names = (holder, start = '') => Object.getOwnPropertyNames(holder).filter((name) => /^[A-Z]/.test(name)).map((name) => start + name);
    [names(globalThis), ...['Temporal', 'Intl', 'WebAssembly'].map((name) => names(globalThis[name], name + '.'))].flat().join(' ')`;
  const names = words(execFileSync(process.execPath, ['--print', list], { encoding: 'utf8' }));
  const known = new Set([...Object.keys({ ...kept, ...errors, ...refused }), ...withJson, ...noData]);
  t.strictSame(
    names.filter((name) => !known.has(name)),
    [],
  );
});

t.test('data keeps its type, in arguments and in results', async (t) => {
  for (const [name, make] of Object.entries(kept)) {
    const value = make();
    for (const way of [ways.arguments, ways.result]) {
      const got = read(encodePayload({ value }, 'they', undefined, way)).value;
      deepStrictEqual(got, value, name);
      // That comparison ignores the content of Temporal's values.
      if (name.startsWith('Temporal.')) t.equal(String(got), String(value));
    }
  }
  t.equal(Buffer.from(encodePayload(kept['JSON']!(), 'they')).toString().trim(), '[1.10,12345678901234567890123,"a"]');
  for (const make of Object.values(errors)) {
    const value = make() as Error;
    t.match(read(encodePayload(value, 'they')), { name: value.name, message: 'no' });
  }
});

t.test('any other object is refused in arguments, and lost in a result', async (t) => {
  for (const [name, make] of Object.entries(refused)) {
    t.throws(() => encodePayload({ value: make() }, 'they'), /they can't have .* at value.*: \w/, name);
    const got = read(encodePayload({ value: make() }, 'they', undefined, ways.result));
    t.throws(() => encodePayload(got, 'they'), /a member of an earlier result/, name);
  }
  const mark = read(encodePayload(new PerformanceMark('a', { startTime: 5 }), 'they'));
  t.match(mark, { name: 'a', startTime: 5 });
});

t.test('a subclass of Date with a zone of its own loses only what depends on that', async (t) => {
  class Zoned extends Date {
    readonly zone = 'Asia/Tokyo';
    override getHours(): number {
      return this.getUTCHours() + 9;
    }
  }
  const got = read(encodePayload(new Zoned(5), 'they'));
  t.strictSame([got.getTime(), read(encodePayload(got, 'they')).toJSON()], [5, new Date(5).toJSON()]);
  for (const use of [() => got.zone, () => got.getHours()]) t.throws(use, /it was a member of Zoned/);
});

t.test("a zoned time stays the same instant if its zone's rules have changed", async (t) => {
  const got = read(joinPayload('"2030-07-01T12:00:00+01:00[Europe/Berlin]"', '"Temporal.ZonedDateTime"'));
  t.equal(String(got), '2030-07-01T13:00:00+02:00[Europe/Berlin]');
  t.throws(() => read(joinPayload('"2030-02-31"', '"Temporal.PlainDate"')), /don't fit the types/);
});

t.test('a runtime without Temporal loses its values, but passes them on', async (t) => {
  const payload = encodePayload({ day: global.Temporal.PlainDate.from('2030-01-05') }, 'they');
  const own = Object.getOwnPropertyDescriptor(global, 'Temporal')!;
  delete global.Temporal;
  try {
    const got = read(payload);
    t.throws(() => got.day, /day in they has not arrived.*a runtime that has Temporal/);
    t.strictSame(encodePayload(got, 'they'), payload);
  } finally {
    Object.defineProperty(global, 'Temporal', own);
  }
});

t.test('an integer has a limit of digits, which a stored one may exceed', async (t) => {
  const limit = 10n ** BigInt(integerDigitsMax);
  t.strictSame(read(encodePayload([limit - 1n, 1n - limit], 'they')), [limit - 1n, 1n - limit]);
  for (const n of [limit, -limit, global.JSON.rawJSON(String(limit))]) {
    t.throws(() => encodePayload({ n }, 'they'), /an integer of more than 4000 digits at n: send it as text/);
    t.throws(() => read(encodePayload({ n }, 'they', undefined, ways.result)).n, /more than 4000 digits/);
  }
  t.equal(read(joinPayload(String(limit), '"bigint"')), limit);
});
