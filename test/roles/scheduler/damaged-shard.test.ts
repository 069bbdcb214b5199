import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import type { ServerCall } from '../../../src/net/rpc/service.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { AppDirectory } from '../../../src/roles/scheduler/apps/app-directory.js';
import { AuditService } from '../../../src/roles/scheduler/audit/audit-service.js';
import { AuditTrail } from '../../../src/roles/scheduler/core/tables/log/audit-trail.js';
import { QueryService } from '../../../src/roles/scheduler/queries/query-service.js';
import { ShardDriver } from '../../../src/roles/scheduler/shard/shard-driver.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import type { LogReader, TaskLog } from '../../../src/storage/state-machine/task-log.js';
import { ManualClock } from '../../support/manual-clock.js';
import { MemoryLogger } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

/** A driver with a log that the test controls. */
function driverOn(
  append: TaskLog['append'],
  clock?: ManualClock,
): { driver: ShardDriver; reader: LogReader; lines: MemoryLogger['lines'] } {
  let reader: LogReader | undefined;
  const log: TaskLog = {
    append,
    appendProblem: new TaskdError(ErrorCode.STORAGE_FULL, 'the disk is full'),
    read: (_offset, given) => {
      reader = given;
      return { hold() {}, poke: () => {}, close: () => {} };
    },
    offsetAt: () => Promise.resolve(0),
    trimBefore: () => Promise.resolve(),
  };
  const logger = new MemoryLogger();
  const owner = {
    nodeId: 'n',
    address: () => ({ host: 'localhost', port: 1 }),
    replayRules: async () => 2,
    assignment: { isInReserve: false, isMine: () => true },
    relay: { turn() {} },
    warnInRunLog() {},
    mayLag: () => false,
    jobs: { nameOf: () => '', find: () => undefined, passSuccesses() {}, withResults: async () => null },
    shortage: () => undefined,
    allowance: () => Number.POSITIVE_INFINITY,
    nextSessionId: () => 1,
    logReplaced: () => {},
    logTrimmed: () => {},
    logMissing: () => {},
  };
  const driver = new ShardDriver({ ...nodeRuntime(logger), ...(clock && { clock }) }, 15, log, owner);
  driver.start();
  return { driver, reader: reader!, lines: logger.lines };
}

const damaged = new TaskdError(ErrorCode.STORAGE_FAILED, 'a segment is missing: restore the data folder');
const outOfService = {
  code: ErrorCode.STORAGE_FAILED,
  retry: Retry.NEVER,
  message: /shard 15 .*restore the data folder/,
};
const notReady = { code: ErrorCode.NOT_READY, retry: Retry.AFTER };

t.test('if the log of a shard is damaged, new and waiting calls fail with the reason', async (t) => {
  const { driver, reader } = driverOn(() => Promise.resolve([]));
  t.match(driver.notOwner(), notReady, 'the log has not failed yet');
  const result = new Promise<TaskdError | undefined>((done) => void driver.waiters.awaitApplied(9, 0, { done }));
  reader.trouble?.(damaged);
  t.match(driver.notOwner(), outOfService);
  t.match(await result, outOfService);
  reader.trouble?.(new TaskdError(ErrorCode.NOT_SENT, 'the broker is started again'));
  t.match(driver.notOwner(), notReady, 'the log may be repaired at this moment');
  reader.lost(7, new TaskdError(ErrorCode.DATA_LOSS, 'a batch is gone: restore the data folder'));
  t.match(driver.notOwner(), outOfService);
  await driver.stop();
  t.match(driver.notOwner(), { code: ErrorCode.NOT_OWNER }, 'another process may own the shard after a repair');
});

t.test('if the log of a shard accepts no records, calls fail with the reason', async (t) => {
  const { driver, reader, lines } = driverOn(() => Promise.reject(damaged));
  reader.caughtUp(0, 1);
  await new Promise((resolve) => setImmediate(resolve));
  t.match(driver.notOwner(), outOfService);
  reader.caughtUp(0, 2);
  t.ok(driver.isDamaged, 'reading proves nothing about writing');
  t.match(
    lines.filter(({ level }) => level !== 'debug'),
    [{ level: 'error', message: 'a shard is out of service' }],
  );
  await driver.stop();
});

t.test('damage is logged once, and ends when the log can be read again, also without owning the shard', async (t) => {
  const { driver, reader, lines } = driverOn(() => new Promise(() => {}));
  for (const error of [damaged, new TaskdError(ErrorCode.NOT_SENT, 'down'), damaged]) reader.trouble?.(error);
  reader.caughtUp(0, 1);
  t.notOk(driver.isDamaged);
  t.match(lines, [
    { level: 'error', message: 'a shard is out of service' },
    { level: 'info', message: 'a shard is in service again' },
  ]);
  await driver.stop();
});

t.test("if a shard's Acquire can't be written, queries are answered while its log can be checked", async (t) => {
  const clock = new ManualClock();
  const { driver, reader, lines } = driverOn(() => new Promise(() => {}), clock);
  const queries = new QueryService(clock, {} as AppDirectory, []);
  const ask = (): Promise<unknown> =>
    new Promise((fail) =>
      queries.whenApplied(driver, undefined, { fail } as ServerCall<unknown>, () => fail('answer')),
    );
  reader.caughtUp(0, clock.ms);
  t.match(await ask(), { ...notReady, message: /being taken over/ });
  for (let i = 0; i < 6; i++) {
    await clock.advance(1_000);
    reader.caughtUp(0, clock.ms);
  }
  t.equal(await ask(), 'answer');
  t.match(driver.notOwner(), { ...notReady, message: /read-only.*the disk is full/ }, 'writers get the cause');
  t.match(lines, [{ level: 'error', fields: { reason: 'the disk is full' } }]);
  t.equal(lines.length, 1);

  await clock.advance(1_000);
  const [unchecked] = await Promise.all([ask(), clock.advance(1_000)]);
  t.match(unchecked, notReady, 'another scheduler may own the shard by now');
  await driver.stop();
});

t.test('the audit trail names a shard whose log is silent or damaged', async (t) => {
  const clock = new ManualClock();
  const { driver, reader } = driverOn(() => new Promise(() => {}), clock);
  const apps = {
    assertReady() {},
    find: () => undefined,
    splits: { audit: new AuditTrail() },
  } as unknown as AppDirectory;
  const audit = new AuditService(apps, [driver], new QueryService(clock, apps, [driver]));
  const gaps = (filter: taskd.ReadAuditRequest.$Properties = {}): Promise<unknown> =>
    new Promise((resolve) => {
      const call = { peer: {}, reply: ({ gaps }: taskd.IReadAuditResponse) => resolve(gaps) };
      audit.read(new taskd.ReadAuditRequest(filter), call as unknown as ServerCall<taskd.IReadAuditResponse>);
    });
  reader.caughtUp(0, clock.ms);
  await clock.advance(3_000);
  t.match(await gaps(), [/of shard 15 may be missing, because the log doesn't answer/]);
  reader.trouble?.(damaged);
  t.match(await gaps(), [/of shard 15 may be missing, because the log is damaged/]);
  t.strictSame(await gaps({ run: '3:1' }), [], 'the run is in another shard');
  await driver.stop();
});
