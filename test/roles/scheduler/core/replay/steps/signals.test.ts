import { ErrorCode } from '../../../../../../src/base/errors.js';
import { inboxSignalsMax } from '../../../../../../src/model/steps.js';
import { Principal } from '../../../../../../src/net/rpc/access.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { retiredSizeMax } from '../../../../../../src/roles/scheduler/core/tables/journals/journals.js';
import { CommandCheck } from '../../../../../../src/roles/scheduler/rights.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../../../src/storage/batch/record.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Harness, Outcome, payloadsOf, RunState, stored } from '../../harness.js';

function signal(run: number, name: string, idempotencyKey = ''): NewRecord {
  return { type: taskd.RecordType.RUN_SIGNAL, value: taskd.RunSignal.encode({ run, name, idempotencyKey }).finish() };
}

function running(submit: taskd.IRunSubmit = {}) {
  const h = new Harness();
  h.acquire();
  const worker = h.worker('w', { takesSteps: true });
  h.client(encode.submit(submit));
  const { run, token } = h.dispatch();
  /** Opens a wait for each signal name. Returns the id of the first. */
  const waitFor = (sequence: number, ...names: string[]): number => {
    const steps = names.map(
      (signalName, i) => new taskd.Step({ kind: taskd.StepKind.STEP_KIND_WAIT, name: `${sequence + i}`, signalName }),
    );
    const { records } = h.core.checkSteps(appId, new taskd.LeaseSteps({ run, token, sequence, steps }));
    return h.append(records, BatchClass.OWNER);
  };
  const view = (core: ShardCore = h.core) => core.views.journal(run, 0, 100)!;
  return { h, worker, run, token, waitFor, view };
}

function restored(h: Harness): ShardCore {
  const core = new ShardCore(h.nowMs, { planner: everyPlanner });
  core.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  return core;
}

t.test('each signal closes the oldest wait for its name, or stays in the inbox', (t) => {
  const { h, worker, run, token, waitFor, view } = running();
  const early = h.client(signal(run, 'a'));
  const first = waitFor(1, 'a', 'b', 'a', 'a');
  h.report(worker, { run, token, outcome: Outcome.OUTCOME_SUSPENDED, knownEntries: 5 });
  const unwanted = h.client(signal(run, 'c'));
  h.report(worker, { run, token: h.dispatch().token, outcome: Outcome.OUTCOME_SUSPENDED, knownEntries: 5 });
  t.equal(h.state(run), RunState.SCHEDULED);
  const late = h.client(signal(run, 'a'));
  t.equal(h.dispatch().run, run);
  t.match(
    view().entries.filter(({ closes }) => closes >= 0),
    [
      { at: early, closes: first },
      { at: late, closes: first + 2 },
    ],
  );
  t.match(view().inbox, [{ at: unwanted, name: 'c' }]);
  const named = payloadsOf(h.core.views);
  for (const offset of [early, first, unwanted, late]) t.ok(named.includes(offset), 'its artifact is kept');
  t.end();
});

t.test("a signal's key is remembered through a checkpoint", (t) => {
  const { h, run, view } = running();
  h.client(signal(run, 'a', 'k'));
  const core = restored(h);
  const repeated = h.client(signal(run, 'a', 'k'));
  core.replay(h.log.at(-1)!, h.nowMs);
  for (const each of [h.core, core]) {
    t.equal(view(each).inbox.length, 1);
    t.equal(each.views.verdict(repeated), undefined);
  }
  t.end();
});

t.test('a dead letter takes signals until its inbox is full, and a refusal is never forgotten silently', (t) => {
  const { h, worker, run, token, view } = running();
  h.report(worker, { run, token, outcome: Outcome.OUTCOME_FAILED, nonRetryable: true });
  const flood = Array<NewRecord>(inboxSignalsMax).fill(signal(run, 'a'));
  h.append(flood, BatchClass.CLIENT);
  const refused = h.client(signal(run, 'a'));
  t.equal(view().inbox.length, inboxSignalsMax);
  t.match(h.core.views.verdict(refused), { code: ErrorCode.QUOTA, message: /inbox has 10000 signals/ });
  t.notOk(h.core.views.mayLackVerdict(refused - 1));
  h.append(flood, BatchClass.CLIENT);
  t.ok(h.core.views.mayLackVerdict(refused));
  t.match(h.core.views.verdict(h.client(signal(0, 'a'))), { code: ErrorCode.NOT_FOUND });
  t.end();
});

t.test("a signal needs the right to submit to the run's app", (t) => {
  const { h, run } = running();
  const check = (right: string) => () =>
    new CommandCheck(
      new Principal('c', [right], () => undefined),
      { isUnread: () => false, nameOf: () => 'shop' },
      h.core,
    ).record(stored(signal(run, 'a'), 0), BatchClass.CLIENT);
  t.doesNotThrow(check('submit:shop'));
  t.throws(check('submit:mail'), { code: ErrorCode.FORBIDDEN, message: /submit:shop/ });
  t.end();
});

t.test('the last ten failed attempts of a run are kept, with their records', (t) => {
  const { h, worker, run, token: first, view } = running({ retry: { attemptsMax: 12, delaysMs: [0] } });
  for (let attempt = 1, token = first; attempt <= 12; attempt++) {
    h.report(worker, { run, token, outcome: Outcome.OUTCOME_FAILED });
    if (attempt < 12) token = h.dispatch().token;
  }
  const { attempts } = view();
  t.same(
    attempts.map(({ attempt }) => attempt),
    [3, 4, 5, 6, 7, 8, 9, 10, 11, 12],
  );
  t.match(attempts.slice(-2), [{ retryMs: h.wallMs }, { retryMs: 0 }]);
  t.same(view(restored(h)).attempts, attempts);
  t.ok(h.core.checkpoints.needed([]).includes(attempts[0]!.cause));
  t.end();
});

t.test('a journal that has made room is not mistaken for an empty one', (t) => {
  const { h, worker, run, token, view } = running();
  const value = new Uint8Array(64 * 1024);
  const large = taskd.RunSignal.encode({ run, name: 'a', value }).finish();
  const signals = Array<NewRecord>(retiredSizeMax / 64).fill({ type: taskd.RecordType.RUN_SIGNAL, value: large });
  h.append(signals, BatchClass.CLIENT);
  t.notOk(view().isForgotten);
  h.core.unwritten.keepAfter(-1);
  h.report(worker, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
  for (const core of [h.core, restored(h)]) t.match(view(core), { isForgotten: true, inbox: { length: 0 } });

  // The history's writer still gets it, and no checkpoint may be taken until then.
  const { unwritten, views } = h.core;
  const end = { cause: views.run(run)!.causeAt, run };
  t.equal(views.timeline(run)!.inbox.length, signals.length);
  t.same([unwritten.evicted, unwritten.incomplete], [{ cause: -1, run: -1 }, end]);
  unwritten.release();
  t.match(views.timeline(run), { isForgotten: true, inbox: { length: 0 } });
  t.same(unwritten.evicted, end, 'without the copy, the writer must replay the log');
  t.end();
});
