import { Bit } from '../../../../../../src/model/setting-origins.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { offeredTasks } from '../../../../../../src/roles/scheduler/core/owner/sessions/offered-tasks.js';
import { TaskTable } from '../../../../../../src/roles/scheduler/core/tables/tasks/task-table.js';
import { runDetails } from '../../../../../../src/roles/scheduler/queries/run-view.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome, RunState } from '../../harness.js';
import { DeclaredShard } from '../../owner/tasks/declared-shard.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';

const { OVERLAP_SKIP: skip, OVERLAP_CANCEL_PREVIOUS: cancelPrevious } = taskd.Overlap;
const { OUTCOME_SUCCEEDED: succeeded, OUTCOME_FAILED: failed, OUTCOME_CANCELLED: stopped } = Outcome;
const everyMs = 5_000;

/** A shard whose worker declares the task `p`, and whose job `j` fires every 5 s. */
class TaskShard extends TwinShard {
  readonly overlap: taskd.Overlap;

  constructor(overlap: taskd.Overlap, job: taskd.IJobPut = {}, declared: taskd.ITaskDeclaration = {}) {
    super();
    this.overlap = overlap;
    const request = { appId, processors: ['p'], tasks: [{ name: 'p', policy: { key: 'p', overlap }, ...declared }] };
    const decoded = taskd.AttachRequest.decode(taskd.AttachRequest.encode(request).finish());
    const tasks = offeredTasks(decoded, new TaskTable())!;
    this.session = this.worker('w', { takesSteps: true, takesMarks: true, capacity: 8, tasks });
    this.put(job);
  }

  put(job: taskd.IJobPut): void {
    this.client(encode.put({ cron: '', jobPolicy: { everyMs, overlap: this.overlap }, ...job }));
  }

  submit(policy: taskd.IRunPolicy = {}): number {
    return this.client(encode.submit({ policy: { key: 'p', overlap: this.overlap, ...policy } }));
  }

  fire(): void {
    this.pass(this.job.nextFireMs! - this.wallMs + 1, [this.session]);
  }

  fired(): DispatchEffect {
    this.fire();
    return this.dispatch();
  }

  get job() {
    return this.core.views.job(appId, 'j')!;
  }

  get started(): number[] {
    return this.take('dispatch').map(({ run }) => run);
  }

  errorOf(run: number): string {
    const view = this.core.views.run(run)!;
    const cause = this.log.flatMap(({ records }) => records).find(({ offset }) => offset === view.causeAt);
    return runDetails(view, undefined, undefined, cause).error;
  }
}

t.test('skip: a submission returns the scheduled run, also while that waits for its retry', async (t) => {
  const h = new TaskShard(skip, { retry: { attemptsMax: 2, delaysMs: [1_000] } });
  const scheduled = h.fired();
  t.equal(h.core.views.original(h.submit()), scheduled.run);
  h.end(scheduled, failed);
  t.equal(h.core.views.original(h.submit()), scheduled.run);
  h.pass(1_200, [h.session]);
  h.end(h.dispatch(), succeeded);
  t.same([h.submit()], h.started);
});

for (const [kind, policy] of [
  ['the task', {}],
  ['name', { overlap: 0 }],
] as const) {
  t.test(`skip: a run that was submitted by ${kind} skips fires, and refuses jobs.run`, async (t) => {
    const h = new TaskShard(skip);
    h.submit(policy);
    const submitted = h.dispatch();
    h.fire();
    t.match(h.job.skips, [{ reason: taskd.SkipReason.SKIP_OVERLAP }]);
    t.equal(h.state(h.client(encode.run())), RunState.REFUSED);
    h.end(submitted, succeeded);
    t.equal(h.core.views.run(h.fired().run)!.job, 'j');
  });
}

t.test('skip: a fire that was decided before a submission, but stored after it, waits', async (t) => {
  const h = new TaskShard(skip);
  h.pass(h.job.nextFireMs! - h.wallMs - 1, [h.session]);
  h.nowMs += 2;
  const records = h.core.decide(h.wallMs, h.nowMs);
  const submitted = h.append([encode.submit({ policy: { key: 'p', overlap: skip } })], BatchClass.CLIENT);
  const scheduled = h.append(records, BatchClass.OWNER);
  h.settle();
  const lease = h.dispatch();
  t.same(h.core.views.run(scheduled)!.waitReason, { code: 'overlapTurn', run: submitted, key: 'p' });
  h.end(lease, succeeded);
  t.same(h.started, [scheduled]);
});

t.test('skip: a cancelled run causes no skip, but the next one waits until it has stopped', async (t) => {
  const h = new TaskShard(skip);
  const scheduled = h.fired();
  h.cancel(scheduled.run);
  const submitted = h.submit();
  t.same([h.state(submitted), h.started], [RunState.SCHEDULED, []]);
  h.end(scheduled, stopped);
  t.same(h.started, [submitted]);
});

t.test('cancel-previous: each kind cancels the other, and starts when that has stopped', async (t) => {
  const h = new TaskShard(cancelPrevious);
  const scheduled = h.fired();
  const submitted = h.submit();
  t.same([h.state(scheduled.run), h.started], [RunState.CANCELLING, []]);
  h.end(scheduled, stopped);
  const lease = h.dispatch();
  h.fire();
  t.same([lease.run, h.state(submitted), h.started], [submitted, RunState.CANCELLING, []]);
  h.end(lease, stopped);
  t.equal(h.core.views.run(h.dispatch().run)!.job, 'j');
  t.equal(h.errorOf(submitted), 'cancelled by a newer run with the same key');
});

t.test('cancel-previous: a run that waits can be replaced too, and the wait survives a takeover', async (t) => {
  const h = new TaskShard(cancelPrevious);
  h.submit();
  const first = h.dispatch();
  const scheduled = h.client(encode.run());
  const last = h.submit();
  t.same(
    [h.state(scheduled), h.errorOf(scheduled)],
    [RunState.CANCELLED, 'cancelled by a newer run with the same key'],
  );
  const byHand = h.client(encode.run());
  h.acquire('next');
  h.session = h.worker('w', { takesSteps: true }, [first.token]);
  t.same([h.state(last), h.started], [RunState.CANCELLED, []]);
  h.end(first, stopped);
  t.same(h.started, [byHand]);
});

t.test('a replay waits for a run of the other kind, and a fire spares it', async (t) => {
  const h = new TaskShard(cancelPrevious);
  const dead = h.submit();
  h.die(h.dispatch());
  const scheduled = h.fired();
  const replay = h.replay(dead);
  t.same(h.started, []);
  h.end(scheduled, succeeded);
  const lease = h.dispatch();
  h.fire();
  t.same([h.state(replay), h.started], [RunState.RUNNING, []]);
  h.end(lease, succeeded);
  t.equal(h.started.length, 1);
});

t.test("a run that waits for a submitted one leaves the job's turn to an earlier retry", async (t) => {
  const h = new TaskShard(skip, { retry: { attemptsMax: 2, delaysMs: [1_000] } });
  const deadSubmitted = h.submit();
  h.die(h.dispatch());
  const deadScheduled = h.client(encode.run());
  h.die(h.dispatch());
  const retried = h.client(encode.run());
  h.end(h.dispatch(), failed);
  const replays = [h.replay(deadSubmitted), h.replay(deadScheduled)];
  h.pass(1_200, [h.session]);
  for (const run of [retried, ...replays]) {
    const lease = h.dispatch();
    t.equal(lease.run, run);
    h.end(lease, succeeded);
  }
});

t.test('a job for each key counts only with the submissions of that key', async (t) => {
  const h = new TaskShard(skip, { policy: { key: 'a' } }, { policy: { overlap: skip }, computed: ['key'] });
  const scheduled = h.fired();
  t.equal(h.core.views.original(h.submit({ key: 'a' })), scheduled.run);
  t.same([h.submit({ key: 'b' })], h.started);
  h.end(scheduled, succeeded);
  h.put({ policy: { key: 'c' } });
  const moved = h.fired();
  t.equal(h.core.views.original(h.submit({ key: 'c' })), moved.run);
});

t.test(
  'a run without overlap is neither dropped nor held, and other jobs and backfills count for nothing',
  async (t) => {
    const h = new TaskShard(skip);
    const backfill = h.client(encode.run({ fireMs: h.wallMs - everyMs }));
    t.same([backfill, h.submit()], h.started);
    t.same([h.submit({ overlap: 0 })], h.started);
    h.put({ name: 'by-name', jobPolicy: { everyMs } });
    t.same([h.client(encode.run({ name: 'by-name' }))], h.started);
  },
);

t.test('without a declared overlap, the two kinds ignore each other', async (t) => {
  for (const overlap of [skip, cancelPrevious]) {
    const h = new TaskShard(overlap, { policy: { key: 'p' } }, { policy: null });
    const scheduled = h.fired();
    const submitted = h.submit();
    t.same([h.state(scheduled.run), h.started], [RunState.RUNNING, [submitted]]);
    h.end(scheduled, succeeded);
    h.fired();
    t.equal(h.state(submitted), RunState.RUNNING);
  }
});

t.test('a scheduled run that calls its own task is refused, and does not wait for itself', async (t) => {
  const h = new TaskShard(cancelPrevious);
  const scheduled = h.fired();
  const child = h.call(scheduled, 'again', {
    child: { appId, processor: 'p', policy: { key: 'p', overlap: cancelPrevious } },
  });
  t.equal(h.state(child), RunState.REFUSED);
  t.match(h.errorOf(child), /would cancel its own caller/);
});

t.test('a run waits for the cancelled children of a rival of the other kind', async (t) => {
  for (const isScheduledFirst of [true, false]) {
    const h = new TaskShard(cancelPrevious);
    const create = (isScheduled: boolean): number => (isScheduled ? h.client(encode.run()) : h.submit());
    create(isScheduledFirst);
    const caller = h.dispatch();
    h.call(caller, 'child', { child: { appId, processor: 'p', policy: { key: 'child' } } });
    const child = h.dispatch();
    h.end(caller, succeeded);
    const next = create(!isScheduledFirst);
    t.match(h.core.views.run(next)!.waitReason, { code: 'descendantEnd', run: child.run });
    h.end(child, stopped);
    t.same(h.started, [next]);
  }
});

/** The key of the task `p` is its arguments. Its job has the arguments 'a'. */
function withComputedKey(overlap: taskd.Overlap): DeclaredShard {
  const h = DeclaredShard.owned();
  h.start({ policy: { overlap }, computed: ['key'] });
  const job = { arguments: Buffer.from('a'), policy: { key: 'a' }, retry: { inherited: Bit.key } };
  h.client(encode.put({ cron: '', jobPolicy: { everyMs, overlap }, ...job }));
  return h;
}

t.test('jobs.run with other arguments cancels only the submissions with the key of those', async (t) => {
  const h = withComputedKey(cancelPrevious);
  const [a, b] = ['a', 'b'].map((key) => h.submit(key, { policy: { key, overlap: cancelPrevious } }));
  const [, leaseOfB] = h.take('dispatch');
  const byHand = h.client(encode.run({ arguments: Buffer.from('b') }));
  h.answer();
  t.same([h.state(a!), h.state(b!), h.take('dispatch')], [RunState.RUNNING, RunState.CANCELLING, []]);
  h.finish(leaseOfB!, { outcome: stopped });
  t.equal(h.dispatch().run, byHand);
});

for (const key of ['a', 'b']) {
  t.test(`a run whose key '${key}' is not computed yet skips nothing, and then waits its turn`, async (t) => {
    const h = withComputedKey(skip);
    const byHand = h.client(encode.run({ arguments: Buffer.from(key) }));
    const submitted = h.submit(key, { policy: { key, overlap: skip } });
    h.answer();
    t.same(h.rounds(), [[submitted], [byHand]]);
  });
}

t.test('a run by name counts as an earlier run once its key is computed', async (t) => {
  const h = withComputedKey(skip);
  h.submit('a');
  h.answer();
  t.equal(h.state(h.client(encode.run())), RunState.REFUSED);
});
