/** Refusals under faults. test/e2e/refusals.long.test.ts has the table of all reasons and clients. */
import { mock } from 'node:test';
import { ErrorCode } from '../../../src/base/errors.js';
import type { AlarmMessage } from '../../../src/model/alarm-rules.js';
import { replayRulesAdmission, replayRulesBudgets } from '../../../src/model/replay-rules.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { liveRunsMax } from '../../../src/roles/scheduler/core/derived/overlap.js';
import { ShardCore } from '../../../src/roles/scheduler/core/shard-core.js';
import { Job } from '../../../src/roles/scheduler/core/tables/jobs/job-table.js';
import {
  IdempotencyKeys,
  idempotencyKeysMax,
} from '../../../src/roles/scheduler/core/tables/submissions/idempotency-keys.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import t, { type Test } from '../../support/tap.js';
import { appId, encode, everyPlanner, Harness, stored } from './core/harness.js';
import { Rig } from './rig.js';
import { onSplitStage } from './split/split-stage.js';

const keyed = { processor: 'p', idempotencyKey: 'k' };
const quota = { code: ErrorCode.QUOTA, message: /2000000 idempotency keys.*: update all servers/ };

function fillKeys(t: Test): void {
  mock.getter(IdempotencyKeys.prototype, 'size', () => idempotencyKeysMax);
  t.teardown(() => mock.restoreAll());
}

t.test('only earlier rules limit the keys of new runs, updates and skips', async (t) => {
  fillKeys(t);
  const skip = { key: 'o', overlap: taskd.Overlap.OVERLAP_SKIP };
  for (const kind of [{}, { debounce: { key: 'd', delayMs: 60_000 } }, { policy: skip }]) {
    const refusedUnder = (rules: number): number | null | undefined => {
      const h = new Harness();
      h.acquire('me', rules);
      h.client(encode.submit(kind));
      const offset = h.append([encode.submit({ ...keyed, idempotencyMs: 60_000, ...kind })], BatchClass.CLIENT);
      return (h.core.views.pendingRefusal(offset) ?? h.core.views.verdict(offset))?.code;
    };
    t.equal(refusedUnder(replayRulesBudgets), ErrorCode.QUOTA);
    t.notOk(refusedUnder(replayRulesAdmission));
  }
});

t.test('a checkpoint keeps the count, and the code of a refusal that is not written yet', async (t) => {
  fillKeys(t);
  const h = new Harness();
  h.acquire('me', replayRulesBudgets);
  const refused = h.client(encode.submit(keyed));
  const baseOffset = h.core.nextOffset;
  const records = [stored(encode.submit(keyed), baseOffset)];
  h.core.replay({ baseOffset, appendTimestampMs: h.wallMs, batchClass: BatchClass.CLIENT, records }, h.nowMs);
  const loaded = new ShardCore(h.wallMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), 0);
  t.match(loaded.views.pendingRefusal(baseOffset), quota);
  t.equal(loaded.views.stats(appId).refusedTotal, 1);
  t.match([...loaded.facts.refusedSince(0)], [{ run: refused }]);
});

t.test('a checkpoint of more than 4 GiB is loaded, unless it is cut off', async (t) => {
  const h = new Harness();
  h.acquire();
  const run = h.client(encode.submit(keyed));
  const state = Buffer.concat(h.core.checkpoints.save());
  // A part of 256 MiB with only the unknown field 2047.
  const header = Buffer.from('0a8780808001fa7f8080808001', 'hex');
  const filler = Buffer.alloc(header.length + 2 ** 28);
  filler.set(header);
  const load = (last: Uint8Array): ShardCore => {
    const core = new ShardCore(h.wallMs, { planner: everyPlanner });
    core.checkpoints.load([...Array(17).fill(filler), last], 0);
    return core;
  };
  t.equal(load(state).views.runWithKey(appId, 'k'), run);
  t.throws(() => load(state.subarray(0, -1)), /cut off/);
});

t.test("a backfill rejects at the job's limit of unfinished runs", async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  t.teardown(() => rig.close());
  const { jobs } = rig.client();
  await jobs.put('a', 'j', { processor: 'p', cron: '0 0 1 1 *' });
  mock.getter(Job.prototype, 'liveCount', () => liveRunsMax);
  t.teardown(() => mock.restoreAll());
  await t.rejects(jobs.backfill('a', 'j', { fromMs: Date.UTC(2020, 5), toMs: Date.UTC(2021, 5) }), {
    code: ErrorCode.CONFLICT,
    message: /backfill the rest later/,
  });
});

t.test('a plain submit needs no scheduler, and its refusal is counted and reported; a skip is neither', async (t) => {
  const sent: AlarmMessage[] = [];
  const send = async (_: string, message: AlarmMessage): Promise<void> => void sent.push(message);
  const outlet = { settings: { rules: [], receivers: ['chat'], healthReceivers: [] }, send };
  await onSplitStage(
    async (stage) => {
      const { runs, jobs, apps } = stage.client;
      const counted = (): unknown[] =>
        stage.metrics.flatMap((each) => [
          ...each
            .families()
            .find(({ name }) => name === 'runs_refused_total')!
            .read(),
        ]);
      const single = { processor: 'p', key: 'k', overlap: 'skip' } as const;
      const first = await runs.submit('a', single);
      t.strictSame(await runs.submit('a', single), { ...first, isDuplicate: true });
      await jobs.put('a', 'j', { processor: 'p' });
      await t.rejects(Promise.all([1, 2, 3].map(() => jobs.run('a', 'j'))), { code: ErrorCode.CONFLICT });
      await stage.elapse(20_000);
      t.strictSame(sent, []);
      t.match(counted(), [{ labels: { app: 'a' }, value: 0 }]);

      for (const scheduler of stage.schedulers) scheduler.pause(2_000);
      // The client's clock is wrong, so its own check passes.
      const runAtMs = stage.runtime.clock.wallMs() + 4_000 * 86_400_000;
      const wrongClock = mock.method(stage.runtime.clock, 'wallMs', () => runAtMs);
      const submitting = runs.submit('a', { processor: 'p', runAtMs });
      wrongClock.mock.restore();
      const { id } = (await Promise.race([submitting, stage.elapse(1_000)]))!;
      await stage.elapse(20_000);
      t.match(sent, [{ kind: 'refused', isOver: false, alarms: [{ alarm: { app: 'a', error: /ten years.*clock/ } }] }]);
      t.match((await stage.client.alarms.list()).alarms, [{ kind: 'refused', run: id }]);
      t.equal((await apps.stats('a')).refusedTotal, 1);
      t.match(counted(), [{ labels: { app: 'a' }, value: 1 }]);
    },
    { alarms: { outlet } },
  );
});
