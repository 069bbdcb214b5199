/** Random values of all the types that arrive as they were sent. */
import type { Arbitrary } from 'fast-check';
import fc from './seeded-check.js';

export class Order {
  prices: number[];
  constructor(prices: number[] = []) {
    this.prices = prices;
  }
  get total(): number {
    return this.prices.reduce((a, b) => a + b, 0);
  }
}

export class Declined extends Error {
  readonly at: Date = new Date(0);
}

export const classes: readonly [typeof Order, typeof Declined] = [Order, Declined];

const bytes = fc.oneof(
  fc.uint8Array().map((each) => Buffer.from(each)),
  fc.json().map((text) => Buffer.from(text)),
);
const key = fc.oneof(fc.string(), fc.constantFrom('__proto__', 'constructor', 'toJSON', 'base64', '*', '0', '0,1'));

const { part } = fc.letrec<{ part: unknown }>((tie) => ({
  part: fc.oneof(
    { depthSize: 'small', maxDepth: 3 },
    fc.oneof(
      fc.constantFrom(undefined, null, true, -0, Number.NaN, 1 / 0, -1 / 0, 2 ** 60, 1e20, 10n ** 18n, 10n ** 30n),
      fc.string({ unit: 'binary' }),
      fc.double(),
      fc.bigInt(),
      fc.bigInt({ min: -(2n ** 65n), max: 2n ** 65n }),
      fc.date({ noInvalidDate: true }),
      fc.webUrl().map((text) => new URL(text)),
      fc.constantFrom(/a\/b/gi, /(?:)/, /\n[/]/u),
      bytes,
      fc.array(fc.nat()).map((prices) => new Order(prices)),
    ),
    fc.array(tie('part'), { maxLength: 4 }),
    fc.array(fc.tuple(key, tie('part')), { maxLength: 4 }).map((entries) => Object.fromEntries(entries)),
    fc.array(tie('part'), { maxLength: 3 }).map((items) => new Set(items)),
    fc.array(fc.tuple(tie('part'), tie('part')), { maxLength: 3 }).map((entries) => new Map(entries)),
    fc
      .tuple(fc.constantFrom(Error, TypeError, Declined), fc.string(), tie('part'))
      .map(([Made, text, cause]) => new Made(text, { cause })),
    fc
      .oneof(
        fc.uint8Array(),
        fc.float32Array(),
        fc.bigInt64Array(),
        fc.uint8Array().map(({ buffer }) => buffer),
      )
      .map((inner) => ({ inner })),
  ),
}));

export const carriedValue: Arbitrary<unknown> = part;
