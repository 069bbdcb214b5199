import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import { historyPage, historyRuns } from '../../../src/client/jobs/run-history.js';
import { runFromHistory } from '../../../src/link/history-search.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { inTurn, ScriptedClient } from './scripted-client.js';

type Request = taskd.SearchHistoryRequest.$Properties;
type Answer = taskd.SearchHistoryResponse.$Properties | TaskdError;

/** Brokers that give these answers, one after another. */
function brokers(...answers: readonly Answer[]) {
  const requests: Request[] = [];
  const ask = async (_method: unknown, request: unknown): Promise<never> => {
    const answer = answers[requests.push(request as Request) - 1]!;
    if (answer instanceof TaskdError) throw answer;
    return taskd.SearchHistoryResponse.decode(taskd.SearchHistoryResponse.encode(answer).finish()) as never;
  };
  return { requests, ask, brokers: { ask }, payloads: undefined as never };
}

const entry = (run: number, more: object = {}) => ({ run: { shard: 3, run, app: 'shop' }, ...more });

t.test('empty pages do not end the list', async (t) => {
  const source = brokers({ runs: [entry(9)], next: 70 }, { next: 40 }, { runs: [entry(5)] });
  const ids: string[] = [];
  for await (const { id } of historyRuns(
    source,
    { app: 'shop', states: ['DEAD'], text: 'x' },
    new AbortController().signal,
  ))
    ids.push(id);
  t.same(ids, ['3:9', '3:5']);
  t.same(
    source.requests.map(({ before }) => before),
    [null, 70, 40],
  );
  t.match(source.requests[2], { app: 'shop', states: [taskd.RunState.DEAD], text: 'x' });
});

t.test('a single run is found on any page, with the full size of what was cut', async (t) => {
  const found = await runFromHistory(brokers({ next: 70 }, { runs: [entry(9, { resultBytes: 9_000 })] }, {}), '3:9');
  t.match(found, { id: '3:9', resultBytes: 9_000, argumentsBytes: undefined, warning: /first 8 KiB of the result/ });
  t.equal(await runFromHistory(brokers({}), '3:9'), undefined);
  t.equal(await runFromHistory(brokers(new TaskdError(ErrorCode.UNKNOWN_METHOD, 'old')), '3:9'), undefined);
  const busy = new TaskdError(ErrorCode.BUSY, 'later', { retry: Retry.AFTER });
  await t.rejects(runFromHistory(brokers(busy), '3:9'), { code: ErrorCode.BUSY });
});

t.test('wrong options are refused', async (t) => {
  for (const wrong of [
    { limit: 0 },
    { limit: 1_001 },
    { before: 'x' },
    { states: 'DEAD' },
    { sinceMs: 1.7e9 },
    { x: 1 },
  ]) {
    await t.rejects(historyPage(brokers(), wrong as object), { code: ErrorCode.INVALID }, JSON.stringify(wrong));
  }
});

t.test('result falls back to the history, but never returns a truncated value', async (t) => {
  const run = { shard: 3, run: 9, state: taskd.RunState.SUCCEEDED, result: Buffer.from('42') };
  const { runs } = new ScriptedClient({
    getRun: inTurn(new TaskdError(ErrorCode.NOT_FOUND, 'forgotten')),
    'history.search': inTurn({ runs: [{ run }] }, { runs: [{ run, resultBytes: 9_000 }] }, {}),
    'history.readDetail': () => ({}),
  });
  t.match(await runs.result('3:9'), { value: 42 });
  await t.rejects(runs.result('3:9'), { code: ErrorCode.NOT_FOUND, message: /first 8 KiB/ });
  await t.rejects(runs.result('3:9'), { message: 'forgotten' });
});

t.test('times with a fraction are rounded up, because the protocol has only whole milliseconds', async (t) => {
  const source = brokers({});
  await historyPage(source, { sinceMs: 1.7e12 + 0.25, untilMs: 1.8e12 + 0.25 });
  t.match(source.requests[0], { sinceMs: 1.7e12 + 1, untilMs: 1.8e12 + 1 });
});

t.test('every page has the whole filter, and 100 runs by default', async (t) => {
  const filter = { app: 'shop', job: 'daily', worker: 'w', text: 'x', sinceMs: 0, untilMs: 1.8e12 };
  const source = brokers({ next: 0 }, {});
  await historyRuns(source, filter, new AbortController().signal).next();
  t.strictSame(
    source.requests,
    [null, 0].map((before) => ({ ...filter, states: [], countMax: 100, withCandidates: true, before })),
  );
});
