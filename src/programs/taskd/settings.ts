/** The table of taskd's settings: the flag, environment variable and help text of each one. */

import { roleNames } from '../../server/role-names.js';

/** One setting. `flag` is written in the syntax of the commander library. */
export interface Setting {
  readonly flag: string;
  readonly env: string;
  readonly help: string;
  readonly commands: readonly Command[];
  /** True if the flag may be repeated. Its values are then joined with commas. */
  readonly repeats?: true;
}

export type Command = 'standalone' | 'roles';
const both: readonly Command[] = ['standalone', 'roles'];

export type SettingName =
  | 'role'
  | 'listen'
  | 'advertise'
  | 'join'
  | 'security'
  | 'printTokens'
  | 'tlsCert'
  | 'tlsKey'
  | 'port'
  | 'data'
  | 'log'
  | 'keys'
  | 'nameServers'
  | 'brokers'
  | 'shards'
  | 'nodeId'
  | 'zone'
  | 'onPeerLoss'
  | 'staticInstances'
  | 'discoveryCache'
  | 'alarms'
  | 'signIn'
  | 'plugin'
  | 'autoCreate'
  | 'produceQuota'
  | 'fetchQuota'
  | 'zeroCopy'
  | 'minFree'
  | 'memoryMax'
  | 'scrubRate'
  | 'history'
  | 'historyTime'
  | 'historySize'
  | 'artifactTime'
  | 'artifactQuota'
  | 'artifactBucket'
  | 'adminListen'
  | 'adminPort'
  | 'publicUrl'
  | 'logLevel'
  | 'logFormat';

export const settings: Readonly<Record<SettingName, Setting>> = {
  role: {
    flag: '--role <roles>',
    env: 'TASKD_ROLE',
    help: `the roles of this process: ${roleNames.join(', ')}, or artifacts (Kafka only); separate multiple roles with commas; "worker" and "xxl-gateway" can't be combined with other roles`,
    commands: ['roles'],
  },
  listen: {
    flag: '--listen <host:port>',
    env: 'TASKD_LISTEN',
    help: 'the address to listen on, such as 0.0.0.0:7400 for other machines; port 0: any free port (default: 127.0.0.1:7400)',
    commands: both,
  },
  advertise: {
    flag: '--advertise <host:port>',
    env: 'TASKD_ADVERTISE',
    help: 'the address that other machines connect to, if it differs from --listen (default: the same)',
    commands: both,
  },
  join: {
    flag: '--join <string>',
    env: 'TASKD_JOIN',
    help: 'join a cluster on other machines, using a connection string with a node token; replaces --name-servers',
    commands: ['roles'],
  },
  security: {
    flag: '--security <mode>',
    env: 'TASKD_SECURITY',
    help:
      'require TLS and tokens: auto (if other machines can reach this server), on, or off (anyone who can connect ' +
      'then controls the cluster) (default: auto)',
    commands: both,
  },
  printTokens: {
    flag: '--print-tokens <on|off>',
    env: 'TASKD_PRINT_TOKENS',
    help: 'whether a new cluster issues its first tokens and prints them; with off, use "taskctl tokens add", and with --brokers take TASKD_JOIN from the file security/join in the data folder (default: on)',
    commands: both,
  },
  tlsCert: {
    flag: '--tls-cert <file>',
    env: 'TASKD_TLS_CERT',
    help: "your own certificate for this server, with its chain, in PEM format (default: one from taskd's own authority)",
    commands: both,
  },
  tlsKey: {
    flag: '--tls-key <file>',
    env: 'TASKD_TLS_KEY',
    help: 'the private key for --tls-cert, without a passphrase; both files are reloaded within a minute, or at once on SIGHUP',
    commands: both,
  },
  port: {
    flag: '--port <n>',
    env: 'TASKD_PORT',
    help: 'short for --listen 127.0.0.1:<n>',
    commands: both,
  },
  data: {
    flag: '--data <dir>',
    env: 'TASKD_DATA',
    help: 'the data folder, created if missing (default: ./taskd-data)',
    commands: both,
  },
  log: {
    flag: '--log <url>',
    env: 'TASKD_LOG',
    help: 'keep jobs and runs in Kafka instead of a broker: kafka://HOST:9092,HOST:9092/PREFIX (see docs/operate/kafka.md)',
    commands: both,
  },
  keys: {
    flag: '--keys <dir>',
    env: 'TASKD_KEYS',
    help: 'on Kafka: the folder with the private keys of the cluster, from "taskd keys"; replaces --join',
    commands: both,
  },
  nameServers: {
    flag: '--name-servers <list>',
    env: 'TASKD_NAME_SERVERS',
    help: 'comma-separated host:port of all name servers; if omitted, a name server uses --brokers, or runs alone',
    commands: ['roles'],
  },
  brokers: {
    flag: '--brokers <list>',
    env: 'TASKD_BROKERS',
    help: 'comma-separated host:port of 3 or 5 brokers that replicate all data; use the same order on every broker',
    commands: ['roles'],
  },
  shards: {
    flag: '--shards <n>',
    env: 'TASKD_SHARDS',
    help: 'partitions of the jobs topic, 1 to 1024; the first scheduler to start fixes the number (default: 16)',
    commands: both,
  },
  nodeId: {
    flag: '--node-id <name>',
    env: 'TASKD_NODE_ID',
    help: 'a unique name for this process; cloned machines with the same host name need one each (default: host name and port)',
    commands: both,
  },
  zone: {
    flag: '--zone <name>',
    env: 'TASKD_ZONE',
    help: 'where this process runs, such as a data centre; clients can prefer servers in their zone (default: none)',
    commands: both,
  },
  onPeerLoss: {
    flag: '--on-peer-loss <mode>',
    env: 'TASKD_ON_PEER_LOSS',
    help: 'if one of two name servers is lost: keep its instances (freeze), or remove them (expire) (default: freeze)',
    commands: ['roles'],
  },
  staticInstances: {
    flag: '--static-instances <file>',
    env: 'TASKD_STATIC_INSTANCES',
    help: 'YAML file of static instances, which a name server lists without registration',
    commands: both,
  },
  discoveryCache: {
    flag: '--discovery-cache <file>',
    env: 'TASKD_DISCOVERY_CACHE',
    help: 'for brokers, and schedulers with --data: cache of known servers, used at start if name servers are down (default: discovery-cache in the data folder)',
    commands: ['roles'],
  },
  alarms: {
    flag: '--alarms <file>',
    env: 'TASKD_ALARMS',
    help: 'YAML file that says whom to notify when the cluster is not healthy, a run becomes a dead letter, a job does not fire, or a worker is missing',
    commands: both,
  },
  signIn: {
    flag: '--sign-in <file>',
    env: 'TASKD_SIGN_IN',
    help: 'YAML file with the OpenID Connect provider at which people sign in to the console, and the rights of its groups',
    commands: both,
  },
  plugin: {
    flag: '--plugin <file>',
    env: 'TASKD_PLUGIN',
    help: "for schedulers: JavaScript module that adds strategies for choosing a run's worker; repeat the flag, or use commas, for several",
    commands: both,
    repeats: true,
  },
  zeroCopy: {
    flag: '--zero-copy <mode>',
    env: 'TASKD_ZERO_COPY',
    help: "send files with sendfile: auto (if it works), off, or on (don't start if it does not work) (default: auto)",
    commands: both,
  },
  autoCreate: {
    flag: '--auto-create <on|off>',
    env: 'TASKD_AUTO_CREATE',
    help: 'create a missing topic, with one partition, when a client sends to it, or reads it without a group (default: on for standalone, else off)',
    commands: both,
  },
  produceQuota: {
    flag: '--produce-quota <rates>',
    env: 'TASKD_PRODUCE_QUOTA',
    help: 'bytes per second that each client may send, such as 10MiB or 10MiB,importer=100MiB (default: no limit)',
    commands: both,
  },
  fetchQuota: {
    flag: '--fetch-quota <rates>',
    env: 'TASKD_FETCH_QUOTA',
    help: 'bytes per second that each client may read, in the format of --produce-quota (default: no limit)',
    commands: both,
  },
  minFree: {
    flag: '--min-free <size>',
    env: 'TASKD_MIN_FREE',
    help: 'refuse new runs and records while free disk space is below this, such as 2GiB or 5% (default: 5%, at most 10GiB)',
    commands: both,
  },
  memoryMax: {
    flag: '--memory-max <size>',
    env: 'TASKD_MEMORY_MAX',
    help: "refuse new runs before the server needs more memory than this, such as 1GiB (default: the cgroup's limit, or the machine's memory)",
    commands: both,
  },
  scrubRate: {
    flag: '--scrub-rate <size>',
    env: 'TASKD_SCRUB_RATE',
    help: 'bytes per second at which old segments are re-read to detect corruption on disk; 0B: never (default: 4MiB)',
    commands: both,
  },
  history: {
    flag: '--history <on|off>',
    env: 'TASKD_HISTORY',
    help: 'whether a scheduler copies ended runs to the history (default: on)',
    commands: both,
  },
  historyTime: {
    flag: '--history-time <duration>',
    env: 'TASKD_HISTORY_TIME',
    help: 'how long a broker keeps ended runs in the history (default: 30d)',
    commands: both,
  },
  historySize: {
    flag: '--history-size <size>',
    env: 'TASKD_HISTORY_SIZE',
    help: 'maximum size of the run history per app; the oldest runs are deleted first (default: 1GiB)',
    commands: both,
  },
  artifactTime: {
    flag: '--artifact-time <duration>',
    env: 'TASKD_ARTIFACT_TIME',
    help: 'how long a broker keeps an artifact after its last use, if no job or run refers to it (default: 48h)',
    commands: both,
  },
  artifactQuota: {
    flag: '--artifact-quota <sizes>',
    env: 'TASKD_ARTIFACT_QUOTA',
    help: 'maximum size of the artifacts of each app, such as 10GiB or 10GiB,video=500GiB (default: no limit)',
    commands: both,
  },
  artifactBucket: {
    flag: '--artifact-bucket <url>',
    env: 'TASKD_ARTIFACT_BUCKET',
    help: 'on Kafka: keep artifacts in a bucket, so that several servers can have the role artifacts; s3://BUCKET/PREFIX, with the options ?endpoint=URL&region=NAME&path-style=on|off; credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or other usual sources (default: the data folder)',
    commands: both,
  },
  adminListen: {
    flag: '--admin-listen <host:port>',
    env: 'TASKD_ADMIN_LISTEN',
    help: 'the address of the console, the HTTP API, /metrics, /livez and /readyz, such as 0.0.0.0:7401; with security on, the port also speaks HTTPS (default: 127.0.0.1:7401)',
    commands: both,
  },
  adminPort: {
    flag: '--admin-port <n>',
    env: 'TASKD_ADMIN_PORT',
    help: 'short for --admin-listen 127.0.0.1:<n>; 0 disables the admin listener',
    commands: both,
  },
  publicUrl: {
    flag: '--public-url <url>',
    env: 'TASKD_PUBLIC_URL',
    help: 'the address of the console for browsers and HTTP clients, such as https://ops.example.org/taskd/ behind a proxy (default: the address of the admin port)',
    commands: both,
  },
  logLevel: {
    flag: '--log-level <level>',
    env: 'TASKD_LOG_LEVEL',
    help: 'debug, info, warn, error or silent (default: info)',
    commands: both,
  },
  logFormat: {
    flag: '--log-format <format>',
    env: 'TASKD_LOG_FORMAT',
    help: 'json, pretty, or auto: pretty on a terminal (default: auto)',
    commands: both,
  },
};

/**
 * Settings that only make sense in a cluster of several processes. `taskd standalone` rejects their flags. If it
 * ignored them, a user who meant to join a cluster would silently start a new one.
 */
export const clusterOnlySettings: ReadonlySet<SettingName> = new Set(['role', 'join', 'nameServers', 'brokers']);

/** The flag of a setting without its argument, such as `--name-servers`. */
export function flagOf(name: SettingName): string {
  return settings[name].flag.split(' ')[0]!;
}
