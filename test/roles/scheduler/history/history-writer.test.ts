import { historyPayloadBytesMax, historyPieceBytes } from '../../../../src/model/history-limits.js';
import { formatRunId } from '../../../../src/model/run-id.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { HistoryBatch } from '../../../../src/roles/scheduler/history/history-batch.js';
import { readLog } from '../../../../src/roles/scheduler/shard/shard-loader.js';
import type { StoredRecord } from '../../../../src/storage/batch/record.js';
import type { TaskLog } from '../../../../src/storage/state-machine/task-log.js';
import t from '../../../support/tap.js';
import { Rig } from '../rig.js';

type Entry = taskd.EndedRun & { readonly run: taskd.RunView };

/** Resolves with the first `count` entries of the topic. */
function entries(log: TaskLog, count: number): Promise<Entry[]> {
  const found: Entry[] = [];
  return new Promise((resolve, reject) => {
    const subscription = log.read(0, {
      batch: ({ records }) => {
        for (const { type, value } of records) if (type === 0) found.push(taskd.EndedRun.decode(value!) as Entry);
        if (found.length < count) return;
        subscription.close();
        resolve(found);
      },
      caughtUp: () => {},
      lost: (_start, error) => reject(error),
    });
  });
}

t.test('each ended run is written once, with everything that can be shown of it', async (t) => {
  const rig = new Rig();
  await rig.startScheduler('node-1');
  const client = rig.client();
  const worker = rig.worker('shop', {
    pack: (order: { id: number }) => `packed ${order.id}`,
    fail: () => {
      throw new Error('no box');
    },
  });
  await worker.start();
  const packed = await client.runs.submit('shop', { processor: 'pack', arguments: { id: 7 } });
  await client.runs.result(packed.id);
  const large = 'x'.repeat(2 * historyPayloadBytesMax);
  const failed = await client.runs.submit('shop', { processor: 'fail', arguments: large, retry: { attemptsMax: 1 } });
  await client.runs.result(failed.id);
  const later = await client.runs.submit('mail', { processor: 'send', delayMs: 3_600_000 });
  await client.runs.cancel(later.id);

  const first = await entries(rig.logs.history, 3);
  const ids = first.map(({ run }) => formatRunId(run.shard, run.run));
  t.same(ids, [packed.id, failed.id, later.id]);
  t.match(first, [
    {
      run: { app: 'shop', processor: 'pack', state: taskd.RunState.SUCCEEDED, workerId: 'worker-1' },
      argumentsBytes: 0,
    },
    { run: { state: taskd.RunState.DEAD, error: /no box/ }, argumentsBytes: large.length + 2 },
    { run: { app: 'mail', state: taskd.RunState.CANCELLED } },
  ]);
  t.equal(Buffer.from(first[0]!.run.result).toString(), '"packed 7"');
  t.equal(Buffer.from(first[0]!.run.arguments).toString(), '{"id":7}');
  t.equal(first[1]!.run.arguments.length, historyPayloadBytesMax);
  await worker.stop();

  // The next owner continues after the runs that the broker has.
  const { shard } = first[0]!.run;
  rig.logs.ends = [new taskd.HistoryEnd({ shard, cause: first[0]!.cause, run: first[0]!.run.run })];
  await rig.stopScheduler();
  await rig.startScheduler('node-2');
  const all = await entries(rig.logs.history, 5);
  t.same(
    all.slice(3).map(({ run }) => formatRunId(run.shard, run.run)),
    ids.slice(1),
  );
  await client.close();
  await rig.close();
});

t.test('a long journal is written in pieces, directly before its run', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  const worker = rig.worker('shop', {
    async flow(_, context) {
      for (let i = 0; i < 9; i++) await context.step(`step ${i}`, () => 'x'.repeat(60_000));
      return 'y'.repeat(9_000);
    },
    plain: () => 1,
  });
  await worker.start();
  for (const processor of ['flow', 'plain'])
    await client.runs.result((await client.runs.submit('shop', { processor })).id);
  t.match(await entries(rig.logs.history, 2), [{ detailPieces: 3, resultBytes: 9_002 }, { detailPieces: 0 }]);
  const records: StoredRecord[] = [];
  await readLog(rig.logs.history, 0, 5, (batch) => records.push(...batch.records));
  t.same(
    records.map(({ type }) => type),
    [1, 1, 1, 0, 0],
  );
  t.ok(records.every(({ value }) => value!.length < historyPieceBytes + 100));
  const pieces = records.slice(0, 3).map(({ value }) => taskd.RunDetail.decode(value!));
  t.same(
    pieces.map(({ index, result, entries }) => [index, result.length, entries.length]),
    [
      [0, 9_002, 4],
      [1, 0, 4],
      [2, 0, 1],
    ],
  );
  await worker.stop();
  await client.close();
  await rig.close();
});

t.test('a small server reads the values of many ended runs in parts, and writes each run once', async (t) => {
  const rig = new Rig();
  Object.assign(rig.runtime, { memoryLimitBytes: 16 * 2 ** 20 });
  await rig.startScheduler();
  const client = rig.client();
  const ids: string[] = [];
  while (ids.length < 9) {
    ids.push((await client.runs.submit('shop', { processor: 'p', arguments: 'x'.repeat(60_000 + ids.length) })).id);
    await client.runs.cancel(ids.at(-1)!);
  }
  await entries(rig.logs.history, ids.length);
  // The broker reports no runs to the next owner, so that one writes them all in one batch.
  await rig.stopScheduler();
  const splits = t.capture(HistoryBatch.prototype, 'split', HistoryBatch.prototype.split);
  await rig.startScheduler('node-2');
  const written = (await entries(rig.logs.history, 2 * ids.length)).slice(ids.length);
  t.same(
    written.map(({ run, argumentsBytes }) => [formatRunId(run.shard, run.run), argumentsBytes]),
    ids.map((id, i) => [id, 60_002 + i]),
  );
  t.equal(splits().length, 1);
  await client.close();
  await rig.close();
});
