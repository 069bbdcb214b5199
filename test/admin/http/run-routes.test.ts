/** The handlers for runs, with their parts, steps, logs and output. */
import { once } from 'node:events';
import { fakeClient, logLines, nowMs, run } from '../../support/fake-control-client.js';
import { bytes, failure, falsyValues, iso, testRows } from './route-rig.js';

const mib = 2 ** 20;
const traced = { traceparent: 'span' };
const running = { ...run, state: 'RUNNING' };

testRows(
  'a request waits for the end of a run, or else shows its latest state',
  { request: 'GET /runs/3:17?waitMs=9', fakes: { 'runs.get': running, 'runs.result': run } },
  [
    {
      sent: { 'runs.result': ['3:17', { timeoutMs: 9, signal: 'gone' }], 'runs.get': undefined },
      has: { state: 'DEAD' },
    },
    { request: 'GET /runs/3:17', sent: { 'runs.result': undefined }, has: { state: 'RUNNING' } },
    { fakes: { 'runs.result': failure('DEADLINE') }, has: { state: 'RUNNING' } },
    { fakes: { 'runs.result': failure('NOT_FOUND'), 'runs.get': failure('NOT_FOUND') }, status: 404 },
    { fakes: { 'runs.result': { ...run, argumentsArtifact: 'digest' } }, sent: { 'runs.get': ['3:17'] } },
  ],
);

/** The result of a run whose id names its outcome. */
const resultOf = (id: string, { signal }: { signal: AbortSignal }): Promise<unknown> => {
  if (id === 'running') return once(signal, 'abort').then(() => Promise.reject(signal.reason));
  return id === 'ended' ? Promise.resolve(run) : Promise.reject(failure('NOT_FOUND'));
};
testRows(
  'a wait for many runs names those that have ended or are missing',
  { request: 'POST /runs/wait', fakes: { 'runs.result': resultOf } },
  [
    { body: { runs: ['running', 'ended', 'missing'] }, json: { ended: ['ended', 'missing'] } },
    { body: { runs: ['running'], waitMs: 1 }, json: { ended: [] } },
  ],
);

const truncated = { ...run, resultArtifact: 'digest', resultBytes: 64 * mib, cursor: 'c' };
testRows(
  'a result is whole if an artifact has it, unless the caller asks for less',
  { request: 'GET /runs/3:17', fakes: { 'runs.get': truncated, 'runs.searchPage': { runs: [truncated] } } },
  [
    { request: 'GET /runs/3:17?truncate=false', has: { resultBytes: undefined } },
    { fakes: { 'runs.get': { ...run, resultBytes: 9 } }, has: { resultBytes: 9 } },
    { fakes: { 'runs.get': { ...truncated, resultBytes: 65 * mib } }, has: { resultBytes: 65 * mib } },
    { request: 'GET /runs', has: { runs: [{ resultBytes: undefined, cursor: 'c' }] } },
    { request: 'GET /runs?withValues=false', has: { runs: [{ resultBytes: 64 * mib, cursor: 'c' }] } },
  ],
);

testRows('an unused idempotency key is not found', {
  request: 'GET /apps/shop/idempotency-keys/k',
  fakes: { 'runs.withKey': undefined },
  status: 404,
});

const found = (...sizes: number[]) => ({
  'runs.searchPage': {
    runs: sizes.map((size, i) => ({
      ...run,
      argumentsBytes: (size * mib) / 2,
      resultBytes: (size * mib) / 2,
      cursor: `c${i}`,
    })),
    next: 'later',
  },
});
testRows('a page of a search has at most 64 MiB of values, and at least one run', { request: 'GET /runs' }, [
  { fakes: found(32, 32), has: { runs: { length: 2 }, next: 'later' } },
  { fakes: found(32, 32, 1), has: { runs: { length: 2 }, next: 'c1' } },
  { fakes: found(65, 1), has: { runs: { length: 1 }, next: 'c0' } },
  { fakes: found(), json: { runs: [], next: 'later' } },
  { request: 'GET /runs?withValues=false', fakes: found(65, 1), has: { runs: { length: 2 }, next: 'later' } },
]);

const states = ['DEAD', 'TIMED_OUT'];
testRows('the conditions of a search are read exactly', { fakes: found() }, [
  {
    request: 'GET /runs?label=a=b=c&label=d=&state=dead,Timed_Out',
    sent: { 'runs.searchPage': [{ labels: { a: 'b=c', d: '' }, states, limit: 50, withValues: true, signal: 'gone' }] },
  },
  {
    request: 'GET /history?state=dead,Timed_Out',
    fakes: { 'runs.historyPage': { runs: [], next: 'later' } },
    sent: { 'runs.historyPage': [{ states, limit: 50 }] },
    json: { runs: [], next: 'later' },
  },
  { request: 'GET /history?state=running', status: 400 },
  ...['label=a', 'app=', 'key=', 'processor=', 'job=', 'text=', 'parent=', 'after='].map((query) => ({
    request: `GET /runs?${query}`,
    status: 400,
  })),
]);

testRows(
  'a replay of all dead runs skips only those that were replayed meanwhile',
  { request: 'POST /apps/shop/dead/replay', call: traced, fakes: { 'dead.list': [{ id: 'a' }, { id: 'b' }] } },
  [
    {
      fakes: { 'dead.replay': (id: string) => (id === 'a' ? Promise.reject(failure('CONFLICT')) : { id: 'new' }) },
      sent: { 'dead.list': ['shop', Number.POSITIVE_INFINITY], 'dead.replay': ['b', traced] },
      json: { replayed: [{ run: 'new', replayOf: 'b' }] },
    },
    { fakes: { 'dead.replay': failure('QUOTA') }, status: 429 },
    { fakes: { 'dead.replay': {} }, call: { gone: AbortSignal.abort(failure('DEADLINE')) }, status: 504 },
  ],
);

testRows(
  'a replay takes any empty body',
  {
    request: 'POST /runs/3:17/replay',
    call: traced,
    fakes: { 'dead.replay': {} },
    sent: { 'dead.replay': ['3:17', traced] },
  },
  [undefined, null, '', [], {}].map((body) => ({ body })),
);

const processor = 'p';
testRows(
  'falsy and empty payloads are values like any other',
  { call: traced, fakes: { 'runs.submit': {}, 'runs.map': {}, 'runs.signal': {} } },
  falsyValues.flatMap((value) => {
    const json = bytes(JSON.stringify(value));
    const [body, submit] = [
      { processor, arguments: value },
      { processor, arguments: json, ...traced },
    ];
    return [
      { request: 'POST /apps/shop/runs', body, sent: { 'runs.submit': ['shop', submit] } },
      {
        request: 'POST /apps/shop/maps',
        body: { ...body, items: [value, null] },
        sent: { 'runs.map': ['shop', { ...submit, items: [json, bytes('null')] }] },
      },
      {
        request: 'POST /apps/shop/idempotency-keys/k/signals',
        body: { name: 'go', value, idempotencyKey: 'once', submit: body },
        sent: {
          'runs.signal': [
            { app: 'shop', idempotencyKey: 'k' },
            'go',
            json,
            { idempotencyKey: 'once', submit, ...traced },
          ],
        },
      },
    ];
  }),
);

testRows(
  'null is the default in a submission, but a value in a signal',
  { request: 'POST /runs/3:17/signals', fakes: { 'runs.submit': {}, 'runs.signal': {} } },
  [
    { body: { name: 'go', value: null }, sent: { 'runs.signal': ['3:17', 'go', bytes('null'), {}] } },
    { body: { name: 'go' }, sent: { 'runs.signal': ['3:17', 'go', undefined, {}] } },
    {
      request: 'POST /apps/shop/runs',
      body: { processor, arguments: null, attemptsMax: null, key: null, priority: 0, ordered: false, runAt: iso(0) },
      sent: { 'runs.submit': ['shop', { processor, priority: 0, ordered: false, runAtMs: 0 }] },
    },
  ],
);

testRows('each of many runs gets its own outcome', {
  request: 'POST /apps/shop/runs/many',
  body: { runs: [{ processor }, {}, { processor }] },
  fakes: {
    'runs.submitMany': [
      { status: 'rejected', reason: failure('QUOTA') },
      { status: 'fulfilled', value: { id: 'a', isDuplicate: true } },
    ],
  },
  json: {
    outcomes: [
      { error: { code: 'QUOTA', message: 'no' } },
      { error: { code: 'INVALID', message: 'the run is invalid: processor is missing' } },
      { id: 'a', isDuplicate: true },
    ],
  },
});

const part = { index: 4, id: '3:9', state: 'DEAD', error: 'no' };
testRows('a part has its outcome, or nulls until it is created', {
  request: 'GET /runs/3:17/parts?from=4&limit=2',
  fakes: {
    'runs.parts': () => [
      { ...part, workerId: 'w', result: Buffer.from('0') },
      { index: 5, result: Buffer.of(), error: '' },
    ],
  },
  json: {
    parts: [
      { ...part, worker: 'w', result: 0 },
      { index: 5, id: null, state: null, error: null, worker: null, result: null },
    ],
    next: null,
  },
});

const head = { name: 'pay', kind: 'step', state: 'succeeded', tries: 2, error: 'no' };
const step = {
  ...head,
  startedMs: 1,
  endedMs: 2,
  dueMs: 3,
  artifact: 'digest',
  load: () => ({ bytes: Buffer.from('0'), fullBytes: 9 }),
};
const stepJson = {
  ...head,
  started: iso(1),
  ended: iso(2),
  due: iso(3),
  value: 0,
  valueArtifact: 'digest',
  valueBytes: 9,
};
testRows('a page of steps has their values', { fakes: { 'runs.storedTimeline': { steps: [step, step, step] } } }, [
  { request: 'GET /runs/3:17/steps?from=1&limit=1', json: { steps: [stepJson], next: 2 } },
  { request: 'GET /runs/3:17/steps?from=2&limit=1', json: { steps: [stepJson], next: null } },
]);

const output = { type: 'output', value: 0, cursor: 'c1', passage: 2, attempt: 3, step: 'draft' };
const discard = { type: 'discard', cursor: 'c2', passage: 2 };
const values = [{ ...output, value: Buffer.from('0') }, discard];
const line = { time: iso(nowMs + 5), attempt: 2, source: 'progress', text: 'half', progress: 0.5 };
const waiting = ['3:17', { after: 'c', waitMs: 9, signal: 'gone' }];
testRows(
  'a wait for output or log lines ends with its request',
  { request: 'GET /runs/3:17/output?after=c&waitMs=9' },
  [
    {
      fakes: { 'runs.outputPage': { values, isComplete: false } },
      sent: { 'runs.outputPage': waiting },
      json: { values: [output, discard], isComplete: false },
    },
    { fakes: { 'runs.outputPage': { values: [], isComplete: false } }, has: { isComplete: false } },
    {
      request: 'GET /runs/3:17/logs?after=c&waitMs=9',
      fakes: { 'runs.logPage': { lines: [], next: 'c', isComplete: false } },
      sent: { 'runs.logPage': waiting },
      json: { lines: [], next: 'c' },
    },
  ],
);

testRows(
  'a watch continues after Last-Event-ID, which only output and discards set',
  {
    request: 'GET /runs/3:17/watch?after=a',
    fakes: { 'runs.get': run, 'runs.watchEncoded': () => [...values, { type: 'progress', ...logLines[1] }] },
  },
  [
    {
      json: [
        { name: 'output', id: 'c1', data: output },
        { name: 'discard', id: 'c2', data: discard },
        { name: 'progress', data: { type: 'progress', ...line } },
      ],
    },
    { sent: { 'runs.watchEncoded': ['3:17', { after: 'a', signal: 'gone' }] } },
    { call: { lastEventId: 'b' }, sent: { 'runs.watchEncoded': ['3:17', { after: 'b', signal: 'gone' }] } },
    { fakes: { 'runs.get': failure('NOT_READY') }, status: 503 },
  ],
);

const expired = failure('OFFSET_OUT_OF_RANGE');
testRows('an expired cursor has the status 410', { status: 410, fakes: { 'runs.get': run, 'apps.limits': {} } }, [
  { request: 'GET /runs/3:17/output', fakes: { 'runs.outputPage': expired } },
  { request: 'GET /runs/3:17/output', fakes: { 'runs.outputPage': failure('NOT_FOUND') }, status: 404 },
  { request: 'GET /runs/3:17/watch', fakes: { 'runs.watchEncoded': () => [Promise.reject(expired)] } },
  ...[expired, failure('DATA_REPLACED')].map((error) => ({
    request: 'GET /apps/shop/events?after=a',
    fakes: { 'apps.events': () => ({ cursor: () => Promise.reject(error) }) },
    sent: { 'apps.events': ['shop', { after: 'a', signal: 'gone' }] },
  })),
]);

testRows('an incomplete list says what may be missing', {}, [
  {
    request: 'GET /audit',
    fakes: { 'audit.list': { entries: [], next: 'n', warning: 'w' } },
    json: { entries: [], next: 'n', warning: 'w' },
  },
  {
    request: 'GET /failures',
    fakes: { 'dead.failures': { groups: [], problems: ['down'] } },
    has: { problems: ['down'] },
  },
  {
    request: 'GET /chart',
    fakes: { 'runs.chart': fakeClient([]).runs.chart },
    sent: { 'runs.chart': [{ signal: 'gone' }] },
    has: { completeSince: iso(nowMs + 1) },
  },
]);
