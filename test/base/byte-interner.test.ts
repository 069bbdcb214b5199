import { ByteInterner } from '../../src/base/byte-interner.js';
import t from '../support/tap.js';

t.test('keys keep every byte, also if they are not UTF-8', async (t) => {
  const source = Uint8Array.from({ length: 257 }, (_, i) => i);
  const starts = [...source.keys()].slice(0, -1);
  const interner = new ByteInterner(() => undefined);
  const indexes = starts.map((at) => interner.intern(source, at, at + 2, 0));
  const found = starts.map((at) => interner.find(source, at, at + 2, 0));
  t.same(found, indexes);
  t.same(
    Array.from(interner.keys(), ({ bytes }) => [...bytes]),
    starts.map((at) => [at, (at + 1) % 256]),
  );
});
