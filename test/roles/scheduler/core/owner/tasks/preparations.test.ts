import {
  replayRulesCentre,
  replayRulesConsole,
  replayRulesDefaults,
} from '../../../../../../src/model/replay-rules.js';
import { Bit } from '../../../../../../src/model/setting-origins.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, RunState, stored } from '../../harness.js';
import { type Declaration, DeclaredShard, labelled } from './declared-shard.js';

const { RUN_PREPARED, RUN_REPLAY } = taskd.RecordType;
const computing: Declaration = { computed: ['key', 'labels'] };
const ordered: Declaration = { ...computing, policy: { ordered: true } };
const bytes = (text: string): Uint8Array => Buffer.from(text);

t.test('a run by name gets the constants at its creation, unless it has its own', (t) => {
  const shard = DeclaredShard.owned();
  const labels = labelled({ a: 'task', b: 'task' });
  shard.start({ priority: 7, policy: { key: 'k', tags: ['gpu'], labels, finishWithinMs: 5_000 } });
  const plain = shard.submit('');
  const own = shard.submit('', {
    retry: { explicit: Bit.priority | Bit.tags },
    policy: { key: 'own', labels: labelled({ b: 'own' }) },
  });
  t.match(shard.core.views.run(plain), { priority: 7, policy: { key: 'k', tags: ['gpu'] } });
  t.match(shard.core.views.run(own), { priority: 0, policy: { key: 'own' } });
  t.same(shard.labelsOf(own), { a: 'task', b: 'own' });
  t.equal(shard.dispatch().run, own, 'the worker lacks the tag');
  t.equal(shard.count(RUN_PREPARED), 0);
  shard.pass(5_001);
  t.equal(shard.state(plain), RunState.TIMED_OUT);
  t.end();
});

t.test('a run by name gets no overlap and no delay, and no setting that contradicts its own', (t) => {
  const shard = DeclaredShard.owned();
  const policy = { key: 'k', ordered: true, overlap: taskd.Overlap.OVERLAP_SKIP };
  shard.start({ policy, delayMs: 9_000 });
  const runs = [shard.submit(''), shard.submit('')];
  const parallel = shard.submit('', { policy: { key: 'k', concurrency: 3 } });
  shard.pass(100);
  t.same(shard.rounds(), [[runs[0], parallel], [runs[1]]]);
  t.end();
});

t.test('a worker computes the functions before the first lease, also for delayed runs and those from before', (t) => {
  const shard = DeclaredShard.owned();
  const early = shard.submit('acme');
  const delayed = shard.submit('beta', { delayMs: 60_000 });
  shard.start(computing);
  const late = shard.submit('acme', { policy: { labels: labelled({ own: '1' }) } });
  const withTask = shard.submit('x', { retry: { inherited: Bit.key | Bit.labels }, policy: { key: 'x' } });
  t.equal(shard.dispatch().run, withTask);
  t.same(shard.core.views.run(early)!.waitReason, { code: 'preparation', processor: 'p' });
  t.equal(shard.answer(), 3);
  t.same(
    shard.take('dispatch').map(({ run, links }) => [run, links!.key]),
    [early, late].map((run) => [run, 'acme']),
  );
  t.same(shard.labelsOf(late), { own: '1', tenant: 'acme' });
  t.same([shard.labelsOf(delayed), shard.state(delayed)], [{ tenant: 'beta' }, RunState.SCHEDULED]);
  t.same(shard.replica().labelsOf(delayed), shard.core.labelsOf(delayed));
  t.end();
});

t.test('a worker is asked only when the run is on disk, because its arguments may have to be read from there', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(computing);
  const run = shard.nextOffset++;
  const records = [stored(encode.submit({ arguments: bytes('acme') }), run)];
  const batch = { baseOffset: run, appendTimestampMs: shard.wallMs, batchClass: BatchClass.CLIENT, records };
  t.equal(shard.core.preview(batch, shard.nowMs), true);
  shard.settle();
  t.same(shard.take('prepare'), []);
  shard.look();
  t.match(shard.take('prepare'), [{ run }]);
  t.end();
});

t.test('runs by name keep their order, whichever worker answers first', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(ordered);
  const runs = [1, 2, 3].map(() => shard.submit('acme'));
  for (const { sessionId, number } of shard.take('prepare').reverse()) {
    shard.core.prepared(sessionId, [new taskd.PreparationAnswer({ number, key: 'acme' })]);
    shard.settle();
  }
  t.same(
    shard.rounds(),
    runs.map((run) => [run]),
  );
  t.end();
});

const withTask = (shard: DeclaredShard, processor = 'p'): number =>
  shard.submit('acme', {
    processor,
    retry: { inherited: Bit.key | Bit.labels | Bit.ordered },
    policy: { key: 'acme', ordered: true },
  });
const oneByOne = (runs: number[]): number[][] => runs.map((run) => [run]);

for (const rules of [undefined, replayRulesConsole]) {
  const since = rules === undefined ? 'the submit' : 'the preparation under earlier rules';
  t.test(`the place in an ordered key dates from ${since}, also after a checkpoint`, (t) => {
    const shard = new DeclaredShard();
    shard.acquire('me', rules);
    shard.client(encode.pauseApp({}));
    shard.start(ordered);
    const [byName, before] = [shard.submit('acme'), withTask(shard)];
    shard.answer();
    const later = [withTask(shard), shard.submit('acme'), withTask(shard), shard.submit('acme'), withTask(shard)];
    const next = shard.successor();
    next.start(ordered);
    t.equal(next.answer(), 2);
    next.client(encode.pauseApp({ pause: false }));
    t.same(next.rounds(), oneByOne([...(rules === undefined ? [byName, before] : [before, byName]), ...later]));
    t.end();
  });
}

t.test('a later ordered run waits until the key of a run by name is known', (t) => {
  const shard = DeclaredShard.owned();
  shard.start([ordered, { ...ordered, name: 'q' }, { name: 'r' }, { name: 's' }]);
  const runs = [shard.submit('acme'), withTask(shard), withTask(shard, 'q')];
  const otherKey = shard.submit('', { processor: 'r', policy: { key: 'other', ordered: true } });
  const unordered = shard.submit('', { processor: 's' });
  t.same(shard.rounds(), [[unordered]]);
  t.match(shard.core.views.run(otherKey)?.waitReason, { code: 'earlierKey', processor: 'p' });
  shard.answer();
  const [first, ...rest] = shard.rounds();
  t.same([first!.toSorted((a, b) => a - b), rest], [[runs[0], otherKey], oneByOne(runs.slice(1))]);
  t.end();
});

t.test('runs by name of two tasks keep their order, whichever is answered first', (t) => {
  const shard = DeclaredShard.owned();
  shard.start([ordered, { ...ordered, name: 'q' }]);
  const runs = ['p', 'q', 'p', 'q'].map((processor) => shard.submit('acme', { processor }));
  for (const { sessionId, number } of shard.take('prepare').sort((a, b) => b.processor.localeCompare(a.processor))) {
    shard.core.prepared(sessionId, [new taskd.PreparationAnswer({ number, key: 'acme' })]);
    shard.settle();
  }
  t.same(shard.rounds(), oneByOne(runs));
  t.end();
});

t.test('a backlog keeps its order when the first worker comes, and when one returns', (t) => {
  const shard = DeclaredShard.owned();
  for (let i = 0; i < 2; i++) {
    const runs = [shard.submit('acme'), withTask(shard), shard.submit('acme'), withTask(shard)];
    const worker = shard.start(ordered);
    shard.answer();
    t.same(shard.rounds(), oneByOne(runs));
    shard.stop(worker);
  }
  t.end();
});

t.test('the runs of a task that was not known to be ordered wait for one that has begun', (t) => {
  const shard = DeclaredShard.owned();
  shard.start({ ...ordered, name: 'q' });
  const byName = [shard.submit('acme'), shard.submit('acme')];
  const begun = withTask(shard, 'q');
  const [dispatch] = shard.take('dispatch');
  t.equal(dispatch?.run, begun);
  shard.start(ordered);
  const [first, second] = shard.take('prepare').map(({ sessionId, number }) => () => {
    shard.core.prepared(sessionId, [new taskd.PreparationAnswer({ number, key: 'acme' })]);
    shard.settle();
  });
  first!();
  t.same(shard.take('dispatch'), []);
  shard.client(encode.pauseApp({}));
  shard.finish(dispatch!);
  second!();
  const next = shard.successor();
  next.start(ordered);
  next.client(encode.pauseApp({ pause: false }));
  t.same(next.rounds(), oneByOne(byName));
  t.end();
});

t.test('a run by name that dies of its key function frees the later runs', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(ordered);
  const [failing, later] = [shard.submit('acme'), withTask(shard)];
  shard.answer(() => ({ failures: [{ setting: 'key', error: 'no tenant' }] }));
  t.same([shard.rounds(), shard.state(failing)], [[[later]], RunState.DEAD]);
  t.end();
});

t.test('a refusal goes to the other workers, and the run dies once all have refused', (t) => {
  const shard = DeclaredShard.owned();
  const old = shard.start({ ...computing, timeoutMs: 1 });
  shard.start(computing);
  shard.start(computing);
  const [accepted, refused] = [shard.submit('old'), shard.submit('bad')];
  const asked = shard.answer((args, session) =>
    args === 'old' && session === old ? { key: 'k' } : { refusal: 'no such field' },
  );
  t.equal(asked, 6);
  t.match(shard.dispatch(), { run: accepted, attempt: 1, links: { key: 'k' } });
  t.match(shard.core.views.run(refused), { state: RunState.DEAD, attempt: 0 });
  const replay = shard.client(encode.replay(refused));
  shard.answer();
  t.same(shard.labelsOf(replay), { tenant: 'bad' });
  t.end();
});

t.test('a run that began without a key gets one for its retry, and so its limit', (t) => {
  const shard = DeclaredShard.owned();
  const old = shard.start({ retry: { delaysMs: [500] } });
  const runs = [shard.submit('acme'), shard.submit('acme')];
  for (const each of shard.take('dispatch')) shard.fail(each);
  shard.stop(old);
  shard.start({ ...computing, policy: { concurrency: 1 } });
  shard.pass(600);
  t.equal(shard.answer(), 2);
  t.same(
    shard.rounds().map(({ length }) => length),
    [1, 1],
  );
  t.same(shard.replica().views.run(runs[0]!)!.policy!.key, 'acme');
  t.end();
});

t.test('a refused run dies only when it is due, because a deploy may come first', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(computing);
  const [saved, lost] = [shard.submit('new', { delayMs: 500 }), shard.submit('bad', { delayMs: 500 })];
  shard.answer(() => ({ refusal: 'no such field' }));
  t.same([shard.state(saved), shard.state(lost)], [RunState.SCHEDULED, RunState.SCHEDULED]);
  shard.pass(501);
  shard.answer((args) => (args === 'new' ? { key: 'k' } : { refusal: 'no such field' }));
  t.equal(shard.dispatch().run, saved);
  t.equal(shard.state(lost), RunState.DEAD);
  t.end();
});

t.test('a worker without functions gets the lease of a run that all others refuse', (t) => {
  const shard = DeclaredShard.owned();
  shard.worker('released');
  shard.start(computing);
  const run = shard.submit('x');
  shard.answer(() => ({ refusal: 'no' }));
  t.equal(shard.dispatch().run, run);
  t.match(shard.labelsOf(run), { 'taskd.no-labels': 'true' });
  t.end();
});

t.test('in a large fleet, only some workers of a release are asked', (t) => {
  const shard = DeclaredShard.owned();
  for (let i = 0; i < 40; i++) shard.start(computing);
  const run = shard.submit('x');
  t.equal(
    shard.answer(() => ({ refusal: 'no' })),
    16,
  );
  t.equal(shard.state(run), RunState.DEAD);
  t.end();
});

t.test('a worker is asked only for the settings that the run lacks', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(computing);
  shard.submit('x', { policy: { key: 'own' } });
  t.same(shard.take('prepare')[0]!.settings, ['labels']);
  t.end();
});

t.test('a run dies if a function fails on every worker, keeps its labels, and its replay is computed again', (t) => {
  const shard = DeclaredShard.owned();
  const [first, second] = [shard.start(computing), shard.start(computing)];
  const [failing, invalid, saved] = ['failing', 'invalid', 'saved'].map((args) => shard.submit(args));
  const failures = [{ setting: 'key', error: 'no tenant' }];
  const labels = labelled({ a: 'b' });
  shard.pass(3_001, [first!, second!]);
  shard.answer((args, session) => {
    if (args === 'invalid') return { key: 'k', labels: labelled({ tenant: '' }) };
    if (session !== first) return { labels, failures };
    return args === 'saved' ? { key: 'k', failures: [{ setting: 'labels', error: 'no' }] } : { refusal: 'no' };
  });
  t.same(shard.rounds(), [[saved]]);
  t.same([shard.state(failing!), shard.labelsOf(failing!)], [RunState.DEAD, { a: 'b', 'taskd.no-key': 'true' }]);
  t.equal(shard.state(invalid!), RunState.DEAD);
  const replay = shard.client(encode.replay(failing!));
  shard.answer();
  t.match(shard.dispatch(), { run: replay, links: { key: 'failing' } });
  t.end();
});

t.test('a run that ends before it is prepared is marked, and its replay is not', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(computing);
  const cancelled = shard.submit('x', { policy: { key: 'own', labels: labelled({ by: 'ada' }) } });
  const expired = shard.submit('x', { policy: { startWithinMs: 10 } });
  const withTask = shard.submit('x', { delayMs: 1_000, retry: { inherited: Bit.key | Bit.labels } });
  const refused = shard.submit('x');
  for (const run of [cancelled, withTask]) shard.client(encode.cancel(run));
  shard.pass(11);
  shard.answer(() => ({ refusal: 'no' }));
  const both = { 'taskd.no-key': 'true', 'taskd.no-labels': 'true' };
  for (const each of [shard, shard.successor()]) {
    t.same(
      [cancelled, expired, refused, withTask].map((run) => each.labelsOf(run)),
      [{ by: 'ada', 'taskd.no-labels': 'true' }, both, both, {}],
    );
  }
  const replay = shard.client(encode.replay(refused));
  shard.answer();
  t.same(shard.labelsOf(replay), { tenant: 'x' });
  t.end();
});

t.test('a refused run is marked until it is due, and is then prepared again', (t) => {
  const shard = DeclaredShard.owned();
  shard.client(encode.pauseApp({}));
  const worker = shard.start({ computed: ['labels'] });
  const runs = [shard.submit('x'), shard.submit('x', { delayMs: 500 })];
  shard.answer(() => ({ refusal: 'no' }));
  for (const run of runs) t.same(shard.labelsOf(run), { 'taskd.no-labels': 'true' });
  shard.client(encode.pauseApp({ pause: false }));
  shard.pass(501, [worker]);
  shard.answer();
  t.same(shard.rounds().flat(), runs);
  for (const run of runs) t.same(shard.labelsOf(run), { tenant: 'x' });
  t.end();
});

t.test('a run that only a release without labels accepts goes without the budgets that count by one', (t) => {
  const shard = DeclaredShard.owned();
  for (const [name, per] of Object.entries({ api: '', plan: 'tenant' })) {
    const value = taskd.BudgetPut.encode({ appId, name, limits: { per, concurrency: 2 } }).finish();
    shard.client({ type: taskd.RecordType.BUDGET_PUT, value });
  }
  const uses = ['api', 'plan'].map((name) => ({ name, cost: 1 }));
  shard.start({ priority: 1 });
  shard.start({ computed: ['labels'], policy: { uses } });
  const usesOf = (run: number) => shard.core.views.run(run)!.policy!.uses!.map(({ name }) => name);
  const run = shard.submit('x');
  shard.answer(() => ({ refusal: 'no' }));
  t.same([usesOf(run), shard.labelsOf(run)], [['api'], { 'taskd.no-labels': 'true', 'taskd.no-uses': 'true' }]);
  shard.fail(shard.dispatch(), true);
  const replay = shard.client({
    type: RUN_REPLAY,
    value: taskd.RunReplay.encode({ run, arguments: bytes('acme') }).finish(),
  });
  shard.answer();
  t.same([usesOf(replay), shard.labelsOf(replay)], [['api', 'plan'], { tenant: 'acme' }]);
  t.end();
});

t.test('only a library that can compute an idempotency key is asked for it', (t) => {
  const shard = DeclaredShard.owned();
  const keyed = { computed: ['idempotencyKey'], idempotencyMs: 60_000 };
  const twice = () => [1, 2].map(() => shard.submit('x', { followsTask: 1 }));
  shard.start(keyed, { libraryRules: replayRulesCentre });
  t.same([twice()], shard.rounds());
  const able = shard.start(keyed, { libraryRules: replayRulesDefaults });
  const [first, second] = twice();
  const next = shard.successor();
  shard.answer((args, session) => ({ idempotencyKey: session === able ? args : '' }));
  t.same([shard.rounds(), shard.state(second!)], [[[first]], RunState.CANCELLED]);
  next.start(keyed, { libraryRules: replayRulesDefaults });
  next.answer((args) => ({ idempotencyKey: args }));
  t.same(next.rounds(), [[first]], 'also after a checkpoint');
  t.end();
});

t.test('a missing answer is asked for again', (t) => {
  const shard = DeclaredShard.owned();
  const first = shard.start(computing);
  const run = shard.submit('acme');
  shard.take('prepare');
  shard.pass(60_001, [first]);
  t.equal(shard.take('prepare').length, 1, 'after a minute');
  shard.stop(first);
  shard.start(computing);
  shard.answer();
  t.equal(shard.dispatch().run, run);
  t.end();
});

t.test('a run that waits for its preparation goes on if a deploy removes the functions', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(computing);
  const [run, parent] = [shard.submit('x'), shard.submit('x', { policy: { parts: 2 } })];
  t.same(shard.take('dispatch'), []);
  shard.start({});
  shard.rounds();
  t.same([shard.state(run), shard.state(parent)], [RunState.SUCCEEDED, RunState.SUCCEEDED]);
  t.end();
});

t.test('other arguments are computed again, and the labels of the caller stay', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(computing);
  const retry = { inherited: Bit.key | Bit.labels, ownLabels: ['team'] };
  shard.client(encode.put({ retry, policy: { key: 'own', labels: labelled({ team: 'a', tenant: 'own' }) } }));
  const same = shard.client(encode.run());
  t.equal(shard.answer(), 0);
  shard.finish(shard.dispatch());
  t.same(shard.labelsOf(same), { team: 'a', tenant: 'own' });
  const run = shard.client(encode.run({ arguments: bytes('acme'), labels: labelled({ by: 'ada' }) }));
  t.same(shard.labelsOf(run), { by: 'ada', team: 'a' }, "the job's tenant is gone at once");
  shard.answer();
  t.same(shard.labelsOf(run), { by: 'ada', team: 'a', tenant: 'acme' });
  shard.fail(shard.dispatch(), true);
  const value = taskd.RunReplay.encode({ run, arguments: bytes('beta') }).finish();
  const replay = shard.client({ type: RUN_REPLAY, value });
  shard.answer();
  t.same(shard.labelsOf(replay), { by: 'ada', team: 'a', tenant: 'beta' });
  t.equal(shard.dispatch().links!.key, 'beta');
  t.end();
});

t.test('a debounced run gets the labels of its last arguments', (t) => {
  const shard = DeclaredShard.owned();
  const worker = shard.start({ computed: ['labels'] });
  const debounce = { key: 'd', delayMs: 1_000 };
  const run = shard.submit('first', { debounce });
  shard.answer();
  shard.submit('second', { debounce });
  shard.submit('third', { debounce });
  shard.answer();
  shard.pass(1_001, [worker]);
  t.match(shard.dispatch(), { run, links: { labels: labelled({ tenant: 'third' }) } });
  t.end();
});

t.test('a debounced run that waits for its preparation goes on if an update brings its labels', (t) => {
  const shard = DeclaredShard.owned();
  shard.start({ computed: ['labels'] });
  const debounce = { key: 'd', delayMs: 0 };
  const run = shard.submit('first', { debounce });
  const labels = labelled({ tenant: 'second' });
  shard.submit('second', { debounce, retry: { inherited: Bit.labels }, policy: { labels } });
  t.match(shard.dispatch(), { run, links: { labels } });
  t.end();
});

t.test("a run gets its task's budgets beside its own, and waits for them", (t) => {
  const shard = DeclaredShard.owned();
  for (const name of ['api', 'own']) {
    const value = taskd.BudgetPut.encode({ appId, name, limits: { concurrency: 2 } }).finish();
    shard.client({ type: taskd.RecordType.BUDGET_PUT, value });
  }
  shard.start({ computed: ['uses'] });
  const first = shard.submit('2', { policy: { uses: [{ name: 'own', cost: 1 }] } });
  const second = shard.submit('1');
  shard.answer((cost) => ({ uses: [{ name: 'api', cost: Number(cost) }] }));
  t.match(shard.core.views.run(first)!.policy!.uses, [{ name: 'api', cost: 2 }, { name: 'own' }]);
  t.same(shard.rounds().sort(), [[first], [second]]);
  t.end();
});

t.test('a deploy of limits, and a checkpoint, find the runs that wait for their preparation', (t) => {
  const shard = DeclaredShard.owned();
  const limited = (concurrency: number) => ({ computed: ['labels'], policy: { key: 'p', concurrency } });
  shard.start({ computed: ['labels'] });
  const runs = [1, 2, 3].map(() => shard.submit('acme'));
  shard.start(limited(2));
  shard.start(limited(1));
  const next = shard.successor();
  next.start(limited(1));
  for (const each of [shard, next]) {
    each.answer();
    t.same(
      each.rounds(),
      runs.map((run) => [run]),
    );
  }
  t.end();
});

t.test("the items of a map, and its summary, get their own task's settings", (t) => {
  const shard = DeclaredShard.owned();
  shard.start([ordered, { name: 's', priority: 3, computed: ['labels'] }]);
  const parent = shard.submit('sum', { policy: { map: true, parts: 3, summary: 's' } });
  const items = ['a', 'a', 'b'].map((tenant, part) => shard.submit(tenant, { parent, part }));
  shard.answer();
  t.same(shard.labelsOf(items[2]!), { tenant: 'b' });
  t.same(shard.rounds(), [[items[0], items[2]], [items[1]]]);
  shard.answer();
  t.match(shard.dispatch(), { run: parent, processor: 's', links: { labels: labelled({ tenant: 'sum' }) } });
  t.equal(shard.core.views.run(parent)!.priority, 3);
  t.end();
});

t.test('a run gets the parts of its task, and they share its computed settings', (t) => {
  const shard = DeclaredShard.owned();
  const early = shard.submit('acme');
  shard.start({ ...computing, policy: { parts: 2 } }, { capacity: 8 });
  const late = shard.submit('acme');
  t.equal(shard.answer(), 2);
  const parts = shard.take('dispatch');
  t.same(
    parts.map(({ links }) => [links!.parent, links!.key]),
    [early, early, late, late].map((run) => [run, 'acme']),
  );
  t.end();
});

t.test('a run that has begun gets no labels', (t) => {
  const shard = DeclaredShard.owned();
  shard.worker('released');
  const run = shard.submit('acme');
  shard.fail(shard.dispatch());
  shard.pass(2_000, [shard.start({ computed: ['labels'] })]);
  t.same([shard.answer(), shard.dispatch().run], [0, run]);
  t.end();
});

t.test("the runs of a job that wait in an ordered key don't keep the job's turn", (t) => {
  const shard = DeclaredShard.owned();
  shard.client(encode.put({ arguments: bytes('acme'), jobPolicy: { overlap: taskd.Overlap.OVERLAP_QUEUE_ALL } }));
  const runs = [1, 2, 3].map(() => shard.client(encode.run()));
  const worker = shard.start(ordered);
  shard.answer();
  shard.fail(shard.dispatch());
  shard.pass(2_000, [worker]);
  t.same(
    shard.rounds(),
    runs.map((run) => [run]),
  );
  t.end();
});

t.test('a change of its job leaves a run what it has from its task', (t) => {
  const shard = DeclaredShard.owned();
  shard.client(encode.pauseApp({}));
  shard.client(encode.put({ arguments: bytes('acme') }));
  const worker = shard.start({ ...computing, policy: { tags: ['gpu'] } });
  const run = shard.client(encode.run());
  shard.answer();
  shard.client(encode.put({ arguments: bytes('acme'), policy: { concurrency: 2 } }));
  shard.client(encode.pauseApp({ pause: false }));
  shard.pass(10_000, [worker]);
  t.match(shard.core.views.run(run)!.policy, { key: 'acme', concurrency: 2, tags: ['gpu'] });
  t.same(shard.take('dispatch'), [], 'the worker lacks the tag');
  shard.client(encode.put({ arguments: bytes('acme'), policy: { key: 'own' } }));
  t.equal(shard.core.views.run(run)!.policy!.key, 'own');
  t.end();
});

t.test('a job that has its settings from an earlier declaration fires with those of the current one', (t) => {
  const shard = DeclaredShard.owned();
  shard.start({ priority: 1, policy: { tags: ['old'] } });
  const retry = { inherited: Bit.priority | Bit.tags };
  shard.client(encode.put({ retry, priority: 1, policy: { tags: ['old'] } }));
  shard.start({ priority: 2 });
  const run = shard.client(encode.run());
  t.same([shard.dispatch().run, shard.core.views.run(run)!.priority], [run, 2]);
  t.end();
});

t.test('a large backlog is prepared in bounded rounds, while other apps get leases', (t) => {
  const shard = DeclaredShard.owned();
  const count = 8_000;
  shard.append(Array(count).fill(encode.submit({})), BatchClass.CLIENT);
  shard.worker('other', { appId: appId + 1 });
  const declared = taskd.TaskDeclared.encode({
    epoch: shard.core.epoch,
    appId,
    name: 'p',
    hash: 'h',
    declaration: { name: 'p', priority: 5 },
  });
  shard.append([{ type: taskd.RecordType.TASK_DECLARED, value: declared.finish() }], BatchClass.OWNER);
  let rounds = 0;
  for (; shard.count(RUN_PREPARED) < count; rounds++) {
    const run = shard.append([encode.submit({ appId: appId + 1 })], BatchClass.CLIENT);
    shard.append(shard.core.decide(shard.wallMs, shard.nowMs), BatchClass.OWNER);
    const { sessionId, token } = shard.dispatch();
    const report = { run, token, outcome: taskd.Outcome.OUTCOME_SUCCEEDED };
    shard.append(shard.core.report(sessionId, [report]), BatchClass.OWNER);
  }
  t.ok(rounds > count / 2_048, `${rounds} rounds`);
  t.end();
});
