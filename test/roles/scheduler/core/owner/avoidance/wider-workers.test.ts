import { replayRulesOutcomes } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import t from '../../../../../support/tap.js';
import { encode, Outcome, RunState } from '../../harness.js';
import { type Lease, StepShard, waitFor } from '../../replay/steps/step-shard.js';

const signal = (h: StepShard, run: number, name: string): number =>
  h.client({ type: taskd.RecordType.RUN_SIGNAL, value: taskd.RunSignal.encode({ run, name }).finish() });

/** Suspends each run that is dispatched, with its wait as it is. Returns the leases. */
function rest(h: StepShard): Lease[] {
  const leases = h.take('dispatch');
  for (const lease of leases) h.suspend(lease, [], 1);
  return leases.length === 0 ? [] : [...leases, ...rest(h)];
}

/** Runs that wait for "ok", and have got "approval". */
function waiting(count: number, rules?: number): { h: StepShard; runs: number[] } {
  const h = StepShard.owned(rules);
  h.worker('old');
  const runs = Array.from({ length: count }, () => {
    const run = h.client(encode.submit({}));
    h.suspend(h.dispatch(), [waitFor('ok')]);
    signal(h, run, 'approval');
    t.equal(rest(h).length, rules === undefined ? 1 : 0);
    return run;
  });
  return { h, runs };
}

t.test('a worker that has widened a wait gets all such runs, and those that it leaves come to rest', (t) => {
  const { h, runs } = waiting(50);
  const same = h.worker('same');
  t.match(rest(h), { length: 3, 0: { sessionId: same } });
  const wider = h.worker('wider');
  const [first, ...tried] = h.take('dispatch');
  t.equal(tried.length, 2);
  const opening = taskd.Step.encode(waitFor('ok', { signalNames: ['ok', 'approval'] })).finish();
  const leftOff = {
    widened: [{ wait: h.core.views.journal(first!.run, 0, 1)!.entries[0]!.at, opening }],
    beforeEntry: 1,
  };
  const { run, token } = first!;
  h.report(wider, { run, token, outcome: Outcome.OUTCOME_SUSPENDED, knownEntries: 1, leftOff });
  h.client(encode.cancel(run));
  const got = new Set(tried.map(({ run }) => run));
  for (const lease of tried) h.suspend(lease, [], 1);
  for (const lease of rest(h)) if (lease.sessionId === wider) got.add(lease.run);
  const others = runs.filter((each) => each !== run);
  t.ok(others.every((each) => got.has(each) && h.state(each) === RunState.SCHEDULED));
  t.end();
});

t.test('a run that waits for the worker to be tried goes to any once it has other work', (t) => {
  const { h, runs } = waiting(3);
  h.worker('new', { capacity: 1 });
  const { run, sessionId } = h.dispatch();
  const other = runs.find((each) => each !== run)!;
  signal(h, other, 'ok');
  t.match(h.dispatch(), { run: other, sessionId: sessionId - 1 });
  t.end();
});

t.test('under earlier rules, such a signal wakes no run', (t) => {
  const { h } = waiting(1, replayRulesOutcomes);
  h.worker('new');
  t.same(rest(h), []);
  t.end();
});
