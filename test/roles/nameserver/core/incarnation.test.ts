import { askMs, Incarnation, incarnationMax } from '../../../../src/roles/nameserver/core/incarnation.js';
import { SeededRandom } from '../../../../src/runtime/seeded-random.js';
import t, { type Test } from '../../../support/tap.js';

const random = new SeededRandom(1);

function rises(t: Test, drawn: number | undefined, above: number): void {
  t.ok(drawn !== undefined && drawn > above && drawn <= above + 1_024, `${drawn} is a little above ${above}`);
}

t.test('without peers, the incarnation is above the stored one and not below the wall clock', (t) => {
  rises(t, new Incarnation(0, 0, random, 0).draw(0, 1_000), 1_000);
  rises(t, new Incarnation(0, 5_000, random, 0).draw(0, 1_000), 5_000);
  rises(t, new Incarnation(0, 7, random, 0).draw(0, 2 ** 60), 7);
  const drawn = new Set(Array.from({ length: 20 }, () => new Incarnation(0, 0, random, 0).draw(0, 1_000)));
  t.ok(drawn.size > 10, 'two processes with the same knowledge rarely choose the same incarnation');
  t.end();
});

t.test('with peers, the incarnation is chosen when all have answered, or after a timeout', (t) => {
  const incarnation = new Incarnation(2, 10, random, 0);
  t.ok(incarnation.mayAsk(0));
  t.notOk(incarnation.mayAsk(50));
  t.ok(incarnation.mayAsk(100), 'it asks again, because some peers may not have been connected before');
  incarnation.learn('b', 9_000);
  incarnation.learn('b', 3);
  t.equal(incarnation.draw(100, 1_000), 0, 'c has not answered');
  incarnation.learn('c', 0);
  const drawn = incarnation.draw(100, 1_000);
  rises(t, drawn, 9_000);
  t.notOk(incarnation.stored(5), '5 is not the incarnation that is being stored');
  t.equal(incarnation.current, 0);
  t.ok(incarnation.stored(drawn));
  t.equal(incarnation.current, drawn);
  rises(t, new Incarnation(2, 0, random, 0).draw(askMs, 1_000), 1_000);
  t.end();
});

t.test('the incarnation rises above each reported one; too many reports mean a duplicate node id', (t) => {
  const incarnation = new Incarnation(0, 0, random, 0);
  incarnation.stored(incarnation.draw(0, 1_000));
  const first = incarnation.raise(5_000, 0, 1_000)!;
  rises(t, first, 5_000);
  t.equal(incarnation.raise(5_000, 0, 1_000), 0, 'an incarnation that is high enough is already being stored');
  t.ok(incarnation.stored(first));
  let above = first;
  for (let i = 0; i < 7; i++) {
    above = incarnation.raise(above + 1, i, 1_000)!;
    incarnation.stored(above);
  }
  t.equal(incarnation.raise(above + 1, 100, 1_000), undefined, 'another process must have this node id');
  t.ok(incarnation.raise(above + 1, 100_000, 1_000)! < incarnationMax, 'the limit only counts reports within a minute');
  t.end();
});
