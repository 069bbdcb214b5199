import { chunkRows } from '../../../../../src/roles/scheduler/core/containers/chunk-list.js';
import { DoubleColumn, WordColumn } from '../../../../../src/roles/scheduler/core/containers/columns.js';
import t from '../../../../support/tap.js';

for (const Column of [DoubleColumn, WordColumn]) {
  t.test(`a value in a ${Column.name} changes no other chunk and no other column`, (t) => {
    const [one, other] = [new Column(), new Column()];
    for (const column of [one, one, other]) column.grow();
    one.set(1, 7);
    t.same([one.get(1), one.get(chunkRows + 1), other.get(1)], [7, 0, 0]);
    one.set(1, 0);
    t.equal(one.get(1), 0);
    t.end();
  });
}
