import { BoundedMap } from '../../src/base/bounded-map.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

t.test('a full map drops the entry that was added or renewed first', async (t) => {
  const map = new BoundedMap<string, number>(2, 'drop oldest');
  map.set('a', 1).set('b', 2).set('a', 3).set('c', 4);
  t.strictSame([...map.keys()], ['b', 'c']);
  map.setNewest('b', 5);
  map.set('d', 6);
  t.strictSame([...map.keys()], ['b', 'd']);
});

t.test('a full map can drop all entries instead', async (t) => {
  const map = new BoundedMap<string, number>(2, 'clear');
  t.equal(map.set('a', 1).set('b', 2).size, 2);
  t.strictSame([...map.set('c', 3)], [['c', 3]]);
});

t.test('after any changes, it has the entries of a Map whose first key is deleted, in the same order', async (t) => {
  const kind = fc.constantFrom(
    'set',
    'set',
    'set',
    'set',
    'set',
    'setNewest',
    'setNewest',
    'delete',
    'delete',
    'clear',
  );
  const changes = fc.array(fc.tuple(kind, fc.nat(9)), { maxLength: 200, size: 'max' });
  const property = fc.property(fc.integer({ min: 1, max: 6 }), changes, (sizeMax, all) => {
    const map = new BoundedMap<number, number>(sizeMax, 'drop oldest');
    const plain = new Map<number, number>();
    return all.every(([change, key], value) => {
      map[change](key, value);
      if (change === 'clear') plain.clear();
      if (change !== 'set') plain.delete(key);
      if (change === 'set' || change === 'setNewest') plain.set(key, value);
      if (plain.size > sizeMax) plain.delete(plain.keys().next().value!);
      return [...map].join() === [...plain].join();
    });
  });
  await t.resolves(fc.assert(property, { seed: 1, numRuns: 300 }));
});
