import { Duplicates } from '../../../../../../src/roles/scheduler/core/tables/log/duplicates.js';
import t from '../../../../../support/tap.js';

t.test('the latest duplicates are found, also after a checkpoint, and older ones make room', async (t) => {
  const [live, loaded] = [new Duplicates(1_000), new Duplicates(1_000)];
  const offsetOf = (i: number): number => 2 ** 40 + 3 * i;
  t.equal(live.find(0), undefined);
  for (let i = 0; i < 5_000; i++) {
    if (i === 4_300) loaded.restore(live.packed());
    for (const each of i < 4_300 ? [live] : [live, loaded]) each.add(offsetOf(i), i);
  }
  const latest = Array.from({ length: 1_000 }, (_, i) => 4_000 + i);
  t.same(
    latest.map((i) => live.find(offsetOf(i))),
    latest,
  );
  t.same(
    [offsetOf(3_400), offsetOf(4_500) + 1, offsetOf(5_000)].filter((at) => live.find(at) !== undefined),
    [],
  );
  t.same(loaded.packed(), live.packed());
});
