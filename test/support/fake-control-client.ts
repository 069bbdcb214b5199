import type { ControlClient } from '../../src/admin/operations/control-client.js';
import { fullTopicConfig } from '../../src/base/topic-config.js';
import type { ConsumerStats } from '../../src/client/consumer/consumer.js';
import type { DeadRecord } from '../../src/client/dead-records/dead-record.js';
import type { AlarmList } from '../../src/client/jobs/alarms.js';
import type { AppStats } from '../../src/client/jobs/apps.js';
import type { Chart } from '../../src/client/jobs/run-chart.js';
import type { RunLogLine } from '../../src/client/jobs/run-logs.js';
import type { GroupDescription } from '../../src/client/topics/groups.js';
import type { PartitionInfo, TopicInfo } from '../../src/client/topics/topics.js';
import type { Job } from '../../src/model/job.js';
import type { UnsuccessfulRun } from '../../src/model/run.js';

const jobsTopic: TopicInfo = {
  topicId: 2,
  name: 'taskd.jobs',
  partitions: 16,
  replicas: 1,
  internal: true,
  config: fullTopicConfig({}, true),
  configured: {},
};

const orders: TopicInfo = {
  topicId: 5,
  name: 'orders',
  partitions: 2,
  replicas: 1,
  internal: false,
  config: fullTopicConfig({ retentionMs: 3_600_000 }, false),
  configured: { retentionMs: 3_600_000 },
};
const state: PartitionInfo = {
  partition: 0,
  leader: '127.0.0.1:7400',
  term: 3,
  logStart: 10,
  logEnd: 20,
  highWatermark: 20,
  bytes: 3_000_000,
  problem: undefined,
};
const place = { partition: 1, offset: 17, appendTimestampMs: 5 };

export async function* lines(): AsyncGenerator<string> {
  yield 'first line';
  yield 'second';
}

export const nowMs: number = Date.UTC(2030, 0, 1);
const bytes = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));

export const run: UnsuccessfulRun = {
  id: '3:17',
  app: 'mail',
  job: '',
  processor: 'send',
  state: 'DEAD',
  attempt: 3,
  attemptsMax: 3,
  lost: 0,
  priority: 5,
  dueMs: nowMs - 90_000,
  createdMs: nowMs - 90_000,
  startedMs: nowMs - 5_000,
  endedMs: nowMs - 4_500,
  workerId: 'w1',
  arguments: bytes({ to: 'me' }),
  result: new Uint8Array(0),
  error: 'Error: no\u001b[31m such host\n  at send',
  waitsFor: '',
  value: undefined,
};

export const job: Job = {
  app: 'mail',
  name: 'digest',
  shard: 3,
  generation: 9,
  version: 12,
  attemptsMax: 3,
  delaysMs: [1_000],
  processor: 'send',
  arguments: bytes([1]),
  cron: '* * * * *',
  zone: '',
  timeoutMs: 0,
  priority: 5,
  paused: false,
  nextFireMs: nowMs + 30_000,
  fires: 7,
  skipped: 0,
  refusal: '',
  dialect: 'cron',
  problem: '',
  warning: '',
};

const chart: Chart = {
  ...{ stepMs: 60_000, completeSinceMs: nowMs + 1, isHistoryOff: false, backlogProblem: null },
  points: [
    {
      atMs: nowMs,
      succeeded: 2,
      failed: null,
      backlog: 3,
      waitMeanMs: 5,
      waitMaxMs: 9,
      durationMeanMs: 1,
      durationMaxMs: 2,
    },
  ],
};

export const logLines: readonly RunLogLine[] = [
  { timeMs: nowMs, attempt: 1, source: 'log', text: 'red \u001b[31m and <b>' },
  { timeMs: nowMs + 5, attempt: 2, source: 'progress', text: 'half', progress: 0.5 },
];

const billing: GroupDescription = {
  name: 'billing',
  state: 'STABLE',
  assignor: 'sticky',
  lag: 7,
  members: [],
  partitions: [
    { topic: 'orders', partition: 0, committed: 3, logStart: 0, logEnd: 10, lag: 7, memberId: 'm1' },
    { topic: 'orders', partition: 1, committed: undefined, logStart: 0, logEnd: 0, lag: 0, memberId: '' },
  ],
};

export const letter: DeadRecord = {
  id: 'dlq.billing.orders/2:17',
  group: 'billing',
  topic: 'orders',
  partition: 2,
  offset: 900,
  attempts: 5,
  firstError: 'Error: first',
  lastError: 'Error: no\u001b[31m such customer',
  firstFailedAtMs: nowMs - 60_000,
  lastFailedAtMs: nowMs - 5_000,
  deadAtMs: nowMs - 5_000,
  key: Buffer.from('k\u0007'),
  value: Buffer.from([0xff, 0xfe]),
  headers: { trace: Buffer.from('x') },
};

export const stats: AppStats = {
  ...{ scheduled: 1, ready: 2, running: 3, retryWait: 4, dead: 5, submittedTotal: 6, succeededTotal: 7 },
  ...{ failedAttemptsTotal: 8, lostTotal: 9, cancelledTotal: 10, expiredTotal: 12, replayedTotal: 11, workers: [] },
};

const preview = {
  partition: 1,
  key: undefined,
  value: Buffer.from(`\u001b[2J\n${'x'.repeat(4_000)}`),
  headers: {},
  valueBytes: 9_000,
  isCut: true,
};

const failureGroup = {
  ...{ id: '9f2c41d07be3', app: 'mail', job: '', processor: 'send', error: 'no\nhost', lastRun: '3:17' },
  texts: [{ error: 'no\nhost', count: 2 }],
  ...{ count: 2, isPartial: false, firstMs: nowMs - 9_000, lastMs: nowMs - 4_500 },
};

const alarms: AlarmList = {
  alarms: [
    {
      ...{ kind: 'dead', app: 'mail', job: '', processor: 'send', run: '3:17', sinceMs: nowMs - 4_500 },
      ...{ error: 'Error: no\u001b[31m such host\n  at send', limit: 0, ready: 0, receivers: ['chat'] },
    },
    {
      ...{ kind: 'noWorker', app: 'mail', job: '', processor: 'pack', run: '', sinceMs: nowMs - 90_000 },
      ...{ error: '', limit: 60_000, ready: 7, receivers: ['chat'] },
    },
  ],
  more: 3,
  receivers: [
    { name: 'chat', error: '', failingSinceMs: 0, waiting: 0 },
    { name: 'hook', error: 'the server answered with the HTTP status 500', failingSinceMs: nowMs - 60_000, waiting: 2 },
  ],
};

/** The state of a consumer that has nothing to do. */
const idle: ConsumerStats = {
  state: 'running',
  running: 0,
  oldestHandlerMs: 0,
  bufferedBytes: 0,
  handled: 0,
  failed: 0,
  resets: 0,
  partitions: [],
};

/** Creates a client that returns fixed answers and adds each call to `calls`. */
export function fakeClient(calls: unknown[][], failure?: Error): ControlClient {
  const answer =
    <T>(name: string, value: T) =>
    async (...parameters: unknown[]): Promise<T> => {
      calls.push([name, ...parameters]);
      if (failure !== undefined) throw failure;
      return value;
    };
  return {
    jobs: {
      ...({} as ControlClient['jobs']),
      put: answer('jobs.put', job),
      putAll: answer('jobs.putAll', [job]),
      get: answer('jobs.get', job),
      list: answer('jobs.list', [job]),
      search: answer('jobs.search', []),
      pause: answer('jobs.pause', job),
      resume: answer('jobs.resume', job),
      remove: answer('jobs.remove', undefined),
      update: answer('jobs.update', job),
      run: answer('jobs.run', { id: '3:18' }),
    } as ControlClient['jobs'],
    runs: {
      ...({} as ControlClient['runs']),
      submit: answer('runs.submit', { id: '3:18' }),
      get: answer('runs.get', run),
      list: answer('runs.list', [run]),
      cancel: answer('runs.cancel', run),
      retryNow: answer('runs.retryNow', run),
      catchUp: answer('runs.catchUp', run),
      result: answer('runs.result', run),
      logPage: answer('runs.logPage', { lines: logLines, next: '7', isComplete: false }),
      chart: answer('runs.chart', chart),
      historyPage: answer('runs.historyPage', { runs: [run], next: '7' }),
      history: async function* (...parameters) {
        calls.push(['runs.history', ...parameters]);
        if (failure !== undefined) throw failure;
        yield run;
      },
      logs: async function* (...parameters) {
        calls.push(['runs.logs', ...parameters]);
        if (failure !== undefined) throw failure;
        yield* logLines;
      },
    },
    dead: {
      ...({} as ControlClient['dead']),
      list: answer('dead.list', [run]),
      failures: answer('dead.failures', { groups: [failureGroup], total: 2, unread: 0, problems: [] }),
      get: answer('dead.get', run),
      replay: answer('dead.replay', { id: '3:19' }),
    },
    apps: {
      ...({} as ControlClient['apps']),
      list: answer('apps.list', [{ name: 'mail', appId: 1, shard: 3 }]),
      stats: answer('apps.stats', stats),
    },
    bulk: { runs: answer('bulk.runs', { ids: [run.id] }) } as unknown as ControlClient['bulk'],
    budgets: {} as ControlClient['budgets'],
    tasks: {} as ControlClient['tasks'],
    outboxLink: {} as ControlClient['outboxLink'],
    calendars: {} as ControlClient['calendars'],
    // test/e2e/artifacts.long.test.ts tries these commands with a real server.
    artifacts: {} as ControlClient['artifacts'],
    audit: { list: answer('audit.list', { entries: [] }) },
    problems: {
      list: answer('problems.list', {
        problems: [
          {
            ...{
              kind: 'lastRunDead',
              app: 'shop',
              job: 'nightly',
              runs: ['3:4'],
              sinceMs: 1,
              error: 'no\u001b[2J file',
            },
            ...{ text: 'its last run is dead', reason: { code: 'lastRunDead' } },
          },
        ],
        omitted: 2,
      } as const),
    },
    alarms: {
      list: answer('alarms.list', alarms),
      test: answer('alarms.test', undefined),
    },
    topics: {
      list: answer('topics.list', [jobsTopic]),
      create: answer('topics.create', orders),
      alter: answer('topics.alter', orders),
      remove: answer('topics.remove', undefined),
      latestRecords: answer('topics.latestRecords', {
        records: [{ ...preview, offset: 7, timestampMs: 1_764_120_000_000 }],
        isPartial: true,
      }),
      delayedRecords: answer('topics.delayedRecords', {
        records: [
          { ...preview, value: Buffer.from([255]), delayedId: '2:5:1:1764120000000:9', deliverAtMs: 1_764_120_000_000 },
        ],
        total: 2,
        next: '2:5:1:1764120000000:9',
        isPartial: false,
      }),
      describe: answer('topics.describe', { ...orders, states: [state] }),
    },
    groups: {
      list: answer('groups.list', [{ name: 'billing', state: 'STABLE', members: 2, assignor: 'sticky' } as const]),
      describe: answer('groups.describe', billing),
      reset: answer('groups.reset', [{ partition: 0, from: undefined, to: 4 }]),
      remove: answer('groups.remove', undefined),
      removeAndListKept: answer('groups.remove', []),
      move: answer('groups.move', undefined),
    },
    deadRecords: {
      page: answer('deadRecords.page', { records: [letter], total: 1, next: undefined }),
      get: answer('deadRecords.get', letter),
      replay: answer('deadRecords.replay', { replayed: [letter.id], skipped: [] }),
      discard: answer('deadRecords.discard', { purged: [letter.id], skipped: [] }),
    },
    consumer: (options) => {
      calls.push(['consumer', options]);
      return {
        run: answer('consumer.run', undefined),
        runBatch: answer('consumer.runBatch', undefined),
        close: answer('consumer.close', undefined),
        stats: idle,
      };
    },
    producer: () => ({
      send: answer('send', place),
      room: () => Promise.resolve(),
      flush: () => Promise.resolve(),
    }),
    forRequest: () => fakeClient(calls, failure),
    cancelDelayed: answer('cancelDelayed', true),
    nodes: answer('nodes', [
      { service: 'taskd.broker', instanceId: 'n1', addresses: ['127.0.0.1:7400'], health: 'UP', metadata: {} },
    ]),
    close: answer('close', undefined),
  };
}
