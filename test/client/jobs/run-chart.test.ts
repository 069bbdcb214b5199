import { ErrorCode } from '../../../src/base/errors.js';
import t from '../../support/tap.js';
import { failure, inTurn, scripted } from './scripted-runs.js';

const minuteMs = 60_000;
const periodMs = 60 * minuteMs;
const nowMs = 100 * minuteMs;
const sinceMs = nowMs - periodMs;
const noTimes = { waitMeanMs: null, waitMaxMs: null, durationMeanMs: null, durationMaxMs: null };
const apps = [
  { name: 'shop', shard: 3, extraShards: [4], mergingShards: [5] },
  { name: 'mail', shard: 6, extraShards: [3] },
];

/** A page of the history with `step` as its first step. */
const page = (step: object, more: object) => ({ nowMs, steps: [step, ...Array(120).fill({})], ...more });
const waiting = (count: number) => ({ backlog: { minutes: [0, 1], changes: [count, -count] } });
const cluster = (pages: object[], shards: object[] = [{}]) =>
  scripted({
    'history.chart': inTurn(...pages),
    'scheduler.listApps': () => ({ apps }),
    'scheduler.backlog': inTurn(...shards),
  });

t.test('a chart combines all pages of the history and all shards of the app', async (t) => {
  const step = {
    succeeded: 1,
    failed: 2,
    started: 2,
    waitSumMs: 10,
    waitMaxMs: 7,
    durationSumMs: 100,
    durationMaxMs: 70,
  };
  const completeSinceMs = sinceMs + 2 * minuteMs;
  const { runs, requests } = cluster(
    [
      page(step, { ...waiting(1), completeSinceMs: 1, next: 80 }),
      page({ ...step, waitSumMs: 20, waitMaxMs: 19, durationMaxMs: 90 }, { ...waiting(2), completeSinceMs, next: 70 }),
      page({ ...step, durationSumMs: 101 }, { ...waiting(4), completeSinceMs: 2 }),
    ],
    [waiting(10), waiting(20), waiting(40)],
  );
  const query = { app: 'shop', job: 'daily', periodMs };
  const { points, ...rest } = await runs.chart(query);
  t.strictSame(rest, { stepMs: minuteMs, completeSinceMs, isHistoryOff: false, backlogProblem: null });
  const times = { waitMeanMs: 7, waitMaxMs: 19, durationMeanMs: 50, durationMaxMs: 90 };
  t.strictSame(points.slice(0, 3), [
    { atMs: sinceMs, succeeded: 3, failed: 6, backlog: 77, ...times },
    { atMs: sinceMs + minuteMs, succeeded: null, failed: null, backlog: null, ...noTimes },
    { atMs: completeSinceMs, succeeded: 0, failed: 0, backlog: 0, ...noTimes },
  ]);
  t.equal(points.at(-1)!.atMs, nowMs);
  t.same(requests('history.chart'), [query, { ...query, nowMs, before: 80 }, { ...query, nowMs, before: 70 }]);
  t.same(
    requests('scheduler.backlog'),
    [3, 4, 5].map((shard) => ({ ...query, nowMs, shard })),
  );
});

t.test('by default, a chart covers a day of all apps, and counts each shard once', async (t) => {
  const { runs, requests } = cluster([page({}, {})]);
  t.equal((await runs.chart()).completeSinceMs, null, 'the history is empty');
  t.same(
    requests('scheduler.backlog'),
    [3, 4, 5, 6].map((shard) => ({ periodMs: 86_400_000, nowMs, shard })),
  );
});

t.test('a chart says which of its numbers are unknown, and why', async (t) => {
  const known = { completeSinceMs: 0, isHistoryOff: false, backlogProblem: null, backlog: 2, failed: 0 };
  for (const [answer, expected] of [
    [{}, {}],
    [{ isHistoryOff: true }, { isHistoryOff: true, completeSinceMs: null, failed: null }],
    [failure('FORBIDDEN'), { backlogProblem: 'FORBIDDEN', backlog: null }],
  ] as const) {
    const { runs } = cluster([page({}, { ...waiting(2), completeSinceMs: 0 })], [{}, answer, {}]);
    const { points, ...rest } = await runs.chart({ periodMs });
    t.match({ ...rest, ...points[0] }, { ...known, ...expected });
  }
  await t.rejects(cluster([page({}, {})], [failure('CANCELLED')]).runs.chart(), { code: ErrorCode.CANCELLED });
});

t.test('a chart of a processor names it to the history and the shards', async (t) => {
  const query = { app: 'shop', processor: 'resize', periodMs };
  const { runs, requests } = cluster([page({}, { completeSinceMs: 0 })], [waiting(1)]);
  t.match(await runs.chart(query), { backlogProblem: null, points: { 0: { backlog: 3 } } });
  t.match([requests('history.chart')[0], requests('scheduler.backlog')[0]], [query, query]);
  await t.rejects(runs.chart({ processor: 'resize' }), /give its app too/);
  await t.rejects(runs.chart({ app: 'shop', processor: 7 as never }), { code: ErrorCode.INVALID });
});
