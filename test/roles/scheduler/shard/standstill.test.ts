import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { StaleGuard } from '../../../../src/roles/scheduler/queries/stale-guard.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { ManualClock } from '../../../support/manual-clock.js';
import t from '../../../support/tap.js';
import { encode } from '../core/harness.js';
import { Rig } from '../rig.js';

t.test('a query that waits for one record does not see half of the next', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  t.teardown(() => rig.close());
  const client = rig.client();
  for (const name of ['a', 'b']) await client.jobs.put('shop', name, { processor: 'p' });
  const { shard, appId } = (await client.apps.list())[0]!;
  const log = rig.logs.jobs[shard]!;
  const { waiters, core, staleGuard } = rig.scheduler!.shardSet!.drivers[shard]!;
  rig.runtime.clock.breakMs = () => 5;
  const seen = new Promise<[boolean, number]>((resolve) => {
    const done = (): void => resolve([staleGuard.isInRecord, core.views.jobs(appId, '', 10).length]);
    waiters.awaitApplied(log.nextOffset, Number.POSITIVE_INFINITY, { done });
  });
  const value = taskd.AppDelete.encode({ appId }).finish();
  void log.append([encode.submit({ appId })], BatchClass.CLIENT);
  void log.append([{ type: taskd.RecordType.APP_DELETE, value }], BatchClass.CLIENT);
  const [isInRecord, jobs] = await seen;
  // After a long turn, the second record waits for the next one. The query then comes before it.
  t.same([isInRecord, jobs === 0 || jobs === 2], [false, true]);
});

t.test('without the log, queries get the last known state only between two records', async (t) => {
  const clock = new ManualClock();
  const guard = new StaleGuard(clock, () => {});
  const answered: string[] = [];
  guard.whenFresh(() => answered.push('before'), false);
  await clock.advance(5_000);
  t.ok(guard.isLogAway);
  guard.isInRecord = true;
  guard.whenFresh(() => answered.push('query'), false);
  await clock.advance(5_000);
  t.same(answered, ['before']);
  guard.isInRecord = false;
  await clock.advance(1_000);
  t.same(answered, ['before', 'query']);
});
