import { runInNewContext } from 'node:vm';
import { CheckedJson, encodePayload } from '../../src/model/payload.js';
import t from '../support/tap.js';

function rig() {
  const time = { ms: 0 };
  const lines: string[] = [];
  const codec = new CheckedJson({ monotonicMs: () => time.ms }, { warn: (_, line) => lines.push(line) });
  /** Returns what the warning says that the value contains. */
  const found = (value: unknown): string | undefined => {
    encodePayload(value, 'the arguments', codec);
    return lines.pop()?.match(/contain (.*)\. JSON/)?.[1];
  };
  return { time, found };
}

t.test('a warning names each loss with its path', async (t) => {
  const { found } = rig();
  class Cart {
    readonly items = new (class extends Map {})();
  }
  t.equal(found(Number.NaN), 'NaN');
  t.equal(found(new Set([1])), 'a Set');
  t.equal(found({ a: [null, { 'b c': -1 / 0 }], cart: new Cart() }), '-Infinity at a[1]["b c"], a Map at cart.items');
  t.equal(found(runInNewContext('[new Map([[1, 2]])]')), 'a Map at [0]');
  t.equal(found(Array(1_000).fill(Number.NaN))?.split(', ').length, 5);
});

t.test('what JSON keeps, or never sees, gives no warning', async (t) => {
  const { found } = rig();
  const converted = Object.assign(new Set([1]), { toJSON: () => [1] });
  const heir: unknown = Object.create({ cache: new Map() });
  t.equal(found({ none: null, empty: {}, text: 'NaN', at: new Date(0), converted, heir }), undefined);
});

t.test('warnings are limited for each place, and in all', async (t) => {
  const { found, time } = rig();
  t.ok(found([Number.NaN]));
  t.notOk(found([1, Number.NaN]));
  const others = Array.from({ length: 90 }, (_, i) => found({ ['x'.repeat(i + 1)]: Number.NaN }));
  t.equal(others.filter(Boolean).length, 49);
  time.ms += 600_000;
  t.ok(found([Number.NaN]));
});
