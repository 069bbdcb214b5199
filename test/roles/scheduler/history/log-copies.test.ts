import { dayMs } from '../../../../src/base/typed-numbers.js';
import { logCopiedBytesMax } from '../../../../src/model/run-log-limits.js';
import { LogCopier, ReadWithCopies } from '../../../../src/roles/scheduler/history/log-copies.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import t from '../../../support/tap.js';

const [quiet, chatty] = [1, 2];

function partitions() {
  const clock = new ManualClock();
  const [log, copies] = [new MemoryTaskLog(clock), new MemoryTaskLog(clock)];
  const copier = new LogCopier(clock, logCopiedBytesMax);
  /** The app's id is also the key. */
  const store = async (appId: number, bytes = 1): Promise<void> => {
    const record = { key: Uint8Array.of(appId), value: new Uint8Array(bytes) };
    const [offsets] = await Promise.all([log.append([record], BatchClass.OWNER), clock.advance(1)]);
    copier.copy(copies, log, appId, [{ ...record, offset: offsets[0]! }]);
    await clock.advance(1);
  };
  /** The offsets that a reader gets, and how its read ends. */
  const read = async (appId: number, from: number, skipsLost = false): Promise<string> => {
    const got: unknown[] = [];
    const search = { key: Uint8Array.of(appId), sinceMs: 0, endMs: undefined, skipsLost };
    const reading = new ReadWithCopies(log, copies, search, from, {
      batch: ({ records }) => void got.push(...records.map(({ offset }) => offset)),
      caughtUp: () => void got.push('end'),
      lost: (logStart) => void got.push(`lost to ${logStart}`),
    });
    await clock.advance(1);
    reading.close();
    return got.join(' ');
  };
  return { clock, log, store, read };
}

t.test('a reader gets the copies of deleted records, and then the records that are left', async (t) => {
  const { log, store, read } = partitions();
  for (const appId of [quiet, chatty, quiet, chatty, quiet, chatty]) await store(appId);
  await log.trimBefore(4);
  t.equal(await read(quiet, 0), '0 2 4 5 end');
  t.equal(await read(quiet, 1), '2 4 5 end');
  t.equal(await read(quiet, 3), 'lost to 4');
  t.equal(await read(quiet, 3, true), '4 5 end');
});

t.test("an app that has used its allowance gets no more copies on that day, and doesn't use another's", async (t) => {
  const { clock, log, store, read } = partitions();
  for (let i = 0; i < 10; i++) await store(chatty, Math.floor(logCopiedBytesMax / 8.5));
  await store(chatty);
  await store(quiet);
  clock.ms += dayMs;
  await store(chatty);
  await log.trimBefore(log.nextOffset);
  t.equal(await read(chatty, 6), '6 7 12 end');
  t.equal(await read(quiet, 0), '11 end');
});
