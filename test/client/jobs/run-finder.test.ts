import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { RunFinder } from '../../../src/client/jobs/run-finder.js';
import type { App, Schedulers } from '../../../src/link/schedulers.js';
import t from '../../support/tap.js';

const app: App = { name: 'shop', appId: 1, shard: 2, jobsTopicId: 3, mark: undefined };

type Answer = (last: number, earlier: number[]) => object;

const runOf = (offset: number) => ({ run: 100 + offset, earlier: [] });
const answerAll: Answer = (last, earlier) => ({ ...runOf(last), earlier: earlier.map(runOf) });

/** Asks about the records together. Returns the offsets in each call, and each record's run or error code. */
async function find(answer: Answer, records: (readonly [offset: number, appendMs?: number, app?: App])[]) {
  const calls: number[][] = [];
  const confirm = async (...args: unknown[]): Promise<object> => {
    const { atLeast, earlier } = args[4] as { atLeast: number; earlier: number[] };
    calls.push([...earlier, atLeast]);
    return answer(atLeast, earlier);
  };
  const finder = new RunFinder({ confirm } as Pick<Schedulers, 'confirm'>);
  const outcomes = records.map(([offset, appendTimestampMs = 0, its = app]) =>
    finder.find(its, { offset, appendTimestampMs }, undefined as never).then(
      ({ run }) => run,
      ({ code }: TaskdError) => `error ${code}`,
    ),
  );
  return { outcomes: await Promise.all(outcomes), calls };
}

t.test('records of one app that were appended together share a call', async (t) => {
  t.same(await find(answerAll, [[1], [2], [3], [4, 9], [5, 9], [6, 9, { ...app, appId: 7 }]]), {
    outcomes: [101, 102, 103, 104, 105, 106],
    calls: [[1, 2, 3], [4, 5], [6]],
  });
  const many = await find(
    answerAll,
    Array.from({ length: 1_001 }, (_, i) => [i] as const),
  );
  t.same(
    many.calls.map(({ length }) => length),
    [1_000, 1],
  );
});

t.test('a scheduler that answers only for the last record is asked for each of the others', async (t) => {
  t.same(await find(runOf, [[1], [2], [3]]), { outcomes: [101, 102, 103], calls: [[1, 2, 3], [1], [2]] });
});

t.test('a refusal fails only its own record, and an outage fails all without more calls', async (t) => {
  const failing = (code: ErrorCode) =>
    find((last) => (last === 2 ? Promise.reject(new TaskdError(code, 'no')) : runOf(last)), [[1], [2]]);
  t.same((await failing(ErrorCode.CONFLICT)).outcomes, [101, `error ${ErrorCode.CONFLICT}`]);
  t.same((await failing(ErrorCode.NOT_FOUND)).outcomes, [101, `error ${ErrorCode.OUTCOME_UNKNOWN}`]);
  for (const code of [ErrorCode.OUTCOME_UNKNOWN, ErrorCode.DATA_REPLACED]) {
    t.same(await failing(code), { outcomes: [`error ${code}`, `error ${code}`], calls: [[1, 2]] });
  }
});
