import { crc32, crc32Range } from '../../src/base/crc32.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

t.test('the CRC of "123456789" is the published check value', (t) => {
  t.equal(crc32(Buffer.from('123456789')), 0xcbf4_3926);
  t.equal(crc32Range(Buffer.from('x123456789y'), 1, 10), 0xcbf4_3926);
  t.end();
});

t.test('`crc32Range` returns the CRC of the bytes in the range', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), fc.nat(300), fc.nat(300), (bytes, a, b) => {
      const from = Math.min(a, b, bytes.length);
      const to = Math.min(Math.max(a, b), bytes.length);
      return crc32Range(bytes, from, to) === crc32(bytes.subarray(from, to));
    }),
  );
});

t.test('no bytes leave the seed as it is', async (t) => {
  t.equal(crc32(new TextEncoder().encode(''), 123), 123);
});
