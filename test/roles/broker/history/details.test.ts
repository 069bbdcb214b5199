import { Principal } from '../../../../src/net/rpc/access.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import t from '../../../support/tap.js';
import { entries, entry, HistoryRig, piece } from './history-rig.js';

const text = (run: number, index: number, value: string): NewRecord =>
  piece({ run, index, result: Buffer.from(value) });

/** The results in all pieces of a run. */
async function piecesOf(rig: HistoryRig, run: number): Promise<string[]> {
  const found: string[] = [];
  for (let index = 0; index < ((await rig.detail(run)).pieces ?? 0); index++) {
    found.push(String((await rig.detail(run, index)).detail!.result));
  }
  return found;
}

/** Runs with 1,000 bytes of details each. */
const detailed = (from: number, to: number, app: string): NewRecord[] =>
  Array.from({ length: to - from }, (_, i) => [
    text(from + i, 0, 'x'.repeat(1_000)),
    entry(from + i, { app }, { detailPieces: 1 }),
  ]).flat();

t.test('searches return whole values, from memory and from a file', async (t) => {
  const rig = await HistoryRig.start();
  await rig.open();
  await rig.append(text(1, 0, 'whole'), entry(1, { result: Buffer.from('wh') }, { resultBytes: 5, detailPieces: 1 }));
  for (const step of [() => {}, () => rig.wipe()]) {
    await step();
    const [{ run, resultBytes }] = (await rig.search({ id: '0:1' })) as [never];
    t.same([String((run as { result: Buffer }).result), resultBytes], ['whole', 0]);
    t.equal(String((await rig.find())[0]!.result), 'whole');
    t.same(await rig.detail(1, 1), { pieces: 1, detail: null });
    t.same(await rig.detail(1, 0, new Principal('mail', ['submit:mail'], () => undefined)), {});
  }
});

t.test("pieces survive a block's end with a restart, two writers, and a missing entry", async (t) => {
  const rig = await HistoryRig.start();
  await rig.open();
  await rig.append(text(1, 0, 'a'), ...entries(0, 100, () => ({ shard: 1 })));
  await rig.open();
  await rig.append(
    text(1, 1, 'b'),
    text(1, 0, 'a'),
    text(1, 2, 'c'),
    text(1, 1, 'b'),
    entry(1, {}, { detailPieces: 3 }),
  );
  await rig.append(text(1, 0, 'late'), entry(1, {}, { detailPieces: 1 }));
  await rig.append(text(2, 0, 'old'), text(2, 1, 'old'), text(2, 0, 'new'), entry(2, {}, { detailPieces: 2 }));
  await rig.append(text(3, 0, 'orphan'));
  await rig.wipe();
  await rig.open();
  t.same([await piecesOf(rig, 1), await piecesOf(rig, 2), await piecesOf(rig, 3)], [['a', 'b', 'c'], ['new'], []]);
  t.same(await rig.filesWith('orphan'), []);
});

t.test('the oldest details go when an app exceeds its budget or the disk is full, and the runs stay', async (t) => {
  const rig = await HistoryRig.start();
  await rig.open({ detailBytes: 4_000 });
  await rig.append(...detailed(0, 2, 'mail'), ...detailed(2, 10, 'shop'));
  const withDetails = async (): Promise<string> => {
    const runs: number[] = [];
    for (const { run } of await rig.find()) if ((await rig.detail(run)).pieces) runs.push(run);
    return runs.join(' ');
  };
  await rig.on(() => rig.history.store!.expire());
  t.equal(await withDetails(), '9 8 7 6 1 0');
  await rig.on(() => rig.history.store!.dropOldest(3_000));
  t.equal(await withDetails(), '9 8');
  rig.freeBytes = 1_500;
  await rig.append(...detailed(10, 12, 'shop'));
  await rig.open();
  t.same([await withDetails(), (await rig.find()).length], ['9 8', 12]);
});
