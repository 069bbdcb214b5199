import { replayRulesErasure } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { canonical } from '../../canonical.js';
import { appId, encode, type Harness, Outcome, RunState, stored } from '../../harness.js';
import { CallingShard } from '../../replay/steps/calling-shard.js';
import { StepShard } from '../../replay/steps/step-shard.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';

const { Overlap, RecordType, StepKind } = taskd;
const { OUTCOME_SUCCEEDED: succeeded, OUTCOME_FAILED: failed, OUTCOME_CANCELLED: stopped } = Outcome;

const keyed = { key: 'k' };
const ordered = { key: 'k', ordered: true };
const newest = { key: 'k', overlap: Overlap.OVERLAP_CANCEL_PREVIOUS };
const single = { key: 'k', overlap: Overlap.OVERLAP_SKIP };
const retry = { attemptsMax: 2, delaysMs: [1_000] };

const submit = (h: Harness, policy: taskd.IRunPolicy, fields: taskd.IRunSubmit = {}): number =>
  h.client(encode.submit({ policy, ...fields }));
const started = (h: Harness): number[] => h.take('dispatch').map(({ run }) => run);
const waitOf = (h: Harness, run: number) => h.core.views.run(run)!.waitReason;

/** Returns the lease of `run`, which must be the only new one. */
function leaseOf(h: Harness, run: number): DispatchEffect {
  const leases = h.take('dispatch');
  if (leases.length !== 1 || leases[0]!.run !== run) throw new Error(`${leases.map((each) => each.run)} is not ${run}`);
  return leases[0]!;
}

t.test('a run keeps its place through a retry and a step; a dead letter frees it, and is replayed last', async (t) => {
  const h = new TwinShard();
  const first = h.start({ policy: ordered, retry });
  const [second, third] = [submit(h, ordered, { priority: 9 }), submit(h, ordered)];
  h.end(first, failed);
  t.same(waitOf(h, third), { code: 'orderTurn', run: first.run, key: 'k' });
  t.same(started(h), []);
  h.pass(1_200, [h.session]);
  const again = leaseOf(h, first.run);
  h.step(again, 'nap', { kind: StepKind.STEP_KIND_SLEEP, delayMs: 500 });
  h.suspend(again);
  h.pass(600, [h.session]);
  h.die(leaseOf(h, first.run));
  const replay = h.client(encode.replay(first.run));
  for (const run of [second, third, replay]) h.end(leaseOf(h, run), succeeded);
  t.equal(h.core.views.run(replay)!.links!.ordered, true);
});

t.test('a line spans processors, and holds up neither other keys, other apps nor unordered runs', async (t) => {
  const h = new TwinShard();
  const unserved = submit(h, ordered, { processor: 'q' });
  submit(h, { key: 'other', ordered: true }, { appId: appId + 1 });
  const held = submit(h, ordered);
  const free = [submit(h, keyed), submit(h, { key: 'other', ordered: true })];
  t.same(started(h), free);
  h.client(encode.cancel(unserved));
  t.same(started(h), [held]);
});

t.test('a cancel in the line starts nothing; one of the first run starts the next when it has stopped', async (t) => {
  const h = new TwinShard();
  const first = h.start({ policy: ordered });
  const [a, b, c, d] = [1, 2, 3, 4].map(() => submit(h, ordered));
  for (const run of [b!, d!, a!, first.run]) h.client(encode.cancel(run));
  const last = submit(h, ordered);
  t.same(started(h), []);
  h.end(first, stopped);
  h.end(leaseOf(h, c!), succeeded);
  t.same(started(h), [last]);
});

t.test('a delayed run holds up later ones, and neither its time nor a hurry lets a run overtake', async (t) => {
  const h = new TwinShard();
  const [first, hurried, short, long] = [60_000, 60_000, 100, 5_000].map((delayMs) => submit(h, ordered, { delayMs }));
  const hurry = (run: number): number =>
    h.client({ type: RecordType.RUN_HURRY, value: taskd.RunHurry.encode({ run }).finish() });
  hurry(hurried!);
  h.pass(200, [h.session]);
  t.same(started(h), []);
  hurry(first!);
  for (const run of [first, hurried, short]) h.end(leaseOf(h, run!), succeeded);
  t.same([started(h), waitOf(h, long!)], [[], { code: 'time' }]);
  h.pass(5_000, [h.session]);
  t.same(started(h), [long]);
});

t.test('a run can expire in its line, and a line that is held up counts for the alarm on old runs', async (t) => {
  const h = new TwinShard();
  const first = h.start({ policy: ordered, retry: { delaysMs: [3_600_000] } });
  h.end(first, failed);
  const dueMs = h.wallMs;
  const expiring = submit(h, { ...ordered, startWithinMs: 1_000 });
  h.pass(500, [h.session]);
  submit(h, ordered);
  t.match([...h.core.facts.queues()], [{ oldestDueMs: dueMs, hasWorker: true }]);
  h.pass(600, [h.session]);
  t.same([h.state(expiring), started(h)], [RunState.TIMED_OUT, []]);
  t.match([...h.core.facts.queues()], [{ oldestDueMs: dueMs + 500 }]);
});

t.test('a throttled run keeps its place', async (t) => {
  const h = new TwinShard();
  const first = h.start({ policy: ordered });
  const second = submit(h, ordered);
  h.end(first, failed, { throttle: '', retryAfterMs: 1_000 });
  h.pass(1_200, [h.session]);
  h.end(leaseOf(h, first.run), succeeded);
  t.same(started(h), [second]);
});

t.test('a new owner goes on with the lines, also if its clock is behind', async (t) => {
  const h = StepShard.owned();
  const runs = [0, 10, 0].map((delayMs) => submit(h, ordered, { delayMs }));
  h.pass(20);
  h.aheadMs = -60_000;
  const next = h.successor();
  next.worker();
  for (const run of runs) next.finish(leaseOf(next, run));
  t.equal(next.state(runs[2]!), RunState.SUCCEEDED);
});

t.test('an erased run holds its place until its attempt has stopped, and no checkpoint keeps its key', async (t) => {
  const h = new CallingShard();
  const policy = { key: 'ada@example.com', ordered: true };
  const first = h.start({ policy });
  const second = submit(h, policy);
  const erase = (run: number): number =>
    h.client({
      type: RecordType.RUN_ERASE,
      value: taskd.RunErase.encode({ appId, runs: [run], force: true }).finish(),
    });
  h.call(first, { processor: 'q' });
  erase(first.run);
  t.same(started(h), []);
  h.end(first, { outcome: stopped });
  h.end(leaseOf(h, second));
  erase(second);
  t.notOk(Buffer.concat(h.core.checkpoints.save()).includes(policy.key));
});

t.test("a job's ordered run gets the job's turn back for its retry", async (t) => {
  const h = new TwinShard();
  h.client(encode.put({ policy: ordered, retry, jobPolicy: { overlap: Overlap.OVERLAP_QUEUE_ALL } }));
  const [first, second] = [h.client(encode.run()), h.client(encode.run())];
  h.end(leaseOf(h, first), failed);
  h.pass(1_200, [h.session]);
  h.end(leaseOf(h, first), succeeded);
  t.same(started(h), [second]);
});

t.test("a job's runs keep their key and their order when the job changes", async (t) => {
  const h = new TwinShard();
  const put = (policy: taskd.IRunPolicy, processor: string): number =>
    h.client(encode.put({ policy, processor, jobPolicy: { overlap: Overlap.OVERLAP_ALLOW } }));
  put(keyed, 'gone');
  const unordered = h.client(encode.run());
  put(ordered, 'gone');
  const [first, second] = [h.client(encode.run()), h.client(encode.run())];
  put({ key: 'new' }, 'p');
  h.pass(20_000, [h.session]);
  const leases = h.take('dispatch').sort((a, b) => a.run - b.run);
  t.same(
    leases.map(({ run, links }) => [run, links!.key, links!.ordered]),
    [
      [unordered, 'new', null],
      [first, 'k', true],
    ],
  );
  h.die(leases[1]!);
  h.pass(20_000, [h.session]);
  leaseOf(h, second);
  const replay = h.client(encode.replay(first));
  t.match(leaseOf(h, replay).links, { key: 'new', ordered: null });
});

t.test("'cancel-previous' cancels the runs of its processor and key, and starts when they have ended", async (t) => {
  const h = new TwinShard();
  const running = h.start({ policy: keyed });
  h.step(running, 'reserve');
  const delayed = submit(h, keyed, { delayMs: 60_000 });
  h.client(encode.put({ policy: keyed }));
  const spared = [submit(h, keyed, { processor: 'q' }), submit(h, { key: 'other' }), h.client(encode.run())];
  started(h);
  const [outdated, last] = [submit(h, newest), submit(h, newest)];
  t.same(
    [running.run, delayed, outdated, ...spared].map((run) => h.state(run)),
    [RunState.CANCELLING, RunState.CANCELLED, RunState.CANCELLED, RunState.READY, RunState.RUNNING, RunState.RUNNING],
  );
  t.same(waitOf(h, last), { code: 'overlapTurn', run: running.run, key: 'k' });
  h.end(running, stopped);
  h.end(leaseOf(h, running.run), stopped);
  t.same(started(h), [last], 'after the compensation');
});

t.test("'cancel-previous' cancels a parent with its parts, and one whose summary waits", async (t) => {
  const h = new TwinShard();
  const joined = submit(h, { ...keyed, parts: 1, summary: 'q' });
  h.end(h.dispatch(), succeeded);
  const parent = submit(h, { ...keyed, parts: 1 });
  const part = h.dispatch();
  const last = submit(h, newest);
  t.same([h.state(joined), started(h)], [RunState.CANCELLED, []]);
  h.end(part, stopped);
  t.same([h.state(parent), started(h)], [RunState.CANCELLED, [last]]);
});

t.test("'skip' gives the run that is there, unless that is cancelled or has ended", async (t) => {
  const h = new TwinShard();
  const runOf = (): number => h.core.views.original(submit(h, single, { retry }));
  const first = h.start({ policy: keyed, retry });
  t.equal(runOf(), first.run);
  h.end(first, failed);
  t.equal(runOf(), first.run, 'while it waits for a retry');
  h.pass(1_200, [h.session]);
  const again = h.dispatch();
  h.client(encode.cancel(first.run));
  const second = runOf();
  t.same([second > first.run, runOf(), started(h)], [true, second, []]);
  h.end(again, stopped);
  h.die(leaseOf(h, second));
  const third = leaseOf(h, runOf());
  const replay = h.client(encode.replay(second));
  t.same(started(h), [], 'a replay is not skipped, and waits');
  h.end(third, succeeded);
  t.same(started(h), [replay]);
});

t.test('a repeated submission with an idempotency key cancels nothing, and stays skipped', async (t) => {
  const h = new TwinShard();
  const repeat = (policy: taskd.IRunPolicy, idempotencyKey: string): number =>
    h.core.views.original(submit(h, policy, { idempotencyKey, idempotencyMs: 60_000, processor: 'q' }));
  const [old, last] = [repeat(newest, 'a'), repeat(newest, 'b')];
  t.same([repeat(newest, 'a'), h.state(last)], [old, RunState.READY]);
  t.equal(repeat(single, 'c'), last);
  h.client(encode.cancel(last));
  t.equal(repeat(single, 'c'), last);
});

t.test('a row of an outbox that is submitted again cancels nothing, and stays skipped', async (t) => {
  const h = new TwinShard();
  const row = (policy: taskd.IRunPolicy, key: string): number =>
    submit(h, policy, { processor: 'q', outboxRow: { key } });
  row(newest, 'a');
  const last = row(newest, 'b');
  row(single, 'c');
  t.same([h.state(row(newest, 'a')), h.state(last)], [undefined, RunState.READY]);
  h.client(encode.cancel(last));
  t.equal(h.state(row(single, 'c')), undefined);
});

t.test('a submission that is invalid, not on disk or under older rules cancels nothing', async (t) => {
  const h = new TwinShard();
  const { run } = h.start({ policy: keyed });
  for (const fault of [{ parts: 2 }, { uses: [{ name: 'unknown', cost: 1 }] }]) {
    for (const policy of [newest, single]) t.equal(h.state(submit(h, { ...policy, ...fault })), RunState.REFUSED);
  }
  t.equal(h.state(run), RunState.RUNNING);
  const baseOffset = h.nextOffset;
  const records = [stored(encode.submit({ policy: newest }), baseOffset)];
  const batch = { baseOffset, appendTimestampMs: h.wallMs, batchClass: BatchClass.CLIENT, records };
  t.equal(h.core.preview(batch, h.nowMs), false);

  const old = StepShard.owned(replayRulesErasure);
  const earlier = submit(old, keyed);
  submit(old, newest);
  t.equal(old.state(earlier), RunState.READY);
});

t.test('a child that would wait behind one of its callers, or cancel one, is refused', async (t) => {
  const h = new CallingShard();
  const top = h.start({ policy: ordered });
  const middle = leaseOf(h, h.call(top));
  for (const [policy, error] of [
    [ordered, /wait for ever behind its caller/],
    [newest, /cancel its own caller/],
    [{ ...single, key: 'other' }, /can't be skipped/],
  ] as const) {
    t.match(await h.view(h.call(middle, { policy })), { state: RunState.REFUSED, error });
  }
  const other = { ...newest, key: 'other' };
  const replaced = leaseOf(h, h.call(middle, { policy: other }));
  const last = h.call(top, { policy: other });
  h.end(replaced, { outcome: stopped });
  t.match(await h.view(replaced.run), { state: RunState.CANCELLED, error: /by a newer run with the same key/ });
  t.same(started(h), [last]);
  t.equal(canonical(h.replica()), canonical(h.core));
});
