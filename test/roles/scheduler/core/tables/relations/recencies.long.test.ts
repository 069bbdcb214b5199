import { ErrorCode } from '../../../../../../src/base/errors.js';
import { replayRulesBudgets } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Outcome, RunState } from '../../harness.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';

const { Overlap, RecordType } = taskd;
const { OUTCOME_SUCCEEDED: succeeded, OUTCOME_CANCELLED: stopped } = Outcome;

const key = 'ada@example.com';
const keyed = { policy: { key } };
const newest = { policy: { key, overlap: Overlap.OVERLAP_CANCEL_PREVIOUS } };
const single = { policy: { key, overlap: Overlap.OVERLAP_SKIP } };
const debounced = { debounce: { key, delayMs: 0 } };

class Shard extends TwinShard {
  dead(fields: taskd.IRunSubmit): number {
    const lease = this.start(fields);
    this.die(lease);
    return lease.run;
  }

  erase(...runs: number[]): void {
    this.client({ type: RecordType.RUN_ERASE, value: taskd.RunErase.encode({ appId, runs, force: true }).finish() });
  }

  /** Returns 'replayed', or the hint of the refusal. */
  answer(run: number, fromStep?: number): string | undefined {
    const id = this.replay(run, fromStep);
    return this.state(id) === undefined ? this.core.views.verdict(id)?.hint : 'replayed';
  }

  get checkpoint(): Buffer {
    return Buffer.concat(this.core.checkpoints.save());
  }

  get recencies(): unknown[] {
    return taskd.SavedStates.decode(this.checkpoint).parts.flatMap((part) => part.recencies ?? []);
  }
}

t.test('a newer run supersedes a dead letter for good, unless it ends as cancelled', async (t) => {
  const fates: Record<string, (h: Shard, lease: DispatchEffect) => void> = {
    runs() {},
    stops: (h, { run }) => h.cancel(run),
    purged(h, lease) {
      h.die(lease);
      h.client(encode.purge(lease.run));
    },
    erased(h, lease) {
      h.end(lease, succeeded);
      h.erase(lease.run);
    },
    expired(h, lease) {
      h.end(lease, succeeded);
      const value = taskd.RunsExpired.encode({ epoch: h.core.epoch, appId, runs: [lease.run] }).finish();
      h.append([{ type: RecordType.RUNS_EXPIRED, value }], BatchClass.OWNER);
    },
    cancelled(h, lease) {
      h.cancel(lease.run);
      h.end(lease, stopped);
    },
  };
  for (const [older, newer] of [
    [debounced, debounced],
    [newest, newest],
    [keyed, { ...newest, outboxRow: { key: 'row' } }],
    [newest, keyed],
  ]) {
    for (const [name, fate] of Object.entries(fates)) {
      const h = new Shard();
      const dead = h.dead(older!);
      fate(h, h.start(newer));
      t.equal(h.answer(dead), name === 'cancelled' ? 'replayed' : 'superseded', name);
    }
  }
});

t.test('other processors, refused runs, jobs and keys without the rule supersede nothing', async (t) => {
  const h = new Shard();
  h.client(encode.put(keyed));
  const ofJob = h.client(encode.run());
  h.die(h.dispatch());
  const dead = h.dead(newest);
  t.equal(h.answer(ofJob), 'replayed');
  h.end(h.dispatch(), succeeded);
  h.end(h.start(debounced), succeeded);
  h.client(encode.submit({ ...newest, processor: 'q' }));
  h.client(encode.submit({ ...newest, priority: 99 }));
  t.equal(h.answer(dead), 'replayed');
  h.end(h.dispatch(), succeeded);
  for (const run of [keyed, single, keyed].map((fields) => h.dead(fields))) t.equal(h.answer(run), 'replayed');
});

t.test('only the newest dead letter is replayed, in either order, and so are its replays', async (t) => {
  const h = new Shard();
  const [first, second] = [h.dead(newest), h.dead(newest)];
  t.same([h.answer(first), h.answer(second), h.answer(first)], ['superseded', 'replayed', 'superseded']);
  const replay = h.dispatch();
  h.die(replay);
  t.equal(h.answer(replay.run), 'replayed');
  const again = h.dispatch();
  const step = h.step(again, 'write');
  h.end(h.start(keyed), succeeded);
  h.die(again);
  t.equal(h.answer(again.run, step), 'superseded', 'by a run that ended before it died');
});

t.test('a run that died while it compensated undoes no newer work', async (t) => {
  for (const older of [keyed, newest]) {
    const h = new Shard();
    const lease = h.start(older);
    h.step(lease, 'write');
    const late = h.client(encode.submit({ policy: { ...newest.policy, startWithinMs: 1_000 } }));
    h.end(lease, stopped);
    h.pass(1_200, [h.session]);
    h.die(h.dispatch());
    t.same([h.answer(lease.run), h.answer(late)], ['superseded', 'replayed']);
  }
});

t.test('a descendant is superseded with its caller, also after that was purged', async (t) => {
  for (const [older, newer] of [
    [newest, newest],
    [keyed, newest],
    [debounced, debounced],
  ]) {
    const h = new Shard();
    const top = h.start(older);
    h.call(top, 'child');
    const child = h.dispatch();
    const grandchild = h.call(child, 'grandchild');
    for (const lease of [h.dispatch(), child, top]) h.die(lease);
    const replay = h.replay(top.run);
    h.die(h.dispatch());
    t.equal(h.answer(child.run), 'replayed', "the caller's replay is no newer run");
    h.end(h.dispatch(), succeeded);
    h.client(encode.purge(replay));
    const next = h.start(newer);
    t.equal(h.answer(grandchild), 'superseded');
    h.end(next, succeeded);
    t.equal(h.answer(grandchild), 'superseded');
    h.erase(grandchild);
    t.same(h.recencies, []);
  }
});

t.test('a part is superseded with its parent, and a repair does not replay that parent', async (t) => {
  const h = new Shard();
  const parent = h.client(encode.submit({ policy: { key, parts: 1 } }));
  const part = h.dispatch();
  h.die(part);
  const other = h.dead({ policy: { key, parts: 1 } });
  h.replay(part.run);
  const repair = h.dispatch();
  h.client(encode.submit(newest));
  h.end(repair, succeeded);
  h.end(h.dispatch(), succeeded);
  t.same([h.answer(other), h.answer(parent)], ['superseded', 'superseded']);
});

t.test('a checkpoint has the refusal, and no key after an erasure', async (t) => {
  const h = new Shard();
  const dead = [h.dead(newest), h.dead(newest)];
  const refused = h.replay(dead[0]!);
  const loaded = new ShardCore(h.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(h.checkpoint, h.nowMs);
  t.match(loaded.views.verdict(refused), { code: ErrorCode.CONFLICT, hint: 'superseded', message: /the key "ada@/ });
  h.erase(...dead);
  t.notOk(h.checkpoint.includes(key));
});

t.test('a child has no key of its expired caller, but is still superseded with it', async (t) => {
  for (const [older, newer] of [
    [{ policy: { key, concurrency: 1 } }, newest],
    [newest, keyed],
    [debounced, debounced],
  ]) {
    const h = new Shard();
    const top = h.start(older);
    const child = h.call(top, 'child');
    h.die(h.dispatch());
    h.end(top, succeeded);
    const value = taskd.RunsExpired.encode({ epoch: h.core.epoch, appId, runs: [top.run] }).finish();
    h.append([{ type: RecordType.RUNS_EXPIRED, value }], BatchClass.OWNER);
    t.notOk(h.checkpoint.includes(key));
    // In one batch, so that the twin loads no checkpoint in between.
    const next = h.append([encode.submit(newer!), encode.replay(child)], BatchClass.CLIENT);
    t.equal(h.answer(child), 'superseded');
    t.notMatch(h.core.views.verdict(next + 1)!.message, key);
  }
});

t.test('older rules refuse only debounced replays, and their dead letters count after an upgrade', async (t) => {
  const h = new Shard({}, replayRulesBudgets);
  const [a, b, c, d, e] = [newest, newest, newest, debounced, debounced].map((fields) => h.dead(fields));
  const replay = h.replay(a!);
  h.die(h.dispatch());
  t.same([h.state(replay), h.answer(d!), h.recencies], [RunState.DEAD, 'superseded', []]);
  h.acquire();
  t.same(
    [b, c, d, e].map((run) => h.answer(run!)),
    ['superseded', 'replayed', 'superseded', 'replayed'],
  );
});
