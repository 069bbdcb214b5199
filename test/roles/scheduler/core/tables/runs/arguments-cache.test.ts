import { ArgumentsCache } from '../../../../../../src/roles/scheduler/core/tables/runs/arguments-cache.js';
import fc from '../../../../../support/seeded-check.js';
import t from '../../../../../support/tap.js';

const MIB = 1024 * 1024;

t.test('entries stay until they are released, and released entries take no memory', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(60_000), fc.boolean()), { maxLength: 120 }), (steps) => {
      const cache = new ArgumentsCache(64 * MIB);
      const live: { position: number; length: number; mark: number }[] = [];
      steps.forEach(([length, releases], i) => {
        if (releases && live.length > 0) {
          const [gone] = live.splice(length % live.length, 1);
          cache.release(gone!.position);
        } else {
          live.push({ position: cache.add(new Uint8Array(length).fill(i), 0, length), length, mark: i % 256 });
        }
      });
      for (const { position, length, mark } of live) {
        const entry = cache.get(position);
        if (entry?.length !== length || !entry.every((byte) => byte === mark)) return false;
      }
      // An entry keeps only its own chunk in memory. The newest chunk is always kept.
      return cache.bytes <= (live.length + 1) * 256 * 1024;
    }),
    { numRuns: 50 },
  );
});

t.test('at a steady number of live entries, the cache needs at most two chunks', (t) => {
  const cache = new ArgumentsCache(64 * MIB);
  const bytes = new Uint8Array(100);
  const waiting: number[] = [];
  let largest = 0;
  for (let i = 0; i < 50_000; i++) {
    waiting.push(cache.add(bytes, 0, bytes.length));
    if (waiting.length > 500) cache.release(waiting.shift()!);
    largest = Math.max(largest, cache.bytes);
  }
  t.ok(largest <= 2 * 256 * 1024, `${largest} bytes`);
  t.end();
});

t.test('beyond the maximum size, the oldest chunk is dropped', (t) => {
  const cache = new ArgumentsCache(MIB);
  const first = cache.add(new Uint8Array(200_000), 0, 200_000);
  for (let i = 0; i < 4; i++) cache.add(new Uint8Array(200_000), 0, 200_000);
  t.equal(cache.get(first), undefined);
  t.equal(cache.bytes, MIB);
  cache.release(first);
  t.equal(cache.add(new Uint8Array(300_000), 0, 300_000), 0, 'larger than a chunk');
  t.end();
});
