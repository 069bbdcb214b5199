import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome } from '../../harness.js';
import { StepShard, sleep, waitFor } from '../../replay/steps/step-shard.js';

function search({ core }: StepShard, filter: taskd.IRunFilter): unknown[] {
  const query = { shard: 0, filter: new taskd.RunFilter(filter), appId, mayView: () => true };
  const { runs } = core.search.step(query, { createdMs: Number.POSITIVE_INFINITY, run: 0 }, 100);
  return runs.map(({ run, awaitedSignals }) => [
    run,
    ...(awaitedSignals ?? []).map(({ name, about }) => `${name}/${about ?? ''}`),
  ]);
}

t.test('a search finds the same waits in packed journals as in others', async (t) => {
  const h = StepShard.owned();
  h.worker();
  const begin = () => {
    h.client(encode.submit({}));
    return h.dispatch();
  };
  const [two, list, , dead, held] = [
    [waitFor('1', { signalName: 'ok', about: 'é' }), waitFor('2', { signalName: 'ok', about: 'b' }), waitFor('stop')],
    [waitFor('1', { signalNames: ['no', 'ok'] })],
    [sleep('ok', 60_000)],
    'dead' as const,
    'held' as const,
  ].map((steps) => {
    const lease = begin();
    if (typeof steps !== 'string') h.suspend(lease, steps);
    else {
      h.store(lease, [waitFor(steps)]);
      const end =
        steps === 'dead'
          ? { outcome: Outcome.OUTCOME_FAILED, nonRetryable: true }
          : { outcome: Outcome.OUTCOME_SUSPENDED, knownEntries: 1, leftOff: { step: 'a', missing: 'b' } };
      h.report(lease.sessionId, { run: lease.run, token: lease.token, ...end });
    }
    return lease.run;
  });
  t.match(h.core.views.run(two!)!.waitReason, {
    waits: [{ name: 'ok', about: 'é' }, { about: 'b' }, { name: 'stop' }],
  });
  for (const shard of [h, h.successor()]) {
    t.same(search(shard, { waitsForSignal: 'ok' }), [
      [list, 'ok/'],
      [two, 'ok/é', 'ok/b'],
    ]);
    t.same(search(shard, { waitsForSignal: 'ok', waitsAbout: 'é' }), [[two, 'ok/é']]);
    t.same(search(shard, { waitsAbout: 'b' }), [[two, 'ok/b']]);
    t.same(search(shard, { waitsForSignal: 'stop', waitsAbout: 'b' }), [], 'it must be the same wait');
    t.same(search(shard, { waitsForSignal: 'no, ok' }), []);
    t.same(search(shard, { waitsForSignal: 'dead' }), [], `run ${dead} has ended`);
    t.same(search(shard, { onlyMismatched: true }), [[held]]);
  }
});
