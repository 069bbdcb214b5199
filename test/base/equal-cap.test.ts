import { equalCap } from '../../src/base/equal-cap.js';
import t from '../support/tap.js';

t.test('the large sizes share what the small ones leave', async (t) => {
  t.same(
    [0, 12, 61, 131, 132].map((total) => equalCap([100, 0, 2, 30], total)),
    [0, 5, 29, 99, Number.POSITIVE_INFINITY],
  );
});
