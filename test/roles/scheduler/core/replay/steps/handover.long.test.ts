import { ErrorCode } from '../../../../../../src/base/errors.js';
import { replayRulesFullDisk } from '../../../../../../src/model/replay-rules.js';
import { formerRunsMax } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { stepEntryOf } from '../../../../../../src/roles/scheduler/steps/step-entries.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import type { StoredRecord } from '../../../../../../src/storage/batch/record.js';
import t from '../../../../../support/tap.js';
import { encode, Outcome, RunState } from '../../harness.js';
import { TwinShard } from './twin-shard.js';

const { StepKind } = taskd;
const retry = { kind: StepKind.STEP_KIND_RETRY, delayMs: 10 };
const failure = { kind: StepKind.STEP_KIND_FAILURE };

t.test('a replay takes over the entries, the inbox, the timers, the children and the origin', (t) => {
  const h = new TwinShard();
  const lease = h.start();
  h.step(lease, 'a');
  h.wait(lease, 'signalled');
  h.wait(lease, 'overdue', 1_000);
  h.wait(lease, 'later', 5_000);
  h.call(lease, 'child');
  const child = h.dispatch();
  h.die(lease);
  h.signal(lease.run, 'signalled');
  const unused = h.signal(lease.run, 'unused');
  h.pass(2_000, [h.session]);
  t.same([h.state(lease.run), h.take('dispatch')], [RunState.DEAD, []], 'a dead letter stays dead');
  const replay = h.replay(lease.run);
  const first = h.dispatch();
  t.match(first.journal, { length: 7, originRun: lease.run, originMs: lease.createdMs, isCancelled: false });
  t.same(h.inbox(replay), [unused]);
  h.suspend(first);
  h.pass(2_999, [h.session]);
  t.equal(h.state(replay), RunState.SCHEDULED);
  h.pass(1, [h.session]);
  h.suspend(h.dispatch());
  h.end(child, Outcome.OUTCOME_SUCCEEDED);
  t.match(h.dispatch(), { run: replay, journal: { length: 9 } });
  t.end();
});

t.test('a replay inherits the origin also if no step was stored, but not under the old rules', (t) => {
  for (const rules of [undefined, replayRulesFullDisk]) {
    const h = new TwinShard({}, rules);
    const lease = h.start();
    h.die(lease);
    h.replay(lease.run);
    t.equal(h.dispatch().journal?.originRun, rules === undefined ? lease.run : undefined);
  }
  t.end();
});

t.test('signals reach a replay by the first id and the latest ones, also after those runs are evicted', (t) => {
  const h = new TwinShard({ endedRunsMax: 1 });
  const ids = [h.client(encode.submit({}))];
  for (let i = 0; i <= formerRunsMax; i++) {
    h.die(h.dispatch());
    ids.push(h.replay(ids.at(-1)!));
  }
  t.equal(h.state(ids[0]!), undefined);
  const [first, dropped, kept] = ids.slice(0, 3).map((id) => h.signal(id, 'a'));
  t.same(h.inbox(ids.at(-1)!), [first, kept]);
  t.match(h.core.views.verdict(dropped!), { code: ErrorCode.NOT_FOUND });
  t.equal(h.core.views.journal(ids[0]!, 0, 0)!.run, ids.at(-1));
  t.end();
});

t.test('a replay drops all tries of the failed steps and calls, but no other step', (t) => {
  const h = new TwinShard();
  const lease = h.start();
  const before = h.step(lease, 'before');
  const failed = h.step(lease, 'failed', retry);
  h.pass(10);
  const parallel = h.step(lease, 'parallel');
  h.step(lease, 'failed', failure);
  h.die(lease, failed, h.step(lease, 'also failed', failure));
  const replay = h.replay(lease.run);
  t.same(h.entries(replay), [before, parallel]);
  const second = h.dispatch();
  t.equal(second.journal!.originRun, lease.run);

  const call = h.call(second, 'child');
  h.die(h.dispatch());
  h.die(second, call);
  t.same(h.entries(h.replay(replay)), [before, parallel]);
  t.end();
});

t.test('a replay keeps a failed call that began under another origin', (t) => {
  const h = new TwinShard();
  const lease = h.start();
  const call = h.call(lease, 'child');
  const child = h.dispatch();
  const later = h.step(lease, 'later');
  h.die(lease);
  const replay = h.replay(lease.run, later);
  const second = h.dispatch();
  h.die(child);
  h.die(second, call);
  t.equal(h.entries(h.replay(replay))[0], call);
  t.end();
});

t.test('a caught failure keeps its place among the outcomes when a replay drops earlier entries', (t) => {
  const h = new TwinShard();
  const lease = h.start();
  const failed = h.step(lease, 'failed', retry);
  h.pass(10);
  h.step(lease, 'earlier');
  h.step(lease, 'loser');
  const caught = h.step(lease, 'winner', { ...failure, afterEntries: 3 });
  h.step(lease, 'failed', failure);
  h.die(lease, failed);
  const entry = h.core.views.journal(h.replay(lease.run), 2, 1)!.entries[0]!;
  const value = taskd.RunStep.encode({ step: { afterEntries: 3 } }).finish();
  const record = { offset: caught, type: taskd.RecordType.RUN_STEP, value } as StoredRecord;
  t.match(stepEntryOf(0, entry, record), { id: caught, step: { afterEntries: 1 } });
  t.end();
});

t.test('a replay from a step drops it and the later ones, returns their signals and cancels their children', (t) => {
  const h = new TwinShard();
  const lease = h.start();
  const { run } = lease;
  const wait = h.wait(lease, 'kept');
  const tried = h.step(lease, 'retried', retry);
  const from = h.step(lease, 'from');
  const early = h.signal(run, 'early');
  h.wait(lease, 'early');
  h.wait(lease, 'late');
  h.wait(lease, 'open', 1_000);
  const child = h.call(lease, 'child');
  h.dispatch();
  const [unused, late, kept] = [h.signal(run, 'unused'), h.signal(run, 'late'), h.signal(run, 'kept')];
  h.pass(10);
  const due = h.nextOffset - 1;
  const result = h.step(lease, 'retried');
  h.die(lease);

  const refused = h.replay(run, late);
  t.match(h.core.views.verdict(refused), { code: ErrorCode.NOT_FOUND, message: /has no step with the id/ });
  const replay = h.replay(run, from);
  t.match(h.dispatch().journal, { originRun: replay, originMs: h.wallMs });
  h.pass(2_000, [h.session]);
  t.same(h.entries(replay), [wait, tried, kept, due, result]);
  t.same(h.inbox(replay), [early, unused, late]);
  t.equal(h.state(child), RunState.CANCELLING);
  t.end();
});

/** Returns the leases of a dead parent's two dead parts. The first has stored a step and has called `child`. */
function deadParts(h: TwinShard) {
  const parent = h.client(encode.submit({ policy: { parts: 2 } }));
  const parts = h.take('dispatch');
  h.step(parts[0]!, 'a');
  const child = h.call(parts[0]!, 'child');
  h.dispatch();
  for (const part of parts) h.die(part);
  return { parent, parts, child };
}

t.test("the parts of a replayed parent keep their journals and origins, even if they aren't created at once", (t) => {
  const h = new TwinShard({ endedRunsMax: 1 });
  const { parent, parts, child } = deadParts(h);
  h.append([encode.replay(parent)], BatchClass.CLIENT);
  const other = h.append([encode.submit({ delayMs: 1_000 })], BatchClass.CLIENT);
  h.append([encode.cancel(other)], BatchClass.CLIENT);
  const signal = h.signal(parts[0]!.run, 'a');
  const again = h.take('dispatch');
  t.match(again, [
    { journal: { length: 2, originRun: parts[0]!.run } },
    { journal: { length: 0, originRun: parts[1]!.run } },
  ]);
  t.same(h.inbox(again[0]!.run), [signal]);
  t.equal(h.state(child), RunState.RUNNING);
  t.end();
});

t.test('if such a parent is cancelled first, the children of its dead parts are cancelled', (t) => {
  const h = new TwinShard();
  const { parent, parts, child } = deadParts(h);
  h.cancel(h.append([encode.replay(parent)], BatchClass.CLIENT));
  t.equal(h.state(child), RunState.CANCELLING);
  t.match(h.core.views.verdict(h.signal(parts[0]!.run, 'a')), { code: ErrorCode.CONFLICT });
  t.end();
});
