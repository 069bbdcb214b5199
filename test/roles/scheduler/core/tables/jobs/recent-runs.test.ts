import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { RecentRuns } from '../../../../../../src/roles/scheduler/core/tables/jobs/recent-runs.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Harness, Outcome, RunState } from '../../harness.js';

t.test('the newest run that was not cancelled says whether a job is failing', async (t) => {
  const recent = new RecentRuns();
  const first = 2 ** 40;
  recent.add(first + 1, RunState.DEAD, 100);
  recent.add(first, RunState.SUCCEEDED, 200);
  t.same([recent.isFailing, recent.endedMs], [true, 100], 'a slow older run hides nothing');
  for (let i = 2; i < 14; i++) recent.add(first + i, RunState.CANCELLED, 300);
  const restored = RecentRuns.restored(recent.saved());
  t.same(
    restored.list().map(({ run }) => run! - first),
    [13, 12, 11, 10, 9, 8, 7, 6, 5, 4],
  );
  t.equal(restored.isFailing, true);
  restored.add(first + 14, RunState.SUCCEEDED, 400);
  t.equal(restored.isFailing, false);
});

t.test('a checkpoint has the recent runs, without refused ones', async (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  h.client(encode.put({ retry: { attemptsMax: 1 } }));
  const [dead, current] = [1, 2, 3].map(() => h.client(encode.run()));
  const { run, token } = h.dispatch();
  h.report(session, { run, token, outcome: Outcome.OUTCOME_FAILED });
  const loaded = new ShardCore(h.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  for (const { views } of [h.core, loaded]) {
    const { recentRuns, failing, currentRun } = views.job(appId, 'j')!;
    t.same([recentRuns, failing, currentRun?.run], [[{ run: dead, state: RunState.DEAD }], true, current]);
  }
});
