import { Freeze } from '../../../../../src/roles/scheduler/core/containers/freeze.js';
import { PackedRows, recentRowsMax } from '../../../../../src/roles/scheduler/core/containers/packed-rows.js';
import t from '../../../../support/tap.js';

const rows = Uint32Array.from({ length: 4 * recentRowsMax }, (_, index) => 1 + 5 * index);

const texts = (): PackedRows<{ text: string }> =>
  new PackedRows<{ text: string }>({
    encode: ({ text }, writer) => writer.raw(Buffer.from(text)),
    decode: (bytes) => ({ text: Buffer.from(bytes).toString() }),
    isInUse: ({ text }) => text === 'in use',
    summary: ({ text }) => text.length % 128,
  });

t.test('values of all sizes stay right while others are packed, changed and deleted', async (t) => {
  const values = texts();
  const expected = new Map<number, string>();
  for (let i = 0, seed = 1; i < 40_000; i++) {
    const row = rows[(seed = (seed * 48_271) % 0x7fff_ffff) % rows.length]!;
    const text = String(i).padEnd(i % 997 === 0 ? i : 200, '.');
    if (i % (i < 30_000 ? 5 : 2) === 0) {
      values.delete(row);
      expected.delete(row);
    } else {
      if (values.has(row)) values.edit(row)!.text += text;
      else values.set(row, { text });
      expected.set(row, (expected.get(row) ?? '') + text);
    }
    values.packUnused();
  }
  t.equal(values.size, expected.size);
  t.ok(rows.every((row) => values.get(row)?.text === expected.get(row)));
  t.ok(rows.every((row) => values.summaryOf(row) === (expected.get(row) ?? '').length % 128));
  const saved = Buffer.concat([...values.frozen(new Freeze()).saved(rows)].filter((bytes) => bytes !== undefined));
  t.ok(saved.toString() === Array.from(rows, (row) => expected.get(row)).join(''));
});

t.test('a value in use is packed after its next change, and a late write throws', async (t) => {
  const values = texts();
  const useOthers = (): void => {
    for (const row of rows) values.set(row, { text: '' });
    values.packUnused();
  };
  values.set(2, { text: 'in use' });
  useOthers();
  t.equal(values.packedOf(2), undefined);
  const kept = values.edit(2)!;
  kept.text = 'idle';
  useOthers();
  t.equal(values.packedOf(2)?.length, 4);
  t.throws(() => (kept.text = 'late'), TypeError);
});

t.test('a frozen value stays, whether it was packed or not', async (t) => {
  const values = texts();
  for (const row of rows) values.set(row, { text: `${row} ` });
  values.packUnused();
  const frozen = values.frozen(new Freeze());
  for (const row of rows.toReversed()) {
    if (row % 3 === 0) values.delete(row);
    else values.edit(row)!.text = 'changed';
    values.packUnused();
  }
  const saved = Buffer.concat([...frozen.saved(rows)].filter((bytes) => bytes !== undefined));
  t.ok(saved.toString() === `${rows.join(' ')} `);
});
