/** The sections of docs/internals/benchmarks.md: what each measures, and the rows and columns of its table. */
import type { BenchResult } from './contract.js';
import { threeBrokersDurability } from './three-brokers.js';

/** One row of a table. Its figures are the metrics whose names begin with `prefix`. */
export interface Side {
  readonly name: string;
  readonly prefix: string;
  /** What is on disk before an answer, or another condition of the measurement. */
  readonly terms: string;
  readonly isRival?: boolean;
}

export interface Section {
  readonly title: string;
  /** The arguments of each `npm run bench` in a round, by the prefix that its metrics get. */
  readonly commands: Readonly<Record<string, string>>;
  /** Set if the benchmark repeats its measurement itself, and so runs only once. Says how, for the page. */
  readonly ownRounds?: string;
  readonly load: string;
  /** The heading of each column, by metric. The first metric is compared with that of the first side. */
  readonly columns: Readonly<Record<string, string>>;
  readonly termsHeading: string;
  /** The prefixes of the sides whose ratios the page states in words. */
  readonly pairs?: readonly (readonly [string, string])[];
  sides(config: BenchResult['config']): readonly Side[];
}

export const roundsOf = ({ ownRounds }: Section): number => (ownRounds === undefined ? 3 : 1);

/** What the better side does, for each metric of a table that has a rival. */
export const advantages: Readonly<Record<string, string>> = {
  runsPerSec: 'completes more runs per second',
  submitsPerSec: 'submits more runs per second',
  drainsPerSec: 'executes more runs per second',
  recordsPerSec: 'stores more records per second',
  callsPerSec: 'makes more calls per second',
  cpuUsPerRun: 'needs less CPU time per run',
  busiestCpuUsPerRun: 'needs less CPU time per run in its busiest server',
  cpuUsPerSubmit: 'needs less CPU time per submit',
  cpuUsPerCall: 'needs less CPU time per call',
  cpuUsPerEnqueue: 'needs less CPU time per `enqueue`',
  cpuUsPerAwaitedRun: 'needs less CPU time per awaited run',
  cpuUsPerChild: 'needs less CPU time per child',
  cpuUsPerStep: 'needs less CPU time per step',
  cpuUsPerAskOf100: 'needs less CPU time for each of 100 asks',
  cpuUsPerAskOf500: 'needs less CPU time for each of 500 asks',
  cpuUsPerCallOf100: 'needs less CPU time for each of 100 calls',
  cpuUsPerCallOf500: 'needs less CPU time for each of 500 calls',
  cpuUsPerSleepOf100: 'needs less CPU time for each of 100 sleeps',
  cpuUsPerSleepOf500: 'needs less CPU time for each of 500 sleeps',
  importCpuMs: 'needs less CPU time to load',
  submitMs: 'submits a run sooner',
  aloneP50ms: 'completes a single run sooner',
  p50ms: 'answers sooner at the median',
  p99ms: 'answers sooner at the 99th percentile',
  startP50ms: 'starts a run sooner at the median',
  startP90ms: 'starts a run sooner at the 90th percentile',
  startP99ms: 'starts a run sooner at the 99th percentile',
};

const taskd = (terms: unknown): Side => ({ name: 'taskd', prefix: '', terms: String(terms) });
const withTls = (terms: unknown): Side => ({ name: 'taskd with TLS and tokens', prefix: 'tls.', terms: String(terms) });
const rival = (name: string, prefix: string, terms: string): Side => ({ name, prefix, terms, isRival: true });

const synced = 'fdatasync before every ack';
const syncedRedis = 'appendfsync always: a sync before each answer';
const syncedPostgres = 'PostgreSQL with fsync and synchronous_commit';
const restate = rival('Restate 1.8', 'restate.', 'one partition, which syncs its log');
const celery = rival('Celery 5 on Redis', 'celery.', `${syncedRedis}; late acknowledgements`);
const awaitedRivals = [
  rival('BullMQ on Redis', 'bullmq.', syncedRedis),
  rival('BullMQ on PostgreSQL', 'bullmq-postgres.', syncedPostgres),
  restate,
];
const awaitedPeers = '--peer bullmq,bullmq-postgres,restate';
const production: Side = {
  name: 'taskd on three brokers with TLS and keys',
  prefix: 'production.',
  terms: threeBrokersDurability,
};
const largeSizes = [60, 100, 1_000].map((kb) => ({ kb, prefix: `kb${kb}.` }));
const rate = { runsPerSec: 'runs/s', cpuUsPerRun: 'CPU µs per run' };
const busiest = { busiestCpuUsPerRun: 'of that, the busiest server' };

const bullmq: readonly Side[] = [
  rival('BullMQ on Redis', 'bullmq.always.', syncedRedis),
  rival('BullMQ on Redis', 'bullmq.everysec.', 'appendfsync everysec: a crash can lose a second'),
];

/** `bench produce` describes each peer as "SERVER: DURABILITY", or as "unavailable: REASON". */
function producers(config: BenchResult['config']): Side[] {
  const peers = Object.entries(config).filter(([key]) => key.startsWith('peers.'));
  return [
    taskd(config['durability']),
    ...peers.map(([key, text]) => {
      const peer = key.slice('peers.'.length);
      const [server, ...terms] = String(text).split(': ');
      return rival(server === 'unavailable' ? peer : server!, `${peer}.`, terms.join(': '));
    }),
  ];
}

const produced = {
  columns: { recordsPerSec: 'records/s', p50ms: 'median, ms', p99ms: '99th percentile, ms' },
  termsHeading: 'durability',
  sides: producers,
};

export const sections: readonly Section[] = [
  {
    title: 'Awaited runs',
    commands: {
      'keys.': 'awaited --seconds 5 --keys',
      '': `awaited --seconds 5 ${awaitedPeers}`,
      'production.': 'awaited --seconds 5 --replicas 3 --tls --keys',
      'kafka.': 'awaited --seconds 5 --kafka 1 --warm-up 20',
    },
    load:
      'Each run has 1 KB of arguments and a result of 200 bytes, which the caller awaits and checks. 256 runs are in ' +
      'flight. With keys, each run has an idempotency key, and one of 1,000 concurrency keys. With TLS, the client also ' +
      "has a token. The rivals run on one server, without keys and TLS. Each side warms up for 5 s, and Kafka's JVM for " +
      '20 s before that. With BullMQ on PostgreSQL, the caller takes the result from the worker in its own process, ' +
      'which saves a trip. In production each server has its own machine, so the busiest one sets the limit.',
    columns: { ...rate, ...busiest },
    termsHeading: 'durability',
    pairs: [
      ['', 'bullmq.'],
      ['keys.', ''],
      ['production.', 'bullmq.'],
    ],
    sides: (config) => [
      taskd(synced),
      { name: 'taskd with keys', prefix: 'keys.', terms: synced },
      production,
      { name: 'taskd on Kafka', prefix: 'kafka.', terms: String(config['kafka.durability']) },
      ...awaitedRivals,
    ],
  },
  {
    title: 'Runs with options',
    commands: { '': 'awaited --seconds 5 --options --peer bullmq' },
    load:
      'The same runs, each with two labels, an idempotency key, one of 1,000 ordered keys, and a budget. One of the ' +
      "labels is unique. BullMQ's jobs have only an id.",
    columns: rate,
    termsHeading: 'durability',
    pairs: [
      ['', 'plain.'],
      ['', 'bullmq.'],
    ],
    sides: () => [taskd(synced), { name: 'taskd without options', prefix: 'plain.', terms: synced }, awaitedRivals[0]!],
  },
  {
    title: 'Large arguments',
    commands: Object.fromEntries(
      largeSizes.map(({ kb, prefix }) => [prefix, `awaited --seconds 3 --concurrency 8 --kb ${kb} --peer bullmq`]),
    ),
    load:
      'Awaited runs with large arguments, eight in flight. Arguments of 60 KB are stored in the log, and larger ones as ' +
      'artifacts. Each run has other arguments.',
    columns: rate,
    termsHeading: 'durability',
    pairs: largeSizes.map(({ prefix }) => [prefix, `${prefix}bullmq.`]),
    // No side is marked as a rival, because only those of the same size can be compared.
    sides: () =>
      largeSizes.flatMap(({ kb, prefix }) => [
        { name: `taskd with ${kb} KB`, prefix, terms: synced },
        { name: `BullMQ on Redis with ${kb} KB`, prefix: `${prefix}bullmq.`, terms: syncedRedis },
      ]),
  },
  {
    title: 'One run at a time',
    commands: {
      'replicas.': 'awaited --seconds 15 --concurrency 1 --replicas 3',
      '': `awaited --seconds 15 --concurrency 1 ${awaitedPeers}`,
      'production.': 'awaited --seconds 15 --concurrency 1 --replicas 3 --tls --keys',
    },
    load:
      'The same runs, but the caller submits each after the result of the last. The time is from submit to result. ' +
      'Each side warms up for 15 s. Until V8 has compiled its code, taskd takes about twice as long.',
    columns: { p50ms: 'median, ms', p99ms: '99th percentile, ms', cpuUsPerRun: rate.cpuUsPerRun, ...busiest },
    termsHeading: 'durability',
    pairs: [['replicas.', '']],
    sides: () => [
      taskd(synced),
      { name: 'taskd on three brokers', prefix: 'replicas.', terms: threeBrokersDurability },
      production,
      ...awaitedRivals,
    ],
  },
  {
    title: 'Bulk',
    commands: { '': 'bulk --peer graphile,pg-boss' },
    load:
      '100,000 runs of 100 bytes are submitted to a new server, and then executed. The time ends when the last result ' +
      'is stored. Each run must arrive exactly once.',
    columns: { ...rate, submitsPerSec: 'submitted/s', drainsPerSec: 'executed/s' },
    termsHeading: 'durability',
    pairs: [['', 'graphile.']],
    sides: () => [
      taskd(synced),
      rival('graphile-worker with batching', 'graphile.', `${syncedPostgres}; a crash leaves jobs locked`),
      rival('pg-boss', 'pg-boss.', syncedPostgres),
    ],
  },
  {
    title: 'Python',
    commands: { '': 'python --only runs --runs 4000 --peer celery' },
    load:
      'A Python client submits 4,000 runs of 100 bytes, one after another. Then a worker with four child processes ' +
      'executes them, and their results are stored. The rate is that of the execution. Awaited runs and calls of ' +
      "Django's `enqueue` are also made one after another.",
    columns: {
      ...rate,
      submitMs: 'one submit, ms',
      cpuUsPerSubmit: 'CPU µs per submit',
      cpuUsPerEnqueue: 'per `enqueue`',
      cpuUsPerAwaitedRun: 'per awaited run',
    },
    termsHeading: 'durability',
    sides: () => [taskd(synced), celery],
  },
  {
    title: 'Python flows',
    commands: { '': 'python --only flows --pool thread --slots 32 --peer celery,dbos' },
    load:
      'Each figure is the CPU time in µs for one child, step or wait. One flow starts 1,000 children at once, which ' +
      'in Celery is a chord. 100 runs at once have three steps each. The other flows have 100 or 500 waits in a row: ' +
      'they answer an ask, call a child, or sleep for 1 ms. The worker has 32 slots. DBOS needs no worker, and ' +
      'executes its workflows in the process that starts them.',
    columns: {
      cpuUsPerChild: 'child',
      cpuUsPerStep: 'step',
      cpuUsPerAskOf100: 'ask of 100',
      cpuUsPerAskOf500: 'of 500',
      cpuUsPerCallOf100: 'call of 100',
      cpuUsPerCallOf500: 'of 500',
      cpuUsPerSleepOf100: 'sleep of 100',
      cpuUsPerSleepOf500: 'of 500',
    },
    termsHeading: 'durability',
    sides: () => [taskd(synced), celery, rival('DBOS 3.9', 'dbos.', syncedPostgres)],
  },
  {
    title: 'Steps',
    commands: { '': 'steps --seconds 6 --peer restate,dbos' },
    load: 'Each run has three durable steps, and the caller awaits and checks its result. 256 runs are in flight.',
    columns: { ...rate, aloneP50ms: 'median of one at a time, ms' },
    termsHeading: 'durability',
    sides: () => [taskd(synced), restate, rival('DBOS 5.3', 'dbos.', syncedPostgres)],
  },
  {
    title: 'At rest',
    commands: { '': 'idle' },
    ownRounds: 'Medians of three servers',
    load: 'A `taskd standalone` without work. Its CPU time and wake-ups are measured from 130 s after its start.',
    columns: {
      cpuPercent: '% of a core',
      wakeUpsPerSecond: 'wake-ups/s',
      cpuPercentWithWorker: '% with an idle worker',
      readyMs: 'ready, ms',
      taskctlMs: 'taskctl, ms',
    },
    termsHeading: 'data folder',
    sides: () => [taskd('new')],
  },
  {
    title: 'Importing the library',
    commands: { '': 'import --peer bullmq' },
    ownRounds: 'Medians of 21 processes for each side, in turns',
    load: 'A new process imports the library. The CPU time of a process that imports nothing is subtracted.',
    columns: { importCpuMs: 'CPU ms' },
    termsHeading: 'imports',
    sides: () => [
      taskd('`taskd/client` and `taskd/worker`'),
      rival('BullMQ alone', 'bullmq.', '`bullmq`, which loads its Redis client later'),
      rival('BullMQ with its Redis client', 'bullmq.ioredis.', '`bullmq` and `ioredis`'),
    ],
  },
  {
    title: 'Jobs',
    commands: { '': 'jobs --peer bullmq' },
    load: 'Empty processors, with 512 runs outstanding. No caller waits for a result.',
    columns: { runsPerSec: 'runs/s' },
    termsHeading: 'durability',
    sides: (config) => [taskd(config['durability']), ...bullmq],
  },
  {
    title: 'From submit to start',
    commands: { '': 'jobs --steady 20 --peer bullmq' },
    ownRounds: 'All times of 20 rounds in which the sides took turns of one second',
    load:
      'Empty processors, at 200 runs/s. Each side first runs at that rate for a minute, so that its code is compiled. ' +
      'The last row is the floor on this disk.',
    columns: { startP50ms: 'median, ms', startP90ms: '90th percentile, ms', startP99ms: '99th percentile, ms' },
    termsHeading: 'durability',
    sides: (config) => [
      taskd(config['durability']),
      bullmq[0]!,
      { name: 'a server that only syncs one write', prefix: 'echo.', terms: synced },
    ],
  },
  {
    title: 'Jobs that compute',
    commands: { '': 'jobs --compute 5 --concurrency 64 --peer bullmq' },
    load: 'Each run computes for 5 ms in a child process of the worker.',
    columns: { runsPerSec: 'runs/s' },
    termsHeading: 'durability',
    sides: (config) => [taskd(config['durability']), ...bullmq],
  },
  {
    title: 'Producing to one broker',
    commands: { '': 'produce --peer redis,nats,kafka' },
    load:
      'Records of 100 bytes, 200 in each call, 32 calls in flight. The times of the calls are measured at half of the ' +
      'rate that each system has reached. Each side warms up for 4 s, and Kafka for 20 s, because of its JVM.',
    ...produced,
  },
  {
    title: 'Producing to three brokers',
    commands: { '': 'produce --replicas 3 --peer nats,kafka' },
    load: 'The same load. All three servers share the cores and the disk.',
    ...produced,
  },
  {
    title: 'One record at a time, three brokers',
    commands: { '': 'produce --replicas 3 --inflight 1 --batch 1 --peer nats,kafka' },
    load: 'The producer waits for each acknowledgement before it sends the next record.',
    ...produced,
  },
  {
    title: 'Consuming',
    commands: { '': 'fetch --seconds 3 --tls' },
    load: 'One consumer reads records of 1 KiB from the page cache, and checks each CRC.',
    columns: { mbPerSec: 'MB/s', cpuSecPerGb: "broker's CPU seconds per GB" },
    termsHeading: 'how the bytes are sent',
    sides: (config) => [
      taskd(config['zeroCopy']),
      withTls('copied and encrypted'),
      { name: 'node:tls alone', prefix: 'bareTls.', terms: 'encrypted, without files or CRCs' },
    ],
  },
  {
    title: 'Small calls',
    commands: { '': 'rpc --seconds 3 --tls --peer grpc' },
    load: 'Calls between two processes, 64 in flight on one connection. Nothing is stored.',
    columns: { callsPerSec: 'calls/s', cpuUsPerCall: "client's CPU µs per call" },
    termsHeading: 'connection',
    sides: () => [taskd('TCP'), withTls('TLS'), rival('grpc-js', 'grpc', 'HTTP/2 without TLS')],
  },
];
