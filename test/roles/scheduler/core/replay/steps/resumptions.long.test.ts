import {
  replayRulesCentre,
  replayRulesDeclarations,
  replayRulesOutcomes,
  replayRulesResumptions,
} from '../../../../../../src/model/replay-rules.js';
import { compensationMsMax } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { killGraceMs } from '../../../../../../src/roles/scheduler/core/tables/runs/lease-times.js';
import { stopsMax } from '../../../../../../src/roles/scheduler/core/tables/runs/retry-policy.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, Outcome, RunState } from '../../harness.js';
import { TwinShard } from './twin-shard.js';

const { OUTCOME_CANCELLED, OUTCOME_FAILED, OUTCOME_SUCCEEDED, OUTCOME_SUSPENDED } = Outcome;

function wake(h: TwinShard, { run, token }: DispatchEffect, busyMs: number, app: number = appId): boolean {
  const lease = new taskd.LeaseSteps({ run, token, busyMs });
  h.append(h.core.checkSteps(app, lease).records, BatchClass.OWNER);
  h.settle();
  return h.core.storedSteps(app, lease, undefined).isWoken === true;
}

function waiting(h: TwinShard): DispatchEffect {
  const lease = h.start();
  h.wait(lease, 'go');
  return lease;
}

t.test('a dispatch says how many entries were seen, without those that a replay has dropped', async (t) => {
  const h = new TwinShard();
  const first = waiting(h);
  const step = h.step(first, 'a');
  h.end(first, OUTCOME_SUSPENDED, { knownEntries: 2, isReady: true });
  h.end(h.dispatch(), OUTCOME_SUSPENDED, { knownEntries: 0 });
  const third = h.dispatch();
  t.equal(third.journal!.seenEntries, 2);
  h.die(third);
  h.replay(first.run, step);
  t.match(h.dispatch().journal, { length: 1, seenEntries: 1 });
});

t.test('accepted arguments outlast a replay from the first step, but older rules ignore them', async (t) => {
  for (const rules of [replayRulesDeclarations, replayRulesDeclarations - 1]) {
    const h = new TwinShard({}, rules);
    const first = h.start({ arguments: Buffer.from('1') });
    const step = h.step(first, 'a');
    h.end(first, OUTCOME_SUSPENDED, {
      knownEntries: 1,
      isReady: true,
      accepted: { hasArguments: true, waits: [step] },
    });
    h.die(h.dispatch());
    h.replay(first.run, step);
    t.equal(h.dispatch().journal!.hasAcceptedArguments, rules === replayRulesDeclarations || undefined);
  }
});

t.test('defaults outlast a replay of a run without steps or arguments, but older rules ignore them', async (t) => {
  const defaults = Buffer.from('[[["id"],1]]');
  for (const rules of [replayRulesOutcomes, replayRulesOutcomes - 1]) {
    const h = new TwinShard({}, rules);
    const first = h.start();
    h.end(first, OUTCOME_FAILED, { nonRetryable: true, accepted: { defaults } });
    h.replay(first.run);
    const kept = h.dispatch().journal!.defaults;
    t.same(kept && Buffer.from(kept), rules === replayRulesOutcomes ? defaults : undefined);
  }
});

t.test('a dispatch says how far the answers went after an entry that was missed', async (t) => {
  const h = new TwinShard();
  const first = waiting(h);
  h.step(first, 'a');
  const step = h.step(first, 'b');
  h.end(first, OUTCOME_SUSPENDED, { knownEntries: 1 });
  const second = h.dispatch();
  t.match(second.journal, { seenEntries: 1, answeredEntries: 3 });
  h.die(second);
  h.replay(first.run, step);
  t.match(h.dispatch().journal, { length: 2, answeredEntries: 2 });
});

t.test('a wake counts before the report, after it, and during a later lease', async (t) => {
  const h = new TwinShard();
  const first = waiting(h);
  t.ok(wake(h, first, 3_000));
  h.suspend(first);
  const second = h.dispatch();
  h.suspend(second);
  wake(h, second, 9_000, appId + 1);
  t.equal(h.state(first.run), RunState.SCHEDULED, 'not from another app');
  wake(h, second, 2_000);
  const third = h.dispatch();
  t.equal(third.journal!.busyMs, 3_000);
  wake(h, first, 5_000);
  wake(h, first, 3_600_000);
  h.suspend(third);
  t.match(h.dispatch(), { attempt: 1, journal: { busyMs: 5_000 } });
});

t.test('wakes without progress come to an end', async (t) => {
  const h = new TwinShard();
  let executions = 0;
  for (let lease: DispatchEffect | undefined = waiting(h); lease; [lease] = h.take('dispatch')) {
    h.suspend(lease);
    if (++executions < 2 * stopsMax) wake(h, lease, 1);
  }
  t.equal(executions, stopsMax + 1);
});

t.test('older rules ignore wakes and is_ready', async (t) => {
  const h = new TwinShard({}, replayRulesResumptions - 1);
  const lease = waiting(h);
  h.end(lease, OUTCOME_SUSPENDED, { knownEntries: 1, isReady: true });
  wake(h, lease, 1);
  t.equal(h.state(lease.run), RunState.SCHEDULED);
});

t.test('an attempt keeps its times across suspensions, and the next one has its own', async (t) => {
  const h = new TwinShard();
  const resumed = (lease: DispatchEffect): DispatchEffect => {
    h.wait(lease, `nap ${lease.token}`, 2_000);
    h.suspend(lease);
    h.pass(3_000, [h.session]);
    return h.dispatch();
  };
  const first = h.start();
  const { startedMs, dueMs } = h.core.views.run(first.run)!;
  const last = resumed(resumed(first));
  t.match(h.core.views.run(first.run), { startedMs, dueMs });
  h.end(last, OUTCOME_FAILED, { retryAfterMs: 0 });
  t.match(h.core.views.journal(first.run, 0, 0), { attempts: [{ startedMs }] });
  h.end(resumed(h.dispatch()), OUTCOME_SUCCEEDED);
  t.match(h.core.views.run(first.run), { startedMs: startedMs + 6_000, endedMs: startedMs + 9_000 });
});

/** Returns the lease of a run whose first step has outlasted a cancel and the run's timeout. */
function inSlowStep(h: TwinShard): DispatchEffect {
  const lease = h.start({ timeoutMs: 5_000 });
  h.cancel(lease.run);
  h.pass(3 * killGraceMs, [h.session]);
  return lease;
}

t.test('a cancel waits for a first step, also across a takeover, and then compensates', async (t) => {
  const h = new TwinShard();
  const lease = inSlowStep(h);
  h.acquire();
  h.session = h.worker('w', { takesSteps: true }, [lease.token]);
  h.pass(3 * killGraceMs, [h.session]);
  t.notOk(h.take('cancel').some(({ isFinal }) => isFinal));
  h.step(lease, 'charge');
  h.end(lease, OUTCOME_CANCELLED);
  t.match(h.dispatch().journal, { length: 1, isCancelled: true });
});

for (const end of ['force', 'the limit', "the worker's death"]) {
  t.test(`${end} ends the wait for a step`, async (t) => {
    const h = new TwinShard();
    const { run } = inSlowStep(h);
    t.equal(h.state(run), RunState.CANCELLING);
    if (end === 'force') h.cancel(run, false, true);
    h.pass(end === 'the limit' ? compensationMsMax : 2 * killGraceMs, end === "the worker's death" ? [] : [h.session]);
    t.equal(h.take('cancel').at(-1)!.isFinal === true, end === 'force');
    t.equal(h.state(run), RunState.CANCELLED);
  });
}

for (const isSuspended of [true, false]) {
  t.test(
    `a ${isSuspended ? 'suspended' : 'running'} caller under earlier rules undoes only after its grandchild's step`,
    async (t) => {
      const h = new TwinShard({}, replayRulesCentre);
      const parent = h.start({ policy: { key: 'k', concurrency: 1 } });
      h.wait(parent, 'go');
      h.call(parent, 'child');
      const child = h.dispatch();
      h.call(child, 'grandchild');
      const grandchild = h.dispatch();
      h.suspend(child);
      if (isSuspended) h.suspend(parent);
      h.cancel(parent.run);
      if (!isSuspended) h.end(parent, OUTCOME_CANCELLED);
      h.signal(parent.run, 'go');
      t.same(h.take('dispatch'), []);
      t.match(h.core.views.run(parent.run), {
        state: RunState.CANCELLING,
        waitReason: { first: { code: 'childrenStop' } },
      });
      if (isSuspended) h.step(grandchild, 'charge');
      h.end(grandchild, OUTCOME_CANCELLED);
      t.equal(h.take('dispatch').length, isSuspended ? 3 : 2);
    },
  );
}
