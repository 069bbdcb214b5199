import { ErrorCode } from '../../../src/base/errors.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { AppDirectory } from '../../../src/roles/scheduler/apps/app-directory.js';
import { AppTable, appBind } from '../../../src/roles/scheduler/apps/app-table.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import type { StoredRecord } from '../../../src/storage/batch/record.js';
import { ManualClock } from '../../support/manual-clock.js';
import { MemoryTaskLog } from '../../support/memory-task-log.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

function record(offset: number, type: number, value: Uint8Array | undefined): StoredRecord {
  return { offset, type, value, key: undefined, headers: [], timestampDelta: 0, deliverAtMs: 0 } as never;
}

t.test('the first binding of a name stays valid', async (t) => {
  const table = new AppTable(8);
  const bind = (offset: number, name: string, shard: number, batchClass: BatchClass = BatchClass.OWNER): unknown => {
    const value = taskd.AppBind.encode({ name, shard }).finish();
    return table.replay(record(offset, taskd.RecordType.APP_BIND, value), { batchClass });
  };
  t.same(bind(3, 'shop', 1), { name: 'shop', appId: 3, shard: 1 });
  t.same(bind(4, 'shop', 2), { name: 'shop', appId: 3, shard: 1 });
  t.same(bind(5, 'bank', 2), { name: 'bank', appId: 5, shard: 2 });
  t.equal(bind(6, '', 2), undefined);
  t.equal(bind(7, 'x'.repeat(129), 2), undefined, 'the name is too long');
  t.equal(bind(8, 'stolen', 9, BatchClass.CLIENT), undefined, 'only schedulers may bind names');
  t.equal(bind(9, 'stolen', 9, BatchClass.WORKER), undefined);
  t.equal(table.app('stolen'), undefined);
  t.equal(bind(10, 'far', 8), undefined, 'there is no such shard');
  t.equal(table.app('far'), undefined);
  t.equal(table.nameOf(3), 'shop');
  t.equal(table.nameOf(4), undefined);
  t.equal(table.all().length, 2);
});

const owner = { batchClass: BatchClass.OWNER };

t.test('replay never throws, even for random bytes', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(60), fc.uint8Array({ maxLength: 40 }))), (records) => {
      const table = new AppTable(8);
      records.forEach(([type, value], offset) => void table.replay(record(offset, type, value), owner));
      records.forEach(
        ([, value], offset) => void table.replay(record(offset, taskd.RecordType.APP_BIND, value), owner),
      );
      table.replay(record(1, taskd.RecordType.APP_BIND, undefined), owner);
      return true;
    }),
  );
});

t.test('two directories on the same log agree, and simultaneous calls share their records', async (t) => {
  const clock = new ManualClock();
  const log = new MemoryTaskLog(clock);
  const [one, two] = [new AppDirectory(clock, log, 8), new AppDirectory(clock, log, 8)];
  await t.rejects(one.resolve('shop', true), { code: ErrorCode.NOT_READY });
  one.start();
  two.start();
  await clock.settle();
  const missing = t.rejects(one.resolve('shop', false), { code: ErrorCode.NOT_FOUND, message: /no app "shop"/ });
  await Promise.all([missing, clock.settle()]);
  await t.rejects(one.resolve('x'.repeat(129), true), { code: ErrorCode.INVALID });
  const asked = [one.resolve('shop', true), one.resolve('shop', true), two.resolve('shop', true)];
  await clock.settle();
  const answers = await Promise.all(asked);
  t.same(answers[0], answers[1]);
  t.same(answers[0], answers[2]);
  t.equal(log.nextOffset, 4, 'a reservation and a binding from each directory');
  t.same(await two.resolve('shop', false), answers[0]);
  t.same(one.list(), [answers[0]]);
  t.equal(one.nameOf(answers[0]!.appId), 'shop');
  const late = new AppDirectory(clock, log, 16);
  late.start();
  await clock.settle();
  t.same(await late.resolve('shop', false), answers[0], 'the app keeps its shard, although there are more shards now');

  for (const each of [one, two, late]) each.stop();
});

t.test('a name with outer white space creates no app, but a stored app with such a name still works', async (t) => {
  const clock = new ManualClock();
  const log = new MemoryTaskLog(clock);
  const directory = new AppDirectory(clock, log, 8);
  t.teardown(() => directory.stop());
  void log.append([appBind('mail ', 3)], BatchClass.OWNER);
  directory.start();
  await clock.settle();
  t.match(await directory.resolve('mail ', true), { name: 'mail ' });
  await t.rejects(directory.resolve(' mail', true), {
    code: ErrorCode.INVALID,
    message: 'the app is " mail", with leading or trailing whitespace: remove the whitespace',
  });
});
