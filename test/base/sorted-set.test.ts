import { SortedSet } from '../../src/base/sorted-set.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import t from '../support/tap.js';

t.test('walks match a sorted array while the set grows and becomes empty', async (t) => {
  const random = new SeededRandom(1);
  const set = new SortedSet<number>();
  const model = new Set<number>();
  const check = (): void => {
    const sorted = [...model].sort((a, b) => a - b);
    for (const key of [-1, random.below(5_000), sorted[256] ?? 0, 5_000]) {
      t.equal([...set.above(key)].join(), sorted.filter((each) => each > key).join());
      t.equal(
        [...set.below(key)].join(),
        sorted
          .filter((each) => each < key)
          .reverse()
          .join(),
      );
    }
  };
  for (let i = 0; i < 10_000; i++) {
    if (i % 2_000 === 0) check();
    const key = random.below(5_000);
    for (const each of [set, model]) each[i % 4 === 0 ? 'delete' : 'add'](key);
  }
  for (let key = 0; key < 5_000; key++) {
    for (const each of [set, model]) each.delete(key);
    if (key % 1_000 === 999) check();
  }
});
