import t from '../../../../../support/tap.js';
import { Outcome, RunState } from '../../harness.js';
import { Fleet, fails, works } from '../dispatch/fleet.js';

const hourMs = 3_600_000;
const lacks = fails(1, { unfit: true, nonRetryable: true });

for (const strategy of ['least-dispatched', 'round-robin', 'random', 'plugin:first']) {
  t.test(`${strategy}: each retry goes to a worker on which the run hasn't failed`, async (t) => {
    const fleet = new Fleet();
    for (const id of ['a', 'b', 'c']) fleet.add(id, fails(), 4, { weight: id === 'a' ? 10_000 : 1 });
    const runs = fleet.submit(2, () => ({ policy: { strategy } }));
    fleet.pass(20_000);
    for (const run of runs) t.strictSame(fleet.workersOf(run).sort(), ['a', 'b', 'c']);
  });
}

for (const strategy of ['consistent-hash', 'failover']) {
  for (const takeoverMs of [undefined, 500, 3_000]) {
    t.test(`${strategy}: a run moves after its second failure; takeover: ${takeoverMs}`, async (t) => {
      const fleet = new Fleet();
      for (const id of ['a', 'b', 'c']) fleet.add(id, fails());
      const [run] = fleet.submit(1, () => ({ policy: { strategy, key: 'k' }, retry: { attemptsMax: 4 } }));
      if (takeoverMs !== undefined) {
        fleet.pass(takeoverMs);
        fleet.takeOver();
      }
      fleet.pass(40_000);
      const [first, second, third, fourth] = fleet.workersOf(run!);
      t.strictSame([second, fourth], [first, third]);
      t.not(third, first);
    });
  }
}

t.test('a run that names its worker, and the share of a broadcast, never move', async (t) => {
  const fleet = new Fleet();
  fleet.add('a', fails());
  fleet.add('b', works(10));
  fleet.submit(30);
  fleet.pass(3_000);
  t.strictSame(fleet.heldBack, ['a']);
  const [named] = fleet.submit(1, () => ({ policy: { worker: 'a' } }));
  const [parent] = fleet.submit(1, () => ({ policy: { broadcast: true } }));
  fleet.pass(8_000);
  t.strictSame(fleet.workersOf(named!), ['a', 'a', 'a']);
  t.strictSame(fleet.workersOf(fleet.h.core.views.group(parent!)!.parts[0]!.run), ['a', 'a', 'a']);
});

t.test('a retry waits only a while for a busy worker, and blocks no other run', async (t) => {
  const fleet = new Fleet();
  fleet.add('busy', works(hourMs));
  fleet.submit(1);
  fleet.add('a', fails());
  const [retried] = fleet.submit(1);
  fleet.pass(2_000);
  t.match(fleet.h.core.views.run(retried!)!.waitReason, {
    code: 'otherSlot',
    avoided: [{ code: 'workerFailed', worker: 'a' }],
  });
  fleet.members.get('a')!.conduct = works(1);
  const [later] = fleet.submit(1);
  fleet.pass(100);
  t.strictSame([fleet.h.state(retried!), fleet.h.state(later!)], [RunState.READY, RunState.SUCCEEDED]);
  fleet.pass(5_000);
  t.equal(fleet.h.state(retried!), RunState.SUCCEEDED);
});

t.test('a retry does not wait for a worker that is gone or drains', async (t) => {
  const fleet = new Fleet();
  for (const id of ['a', 'gone', 'drains']) fleet.add(id, fails());
  fleet.remove('gone');
  fleet.h.core.draining(fleet.members.get('drains')!.sessionId);
  const [run] = fleet.submit(1, () => ({ retry: { attemptsMax: 3, delaysMs: [10] } }));
  fleet.pass(100);
  t.strictSame(fleet.workersOf(run!), ['a', 'a', 'a']);
});

t.test('many retries do not leave a large worker idle beside a small one', async (t) => {
  const fleet = new Fleet();
  fleet.add('large', fails(10), 50);
  fleet.submit(300, () => ({ retry: { attemptsMax: 2 } }));
  fleet.pass(500);
  fleet.members.get('large')!.conduct = works(10);
  fleet.submit(1);
  fleet.pass(100);
  fleet.add('small', works(1_000));
  fleet.pass(1_500);
  t.ok(fleet.stats.succeededTotal > 280, `${fleet.stats.succeededTotal} have succeeded`);
});

t.test('after a takeover, a last attempt waits for the other workers to reconnect', async (t) => {
  const fleet = new Fleet();
  fleet.add('a', fails());
  const [run] = fleet.submit(1, () => ({ retry: { attemptsMax: 2 } }));
  fleet.pass(500);
  fleet.takeOver();
  fleet.pass(2_000);
  fleet.add('b', works(1));
  fleet.pass(100);
  t.strictSame(fleet.workersOf(run!), ['a', 'b']);
});

t.test('RetryAfter is no failure of the worker, but a delay from a retry rule is', async (t) => {
  for (const delayByRule of [false, true]) {
    const fleet = new Fleet();
    fleet.add('a', fails(1, { retryAfterMs: 10, delayByRule }));
    fleet.add('b', works(1));
    fleet.submit(20, () => ({ policy: { strategy: 'failover' } }));
    fleet.pass(1_000);
    t.equal(fleet.startsOn('b') > 0, delayByRule);
    t.strictSame(fleet.heldBack, delayByRule ? ['a'] : []);
  }
});

t.test('a timeout is a failure of the worker', async (t) => {
  const fleet = new Fleet();
  fleet.add('a', fails(100, { outcome: Outcome.OUTCOME_TIMED_OUT }), 8);
  fleet.add('b', works(50));
  fleet.submit(40);
  fleet.pass(1_000);
  t.strictSame(fleet.heldBack, ['a']);
});

for (const strategy of ['', 'failover']) {
  t.test(`an unfit worker passes a run on, and no attempt counts; strategy: '${strategy}'`, async (t) => {
    const fleet = new Fleet();
    fleet.add('c', works(20_000));
    fleet.submit(1);
    for (const id of ['a', 'b']) fleet.add(id, lacks);
    const [run] = fleet.submit(1, () => ({ policy: { strategy }, retry: { attemptsMax: 1 } }));
    fleet.pass(15_000);
    t.match(fleet.h.core.views.run(run!)!.waitReason, {
      avoided: ['a', 'b'].map((worker) => ({ code: 'workerUnfit', worker })),
    });
    fleet.pass(30_000);
    t.strictSame(fleet.workersOf(run!).sort(), ['a', 'b', 'c']);
    t.match(fleet.h.core.views.run(run!), { state: RunState.SUCCEEDED, attempt: 1 });
  });
}

t.test('if all workers are unfit, the last one fails the run', async (t) => {
  const fleet = new Fleet();
  for (const id of ['a', 'b', 'c']) fleet.add(id, lacks);
  const [any, named] = fleet.submit(2, (i) => (i === 0 ? {} : { policy: { worker: 'b' } }));
  fleet.pass(100);
  t.strictSame([fleet.workersOf(any!).sort(), fleet.workersOf(named!)], [['a', 'b', 'c'], ['b']]);
  t.equal(fleet.stats.dead, 2);
});
