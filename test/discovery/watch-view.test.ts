import { WatchView } from '../../src/discovery/watch-view.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { cases } from '../support/cases.js';
import t from '../support/tap.js';

const { HEALTH_SUSPECT, HEALTH_UP } = taskd.Health;

function up(instanceId: string, more: taskd.Instance.$Properties = {}): taskd.Instance.$Properties {
  return { service: 's', instanceId, version: { incarnation: 1, counter: 1 }, health: HEALTH_UP, ...more };
}

function gone(instanceId: string): taskd.InstanceKey.$Properties {
  return { service: 's', instanceId };
}

function ids(view: WatchView): string[] | undefined {
  return view.list?.map(({ instanceId }) => instanceId);
}

const sure = { authoritative: true };

t.test('whole lists and changes are applied', (t) => {
  const view = new WatchView();
  t.equal(view.list, undefined);
  t.ok(view.apply({ full: true, changed: [], state: sure }), 'the first list is news, even when empty');
  t.notOk(view.apply({ full: true, changed: [], state: sure }));
  t.ok(view.apply({ changed: [up('b'), up('a')] }));
  t.same(ids(view), ['a', 'b'], 'in the order of ids');
  t.notOk(
    view.apply({ changed: [up('a', { version: { incarnation: 1, counter: 9 } })] }),
    'only the counter of the version has changed',
  );
  t.ok(view.apply({ changed: [up('a', { version: { incarnation: 2, counter: 1 } })] }), 'another process');
  t.ok(view.apply({ changed: [up('a', { version: { incarnation: 2 }, health: HEALTH_SUSPECT })] }));
  t.equal(view.list![0]!.health, 'suspect');
  t.ok(view.apply({ removed: [gone('b'), gone('x')] }));
  t.notOk(view.apply({ removed: [gone('b')] }));
  t.same(ids(view), ['a']);
  for (const change of [{ tags: ['t'] }, { metadata: { k: 'v' } }, { weight: 3 }, { zone: 'z' }]) {
    t.ok(view.apply({ changed: [up('a', change)] }));
    t.notOk(view.apply({ changed: [up('a', change)] }));
  }
  t.end();
});

t.test('an incomplete list adds and changes instances, but removes none', (t) => {
  const view = new WatchView();
  view.apply({ full: true, changed: [up('a'), up('b')], state: sure });
  t.notOk(view.apply({ full: true, changed: [], state: { cold: true } }));
  t.ok(view.apply({ full: true, changed: [up('c')], state: { cold: true } }));
  t.same(ids(view), ['a', 'b', 'c']);
  t.ok(view.apply({ full: true, changed: [up('c')], state: sure }));
  t.same(ids(view), ['c']);
  t.end();
});

t.test('a list in parts is applied when its last part has arrived', (t) => {
  const view = new WatchView();
  view.apply({ full: true, changed: [up('a'), up('b')], state: sure });
  t.notOk(view.apply({ full: true, changed: [up('c')], more: true, state: sure }));
  view.dropIncoming();
  t.same(ids(view), ['a', 'b']);
  t.notOk(view.apply({ full: true, changed: [up('c')], more: true, state: sure }));
  t.ok(view.apply({ changed: [up('d')], more: false, state: sure }));
  t.same(ids(view), ['c', 'd']);
  t.end();
});

t.test('a list is complete only if all its parts are marked as complete', (t) => {
  const view = new WatchView();
  view.apply({ full: true, changed: [up('a'), up('b')], state: sure });
  t.notOk(view.apply({ full: true, changed: [], more: true, state: {} }));
  t.ok(view.apply({ changed: [up('c')], state: sure }));
  t.same(ids(view), ['a', 'b', 'c']);
  t.end();
});

t.test('a name server that is behind adds and changes instances, but removes and reverts none', (t) => {
  const view = new WatchView();
  const version = (counter: number): taskd.Instance.$Properties => ({ version: { incarnation: 5, counter } });
  view.apply({ full: true, changed: [up('a', { ...version(2), zone: 'new' }), up('b')], state: sure });
  const behind = { behind: true, authoritative: true };
  t.ok(view.apply({ full: true, changed: [up('a', { ...version(1), zone: 'old' }), up('c')], state: behind }));
  t.same(ids(view), ['a', 'b', 'c']);
  t.equal(view.list![0]!.zone, 'new');
  t.notOk(view.apply({ removed: [gone('b')], state: behind }));
  t.ok(view.apply({ changed: [up('a', { ...version(3), zone: 'newest' })], state: behind }));
  t.ok(view.apply({ removed: [gone('b')], state: {} }));
  t.ok(
    view.apply({ changed: [up('a', { ...version(1), zone: 'static' })], state: {} }),
    'a name server that is not behind may return to a lower version',
  );
  t.end();
});

t.test('positions of an earlier incarnation stay if a name server that is behind reports the next one', (t) => {
  const view = new WatchView();
  const at = (incarnation: number, sequence: number): taskd.OwnerPosition.$Properties => {
    return { owner: 'x', incarnation, sequence };
  };
  view.apply({ full: true, changed: [up('a')], state: { revision: [at(1, 5)] } });
  view.apply({ full: true, changed: [], state: { behind: true, revision: [at(2, 0)] } });
  t.same(view.known, [at(1, 5), at(2, 0)], 'both positions are sent to the next name server');
  view.apply({ changed: [up('b')], state: { behind: true, revision: [at(2, 1)] } });
  t.same(
    view.known,
    [at(1, 5), at(2, 1)],
    'the earlier position is still kept, because the next name server may know neither',
  );
  view.apply({ full: true, changed: [up('b')], state: { revision: [at(2, 1)] } });
  t.same(view.known, [at(2, 1)]);
  t.end();
});

t.test('the known positions are the highest ones of all answers, until an answer is complete', (t) => {
  const view = new WatchView();
  const at = (owner: string, incarnation: number, sequence: number): taskd.OwnerPosition.$Properties => {
    return { owner, incarnation, sequence };
  };
  t.same(view.known, []);
  view.apply({ full: true, changed: [], state: { revision: [at('x', 1, 5), at('y', 1, 1)] } });
  view.apply({ changed: [up('a')], state: { revision: [at('x', 1, 4), at('y', 2, 0)] } });
  t.same(view.known, [at('x', 1, 5), at('y', 2, 0)]);
  view.apply({ full: true, changed: [], more: true, state: { ...sure, revision: [at('z', 1, 1)] } });
  t.same(view.known, [at('x', 1, 5), at('y', 2, 0)], 'the positions of an incomplete list do not count');
  view.apply({ changed: [], state: { ...sure, revision: [at('z', 1, 2)] } });
  t.same(view.known, [at('z', 1, 2)]);
  t.end();
});

t.test('instances from the cache are used until a complete list arrives', (t) => {
  const view = new WatchView();
  const before = new WatchView();
  before.apply({ full: true, changed: [up('a'), up('b')], state: sure });
  t.ok(view.seed(before.list!));
  t.notOk(view.seed([]), 'the cache is used only once');
  t.notOk(view.apply({ full: true, changed: [up('a')], state: { cold: true } }));
  t.same(ids(view), ['a', 'b']);
  t.ok(view.apply({ full: true, changed: [up('a')], state: sure }));
  t.same(ids(view), ['a']);
  t.end();
});

t.test('after any changes the list has all known instances, in order', (t) => {
  for (let seed = 1; seed <= cases(100); seed++) {
    const random = new SeededRandom(seed);
    const view = new WatchView();
    const model = new Map<string, number>();
    view.apply({ full: true, changed: [], state: sure });
    for (let i = 1; i <= 60; i++) {
      const id = (): string => `i${random.below(30)}`;
      const changed = [...new Set(Array.from({ length: random.below(4) }, id))];
      const removed = [...new Set(Array.from({ length: random.below(3) }, id))].filter(
        (each) => !changed.includes(each),
      );
      for (const each of changed) model.set(each, i);
      for (const each of removed) model.delete(each);
      const before = view.list;
      const isChanged = view.apply({
        changed: changed.map((each) => up(each, { version: { incarnation: i, counter: 1 } })),
        removed: removed.map(gone),
        state: sure,
      });
      if (isChanged !== (view.list !== before)) t.fail(`seed ${seed}, step ${i}: changed or not`);
      const seen = view.list!.map(({ instanceId, incarnation }) => [instanceId, incarnation]);
      if (`${seen}` !== `${[...model].sort(([a], [b]) => (a < b ? -1 : 1))}`) t.fail(`seed ${seed}, step ${i}`);
    }
  }
  t.end();
});
