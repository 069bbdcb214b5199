import { replayRulesUndo } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { SessionInfo } from '../../../../../../src/roles/scheduler/core/owner/sessions/session.js';
import { leaseMs } from '../../../../../../src/roles/scheduler/core/tables/runs/lease-times.js';
import { absenceMs } from '../../../../../../src/roles/scheduler/core/tables/tasks/ranks.js';
import t from '../../../../../support/tap.js';
import { encode, Outcome, RunState } from '../../harness.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';
import { budgetPut } from '../budgets/budget-shard.js';
import { Fleet, fails, works } from '../dispatch/fleet.js';

const hourMs = 3_600_000;
const refusal = { nonRetryable: true, refusesArguments: true };
const refuses = fails(1, refusal);
const once = { retry: { attemptsMax: 1 } };

function release(hash: string): Partial<SessionInfo> {
  return { tasks: new Map([['p', { hash, declaration: new taskd.TaskDeclaration({ name: 'p' }) }]]) };
}

/** A fleet whose worker `new` is busy for `busyMs`, and whose worker `old` is free. */
function deploying(busyMs: number): Fleet {
  const fleet = new Fleet();
  fleet.add('new', works(busyMs), 1, { capacity: 1 });
  fleet.submit(1);
  fleet.pass(1);
  fleet.members.get('new')!.conduct = works(1);
  fleet.add('old', refuses);
  return fleet;
}

for (const strategy of ['', 'failover', 'round-robin']) {
  t.test(`a refused run waits for a busy worker, and uses no attempt; strategy: '${strategy}'`, async (t) => {
    const fleet = deploying(60_000);
    fleet.add('a', refuses);
    const [run] = fleet.submit(1, () => ({ ...once, policy: { strategy } }));
    fleet.pass(61_000);
    t.match(fleet.h.core.views.run(run!), { state: RunState.SUCCEEDED, attempt: 1, workerId: 'new' });
    t.same(fleet.workersOf(run!), [...new Set(fleet.workersOf(run!))], 'no worker was asked twice');
  });
}

t.test('the wait names the refusers, and holds up no run that they accept', async (t) => {
  for (const policy of [null, { key: 'k' }, { key: 'k', concurrency: 100 }]) {
    const fleet = deploying(hourMs);
    const refused = fleet.submit(40, () => ({ policy }));
    fleet.pass(1_000);
    t.match(fleet.h.core.views.run(refused[0]!)!.waitReason, { avoided: [{ code: 'workerRefused', worker: 'old' }] });
    t.same([fleet.startsOn('old'), fleet.heldBack], [40, []]);
    fleet.members.get('old')!.conduct = works(1);
    const [later] = fleet.submit(1, () => ({ policy }));
    fleet.pass(100);
    t.same([fleet.h.state(later!), fleet.h.state(refused[0]!)], [RunState.SUCCEEDED, RunState.READY]);
  }
});

t.test('the last refusal ends the run; a worker that could not take it does not count', async (t) => {
  const fleet = new Fleet();
  for (const id of ['a', 'b', 'c']) fleet.add(id, refuses, 1, { tags: id === 'a' ? ['gpu'] : [] });
  fleet.add('other', works(1), 1, { processors: ['q'] });
  fleet.add('drains', works(1));
  fleet.h.core.draining(fleet.members.get('drains')!.sessionId);
  const policies = [{}, { worker: 'b' }, { tags: ['gpu'] }];
  const runs = fleet.submit(3, (i) => ({ policy: policies[i]! }));
  fleet.pass(100);
  t.same(
    runs.map((run) => fleet.workersOf(run).sort()),
    [['a', 'b', 'c'], ['b'], ['a']],
  );
  for (const run of runs) t.match(fleet.h.core.views.run(run), { state: RunState.DEAD, attempt: 1 });
});

t.test('a run outlasts a short absence of the worker that it waits for, but not a long one', async (t) => {
  for (const isBack of [true, false]) {
    const fleet = deploying(hourMs);
    const [run] = fleet.submit(1);
    fleet.pass(100);
    fleet.remove('new');
    fleet.pass(leaseMs / 2);
    if (isBack) fleet.add('new', works(1), 1, { incarnation: 2 });
    fleet.pass(2 * leaseMs);
    t.equal(fleet.h.state(run!), isBack ? RunState.SUCCEEDED : RunState.DEAD);
  }
});

const departures: Record<string, (fleet: Fleet) => void> = {
  drain(fleet) {
    fleet.h.core.draining(fleet.members.get('new')!.sessionId);
    fleet.pass(1_000);
    fleet.remove('new');
  },
  crash: (fleet) => fleet.remove('new'),
  takeover(fleet) {
    fleet.members.delete('new');
    fleet.takeOver();
  },
};

for (const [name, leave] of Object.entries(departures)) {
  t.test(`a refused run outlasts a restart of the only current worker, but not a rollback: ${name}`, async (t) => {
    for (const isBack of [true, false]) {
      const fleet = new Fleet();
      fleet.add('old', refuses, 1, release('old'));
      fleet.add('new', works(1), 1, release('new'));
      fleet.pass(100);
      leave(fleet);
      const [run] = fleet.submit(1, () => once);
      fleet.pass(absenceMs - 5_000);
      t.equal(fleet.h.state(run!), RunState.READY);
      if (isBack) fleet.add('new', works(1), 1, { ...release('new'), incarnation: 2 });
      fleet.pass(leaseMs);
      t.match(fleet.h.core.views.run(run!), { state: isBack ? RunState.SUCCEEDED : RunState.DEAD, attempt: 1 });
    }
  });
}

t.test('a run that the current declaration refuses waits for no worker that has drained', async (t) => {
  const fleet = new Fleet();
  fleet.add('old', works(1), 1, release('old'));
  for (const id of ['new', 'stays']) fleet.add(id, refuses, 1, release('new'));
  fleet.pass(100);
  for (const id of ['old', 'new']) fleet.h.core.draining(fleet.members.get(id)!.sessionId);
  const [run] = fleet.submit(1);
  fleet.pass(100);
  t.equal(fleet.h.state(run!), RunState.DEAD);
});

t.test('a refuser that has restarted is asked again', async (t) => {
  const fleet = deploying(hourMs);
  const [run] = fleet.submit(1);
  fleet.pass(100);
  fleet.add('old', works(1), 1, { incarnation: 2 });
  fleet.pass(100);
  t.equal(fleet.h.state(run!), RunState.SUCCEEDED);
});

t.test('after a takeover, a refused run waits for the workers that have yet to reconnect', async (t) => {
  for (const isBack of [true, false]) {
    const fleet = deploying(hourMs);
    const [run] = fleet.submit(1, () => once);
    fleet.pass(100);
    fleet.members.delete('new');
    fleet.takeOver();
    fleet.pass(leaseMs / 2);
    if (isBack) fleet.add('new', works(1), 1, { incarnation: 2 });
    fleet.pass(2 * leaseMs);
    t.match(fleet.h.core.views.run(run!), { state: isBack ? RunState.SUCCEEDED : RunState.DEAD, attempt: 1 });
  }
});

t.test('in a large fleet, the search finds the one new worker, and is bounded without it', async (t) => {
  const cases = [
    { added: release('new'), asked: 2 },
    { added: { ...release('old'), incarnation: 2 }, asked: 65 },
    { added: undefined, asked: 128 },
  ];
  for (const { added, asked } of cases) {
    const fleet = new Fleet();
    for (let i = 0; i < 300; i++) fleet.add(`old${i}`, refuses, 1, release('old'));
    const [run] = fleet.submit(1);
    if (added !== undefined) fleet.add('new', works(1), 1, added);
    fleet.pass(300);
    t.equal(fleet.h.state(run!), added === undefined ? RunState.DEAD : RunState.SUCCEEDED);
    t.ok(fleet.workersOf(run!).length <= asked, `${fleet.workersOf(run!).length} workers were asked`);
  }
});

t.test('a refused run keeps its place in an ordered key', async (t) => {
  const fleet = deploying(2_000);
  const runs = fleet.submit(3, () => ({ policy: { key: 'k', ordered: true } }));
  fleet.pass(1_000);
  t.same(
    runs.map((run) => fleet.workersOf(run)),
    [['old'], [], []],
  );
  fleet.pass(2_000);
  t.same(
    fleet.starts
      .filter(({ worker }) => worker === 'new')
      .slice(1)
      .map(({ run }) => run),
    runs,
  );
});

t.test('a refusal costs nothing of a rate or a budget', async (t) => {
  const rate = { count: 1, perMs: hourMs };
  for (const policy of [{ key: 'k', rate }, { uses: [{ name: 'api', cost: 1 }] }]) {
    const fleet = deploying(2_000);
    fleet.h.client(budgetPut({ name: 'api', limits: { rate } }));
    const [first, second] = fleet.submit(2, () => ({ policy }));
    fleet.pass(5_000);
    t.same([first, second].map((run) => fleet.h.state(run!)).sort(), [RunState.READY, RunState.SUCCEEDED].sort());
  }
});

t.test('the parts of a run are passed on, but the share of a broadcast stays with its worker', async (t) => {
  const fleet = deploying(2_000);
  const policies = [{ parts: 4 }, { broadcast: true }];
  const [split, broadcast] = fleet.submit(2, (i) => ({ ...once, policy: policies[i]! }));
  fleet.pass(5_000);
  t.equal(fleet.h.state(split!), RunState.SUCCEEDED);
  t.same(
    fleet.h.core.views
      .group(broadcast!)!
      .parts.map((part) => part!.state)
      .sort(),
    [RunState.SUCCEEDED, RunState.DEAD].sort(),
  );
});

t.test('a resumed flow is passed on with its steps, also after a cancel', async (t) => {
  for (const isCancelled of [false, true]) {
    const h = new TwinShard();
    const first = h.start(once);
    h.step(first, 'done');
    h.wait(first, 'go');
    h.suspend(first);
    if (isCancelled) h.cancel(first.run);
    else h.signal(first.run, 'go');
    const resumed = h.dispatch();
    const entries = h.entries(first.run);
    const sessionId = h.worker('new', { takesSteps: true, takesMarks: true });
    h.end(resumed, Outcome.OUTCOME_FAILED, refusal);
    t.match(h.dispatch(), { sessionId, run: first.run, attempt: resumed.attempt });
    t.same(h.entries(first.run), entries);
  }
});

t.test('a run that is cancelled while it is refused ends as cancelled', async (t) => {
  const h = new TwinShard();
  const lease = h.start();
  h.worker('new');
  h.client(encode.cancel(lease.run));
  h.end(lease, Outcome.OUTCOME_FAILED, refusal);
  t.same([h.state(lease.run), h.take('dispatch')], [RunState.CANCELLED, []]);
});

t.test('under the rules of an earlier release, the first refusal ends the run', async (t) => {
  const h = new TwinShard({}, replayRulesUndo);
  const lease = h.start();
  h.worker('new');
  h.end(lease, Outcome.OUTCOME_FAILED, refusal);
  t.equal(h.state(lease.run), RunState.DEAD);
});
