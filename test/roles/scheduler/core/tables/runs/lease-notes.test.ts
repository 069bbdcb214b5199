import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { leaseMs, orphanedMs } from '../../../../../../src/roles/scheduler/core/tables/runs/lease-times.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Harness, Outcome, RunState } from '../../harness.js';

const fields = (adopter: number) => ({ incarnation: 0, startsByHand: true, adopter });
const isLocked = (shard: Harness, adopter: number): boolean =>
  shard.core.isLocked({
    sessionId: 99,
    appId,
    workerId: 'w',
    processors: [],
    capacity: 1,
    weight: 1,
    ...fields(adopter),
  });

/** A run that is leased to adopter 1, which has asked to begin it. The owner has not decided yet. */
function asked(timeoutMs = 0): { shard: Harness; session: number; run: number; token: number } {
  const shard = new Harness();
  shard.acquire();
  const session = shard.worker('w', fields(1));
  const run = shard.client(encode.submit({ timeoutMs }));
  const { token, guarded } = shard.dispatch();
  if (!guarded) throw new Error('not guarded');
  shard.core.begin(session, [run], [token], [Uint8Array.of(5)]);
  return { shard, session, run, token };
}

t.test('a begun lease outlasts its timeout and a takeover without a session, and is then adopted', async (t) => {
  const { shard, session, run, token } = asked(20_000);
  shard.settle();
  t.match(shard.take('begun'), [{ token }]);
  shard.core.detach(session, true);
  shard.pass(120_000);
  shard.acquire();
  shard.pass(120_000);
  t.equal(shard.state(run), RunState.RUNNING);
  const next = shard.worker('w', fields(2));
  t.match(shard.dispatch(), { token, adopted: { note: Uint8Array.of(5), ranMs: 240_000 } });
  shard.pass(59_000, [next]);
  t.equal(shard.state(run), RunState.RUNNING, 'its report may still arrive');
  shard.pass(2_000, [next]);
  t.match(shard.take('cancel'), [{ token }]);
});

t.test('a cancel waits for the next session', async (t) => {
  const { shard, session, run, token } = asked();
  shard.settle();
  shard.core.detach(session, true);
  shard.client(encode.cancel(run));
  shard.pass(120_000);
  const next = shard.worker('w', fields(2));
  t.match(shard.dispatch(), { token });
  t.match(shard.take('cancel'), [{ sessionId: next, token }]);
  shard.report(next, { run, token, outcome: Outcome.OUTCOME_CANCELLED });
  t.equal(shard.state(run), RunState.CANCELLED);
  t.same(shard.core.views.orphanedWorkers(appId), []);
});

t.test('without a session, the lease is lost after an hour, and the worker gets no other run', async (t) => {
  const { shard, session, run } = asked();
  shard.settle();
  shard.core.detach(session, true);
  const other = shard.client(encode.submit({}));
  shard.pass(orphanedMs - 1_000);
  t.same([shard.state(run), shard.state(other)], [RunState.RUNNING, RunState.READY]);
  shard.pass(leaseMs + 1_000);
  t.equal(shard.core.views.run(run)?.lost, 1);
});

t.test('a live session locks other adopters out, and a silent one does not', async (t) => {
  const { shard, session } = asked();
  shard.pass(30_000, [session]);
  t.same([isLocked(shard, 1), isLocked(shard, 2)], [false, true]);
  shard.pass(leaseMs);
  t.equal(isLocked(shard, 2), false);
});

t.test("no session starts an attempt with another session's note", async (t) => {
  const { shard, session, run, token } = asked();
  const records = shard.core.decide(shard.wallMs, shard.nowMs);
  shard.core.detach(session, true);
  shard.worker('w', fields(2));
  shard.append(records, BatchClass.OWNER);
  shard.settle();
  t.same(shard.take('begun'), []);
  const again = shard.dispatch();
  t.same([again.run, again.token > token, again.adopted, again.attempt], [run, true, undefined, 1]);
});

t.test('only the process that wrote the note can say that the attempt has not started', async (t) => {
  for (const adopter of [1, 2]) {
    const { shard, session, token } = asked();
    shard.settle();
    shard.core.detach(session, true);
    shard.core.attach({
      sessionId: 9,
      appId,
      workerId: 'w',
      processors: ['p'],
      capacity: 4,
      weight: 1,
      ...fields(adopter),
    });
    const claim = { incarnation: 0, running: [], unreported: [], acknowledgedOffset: undefined, unstarted: [token] };
    shard.core.claim(9, claim, shard.nowMs);
    shard.pass(1, [9]);
    t.equal(shard.dispatch().adopted !== undefined, adopter === 2);
  }
});

t.test('a checkpoint keeps the notes', async (t) => {
  const { shard, token } = asked();
  shard.settle();
  const loaded = new ShardCore(shard.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(shard.core.checkpoints.save()), shard.nowMs);
  t.match(loaded.views.notedLease(token), { workerId: 'w', note: Uint8Array.of(5) });
});
