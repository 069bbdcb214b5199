import type { DiskPressure } from '../../../../src/base/disk-pressure.js';
import { compensationMsMax } from '../../../../src/model/steps.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { ShardCore } from '../../../../src/roles/scheduler/core/shard-core.js';
import { changesMax } from '../../../../src/roles/scheduler/core/tables/relations/calls.js';
import { CallRelay } from '../../../../src/roles/scheduler/shard/call-relay.js';
import type { ShardDriver } from '../../../../src/roles/scheduler/shard/shard-driver.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import { ManualClock } from '../../../support/manual-clock.js';
import t from '../../../support/tap.js';
import { encode, Outcome, RunState } from '../core/harness.js';
import { CallingShard } from '../core/replay/steps/calling-shard.js';
import { range } from '../policy-world.js';

/** What the relay uses of a driver. `core` may be a copy that lags behind `source`. */
class Driver {
  readonly shard: number;
  readonly core: ShardCore;
  readonly #source: CallingShard;
  checkedMs = 0;
  failures = 0;
  /** The number of records in each append. */
  readonly appends: number[] = [];
  readonly records = { undamagedAt: async (offset: number) => this.#source.record(offset) };
  readonly log = {
    pressure: undefined as Partial<DiskPressure> | undefined,
    append: async (records: NewRecord[]): Promise<number[]> => {
      if (this.failures-- > 0) throw new Error('the broker is away');
      this.appends.push(records.length);
      const first = this.#source.append(records, BatchClass.OWNER);
      this.#source.settle();
      return records.map((_, i) => first + i);
    },
  };

  constructor(shard: number, source: CallingShard, core: ShardCore = source.core) {
    this.shard = shard;
    this.core = core;
    this.#source = source;
  }

  checkLog(): void {}
}

/** Starts the relay of a scheduler. Returns a function that gives it turns for `ms`. */
function relayOf(...fakes: Driver[]): (ms?: number) => Promise<void> {
  const clock = new ManualClock();
  const drivers = fakes as unknown as ShardDriver[];
  const runtime = { clock, logger: { warn() {}, debug() {} } } as unknown as Runtime;
  const relay = new CallRelay(runtime, { nameOf: String }, () => drivers);
  return async (ms = 0) => {
    for (let i = 0; i < 8; i++) {
      for (const driver of drivers) relay.turn(driver);
      await clock.advance(ms / 8);
    }
  };
}

/** Returns a caller in shard 0 that has called `count` children for shard 1, and both shards. */
function calling(count = 1): { from: CallingShard; to: CallingShard; parent: DispatchEffect } {
  const from = new CallingShard();
  const parent = from.start();
  for (const i of range(count)) from.call(parent, {}, 1, `call ${i}`);
  return { from, to: new CallingShard(), parent };
}

t.test('a new owner with a stale view of the caller creates no second child', async (t) => {
  const { from, to, parent } = calling();
  const [stale, catchUp] = from.reloaded();
  const turns = relayOf(new Driver(0, from), new Driver(1, to));
  await turns();
  to.end(to.dispatch());
  await turns();
  t.match(from.outcomes(parent.run), [{ step: { kind: taskd.StepKind.STEP_KIND_RESULT } }]);
  t.equal(to.core.calls.guests.size, 0);

  const [follower, owner] = [new Driver(0, from, stale), new Driver(1, to)];
  follower.checkedMs = -1;
  const laterTurns = relayOf(follower, owner);
  await laterTurns();
  catchUp();
  follower.checkedMs = 0;
  await laterTurns();
  t.same(owner.appends, []);
});

t.test('calls wait for the log and for disk space, and go in batches', async (t) => {
  const { from, to } = calling(600);
  const owner = new Driver(1, to);
  const turns = relayOf(new Driver(0, from), owner);
  owner.log.pressure = { roomBytes: 100, keptBytes: 100 };
  await turns(2_000);
  t.same(owner.appends, []);
  owner.log.pressure = undefined;
  owner.failures = 2;
  await turns(4_000);
  t.same(owner.appends, [512, 88]);
  t.equal(to.core.calls.guests.size, 600);
});

t.test('shards that were restored to different times agree again', async (t) => {
  const { from, to, parent } = calling();
  await relayOf(new Driver(0, from), new Driver(1, to))();
  const orphan = to.dispatch().run;
  await relayOf(new Driver(0, new CallingShard()), new Driver(1, to))();
  t.equal(to.state(orphan), RunState.CANCELLING, 'a child whose call is lost is cancelled');

  const older = new CallingShard();
  const turns = relayOf(new Driver(0, from), new Driver(1, older));
  await turns();
  older.end(older.dispatch());
  await turns();
  t.equal(from.outcomes(parent.run).length, 1, 'a call whose child is lost gets a new one');
});

const cancelled = { outcome: Outcome.OUTCOME_CANCELLED };

/** Returns an ordered caller in shard 0 that has called a child for shard 1, and the next run of its key. */
function callingInOrder(): ReturnType<typeof calling> & { next: number; turns: () => Promise<void> } {
  const [from, to] = [new CallingShard(), new CallingShard()];
  const inOrder = { policy: { key: 'k', ordered: true } };
  const parent = from.start(inOrder);
  from.call(parent, {}, 1);
  const next = from.client(encode.submit(inOrder));
  return { from, to, parent, next, turns: relayOf(new Driver(0, from), new Driver(1, to)) };
}

for (const ending of ['is cancelled', 'has succeeded']) {
  t.test(`the next run waits for a grandchild below a remote child that ${ending}`, async (t) => {
    const { from, to, parent, next, turns } = callingInOrder();
    await turns();
    const child = to.dispatch();
    to.call(child, {}, 0);
    await turns();
    let grandchild = from.dispatch();
    if (ending === 'has succeeded') to.end(child);
    await turns();
    from.end(parent);
    await turns();
    if (ending === 'is cancelled') {
      t.match((await from.view(next)).waitsFor, `run 1:${child.run} to end`);
      to.end(child, cancelled);
      await turns();
      t.same(to.take('dispatch'), [], 'the child waits for the attempt of the grandchild');
      from.step(grandchild, { kind: taskd.StepKind.STEP_KIND_RESULT });
      from.end(grandchild, cancelled);
      grandchild = from.dispatch();
      await turns();
      t.same(to.take('dispatch'), [], 'and for its end');
    }
    const awaited = ending === 'is cancelled' ? { shard: 1, run: child.run } : { shard: 0, run: grandchild.run };
    for (const core of [from.core, from.reloaded()[0]])
      t.strictSame(core.views.run(next)!.waitReason, { code: 'descendantEnd', ...awaited });
    from.end(grandchild, cancelled);
    await turns();
    if (ending === 'is cancelled') to.end(to.dispatch(), cancelled);
    await turns();
    t.equal(from.dispatch().run, next);
    for (const { core } of [from, to]) t.same([core.calls.guests.size, core.windDowns.byId.size], [0, 0]);
  });
}

for (const isTakenLate of [false, true]) {
  t.test(
    `the next run waits for the answer to a call that is ${isTakenLate ? 'taken late' : 'never taken'}`,
    async (t) => {
      const { from, to, parent, next } = callingInOrder();
      const [stale] = from.reloaded();
      from.end(parent);
      await relayOf(new Driver(0, from), new Driver(1, to, to.reloaded()[0]))();
      t.same(from.core.views.run(next)!.waitReason, { code: 'descendantCancel', shard: 1 });
      if (isTakenLate) await relayOf(new Driver(0, from, stale), new Driver(1, to))();
      const turns = relayOf(new Driver(0, from), new Driver(1, to));
      await turns();
      if (isTakenLate) {
        t.equal(from.state(next), RunState.SCHEDULED);
        to.end(to.dispatch(), cancelled);
        await turns();
      }
      t.equal(from.dispatch().run, next);
      t.same([to.take('dispatch'), to.core.calls.guests.size], [[], 0]);
    },
  );
}

t.test("the child's shard limits the wait for a remote child without a worker", async (t) => {
  const { from, to, parent, next, turns } = callingInOrder();
  await turns();
  const child = to.dispatch();
  to.step(child, { kind: taskd.StepKind.STEP_KIND_WAIT });
  to.suspend(child);
  to.acquire('next');
  from.end(parent);
  await turns();
  t.equal(from.state(next), RunState.SCHEDULED);
  to.pass(compensationMsMax);
  await turns();
  t.equal(from.dispatch().run, next);
});

t.test('more changes than are listed lead to a sweep, which creates each child once and in order', async (t) => {
  const { from, to, parent } = calling(0);
  const turns = relayOf(new Driver(0, from), new Driver(1, to));
  await turns();
  for (const i of range(changesMax + 10)) from.call(parent, {}, 1, `call ${i}`);
  t.equal(from.core.calls.changes.length, changesMax);
  await turns();
  from.call(parent, {}, 1, 'last');
  for (const _ of range(8)) await turns();
  const taken = Array.from(to.core.calls.guests.values(), ({ call }) => call.id);
  t.equal(taken.join(), Array.from(from.core.calls.open.values(), ({ id }) => id).join());
  t.ok([...from.core.calls.open.values()].every(({ child }) => child >= 0));
});
