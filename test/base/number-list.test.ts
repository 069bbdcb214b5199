import { NumberList } from '../../src/base/number-list.js';
import { atOnce } from '../../src/base/sliced.js';
import t from '../support/tap.js';

t.test('a list of any length gives its numbers sorted, without repeats and negative ones', async (t) => {
  for (const length of [0, 1, 9, 8_191, 8_192, 8_193, 16_384, 41_000]) {
    const numbers = Array.from({ length }, (_, i) => ((i * 7_919) % 30_011) * 2 ** 30 - Number(i % 5 === 0));
    const list = new NumberList();
    for (const each of numbers) list.push(each);
    t.equal(list.slice(0, Number.POSITIVE_INFINITY).join(), numbers.join());
    const expected = [...new Set(numbers)].filter((each) => each >= 0).sort((a, b) => a - b);
    t.equal(atOnce(list.takeSortedSet()).join(), expected.join(), `${length} numbers`);
    t.equal(list.length, 0);
  }
});
