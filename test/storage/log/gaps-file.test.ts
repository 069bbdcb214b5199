import type { Arbitrary } from 'fast-check';
import type { Gap } from '../../../src/storage/log/gaps.js';
import { Gaps } from '../../../src/storage/log/gaps.js';
import { decodeGaps, encodeGaps } from '../../../src/storage/log/gaps-file.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const u32 = fc.nat(0xffff_ffff);
const anyGap: Arbitrary<Gap> = fc
  .record({
    from: fc.maxSafeNat(),
    size: u32,
    segmentBase: fc.maxSafeNat(),
    position: u32,
    resume: fc.option(u32, { nil: undefined }),
  })
  .filter(({ from, size }) => Number.isSafeInteger(from + size))
  .map(({ from, size, ...rest }) => ({ from, to: from + size, ...rest }));

t.test('gaps: encoded gaps are decoded unchanged, and a changed byte is detected', async (t) => {
  await fc.assert(
    fc.property(fc.array(anyGap, { maxLength: 8 }), fc.nat(), fc.integer({ min: 1, max: 255 }), (gaps, at, flip) => {
      const bytes = encodeGaps(gaps);
      t.same(decodeGaps(bytes), gaps);
      bytes[at % bytes.length]! ^= flip;
      t.equal(decodeGaps(bytes), undefined);
    }),
    { numRuns: 200 },
  );
});

t.test('gaps: random bytes are rejected without an exception', async () => {
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => decodeGaps(bytes) === undefined));
});

t.test('a gap contains the offsets from `from` to below `to`, and replaces the gaps inside it', (t) => {
  const fields = { segmentBase: 0, position: 10, resume: 90 };
  const gaps = new Gaps([{ ...fields, from: 5, to: 8 }]);
  gaps.add({ ...fields, from: 20, to: 30, segmentBase: 15 });
  t.same(
    [4, 5, 7, 8, 20, 30].map((offset) => gaps.at(offset)?.from),
    [undefined, 5, 5, undefined, 20, undefined],
  );
  t.equal(gaps.beginFor(0, 9), 90);
  t.equal(gaps.beginFor(0, 4), 0);
  t.equal(gaps.limitFor(15, 16), 10);
  t.equal(gaps.limitFor(15, 30), undefined);
  gaps.add({ ...fields, from: 4, to: 25 });
  t.equal(gaps.all.length, 1);
  t.end();
});
