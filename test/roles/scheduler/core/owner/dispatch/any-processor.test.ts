import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import t from '../../../../../support/tap.js';
import { appId, encode, RunState } from '../../harness.js';
import { type Conduct, Fleet, fails, works } from './fleet.js';

const any = { processors: [], anyProcessor: true };
const lacks = fails(1, { unfit: true, nonRetryable: true, error: 'no such handler' });
const once = { retry: { attemptsMax: 1 } };
const allow = { overlap: taskd.Overlap.OVERLAP_ALLOW };
const hasWorker = ({ h }: Fleet): boolean[] => [...h.core.facts.queues()].map((fact) => fact.hasWorker);

t.test('a worker that names the processor gets all its runs, also if it is busy or reconnects last', async (t) => {
  const fleet = new Fleet();
  fleet.add('executor', works(10), 4, any);
  fleet.add('node', works(100), 1, { capacity: 1 });
  fleet.submit(5);
  fleet.submit(1, () => ({ policy: { broadcast: true } }));
  fleet.pass(2_000);
  t.same([fleet.startsOn('executor'), fleet.startsOn('node')], [0, 6]);
  fleet.remove('node');
  fleet.takeOver();
  const [late] = fleet.submit(1);
  fleet.pass(1_000);
  fleet.add('node', works(100));
  fleet.pass(1_000);
  t.same(fleet.workersOf(late!), ['node']);
  fleet.remove('node');
  const [last] = fleet.submit(1);
  fleet.pass(3_000);
  t.same(fleet.workersOf(last!), ['executor']);
});

for (const strategy of ['least-dispatched', 'round-robin', 'failover']) {
  t.test(`${strategy}: a worker that lacks one processor kills no run, and gets the others`, async (t) => {
    const fleet = new Fleet();
    const partly: Conduct = (dispatch) => (dispatch.processor === 'new' ? lacks : works(1))(dispatch);
    fleet.add('a', partly, 1, { ...any, capacity: 1 });
    fleet.add('b', works(100), 1, { ...any, capacity: 1 });
    const runs = fleet.submit(50, () => ({ processor: 'new', policy: { strategy }, ...once }));
    fleet.pass(6_000);
    t.same([...new Set(runs.map((run) => fleet.h.core.views.run(run)!.state))], [RunState.SUCCEEDED]);
    t.equal(fleet.startsOn('a'), 3);
    t.match(fleet.stats.workers, [{ anyProcessor: true, lacks: ['new'], heldBack: [] }, { lacks: [] }]);
    const [other] = fleet.submit(1, () => ({ policy: { strategy: 'failover' } }));
    fleet.pass(100);
    t.same(fleet.workersOf(other!), ['a']);
  });
}

t.test('a run that no worker knows waits, says why, and runs after a redeployment', async (t) => {
  const fleet = new Fleet();
  for (const id of ['a', 'b']) fleet.add(id, lacks, 4, any);
  const [run] = fleet.submit(1, () => ({ processor: 'exec', ...once }));
  fleet.pass(100_000);
  t.equal(fleet.startsOn('a'), 8);
  t.match(fleet.h.core.views.run(run!), {
    state: RunState.READY,
    waitReason: { code: 'workersLack', needs: { processor: 'exec' }, count: 2, error: 'no such handler' },
  });
  t.same(hasWorker(fleet), [false]);
  fleet.members.get('b')!.conduct = works(600_000);
  fleet.pass(45_000);
  fleet.submit(9, () => ({ processor: 'exec' }));
  fleet.pass(100);
  t.equal(fleet.members.get('b')!.running.length, 4);
  t.same(hasWorker(fleet), [true]);
});

t.test('a broadcast leaves out a worker that has just lacked its processor', async (t) => {
  const fleet = new Fleet();
  fleet.add('a', lacks, 1, any);
  for (const id of ['b', 'c']) fleet.add(id, works(1), 1, any);
  const [pinned] = fleet.submit(1, () => ({ policy: { worker: 'a' } }));
  fleet.pass(100);
  t.equal(fleet.h.core.views.run(pinned!)!.state, RunState.DEAD);
  fleet.submit(1, () => ({ policy: { broadcast: true } }));
  fleet.pass(100);
  t.same(fleet.starts.map(({ worker }) => worker).sort(), ['a', 'b', 'c']);
});

t.test("a job's runs and parts carry its external id, and are spread over the workers", async (t) => {
  const fleet = new Fleet();
  const ids: (string | null)[] = [];
  const notes: Conduct = (dispatch) => {
    ids.push(dispatch.externalId);
    return works(1_000)(dispatch);
  };
  fleet.add('a', notes, 8, { ...any, weight: 10_000 });
  fleet.add('b', notes, 8, { ...any, weight: 1 });
  fleet.h.client(encode.put({ cron: '', externalId: '7', jobPolicy: allow }));
  fleet.h.client(encode.put({ cron: '', jobPolicy: allow }));
  t.equal(fleet.h.core.views.job(appId, 'j')!.externalId, '7');
  for (let i = 0; i < 4; i++) fleet.h.client(encode.run({ name: 'j' }));
  fleet.pass(2_000);
  t.same([fleet.startsOn('a'), fleet.startsOn('b')], [2, 2]);
  fleet.h.client(encode.put({ name: 'wide', cron: '', externalId: '8', policy: { parts: 4 } }));
  fleet.h.client(encode.run({ name: 'wide' }));
  fleet.pass(2_000);
  t.same([fleet.startsOn('a'), fleet.startsOn('b')], [4, 4]);
  t.equal(ids.join(''), '77778888');
});

t.test('the part of a worker that lacks the processor moves, also to a worker that has a part', async (t) => {
  const fleet = new Fleet();
  for (const id of ['a', 'b']) fleet.add(id, lacks, 4, any);
  for (const id of ['c', 'd']) fleet.add(id, works(1), 4, any);
  const [run] = fleet.submit(1, () => ({ policy: { broadcast: true }, ...once }));
  fleet.pass(3_000);
  t.equal(fleet.h.core.views.run(run!)!.state, RunState.SUCCEEDED);
  t.same([fleet.startsOn('c'), fleet.startsOn('d')], [2, 2]);
});

t.test('parts wait while all workers lack the processor, also across a takeover', async (t) => {
  const fleet = new Fleet();
  for (const id of ['a', 'b']) fleet.add(id, lacks, 4, any);
  const [run] = fleet.submit(1, () => ({ policy: { broadcast: true }, ...once }));
  fleet.pass(100_000);
  t.ok(fleet.starts.length <= 20, 'the workers get only probes');
  fleet.takeOver();
  fleet.pass(100_000);
  fleet.members.get('b')!.conduct = works(1);
  fleet.pass(35_000);
  t.equal(fleet.h.core.views.run(run!)!.state, RunState.SUCCEEDED);
});

t.test('a serial worker gets one run of each processor at a time', async (t) => {
  const fleet = new Fleet();
  fleet.add('go', works(500), 4, any);
  fleet.isSerial = true;
  fleet.pass(1_000);
  const runs = fleet.submit(10, (i) => ({ processor: i < 9 ? 'many' : 'other' }));
  fleet.pass(100);
  t.same(new Set(fleet.starts.map(({ run }) => run)), new Set([runs[0], runs[9]]));
  t.match(fleet.h.core.views.run(runs[1]!)!.waitReason, { code: 'freeSlot', serialWorker: 'go' });
  fleet.pass(500);
  t.equal(fleet.starts.length, 3);
});

t.test('the shards behind a stuck one neither stop the other workers nor fill their own', async (t) => {
  const fleet = new Fleet();
  fleet.add('stuck', works(1e9), 64, any);
  fleet.add('healthy', works(1), 64, any);
  fleet.h.client(encode.put({ cron: '', externalId: '7', jobPolicy: allow, policy: { broadcast: true } }));
  for (let i = 0; i < 100; i++) fleet.h.client(encode.run({ name: 'j' }));
  fleet.pass(5_000);
  t.same([fleet.startsOn('stuck'), fleet.startsOn('healthy')], [16, 100]);
});
