import type { Candidate } from '../../../src/discovery/picker.js';
import { Roster } from '../../../src/discovery/pickers/roster.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { cases } from '../../support/cases.js';
import t from '../../support/tap.js';

t.test('a listed candidate keeps its row, and there are never more rows than the longest list had', (t) => {
  for (let seed = 1; seed <= cases(50); seed++) {
    const random = new SeededRandom(seed);
    const roster = new Roster();
    const owners = new Map<number, string>();
    let longest = 0;
    for (let round = 0; round < 100; round++) {
      const list: Candidate[] = [];
      for (let i = 0; i < 30; i++) if (random.below(2) === 0) list.push({ id: `c${i}`, weight: 1, isSuspect: false });
      longest = Math.max(longest, list.length);
      const before = new Map(list.map(({ id }) => [id, roster.rowOf(id)]));
      roster.update(list, {
        joined(row, { id }) {
          if (owners.has(row) || before.get(id) !== undefined) t.fail(`seed ${seed}: ${id} joined twice`);
          owners.set(row, id);
        },
        left(row) {
          if (!owners.delete(row)) t.fail(`seed ${seed}: an empty row was freed`);
        },
      });
      if (roster.size !== list.length || owners.size !== list.length) t.fail(`seed ${seed}: size ${roster.size}`);
      for (const { id } of list) {
        const row = roster.rowOf(id)!;
        if (owners.get(row) !== id || row >= longest) t.fail(`seed ${seed}: ${id} at ${row}`);
        if ((before.get(id) ?? row) !== row) t.fail(`seed ${seed}: ${id} was moved`);
      }
    }
  }
  t.end();
});

t.test('an id that is listed twice is one candidate', (t) => {
  const roster = new Roster();
  const twice = ['a', 'b', 'a'].map((id) => ({ id, weight: 1, isSuspect: false }));
  let joined = 0;
  for (let i = 0; i < 3; i++) roster.update([...twice], { joined: () => joined++ });
  t.equal(joined, 2);
  t.equal(roster.size, 2);
  t.end();
});
