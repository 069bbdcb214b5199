import { ErrorCode } from '../../../src/base/errors.js';
import type { Runs } from '../../../src/client/jobs/runs.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { encoded, failure, inTurn, listed, scripted, view } from './scripted-runs.js';

const getRun = 'scheduler.getRun';

t.test('each way to read a run decodes its result, and loads it from an artifact', async (t) => {
  for (const [more, value] of [
    [{ result: encoded(false) }, false],
    [{ resultArtifact: 'large' }, 'shop/large'],
  ] as const) {
    const run = view(40, 'SUCCEEDED', { ...more, createdMs: 5 });
    const { runs, finish } = scripted({
      [getRun]: () => ({ run }),
      'scheduler.pollWaits': ({ added }: taskd.PollWaitsRequest) => ({
        outcomes: added.map(({ id, ownRun }) => ({ id: id!, ended: ownRun == null ? null : run })),
      }),
      'scheduler.findRun': () => ({ run: 40 }),
      'scheduler.searchRuns': () => ({ runs: [{ run }] }),
      'history.searchRuns': () => ({}),
    });
    const { id } = await runs.submit('shop', { processor: 'p' });
    const ways = {
      'the first result': await finish(runs.result(id)),
      'a later result': await finish(runs.result(id, {})),
      get: await runs.get(id),
      withKey: await runs.withKey('shop', 'k'),
      search: (await listed(runs.search({ app: 'shop' })))[0],
      searchPage: (await runs.searchPage({ app: 'shop' })).runs[0],
    };
    for (const [way, found] of Object.entries(ways)) t.has(found, { id, value }, way);
  }
});

t.test('get loads large arguments, and only warns of an expired result, which result refuses', async (t) => {
  const { runs } = scripted({
    [getRun]: inTurn(
      { run: view(1, 'READY', { argumentsArtifact: 'large' }) },
      { run: view(1, 'SUCCEEDED', { resultArtifact: 'gone' }) },
    ),
  });
  t.same((await runs.get('3:1')).arguments, encoded('shop/large'));
  t.match(await runs.get('3:1'), { value: undefined, warning: /no longer stored/ });
  await t.rejects(runs.result('3:1'), { code: ErrorCode.NOT_FOUND, message: /no longer stored/ });
});

t.test('a refusal is not taken for a missing run', async (t) => {
  const refuse = inTurn(failure('FORBIDDEN'));
  const { runs } = scripted({
    ...{ [getRun]: refuse, 'scheduler.findRun': refuse, 'scheduler.listParts': refuse, 'scheduler.readSteps': refuse },
    'history.search': () => ({ runs: [{ run: view(1, 'DEAD'), detailPieces: 0 }] }),
  });
  const calls = [
    runs.get('3:1'),
    runs.result('3:1'),
    runs.withKey('shop', 'k'),
    runs.steps('3:1'),
    listed(runs.parts('3:1')),
  ];
  t.match(
    await Promise.allSettled(calls),
    calls.map(() => ({ reason: { code: ErrorCode.FORBIDDEN } })),
  );
});

t.test('the polls of result add up to its timeout', async (t) => {
  for (const [options, expected] of [
    [0, []],
    [{ timeoutMs: 0 }, []],
    [500, [500]],
    [{ timeoutMs: 70_000 }, [30_000, 30_000, 10_000]],
  ] as const) {
    const polls: number[] = [];
    const { runs, network } = scripted({
      [getRun]: (_, call) => {
        polls.push(call!.deadlineMs!);
        network.clock.ms += call!.deadlineMs!;
        throw failure('DEADLINE');
      },
    });
    await t.rejects(runs.result('3:1', options), { code: ErrorCode.DEADLINE, message: /ms: ask again$/ });
    t.same(polls, expected);
  }
});

t.test("a cancel goes to the run's shard", async (t) => {
  for (const state of ['RUNNING', 'CANCELLING'] as const) {
    const { runs, records } = scripted({
      [getRun]: ({ shard, atLeast }: taskd.GetRunRequest) => ({
        run: view(1, atLeast === 40 ? 'CANCELLED' : state, { shard }),
      }),
    });
    await t.rejects(runs.cancelIn('4:1', ['READY']), { code: ErrorCode.CONFLICT, message: `is ${state} now` });
    t.has(await runs.cancelIn('4:1', ['READY', state]), { id: '4:1', state: 'CANCELLED' });
    t.same(records(taskd.RunCancel), [{ shard: 4, run: 1 }]);
  }
});

t.test('a cancel refuses wrong options', async (t) => {
  const { runs } = scripted({});
  await t.rejects(runs.cancel('4:1', { force: 'yes' as never }), { code: ErrorCode.INVALID, message: /force/ });
  await t.rejects(runs.cancel('4:1', true as never), { code: ErrorCode.INVALID });
});

t.test("retryNow goes to the run's shard, and returns the changed run", async (t) => {
  const run = view(1, 'RETRY_WAIT', { shard: 4, dueMs: 900, waitsFor: 'a throttle' });
  const { runs, records } = scripted({ [getRun]: inTurn({ run }, { run: { ...run, dueMs: 5 } }) });
  t.match(await runs.retryNow('4:1'), { dueMs: 5 });
  t.same(records(taskd.RunHurry), [{ shard: 4, run: 1 }]);
});

t.test('a refused retryNow gives the remedy for the state that the run has now', async (t) => {
  for (const [run, message] of [
    [view(1, 'TIMED_OUT'), 'replay the dead letter instead'],
    [view(1, 'CANCELLED'), 'submit a new run instead'],
    [view(1, 'RUNNING'), 'wait for the end of its attempt'],
    [view(1, 'READY', { waitsFor: 'a worker' }), 'it waits for a worker'],
  ] as const) {
    const { runs } = scripted({
      [getRun]: inTurn({ run: view(1, 'SCHEDULED') }, { run }),
      'scheduler.appSettings': inTurn(failure('CONFLICT')),
    });
    await t.rejects(runs.retryNow('3:1'), { code: ErrorCode.CONFLICT, message });
  }
});

t.test('an abort rejects with its reason, and no further page is requested', async (t) => {
  const calls: [method: string, page: object, call: (runs: Runs, options: object) => Promise<unknown>][] = [
    ['history.chart', { next: 1 }, (runs, options) => runs.chart(options)],
    ['history.search', { next: 1 }, (runs, options) => listed(runs.history(options))],
    ['history.search', { next: 1 }, (runs, options) => runs.historyPage(options)],
    ['history.searchRuns', { next: { run: 1 } }, (runs, options) => listed(runs.search(options))],
    ['history.searchRuns', { next: { run: 1 } }, (runs, options) => runs.searchPage(options)],
    ['scheduler.listRuns', { nextBefore: 1 }, (runs, options) => runs.list('shop', options)],
    ['scheduler.listParts', { total: 9 }, (runs, options) => listed(runs.parts('3:1', options))],
    ['scheduler.readRunLogs', {}, (runs, options) => listed(runs.logs('3:1', options))],
    ['scheduler.readRunLogs', {}, (runs, options) => runs.logPage('3:1', options)],
    ['scheduler.readOutput', { count: 1 }, (runs, options) => runs.outputPage('3:1', options)],
    [getRun, { run: view(1, 'READY') }, (runs, options) => runs.result('3:1', options)],
  ];
  for (const [method, page, call] of calls) {
    const stop = new AbortController();
    const { runs, network, requests } = scripted({
      'scheduler.listApps': () => ({}),
      'scheduler.getRun': () => ({ run: view(1, 'READY') }),
    });
    network.handlers[method] = () => {
      queueMicrotask(() => stop.abort('enough'));
      return page;
    };
    const reason = await call(runs, { signal: stop.signal }).catch((error) => error);
    await network.clock.advance(1_000);
    t.same([reason, requests(method).length], ['enough', 1], String(call));
  }
});

t.test('an invalid option is refused before any request', async (t) => {
  const { runs, network } = scripted();
  const map = { processor: 'p', items: [1] };
  const rows: [call: (options: never) => Promise<unknown>, wrong: object[]][] = [
    [(options) => runs.chart(options), [{ job: 'daily' }, { periodMs: 0 }, { app: 7 }]],
    [(options) => runs.list('shop', options), [{ failure: '0000000000ff', states: ['DEAD', 'READY'] }, { before: '' }]],
    [(options) => runs.logPage('3:1', options), [{ waitMs: -1 }, { waitMs: 30_001 }, { waitMs: '5' }, { after: '' }]],
    [(options) => listed(runs.logs('3:1', options)), []],
    [(options) => listed(runs.watch('3:1', options)), []],
    [(options) => listed(runs.parts('3:1', options)), [{ from: -1 }, { from: 0.5 }]],
    [(options) => listed(runs.history(options)), [{ limit: 5 }]],
    [(options) => listed(runs.search(options)), [{ limit: 5 }]],
    [(options) => runs.searchPage(options), [{ limit: 0 }]],
    [(options) => runs.result('3:1', options), []],
    [(options) => runs.signal('3:1', 'paid', 1, options), [{ idempotencyKey: '' }, { traceparent: 'x' }]],
    [(options) => runs.submit('shop', options), [{ processor: 'p', byHand: 0 }]],
    [
      (options) => runs.map('shop', options),
      [{ arguments: 0 }, { items: 'ab' }, { delayMs: 1 }, { runAtMs: 1.7e12 }, { parts: 2 }].map((more) => ({
        ...map,
        ...more,
      })),
    ],
  ];
  for (const [call, wrong] of rows) {
    for (const options of [...wrong, { misspelt: 1 }]) {
      await t.rejects(call(options as never), { code: ErrorCode.INVALID }, JSON.stringify(options));
    }
  }
  t.same(network.names(), []);
});
