import { replayRulesUndo } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { lateDelayMsMax } from '../../../../../../src/roles/scheduler/core/replay/steps/late-failures.js';
import { stopsMax } from '../../../../../../src/roles/scheduler/core/tables/runs/retry-policy.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, Outcome, RunState } from '../../harness.js';
import { TwinShard } from './twin-shard.js';

/** Returns the offset of the RunWoken. */
function fail(h: TwinShard, { run, token }: DispatchEffect, error = 'down'): number {
  const lease = new taskd.LeaseSteps({ run, token, busyMs: 0, error });
  const offset = h.append(h.core.checkSteps(appId, lease).records, BatchClass.OWNER);
  h.settle();
  return offset;
}

/** Returns the second lease of a run that waits for a signal, and has failed twice. */
function failedTwice(h: TwinShard, timeoutMs: number | null = null): DispatchEffect & { readonly errorAt: number } {
  const first = h.start();
  h.wait(first, 'go', timeoutMs);
  h.suspend(first);
  fail(h, first);
  const second = h.dispatch();
  h.suspend(second);
  return { ...second, errorAt: fail(h, second) };
}

const errorAt = (h: TwinShard, run: number): number => h.core.views.run(run)!.causeAt;

t.test('a branch that keeps failing shows its error, and is tried again after growing delays', async (t) => {
  const h = new TwinShard();
  const second = failedTwice(h);
  t.equal(second.journal!.lateFailures, 1);
  t.equal(errorAt(h, second.run), second.errorAt);
  fail(h, second, 'the request is repeated');
  let shownAt = second.errorAt;
  for (const [i, delayMs] of [1_000, 2_000, 4_000].entries()) {
    h.pass(delayMs - 200, [h.session]);
    t.equal(h.state(second.run), RunState.SCHEDULED);
    h.pass(400, [h.session]);
    const lease = h.dispatch();
    t.match(lease, { attempt: 1, journal: { lateFailures: i + 2 } });
    t.equal(errorAt(h, second.run), shownAt, 'also during the next execution');
    h.suspend(lease);
    // A branch that was lost has no error.
    if (i === 1) fail(h, lease, '');
    else shownAt = fail(h, lease);
  }
});

t.test('the next owner ends the delay', async (t) => {
  const h = new TwinShard();
  const { run } = failedTwice(h);
  h.acquire();
  h.session = h.connect();
  t.equal(h.state(run), RunState.SCHEDULED);
  h.pass(1_500, [h.session]);
  t.equal(h.dispatch().journal!.lateFailures, 2);
});

t.test('an entry ends the error, the count and the delay', async (t) => {
  const h = new TwinShard();
  const { run } = failedTwice(h);
  h.signal(run, 'go');
  t.equal(errorAt(h, run), -1);
  const next = h.dispatch();
  t.notOk(next.journal!.lateFailures);
  h.wait(next, 'more');
  h.suspend(next);
  h.pass(5_000, [h.session]);
  t.equal(h.state(run), RunState.SCHEDULED);
});

t.test('the error of a failed attempt replaces that of a branch', async (t) => {
  const h = new TwinShard();
  const second = failedTwice(h);
  h.pass(1_500, [h.session]);
  h.end(h.dispatch(), Outcome.OUTCOME_FAILED);
  t.ok(errorAt(h, second.run) > second.errorAt);
});

t.test('an erasure ends the error and the delay', async (t) => {
  const h = new TwinShard();
  const { run } = failedTwice(h);
  const value = taskd.RunErase.encode({ appId, runs: [run], force: true }).finish();
  const causeAt = h.client({ type: taskd.RecordType.RUN_ERASE, value });
  h.pass(5_000, [h.session]);
  t.match(h.core.views.run(run), { state: RunState.CANCELLED, causeAt });
  t.notOk(h.log.some(({ records }) => records.some(({ type }) => type === taskd.RecordType.STEP_DUE)));
});

t.test('a wait that ends right after the delay replaces it', async (t) => {
  const h = new TwinShard();
  const { run } = failedTwice(h, 2_500);
  h.pass(2_000, [h.session]);
  t.equal(h.state(run), RunState.SCHEDULED);
});

t.test('a hurry ends the delay, and any number of failures leave the run alive', async (t) => {
  const h = new TwinShard();
  const { run } = failedTwice(h);
  for (let i = 0; i < stopsMax + 5; i++) {
    h.client({ type: taskd.RecordType.RUN_HURRY, value: taskd.RunHurry.encode({ run }).finish() });
    h.pass(100, [h.session]);
    const lease = h.dispatch();
    h.suspend(lease);
    fail(h, lease);
  }
  t.match(h.core.views.run(run), { state: RunState.SCHEDULED, attempt: 1, lost: 0 });
  const { parts } = taskd.SavedStates.decode(Buffer.concat(h.core.checkpoints.save()));
  const { lateDelay } = parts.flatMap((part) => part.journals!)[0]!;
  t.equal(lateDelay!.dueMs! - lateDelay!.sinceMs!, lateDelayMsMax);
});

t.test('under older rules, only the first failure counts, and none is shown', async (t) => {
  const h = new TwinShard({}, replayRulesUndo - 1);
  const { run } = failedTwice(h);
  h.pass(5_000, [h.session]);
  t.match(h.core.views.run(run), { state: RunState.SCHEDULED, causeAt: -1 });
});
