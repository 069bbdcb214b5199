import { ErrorCode } from '../../../src/base/errors.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { encoded, failure, inTurn, scripted, view } from './scripted-runs.js';

const { STEP_KIND_RESULT, STEP_KIND_WAIT } = taskd.StepKind;
const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
const head = { app: 'shop' };
const entry = (name: string, more: object = {}) => ({ appendMs: 9, step: { name, kind: STEP_KIND_RESULT, ...more } });

t.test('a timeline has the same fields from the pages of a shard and from the pieces of the history', async (t) => {
  const entries = [
    entry('void'),
    entry('null', { value: encoded(null) }),
    entry('large', { valueArtifact: 'own' }),
    entry('foreign', { valueArtifact: 'other', app: 'mail' }),
    entry('expired', { valueArtifact: 'gone' }),
    entry('open', { kind: STEP_KIND_WAIT }),
  ];
  const failed = { attempt: 1, startedMs: 11, endedMs: 12, retryMs: 0, isLost: false, error: 'no' };
  const lost = { attempt: 2, startedMs: 21, endedMs: 22, isLost: true, error: 'lost' };
  const attempts = [failed, { throttles: 1, startedMs: 15, endedMs: 16, error: '429' }, lost];
  const rest = { attempts, inbox: [entry('paid'), { ...entry('sent'), appendMs: 10 }] };
  const done = { kind: 'step', state: 'succeeded', startedMs: 9, endedMs: 9, tries: 1 };
  const expected = {
    steps: [
      { ...done, name: 'void' },
      { ...done, name: 'null', value: null },
      { ...done, name: 'large', value: 'shop/own' },
      { ...done, name: 'foreign', value: 'mail/other' },
      { ...done, name: 'expired', error: 'the result gone is no longer stored' },
      { name: 'open', kind: 'waitFor', state: 'cancelled', startedMs: 9 },
    ],
    inbox: [
      { name: 'paid', sentMs: 9 },
      { name: 'sent', sentMs: 10 },
    ],
    attempts: [failed, lost],
    throttles: { count: 1, firstMs: 15, lastMs: 16, error: '429' },
  };
  const paged = ({ from, withTimeline }: taskd.ReadStepsRequest) => ({
    ...{ app: 'shop', entries: entries.slice(from, from + 2), length: 6, isOver: from > 0 },
    ...(withTimeline && rest),
  });
  const forgottenMidway = inTurn({ entries: [entries[0]], length: 6 }, { isForgotten: true });
  for (const shard of [paged, inTurn(failure('NOT_FOUND')), forgottenMidway]) {
    const { runs, network } = scripted({
      'scheduler.readSteps': (request: taskd.ReadStepsRequest) => {
        network.clock.ms += 6_000;
        return shard(request);
      },
      'history.search': () => ({ runs: [{ run: view(1, 'DEAD'), detailPieces: 3 }] }),
      'history.readDetail': ({ index }: taskd.ReadRunDetailRequest) => ({
        detail: { entries: entries.slice(2 * index, 2 * index + 2), ...(index === 1 && rest) },
      }),
    });
    t.strictSame(await runs.timeline('3:1'), expected);
  }
});

t.test('forgotten steps are an error, unless the run was erased', async (t) => {
  const { runs } = scripted({
    'scheduler.readSteps': () => ({ isForgotten: true }),
    'history.search': inTurn({}, { runs: [{ run: view(1, 'DEAD', { isErased: true }), detailPieces: 3 }] }),
  });
  await t.rejects(runs.steps('3:1'), { code: ErrorCode.NOT_FOUND, message: /made room/ });
  t.strictSame(await runs.timeline('3:1'), { steps: [], inbox: [], attempts: [] });
});

t.test('a replay from a step begins at its first try', async (t) => {
  const all = [entry('pack'), entry('ship', { closes: 10 }), entry('ship'), entry('ship')];
  const entries = all.map((each, i) => ({ ...each, id: 10 + i }));
  const { runs } = scripted({ 'scheduler.readSteps': () => ({ entries, length: 4 }) });
  t.equal(await runs.stepId('3:1', 'ship'), 12);
  await t.rejects(runs.stepId('3:1', 'shi'), { code: ErrorCode.NOT_FOUND, message: /give one of "pack", "ship"$/ });
});

t.test("a signal is stored and confirmed in its run's shard, with a value of any size", async (t) => {
  const { runs, records, requests } = scripted({ 'scheduler.readSteps': () => head });
  const options = { idempotencyKey: 'once', traceparent };
  await runs.signal('4:1', 'paid');
  await runs.signal('4:1', 'paid', false, options);
  await runs.signal('4:1', 'paid', 'x'.repeat(100_000), options);
  const signal = { shard: 4, run: 1, name: 'paid' };
  t.same(records(taskd.RunSignal), [
    signal,
    { ...signal, ...options, value: '#false', isEncoded: true },
    { ...signal, ...options, valueArtifact: 'uploaded', isEncoded: true },
  ]);
  t.match(
    requests('scheduler.appSettings'),
    [40, 41, 42].map((atLeast) => ({ shard: 4, atLeast })),
  );
});

t.test("a run that a signal submits is in the signal's trace, unless it names its own", async (t) => {
  for (const own of [{}, { traceparent: traceparent.replace('a', 'c') }]) {
    const { runs, network } = scripted({ 'scheduler.awaitSignal': () => ({ run: 40 }) });
    const submit = { processor: 'p', arguments: 0, ...own };
    await runs.signal({ app: 'shop', idempotencyKey: 'order' }, 'paid', 1, { submit, traceparent });
    const start = { idempotencyKey: 'order', arguments: encoded(0), traceparent, ...own };
    const records = network.sent.map(({ record }) => taskd.RunSignal.decode(record.value!));
    t.has(records, [{ appId: 7, runKey: 'order', traceparent, start }]);
    t.equal(records.length, 1);
  }
});

t.test('after a lookup, a signal that no run can take is not stored', async (t) => {
  const { runs, network } = scripted({
    'scheduler.readSteps': inTurn(failure('NOT_FOUND')),
    'history.search': inTurn({}, { runs: [{ run: view(1, 'CANCELLED') }] }),
  });
  await t.rejects(runs.signal('3:1', 'paid'), { code: ErrorCode.NOT_FOUND });
  await t.rejects(runs.signal('3:1', 'paid'), { code: ErrorCode.CONFLICT, message: /already CANCELLED/ });
  t.same(network.sent, []);
});
