import { taskd } from '../../../src/net/wire/generated/messages.js';
import protobuf from '../../../src/net/wire/protobuf.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import t from '../../support/tap.js';

const { HelloOk, Heartbeat, ClaimRequest } = taskd;

t.test('64-bit integers up to 2^53 - 1 are encoded and decoded as numbers', (t) => {
  const random = new SeededRandom(5);
  const values = [0, 1, 127, 128, 2 ** 28 - 1, 2 ** 28, 2 ** 32, 2 ** 35, 2 ** 49, 2 ** 53 - 1];
  for (let i = 0; i < 2_000; i++) values.push(Math.floor(random.unit() * 2 ** random.below(54)));
  for (const value of values) {
    const bytes = HelloOk.encode({ incarnation: value }).finish();
    if (HelloOk.decode(bytes).incarnation !== value) t.fail(`${value}`);
    const fixed = Heartbeat.encode({ opaque: value }).finish();
    if (Heartbeat.decode(fixed).opaque !== value) t.fail(`${value} fixed`);
    const reader = new protobuf.Reader(bytes.subarray(1));
    if (value > 0) {
      let expected = 0n;
      for (let i = 0, shift = 0n; i < bytes.length - 1; i++, shift += 7n)
        expected |= BigInt(bytes[i + 1]! & 127) << shift;
      if (expected !== BigInt(value) || reader.uint64() !== value) t.fail(`${value} as a varint`);
    }
  }
  const list = ClaimRequest.encode({ running: values }).finish();
  t.same(ClaimRequest.decode(list).running, values, 'packed');
  t.end();
});

t.test('other values are refused, both when encoding and when decoding', (t) => {
  for (const value of [2 ** 53, -1, 1.5, Number.NaN, 5n, '5']) {
    t.throws(() => HelloOk.encode({ incarnation: value as number }), RangeError, String(value));
    t.throws(() => Heartbeat.encode({ opaque: value as number }), RangeError, String(value));
    t.throws(() => ClaimRequest.encode({ running: [value as number] }), RangeError, String(value));
  }
  const varint = (...groups: number[]): Uint8Array => Uint8Array.of(0x10, ...groups);
  const full = new Array<number>(7).fill(0xff);
  t.equal(HelloOk.decode(varint(...full, 0x0f)).incarnation, 2 ** 53 - 1);
  t.throws(() => HelloOk.decode(varint(...full, 0x1f)), RangeError, '2^54 - 1');
  t.throws(() => HelloOk.decode(varint(...full, 0xff, 0xff, 0x01)), RangeError, '2^64 - 1');
  t.throws(() => HelloOk.decode(varint(0xff, 0xff)), RangeError, 'cut off');
  t.throws(() => Heartbeat.decode(Uint8Array.of(9, 0, 0, 0, 0, 0, 0, 0x20, 0)), RangeError, '2^53 fixed');
  t.end();
});

t.test('deep nesting, unknown fields and the key `__proto__` do no harm', (t) => {
  let nested: Uint8Array = new Uint8Array(0);
  for (let depth = 0; depth < 200; depth++) nested = Buffer.concat([Uint8Array.of(0x0b), nested, Uint8Array.of(0x0c)]);
  t.throws(() => taskd.Empty.decode(nested), 'groups 200 deep');
  const unknown = taskd.Empty.decode(Uint8Array.of(0xfa, 0x01, 2, 1, 2, 0x78, 5));
  t.equal(unknown.deadlineMs, 5, 'the field after an unknown field is read');
  t.equal(unknown.$unknowns, undefined, 'the unknown field is not kept');
  const bytes = Buffer.from(taskd.Instance.encode({ metadata: { ab: 'x' } }).finish());
  const key = Buffer.from('__proto__');
  const entry = Buffer.concat([Uint8Array.of(0x0a, key.length), key, Uint8Array.of(0x12, 1, 0x79)]);
  const map = taskd.Instance.decode(Buffer.concat([bytes, Uint8Array.of(0x42, entry.length), entry]));
  t.equal(map.metadata['ab'], 'x');
  t.equal(({} as Record<string, unknown>)['y'], undefined);
  t.equal(Object.getPrototypeOf(map.metadata), Object.prototype);
  t.end();
});

t.test('a number above the range of a 32-bit field becomes its largest value', (t) => {
  const max = 2 ** 32 - 1;
  for (const value of [max, 2 ** 32, 2 ** 32 + 1, 2 ** 53, Number.POSITIVE_INFINITY]) {
    const report = taskd.RunReport.decode(taskd.RunReport.encode({ retryAfterMs: value, ranMs: value }).finish());
    t.same([report.retryAfterMs, report.ranMs], [max, max], `${value}`);
    const list = taskd.RetryPolicy.encode({ delaysMs: [7, value, max - 1] }).finish();
    t.same(taskd.RetryPolicy.decode(list).delaysMs, [7, max, max - 1], `${value} in a packed list`);
  }
  t.end();
});
