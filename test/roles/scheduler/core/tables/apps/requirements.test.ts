import { replayRulesCentre, replayRulesLibraries } from '../../../../../../src/model/replay-rules.js';
import t from '../../../../../support/tap.js';
import { encode, Outcome } from '../../harness.js';
import { result, StepShard, sleep } from '../../replay/steps/step-shard.js';

const newer = { libraryRules: replayRulesLibraries };
const older = { libraryRules: replayRulesCentre };
const noLibrary = { code: 'noLibraryWorker', release: '0.6.0', needs: { processor: 'p' } };

/** A run that has stored a step with `libraryRules`. Its worker takes no more runs. */
function withStep(libraryRules: number, shard = StepShard.owned()) {
  const session = shard.worker('first', newer);
  const run = shard.client(encode.submit({ retry: { attemptsMax: 1 } }));
  const lease = shard.dispatch();
  shard.store(lease, [result('a', { libraryRules }), result('b')]);
  shard.core.draining(session);
  return { shard, run, lease };
}

t.test('a run waits for a worker with its library, says so, and blocks no other run', async (t) => {
  const { shard, run, lease } = withStep(replayRulesLibraries);
  const old = shard.worker('old', older);
  shard.worker('executor', { ...newer, processors: [], anyProcessor: true });
  shard.suspend(lease, [sleep('s', 10)]);
  shard.pass(10);
  t.match(shard.core.views.run(run)!.waitReason, noLibrary);

  const other = shard.client(encode.submit({}));
  shard.suspend(shard.dispatch(), [sleep('s', 10)]);
  shard.pass(10);
  t.match(shard.dispatch(), { run: other, sessionId: old });

  shard.worker('simple', { ...newer, takesSteps: false });
  t.match(shard.core.views.run(run)!.waitReason, { code: 'noStepsWorker' }, 'the library alone is not enough');
  const sessionId = shard.worker('new', newer);
  t.match(shard.dispatch(), { run, sessionId });
});

for (const [state, sleptMs] of [
  ['suspended', 0],
  ['ready', 1_000],
] as const) {
  t.test(`a new owner with a checkpoint knows the library of a ${state} run`, async (t) => {
    const { shard, run, lease } = withStep(replayRulesLibraries);
    shard.suspend(lease, [sleep('s', 1_000)]);
    shard.pass(sleptMs);
    const next = shard.successor();
    next.pass(5_000, [next.worker('old', older)]);
    t.match(next.core.views.run(run)!.waitReason, noLibrary);
    const sessionId = next.worker('new', newer);
    t.match(next.dispatch(), { run, sessionId });
  });
}

t.test("a dead letter's replay needs the same library", async (t) => {
  const { shard, run, lease } = withStep(replayRulesLibraries);
  shard.worker('old', older);
  shard.finish(lease, Outcome.OUTCOME_FAILED);
  t.match(shard.core.views.run(shard.client(encode.replay(run)))!.waitReason, noLibrary);
});

t.test('after a restart, any library will do', async (t) => {
  const { shard, run, lease } = withStep(replayRulesLibraries);
  const sessionId = shard.worker('old', older);
  shard.finish(lease, Outcome.OUTCOME_RESTARTED);
  t.match(shard.dispatch(), { run, sessionId });
});

t.test("a number above the shard's rules counts as those", async (t) => {
  const { shard, run, lease } = withStep(2 ** 31, StepShard.owned(replayRulesLibraries));
  shard.suspend(lease, [sleep('s', 10)]);
  shard.pass(10);
  t.match(shard.core.views.run(run)!.waitReason, noLibrary);
  const sessionId = shard.worker('new', newer);
  t.match(shard.dispatch(), { run, sessionId });
});

t.test('the rules of 0.5.0 ignore the number, as its schedulers do', async (t) => {
  const { shard, run, lease } = withStep(replayRulesLibraries, StepShard.owned(replayRulesCentre));
  const sessionId = shard.worker('old', older);
  shard.suspend(lease, [sleep('s', 10)]);
  shard.pass(10);
  t.match(shard.dispatch(), { run, sessionId });
});

t.test('a checkpoint keeps which steps are from a library without types', async (t) => {
  for (const [rules, untyped] of [
    [replayRulesLibraries, undefined],
    [replayRulesCentre, 'all'],
  ] as const) {
    const { shard, run, lease } = withStep(0, StepShard.owned(rules));
    shard.suspend(lease, [sleep('s', 1_000)]);
    const next = shard.successor();
    next.pass(5_000, [next.worker('new', newer)]);
    t.match(next.dispatch(), { run, untyped });
    t.equal(next.core.views.journal(run, 1, 10)!.untyped, untyped ? 2 : 0);
  }
});
