import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { failure, inTurn, listed, scripted } from './scripted-runs.js';

const method = 'scheduler.readRunLogs';
const page = (text: string, next: number, more: object = {}) => ({ parts: [{ lines: [{ text }] }], next, ...more });

t.test('a line has its time, attempt, source and text, and only a progress line has a number', async (t) => {
  const sources = ['LOG', 'STDOUT', 'STDERR', 'CUT', 'PROGRESS'] as const;
  const lines = sources.map((text, timeMs) => ({ timeMs, text, source: taskd.LogSource[`LOG_SOURCE_${text}`] }));
  const parts = [
    { attempt: 1, lines },
    { attempt: 2, lines: [{ ...lines[4], progress: 0.25 }] },
  ];
  const { runs } = scripted({ [method]: () => ({ parts, next: 8, atEnd: true }) });
  t.strictSame(await runs.logPage('3:1'), {
    lines: [
      { timeMs: 0, attempt: 1, source: 'log', text: 'LOG' },
      { timeMs: 1, attempt: 1, source: 'stdout', text: 'STDOUT' },
      { timeMs: 2, attempt: 1, source: 'stderr', text: 'STDERR' },
      { timeMs: 3, attempt: 1, source: 'cut', text: 'CUT' },
      { timeMs: 4, attempt: 1, source: 'progress', text: 'PROGRESS', progress: 0 },
      { timeMs: 4, attempt: 2, source: 'progress', text: 'PROGRESS', progress: 0.25 },
    ],
    next: '8',
    isComplete: false,
  });
});

t.test('a page is empty only at the end of the log, after its wait or the end of the run', async (t) => {
  for (const [options, answers, waits, isComplete] of [
    [{}, [{}, {}, { atEnd: true }], [0, 0, 0], false],
    [{ waitMs: 30_000 }, [{ atEnd: true }], [30_000, 20_000, 10_000], false],
    [{ waitMs: 30_000 }, [{ complete: true }], [30_000], true],
  ] as const) {
    const answer = inTurn(...answers);
    const seen: number[] = [];
    const { runs, network } = scripted({
      [method]: ({ after, waitMs }: taskd.ReadRunLogsRequest, call) => {
        t.ok(call!.deadlineMs! > 2 * waitMs, 'a server waits for at most half of the deadline');
        seen.push(waitMs);
        network.clock.ms += 10_000;
        return { ...answer(), next: (after ?? 99) + 1 };
      },
    });
    t.same(await runs.logPage('3:1', { ...options, after: '0' }), { lines: [], next: `${waits.length}`, isComplete });
    t.same(seen, waits);
  }
});

t.test('only a follower waits for lines, and after its first page it lasts through an outage', async (t) => {
  const [one, two, none] = [page('one', 1), page('two', 2, { complete: true }), { next: 1, atEnd: true }];
  const follow = { follow: true };
  for (const [options, answers, expected] of [
    [{}, [one, two], 'one,two'],
    [{}, [one, none, two], 'one'],
    [{}, [one, failure('DEADLINE'), two], 'DEADLINE'],
    [follow, [one, none, two], 'one,two'],
    [follow, [one, failure('DEADLINE'), two], 'one,two'],
    [follow, [failure('DEADLINE'), two], 'DEADLINE'],
    [follow, [one, failure('NOT_FOUND'), two], 'NOT_FOUND'],
  ] as const) {
    const answer = inTurn(...answers);
    const { runs, network, requests, finish } = scripted({
      [method]: ({ waitMs }: taskd.ReadRunLogsRequest) => {
        const given = answer();
        if (given === none) network.clock.ms += waitMs;
        return given;
      },
    });
    const texts = listed(runs.logs('3:1', options)).then((lines) => lines.map(({ text }) => text).join());
    t.equal(await finish(texts).catch((error) => error.codeName), expected);
    const same = { shard: 3, run: 1, ...(options === follow && { waitMs: 30_000 }) };
    t.same(
      requests(method),
      requests(method).map((_, i) => (i === 0 ? same : { ...same, after: 1 })),
    );
  }
});
