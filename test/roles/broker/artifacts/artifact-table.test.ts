import { deepStrictEqual, strictEqual } from 'node:assert';
import { digestOf } from '../../../../src/base/digest.js';
import { ArtifactTable } from '../../../../src/roles/broker/artifacts/artifact-table.js';
import fc from '../../../support/seeded-check.js';
import t from '../../../support/tap.js';

/** Each four of these digests differ only in their last byte, so they share a bucket. */
const digests = Array.from({ length: 100 }, (_, key) =>
  new Uint8Array(digestOf(Uint8Array.of(key >> 2))).fill(key, 31),
);
const allDigests = Buffer.concat(digests);

const step = fc.record({
  action: fc.constantFrom('file', 'file', 'folder', 'remove'),
  key: fc.nat(digests.length - 1),
  size: fc.nat(10_000),
});

t.test('the table behaves like a Map while it grows and reuses rows', async (t) => {
  const steps = fc.array(step, { maxLength: 400, size: 'max' });
  const property = fc.property(fc.nat(), steps, fc.integer({ min: 1, max: 20 }), (salt, steps, pageSize) => {
    const table = new ArtifactTable('shop', salt);
    const model = new Map<number, { number: number; size: number; isFolder: boolean }>();
    let countMax = 0;
    steps.forEach(({ action, key, size }, i) => {
      const digest = digests[key]!;
      const before = model.get(key);
      const number = i + 1;
      if (action !== 'remove') {
        const row = table.set({ digest, number, size }, 10 * number);
        strictEqual(table.keepUntilMs[row], 0, 'a new file has no lease');
        table.keepUntilMs[row] = 20 * number;
        if (action === 'folder') table.holders.set(row, 'folder');
        model.set(key, { number, size, isFolder: action === 'folder' || before?.isFolder === true });
      } else if (model.delete(key)) table.remove(table.find(digest));
      if (before !== undefined) strictEqual(table.rowOf({ digest, ...before }), 0, 'the earlier file is gone');
      strictEqual(table.count, model.size);
      countMax = Math.max(countMax, model.size);
    });
    strictEqual(table.end, countMax + 1, 'free rows are reused');

    let usedBytes = 0;
    digests.forEach((digest, key) => {
      const row = table.find(allDigests, key);
      strictEqual(row !== 0, model.has(key));
      if (row === 0) return;
      const { number, size, isFolder } = model.get(key)!;
      deepStrictEqual(table.info(row), { digest, size, createdMs: 10 * number, keepUntilMs: 20 * number, isFolder });
      strictEqual(table.rowOf({ digest, number, size }), row);
      usedBytes += Math.max(size, 4_096);
    });
    strictEqual(table.usedBytes, usedBytes);

    const before = steps.length - 5;
    const newest = [...model].filter(([, { number }]) => number < before).sort(([, a], [, b]) => b.number - a.number);
    const page = newest.slice(0, pageSize).flatMap(([key]) => [...digests[key]!]);
    deepStrictEqual([...table.digestsOf(table.newest(before, pageSize))], page);
  });
  await fc.assert(property);
  t.pass();
});
