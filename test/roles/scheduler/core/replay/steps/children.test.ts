import { replayRulesUndo } from '../../../../../../src/model/replay-rules.js';
import { callDepthMax } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { argumentsOf } from '../../../../../../src/roles/scheduler/core/tables/runs/arguments-cache.js';
import t from '../../../../../support/tap.js';
import { appId, encode, RunState, sortedSet } from '../../harness.js';
import { CallingShard } from './calling-shard.js';

const { RecordType, StepKind } = taskd;
const RESULT = StepKind.STEP_KIND_RESULT;
const FAILURE = StepKind.STEP_KIND_FAILURE;
const bytes = (text: string): Uint8Array => Buffer.from(text);

t.test('a call creates its child, whose end wakes the caller', async (t) => {
  const shard = new CallingShard({ endedRunsMax: 1 });
  const parent = shard.start();
  const given = bytes('[1]');
  const id = shard.call(parent, { arguments: given, priority: 7, traceparent: 'trace' });
  const child = shard.dispatch();
  t.match(child, { run: id, traceparent: 'trace', links: { caller: parent.run } });
  t.same([...child.arguments!], [...given]);
  t.same([...argumentsOf(shard.record(child.argumentsAt)).arguments], [...given]);
  shard.suspend(parent);
  const [loaded, catchUp] = shard.reloaded();
  shard.end(child, { result: bytes('42') });
  t.equal(shard.dispatch().run, parent.run);
  t.match(await shard.view(id), { priority: 7, links: { caller: parent.run } });
  const { causeAt } = shard.core.views.run(id)!;
  for (let i = 0; i < 2; i++) shard.end(shard.start());
  t.equal(shard.state(id), undefined, 'the child is evicted');
  t.ok(shard.core.checkpoints.needed([]).includes(causeAt));
  t.match(shard.outcomes(parent.run), [
    { childRun: `3:${id}`, step: { kind: RESULT, closes: id, value: bytes('42') } },
  ]);
  catchUp();
  t.same(shard.outcomes(parent.run, loaded), shard.outcomes(parent.run));
  t.equal(loaded.views.run(id)!.links!.caller, parent.run);
});

t.test('a child that fails, is cancelled or is invalid fails its call with the reason', async (t) => {
  const shard = new CallingShard();
  const parent = shard.start({ idempotencyKey: 'taken', policy: { key: 'k', concurrency: 5 } });
  const dead = shard.call(parent);
  shard.fail(shard.dispatch());
  shard.client(encode.cancel(shard.call(parent, { delayMs: 1_000 })));
  shard.call(parent, { priority: 77 });
  shard.call(parent, { idempotencyKey: 'taken' });
  shard.call(parent, { policy: { map: true, parts: 2 } });
  const errors = [/^broken$/, /cancelled/, /priority 77/, /idempotency key "taken"/, /a map/];
  const expected = errors.map((error) => ({ step: { kind: FAILURE, error } }));
  t.match(shard.outcomes(parent.run), expected);
  shard.client(encode.replay(dead));
  shard.end(shard.dispatch());
  t.match(shard.outcomes(parent.run), expected, "a child's replay changes nothing");
  t.equal(shard.outcomes(parent.run).length, errors.length);
});

t.test('a child with parts ends its call when they are joined', async (t) => {
  const shard = new CallingShard();
  const parent = shard.start();
  for (const finish of [shard.end, shard.fail]) {
    shard.call(parent, { policy: { parts: 2 }, arguments: bytes('7') });
    for (const part of shard.take('dispatch')) {
      t.same([...argumentsOf(shard.record(part.argumentsAt)).arguments], [...bytes('7')]);
      finish.call(shard, part);
    }
  }
  t.match(shard.outcomes(parent.run), [
    { step: { kind: RESULT } },
    { step: { kind: FAILURE, error: /2 of its 2 parts/ } },
  ]);
});

t.test("a caller leaves room under its app's limit, and a chain of calls is bounded", async (t) => {
  const shard = new CallingShard();
  shard.client({ type: RecordType.APP_LIMITS, value: taskd.AppLimits.encode({ appId, concurrency: 1 }).finish() });
  let lease = shard.start({ policy: { key: 'k', concurrency: 1 } });
  for (let depth = 1; depth <= callDepthMax; depth++) {
    shard.call(lease, { policy: { key: 'k' } });
    shard.suspend(lease);
    lease = shard.dispatch();
  }
  shard.call(lease);
  t.match(shard.outcomes(lease.run), [{ step: { error: /nested more than 100 deep/ } }]);
});

t.test('under earlier rules, the key of any caller above is refused', async (t) => {
  const shard = new CallingShard({}, 8, replayRulesUndo);
  const policy = { key: 'k', concurrency: 1 };
  shard.call(shard.start({ policy }));
  const child = shard.dispatch();
  shard.call(child, { policy });
  t.match(shard.outcomes(child.run), [{ step: { error: /place of the key "k"/ } }]);
});

t.test("under earlier rules, a child with its caller's key and only a rate is refused", async (t) => {
  const shard = new CallingShard({}, 8, replayRulesUndo);
  const parent = shard.start({ policy: { key: 'k', concurrency: 1 } });
  shard.call(parent, { policy: { key: 'k', rate: { count: 1, perMs: 1_000 } } });
  t.match(shard.outcomes(parent.run), [{ step: { error: /neither concurrency nor rate/ } }]);
});

t.test('open children are cancelled when their caller ends for good', async (t) => {
  const shard = new CallingShard({ deadLettersMax: 1 });
  const withChild = (): [DispatchEffect, number] => {
    const parent = shard.start();
    return [parent, shard.call(parent, { delayMs: 60_000 })];
  };
  const [done, loser] = withChild();
  shard.end(done, { result: bytes('1') });
  const view = await shard.view(loser);
  t.match(view, { state: RunState.CANCELLED, error: /its caller has stopped waiting/ });
  t.equal(view.result!.length, 0, "the caller's result is not the child's");

  const [dropped, first] = withChild();
  shard.fail(dropped);
  t.equal(shard.state(first), RunState.SCHEDULED, "a dead letter's child goes on");
  const [purged, second] = withChild();
  shard.fail(purged);
  t.same([shard.state(first), shard.state(second)], [RunState.CANCELLED, RunState.SCHEDULED]);
  shard.client(encode.purge(purged.run));
  t.equal(shard.state(second), RunState.CANCELLED);
  t.equal(shard.core.calls.open.size, 0);
});

t.test('a call that its worker closes cancels the child', async (t) => {
  const shard = new CallingShard();
  const parent = shard.start();
  const child = shard.call(parent, { delayMs: 60_000 });
  shard.step(parent, { kind: FAILURE, isCancel: true, closes: child });
  t.equal(shard.state(child), RunState.CANCELLED);
  t.equal(shard.outcomes(parent.run).length, 1);
});

t.test('a remote call gets one guest, which outlasts its child and a checkpoint', async (t) => {
  const shard = new CallingShard({ endedRunsMax: 1 });
  const { epoch } = shard.core;
  const take = (id: number, fields: taskd.ICallTaken = {}): number => {
    const taken = {
      epoch,
      call: { shard: 1, id, appendMs: 5 },
      caller: { shard: 1, run: 9, depth: 1 },
      callerAppId: 8,
    };
    return shard.owners(
      RecordType.CALL_TAKEN,
      taskd.CallTaken.encode({ ...taken, child: { appId, processor: 'p' }, ...fields }),
    );
  };
  const drop = (id: number): number =>
    shard.owners(RecordType.CALL_DROPPED, taskd.CallDropped.encode({ epoch, call: { shard: 1, id, appendMs: 5 } }));
  const id = take(10);
  t.equal(shard.state(take(10)), undefined, 'a repetition is void');
  t.equal(shard.state(take(11, { epoch: epoch - 1 })), undefined, "so is a deposed owner's record");
  const child = shard.dispatch();
  t.match(child.links, { caller: 9, callerShard: 1 });
  shard.end(child);
  const { causeAt } = shard.core.views.run(id)!;
  for (let i = 0; i < 2; i++) shard.end(shard.start());
  const [loaded] = shard.reloaded();
  t.match([...loaded.calls.guests.values()], [{ child: id, state: RunState.SUCCEEDED, cause: causeAt }]);
  t.ok(loaded.checkpoints.needed([]).includes(causeAt));
  drop(10);

  const unwanted = take(12, { child: { appId, processor: 'nobody' } });
  drop(12);
  t.equal(shard.state(unwanted), RunState.CANCELLED);
  t.equal(shard.core.calls.guests.size + shard.core.calls.liveGuests.size, 0);
});

t.test("a remote call is answered once, and keeps the other app's artifacts", async (t) => {
  const shard = new CallingShard();
  const parent = shard.start();
  const call = shard.call(parent, { appId: 8 }, 1);
  shard.suspend(parent);
  t.same(sortedSet(shard.reloaded()[0].calls.payloadOffsets(8)), [call]);
  const outcome = { kind: RESULT, valueArtifact: `sha256:${'0'.repeat(64)}`, app: 'other' };
  const answer = taskd.CallAnswered.encode({
    epoch: shard.core.epoch,
    call,
    childShard: 1,
    child: 77,
    outcome,
  }).finish();
  const at = shard.owners(RecordType.CALL_ANSWERED, { finish: () => answer });
  shard.owners(RecordType.CALL_ANSWERED, { finish: () => answer });
  t.equal(shard.dispatch().run, parent.run);
  t.match(shard.outcomes(parent.run), [{ childRun: '1:77', step: { ...outcome, closes: call } }]);
  t.equal(shard.outcomes(parent.run).length, 1);
  t.same(sortedSet(shard.reloaded()[0].calls.payloadOffsets(8)), [at]);
});
