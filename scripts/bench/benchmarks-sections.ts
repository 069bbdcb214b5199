/** The sections of docs/internals/benchmarks.md: what each measures, and the rows and columns of its table. */
import type { BenchResult } from './bench.js';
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
  readonly rounds: number;
  readonly load: string;
  /** The heading of each column, by metric. The first metric is compared with that of the first side. */
  readonly columns: Readonly<Record<string, string>>;
  readonly termsHeading: string;
  sides(config: BenchResult['config']): readonly Side[];
}

const taskd = (terms: unknown): Side => ({ name: 'taskd', prefix: '', terms: String(terms) });
const withTls = (terms: unknown): Side => ({ name: 'taskd with TLS and tokens', prefix: 'tls.', terms: String(terms) });
const rival = (name: string, prefix: string, terms: string): Side => ({ name, prefix, terms, isRival: true });

/** The end of a command that can also measure release 0.1.0. */
export const baseOption = ' --base BUILT_CLONE';

const synced = 'fdatasync before every ack';
const syncedRedis = 'appendfsync always: a sync before each answer';
const syncedPostgres = 'PostgreSQL with fsync and synchronous_commit';
const released: Side = { name: 'taskd 0.1.0', prefix: 'base.', terms: synced };
const restate = rival('Restate 1.8', 'restate.', 'one partition, which syncs its log');
const awaitedRivals = [rival('BullMQ on Redis', 'bullmq.', syncedRedis), restate];
const rate = { runsPerSec: 'runs/s', cpuUsPerRun: 'CPU µs per run' };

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
      '': `awaited --seconds 5 --peer bullmq,restate${baseOption}`,
      'keys.': `awaited --seconds 5 --keys${baseOption}`,
    },
    rounds: 3,
    load:
      'Each run has 1 KB of arguments and a result of 200 bytes, which the caller awaits and checks. 256 runs are in ' +
      'flight. With keys, each run has an idempotency key, and one of 1,000 concurrency keys.',
    columns: rate,
    termsHeading: 'durability',
    sides: () => [
      taskd(synced),
      { name: 'taskd with keys', prefix: 'keys.', terms: synced },
      released,
      { name: 'taskd 0.1.0 with keys', prefix: 'keys.base.', terms: synced },
      ...awaitedRivals,
    ],
  },
  {
    title: 'One run at a time',
    commands: {
      '': `awaited --seconds 15 --concurrency 1 --peer bullmq,restate${baseOption}`,
      'replicas.': 'awaited --seconds 15 --concurrency 1 --replicas 3',
    },
    rounds: 3,
    load:
      'The same runs, but the caller submits each after the result of the last. The time is from submit to result. ' +
      'Each side warms up for 15 s. Until V8 has compiled its code, taskd takes about twice as long.',
    columns: { p50ms: 'median, ms', p99ms: '99th percentile, ms', cpuUsPerRun: rate.cpuUsPerRun },
    termsHeading: 'durability',
    sides: () => [
      taskd(synced),
      { name: 'taskd with three brokers', prefix: 'replicas.', terms: threeBrokersDurability },
      released,
      ...awaitedRivals,
    ],
  },
  {
    title: 'Bulk',
    commands: { '': 'bulk --peer graphile,pg-boss' },
    rounds: 3,
    load:
      '100,000 runs of 100 bytes are submitted to a new server, and then executed. The time ends when the last result ' +
      'is stored. Each run must arrive exactly once. All sides run on the same Node.js, version 22 or later.',
    columns: { ...rate, submitsPerSec: 'submitted/s', drainsPerSec: 'executed/s' },
    termsHeading: 'durability',
    sides: () => [
      taskd(synced),
      rival('graphile-worker with batching', 'graphile.', `${syncedPostgres}; a crash leaves jobs locked`),
      rival('pg-boss', 'pg-boss.', syncedPostgres),
    ],
  },
  {
    title: 'Python',
    commands: { '': 'python --peer celery' },
    rounds: 3,
    load:
      'A Python client submits 6,000 runs of 100 bytes, one after another. Then a worker with four child processes ' +
      'executes them, and their results are stored. The rate is that of the execution.',
    columns: { ...rate, submitMs: 'one submit, ms', cpuUsPerSubmit: 'CPU µs per submit' },
    termsHeading: 'durability',
    sides: () => [taskd(synced), rival('Celery 5 on Redis', 'celery.', `${syncedRedis}; late acknowledgements`)],
  },
  {
    title: 'Steps',
    commands: { '': 'steps --seconds 3 --peer restate,dbos' },
    rounds: 3,
    load: 'Each run has three durable steps, and the caller awaits and checks its result. 256 runs are in flight.',
    columns: { ...rate, aloneP50ms: 'median of one at a time, ms' },
    termsHeading: 'durability',
    sides: () => [taskd(synced), restate, rival('DBOS 5.3', 'dbos.', syncedPostgres)],
  },
  {
    title: 'At rest',
    commands: { '': `idle${baseOption}` },
    rounds: 3,
    load:
      'One `taskd standalone` without work, measured from 130 s after its start. The times until it is ready and for ' +
      'one call of `taskctl` are medians of three starts.',
    columns: {
      cpuPercent: '% of a core',
      wakeUpsPerSecond: 'wake-ups/s',
      cpuPercentWithWorker: '% with an idle worker',
      readyMs: 'ready, ms',
      taskctlMs: 'taskctl, ms',
    },
    termsHeading: 'data folder',
    sides: () => [taskd('new'), { ...released, prefix: 'base', terms: 'new' }],
  },
  {
    title: 'Jobs',
    commands: { '': 'jobs --tls --replicas 3 --peer bullmq' },
    rounds: 1,
    load:
      'Empty processors, with 512 runs outstanding. The times from submit to start are measured at 200 runs/s, in the ' +
      '3 s after that load. The server is then less than 10 s old: it still compiles code, and writes its reserve file.',
    columns: { runsPerSec: 'runs/s', startP50ms: 'start: median, ms', startP99ms: '99th percentile, ms' },
    termsHeading: 'durability',
    sides: (config) => [
      taskd(config['durability']),
      withTls(config['durability']),
      { name: 'taskd with three brokers', prefix: 'replicas.', terms: String(config['replicas.durability']) },
      ...bullmq,
    ],
  },
  {
    title: 'Jobs that compute',
    commands: { '': 'jobs --compute 5 --concurrency 64 --peer bullmq' },
    rounds: 1,
    load: 'Each run computes for 5 ms in a child process of the worker.',
    columns: { runsPerSec: 'runs/s' },
    termsHeading: 'durability',
    sides: (config) => [taskd(config['durability']), ...bullmq],
  },
  {
    title: 'Producing to one broker',
    commands: { '': 'produce --peer redis,nats,kafka' },
    rounds: 1,
    load:
      'Records of 100 bytes, 200 in each call, 32 calls in flight. The times of the calls are measured at half of the ' +
      "rate that each system has reached. Kafka's JVM gets only 4 s to warm up, so it is faster in a long run.",
    ...produced,
  },
  {
    title: 'Producing to three brokers',
    commands: { '': 'produce --replicas 3 --peer nats,kafka' },
    rounds: 1,
    load: 'The same load. All three servers share the cores and the disk.',
    ...produced,
  },
  {
    title: 'One record at a time, three brokers',
    commands: { '': 'produce --replicas 3 --inflight 1 --batch 1 --peer nats,kafka' },
    rounds: 1,
    load: 'The producer waits for each acknowledgement before it sends the next record.',
    ...produced,
  },
  {
    title: 'Consuming',
    commands: { '': 'fetch --tls' },
    rounds: 1,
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
    commands: { '': 'rpc --tls --peer grpc' },
    rounds: 1,
    load: 'Calls between two processes, 64 in flight on one connection. Nothing is stored.',
    columns: { callsPerSec: 'calls/s', cpuUsPerCall: "client's CPU µs per call" },
    termsHeading: 'connection',
    sides: () => [taskd('TCP'), withTls('TLS'), rival('grpc-js', 'grpc', 'HTTP/2 without TLS')],
  },
];
