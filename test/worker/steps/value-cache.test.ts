import { ValueCache } from '../../../src/worker/steps/value-cache.js';
import t from '../../support/tap.js';

const value = Buffer.alloc(10_000, 1);
const kept = (cache: ValueCache, group: string): number[] => [0, 1, 2, 3, 4].filter((key) => cache.has(group, key));

t.test('a run that exceeds the cache keeps its first values, and the least recent run makes room', async (t) => {
  const cache = new ValueCache(35_000);
  for (const key of [0, 1, 2, 3, 4]) cache.put('a', key, value);
  t.same(kept(cache, 'a'), [0, 1, 2]);
  cache.put('b', 0, value);
  cache.get('a', 1);
  cache.put('c', 0, value);
  cache.put('d', 0, Buffer.alloc(35_000));
  t.same(
    [...'abcd'].map((group) => kept(cache, group)),
    [[1, 2], [], [0], []],
  );
  cache.drop('a');
  t.same(cache.take('c', 0), value);
  t.ok(cache.isEmpty);
});

t.test('a change of the bytes that were put or got changes no later ones', async (t) => {
  const cache = new ValueCache(35_000);
  const own = Buffer.from(value);
  cache.put('a', 0, own);
  own.fill(2);
  cache.get('a', 0)!.fill(3);
  t.same(cache.get('a', 0), value);
});
