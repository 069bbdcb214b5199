import { replayRulesCentre, replayRulesMailbox } from '../../../../../../src/model/replay-rules.js';
import { compensationMsMax } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome, RunState } from '../../harness.js';
import { UndoingShard as Shard } from './undoing-shard.js';

const { RecordType, StepKind } = taskd;
const { OUTCOME_CANCELLED, OUTCOME_FAILED, OUTCOME_RESTARTED, OUTCOME_SUCCEEDED } = Outcome;
const failure = { kind: StepKind.STEP_KIND_FAILURE, error: 'HTTP 503' };

t.test('a run that fails for good is undone without an attempt, and its replay begins again', async (t) => {
  const h = new Shard();
  const first = h.start({ retry: { attemptsMax: 1 } });
  const kept = h.step(first, 'look');
  const room = h.book(first, 'room');
  h.end(first, OUTCOME_FAILED, { error: 'declined', errorCopy: '{}' });
  t.same(h.shown(first.run), ['CANCELLING', 'declined']);
  const lease = h.dispatch();
  t.match(lease, { attempt: 1, journal: { isCancelled: true, isUndoing: true, error: 'declined', errorCopy: '{}' } });
  h.undo(lease, room);
  h.undone(lease);
  t.same(h.shown(first.run), ['DEAD', 'declined']);
  t.equal(h.core.views.run(first.run)!.attempt, 1);
  const replay = h.replay(first.run);
  const { journal } = h.dispatch();
  t.same([h.entries(replay), journal!.originRun, journal!.stableRun], [[kept], replay, undefined]);
  t.equal(journal!.isCancelled, false);
});

t.test('a failed undo makes a dead letter whose replay goes on undoing, and ends as the run would have', async (t) => {
  const h = new Shard();
  const first = h.start();
  const [room, charge] = [h.book(first, 'room'), h.book(first, 'charge')];
  h.rest(first);
  h.cancel(first.run);
  const lease = h.dispatch();
  h.undo(lease, charge, failure);
  h.undo(lease, room);
  h.undone(lease);
  t.match(h.shown(first.run), [
    'DEAD',
    /^the undoing is incomplete: the undo of "charge" has failed \(HTTP 503\); a replay/,
  ]);
  const { length } = h.entries(first.run);
  t.match(h.core.views.verdict(h.replay(first.run, room))!.message, /only partly undone/);
  const value = taskd.RunReplay.encode({ run: first.run, arguments: Buffer.from('1') }).finish();
  const corrected = h.client({ type: RecordType.RUN_REPLAY, value });
  t.match(h.core.views.verdict(corrected)!.message, /replay it without arguments/);
  const replay = h.replay(first.run);
  const again = h.dispatch();
  t.match(again.journal, { isUndoing: true, length: length - 1, originRun: first.run });
  h.undo(again, charge);
  h.undone(again);
  t.same(h.shown(replay), ['CANCELLED', 'the run was cancelled']);
});

t.test('a superseded dead letter can finish its undoing, and stays superseded', async (t) => {
  const h = new Shard();
  const policy = { key: 'k', overlap: taskd.Overlap.OVERLAP_CANCEL_PREVIOUS };
  const first = h.start({ policy });
  const room = h.book(first, 'room');
  h.die(first);
  const lease = h.dispatch();
  h.undo(lease, room, failure);
  h.undone(lease);
  h.end(h.start({ policy }), OUTCOME_SUCCEEDED);
  const replay = h.replay(first.run);
  const again = h.dispatch();
  h.undo(again, room);
  h.undone(again);
  t.equal(h.core.views.verdict(h.replay(replay))!.hint, 'superseded');
});

t.test('the run names each step whose outcome is unknown, or that was not reached', async (t) => {
  const h = new Shard();
  const first = h.start();
  h.book(first, 'gone');
  for (const [name, fields] of Object.entries<taskd.IStep | undefined>({
    failed: failure,
    unmarked: { kind: StepKind.STEP_KIND_UNMARK },
    late: { ...failure, isUnknown: true },
    cut: undefined,
  })) {
    h.mark(first, name);
    if (fields !== undefined) h.step(first, name, fields);
  }
  h.die(first);
  h.undone(h.dispatch());
  t.match(h.shown(first.run)[1], /reaches the undo of "gone"; the outcome of "late", "cut" is unknown/);
});

t.test('with nothing to undo, a failure ends the run at once, and its replay keeps the keys', async (t) => {
  const h = new Shard();
  const lease = h.start();
  h.mark(lease, 'charge');
  h.die(lease);
  t.same(h.shown(lease.run), ['DEAD', 'the undoing is incomplete: the outcome of "charge" is unknown']);
  h.replay(lease.run);
  t.match(h.dispatch().journal, { originRun: lease.run, isCancelled: false });
});

t.test('a mark is no progress, so a step that kills its workers ends in the undoing', async (t) => {
  const h = new Shard();
  let lease = h.start();
  h.book(lease, 'room');
  for (let i = 0; i < 6; i++) {
    h.mark(lease, 'poison');
    h.end(lease, Outcome.OUTCOME_ABANDONED);
    h.pass(i === 5 ? 0 : 9_000, [h.session]);
    lease = h.dispatch();
  }
  t.match(lease.journal, { isUndoing: true, error: /lease was lost/ });
});

t.test('an execution that undoes is repeated after a loss or a failure, and keeps its key', async (t) => {
  const h = new Shard();
  const submit = { retry: { attemptsMax: 1 }, policy: { key: 'k', concurrency: 1 } };
  const first = h.start(submit);
  const room = h.book(first, 'room');
  const next = h.client(encode.submit(submit));
  h.die(first);
  for (const outcome of [Outcome.OUTCOME_ABANDONED, OUTCOME_FAILED, OUTCOME_SUCCEEDED]) {
    const lease = h.dispatch();
    t.match(lease, { run: first.run, attempt: 1 });
    h.end(lease, outcome);
    h.pass(8_000, [h.session]);
  }
  const lease = h.dispatch();
  h.undo(lease, room);
  h.undone(lease);
  t.same(h.started, [next]);
});

t.test('the tries of an undo may take more than an hour', async (t) => {
  const h = new Shard();
  const first = h.start();
  const room = h.book(first, 'room');
  h.die(first);
  const lease = h.dispatch();
  h.undo(lease, room, { kind: StepKind.STEP_KIND_RETRY, delayMs: 2 * compensationMsMax });
  h.suspend(lease);
  h.pass(compensationMsMax + 1_000, [h.session]);
  t.equal(h.state(first.run), RunState.CANCELLING);
});

for (const outcome of [OUTCOME_SUCCEEDED, OUTCOME_RESTARTED]) {
  t.test(`after a cancel, a marked run is undone in spite of ${Outcome[outcome]}`, async (t) => {
    const h = new Shard();
    const lease = h.start();
    h.cancel(lease.run);
    h.book(lease, 'room');
    h.end(lease, outcome);
    t.match(h.dispatch().journal, { isUndoing: true });
  });
}

t.test('only force skips declared undoing, and the run says so', async (t) => {
  const h = new Shard();
  const lease = h.start();
  h.book(lease, 'room');
  h.rest(lease);
  h.core.draining(h.session);
  for (const isSecond of [false, true, true]) h.cancel(lease.run, isSecond);
  h.worker('old', { takesSteps: true });
  t.same([h.state(lease.run), h.started], [RunState.CANCELLING, []], 'a worker without marks gets nothing');
  h.cancel(lease.run, true, true);
  t.same(h.shown(lease.run), [
    'CANCELLED',
    `the undoing is incomplete: not undone: "room". The run's own error: cancelled with force`,
  ]);
});

t.test(
  'under earlier rules, a second cancel without marks skips the compensation, unless it has force: false',
  async (t) => {
    const h = new Shard({}, replayRulesCentre);
    const policy = { key: 'k', overlap: taskd.Overlap.OVERLAP_CANCEL_PREVIOUS };
    const lease = h.start({ policy });
    h.rest(lease);
    h.core.draining(h.session);
    h.client(encode.submit({ policy }));
    h.cancel(lease.run, true);
    t.equal(h.state(lease.run), RunState.CANCELLING, 'the newer run’s cancel was not the first');
    h.cancel(lease.run, true, false);
    t.equal(h.state(lease.run), RunState.CANCELLING);
    h.cancel(lease.run, true);
    t.match(h.shown(lease.run), ['CANCELLED', /^the undoing is incomplete/]);
  },
);

t.test('earlier rules ignore force, and count any cancel as the first', async (t) => {
  const h = new Shard({}, replayRulesMailbox);
  const lease = h.start();
  h.rest(lease);
  h.core.draining(h.session);
  h.cancel(lease.run, false, true);
  t.equal(h.state(lease.run), RunState.CANCELLING);
  h.cancel(lease.run, true, false);
  t.same(h.shown(lease.run)[0], 'CANCELLED');
  t.equal(h.core.views.run(lease.run)!.undoLeft, undefined);
});

t.test('a marked caller waits until its children have undone their steps, and gets a late result', async (t) => {
  const h = new Shard();
  const caller = h.start();
  const start = (name: string): DispatchEffect => {
    h.call(caller, name, { hasUndo: true });
    return h.dispatch();
  };
  const [late, own, stopped] = [start('late'), start('own'), start('stopped')];
  const room = h.book(own, 'room');
  h.rest(own);
  h.die(caller);
  const undoing = h.dispatch();
  h.end(late, OUTCOME_SUCCEEDED);
  h.end(stopped, OUTCOME_CANCELLED);
  t.same([undoing.run, h.started], [own.run, []]);
  h.undo(undoing, room);
  h.undone(undoing);
  const lease = h.dispatch();
  h.undo(lease, late.run);
  h.undone(lease);
  t.match(h.shown(caller.run), ['DEAD', /^the undoing is incomplete: the outcome of "stopped" is unknown/]);
});

t.test('a child without marks has an unknown outcome if any of its attempts has timed out', async (t) => {
  for (const end of ['fails', 'is cancelled']) {
    const h = new Shard();
    const caller = h.start();
    h.call(caller, 'pay', { hasUndo: true, child: { appId, processor: 'p', retry: { delaysMs: [1_000] } } });
    h.end(h.dispatch(), Outcome.OUTCOME_TIMED_OUT);
    if (end === 'fails') {
      h.pass(2_000, [h.session]);
      h.die(h.dispatch());
    }
    h.die(caller);
    if (end === 'is cancelled') h.undone(h.dispatch());
    t.match(h.shown(caller.run), ['DEAD', /the outcome of "pay" is unknown/], end);
  }
});

t.test('a caller that waits for a retry doesn’t undo while its child works', async (t) => {
  const h = new Shard();
  const caller = h.start();
  h.call(caller, 'child');
  const child = h.dispatch();
  h.end(caller, OUTCOME_FAILED);
  h.cancel(caller.run);
  t.same(h.started, []);
  t.match(h.core.views.run(caller.run)!.waitReason, { first: { code: 'childrenStop' } });
  h.end(child, OUTCOME_CANCELLED);
  t.same(h.started, [caller.run]);
});

t.test('a cancelled descendant keeps one place of its caller’s concurrency', async (t) => {
  const h = new Shard();
  const policy = { key: 'k', concurrency: 2 };
  const [caller, other] = [h.start({ policy }), h.start({ policy })];
  const children = ['a', 'b'].map((name) => {
    h.call(caller, name);
    const child = h.dispatch();
    h.rest(child);
    return child;
  });
  const [third, fourth] = [h.client(encode.submit({ policy })), h.client(encode.submit({ policy }))];
  h.end(caller, OUTCOME_SUCCEEDED);
  const undoing = h.take('dispatch');
  t.same(
    undoing.map(({ run }) => run),
    children.map(({ run }) => run),
  );
  t.match(h.core.views.run(third)!.waitReason, { code: 'descendantEnd' });
  h.end(other, OUTCOME_SUCCEEDED);
  t.same(h.started, [third]);
  for (const lease of undoing) h.end(lease, OUTCOME_CANCELLED);
  t.same(h.started, [fourth]);
});

for (const [how, release] of Object.entries<(h: Shard, grandchild: DispatchEffect) => void>({
  'only wait': (h, grandchild) => h.rest(grandchild),
  'have been busy for an hour': (h) => h.pass(compensationMsMax, [h.session]),
})) {
  t.test(`an ordered key waits until the descendants of a dead letter ${how}`, async (t) => {
    const h = new Shard();
    const policy = { key: 'k', ordered: true };
    const dead = h.start({ policy });
    h.call(dead, 'child');
    const child = h.dispatch();
    h.call(child, 'grandchild');
    const grandchild = h.dispatch();
    h.suspend(child);
    const next = h.client(encode.submit({ policy }));
    h.die(dead);
    h.pass(5_000, [h.session]);
    t.same([h.started, h.core.views.run(next)!.waitReason], [[], { code: 'deadLetterChildren', run: dead.run }]);
    release(h, grandchild);
    h.pass(1_000, [h.session]);
    t.same(h.started, [next]);
  });
}

const limited = { policy: { finishWithinMs: 5_000 } };
const overdue = ['TIMED_OUT', 'overdue: the run did not end within 5000 ms after it was first due (finishWithinMs)'];

t.test('the deadline counts from the first due time, and anew after a restart and in a replay', async (t) => {
  const h = new Shard();
  const id = h.client(encode.submit({ ...limited, delayMs: 3_000 }));
  h.pass(7_000, [h.session]);
  h.end(h.dispatch(), OUTCOME_RESTARTED);
  const lease = h.dispatch();
  h.pass(4_000, [h.session]);
  t.equal(h.state(id), RunState.RUNNING);
  h.pass(1_500, [h.session]);
  h.end(lease, OUTCOME_CANCELLED);
  h.end(h.dispatch(), OUTCOME_CANCELLED);
  t.same(h.shown(id), overdue);
  h.core.draining(h.session);
  const replay = h.replay(id);
  h.pass(4_000, [h.session]);
  t.equal(h.state(replay), RunState.READY);
  h.pass(1_500, [h.session]);
  t.equal(h.state(replay), RunState.CANCELLING);
});

t.test('a step that hangs at the deadline is given up, and the others are undone', async (t) => {
  const h = new Shard();
  const first = h.start(limited);
  const room = h.book(first, 'room');
  h.mark(first, 'charge');
  h.pass(5_500, [h.session]);
  t.same(h.take('cancel').at(-1)!.isFinal, undefined);
  h.pass(9_000, [h.session]);
  t.same(h.take('cancel').at(-1)!.isFinal, true);
  h.end(first, OUTCOME_CANCELLED);
  const lease = h.dispatch();
  h.undo(lease, room);
  h.undone(lease);
  t.match(h.shown(first.run), ['TIMED_OUT', /"charge" is unknown\. The run's own error: overdue/]);
});

for (const who of ['a cancelled run', 'the child of an overdue run']) {
  t.test(`the deadline also gives up the hanging step of ${who}`, async (t) => {
    const h = new Shard();
    let lease = h.start(limited);
    const { run } = lease;
    h.book(lease, 'room');
    if (who !== 'a cancelled run') {
      h.call(lease, 'pay');
      h.suspend(lease);
      lease = h.dispatch();
    }
    h.mark(lease, 'charge');
    if (who === 'a cancelled run') h.cancel(run);
    h.pass(5_500, [h.session]);
    h.pass(9_000, [h.session]);
    t.match(h.take('cancel').at(-1), { token: lease.token, isFinal: true });
    h.end(lease, OUTCOME_CANCELLED);
    h.undone(h.dispatch());
    t.equal(h.state(lease.run), RunState.CANCELLED);
  });
}

for (const hasWorked of [false, true]) {
  t.test(
    `the replay of an overdue flow ${hasWorked ? 'needs a step if its catch has worked' : 'goes on'}`,
    async (t) => {
      const h = new Shard();
      const first = h.start(limited);
      const book = h.step(first, 'book');
      const closes = h.rest(first);
      h.pass(5_500, [h.session]);
      const lease = h.dispatch();
      h.step(lease, 'paid', { kind: StepKind.STEP_KIND_FAILURE, isCancel: true, closes });
      if (hasWorked) h.step(lease, 'release');
      h.end(lease, OUTCOME_CANCELLED);
      t.same(h.shown(first.run), overdue);
      if (hasWorked) t.match(h.core.views.verdict(h.replay(first.run))!.message, /replay it with fromStep/);
      const replay = h.replay(first.run, hasWorked ? book : null);
      t.same(h.entries(replay), hasWorked ? [] : [book]);
      t.match(h.dispatch().journal, { isCancelled: false, originRun: hasWorked ? replay : first.run });
    },
  );
}

t.test('the replay of an overdue flow keeps its keys, and only a cancelled call gets a new origin', async (t) => {
  const h = new Shard();
  const first = h.start(limited);
  const closes = h.call(first, 'pay');
  const child = h.dispatch();
  const origins = (run: number) => ['pay', 'other'].map((name) => h.core.calls.originOf(run, name, -1));
  const before = origins(first.run);
  h.suspend(first);
  h.pass(5_500, [h.session]);
  h.end(child, OUTCOME_CANCELLED);
  const lease = h.dispatch();
  h.step(lease, 'pay', { kind: StepKind.STEP_KIND_FAILURE, isCancel: true, closes });
  h.end(lease, OUTCOME_CANCELLED);
  const replay = h.replay(first.run);
  t.equal(h.dispatch().journal!.originRun, first.run);
  t.notSame(origins(replay)[0], before[0]);
  t.same(origins(replay)[1], before[1]);
});

t.test('a call is unknown if some parts of its child have failed', async (t) => {
  const h = new Shard();
  const caller = h.start();
  h.call(caller, 'seats', { hasUndo: true, child: { appId, processor: 'p', policy: { parts: 2 } } });
  const [booked, failed] = h.take('dispatch');
  h.end(booked!, OUTCOME_SUCCEEDED);
  h.die(failed!);
  h.die(caller);
  t.match(h.shown(caller.run), ['DEAD', /the outcome of "seats" is unknown/]);
});

t.test('under earlier rules, a caller without marks waits only until the parts of its child stop', async (t) => {
  const h = new Shard({}, replayRulesCentre);
  const caller = h.start();
  h.call(caller, 'seats', { child: { appId, processor: 'p', policy: { parts: 2 } } });
  const [resting, working] = h.take('dispatch');
  h.rest(resting!);
  h.suspend(caller);
  h.cancel(caller.run);
  t.same(h.started, [resting!.run]);
  h.end(working!, OUTCOME_CANCELLED);
  t.same(h.started, [caller.run]);
});

for (const how of ['fails for good', 'is cancelled before its retry']) {
  t.test(`a run that ${how} doesn’t wait for its rate to undo its steps`, async (t) => {
    const h = new Shard();
    const first = h.start({ policy: { key: 'k', rate: { count: 1, perMs: 3_600_000 } } });
    h.book(first, 'room');
    h.end(first, OUTCOME_FAILED, { nonRetryable: how === 'fails for good' });
    h.cancel(first.run);
    t.same(h.started, [first.run]);
  });
}

t.test('the replay of a compensation remembers that no client has cancelled it', async (t) => {
  const h = new Shard({}, replayRulesCentre);
  const first = h.start(limited);
  h.step(first, 'book');
  h.rest(first);
  h.pass(5_500, [h.session]);
  h.die(h.dispatch());
  const run = h.replay(first.run);
  h.rest(h.dispatch());
  const again = { type: RecordType.RUN_CANCEL, value: taskd.RunCancel.encode({ run, isSecond: true }).finish() };
  h.client(again);
  t.equal(h.shown(run)[0], 'CANCELLING');
  h.client(again);
  t.equal(h.shown(run)[0], 'CANCELLED');
});

t.test('an overdue parent stops its parts, and its replay repeats them', async (t) => {
  const h = new Shard();
  const parent = h.client(encode.submit({ policy: { ...limited.policy, parts: 2 } }));
  const [done, slow] = h.take('dispatch');
  h.end(done!, OUTCOME_SUCCEEDED);
  h.pass(5_500, [h.session]);
  h.end(slow!, OUTCOME_CANCELLED);
  t.same([h.shown(parent), h.shown(slow!.run)], [overdue, overdue]);
  const replay = h.replay(parent);
  h.end(h.dispatch(), OUTCOME_SUCCEEDED);
  t.equal(h.state(replay), RunState.SUCCEEDED);
});

t.test('a replay from a step keeps the stable id, and a restart changes it', async (t) => {
  const h = new Shard();
  const first = h.start();
  const step = h.step(first, 'a');
  h.die(first);
  const replay = h.replay(first.run, step);
  const lease = h.dispatch();
  t.match(lease.journal, { originRun: replay, stableRun: first.run });
  h.end(lease, OUTCOME_RESTARTED);
  t.equal(h.dispatch().journal!.stableRun, undefined);
});

t.test('an erasure that cuts the undoing off leaves the flag, and no name', async (t) => {
  const h = new Shard();
  const lease = h.start();
  h.book(lease, 'secret');
  h.rest(lease);
  h.client({
    type: RecordType.RUN_ERASE,
    value: taskd.RunErase.encode({ appId, runs: [lease.run], force: true }).finish(),
  });
  t.same(h.shown(lease.run), ['CANCELLED', 'the undoing is incomplete']);
  t.notOk(Buffer.concat(h.core.checkpoints.save()).includes('secret'));
});
