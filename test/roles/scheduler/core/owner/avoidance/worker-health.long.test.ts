import { SeededRandom } from '../../../../../../src/runtime/seeded-random.js';
import t from '../../../../../support/tap.js';
import { appId } from '../../harness.js';
import { type Conduct, Fleet, fails, works } from '../dispatch/fleet.js';

const strategies = ['least-dispatched', 'round-robin', 'random', 'consistent-hash', 'failover', 'plugin:first'];

/** The broken worker sorts first, so `failover` prefers it. */
function oneBrokenOfThree(workMs: number): Fleet {
  const fleet = new Fleet();
  fleet.add('a', fails(), 10);
  for (const id of ['b', 'c']) fleet.add(id, works(workMs), 10);
  return fleet;
}

for (const strategy of strategies) {
  const policy = (i: number): { policy: { strategy: string; key: string } } => ({
    policy: { strategy, key: strategy === 'consistent-hash' ? `k${i % 50}` : '' },
  });

  t.test(`${strategy}: beside one broken worker of three, at most 1 % of 500 runs die`, async (t) => {
    for (const [workMs, takeoverMs] of [[5], [500], [20_000], [500, 1_050], [500, 4_000], [500, 7_000]]) {
      const fleet = oneBrokenOfThree(workMs!);
      fleet.submit(500, policy);
      if (takeoverMs !== undefined) {
        fleet.pass(takeoverMs);
        fleet.takeOver();
      }
      fleet.pass(20_000 + 60 * workMs!);
      const { dead, succeededTotal } = fleet.stats;
      t.ok(dead <= 5, `${dead} are dead; work: ${workMs} ms, takeover: ${takeoverMs}`);
      t.equal(dead + succeededTotal, 500);
      if (takeoverMs === undefined) t.strictSame(fleet.heldBack, ['a']);
    }
  });

  t.test(`${strategy}: if all runs fail on healthy workers, no worker is held back`, async (t) => {
    const fleet = new Fleet();
    for (const [i, id] of ['a', 'b', 'c'].entries()) fleet.add(id, fails(1 + 10 * i), 10);
    fleet.submit(500, policy);
    fleet.pass(9_000);
    t.equal(fleet.stats.dead, 500);
    t.strictSame(fleet.h.take('heldBack'), []);
  });
}

t.test('a broken worker does not take the backlog while the others work on their first runs', async (t) => {
  const fleet = oneBrokenOfThree(5_000);
  fleet.submit(500, () => ({ retry: { attemptsMax: 1 } }));
  fleet.pass(4_000);
  t.equal(fleet.stats.dead, 10, 'one for each slot');
  t.strictSame(fleet.heldBack, [], 'nothing is proven yet');
});

t.test('a worker gets only probes, is named, and recovers', async (t) => {
  const fleet = oneBrokenOfThree(2_000);
  const runs = fleet.submit(2_000);
  fleet.pass(100_000);
  t.equal(fleet.startsOn('a'), 10 + 8, 'pauses of 1, 1, 2, 4, 8, 16, 30 and 30 s');
  t.match(fleet.stats.workers[0]!.heldBack, [{ processor: 'p', failures: 18, error: 'wrong password' }]);
  t.strictSame(fleet.h.take('heldBack'), [{ kind: 'heldBack', appId, worker: 'a', processor: 'p' }]);
  t.match(fleet.h.core.views.run(runs.at(-1)!)!.waitReason, {
    code: 'otherSlot',
    avoided: [{ code: 'workerHeldBack', worker: 'a', failures: 18 }],
  });
  fleet.members.get('a')!.conduct = works(2_000);
  fleet.pass(35_000);
  t.strictSame(fleet.heldBack, []);
  t.ok(fleet.startsOn('a') > 50);
});

t.test('a worker is held back for one processor only', async (t) => {
  const fleet = new Fleet();
  const processors = ['p', 'q'];
  fleet.add('a', (dispatch) => (dispatch.processor === 'p' ? fails() : works(100))(dispatch), 4, { processors });
  fleet.add('b', works(100), 4);
  fleet.submit(200, (i) => ({ processor: processors[i % 2]! }));
  fleet.pass(3_500);
  t.match(fleet.stats.workers[0]!.heldBack, [{ processor: 'p' }]);
  t.equal(fleet.stats.succeededTotal, 200);
});

t.test('the hold ends when the others leave, or fail too', async (t) => {
  for (const isGone of [true, false]) {
    const fleet = oneBrokenOfThree(500);
    fleet.submit(200);
    fleet.pass(1_000);
    t.strictSame(fleet.heldBack, ['a']);
    for (const id of ['b', 'c']) {
      if (isGone) fleet.h.core.draining(fleet.members.get(id)!.sessionId);
      else fleet.members.get(id)!.conduct = fails();
    }
    fleet.pass(10_000);
    t.strictSame(fleet.heldBack, []);
    t.equal(fleet.stats.dead + fleet.stats.succeededTotal, 200);
  }
});

t.test('no run waits for ever for workers that stay busy', async (t) => {
  const fleet = new Fleet();
  fleet.add('b', works(10));
  fleet.add('a', fails(), 6);
  fleet.submit(7);
  fleet.pass(100);
  fleet.members.get('b')!.conduct = works(1e9);
  fleet.members.get('a')!.conduct = works(10);
  fleet.pass(60_000);
  t.strictSame(fleet.heldBack, [], 'a retry with attempts to spare was the probe');
  t.equal(fleet.stats.ready, 0);
});

t.test('runs that fail everywhere hold no worker back, even among runs that succeed', async (t) => {
  const fleet = new Fleet();
  const random = new SeededRandom(7);
  const poison = new Set<number>();
  for (const id of ['a', 'b', 'c']) fleet.add(id, (each) => (poison.has(each.run) ? fails() : works(20))(each), 2);
  for (const run of fleet.submit(3_000)) if (random.below(2) === 0) poison.add(run);
  fleet.pass(1_000);
  // A short hold can happen while the failure rates are still unknown.
  fleet.h.take('heldBack');
  fleet.pass(20_000);
  t.strictSame(fleet.h.take('heldBack'), []);
  t.equal(fleet.stats.dead, poison.size);
});

t.test('a failing job that sticks to one worker is not blamed on that worker', async (t) => {
  const fleet = new Fleet();
  const poison = new Set<number>();
  for (const id of ['a', 'b']) fleet.add(id, (each) => (poison.has(each.run) ? fails() : works(1))(each));
  for (let i = 0; i < 10; i++) {
    poison.add(fleet.submit(1, () => ({ policy: { strategy: 'failover' } }))[0]!);
    fleet.pass(500);
    fleet.submit(20, () => ({ policy: { worker: 'b' } }));
    fleet.pass(10_000);
  }
  t.strictSame(fleet.h.take('heldBack'), []);
});

t.test("a worker that can't take the failing runs is no peer", async (t) => {
  const fleet = new Fleet();
  fleet.add('a', fails(), 1, { tags: ['gpu'] });
  fleet.add('b', works(1));
  fleet.submit(20, () => ({ policy: { tags: ['gpu'] } }));
  fleet.pass(100);
  fleet.submit(20, () => ({ policy: { worker: 'b' } }));
  fleet.pass(10_000);
  t.strictSame([fleet.stats.dead, fleet.h.take('heldBack')], [20, []]);
});

/** The worker `b` has one slot, and a run that doesn't end. */
function besideBusyPeer(conduct: Conduct): Fleet {
  const fleet = new Fleet();
  fleet.add('b', works(3_600_000), 1, { capacity: 1 });
  fleet.submit(1);
  fleet.pass(500);
  fleet.add('a', conduct, 2, { capacity: 2 });
  return fleet;
}

t.test('bad input does not idle a healthy worker whose peer is busy', async (t) => {
  for (const [nonRetryable, withinMs] of [
    [true, 1_000],
    [false, 30_000],
  ] as const) {
    const bad = new Set<number>();
    const fleet = besideBusyPeer((dispatch) =>
      (bad.has(dispatch.run) ? fails(1, { nonRetryable }) : works(1))(dispatch),
    );
    const retry = { attemptsMax: 14 };
    for (const run of fleet.submit(15, () => ({ retry }))) bad.add(run);
    fleet.submit(20, () => ({ retry }));
    fleet.pass(withinMs);
    t.equal(fleet.stats.succeededTotal, 20, `NonRetryable: ${nonRetryable}`);
  }
});

t.test('a worker recovers although only its own retries wait', async (t) => {
  const fleet = besideBusyPeer(fails());
  fleet.submit(6);
  fleet.pass(600);
  fleet.members.get('a')!.conduct = works(1);
  fleet.pass(10_000);
  t.equal(fleet.stats.succeededTotal, 6);
});

t.test('the bad runs of one key hold no worker back', async (t) => {
  const fleet = new Fleet();
  const bad = new Set<number>();
  const conduct: Conduct = (dispatch) => (bad.has(dispatch.run) ? fails() : works(30))(dispatch);
  for (const id of ['a', 'b', 'c']) fleet.add(id, conduct, 4);
  const keyed = (key: string) => ({ policy: { strategy: 'consistent-hash', key } });
  for (let round = 0; round < 10; round++) {
    for (const run of fleet.submit(10, () => keyed('bad'))) bad.add(run);
    fleet.pass(300);
    for (let i = 0; i < 12; i++) {
      fleet.submit(1, () => keyed(`k${i}`));
      fleet.pass(100);
    }
  }
  t.strictSame(fleet.h.take('heldBack'), []);
});

t.test('runs that only the broken worker can take do not lift its hold', async (t) => {
  const fleet = new Fleet();
  fleet.add('a', fails(), 10, { tags: ['gpu'] });
  for (const id of ['b', 'c']) fleet.add(id, works(300), 4);
  const retry = { attemptsMax: 3, delaysMs: [200] };
  fleet.submit(200, () => ({ retry }));
  for (let i = 0; i < 30; i++) {
    fleet.submit(1, () => ({ retry, policy: { tags: ['gpu'] } }));
    fleet.pass(500);
  }
  t.equal(fleet.stats.succeededTotal, 200);
});
