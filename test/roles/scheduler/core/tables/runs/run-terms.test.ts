import { checkedLabels, type Labels, labelsIn } from '../../../../../../src/model/labels.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { comparePositions, type Position } from '../../../../../../src/roles/scheduler/core/tables/runs/run-order.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Harness, Outcome, RunState } from '../../harness.js';

const top: Position = { createdMs: Number.POSITIVE_INFINITY, run: 0 };
const policy = (labels: Labels, more?: taskd.IRunPolicy): taskd.IRunPolicy => ({
  labels: checkedLabels(labels),
  ...more,
});
const labelsOf = (core: ShardCore, run: number): Labels => labelsIn(core.views.run(run)!.links?.labels ?? []);

function start(endedRunsMax?: number): Harness {
  const h = new Harness({ endedRunsMax });
  h.acquire();
  return h;
}

/** Returns the ids from all pages. */
function search(core: ShardCore, filter: taskd.IRunFilter, pageRuns = 100): number[] {
  const query = { shard: 0, filter: new taskd.RunFilter(filter), appId, mayView: () => true };
  const ids: number[] = [];
  for (let before: Position | undefined = top; before !== undefined;) {
    const step = core.search.step(query, before, pageRuns);
    ids.push(...step.runs.map(({ run }) => run));
    before = step.next;
  }
  return ids;
}

function restored({ core, nowMs }: Harness): ShardCore {
  const copy = new ShardCore(nowMs, { planner: everyPlanner });
  copy.checkpoints.load(Buffer.concat(core.checkpoints.save()), nowMs);
  return copy;
}

t.test('pages have each run once and in order, though the clock steps back and runs are evicted', async (t) => {
  const h = start(300);
  const all: (Position & { readonly i: number })[] = [];
  for (let i = 0; i < 4_000; i++) {
    // The clock jitters, is far ahead for one run, and is set back by much in the middle.
    h.aheadMs = i === 700 ? 1e9 : (i >> 3) - ((i * 7) % 5) - (i > 2_500 ? 200 : 0);
    const labels = policy({ tenant: `t${i % 3}`, document: `d${i}` }, { key: `k${i % 2}` });
    const run = h.append([encode.submit(i % 5 === 0 ? {} : { policy: labels })], BatchClass.CLIENT);
    all.push({ i, run, createdMs: h.wallMs });
  }
  const cancelled = all.filter(({ i }) => i % 7 === 0 || (i >= 1_000 && i < 2_100));
  h.append(
    cancelled.map(({ run }) => encode.cancel(run)),
    BatchClass.CLIENT,
  );
  const kept = all.filter(({ run }) => h.state(run) !== undefined).sort((a, b) => comparePositions(b, a));
  t.equal(kept.length, all.length - cancelled.length + 300);
  const [sinceMs, untilMs] = [h.nowMs + 100, h.nowMs + 280];
  const cases: [taskd.IRunFilter, (run: (typeof all)[number]) => boolean][] = [
    [{}, () => true],
    [{ sinceMs, untilMs }, ({ createdMs }) => createdMs >= sinceMs && createdMs < untilMs],
    [policy({ tenant: 't1' }), ({ i }) => i % 5 !== 0 && i % 3 === 1],
    [policy({ tenant: 't1' }, { key: 'k0' }), ({ i }) => i % 5 !== 0 && i % 6 === 4],
    [policy({ tenant: 't1', document: 'd31' }), ({ i }) => i === 31],
    [policy({ tenant: 't2', document: 'd31' }), () => false],
    [policy({ document: 'd1001' }), () => false],
    [policy({ tenant: 'T1' }), () => false],
  ];
  for (const core of [h.core, restored(h)]) {
    for (const [filter, matches] of cases) {
      const expected = kept.filter(matches).map(({ run }) => run);
      t.equal(search(core, filter, 333).join(), expected.join(), JSON.stringify(filter));
    }
    t.same(labelsOf(core, all[31]!.run), { document: 'd31', tenant: 't1' });
  }
});

t.test('a rare label is found in one step among more runs than a step checks, and needs no policies', async (t) => {
  const h = start();
  const rare = h.append([encode.submit({ policy: policy({ all: 'x', tenant: 'rare' }) })], BatchClass.CLIENT);
  h.append(Array(51_000).fill(encode.submit({ policy: policy({ all: 'x' }) })), BatchClass.CLIENT);
  const filter = new taskd.RunFilter(policy({ all: 'x', tenant: 'rare' }));
  const core = restored(h);
  const step = core.search.step({ shard: 0, filter, appId, mayView: () => true }, top, 10);
  t.same([step.runs.map(({ run }) => run), step.next], [[rare], undefined]);
  t.same(labelsOf(core, h.nextOffset - 1), { all: 'x' });
  const { parts } = taskd.SavedStates.decode(Buffer.concat(core.checkpoints.save()));
  t.notOk(parts.some(({ policies }) => policies!.length > 0));
});

t.test("a job's change leaves the labels of its runs, and moves their key", async (t) => {
  const h = start();
  const put = (version: string): number =>
    h.client(encode.put({ policy: policy({ version }, { key: version }), jobPolicy: { overlap: 1 } }));
  put('old');
  const first = h.client(encode.run());
  put('new');
  const second = h.client(encode.run());
  for (const core of [h.core, restored(h)]) {
    t.same([labelsOf(core, first), labelsOf(core, second)], [{ version: 'old' }, { version: 'new' }]);
    t.same([search(core, { key: 'old' }), search(core, { key: 'new' })], [[], [second, first]]);
  }
});

t.test("a client that doesn't know labels can't drop those of a job", async (t) => {
  const h = start();
  const labelsAfter = (put: taskd.IJobPut): Labels => {
    h.client(encode.put({ jobPolicy: { overlap: 1 }, ...put }));
    return labelsOf(h.core, h.client(encode.run()));
  };
  labelsAfter({ policy: policy({ a: 'b' }) });
  t.same([labelsAfter({ policy: { key: 'k' } }), labelsAfter({ knowsLabels: true })], [{ a: 'b' }, {}]);
  labelsAfter({ policy: policy({ a: 'b' }) });
  h.client(encode.remove());
  t.same(labelsAfter({}), {}, 'a new job with the same name');
});

t.test('a refused run keeps its labels, and bad labels refuse a run', async (t) => {
  const h = start();
  const refused = h.client(encode.submit({ priority: 99, policy: policy({ tenant: 'a' }) }));
  const bad = h.client(encode.submit({ policy: { labels: [{ name: 'tenant', value: 'a\nb' }] } }));
  t.same([h.state(refused), h.state(bad)], [RunState.REFUSED, RunState.REFUSED]);
  t.same([search(h.core, policy({ tenant: 'a' })), labelsOf(h.core, bad)], [[refused], {}]);
});

t.test('a debounced run has the labels of its last update that has any', async (t) => {
  const h = start();
  const submit = (labels: Labels): number =>
    h.client(encode.submit({ debounce: { key: 'k', delayMs: 1_000 }, policy: policy(labels) }));
  const run = submit({ edit: '1', user: 'ada' });
  submit({ edit: '2' });
  submit({});
  t.same([labelsOf(h.core, run), search(h.core, policy({ edit: '1' }))], [{ edit: '2' }, []]);
});

t.test('parts follow the replay of their parent, and replayed dead letters are still found', async (t) => {
  const h = start();
  const session = h.worker();
  const parent = h.client(encode.submit({ retry: { attemptsMax: 1 }, policy: policy({ a: 'b' }, { parts: 2 }) }));
  const [good, bad] = h.take('dispatch');
  const partsOf = (core: ShardCore, run: number): number[] => search(core, { parents: [{ shard: 0, run }] as never });
  t.same(partsOf(h.core, parent), [bad!.run, good!.run]);
  h.report(session, { run: good!.run, token: good!.token, outcome: Outcome.OUTCOME_SUCCEEDED });
  h.report(session, { run: bad!.run, token: bad!.token, outcome: Outcome.OUTCOME_FAILED });
  t.same(search(h.core, { onlyDeadLetters: true }), [bad!.run, parent]);
  const replay = h.client(encode.replay(parent));
  const again = h.dispatch().run;
  for (const core of [h.core, restored(h)]) {
    t.same(search(core, policy({ a: 'b' })), [again, replay, bad!.run, good!.run, parent]);
    t.same([partsOf(core, parent), partsOf(core, replay)], [[], [again, bad!.run, good!.run]]);
    t.same(search(core, { states: [RunState.DEAD] }), [bad!.run, parent]);
    t.same(search(core, { onlyDeadLetters: true }), []);
  }
});

t.test('an erased run that still holds a lease matches no label and no key', async (t) => {
  const h = start();
  h.worker();
  h.client(encode.put({ policy: policy({ a: 'b' }, { key: 'k' }) }));
  const run = h.client(encode.run());
  h.client({ type: taskd.RecordType.RUN_ERASE, value: taskd.RunErase.encode({ appId, runs: [run] }).finish() });
  h.client(encode.put({ policy: { key: 'k', concurrency: 2 } }));
  t.equal(h.state(run), RunState.CANCELLING);
  for (const core of [h.core, restored(h)]) {
    t.same([search(core, {}), search(core, { key: 'k' }), search(core, policy({ a: 'b' }))], [[run], [], []]);
  }
});
