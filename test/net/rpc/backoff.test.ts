import { Backoff } from '../../../src/net/rpc/backoff.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import t from '../../support/tap.js';

t.test('waits are random below a growing limit, and are short again after a success', (t) => {
  const limits = [50, 100, ...new Array<number>(20).fill(160), 200, 400, 800, 1_600, 3_200, 5_000, 5_000, 5_000];
  const random = new SeededRandom(3);
  const waits = Array.from({ length: 400 }, () => {
    const backoff = new Backoff(random, 50, 5_000);
    return Array.from({ length: 30 }, () => backoff.failed());
  });
  for (let failure = 0; failure < 30; failure++) {
    const bound = limits[failure]!;
    const column = waits.map((row) => row[failure]!);
    t.ok(
      column.every((wait) => wait >= 0 && wait < bound),
      `failure ${failure} below ${bound}`,
    );
    const mean = column.reduce((sum, wait) => sum + wait, 0) / column.length;
    t.ok(mean > bound * 0.4 && mean < bound * 0.6, 'the waits are spread over the whole range');
  }
  const backoff = new Backoff(random, 50, 5_000);
  for (let i = 0; i < 100; i++) backoff.failed();
  t.equal(backoff.failures, 100);
  backoff.succeeded();
  t.ok(backoff.failed() < 50);
  t.end();
});
