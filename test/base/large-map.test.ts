import { LargeMap } from '../../src/base/large-map.js';
import t from '../support/tap.js';

t.test('a large map has the entries that a Map has, while it grows and shrinks', async (t) => {
  const [map, model] = [new LargeMap<number | string, number>(), new Map<number | string, number>()];
  const keys = Array.from({ length: 20_000 }, (_, i) => (i % 2 === 0 ? i * 2 ** 20 : `key ${i}`));
  const sorted = (values: Iterable<number>): string => Float64Array.from(values).sort().join();
  for (const deletesEach of [3, 7, 1, 2]) {
    for (const [i, key] of keys.entries()) for (const each of [map, model]) each.set(key, i + deletesEach);
    t.ok(keys.every((key, i) => i % deletesEach > 0 || (map.delete(key) && model.delete(key) && !map.delete(key))));
    t.ok(keys.every((key) => map.get(key) === model.get(key)));
    t.equal(map.size, model.size);
    t.ok(sorted(map.values()) === sorted(model.values()));
  }
});
