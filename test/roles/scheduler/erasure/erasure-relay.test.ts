import { digestOf, formatDigest } from '../../../../src/base/digest.js';
import { parseRunId } from '../../../../src/model/run-id.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { readLog } from '../../../../src/roles/scheduler/shard/shard-loader.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { poll } from '../../../support/poll.js';
import t from '../../../support/tap.js';
import { firstAppId, Rig } from '../rig.js';

t.test('the next owner relays an erasure that the history has not got, with the artifacts of its run', async (t) => {
  const rig = new Rig();
  const { history } = rig.logs;
  const { append } = history;
  history.append = () => Promise.reject(new Error('the history is unavailable'));
  await rig.startScheduler('node-1');
  const client = rig.client();
  const digest = digestOf(Buffer.from('a file'));
  const { id } = await client.runs.submit('shop', { processor: 'p', arguments: formatDigest(digest) });
  const { shard, run } = parseRunId(id);
  const value = taskd.RunErase.encode({ appId: firstAppId, runs: [run] }).finish();
  const [cause] = await rig.logs.jobs[shard]!.append([{ type: taskd.RecordType.RUN_ERASE, value }], BatchClass.CLIENT);
  await poll(() => rig.warnings.some(({ message }) => /erasure could not be passed/.test(message)));
  await rig.stopScheduler();
  history.append = append;
  await rig.startScheduler('node-2');

  const erasures: taskd.Erasure[] = [];
  await poll(async () => {
    erasures.length = 0;
    await readLog(history, 0, Number.MAX_SAFE_INTEGER, ({ records }) => {
      for (const { type, value } of records) {
        if (type === taskd.HistoryRecordType.HISTORY_ERASURE) erasures.push(taskd.Erasure.decode(value!));
      }
    });
    return erasures.length === 2;
  });
  t.match(erasures[0], { app: 'shop', shard, cause, runs: [run] });
  t.same(Buffer.from(erasures[1]!.artifacts), digest);
  await client.close();
  await rig.close();
});
