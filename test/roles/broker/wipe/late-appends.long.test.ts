/** An owner was frozen before an append. Its records reach their topic after their run was erased and wiped. */
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { HistoryBatch } from '../../../../src/roles/scheduler/history/history-batch.js';
import { RunLogs } from '../../../../src/roles/scheduler/history/run-logs.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import t from '../../../support/tap.js';
import { WipeCluster } from './wipe-cluster.js';

t.test('late lines and details are never returned, and the next wipe removes them', async (t) => {
  const { append } = RunLogs.prototype;
  const { records } = HistoryBatch.prototype;
  const appends: (() => Promise<unknown>)[] = [];
  const written: NewRecord[] = [];
  const late: NewRecord[] = [];
  RunLogs.prototype.append = function (this: RunLogs, ...given) {
    appends.push(() => append.apply(this, given));
    return append.apply(this, given);
  };
  HistoryBatch.prototype.records = async function (this: HistoryBatch, ...given) {
    const own = await records.apply(this, given);
    written.push(...own);
    return [...late.splice(0), ...own];
  };
  t.teardown(() => {
    RunLogs.prototype.append = append;
    HistoryBatch.prototype.records = records;
  });

  const cluster = new WipeCluster(1);
  const alice = await cluster.serve('alice');
  await cluster.erase(alice);
  await cluster.wipe();
  t.same(cluster.traces('alice'), []);

  await cluster.finish(Promise.all(appends.map((again) => again())));
  late.push(...written.filter(({ type }) => type === taskd.HistoryRecordType.HISTORY_RUN_DETAIL));
  const bob = await cluster.serve('bob');
  for (const marker of [/alice-line/, /alice-step/]) t.match(cluster.traces('alice').join(), marker);
  t.notMatch(await cluster.read(alice), /alice/);
  await cluster.wipe();
  t.same(cluster.traces('alice'), []);
  t.same(cluster.lacking('bob', await cluster.read(bob)), []);
});
