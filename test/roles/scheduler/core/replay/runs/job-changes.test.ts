import { replayRulesJobChanges } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Harness, Outcome, RunState } from '../../harness.js';

const allow = { jobPolicy: { overlap: taskd.Overlap.OVERLAP_ALLOW } };

for (const rules of [replayRulesJobChanges - 1, replayRulesJobChanges]) {
  const isNew = rules === replayRulesJobChanges;

  t.test(
    `replay rules ${rules}: a second request without a worker, and backfills of a live and a future fire`,
    async (t) => {
      const h = new Harness();
      h.acquire('me', rules);
      h.client(encode.put({ cron: 'every 10000' }));
      const fireMs = h.core.views.job(appId, 'j')!.nextFireMs!;
      h.pass(fireMs - h.wallMs + 1_000);
      const [requested, live, future] = [{}, { fireMs }, { fireMs: fireMs + 10_000 }].map((fields) =>
        h.client(encode.run(fields)),
      );
      t.same(
        [requested, live, future].map((id) => h.core.views.stateOf(id!)),
        isNew ? [RunState.REFUSED, 0, 0] : [RunState.SCHEDULED, RunState.SCHEDULED, RunState.SCHEDULED],
      );
      t.equal(h.core.views.verdict(future!)?.message.includes('has not reached this fire'), isNew || undefined);
    },
  );

  t.test(`replay rules ${rules}: new limits, and a corrected processor`, async (t) => {
    const h = new Harness();
    h.acquire('me', rules);
    h.client(encode.put({ ...allow, processor: 'typo', policy: { concurrency: 1 } }));
    for (let i = 0; i < 3; i++) h.client(encode.run());
    h.client(encode.put({ ...allow, policy: { concurrency: 2 } }));
    h.pass(5_000, [h.worker()]);
    t.equal(h.take('dispatch').length, isNew ? 2 : 0);
  });
}

t.test('a lease that is being written when the limits change counts for the new ones', async (t) => {
  const h = new Harness();
  h.acquire();
  h.client(encode.put(allow));
  h.worker();
  h.append([encode.put({ ...allow, policy: { concurrency: 1 } }), encode.run()], BatchClass.CLIENT);
  const [planned, ...leases] = h.core.decide(h.wallMs, h.nowMs);
  h.append([planned!], BatchClass.OWNER);
  h.append([encode.run()], BatchClass.CLIENT);
  t.same([leases.length, h.core.decide(h.wallMs, h.nowMs).length], [1, 0]);
});

t.test('a checkpoint knows the runs that execute without the turn', async (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  h.client(encode.put(allow));
  for (let i = 0; i < 2; i++) h.client(encode.run());
  h.client(encode.put({ jobPolicy: { overlap: taskd.Overlap.OVERLAP_QUEUE_ALL } }));
  const waiting = h.client(encode.run());
  const loaded = new ShardCore(h.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  const [first, second] = h.take('dispatch');
  const saved = h.log.length;
  h.report(session, { run: first!.run, token: first!.token, outcome: Outcome.OUTCOME_SUCCEEDED });
  for (const batch of h.log.slice(saved)) loaded.replay(batch, h.nowMs);
  t.match(loaded.views.run(waiting)!.waitReason, { code: 'jobTurn', run: second!.run });
});
