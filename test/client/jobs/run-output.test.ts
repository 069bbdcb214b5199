import { ErrorCode } from '../../../src/base/errors.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { encoded, failure, inTurn, scripted, view } from './scripted-runs.js';

const method = 'scheduler.readOutput';
const cluster = (...answers: object[]) =>
  scripted({
    'scheduler.getRun': ({ run }: taskd.GetRunRequest) => ({ run: view(run, 'RUNNING', { createdMs: 5 }) }),
    [method]: inTurn(...answers),
  });

t.test('each value has its fields, and a cursor that continues behind it in this run only', async (t) => {
  const stored = [
    { value: encoded(0), attempt: 1, passage: 4, step: 'draft', offset: 50 },
    { isDiscard: true, attempt: 2, passage: 4, offset: 60 },
    { value: encoded(''), attempt: 2, passage: 5, offset: 70 },
  ];
  const { runs, network, requests } = cluster({ values: stored, offset: 80, count: 3, hasEnded: true });
  const { isComplete, ...page } = await runs.outputPage('3:1', {});
  const values = page.values.filter((each) => 'cursor' in each);
  t.equal(isComplete, true);
  t.strictSame(
    values.map(({ cursor: _, ...rest }) => rest),
    [
      { type: 'output', value: encoded(0), attempt: 1, passage: 4, step: 'draft' },
      { type: 'discard', passage: 4 },
      { type: 'output', value: encoded(''), attempt: 2, passage: 5 },
    ],
  );
  const after = values[1]!.cursor;
  await runs.outputPage('3:1', { after });
  t.same(requests(method)[1], { shard: 3, run: 1, index: 2, offset: 60 });
  const refusal = { code: ErrorCode.INVALID };
  for (const wrong of ['', `1${after}`, after.replace('-60-', '-61-')]) {
    await t.rejects(runs.outputPage('3:1', { after: wrong }), refusal);
  }
  await t.rejects(runs.outputPage('3:2', { after }), refusal);
  network.handlers['scheduler.getRun'] = () => ({ run: view(1, 'RUNNING', { createdMs: 6 }) });
  await t.rejects(runs.outputPage('3:1', { after }), refusal, 'another run has got the id');
});

t.test('a page reads the values that exist before it waits, and is complete only behind the last one', async (t) => {
  const late = failure('DEADLINE');
  for (const [options, answers, asked, length, isComplete] of [
    [{}, [{}], [{}], 0, false],
    [
      {},
      [
        { count: 2, offset: 8 },
        { count: 2, values: [{}], hasEnded: true },
      ],
      [{}, { offset: 8 }],
      1,
      false,
    ],
    [{ waitMs: 5 }, [{ hasEnded: true }], [{}], 0, true],
    [{ waitMs: 5 }, [{}, late], [{}, { wait: true }], 0, false],
    [{ waitMs: 30_000 }, [late], [{ wait: true }], 0, false],
  ] as const) {
    const { runs, requests } = cluster(...answers);
    t.match(await runs.outputPage('3:1', options), { values: { length }, isComplete });
    t.same(
      requests(method).map(({ skipsExpired: _, ...request }) => request),
      asked.map((fields) => ({ shard: 3, run: 1, ...fields })),
    );
  }
  await t.rejects(cluster(late).runs.outputPage('3:1', { waitMs: 5 }), { code: ErrorCode.DEADLINE });
});
