import { replayRulesCentre } from '../../../../../../src/model/replay-rules.js';
import { compensationMsMax } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { runOutcome } from '../../../../../../src/roles/scheduler/queries/run-view.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome, RunState } from '../../harness.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';

const { RecordType } = taskd;
const { OUTCOME_CANCELLED, OUTCOME_FAILED, OUTCOME_SUCCEEDED } = Outcome;

/** Returns the first compensating lease of a run that was cancelled while it was suspended. */
function compensating(h: TwinShard, submit: taskd.IRunSubmit = {}): DispatchEffect {
  const lease = h.start(submit);
  h.wait(lease, 'packed');
  h.suspend(lease);
  h.cancel(lease.run);
  return h.dispatch();
}

function listed(h: TwinShard, state: taskd.RunState): number[] {
  return h.core.views.runs({ appId, states: [state], job: '', before: undefined, max: 10 }).runs.map(({ run }) => run);
}

t.test('a suspended run compensates, also if it has one attempt, and a repeated cancel changes nothing', (t) => {
  const h = new TwinShard();
  const lease = compensating(h, { retry: { attemptsMax: 1 } });
  t.match(lease, { attempt: 1, journal: { length: 1, isCancelled: true } });
  h.cancel(lease.run);
  t.same(h.take('cancel'), []);
  t.equal(h.state(lease.run), RunState.CANCELLING);
  h.end(lease, OUTCOME_CANCELLED);
  t.equal(h.state(lease.run), RunState.CANCELLED);
  t.match(h.core.views.stats(appId), { running: 0, scheduled: 0, cancelledTotal: 1 });
  t.end();
});

t.test(
  'no signal or time closes a wait of a run that compensates, so that the cancel reaches each one in a race',
  (t) => {
    const h = new TwinShard();
    const lease = h.start();
    h.wait(lease, 'paid');
    h.step(lease, 'limit', { kind: taskd.StepKind.STEP_KIND_SLEEP, delayMs: 1_000 });
    h.suspend(lease);
    h.cancel(lease.run);
    const { run, token } = h.dispatch();
    h.signal(run, 'paid');
    h.pass(2_000, [h.session]);
    h.core.returned(h.session, [run], [token]);
    h.pass(2_000, [h.session]);
    t.match(h.dispatch(), { journal: { length: 2, isCancelled: true } });
    t.end();
  },
);

t.test('a run that waits for a retry or for a worker compensates at once, and one without steps just ends', (t) => {
  const h = new TwinShard();
  const [retrying, plain, ready] = [h.start(), h.start(), h.start()];
  h.step(retrying, 'a');
  h.step(ready, 'a');
  h.signal(plain.run, 'unused');
  h.end(retrying, OUTCOME_FAILED);
  h.end(plain, OUTCOME_FAILED);
  h.core.draining(h.session);
  h.suspend(ready);
  for (const { run } of [retrying, plain, ready]) h.cancel(run);
  t.equal(h.state(plain.run), RunState.CANCELLED);
  t.same(listed(h, RunState.CANCELLING), [ready.run, retrying.run]);
  t.same(listed(h, RunState.READY), []);
  t.match(h.core.views.stats(appId), { running: 2, ready: 0, retryWait: 0 });
  t.match(h.core.views.run(ready.run)!.waitReason, { code: 'compensation', first: { code: 'noStepsWorker' } });
  h.session = h.connect();
  t.match(h.take('dispatch'), [{ journal: { isCancelled: true } }, { journal: { isCancelled: true } }]);
  t.end();
});

for (const [how, end] of Object.entries<(h: TwinShard, lease: DispatchEffect) => void>({
  'reports the cancel': (h, lease) => h.end(lease, OUTCOME_CANCELLED),
  'is suspended': (h, lease) => h.suspend(lease),
  'is handed back': (h, { run, token }) => {
    h.core.returned(h.session, [run], [token]);
    h.settle();
  },
  'is lost': (h) => {
    h.pass(11_000);
    h.session = h.connect();
  },
})) {
  t.test(`a step that is stored after the cancel is compensated when the attempt ${how}`, (t) => {
    const h = new TwinShard();
    const lease = h.start();
    h.cancel(lease.run);
    t.equal(h.take('cancel').length, 1);
    h.step(lease, 'charge');
    end(h, lease);
    t.match(h.dispatch(), { attempt: 1, journal: { length: 1, isCancelled: true } });
    t.end();
  });
}

t.test('a run succeeds if the cancel has never reached its processor', (t) => {
  const h = new TwinShard();
  const running = h.start();
  h.step(running, 'a');
  h.cancel(running.run);
  for (const lease of [running, compensating(h)]) {
    h.end(lease, OUTCOME_SUCCEEDED);
    t.equal(h.state(lease.run), RunState.SUCCEEDED);
  }
  t.end();
});

t.test('compensation may suspend, lose its lease, time out, fail and die, and the replay goes on with it', (t) => {
  const h = new TwinShard();
  const first = compensating(h, { timeoutMs: 20_000, retry: { attemptsMax: 2, delaysMs: [100] } });
  const { run } = first;
  const next = (): DispatchEffect => {
    t.equal(h.state(run), RunState.CANCELLING);
    h.pass(2_000, [h.session]);
    return h.dispatch();
  };
  h.step(first, 'refund', { kind: taskd.StepKind.STEP_KIND_RETRY, delayMs: 500 });
  h.suspend(first);
  next();
  h.pass(11_000);
  h.session = h.connect();
  const slow = next();
  while (h.take('cancel').length === 0) h.pass(1_000, [h.session]);
  h.end(slow, OUTCOME_CANCELLED);
  const last = next();
  t.match(last, { attempt: 2, journal: { isCancelled: true } });
  h.end(last, OUTCOME_FAILED);
  t.equal(h.state(run), RunState.DEAD);
  h.pass(compensationMsMax, [h.session]);
  const replay = h.replay(run);
  h.pass(1_000, [h.session]);
  t.match(h.dispatch(), { run: replay, journal: { isCancelled: true } });
  t.same([h.take('cancel'), listed(h, RunState.CANCELLING)], [[], [replay]]);
  t.end();
});

t.test('force ends a waiting run at once, and a leased one when its attempt has stopped', (t) => {
  const h = new TwinShard();
  const waiting = compensating(h);
  h.suspend(waiting);
  h.cancel(waiting.run, false, true);
  t.equal(h.state(waiting.run), RunState.CANCELLED);

  const stopping = h.start();
  h.cancel(stopping.run);
  h.take('cancel');
  for (const lease of [stopping, compensating(h)]) {
    h.cancel(lease.run, false, true);
    t.match(h.take('cancel'), [{ token: lease.token, isFinal: true }]);
    h.step(lease, 'late');
    h.end(lease, OUTCOME_FAILED);
    t.equal(h.state(lease.run), RunState.CANCELLED);
  }
  t.end();
});

t.test('the cancel of an attempt that has timed out is the first, although the run was CANCELLING', (t) => {
  const h = new TwinShard();
  const lease = h.start({ timeoutMs: 1_000 });
  h.step(lease, 'a');
  while (h.state(lease.run) !== RunState.CANCELLING) h.pass(1_000, [h.session]);
  h.cancel(lease.run, true);
  h.end(lease, OUTCOME_CANCELLED);
  t.match(h.dispatch(), { attempt: 1, journal: { isCancelled: true } });
  t.end();
});

t.test('the time limit begins with the first lease, and holds through a takeover and a jump of the clock', (t) => {
  const h = new TwinShard();
  const first = h.start();
  h.wait(first, 'packed');
  h.suspend(first);
  h.core.draining(h.session);
  h.cancel(first.run);
  h.pass(2 * compensationMsMax);
  h.session = h.connect();
  h.suspend(h.dispatch());
  const other = compensating(h);
  h.suspend(other);
  h.aheadMs += 2 * compensationMsMax;
  h.pass(compensationMsMax / 2);
  h.aheadMs = 0;
  h.acquire('next');
  h.pass(compensationMsMax / 2 - 1);
  t.same(listed(h, RunState.CANCELLING), [other.run, first.run]);
  h.pass(1);
  t.same([h.state(other.run), h.state(first.run)], [RunState.DEAD, RunState.DEAD]);
  const replay = h.replay(first.run);
  h.session = h.connect();
  t.match(h.dispatch(), { run: replay, journal: { isCancelled: true } });
  t.end();
});

t.test('the time limit spares a paused run, and gives it time after the resume', (t) => {
  const h = new TwinShard();
  const lease = compensating(h);
  h.suspend(lease);
  h.client(encode.pauseApp({}));
  h.pass(2 * compensationMsMax);
  h.pass(compensationMsMax - 1_000);
  h.client(encode.pauseApp({ pause: false }));
  h.acquire('next');
  h.pass(compensationMsMax - 1);
  t.same(listed(h, RunState.CANCELLING), [lease.run]);
  h.pass(compensationMsMax);
  t.equal(h.state(lease.run), RunState.DEAD);
  t.end();
});

t.test('the time limit stops an attempt that executes, and the error of a child names its own limit', (t) => {
  const h = new TwinShard({}, replayRulesCentre);
  const parent = h.start();
  h.call(parent, 'child');
  const child = h.dispatch();
  h.wait(child, 'packed');
  h.suspend(child);
  h.suspend(parent);
  h.cancel(parent.run);
  const leases = h.take('dispatch');
  const executing = leases.find(({ run }) => run === parent.run)!;
  h.suspend(leases.find(({ run }) => run === child.run)!);
  h.pass(compensationMsMax, [h.session]);
  t.match(h.take('cancel'), [{ token: executing.token }]);
  h.end(executing, OUTCOME_FAILED);
  t.equal(h.state(parent.run), RunState.DEAD);
  const ended = h.core.views.run(child.run)!;
  const cause = h.log.flatMap(({ records }) => records).find(({ offset }) => offset === ended.causeAt);
  t.match(runOutcome(ended, cause).error, /did not finish compensating within an hour/);
  t.end();
});

t.test("neither the next fires of 'cancel-previous' nor the job's deletion interrupt a compensation", (t) => {
  const h = new TwinShard();
  h.client(encode.put({ jobPolicy: { overlap: taskd.Overlap.OVERLAP_CANCEL_PREVIOUS } }));
  h.client(encode.run());
  const first = h.dispatch();
  h.wait(first, 'packed');
  h.suspend(first);
  h.client(encode.run());
  const lease = h.dispatch();
  t.match(lease, { run: first.run, journal: { isCancelled: true } }, 'it keeps the turn');
  h.step(lease, 'undo', { kind: taskd.StepKind.STEP_KIND_RETRY, delayMs: 1_000 });
  h.suspend(lease);
  h.client(encode.run());
  h.client(encode.remove());
  t.equal(h.state(first.run), RunState.CANCELLING);
  h.pass(1_100, [h.session]);
  h.end(h.dispatch(), OUTCOME_CANCELLED);
  t.equal(h.state(first.run), RunState.CANCELLED);
  t.end();
});

t.test('an app whose runs may compensate is deleted only with force, and then they do not', (t) => {
  const h = new TwinShard();
  const [compensates, suspended, running] = [compensating(h), h.start(), h.start()];
  h.suspend(compensates);
  h.wait(suspended, 'packed');
  h.suspend(suspended);
  h.client({ type: RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId }).finish() });
  t.same(listed(h, RunState.CANCELLED), []);
  h.client({ type: RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId, force: true }).finish() });
  h.step(running, 'late');
  h.end(running, OUTCOME_CANCELLED);
  t.same(listed(h, RunState.CANCELLED), [running.run, suspended.run, compensates.run]);
  t.end();
});

t.test(
  "under earlier rules, a cancelled run's children compensate too, and its second cancel is none for them",
  (t) => {
    const h = new TwinShard({}, replayRulesCentre);
    const parent = h.start();
    h.call(parent, 'early');
    const child = h.dispatch();
    h.wait(child, 'packed');
    h.suspend(child);
    h.cancel(parent.run);
    t.match(h.dispatch(), { run: child.run, journal: { isCancelled: true } });
    const late = h.call(parent, 'late');
    const lateLease = h.dispatch();
    h.end(parent, OUTCOME_CANCELLED);
    h.end(lateLease, OUTCOME_CANCELLED);
    const again = h.dispatch();
    t.equal(h.state(late), RunState.CANCELLED);
    const undo = h.call(again, 'undo');
    h.suspend(again);
    h.cancel(parent.run);
    t.equal(h.state(undo), RunState.RUNNING);
    h.take('cancel');
    h.cancel(parent.run, true);
    t.match(h.take('cancel'), [{ token: h.dispatch().token }]);
    t.equal(h.state(child.run), RunState.CANCELLING);
    t.end();
  },
);
