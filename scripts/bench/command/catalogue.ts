/** The benchmarks, and the flags that each one reads. The help, the defaults and the checks come from here. */
import {
  amount,
  amountOrZero,
  type Benchmark,
  count,
  countOrZero,
  type Flag,
  type Flags,
  listOf,
  oneOf,
  optionalCount,
  text,
} from './flag.js';

type Catalogue = Readonly<Record<string, Benchmark>>;

const clone = text('CLONE', 'the folder of a built clone');
const file = text('FILE', 'the path of a file');
const folder = text('FOLDER', 'the path of a folder');
const server: Flag = {
  value: text('ADDRESS', 'an address or a connection string, such as --server 127.0.0.1:7400'),
  help: 'loads this running cluster: host:port of its name servers, or a connection string',
};

/** A benchmark that declares `rounds` itself also counts the rounds itself. */
const commonFlags: Flags = {
  rounds: { value: count, help: 'runs the benchmark N times, and prints the median of each figure' },
  json: { help: 'also prints the result as JSON, in the last line' },
};

/** These run on every system, take `--server`, and remove what they made also after an interruption. */
export const userLoads: Catalogue = {
  jobs: {
    summary: 'runs: how many end each second, and the time from submit to start',
    flags: {
      steady: {
        value: count,
        help: 'with --peer bullmq: measures only the starts, for N seconds each, after a minute of warm-up',
        needs: 'Linux or macOS',
      },
      server: { ...server, notWith: ['steady'] },
      seconds: { value: amount, default: 5, help: 'length of the saturated phase', notWith: ['steady'] },
      concurrency: { value: count, default: 512, help: 'outstanding runs' },
      compute: {
        value: amountOrZero,
        default: 0,
        help: 'each run computes for N milliseconds in a separate process',
        notWith: ['steady'],
      },
      history: {
        value: text('on|off', 'on or off'),
        default: 'on',
        help: 'whether the server copies ended runs to the history',
        notWith: ['server'],
      },
      base: {
        value: clone,
        help: 'also measures the server and the library of this built clone',
        notWith: ['server', 'steady'],
      },
      tls: { help: 'also measures a server that demands TLS and tokens', notWith: ['server', 'steady'] },
      replicas: {
        value: oneOf('3'),
        help: 'also measures three brokers, each with a scheduler',
        notWith: ['server', 'steady'],
      },
      kafka: {
        value: optionalCount,
        help: 'also measures taskd with its log on N local Kafka nodes, or on 3',
        notWith: ['server', 'steady'],
        needs: 'Linux or macOS',
      },
      'warm-up': { value: amount, default: 100, help: 'seconds of load that warm Kafka up first', onlyWith: 'kafka' },
      peer: {
        value: oneOf('bullmq'),
        help: 'also measures BullMQ on Redis, with appendfsync always and everysec',
        notWith: ['server'],
        needs: 'Linux or macOS',
      },
    },
  },
  steps: {
    summary: 'flows: runs of three durable steps, from submit to result',
    flags: {
      scale: {
        value: optionalCount,
        help: 'instead measures one long run, and N runs that sleep for a month, or 100,000',
      },
      server: { ...server, notWith: ['scale'] },
      seconds: { value: amount, default: 5, help: 'length of the saturated phase', notWith: ['scale'] },
      concurrency: { value: count, default: 256, help: 'runs in flight', notWith: ['scale'] },
      base: {
        value: clone,
        help: 'also measures the server and the library of this built clone',
        notWith: ['server', 'scale'],
      },
      peer: {
        value: listOf(oneOf('restate', 'dbos')),
        help: 'also measures these; DBOS needs PostgreSQL',
        notWith: ['server', 'scale'],
        needs: 'Linux',
      },
    },
  },
  produce: {
    summary: 'producing: records stored in a topic each second, and the time of a call',
    flags: {
      server,
      seconds: { value: amount, default: 5, help: 'length of each phase' },
      size: { value: countOrZero, default: 100, help: 'bytes in a record' },
      batch: { value: count, default: 200, help: 'records in a call' },
      inflight: { value: count, default: 32, help: 'calls in flight' },
      partitions: { value: count, default: 1, help: 'partitions of the topic' },
      replicas: { value: oneOf('1', '3'), default: 1, help: 'servers of each system', notWith: ['server'] },
      peer: {
        value: listOf(oneOf('redis', 'nats', 'kafka')),
        help: 'also measures these',
        notWith: ['server'],
        needs: 'Linux',
      },
    },
  },
  fetch: {
    summary: 'consuming: megabytes that one consumer reads from a partition each second',
    flags: {
      cold: {
        help: 'instead measures a producer, while a consumer reads data that is not in the page cache',
        needs: 'Linux',
      },
      server: { ...server, notWith: ['cold'] },
      seconds: { value: amount, default: 5, help: 'length of each phase' },
      gb: { value: amount, help: 'gigabytes that are written first: 0.5, 0.1 with --server, or 10 with --cold' },
      size: { value: count, default: 1_024, help: 'bytes in a record' },
      bytes: { value: count, default: 4_194_304, help: 'most bytes in a fetch' },
      tls: { help: 'also measures an encrypted connection, and node:tls alone', notWith: ['server', 'cold'] },
      'zero-copy': {
        value: oneOf('on', 'off'),
        default: 'on',
        help: 'whether the broker uses sendfile',
        onlyWith: 'cold',
      },
    },
  },
  registry: {
    summary: 'discovery: registrations each second, and the time until all watchers see one',
    flags: {
      server,
      seconds: { value: amount, default: 5, help: 'length of each phase' },
      rate: {
        value: amount,
        help: 'registrations each second while watchers are timed: 10,000, with --server at most half of the full rate',
      },
      sessions: {
        value: countOrZero,
        help: 'sessions held at one server: 15,000 on Linux, otherwise 5,000; 0 skips this part',
        notWith: ['server'],
      },
      cuts: {
        value: listOf(amountOrZero),
        default: '3,8,25,8,3',
        help: 'seconds for which one server is cut off; 0 skips this part',
        notWith: ['server'],
      },
      peer: {
        value: oneOf('etcd'),
        help: 'also measures three members of etcd',
        notWith: ['server'],
        needs: 'Linux or macOS',
      },
    },
  },
};

export const contributorBenchmarks: Catalogue = {
  all: {
    summary: 'taskd beside its peers; takes an hour, and writes docs/internals/benchmarks.md',
    needs: 'Linux',
    flags: {
      only: { value: text('REGEXP', 'a regular expression'), help: 'renews only the sections whose title matches' },
      out: { value: file, help: 'updates another file' },
    },
  },
  artifacts: {
    summary: 'uploads of a folder, and lookups among many artifacts',
    flags: {
      count: { value: countOrZero, default: 1_000_000, help: 'artifacts in the broker' },
      folder: { value: folder, help: 'uploads this folder instead of node_modules' },
    },
  },
  awaited: {
    summary: 'runs whose caller waits for the result, with the CPU time of each process',
    needs: 'Linux',
    flags: {
      seconds: { value: amount, default: 5, help: 'length of the warm-up, and of the measured phase' },
      concurrency: { value: count, default: 256, help: 'runs in flight' },
      kb: { value: count, default: 1, help: 'kilobytes of arguments in each run' },
      options: {
        help: 'each run has two labels, an idempotency key, an ordered key and a budget; also measures plain runs',
      },
      keys: { help: 'each run has an idempotency key, and one of 1,000 concurrency keys', notWith: ['options'] },
      labels: { help: 'each run has a shared and a unique label; also measures runs without them' },
      tasks: { help: 'submits a task with client.run; also measures runs that are submitted by name' },
      replicas: { value: oneOf('1', '3'), default: 1, help: 'brokers, each with a scheduler' },
      tls: { help: 'the servers demand TLS and tokens' },
      kafka: { value: optionalCount, help: 'the log is on N local Kafka nodes, or on 3; their CPU time counts too' },
      'warm-up': { value: amount, default: 100, help: 'seconds of load that warm Kafka up first', onlyWith: 'kafka' },
      base: { value: clone, help: 'also measures this built clone, without labels and tasks' },
      peer: {
        value: listOf(oneOf('bullmq', 'bullmq-postgres', 'restate')),
        help: 'also measures these, on one server without keys and TLS',
      },
    },
  },
  batches: {
    summary: 'a worker with one slot, with single runs and with batches',
    flags: {
      seconds: { value: amount, default: 3, help: 'how long each side would take if only its calls cost time' },
      size: { value: count, default: 100, help: 'runs in a batch' },
    },
  },
  budgets: {
    summary: 'what runs that wait for a budget cost other runs',
    needs: 'Linux',
    flags: {
      waiting: { value: count, default: 100_000, help: 'waiting runs' },
      runs: { value: count, default: 100_000, help: 'measured runs' },
      only: {
        value: text('CASE', 'the name of a case'),
        help: 'measures only others, otherTenants, start or tenantStart',
      },
    },
  },
  bulk: {
    summary: 'submits many runs, and then executes them',
    needs: 'Linux',
    flags: {
      runs: { value: count, default: 100_000, help: 'number of runs' },
      peer: {
        value: listOf(oneOf('graphile', 'pg-boss')),
        help: 'also measures these; needs PostgreSQL',
      },
    },
  },
  clicks: {
    summary: 'the clicks and the time of ten actions in the console',
    flags: {
      jobs: { value: count, default: 100_000, help: 'number of jobs' },
    },
  },
  console: {
    summary: 'what an open console costs the server',
    needs: 'Linux',
    flags: {
      jobs: { value: count, help: 'instead measures the pages of jobs, with N jobs' },
      failures: { help: 'instead measures the page of failures', notWith: ['jobs'] },
      dead: { value: countOrZero, help: 'dead letters in each shard, if fewer than 100,000', onlyWith: 'failures' },
      shards: { value: count, help: 'shards with dead letters, if fewer than 16', onlyWith: 'failures' },
      ended: { value: countOrZero, default: 1_000_000, help: 'other ended runs', onlyWith: 'failures' },
      backlog: {
        value: optionalCount,
        help: 'instead measures the console with N waiting runs, or a million',
        notWith: ['jobs', 'failures'],
      },
      seconds: { value: amount, default: 6, help: 'length of each phase', notWith: ['jobs', 'failures'] },
      rounds: {
        value: count,
        help: 'how often the phases alternate: 7, or 5 with --backlog',
        notWith: ['jobs', 'failures'],
      },
    },
  },
  core: {
    summary: "the scheduler's core, without log, disk or network",
    flags: {
      runs: { value: count, default: 1_000_000, help: 'number of runs' },
      workers: { value: count, default: 8, help: 'number of workers' },
      credit: { value: count, default: 4_096, help: 'runs that a worker takes at once' },
      bytes: { value: countOrZero, default: 64, help: "bytes of a run's arguments" },
    },
  },
  delay: {
    summary: 'delayed records: their rate, and how late they arrive',
    flags: {
      seconds: { value: amount, default: 5, help: 'length of each load' },
      rate: { value: amount, default: 2_000, help: 'records each second in the paced load' },
      delay: { value: amountOrZero, default: 3_000, help: 'milliseconds until a record is due' },
      batch: { value: count, default: 200, help: 'records in a call of the flood' },
      inflight: { value: count, default: 16, help: 'calls in flight in the flood' },
      size: { value: countOrZero, default: 100, help: 'bytes in a record' },
      partitions: { value: count, default: 4, help: 'partitions of the topic' },
    },
  },
  endurance: {
    summary: 'disk, memory and start time under a long constant load',
    needs: 'Linux',
    flags: {
      minutes: { value: amount, default: 60, help: 'length of the load' },
      every: { value: amount, default: 300, help: 'seconds between two lines' },
      rate: { value: amount, default: 20_000, help: 'runs each second' },
    },
  },
  failover: {
    summary: 'the gap after a name server or a scheduler is killed',
    flags: {
      role: { value: oneOf('nameserver', 'scheduler'), help: 'which servers are killed; required' },
      kills: { value: count, default: 10, help: 'number of kills' },
      pause: {
        value: amountOrZero,
        default: 0,
        help: 'pauses the scheduler for N seconds instead of killing it',
        onlyWith: 'role scheduler',
        needs: 'Linux or macOS',
      },
    },
  },
  flows: {
    summary: 'millions of sleeping flows through a checkpoint, kills and their removal',
    needs: 'Linux',
    flags: {
      flows: { value: count, default: 3_000_000, help: 'number of flows; a tenth of them is measured first' },
      single: { help: 'leaves out the tenth' },
      'own-keys': { help: 'gives each flow a concurrency key of its own' },
      signals: { help: 'signals flows during the checkpoint' },
      checkout: { value: text('FOLDER', 'a folder'), help: 'takes the servers from this built checkout' },
      node: {
        value: text('FLAGS', 'its flags after "=", as in --node=--cpu-prof'),
        help: 'flags of Node.js for the servers, as in --node=--cpu-prof',
      },
    },
  },
  groups: {
    summary: 'rebalancing of a consumer group, without network or disk',
    flags: {
      members: { value: count, default: 100, help: 'members of the group' },
      partitions: { value: count, default: 1_000, help: 'number of partitions' },
    },
  },
  history: {
    summary: 'charts and searches in a large history',
    flags: {
      runs: { value: count, default: 1_000_000, help: 'ended runs' },
      dir: { value: folder, help: 'keeps the data in this folder' },
      labels: { help: 'each run has a shared and a unique label' },
    },
  },
  idle: {
    summary: 'the start of a server, and its CPU time at rest',
    needs: 'Linux',
    flags: {
      partitions: { value: countOrZero, help: 'instead measures three idle brokers with N partitions' },
      seconds: { value: amount, default: 20, help: 'time at rest' },
      starts: { value: count, default: 3, help: 'each figure is the median of N servers', notWith: ['partitions'] },
      base: { value: clone, help: 'also measures this built clone, in turns', notWith: ['partitions'] },
    },
  },
  import: {
    summary: 'the CPU time to import the client and the worker',
    flags: {
      starts: { value: count, default: 21, help: 'each figure is the median of N processes' },
      base: { value: clone, help: 'also measures this built clone, in turns' },
      peer: { value: oneOf('bullmq'), help: 'also measures BullMQ' },
    },
  },
  logs: {
    summary: 'the time from submit to start beside a run that logs 10 MB/s',
    flags: {
      seconds: { value: amount, default: 2, help: 'length of each phase' },
      rounds: { value: count, default: 31, help: 'how often the phases alternate' },
    },
  },
  memory: {
    summary: 'the bytes of each pending run',
    flags: {
      runs: { value: count, default: 1_000_000, help: 'pending runs' },
      bytes: { value: countOrZero, default: 64, help: "bytes of a run's arguments" },
    },
  },
  pickers: {
    summary: 'the strategies of load balancing',
    flags: {
      candidates: { value: count, default: 1_000, help: 'instances to pick from' },
      seconds: { value: amount, default: 15, help: 'length of the measurement' },
    },
  },
  python: {
    summary: 'the client and the worker of the Python package',
    needs: 'Linux',
    flags: {
      only: { value: oneOf('runs', 'flows'), help: 'measures only plain runs, or only flows' },
      runs: { value: count, default: 6_000, help: 'number of plain runs' },
      slots: { value: count, default: 4, help: 'child processes or threads of the worker' },
      pool: { value: oneOf('process', 'thread'), default: 'process', help: "what taskd's worker uses" },
      base: { value: clone, help: 'also measures the server and the package of this built clone' },
      peer: {
        value: listOf(oneOf('celery', 'dbos')),
        help: 'also measures these; Celery needs Redis, and DBOS needs PostgreSQL',
      },
      python: {
        value: file,
        help: 'an interpreter that has the dependencies; otherwise they are installed in ~/.cache/taskd-tests',
      },
    },
  },
  recovery: {
    summary: 'the time until a broker serves again after a crash',
    flags: {
      gb: { value: amount, default: 1, help: 'gigabytes that are written before the crash' },
      partitions: { value: count, default: 16, help: 'partitions of the topic' },
      'record-bytes': { value: count, default: 16_384, help: 'bytes in a record' },
      folder: { value: folder, help: 'where the data is written' },
    },
  },
  rpc: {
    summary: 'small calls over one connection',
    flags: {
      seconds: { value: amount, default: 5, help: 'length of each phase' },
      inflight: { value: count, default: 64, help: 'calls in flight' },
      tls: { help: 'also measures a server that demands TLS and a token' },
      peer: { value: oneOf('grpc'), help: 'also measures grpc-js', needs: 'Linux or macOS' },
    },
  },
  scale: {
    summary: 'a server with a million pending runs, 100,000 flows and 100,000 jobs',
    needs: 'Linux',
    flags: {
      size: { value: amount, help: 'measures this share of those numbers, instead of 0.1 and then 1' },
    },
  },
  'scale-out': {
    summary: 'the work that each further scheduler on Kafka repeats',
    needs: 'Linux',
    flags: {
      bursts: { value: count, default: 15, help: 'number of bursts' },
      burst: { value: count, default: 8_000, help: 'runs in a burst' },
    },
  },
  search: {
    summary: 'a search for a rare label',
    flags: {
      runs: { value: count, default: 1_000_000, help: 'number of ended runs, and of waiting runs' },
    },
  },
  testserver: {
    summary: 'the start of a test server, and its advance over a week',
    flags: {},
  },
  timers: {
    summary: 'the timing wheel and cron expressions',
    flags: {
      armed: { value: countOrZero, default: 1_000_000, help: 'waiting timers' },
      rate: { value: amount, default: 10_000, help: 'timers that are due each second' },
      seconds: { value: amount, default: 5, help: 'time on the real clock' },
    },
  },
  waits: {
    summary: "a quick run beside the same client's open waits",
    flags: {
      results: { value: count, default: 50_000, help: 'open calls of runs.result' },
      watchers: { value: count, default: 10_000, help: 'open calls of runs.watch' },
    },
  },
};

/** The code of each is `bench-NAME.ts` in the folder above. */
export const benchmarks: ReadonlyMap<string, Benchmark> = new Map(
  Object.entries({ ...userLoads, ...contributorBenchmarks }),
);

/** The benchmark's own flags, and then the common ones. */
export function flagsOf({ flags }: Benchmark): ReadonlyMap<string, Flag> {
  return new Map([...Object.entries(flags), ...Object.entries(commonFlags).filter(([name]) => !(name in flags))]);
}
