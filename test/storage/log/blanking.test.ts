import { ErrorCode } from '../../../src/base/errors.js';
import { Hold, heldFiles } from '../../../src/roles/broker/backup/held-files.js';
import { releasePieces } from '../../../src/runtime/file-region.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { readFile } from '../../../src/runtime/whole-file.js';
import { recordContent } from '../../../src/storage/batch/blank.js';
import { headerBytes, matchesLocalCheck, readBatch } from '../../../src/storage/batch/header.js';
import { walkRecords } from '../../../src/storage/batch/record-walk.js';
import { LogStore } from '../../../src/storage/log/log-store.js';
import { OffsetSet } from '../../../src/storage/log/offset-set.js';
import type { PartitionLog } from '../../../src/storage/log/partition-log.js';
import { replicaFolder } from '../../../src/storage/log/replica-state.js';
import { segmentName } from '../../../src/storage/log/segment.js';
import t from '../../support/tap.js';
import { allValues, batchOf, blanked, synced, valuesIn, valuesOverGaps } from './batches.js';

interface Rig {
  readonly runtime: Runtime;
  readonly store: LogStore;
  readonly log: PartitionLog;
  readonly folder: string;
  hold: Hold | undefined;
  /** Appends one batch. */
  append(...values: string[]): Promise<void>;
  blank(offsets: readonly number[], pace?: () => Promise<void>): Promise<void>;
  /** The content of all files of the log. */
  text(): Promise<string>;
}

async function withLog(main: (rig: Rig) => Promise<void>, segmentBytes = 2_000): Promise<void> {
  const world = new SimWorld(1);
  let isOver = false;
  world.process('broker').start(async (own) => {
    const { clock, random, net, process, logger } = own;
    const runtime = { clock, random, net, process, logger, files: heldFiles(own.files, () => rig.hold) };
    const rig = { runtime: own, hold: undefined } as Rig;
    const store = await LogStore.open(runtime, '/d', { segmentBytes });
    const log = await store.create(1, 0);
    const folder = `/d/${replicaFolder(log)}`;
    await main(
      Object.assign(rig, {
        ...{ store, log, folder },
        append(...values: string[]) {
          log.append(batchOf(...values));
          return synced(log);
        },
        blank(chosen: readonly number[], pace = async () => {}) {
          const offsets = new OffsetSet(0);
          for (const offset of chosen) offsets.add(offset);
          return log.blank({ offsets, fields: recordContent, pace });
        },
        async text() {
          let text = '';
          for (const { name } of await own.files.list(folder))
            text += Buffer.from((await readFile(own.files, `${folder}/${name}`, 1 << 24))!).toString('latin1');
          return text;
        },
      }),
    );
    isOver = true;
  });
  if (!(await world.run({ until: () => isOver }))) throw new Error('the test has not ended');
}

t.test('records of any size are blanked, and their neighbours and headers stay', async (t) => {
  await withLog(async ({ log, append, blank, text }) => {
    const sizes = [1, 2, 127, 128, 129, 16_384, 1_100_000];
    for (const size of sizes) await append('kept', '§'.repeat(size >> 1).padEnd(1, 'x'), 'kept');
    const headerOf = async (offset: number) => {
      const [bytes] = await log.read(offset, 1);
      const header = readBatch(bytes!, 0);
      t.equal(walkRecords(bytes!, headerBytes), 3);
      return Object.assign(header, { bodyCrc: 0, headerCrc: 0, localCheck: 0 });
    };
    const before = await headerOf(9);
    await blank(sizes.slice(0, -1).map((_, i) => 3 * i + 1));
    t.same(await headerOf(9), before);
    await blank([19]);
    t.same(
      await allValues(log),
      sizes.flatMap(() => ['kept', blanked, 'kept']),
    );
    t.notMatch(await text(), /(\xc2\xa7){2}/);
    const first = readBatch((await log.read(0, 1))[0]!, 0);
    t.ok(typeof first !== 'string' && matchesLocalCheck(first, log.keeper.state.salt, 0, 0));
  }, 1 << 22);
});

t.test(
  'a trim leaves records in the first segment and even in the first batch, and blanking removes them',
  async (t) => {
    await withLog(async ({ log, append, blank, text }) => {
      await append('secret');
      await append('secret', 'kept');
      await log.trimTo(2);
      t.match(await text(), 'secret');
      await blank([]);
      t.notMatch(await text(), 'secret');
      await append('later');
      t.same(valuesIn(await log.read(2, 1_000)).values, [blanked, 'kept', 'later']);
    });
  },
);

t.test('a region that is being sent keeps its bytes, and a trimmed segment in use makes blanking wait', async (t) => {
  await withLog(async ({ log, append, blank, text }) => {
    await append('secret'.repeat(300));
    await append('kept'.repeat(300));
    const [region] = await log.regions(0, 10_000);
    await blank([0]);
    const bytes = new Uint8Array(region!.length);
    await region!.file.read(bytes, region!.position);
    t.match(valuesIn([bytes]).values[0], 'secret');
    t.notMatch(await text(), 'secret');
    await log.trimTo(1);
    await t.rejects(blank([]), { code: ErrorCode.BUSY });
    releasePieces([region!]);
    await blank([]);
  });
});

t.test('a truncation during the copy wins, and its records do not come back', async (t) => {
  await withLog(async ({ log, append, blank, text }) => {
    log.committedEnd = 1;
    await append('secret');
    await append('uncommitted');
    let reads = 0;
    const interfere = async (): Promise<void> => {
      if (++reads !== 2) return;
      await log.truncateTo(1);
      await append('replacement');
    };
    await t.rejects(blank([0], interfere), { code: ErrorCode.BUSY });
    await blank([0]);
    t.same(await allValues(log), [blanked, 'replacement']);
    t.notMatch(await text(), /secret|uncommitted/);
  });
});

t.test('a damaged batch does not get a valid checksum', async (t) => {
  await withLog(async ({ runtime, log, folder, append, blank }) => {
    for (const value of ['secret', 'damaged', 'secret']) await append(value, 'kept');
    const handle = await runtime.files.open(`${folder}/${segmentName(0)}`, 'write');
    await handle.write([Buffer.from('!')], batchOf('secret', 'kept').length + batchOf('damaged', 'kept').length - 1);
    await blank([0, 2, 4]);
    t.same((await valuesOverGaps(log)).values, [blanked, 'kept', blanked, 'kept']);
  });
});

t.test('a segment that a backup has yet to read is not replaced', async (t) => {
  await withLog(async (rig) => {
    const { runtime, log, folder, append, blank, text } = rig;
    await append('needed by the backup');
    rig.hold = new Hold(runtime.files, '/d');
    rig.hold.paths.add(`${folder}/${segmentName(0)}`);
    await log.trimTo(1);
    await t.rejects(blank([]), { code: ErrorCode.BUSY, message: /backup/ });
    await append('later');
    t.match(await text(), 'needed');
    rig.hold = undefined;
    await blank([]);
    t.notMatch(await text(), 'needed');
    t.same(await allValues(log), ['later']);
  });
});

t.test('without room for a copy, nothing changes', async (t) => {
  await withLog(async ({ store, log, append, blank }) => {
    await append('secret');
    store.space.fitsBesideReserve = () => false;
    await t.rejects(blank([0]), { code: ErrorCode.STORAGE_FULL });
    t.same(await allValues(log), ['secret']);
  });
});
