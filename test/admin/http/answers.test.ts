/**
 * Checks that the fields of the protocol's answers arrive in the HTTP API's JSON, which the library makes from them.
 * A real cluster has equal values in most fields, so these tests replace them with distinct ones on their way.
 */
import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { Codec } from '../../../src/net/wire/methods.js';
import { described } from '../../support/options/description.js';
import { pathsIn } from '../../support/options/paths.js';
import type { Values } from '../../support/options/row.js';
import { openStage } from '../../support/options/stage.js';
import { dailyJob, waitingRun } from '../../support/options/table/hooks.js';
import { traceparent } from '../../support/options/table/samples.js';
import { jobSettings } from '../../support/options/table/settings.js';
import t, { type Test } from '../../support/tap.js';

interface Case {
  readonly message: Codec<Values>;
  readonly sent: object;
  readonly json: object;
  /** Described fields that can't be in this answer together with the others. */
  readonly lacks?: readonly string[];
}

const stage = await openStage(t);
const app = 'shop';
const variables = {
  app,
  group: 'billing',
  topic: 'orders',
  ...(await dailyJob(stage, { app })),
  ...(await waitingRun(stage, { app })),
};
const { topicId } = await stage.client.topics.create('orders', { partitions: 1 });
await stage.client.groups.reset('billing', { topic: 'orders', to: 'earliest' });
const [shard] = variables.id.split(':');

const iso = (ms: number): string => new Date(ms).toISOString();
const texts = (names: string): object => Object.fromEntries(names.split(' ').map((name) => [name, `some ${name}`]));
const numbers = (names: string): object => Object.fromEntries(names.split(' ').map((name, i) => [name, 101 + i]));

const { DEAD, RUNNING } = taskd.RunState;
const waitReason = { code: 'waiting' };
const run = {
  ...texts('app job processor error waitsFor'),
  ...numbers('attempt attemptsMax lost stops priority timeoutMs outputCount'),
  ...{ delaysMs: [1, 2], isErased: true, waitReason },
};
const links = { key: 'k', ordered: true, parts: numbers('total succeeded failed') };
const job = {
  ...texts('app name refusal warning problem waitsFor'),
  ...numbers('version fires skipped'),
  ...{ paused: true, failing: true, waitReason, problemReason: { code: 'broken' } },
  ...{ isDeclared: true, pausedBy: 'a pause', pauseReason: { code: 'appPaused' } },
};
const stats = {
  ...numbers(
    'scheduled ready running retryWait dead submittedTotal succeededTotal failedAttemptsTotal lostTotal cancelledTotal expiredTotal replayedTotal throttledTotal refusedTotal undoIncompleteTotal',
  ),
  throttles: [{ scope: 'budget', name: 'plan', value: 'acme', untilMs: 9 }],
  workers: [
    {
      ...texts('workerId peer zone'),
      ...numbers('incarnation busy slots leases capacity'),
      ...{ processors: ['p'], tags: ['gpu'], lacks: ['q'], anyProcessor: true, isOrphaned: true },
      batches: [{ processor: 'p', size: 5, waitMs: 6 }],
      heldBack: [{ ...texts('processor error'), ...numbers('failures sinceMs') }],
    },
  ],
};
const pausedWorkers = [{ ...texts('workerId'), sinceMs: 4 }];
const budget = { name: 'tokens', ...numbers('version spent inUse waiting') };
const limits = { concurrency: 3, rate: { count: 4, perMs: 5 } };
const own = { concurrency: 7, rate: { count: 8, perMs: 9 } };
const failure = { ...texts('app job processor error'), count: 3, texts: [{ error: 'no', count: 2 }] };
const alarm = {
  kind: 'backlog',
  ...texts('app job processor error worker calendar group topic text'),
  ...numbers('limit ready'),
  reason: { code: 'lastRunDead' },
  receivers: ['chat'],
};
const attempt = { errorClass: 'shop.Declined', step: 'pay', attempt: 2, isLost: true, error: 'gone' };
const member = { ...texts('memberId instanceId clientId host'), topics: ['orders'] };
const offsets = { ...texts('topic memberId'), ...numbers('partition committed logStart logEnd'), lag: 7 };
const partition = { partition: 0, problem: 'damaged', ...numbers('term logStart logEnd highWatermark bytes') };
const config = { ...numbers('retentionMs retentionBytes flushIntervalMs'), retryDelaysMs: [1, 2] };
const topic = { topicId, name: 'orders', partitions: 1, replicas: 3, internal: true, config };
const leader = { host: '127.0.0.1', port: Number(stage.servers.split(':')[1]) };

const cases: Record<string, Case> = {
  getRun: {
    message: taskd.RunView,
    sent: {
      ...run,
      ...{
        shard: 3,
        run: 4,
        replayOf: 5,
        duplicateOf: 2,
        state: DEAD,
        workerId: 'w',
        arguments: Buffer.from('[1]'),
        result: Buffer.from('2'),
        status: Buffer.from('3'),
      },
      ...{ dueMs: 1, createdMs: 2, startedMs: 3, endedMs: 4, progress: 0.5, unreadSignals: 5, restarts: 6 },
      ...{ hasMarks: true, isUndoIncomplete: true, refusedSignals: 7 },
      awaitedSignals: [{ name: 'paid', about: 'x', dueMs: 8 }],
      links: {
        ...{ ...links, fireMs: 5, caller: 6, callerShard: 7, inputs: [{ of: { job: 'load' }, shard: 8, run: 9 }] },
        ...{ labels: [{ name: 'a', value: 'b' }], uses: [{ name: 'tokens', cost: 5 }] },
      },
    },
    json: {
      ...run,
      ...{ id: '3:4', replayOf: '3:5', duplicateOf: '3:2', state: 'DEAD', worker: 'w', arguments: [1], result: 2 },
      ...{ due: iso(1), created: iso(2), started: iso(3), ended: iso(4), progress: 0.5 },
      ...{ status: 3, unreadSignals: 5, restarts: 6, hasUndo: true, isUndoIncomplete: true, refusedSignals: 7 },
      awaitedSignals: [{ name: 'paid', about: 'x', due: iso(8) }],
      ...{ ...links, fire: iso(5), caller: '7:6', after: { load: '8:9' }, labels: { a: 'b' }, uses: { tokens: 5 } },
    },
    lacks: [
      // An erased run has none. test/client/jobs/run-settings.test.ts has each of them.
      'settings',
      // test/client/jobs/run-remedies.test.ts has these two.
      'taskSettings',
      'replayedAs',
      'part',
      'argumentsBase64',
      'argumentsArtifact',
      'resultArtifact',
      'argumentsBytes',
      'resultBytes',
      'warning',
    ],
  },
  getJob: {
    message: taskd.JobView,
    sent: {
      ...{ ...job, shard: 3, nextFireMs: 1, lastEndedMs: 2, arguments: Buffer.of(255) },
      ...{ recentRuns: [{ run: 4, state: DEAD }], currentRun: { run: 5, state: RUNNING } },
      ...{ skips: [{ reason: taskd.SkipReason.SKIP_MISSED, fireMs: 3, count: 6 }], skippedByReason: [1, 2, 3, 4] },
    },
    json: {
      ...{ ...job, nextFire: iso(1), lastEnded: iso(2), argumentsBase64: '/w==' },
      ...{ recentRuns: [{ id: '3:4', state: 'DEAD' }], currentRun: { id: '3:5', state: 'RUNNING' } },
      skips: [{ reason: 'missed', fire: iso(3), count: 6 }],
      skippedBy: { overlap: 1, missed: 2, merged: 3, clock: 4 },
    },
    // options.test.ts checks the settings in the answers, and runs-by-name.long.test.ts those of a task.
    lacks: [...Object.keys(jobSettings), 'argumentsArtifact', 'taskSettings'],
  },
  getApp: {
    message: taskd.AppStatsResponse,
    sent: { ...stats, pausedWorkers, paused: { wholeApp: true, processors: ['p'] } },
    json: {
      ...stats,
      workers: [{ ...stats.workers[0], isPaused: true }],
      pausedWorkers,
      paused: { app: true, processors: ['p'] },
    },
  },
  listBudgets: {
    message: taskd.AppSettingsResponse,
    sent: {
      budgets: [
        {
          ...budget,
          limits: { ...limits, per: 'tenant' },
          ownValues: 6,
          throttledUntilMs: 1,
          isExhausted: true,
          waitingValues: ['acme'],
        },
        { ...budget, limits: { ...limits, per: 'tenant' }, value: 'acme', ownLimits: own },
      ],
    },
    json: {
      budgets: [
        {
          ...budget,
          ...limits,
          per: 'tenant',
          ownValues: 6,
          throttledUntil: iso(1),
          isExhausted: true,
          waitingValues: ['acme'],
        },
        { ...budget, ...limits, per: 'tenant', for: 'acme', own },
      ],
    },
  },
  listFailures: {
    message: taskd.ListFailuresResponse,
    sent: {
      total: 8,
      unread: 5,
      retrying: 7,
      groups: [{ ...failure, retrying: 6, id: 255, lastRun: 4, isPartial: true, firstMs: 1, lastMs: 2 }],
    },
    json: {
      ...{ total: 8, unread: 5, retrying: 7, problems: [] },
      groups: [
        {
          ...failure,
          retrying: 6,
          id: '0000000000ff',
          lastRun: `${shard}:4`,
          partial: true,
          first: iso(1),
          last: iso(2),
        },
      ],
    },
  },
  listAlarms: {
    message: taskd.ListAlarmsResponse,
    sent: {
      more: 6,
      schedulerAlarms: [{ kind: 'stalled', server: 's', sinceMs: 3, problems: ['a', 'b'] }],
      alarms: [{ ...alarm, shard: 3, run: 4, sinceMs: 1 }],
      receivers: [{ receiver: 'mail', error: 'refused', waiting: 5, failingSinceMs: 2 }],
    },
    json: {
      more: 6,
      alarms: [
        { kind: 'stalled', server: 's', since: iso(3), error: 'a\nb', receivers: ['mail'] },
        { ...alarm, run: '3:4', since: iso(1) },
      ],
      receivers: [{ name: 'mail', error: 'refused', waiting: 5, failingSince: iso(2) }],
    },
  },
  getTimeline: {
    message: taskd.ReadStepsResponse,
    sent: {
      length: 12,
      isIdle: true,
      entries: [
        {
          id: 1,
          appendMs: 10,
          step: { kind: taskd.StepKind.STEP_KIND_RETRY, name: 'pay', error: 'no', ranMs: 3, delayMs: 1 },
        },
        {
          id: 2,
          appendMs: 20,
          step: { kind: taskd.StepKind.STEP_KIND_RESULT, name: 'pack', value: Buffer.from('1'), ranMs: 4 },
        },
        { id: 3, appendMs: 30, step: { kind: taskd.StepKind.STEP_KIND_SLEEP, name: 'nap', delayMs: 5 } },
        {
          id: 4,
          appendMs: 40,
          childRun: '3:9',
          step: { kind: taskd.StepKind.STEP_KIND_CALL, name: 'ship', child: { processor: 'p' } },
        },
        {
          id: 5,
          appendMs: 50,
          step: { kind: taskd.StepKind.STEP_KIND_WAIT, name: 'any', signalNames: ['a', 'b'], about: 'y' },
        },
        { appendMs: 60, step: { kind: taskd.StepKind.STEP_KIND_SIGNAL, closes: 5, signalName: 'b' } },
        { id: 6, appendMs: 70, step: { kind: taskd.StepKind.STEP_KIND_RESULT, name: 'state', isStatus: true } },
        { id: 7, appendMs: 80, step: { kind: taskd.StepKind.STEP_KIND_MARK, name: 'room' } },
        { id: 8, appendMs: 81, step: { kind: taskd.StepKind.STEP_KIND_RESULT, name: 'room' } },
        { id: 9, appendMs: 82, step: { kind: taskd.StepKind.STEP_KIND_MARK, name: 'car' } },
        { id: 10, appendMs: 83, step: { kind: taskd.StepKind.STEP_KIND_RESULT, name: 'undo', undoes: 7 } },
        { id: 11, appendMs: 84, step: { kind: taskd.StepKind.STEP_KIND_MARK, name: 'bus' } },
      ],
      inbox: [{ appendMs: 6, step: { name: 'paid', about: 'x' } }],
      attempts: [
        { ...attempt, startedMs: 1, endedMs: 2, retryMs: 3 },
        { throttles: 7, error: 'busy', startedMs: 4, endedMs: 5 },
      ],
    },
    json: {
      steps: [
        { name: 'pay', kind: 'step', state: 'waiting', tries: 1, outcome: 'no', due: iso(11) },
        { name: 'pack', state: 'succeeded', started: iso(16), ended: iso(20), outcome: '1' },
        { name: 'nap', kind: 'sleep', started: iso(30), due: iso(35) },
        { name: 'ship', kind: 'call', child: { processor: 'p', id: '3:9' } },
        { name: 'any', signals: ['a', 'b'], signal: 'b', about: 'y' },
        { name: 'state', role: 'status' },
        { name: 'room', hasUndo: true, isUndone: true },
        { name: 'car', isUnknown: true },
        { undoes: 'room' },
        { name: 'bus', isUnknown: true },
      ],
      inbox: [{ name: 'paid', about: 'x', sent: iso(6) }],
      attempts: [{ ...attempt, started: iso(1), ended: iso(2), retry: iso(3) }],
      throttles: { count: 7, error: 'busy', first: iso(4), last: iso(5) },
    },
  },
  getGroup: {
    message: taskd.DescribeGroupResponse,
    sent: {
      summary: { name: 'billing', state: taskd.GroupState.GROUP_STATE_MOVING, assignor: 'range' },
      members: [
        { ...member, beatAgeMs: 9, owned: [{ topicId, partitions: [2] }], assigned: [{ topicId, partitions: [2] }] },
      ],
      offsets: [{ ...offsets, topicId }],
    },
    json: {
      ...{ name: 'billing', state: 'MOVING', assignor: 'range', lag: 7, partitions: [offsets] },
      members: [{ ...member, heardAgoMs: 9, partitions: [{ topic: 'some topic', partition: 2 }] }],
    },
  },
  getTopic: {
    message: taskd.DescribeTopicsResponse,
    sent: { topics: [{ ...topic, leaders: [leader] }], partitions: [{ ...partition, topicId }] },
    json: { ...topic, configured: config, states: [{ ...partition, leader: stage.servers }] },
  },
};

function replaceFields(t: Test, message: Codec<Values>, fields: object): void {
  const { decode } = message;
  message.decode = (...args) => decode(message.encode({ ...decode(...args), ...fields }).finish());
  t.teardown(() => void (message.decode = decode));
}

for (const [id, { message, sent, json, lacks = [] }] of Object.entries(cases)) {
  t.test(`each field of ${id} arrives`, async (t) => {
    const { path, answerFields } = described.get(id)!;
    replaceFields(t, message, sent);
    t.has(
      await stage.http(
        'GET',
        path.replace(/\{(\w+)\}/g, (_, name) => variables[name]),
      ),
      json,
    );
    const expected = pathsIn(json);
    const unchecked = answerFields.filter(
      (field) => !/Types(AreOld)?$/.test(field) && !expected.includes(field) && !lacks.includes(field.split('.')[0]!),
    );
    t.same(unchecked, [], 'the case has all described fields');
  });
}

t.test("each field of a chart's point arrives", async (t) => {
  const same = numbers('succeeded failed waitMaxMs durationMaxMs');
  replaceFields(t, taskd.ChartStep, { ...same, started: 2, waitSumMs: 10, durationSumMs: 14 });
  t.has((await stage.http('GET', '/chart')).points[0], { ...same, waitMeanMs: 5, durationMeanMs: 7 });
});

t.test("each field of a worker's run arrives", async (t) => {
  const same = { job: 'nightly', attempt: 3, budgets: ['tokens'], traceparent: traceparent.value };
  const { id } = await stage.client.runs.submit(app, { processor: 'mail', arguments: [1], timeoutMs: 3_600_000 });
  const sentLinks = { key: 'k', fireMs: 3, caller: 6, callerShard: 7, labels: [{ name: 'a', value: 'b' }] };
  replaceFields(t, taskd.Dispatch, { ...same, createdMs: 1, dueMs: 2, links: sentLinks });
  const worker = await stage.http('POST', `/apps/${app}/workers`, { processors: ['mail'] });
  const [taken] = (await stage.http('POST', `/workers/${worker.id}/take`, {})).runs;
  t.has(taken, {
    ...{ ...same, id, app, processor: 'mail', arguments: [1], key: 'k', caller: '7:6', labels: { a: 'b' } },
    ...{ created: iso(1), due: iso(2), fire: iso(3) },
  });
  t.ok(Date.parse(taken.deadline) > Date.now());
});
