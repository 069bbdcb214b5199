import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { runOutcome } from '../../../../../../src/roles/scheduler/queries/run-view.js';
import type { StoredRecord } from '../../../../../../src/storage/batch/record.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness, Outcome, RunState } from '../../harness.js';

const alive = { appId, workerId: 'w', incarnation: 1, processors: ['p', 'q'] };

/** A worker that has started two runs. The first blocks its event loop. */
function blocked(timeoutsMs: [number, number], known: 'blocker' | 'ended' | 'isolated' | 'nothing') {
  const h = new Harness();
  h.acquire();
  const processorSlots = [0, known === 'isolated' ? 1 : 0];
  const session = h.worker('w', { startsByHand: true, processors: ['p', 'q'], processorSlots });
  const start = (processor: string, timeoutMs: number) => {
    h.client(encode.submit({ processor, timeoutMs }));
    const dispatch = h.dispatch();
    h.core.started(session, [dispatch.number]);
    return dispatch;
  };
  const blocker = start('p', timeoutsMs[0]);
  const other = start('q', timeoutsMs[1]);
  const blocking = known === 'blocker' ? blocker.token : 0;
  h.core.stalled(session, { starts: 2, unstarted: [], blocking, ended: known === 'ended' ? [other.token] : [] });
  const running = () => [blocker, other].map(({ run }) => h.state(run) === RunState.RUNNING);
  return { h, session, blocker, other, running };
}

for (const known of ['blocker', 'ended', 'isolated'] as const) {
  t.test(`a run whose report waits behind a computation does not time out (${known})`, async (t) => {
    const { h, session, other, running } = blocked([0, 5_000], known);
    h.pass(120_000, [session]);
    t.same(running(), [true, true]);
    h.report(session, { run: other.run, token: other.token, outcome: Outcome.OUTCOME_SUCCEEDED });
    t.match(h.core.views.run(other.run), { state: RunState.SUCCEEDED, attempt: 1, lost: 0 });
  });

  t.test(`a worker that stays blocked after the timeout loses its other runs (${known})`, async (t) => {
    const { h, session, running } = blocked([2_000, 0], known);
    h.pass(3_000, [session]);
    t.same(running(), [false, true]);
    h.pass(55_000, [session]);
    t.same(running(), [false, true]);
    t.equal(h.core.views.stats(appId).workers.length, 1);
    h.pass(20_000, [session]);
    t.same(running(), [false, false]);
    t.same(h.core.views.stats(appId).workers, []);
    t.same(h.take('hung'), [{ kind: 'hung', appId, worker: 'w' }]);
  });
}

t.test('a cancel of the blocking run frees the other runs', async (t) => {
  const { h, session, blocker, running } = blocked([0, 0], 'blocker');
  h.client(encode.cancel(blocker.run));
  h.pass(105_000, [session]);
  t.same(running(), [false, false]);
});

for (const known of ['blocker', 'nothing'] as const) {
  t.test(`a computation without a timeout outlasts the timeout of another run (${known})`, async (t) => {
    const { h, session, running } = blocked([0, 5_000], known);
    h.pass(600_000, [session]);
    t.same(running(), [true, false]);
  });
}

t.test('a new owner enforces the timeouts of a blocked worker', async (t) => {
  const { h, running } = blocked([20_000, 0], 'blocker');
  h.acquire();
  for (let i = 0; i < 340; i++) {
    h.core.workerAlive(alive, h.nowMs);
    h.pass(1_000);
  }
  t.same(running(), [false, true]);
});

t.test('a worker that hangs, or is blocked for long, does not count for alarms', async (t) => {
  for (const [timeoutMs, ms] of [
    [2_000, 15_000],
    [0, 260_000],
  ] as const) {
    const { h, session } = blocked([timeoutMs, 0], 'blocker');
    h.client(encode.submit({}));
    const hasWorker = () => [...h.core.facts.queues()].some((queue) => queue.hasWorker);
    h.pass(50_000, [session]);
    t.ok(hasWorker());
    h.pass(ms, [session]);
    t.notOk(hasWorker());
  }
});

t.test('a new owner counts a blocked worker for broadcasts and alarms', async (t) => {
  const { h, blocker, other } = blocked([0, 0], 'blocker');
  h.acquire();
  const healthy = h.worker('healthy');
  h.client(encode.submit({ policy: { broadcast: true } }));
  for (let i = 0; i < 60; i++) {
    h.core.workerAlive(alive, h.nowMs);
    h.pass(1_000, [healthy]);
  }
  t.equal(h.dispatch().sessionId, healthy);
  t.match([...h.core.facts.queues()], [{ ready: 1, hasWorker: true }]);
  const back = h.worker('w', {}, [blocker.token, other.token]);
  t.equal(h.dispatch().sessionId, back);
});

t.test('the error of a blocking run names its timeout or cancel', async (t) => {
  const cause = { type: taskd.RecordType.LEASE_LOST } as StoredRecord;
  for (const [timeoutMs, error] of [
    [2_000, /^the attempt timed out/],
    [0, /^cancelled/],
  ] as const) {
    const { h, session, blocker } = blocked([timeoutMs, 0], 'blocker');
    if (timeoutMs === 0) h.client(encode.cancel(blocker.run));
    h.pass(35_000, [session]);
    t.match(runOutcome(h.core.views.run(blocker.run)!, cause), { error });
  }
});
