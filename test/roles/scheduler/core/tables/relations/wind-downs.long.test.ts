import { replayRulesBudgets, replayRulesCentre } from '../../../../../../src/model/replay-rules.js';
import { compensationMsMax } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Outcome, RunState } from '../../harness.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';

const { Overlap, RecordType, StepKind } = taskd;
const { OUTCOME_CANCELLED, OUTCOME_FAILED, OUTCOME_SUCCEEDED } = Outcome;

const key = 'document-7';
const inOrder = { policy: { key, ordered: true } };

class Shard extends TwinShard {
  readonly #leases: DispatchEffect[] = [];

  /** The run's latest lease. */
  lease(run: number): DispatchEffect {
    this.#leases.push(...this.take('dispatch'));
    return this.#leases.findLast((lease) => lease.run === run)!;
  }

  submit(fields: taskd.IRunSubmit): number {
    return this.client(encode.submit(fields));
  }

  child(caller: number, policy: taskd.IRunPolicy | null = null): number {
    const child = { appId, processor: 'p', policy };
    return this.step(this.lease(caller), 'child', { kind: StepKind.STEP_KIND_CALL, child });
  }

  /** Calls a child that has something to undo. */
  sleeper(caller: number): number {
    const child = this.child(caller);
    this.wait(this.lease(child), 'go');
    this.suspend(this.lease(child));
    return child;
  }

  finish(run: number, outcome: taskd.Outcome = OUTCOME_CANCELLED): void {
    this.end(this.lease(run), outcome);
  }

  erase(run: number): void {
    this.client({
      type: RecordType.RUN_ERASE,
      value: taskd.RunErase.encode({ appId, runs: [run], force: true }).finish(),
    });
  }

  /** The descendant that the run waits for, here and after a checkpoint. */
  awaited(run: number): unknown[] {
    const loaded = new ShardCore(this.nowMs, { planner: everyPlanner });
    loaded.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    const reasons = [this.core, loaded].map(({ views }) => views.run(run)!.waitReason);
    return [...new Set(reasons.map((reason) => reason?.code === 'descendantEnd' && reason['run']))];
  }
}

/** Returns a shard with two ordered runs. The first is suspended, and waits for a child that has something to undo. */
function line(rules?: number): { h: Shard; first: number; child: number; next: number } {
  const h = new Shard({}, rules);
  const first = h.submit(inOrder);
  const child = h.sleeper(first);
  h.suspend(h.lease(first));
  return { h, first, child, next: h.submit(inOrder) };
}

const debounced = encode.submit({ debounce: { key, delayMs: 1 } });
const keyed = (overlap = 0) => encode.submit({ policy: { key, overlap } });
const places = {
  ordered: [encode.submit(inOrder), encode.submit(inOrder)],
  'cancel-previous': [keyed(), keyed(Overlap.OVERLAP_CANCEL_PREVIOUS)],
  skip: [keyed(), keyed(Overlap.OVERLAP_SKIP)],
  debounce: [debounced, debounced],
  job: [encode.run(), encode.run()],
} as const;

const endings: Record<string, (h: Shard, run: number) => void> = {
  'is cancelled'(h, run) {
    h.suspend(h.lease(run));
    h.cancel(run);
    h.finish(run);
  },
  'is cancelled before its retry'(h, run) {
    h.finish(run, OUTCOME_FAILED);
    h.cancel(run);
    h.finish(run);
  },
  'succeeds and expires'(h, run) {
    h.finish(run, OUTCOME_SUCCEEDED);
    const value = taskd.RunsExpired.encode({ epoch: h.core.epoch, appId, runs: [run] }).finish();
    h.append([{ type: RecordType.RUNS_EXPIRED, value }], BatchClass.OWNER);
  },
  'is erased'(h, run) {
    h.suspend(h.lease(run));
    h.erase(run);
  },
  'is purged'(h, run) {
    h.die(h.lease(run));
    h.client(encode.purge(run));
  },
  'is erased as a dead letter'(h, run) {
    h.die(h.lease(run));
    h.erase(run);
  },
};

for (const [place, [earlier, later]] of Object.entries(places)) {
  for (const [ending, end] of Object.entries(endings)) {
    t.test(`${place}: a new run waits for the child of one that ${ending}`, async (t) => {
      // Under later rules, a cancelled caller doesn't end before its child.
      const h = new Shard({}, ending.includes('cancelled') ? replayRulesCentre : undefined);
      if (place === 'job') h.client(encode.put({}));
      const first = h.client(earlier);
      h.pass(1, [h.session]);
      const child = h.sleeper(first);
      end(h, first);
      if (ending.includes('erased')) t.notOk(Buffer.concat(h.core.checkpoints.save()).includes(key));
      const next = h.client(later);
      h.pass(1, [h.session]);
      t.same(h.awaited(next), [child]);
      h.finish(child);
      t.ok(h.lease(next));
      t.equal(h.core.windDowns.byId.size, 0);
    });
  }
}

t.test('the wait passes to a grandchild that was called while undoing, and leaves it the concurrency', async (t) => {
  const h = new Shard();
  const first = h.submit(inOrder);
  const next = h.submit({ policy: { key, ordered: true, concurrency: 1 } });
  const child = h.sleeper(first);
  h.finish(first, OUTCOME_SUCCEEDED);
  const plain = h.child(child, { key, concurrency: 1 });
  h.finish(child);
  t.same(h.awaited(next), [plain]);
  h.finish(plain);
  t.ok(h.lease(next));
});

t.test('a child that has succeeded leaves the wait for its own child to its caller', async (t) => {
  const h = new Shard();
  const [first, next] = [h.submit(inOrder), h.submit(inOrder)];
  const child = h.child(first);
  const grandchild = h.sleeper(child);
  for (const run of [child, first]) h.finish(run, OUTCOME_SUCCEEDED);
  t.same(h.awaited(next), [grandchild]);
  t.ok(h.lease(h.client(keyed())), 'a run that has only the key waits for nothing');
  h.finish(grandchild);
  t.ok(h.lease(next));
});

t.test('the next run waits for the parts of a child, and for their children', async (t) => {
  const h = new Shard();
  const [first, next] = [h.submit(inOrder), h.submit(inOrder)];
  const child = h.child(first, { parts: 1 });
  const part = h.dispatch();
  const grandchild = h.call(part, 'below');
  h.finish(first, OUTCOME_SUCCEEDED);
  t.same(h.awaited(next), [child]);
  h.end(part, OUTCOME_SUCCEEDED);
  t.same(h.awaited(next), [grandchild]);
  h.finish(grandchild);
  t.ok(h.lease(next));
});

t.test("a job's next run is not split while a part's child stops, until the job allows overlaps", async (t) => {
  const h = new Shard();
  h.client(encode.put({ policy: { parts: 1 } }));
  h.client(encode.run());
  const part = h.dispatch();
  const child = h.call(part, 'child');
  h.dispatch();
  h.end(part, OUTCOME_SUCCEEDED);
  t.same(h.awaited(h.client(encode.run())), [child]);
  t.same(h.take('dispatch'), []);
  h.client(encode.put({ policy: { parts: 1 }, jobPolicy: { overlap: Overlap.OVERLAP_ALLOW } }));
  t.equal(h.take('dispatch').length, 1);
});

t.test('a dead letter frees its key, and its purge holds back a run that has not started', async (t) => {
  const h = new Shard();
  const [first, next] = [h.submit(inOrder), h.submit({ ...inOrder, processor: 'unserved' })];
  const child = h.sleeper(first);
  h.die(h.lease(first));
  t.equal(h.state(next), RunState.READY);
  h.client(encode.purge(first));
  t.same(h.awaited(next), [child]);
});

for (const whom of ['first', 'child'] as const) {
  t.test(`a forced cancel of the ${whom} run ends the wait`, async (t) => {
    const { h, next, ...runs } = line(replayRulesCentre);
    h.cancel(runs.first);
    if (whom === 'child') h.finish(runs.first);
    t.notOk(h.lease(next));
    h.cancel(runs[whom], false, true);
    h.finish(runs[whom]);
    t.ok(h.lease(next));
  });
}

/** Like `line`, but the first run has ended, and the worker is gone. */
function withoutWorker(): ReturnType<typeof line> {
  const runs = line();
  runs.h.acquire('next');
  runs.h.erase(runs.first);
  return runs;
}

t.test('a child without a worker holds the key for an hour, also across a takeover', async (t) => {
  const { h, child, next } = withoutWorker();
  h.pass(compensationMsMax - 1_000);
  h.acquire('third');
  h.pass(999);
  t.same(h.awaited(next), [child]);
  h.pass(1);
  t.same([h.state(child), h.state(next)], [RunState.CANCELLING, RunState.READY]);
});

t.test('a pause does not use up that hour', async (t) => {
  const { h, child, next } = withoutWorker();
  h.client(encode.pauseApp({}));
  h.pass(2 * compensationMsMax);
  h.client(encode.pauseApp({ pause: false }));
  t.same(h.awaited(next), [child]);
});

t.test('a child that begins to undo late holds the key until its own limit', async (t) => {
  const { h, child, next } = withoutWorker();
  h.pass(compensationMsMax - 1_000);
  h.session = h.connect();
  h.suspend(h.lease(child));
  h.pass(compensationMsMax - 1, [h.session]);
  t.same(h.awaited(next), [child]);
  h.pass(1, [h.session]);
  t.equal(h.state(child), RunState.DEAD);
  t.not(h.state(next), RunState.SCHEDULED);
});

t.test('earlier replay rules store no wind-down', async (t) => {
  const { h, first, next } = line(replayRulesBudgets);
  h.cancel(first);
  h.finish(first);
  t.ok(h.lease(next));
  t.equal(h.core.windDowns.byId.size, 0);
});

/** Each ends a run, and returns a descendant that goes on without it. */
const strays: Record<string, (h: Shard, run: number) => number> = {
  'the child of a dead letter'(h, run) {
    const child = h.sleeper(run);
    h.die(h.lease(run));
    return child;
  },
  'the child of a dead child'(h, run) {
    const child = h.child(run);
    const grandchild = h.sleeper(child);
    h.die(h.lease(child));
    h.finish(run, OUTCOME_SUCCEEDED);
    return grandchild;
  },
  'the replay of a child'(h, run) {
    const child = h.child(run);
    for (const each of [child, run]) h.die(h.lease(each));
    return h.replay(child);
  },
};

for (const place of ['cancel-previous', 'debounce'] as const) {
  for (const [name, leave] of Object.entries(strays)) {
    t.test(`${place}: a new run cancels ${name}, and waits for it`, async (t) => {
      const h = new Shard();
      const first = h.client(places[place][0]);
      h.pass(1, [h.session]);
      const stray = leave(h, first);
      h.client(place === 'debounce' ? places['cancel-previous'][1] : debounced);
      t.not(h.state(stray), RunState.CANCELLING, 'a debounce key and a key are unrelated');
      const next = h.client(places[place][1]);
      h.pass(1, [h.session]);
      t.same([h.state(stray), h.awaited(next)], [RunState.CANCELLING, [stray]]);
      h.finish(stray);
      t.ok(h.lease(next));
    });
  }
}

t.test('a debounced run keeps its child until it dies, and a later replay does not wait for that child', async (t) => {
  const h = new Shard();
  const first = h.client(debounced);
  h.pass(1, [h.session]);
  const next = h.client(debounced);
  const child = h.sleeper(first);
  h.pass(1, [h.session]);
  t.equal(h.state(child), RunState.SCHEDULED);
  h.die(h.lease(first));
  t.same(h.awaited(next), [child]);
  h.cancel(next);
  t.same(h.entries(h.replay(first)), [child, child], 'the call and its end');
});

t.test('an ordered replay from a step waits for the children that it has cancelled', async (t) => {
  const h = new Shard();
  const first = h.submit(inOrder);
  const child = h.sleeper(first);
  h.die(h.lease(first));
  const replay = h.replay(first, child);
  t.same(h.awaited(replay), [child]);
  h.finish(child);
  t.ok(h.lease(replay));
});
