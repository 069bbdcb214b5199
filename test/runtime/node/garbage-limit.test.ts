import { GarbageLimit } from '../../../src/runtime/node/garbage-limit.js';
import t from '../../support/tap.js';

const MIB = 2 ** 20;

t.test('garbage is collected when it exceeds its pool and the free budget', async (t) => {
  let [liveMib, usedMib] = [40, 0];
  const limit = new GarbageLimit(
    { memoryLimitBytes: 256 * MIB },
    { use: () => ({ totalBytes: usedMib * MIB, heapBytes: 0 }), collect: () => (usedMib = liveMib) },
  );
  const after = (mib: number): number => {
    usedMib = mib;
    limit.moved(MIB);
    return usedMib;
  };
  t.same([118, 125].map(after), [118, 40]);
  liveMib = 150;
  t.same([155, 163, 170].map(after), [150, 163, 150], 'live data above the budget causes no endless collections');
});
