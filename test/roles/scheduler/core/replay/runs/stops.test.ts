import { replayRulesCentre } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import t from '../../../../../support/tap.js';
import { encode, Outcome } from '../../harness.js';
import { UndoingShard } from '../steps/undoing-shard.js';

const { StepKind } = taskd;
const { OUTCOME_CANCELLED, OUTCOME_RESTARTED, OUTCOME_SUCCEEDED } = Outcome;

class Shard extends UndoingShard {
  /** What the run's end says about the work that it leaves, or undefined. */
  left(run: number): string | undefined {
    return this.core.views.run(run)!.undoLeft;
  }

  /** Calls a child that books something, and succeeds. */
  pay(caller: DispatchEffect, fields: taskd.IStep = {}): number {
    const call = this.call(caller, 'pay', fields);
    const child = this.dispatch();
    this.book(child, 'charge');
    this.end(child, OUTCOME_SUCCEEDED);
    return call;
  }

  /** Books a room, fails, and undoes these calls and the room. */
  failAndUndo(lease: DispatchEffect, ...calls: number[]): void {
    const room = this.book(lease, 'room');
    this.die(lease);
    const undoing = this.dispatch();
    for (const id of [room, ...calls]) this.undo(undoing, id);
    this.undone(undoing);
  }

  /** Ends a child that is undoing, or fails first, without reaching its undo. */
  leaveWork(child: DispatchEffect, outcome?: taskd.Outcome): void {
    if (outcome === undefined) this.die(child);
    else this.end(child, outcome);
    this.undone(this.dispatch());
  }
}

const notUndone = (name: string) => `the child of "${name}" is not undone: give the call an undo, or keep: true`;

t.test('a second cancel skipped the catch of a flow only under the earlier rules', async (t) => {
  for (const rules of [undefined, replayRulesCentre]) {
    const h = new Shard({}, rules);
    const first = h.start();
    h.rest(first);
    h.cancel(first.run);
    const lease = h.dispatch();
    h.cancel(first.run, true);
    t.equal(h.take('cancel').length, rules === undefined ? 0 : 1);
    h.end(lease, OUTCOME_CANCELLED);
    t.same([h.shown(first.run)[0], h.left(first.run)], ['CANCELLED', rules === undefined ? undefined : '']);
  }
});

t.test('a step that was refused after the cancel is named, also if nothing was stored', async (t) => {
  for (const hasSteps of [true, false]) {
    const h = new Shard();
    const first = h.start();
    if (hasSteps) h.rest(first);
    h.cancel(first.run);
    h.end(hasSteps ? h.dispatch() : first, OUTCOME_CANCELLED, { refusedStep: 'refund' });
    t.match(h.shown(first.run), ['CANCELLED', /"refund" was refused after the cancel: .* cancellable: false/]);
  }
});

t.test('a cancel that a restart has overtaken reaches the code', async (t) => {
  const h = new Shard();
  const first = h.start();
  h.step(first, 'charge');
  h.cancel(first.run);
  h.end(first, OUTCOME_RESTARTED);
  t.match(h.dispatch().journal, { isCancelled: true, length: 1 });
});

t.test('a flow that was under way at the upgrade keeps its rules, also in a replay, until it restarts', async (t) => {
  const h = new Shard({}, replayRulesCentre);
  const [waits, dies, restarts] = [h.start(), h.start(), h.start()];
  for (const each of [waits, restarts]) h.rest(each);
  h.step(dies, 'charge');
  h.die(dies);
  h.acquire('me');
  h.session = h.connect();
  const headAfterCancel = (run: number) => {
    h.cancel(run);
    return h.dispatch().journal!.beginsStepsAfterCancel;
  };
  const rested = (lease: DispatchEffect) => {
    h.rest(lease);
    return lease.run;
  };
  t.equal(headAfterCancel(waits.run), true);
  h.replay(dies.run);
  t.equal(headAfterCancel(rested(h.dispatch())), true);
  h.signal(restarts.run, 'paid');
  h.end(h.dispatch(), OUTCOME_RESTARTED);
  t.equal(headAfterCancel(rested(h.dispatch())), undefined);
  t.equal(headAfterCancel(rested(h.start())), undefined);
});

t.test('a caller that undoes its work names a call whose child has work that could be undone', async (t) => {
  for (const fields of [{}, { keepsWork: true }, { hasUndo: true }]) {
    const h = new Shard();
    const caller = h.start();
    const call = h.pay(caller, fields);
    h.failAndUndo(caller, ...('hasUndo' in fields ? [call] : []));
    t.equal(h.left(caller.run), Object.keys(fields).length === 0 ? notUndone('pay') : undefined);
  }
});

t.test('the replay of an undone run does not repeat kept work, unless it is told to', async (t) => {
  for (const isFromCall of [false, true]) {
    const h = new Shard();
    const caller = h.start();
    const seat = h.book(caller, 'seat');
    const call = h.pay(caller, { keepsWork: true });
    h.failAndUndo(caller, seat);
    const replay = h.replay(caller.run, isFromCall ? call : null);
    t.equal(h.entries(replay).includes(call), !isFromCall);
    t.notOk(h.entries(replay).includes(seat));
  }
});

t.test('a parent that does not succeed inherits the incomplete undoing of a part', async (t) => {
  const h = new Shard();
  const parent = h.client(encode.submit({ policy: { parts: 1 } }));
  const part = h.dispatch();
  h.book(part, 'charge');
  h.leaveWork(part);
  t.match(h.shown(parent), ['DEAD', /^the undoing is incomplete: a part has left work behind/]);
});

t.test('a caller without undos keeps that work, and its own caller answers for it', async (t) => {
  for (const hasSucceeded of [true, false]) {
    const h = new Shard();
    const top = h.start();
    h.call(top, 'order');
    const middle = h.dispatch();
    h.pay(middle);
    if (hasSucceeded) h.end(middle, OUTCOME_SUCCEEDED);
    else h.die(middle);
    h.failAndUndo(top);
    t.same([h.left(middle.run), h.left(top.run)], [undefined, notUndone('order')]);
  }
});

t.test('a caller without undos inherits an incomplete undoing, unless it succeeds', async (t) => {
  for (const hasSucceeded of [true, false]) {
    const h = new Shard();
    const caller = h.start();
    const call = h.call(caller, 'pay');
    const child = h.dispatch();
    h.book(child, 'charge');
    h.leaveWork(child);
    if (hasSucceeded) h.end(caller, OUTCOME_SUCCEEDED);
    else h.die(caller, call);
    t.equal(h.left(caller.run), hasSucceeded ? undefined : 'the outcome of "pay" is unknown');
    if (hasSucceeded) continue;
    const replay = h.replay(caller.run);
    h.die(h.dispatch());
    t.equal(h.left(replay), undefined, 'a replay that drops the call forgets its child');
  }
});

t.test('a cancelled caller without undos waits for the end of its child, and inherits from it', async (t) => {
  const h = new Shard();
  const caller = h.start();
  h.call(caller, 'pay');
  const child = h.dispatch();
  h.book(child, 'charge');
  h.suspend(caller);
  h.cancel(caller.run);
  h.leaveWork(child, OUTCOME_CANCELLED);
  h.end(h.dispatch(), OUTCOME_CANCELLED);
  t.same([h.shown(caller.run)[0], h.left(caller.run)], ['CANCELLED', 'the outcome of "pay" is unknown']);
});

t.test('a try that a child has given up may land after the undo of its call', async (t) => {
  const h = new Shard();
  const caller = h.start();
  const call = h.call(caller, 'pay', { hasUndo: true });
  const child = h.dispatch();
  h.mark(child, 'charge');
  h.step(child, 'charge', { kind: StepKind.STEP_KIND_UNMARK, isUnknown: true, isLate: true });
  h.book(child, 'charge');
  h.end(child, OUTCOME_SUCCEEDED);
  h.failAndUndo(caller, call);
  t.equal(h.left(caller.run), 'the outcome of "pay" is unknown');
});

t.test('a late try keeps the outcome of its step unknown until its function has ended', async (t) => {
  for (const hasEnded of [true, false]) {
    const h = new Shard();
    const first = h.start();
    const charge = h.mark(first, 'charge');
    h.step(first, 'charge', { kind: StepKind.STEP_KIND_UNMARK, isUnknown: true, isLate: true });
    h.book(first, 'charge');
    if (hasEnded) h.step(first, 'charge', { kind: StepKind.STEP_KIND_UNMARK, endsLateTry: true });
    h.failAndUndo(first, charge);
    t.equal(h.left(first.run), hasEnded ? undefined : 'the outcome of "charge" is unknown');
  }
});
