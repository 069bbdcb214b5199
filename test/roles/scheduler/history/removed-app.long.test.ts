import { parseRunId } from '../../../../src/model/run-id.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { tiesMax } from '../../../../src/roles/scheduler/core/tables/ended/ended-runs.js';
import { HistoryBacklog } from '../../../../src/roles/scheduler/history/history-backlog.js';
import { readLog } from '../../../../src/roles/scheduler/shard/shard-loader.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { poll } from '../../../support/poll.js';
import t from '../../../support/tap.js';
import { encode } from '../core/harness.js';
import { Rig } from '../rig.js';

for (const [erase, isAway] of [
  [false, false],
  [true, false],
  [false, true],
] as const) {
  t.test(`each run of a removed app reaches the history: erase ${erase}, scheduler away ${isAway}`, async (t) => {
    const rig = new Rig();
    t.teardown(() => rig.close());
    const backlogReads = t.capture(HistoryBacklog.prototype, 'next', HistoryBacklog.prototype.next);
    const { history, jobs } = rig.logs;
    rig.endedRunsMax = tiesMax;
    await rig.startScheduler();
    const { runs } = rig.client();
    const { id } = await runs.submit('shop', { processor: 'p' });
    await runs.cancel(id);
    await poll(async () => history.nextOffset === 1);
    if (isAway) await rig.stopScheduler();
    const log = jobs[parseRunId(id).shard]!;
    const ids = await log.append(Array(2.5 * tiesMax).fill(encode.submit({ appId: 0 })), BatchClass.CLIENT);
    const value = taskd.AppDelete.encode({ appId: 0, erase }).finish();
    await log.append([{ type: taskd.RecordType.APP_DELETE, value }], BatchClass.CLIENT);
    if (isAway) await rig.startScheduler('node-2');
    const written: number[] = [];
    let next = 0;
    await poll(async () => {
      await readLog(history, next, Number.POSITIVE_INFINITY, ({ records }) => {
        for (const { type, value, offset } of records) {
          if (type === taskd.HistoryRecordType.HISTORY_ENDED_RUN) written.push(taskd.EndedRun.decode(value!).run!.run!);
          next = offset + 1;
        }
      });
      return written.at(-1) === ids.at(-1);
    });
    t.ok(written.filter((run) => run >= ids[0]!).join() === ids.join(), 'once, and in order');
    t.equal(backlogReads().length > 0, isAway, 'an owner that saw the removal needs no second copy of the shard');
  });
}
