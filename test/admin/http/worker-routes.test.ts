/** The handlers for HTTP workers and their steps. */
import { retryDelayMsMax } from '../../../src/model/job-definition.js';
import { stableId } from '../../../src/model/step-keys.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { Values } from '../../support/options/row.js';
import t from '../../support/tap.js';
import { ask, bytes, falsyValues, iso, type Row, testRows } from './route-rig.js';

const { STEP_KIND_RESULT, STEP_KIND_RETRY, STEP_KIND_FAILURE, STEP_KIND_SLEEP, STEP_KIND_WAIT } = taskd.StepKind;
const post = (name: string, body: object) => ({ request: `POST /workers/w/${name}`, body: { leaseToken: 7, ...body } });

const profile = {
  app: 'shop',
  name: 'http',
  steps: false,
  announcesSteps: false,
  undoesSteps: false,
  checksSteps: false,
  loadsValues: false,
  prefetch: 0,
  resumable: false,
  declarations: [],
};
const processors = ['p'];
testRows(
  'a login weighs as much as its slots, and learns which runs it keeps',
  { request: 'POST /apps/shop/workers', fakes: { open: { id: 'w', running: [1] } } },
  [
    {
      body: { processors, slots: 4, prefetch: 2, tags: null },
      sent: {
        open: [
          undefined,
          { ...profile, processors, slots: 4, prefetch: 2, placement: { tags: [], zone: '', weight: 4 } },
        ],
      },
      json: { id: 'w', silentMsMax: 30_000 },
    },
    {
      body: { processors, resumes: { id: 'v', running: [1, 2] } },
      json: { id: 'w', silentMsMax: 30_000, running: [1] },
    },
  ],
);

const origin = { shard: 3, originRun: 4, originMs: 1, length: 0, isCancelled: false };
const lease = { leaseToken: 7, processor: 'p' };
const taken = (run: object, context: object, taskdAttempt: object) => ({
  take: [
    {
      ...lease,
      arguments: Buffer.from('0'),
      ...run,
      context: {
        runId: '3:4',
        app: 'shop',
        job: '',
        attempt: 2,
        createdMs: 1,
        dueMs: 2,
        traceparent: '',
        ...context,
        taskdAttempt: { flow: { start: origin }, related: {}, ...taskdAttempt },
      },
    },
  ],
});
const bare = {
  ...lease,
  id: '3:4',
  stableId: stableId(origin),
  app: 'shop',
  arguments: 0,
  job: null,
  attempt: 2,
  created: iso(1),
  due: iso(2),
  deadline: null,
  traceparent: null,
};
const links = { part: { parent: '3:1', index: 0, total: 2 }, parts: { total: 3, succeeded: 2, failed: 1 } };
const journal = (start: object) =>
  taken({ stored: { steps: [], entries: 0, undos: [] } }, {}, { flow: { start: { ...origin, ...start } } });
testRows('a taken run has its links and the state of its journal, if it has any', { request: 'POST /workers/w/take' }, [
  { fakes: taken({}, { labels: {} }, {}), sent: { take: [[], 30_000, 'gone'] }, json: { runs: [bare] } },
  {
    fakes: taken(
      { isAhead: true, batch: 5 },
      { ...links, deadline: 9 },
      {
        related: {
          after: {
            a: { runId: '1:1', fireMs: 3, value: Buffer.from('false') },
            b: { runId: '1:2', value: Buffer.of() },
          },
        },
      },
    ),
    json: {
      runs: [
        {
          ...bare,
          ...links,
          deadline: iso(9),
          beginWithinMs: 100,
          batch: 5,
          after: { a: { runId: '1:1', value: false, fire: iso(3) }, b: { runId: '1:2', value: null } },
        },
      ],
    },
  },
  { fakes: journal({ seenEntries: 1 }), has: { runs: [{ steps: [], isResumed: true }] } },
  { fakes: journal({ seenEntries: 1, isNewAttempt: true }), has: { runs: [{ isResumed: false }] } },
]);

const reported = (body: object, failure: object): Row => ({
  ...post('reports', body),
  sent: { failed: [7, { errorCopy: '', isFinal: false, ...failure }] },
});
const throttle = {
  outcome: taskd.Outcome.OUTCOME_FAILED,
  error: 'the service takes no calls now',
  retryAfterMs: 5_000,
  throttle: '',
};
testRows(
  'a report has either a result or an error, and both may be empty',
  { fakes: { succeeded: {}, failed: {}, throttle: {}, suspend: {} } },
  [
    ...[...falsyValues, null, undefined].map((result) => ({
      ...post('reports', { result, error: null, throttle: false }),
      sent: { succeeded: [7, bytes(JSON.stringify(result) ?? '')] },
    })),
    reported({ error: '', result: null, retryAfterMs: 0 }, { error: 'failed without a message', retryAfterMs: 0 }),
    reported({ error: '429', throttle: true }, { error: '429', throttle: { ...throttle, error: '429' } }),
    { ...post('throttles', {}), sent: { throttle: [7, throttle] } },
    {
      ...post('suspensions', { throttle: true, error: '', knownEntries: 3 }),
      sent: { suspend: [7, throttle, 3, {}] },
    },
    { ...post('suspensions', { error: '429' }), status: 400 },
    ...[{ result: 0, error: '' }, { final: true }, { retryAfterMs: 0 }, { throttle: true, final: true }].map(
      (body) => ({ ...post('reports', body), status: 400 }),
    ),
  ],
);

testRows('progress and output may be 0', { fakes: { log: {}, emit: 99 } }, [
  { ...post('logs', { progress: 0 }), sent: { log: [7, '', 0] } },
  {
    ...post('output', { index: 2, values: [{ value: 0 }, { value: null }] }),
    sent: { emit: [7, 2, [{ value: bytes('0') }, { value: bytes('null') }]] },
    json: { roomBytes: 99 },
  },
]);

const resumable = {
  ...{ succession: {}, 'lookahead.want': {}, poll: [], end: (token: number) => token !== 1 },
  ...{ stopping: () => [3, 4], mayFinishStep: (token: number) => token === 4, unstored: () => [2, 5] },
  hasTimedOut: (token: number) => token === 3,
};
const reports = [{ leaseToken: 1 }, { leaseToken: 2, result: 2 }];
testRows(
  'an exchange says what became of each run, and a wrong one ends none',
  { request: 'POST /workers/w/exchange' },
  [
    {
      body: { reports, waitMs: 9 },
      fakes: resumable,
      sent: { end: [2, bytes('2')], poll: [9, 'gone', true], 'lookahead.want': [0] },
      json: { runs: [], stop: [3, 4], timedOut: [3], finishStep: [4], refused: [1], unstored: [2, 5] },
    },
    {
      body: { reports: [...reports, { leaseToken: 3, final: true }] },
      fakes: resumable,
      status: 400,
      sent: { end: undefined },
    },
    { body: { reports }, status: 400 },
  ],
);

const name = 'a';
const fakes = { add: { step: {} } };
const stored = (path: 'steps' | 'sleeps' | 'waits', body: object, step: object): Row => ({
  ...post(path, { name, ...body }),
  sent: { add: [{ steps: 'step', sleeps: 'sleep', waits: 'waitFor' }[path], { name, traceparent: null, ...step }, 1] },
});
testRows('a step keeps falsy values, and its delay and error are limited', { fakes }, [
  ...[...falsyValues, null, undefined].map((result) =>
    stored('steps', { result, error: null }, { kind: STEP_KIND_RESULT, value: bytes(JSON.stringify(result) ?? '') }),
  ),
  stored('steps', { error: 'no', result: null, retryAfterMs: 0 }, { kind: STEP_KIND_RETRY, error: 'no', delayMs: 0 }),
  stored(
    'steps',
    { error: 'no', retryAfterMs: 2 ** 50 },
    { kind: STEP_KIND_RETRY, error: 'no', delayMs: retryDelayMsMax },
  ),
  stored('steps', { error: 'x '.repeat(3_000) }, { kind: STEP_KIND_FAILURE, error: 'x '.repeat(2_048), errorCopy: '' }),
  stored('sleeps', { delayMs: 0 }, { kind: STEP_KIND_SLEEP, delayMs: 0 }),
  stored('sleeps', { until: iso(-5) }, { kind: STEP_KIND_SLEEP, untilMs: 0 }),
  stored('waits', { timeoutMs: 0 }, { kind: STEP_KIND_WAIT, delayMs: 0 }),
  ...[
    post('steps', { name, result: 0, error: 'no' }),
    post('steps', { name, errorFields: {} }),
    post('sleeps', { name }),
    post('sleeps', { name, delayMs: 0, until: iso(1) }),
    post('calls', { name, run: { processor: 'p', app: '' } }),
  ].map((row) => ({ ...row, status: 400 })),
]);

const told = (kind: string, state: string, step: object, others: object, json: object): Row => ({
  fakes: { add: { step: { name, kind, state, startedMs: 1, endedMs: 2, ...step }, isSeen: true, ...others } },
  json: { name, kind, state, value: null, error: null, isSeen: true, ...json },
});
const times = { started: iso(1), ended: iso(2) };
const wait = { signal: 'paid', number: 2 };
const retry = { tries: 2, isDue: false, idempotencyKey: 'k' };
testRows('a stored step has the fields of its kind', post('steps', { name }), [
  told('step', 'waiting', { error: 'no' }, { retry }, { error: 'no', ...retry }),
  told('call', 'succeeded', { child: { runId: '3:9' } }, {}, { child: '3:9' }),
  told('sleep', 'waiting', {}, {}, {}),
  told('sleep', 'succeeded', { startedMs: 0 }, { outcome: { value: Buffer.of(), traceparent: '' } }, { ended: iso(2) }),
  told('waitFor', 'timed-out', {}, {}, times),
  told(
    'waitFor',
    'succeeded',
    {},
    { wait, outcome: { value: Buffer.from('0'), traceparent: 'span' } },
    { ...wait, ...times, value: 0, traceparent: 'span' },
  ),
]);

t.test("a child's parent span is that of the body, or else that of the header", async (t) => {
  const [inBody, inHeader] = ['1', '2'].map((digit) => `00-${digit.repeat(32)}-${digit.repeat(16)}-01`);
  for (const traceparent of [inBody, undefined]) {
    const sent: Values = {};
    await ask(
      { ...post('calls', { name, traceparent, run: { processor: 'p' } }), fakes, call: { traceparent: inHeader } },
      sent,
    );
    t.equal(sent['add'][1].child.traceparent, traceparent ?? inHeader);
  }
});
