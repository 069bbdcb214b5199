import { setTimeout as elapse } from 'node:timers/promises';
import { ErrorCode } from '../../../../src/base/errors.js';
import { parseRunId } from '../../../../src/model/run-id.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../src/roles/scheduler/core/shard-core.js';
import { loadCheckpoint, readLog } from '../../../../src/roles/scheduler/shard/shard-loader.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { CommittedBatch, TaskLog } from '../../../../src/storage/state-machine/task-log.js';
import type { MemoryTaskLog } from '../../../support/memory-task-log.js';
import { poll } from '../../../support/poll.js';
import t from '../../../support/tap.js';
import { encode, everyPlanner } from '../core/harness.js';
import { firstAppId, Rig } from '../rig.js';

const { RecordType } = taskd;
const eager = { checkMs: 20, roundMs: 0, records: -1e9, bytes: 0, gainBytes: 1, freedPerCopied: 0, pieceBytes: 256 };
const text = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();

/** Resolves when all records that are in the log now have been trimmed. */
async function trimmed(log: MemoryTaskLog): Promise<void> {
  const end = log.nextOffset;
  await poll(async () => (await log.offsetAt(0)) >= end);
}

t.test('jobs, waiting runs, dead letters and results of other apps outlive their records', async (t) => {
  const rig = new Rig();
  rig.cleanerPace = eager;
  await rig.startScheduler('node-1');
  const client = rig.client();
  const failure = (): never => {
    throw new Error('no box');
  };
  let count = 0;
  const worker = rig.worker('shop', { fail: failure, count: () => ++count });
  await worker.start();
  await client.jobs.put('shop', 'count', { processor: 'count', arguments: 'of the job', sharedWith: ['mail'] });
  await client.jobs.put('mail', 'report', { processor: 'report', after: [{ app: 'shop', job: 'count' }] });
  await client.runs.result((await client.jobs.run('shop', 'count')).id);
  const dead = await client.runs.submit('shop', { processor: 'fail', arguments: 7, retry: { attemptsMax: 1 } });
  await client.runs.result(dead.id);
  await poll(async () => (await client.runs.list('mail')).length > 0);
  const [report] = await client.runs.list('mail');
  const { shard } = parseRunId(dead.id);
  t.not(parseRunId(report!.id).shard, shard);
  const before = await client.runs.get(dead.id);
  await worker.stop();
  await trimmed(rig.logs.jobs[shard]!);
  await trimmed(rig.logs.jobs[shard]!);
  await rig.stopScheduler();
  await rig.startScheduler('node-2');

  t.same(await client.runs.get(dead.id), before);
  t.match(before.error, /no box/);
  const replay = await client.runs.get((await client.dead.replay(dead.id)).id);
  t.same([text(replay.arguments), replay.replayOf], ['7', dead.id]);
  t.equal(text((await client.runs.get((await client.jobs.run('shop', 'count')).id)).arguments), '"of the job"');
  const reporter = rig.worker('mail', { report: (_arguments, { after }) => after });
  await reporter.start();
  t.match(text((await client.runs.result(report!.id)).result), /"value":1\b/);
  await reporter.stop();
  t.same(
    rig.warnings.filter(({ message }) => /cleaned/.test(message)),
    [],
  );
  await rig.close();
});

t.test('runs that a shard has forgotten reach the history before their records are trimmed', async (t) => {
  const rig = new Rig();
  await rig.startScheduler('node-1');
  const { shard, run: first } = parseRunId((await rig.client().runs.submit('shop', { processor: 'p' })).id);
  await rig.stopScheduler();
  const log = rig.logs.jobs[shard]!;
  rig.endedRunsMax = 10_000;
  // More than twice as many as a shard remembers, and several steps of a `HistoryBacklog`.
  const count = 25_000;
  for (let i = 0; i < count; i += 1_000) {
    const submits = Array.from({ length: 1_000 }, (_, j) =>
      encode.submit({ appId: firstAppId, arguments: Buffer.from(`${i + j}`) }),
    );
    await log.append((await log.append(submits, BatchClass.CLIENT)).map(encode.cancel), BatchClass.CLIENT);
  }
  rig.cleanerPace = { ...eager, freedPerCopied: 2, pieceBytes: 65_536 };
  await rig.startScheduler('node-2');
  await poll(async () => (await log.offsetAt(0)) > first && rig.logs.history.nextOffset >= count);
  await rig.close();
  let next = 0;
  await readLog(rig.logs.history, 0, Number.POSITIVE_INFINITY, ({ records }) => {
    for (const { value } of records) if (text(taskd.EndedRun.decode(value!).run!.arguments!) === `${next}`) next++;
  });
  t.same([next, rig.logs.history.nextOffset], [count, count], 'each once, in order, with its arguments');
});

t.test('a new owner writes no checkpoint if a trim would free nothing', async (t) => {
  const rig = new Rig();
  await rig.startScheduler('node-1');
  const waiting = Array.from({ length: 200 }, () => ({ processor: 'p', arguments: 'x'.repeat(2_000) }));
  const { runs } = rig.client();
  const { shard } = parseRunId((await Promise.all(waiting.map((run) => runs.submit('shop', run))))[0]!.id);
  await rig.stopScheduler();
  const checkpoints = async (): Promise<number> => {
    let count = 0;
    await readLog(rig.logs.jobs[shard]!, 0, Number.POSITIVE_INFINITY, ({ records }) => {
      count += records.filter(({ type }) => type === RecordType.CHECKPOINT).length;
    });
    return count;
  };
  rig.cleanerPace = { ...eager, records: 1e9, bytes: 100_000, gainBytes: 100_000, freedPerCopied: 2 };
  await rig.startScheduler('node-2');
  await poll(async () => (await checkpoints()) > 0);
  await rig.stopScheduler();
  await rig.startScheduler('node-3');
  await rig.client().apps.stats('shop');
  // Real time: nothing shows that the cleaner has decided against a checkpoint.
  await elapse(10 * eager.checkMs);
  t.equal(await checkpoints(), 1);
  await rig.close();
});

t.test('an incomplete checkpoint is passed over', async (t) => {
  const rig = new Rig();
  rig.cleanerPace = eager;
  await rig.startScheduler('node-1');
  const { shard, run } = parseRunId((await rig.client().runs.submit('shop', { processor: 'p' })).id);
  const log = rig.logs.jobs[shard]!;
  await trimmed(log);
  await rig.close();
  const found: taskd.Checkpoint[] = [];
  await readLog(log, await log.offsetAt(0), Number.POSITIVE_INFINITY, ({ records }) => {
    for (const { type, value } of records)
      if (type === RecordType.CHECKPOINT) found.push(taskd.Checkpoint.decode(value!));
  });
  const load = async (lost: readonly number[]): Promise<ShardCore> => {
    const without = (batch: CommittedBatch): CommittedBatch => ({
      ...batch,
      records: batch.records.map((record) => (lost.includes(record.offset) ? { ...record, type: 0 } : record)),
    });
    const incomplete = {
      offsetAt: (timeMs) => log.offsetAt(timeMs),
      read: (offset, reader) => log.read(offset, { ...reader, batch: (batch) => reader.batch(without(batch)) }),
    } as TaskLog;
    const core = new ShardCore(0, { planner: everyPlanner });
    await loadCheckpoint(incomplete, core, rig.runtime.clock);
    return core;
  };
  t.equal((await load([])).nextOffset, found.at(-1)!.asOf);
  const older = await load([found.at(-1)!.pieces.at(-1)!]);
  t.equal(older.nextOffset, found.at(-2)!.asOf);
  t.equal(older.views.run(run)?.processor, 'p');
  await t.rejects(load(found.map(({ pieces }) => pieces[0]!)), {
    code: ErrorCode.DATA_LOSS,
    message: /no complete checkpoint. Restore the data folder/,
  });
});

t.test('a round that always fails is repeated less and less often, and is a problem until one succeeds', async (t) => {
  const rig = new Rig();
  rig.cleanerPace = { ...eager, checkMs: 4, roundMs: 10 };
  const timesMs: number[] = [];
  const [log] = rig.logs.jobs;
  const append = log!.append.bind(log);
  log!.append = (records, batchClass) => {
    if (records[0]?.type !== RecordType.CHECKPOINT) return append(records, batchClass);
    timesMs.push(rig.runtime.clock.monotonicMs());
    return Promise.reject(new Error('refused'));
  };
  await rig.startScheduler('node-1');
  await poll(() => timesMs.length === 7);
  t.ok(timesMs[6]! - timesMs[5]! >= 320);
  t.match(rig.scheduler!.problems('the broker'), [{ key: 'checkpoint:0', text: /shard 0 keep failing.*refused/ }]);
  log!.append = append;
  await poll(() => rig.scheduler!.problems('the broker').length === 0);
  await rig.close();
});

t.test('on a disk that is short of space, a pass without work ends no failures', async (t) => {
  const rig = new Rig();
  rig.cleanerPace = { ...eager, checkMs: 4, roundMs: 10 };
  const [log] = rig.logs.jobs;
  const append = log!.append.bind(log);
  log!.append = (records, batchClass) =>
    records[0]?.type === RecordType.CHECKPOINT ? Promise.reject(new Error('refused')) : append(records, batchClass);
  await rig.startScheduler('node-1');
  const problems = () => rig.scheduler!.problems('the broker').map(({ key }) => key);
  await poll(() => problems().includes('checkpoint:0'));
  const bytes = 2 ** 40;
  const pressure = {
    roomBytes: bytes,
    keptBytes: 0,
    missingBytes: 0,
    minFreeBytes: bytes,
    sparedBytes: bytes / 2,
    isLow: false,
    wasLow: false,
  };
  let looks = 0;
  Object.defineProperty(log, 'pressure', { get: () => ++looks && pressure });
  await poll(() => looks > 500);
  t.same(problems(), ['checkpoint:0']);
  await rig.close();
});

t.test('a checkpoint is written while it is encoded, and its shard goes on', async (t) => {
  const rig = new Rig();
  await rig.startScheduler('node-1');
  const client = rig.client();
  const submit = (n: number) => client.runs.submit('shop', { processor: 'p', idempotencyKey: `order ${n}` });
  const ids: string[] = [];
  for (let n = 0; n < 50; n++) ids.push((await submit(n)).id);
  await rig.stopScheduler();
  rig.cleanerPace = eager;
  await rig.startScheduler('node-2');
  Object.assign(rig.runtime, { memoryLimitBytes: 2_048 });
  const { shard } = parseRunId(ids[0]!);
  const log = rig.logs.jobs[shard]!;
  const { standstill } = rig.scheduler!.shardSet!.drivers[shard]!;
  const append = log.append.bind(log);
  let [appends, inStandstill, checkpoints] = [0, 0, 0];
  log.append = (records, batchClass) => {
    if (records[0]?.type === RecordType.CHECKPOINT) checkpoints++;
    if (records[0]?.type === RecordType.CHECKPOINT_PIECE) {
      appends++;
      if (standstill.isOn) inStandstill++;
    }
    return append(records, batchClass);
  };
  await trimmed(log);
  t.ok(appends > 2 * checkpoints);
  t.equal(inStandstill, 0);
  await rig.stopScheduler();
  Object.assign(rig.runtime, { memoryLimitBytes: undefined });
  await rig.startScheduler('node-3');
  for (const [n, id] of ids.entries()) t.equal((await submit(n)).id, id);
  await rig.close();
});
