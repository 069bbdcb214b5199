import { replayRulesCancels, replayRulesOutcomes } from '../../../../../../src/model/replay-rules.js';
import { compensationMsMax as hourMs } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, Outcome, RunState } from '../../harness.js';
import { UndoingShard } from './undoing-shard.js';

const { RecordType, StepKind } = taskd;
const longMs = 3 * hourMs;

class Shard extends UndoingShard {
  /** Opens a sleep with `cancellable: false`. */
  openSleep(lease: DispatchEffect, delayMs: number): number {
    return this.step(lease, 'grace', { kind: StepKind.STEP_KIND_SLEEP, delayMs, isUncancellable: true });
  }

  /** Opens a wait for the signal `returned` with `cancellable: false`. */
  awaitReturn(lease: DispatchEffect): number {
    return this.step(lease, 'returned', { kind: StepKind.STEP_KIND_WAIT, isUncancellable: true });
  }

  retry(lease: DispatchEffect, name: string): number {
    return this.step(lease, name, { kind: StepKind.STEP_KIND_RETRY, delayMs: 1_000 });
  }

  /** Returns the first lease of a run after its cancel. Its wait for `paid` is still open. */
  cancelled(): DispatchEffect {
    const first = this.start();
    this.rest(first);
    this.cancel(first.run);
    return this.dispatch();
  }

  /** Starts a run whose only mark has no work to undo. */
  marked(): DispatchEffect {
    const lease = this.start();
    this.mark(lease, 'room');
    this.step(lease, 'room', { kind: StepKind.STEP_KIND_FAILURE, error: 'sold out' });
    return lease;
  }

  closed(run: number): number[] {
    return this.core.views.journal(run, 0, 1_000)!.entries.flatMap(({ closes }) => (closes < 0 ? [] : closes));
  }

  left(run: number): string | undefined {
    return this.core.views.run(run)!.undoLeft;
  }
}

for (const rules of [replayRulesCancels, replayRulesOutcomes]) {
  const isNew = rules === replayRulesCancels;
  const test = (name: string, body: (h: Shard, own: Pick<typeof t, 'same' | 'equal'>) => void): void =>
    void t.test(`rules ${rules}: ${name}`, async (t) => body(new Shard({}, rules), t));

  test('times and signals in a cancelled run, for waits from before and after the cancel', (h, t) => {
    const first = h.start();
    const before = h.openSleep(first, 1_000);
    h.step(first, 'limit', { kind: StepKind.STEP_KIND_SLEEP, delayMs: 500 });
    h.wait(first, 'returned');
    h.rest(first);
    h.cancel(first.run);
    const lease = h.dispatch();
    const after = h.awaitReturn(lease);
    h.suspend(lease);
    h.acquire('next', rules);
    h.pass(2_000);
    const paid = h.signal(first.run, 'paid');
    const returned = h.signal(first.run, 'returned');
    t.same(h.closed(first.run), isNew ? [before, after] : []);
    t.same(h.inbox(first.run), isNew ? [paid] : [paid, returned]);
  });

  test('a signal that came before the wait', (h, t) => {
    const lease = h.cancelled();
    const paid = h.signal(lease.run, 'paid');
    const returned = h.signal(lease.run, 'returned');
    const wait = h.awaitReturn(lease);
    t.same([h.closed(lease.run), h.inbox(lease.run)], isNew ? [[wait], [paid]] : [[], [paid, returned]]);
  });

  test('a sleep that is longer than the time limit', (h, t) => {
    const lease = h.cancelled();
    h.openSleep(lease, longMs);
    h.suspend(lease);
    h.pass(2 * hourMs);
    t.equal(h.state(lease.run), isNew ? RunState.CANCELLING : RunState.DEAD);
  });

  test('a caller whose grandchild sleeps after the cancel', (h, t) => {
    const top = h.start();
    h.call(top, 'middle');
    const middle = h.dispatch();
    h.call(middle, 'bottom');
    const bottom = h.dispatch();
    h.rest(bottom);
    for (const each of [middle, top]) h.suspend(each);
    h.cancel(top.run);
    const lease = h.dispatch();
    h.openSleep(lease, longMs);
    h.suspend(lease);
    h.pass(2 * hourMs, [h.session]);
    t.equal(h.started.includes(top.run), !isNew);
    if (!isNew) return;
    h.pass(hourMs, [h.session]);
    const last = h.dispatch();
    h.core.draining(h.session);
    h.end(last, Outcome.OUTCOME_CANCELLED);
    h.acquire('next');
    h.pass(hourMs - 1_000);
    h.session = h.connect();
    t.same(h.started, [middle.run], 'the child in between has an hour to begin, also with a new owner');
  });

  for (const [what, cut, text] of [
    ['waits for its retry', (h, lease) => h.retry(lease, 'refund'), 'cut off: "refund"'],
    ['sleeps', (h, lease) => h.openSleep(lease, longMs), 'cut off: "grace"'],
  ] satisfies [string, (h: Shard, lease: DispatchEffect) => void, string][]) {
    test(`force, in a run with marks and a step that ${what}`, (h, t) => {
      const [cancelled, removed] = [h.marked(), h.marked()];
      for (const lease of [cancelled, removed]) {
        cut(h, lease);
        h.suspend(lease);
      }
      h.cancel(cancelled.run, false, true);
      h.client({ type: RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId, force: true }).finish() });
      for (const { run } of [cancelled, removed])
        t.same([h.state(run), h.left(run)], [RunState.CANCELLED, isNew ? text : undefined]);
    });
  }

  test('force names a retry that is due and an open call, and no step that is over', (h, t) => {
    const lease = h.marked();
    h.retry(lease, 'done');
    h.pass(1_000, [h.session]);
    h.step(lease, 'done');
    h.step(lease, 'stop', { kind: StepKind.STEP_KIND_CANCEL, cancels: h.retry(lease, 'dropped') });
    const stopped = h.retry(lease, 'stopped');
    h.suspend(lease);
    h.cancel(lease.run);
    const undoing = h.dispatch();
    h.step(undoing, 'stopped', { kind: StepKind.STEP_KIND_FAILURE, isCancel: true, closes: stopped });
    h.retry(undoing, 'refund');
    h.core.draining(h.session);
    h.call(undoing, 'notify', { isUncancellable: true });
    h.suspend(undoing);
    h.pass(1_000);
    h.cancel(lease.run, false, true);
    t.equal(h.left(lease.run), `${isNew ? 'cut off: "refund"; ' : ''}the outcome of "notify" is unknown`);
  });
}

t.test('after a long sleep, the run has the whole hour from its next lease', async (t) => {
  const h = new Shard();
  const lease = h.cancelled();
  h.openSleep(lease, longMs);
  h.suspend(lease);
  t.match(h.core.views.run(lease.run)!.waitReason, {
    code: 'compensation',
    first: { waits: [{ code: 'signal' }, { code: 'sleep', name: 'grace' }] },
  });
  h.pass(2 * hourMs);
  h.acquire('next');
  const written = h.nextOffset;
  h.pass(hourMs / 2);
  t.equal(h.nextOffset, written, 'the new owner writes nothing');
  h.pass(2 * hourMs);
  h.session = h.connect();
  h.suspend(h.dispatch());
  h.pass(hourMs - 1);
  t.equal(h.state(lease.run), RunState.CANCELLING);
  h.pass(1);
  t.equal(h.state(lease.run), RunState.DEAD);
});

t.test('an expiry is void if the suspension comes before it in the log', async (t) => {
  const h = new Shard();
  const lease = h.cancelled();
  h.awaitReturn(lease);
  h.suspend(lease);
  const value = taskd.CompensationExpired.encode({ epoch: h.core.epoch, run: lease.run }).finish();
  h.append([{ type: RecordType.COMPENSATION_EXPIRED, value }], BatchClass.OWNER);
  t.equal(h.state(lease.run), RunState.CANCELLING);
  h.cancel(lease.run, false, true);
  t.same([h.state(lease.run), h.left(lease.run)], [RunState.CANCELLED, '']);
});

t.test('force also leaves the undoing incomplete between the end of a sleep and the next lease', async (t) => {
  const h = new Shard();
  const first = h.marked();
  h.rest(first);
  h.cancel(first.run);
  const lease = h.dispatch();
  h.openSleep(lease, 1_000);
  h.core.draining(h.session);
  h.suspend(lease);
  h.pass(1_000);
  h.cancel(lease.run, false, true);
  t.match(h.left(lease.run), /^cut off: the steps after a wait/);
});

t.test('the replay of a dead letter goes on with its sleep and its wait', async (t) => {
  const h = new Shard();
  const lease = h.cancelled();
  const [sleep, wait] = [h.openSleep(lease, 5_000), h.awaitReturn(lease)];
  h.die(lease);
  const replay = h.replay(lease.run);
  h.suspend(h.dispatch());
  h.pass(5_000, [h.session]);
  h.signal(replay, 'returned');
  t.same(h.closed(replay), [sleep, wait]);
});

t.test('a cancelled run replies to a signal that such a wait has taken', async (t) => {
  const h = new Shard();
  const lease = h.cancelled();
  const wait = h.awaitReturn(lease);
  h.suspend(lease);
  const value = taskd.RunSignal.encode({ run: lease.run, name: 'returned', wantsReply: true }).finish();
  const asked = h.client({ type: RecordType.RUN_SIGNAL, value });
  const reply = h.step(h.dispatch(), 'reply', { repliesTo: wait });
  t.equal(h.core.views.signal(asked)!.receipt!.replyAt, reply);
});
