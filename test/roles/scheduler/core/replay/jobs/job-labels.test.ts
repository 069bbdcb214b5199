import { replayRulesGateway, replayRulesTeam } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Harness } from '../../harness.js';

const labels = { description: '每日对账', owner: 'Ada' };

function labelsIn({ views }: ShardCore): string[] {
  const { description, owner } = views.job(appId, 'j')!;
  return [description, owner];
}

t.test('labels outlast a JobPut that lacks their fields, and a checkpoint', async (t) => {
  const h = new Harness();
  h.acquire();
  h.client(encode.put({ ...labels, externalId: '7' }));
  h.client(encode.put({ priority: 3 }));
  const loaded = new ShardCore(h.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  t.same(labelsIn(loaded), ['每日对账', 'Ada']);
  t.equal(loaded.views.job(appId, 'j')!.externalId, '7');
  h.client(encode.put({ description: '' }));
  t.same(labelsIn(h.core), ['', 'Ada']);
  t.match(h.core.views.verdict(h.client(encode.put({ owner: '人'.repeat(86) }))), {
    message: /258 bytes; at most 256/,
  });
});

t.test('older rules have no labels', async (t) => {
  const h = new Harness();
  h.acquire('me', replayRulesTeam - 1);
  h.client(encode.put(labels));
  t.same(labelsIn(h.core), ['', '']);
  h.acquire('next', replayRulesGateway - 1);
  h.client(encode.put({ ...labels, externalId: '7' }));
  t.match(h.core.views.job(appId, 'j'), labels);
  t.equal(h.core.views.job(appId, 'j')!.externalId, '');
});

t.test('older rules have no afterAny', async (t) => {
  const h = new Harness();
  h.acquire('me', replayRulesTeam);
  h.client(encode.put({ name: 'child', jobPolicy: { afterAny: true } }));
  t.notOk(h.core.views.upstream(appId, 'child')!.policy.afterAny);
});

t.test('new labels move no fire and no waiting run', async (t) => {
  const h = new Harness();
  h.acquire();
  const delayed = { jobPolicy: { afterEndMs: 1_000, jitterMs: 86_400_000 } };
  const queued = { name: 'queued', jobPolicy: { overlap: taskd.Overlap.OVERLAP_QUEUE_ALL } };
  h.client(encode.put(delayed));
  h.client(encode.put(queued));
  const runs = [1, 2].map(() => h.client(encode.run({ name: 'queued' })));
  h.pass(5_000);
  const facts = (): unknown[] => [h.core.views.job(appId, 'j')!.nextFireMs, ...runs.map((id) => h.core.views.run(id))];
  const before = facts();
  for (const job of [delayed, queued]) h.client(encode.put({ ...job, ...labels }));
  t.strictSame(facts(), before);
});
