import { setImmediate as turn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { BatchMemory } from '../../../src/storage/batch/batch-memory.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

t.test(
  'BatchMemory gives each buffer to one user at a time, and keeps a limited number of spare buffers',
  async (t) => {
    const step = fc.oneof(fc.integer({ min: 1, max: 3_000_000 }), fc.constant('recycle' as const));
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
        const memory = new BatchMemory();
        const taken: Uint8Array[] = [];
        for (const each of steps) {
          if (each === 'recycle') {
            const batch = taken.shift();
            if (batch !== undefined) memory.recycle(batch);
            continue;
          }
          const bytes = memory.take(each);
          if (bytes.length < each) throw new Error(`${bytes.length} bytes for ${each}`);
          if (taken.some(({ buffer }) => buffer === bytes.buffer)) throw new Error('taken twice');
          taken.push(bytes.subarray(0, each));
        }
      }),
      { numRuns: 50 },
    );
    const memory = new BatchMemory();
    const large = Array.from({ length: 40 }, () => memory.take(1 << 20));
    for (const each of large) memory.recycle(each);
    const again = Array.from({ length: 40 }, () => memory.take(1 << 20).buffer);
    t.equal(again.filter((buffer) => large.some((each) => each.buffer === buffer)).length, 8);
  },
);

t.test('a garbage collection frees the spare buffers', async (t) => {
  setFlagsFromString('--expose-gc');
  const memory = new BatchMemory();
  const used = (): WeakRef<object> => {
    const bytes = memory.take(1 << 20);
    memory.recycle(bytes);
    return new WeakRef(bytes.buffer);
  };
  const reference = used();
  await turn();
  runInNewContext('gc')();
  t.equal(reference.deref(), undefined);
  t.equal(memory.take(1 << 20).length, 1 << 20);
});
