import { Heap } from '../../src/base/heap.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

t.test('the first entry has the lowest key after any additions, changes and removals', async () => {
  const step = fc.record({ kind: fc.nat(4), which: fc.nat(20), key: fc.nat(10) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 300, size: 'max' }), (steps) => {
      const entries = Array.from({ length: 21 }, () => ({ key: 0, index: -1 }));
      const heap = new Heap<(typeof entries)[number]>((a, b) => a.key < b.key);
      const inside = new Set<(typeof entries)[number]>();
      return steps.every(({ kind, which, key }) => {
        const entry = entries[which]!;
        entry.key = key;
        heap.changed(entry);
        if (kind === 0) {
          heap.remove(entry);
          inside.delete(entry);
        } else if (!inside.has(entry)) {
          heap.push(entry);
          inside.add(entry);
        }
        const lowest = Math.min(...[...inside].map((each) => each.key));
        return heap.size === inside.size && (heap.peek()?.key ?? Number.POSITIVE_INFINITY) === lowest;
      });
    }),
    { numRuns: 100 },
  );
});
