import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { Freeze } from '../../../../../../src/roles/scheduler/core/containers/freeze.js';
import { PolicyTable } from '../../../../../../src/roles/scheduler/core/tables/runs/policy-table.js';
import t from '../../../../../support/tap.js';

function intern(table: PolicyTable, policy: taskd.IRunPolicy, isOfJob = 0): number {
  const bytes = taskd.RunPolicy.encode(policy).finish();
  return table.intern(bytes, 0, bytes.length, isOfJob);
}

t.test('more policies than stay decoded are found and read again', async (t) => {
  const table = new PolicyTable();
  const indexes = Array.from({ length: 20_000 }, (_, i) => intern(table, { key: `ü${i}` }));
  t.ok(indexes.every((index, i) => table.at(index).key === `ü${i}` && intern(table, { key: `ü${i}` }) === index));
  for (const index of [...indexes, ...indexes]) table.release(index);
  t.same([table.size, [...table.frozenKeys(new Freeze())].filter(Boolean)], [0, []]);
});

t.test('an index that is used again has nothing of its former policy', async (t) => {
  const table = new PolicyTable();
  const index = intern(table, { concurrency: 1 }, 1);
  t.equal(table.problem(index), '');
  table.release(index);
  t.equal(intern(table, { concurrency: 2 }), index);
  t.equal(table.at(index).concurrency, 2);
  t.match(table.problem(index), /give a key too/);
});

t.test('bytes that look like padding are kept', async (t) => {
  const table = new PolicyTable();
  const lengths = [0, 1, 15, 16, 17];
  for (const length of lengths) table.intern(new Uint8Array(length).fill(0xff), 0, length, 0);
  t.same(
    [...table.frozenKeys(new Freeze())].flatMap((key) => key?.bytes?.length ?? []),
    lengths,
  );
  t.equal(table.problem(2), 'the policy is malformed');
});
