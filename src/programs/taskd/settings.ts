/** The table of taskd's settings: the flag, help text and parser of each one. */

import type { ClusterEntry } from '../../discovery/connection-string.js';
import { keepMsMax } from '../../model/artifact-limits.js';
import type { ArtifactQuotas } from '../../roles/broker/artifacts/artifact-store.js';
import type { QuotaRates } from '../../roles/broker/client-quota.js';
import { type Address, parseAddress } from '../../runtime/net.js';
import type { BucketUrl } from '../../server/bucket/bucket-url.js';
import type { KafkaUrl } from '../../server/kafka/open-kafka.js';
import { type Role, roleNames } from '../../server/role-names.js';
import { parsePath } from '../../text/paths.js';
import {
  parseBytes,
  parseCount,
  parseDurationTo,
  parsePeriod,
  parseRate,
  parseShareOrBytes,
} from '../../text/quantities.js';
import { parseChoice, parseSwitch } from '../../text/typed-text.js';
import { parseKafkaUrl } from './kafka/kafka-url.js';
import { parseBucketUrl } from './kafka/parse-bucket-url.js';
import type { LogFormat, LogLevel } from './logs.js';
import { parsePublicUrl } from './public-url.js';
import { parseQuota, parseSizeQuota } from './quota-rates.js';
import {
  advertisedAddress,
  joinString,
  list,
  listenAddress,
  matching,
  only,
  type Parser,
  roleList,
  withRemedy,
} from './setting-parsers.js';

export type Command = 'standalone' | 'roles';

interface Row<Value> {
  /** In the syntax of the commander library. */
  readonly flag: string;
  readonly help: string;
  readonly parse: Parser<Value>;
  /**
   * Set if the setting is not for `taskd standalone`. That command refuses the settings that name a cluster of several
   * processes. If it ignored them, a user who meant to join a cluster would silently start a new one.
   */
  readonly standalone?: 'ignores' | 'refuses';
  /**
   * If a flag is given twice, the last value wins, so that wrapper scripts can override earlier flags. But a second
   * list would silently replace the first. So lists are either joined with commas, or refused.
   */
  readonly repeated?: 'joined' | 'refused';
}

export interface Setting<Value> extends Row<Value> {
  /** The flag without its argument, such as `--name-servers`. */
  readonly long: string;
  /** The environment variable, such as `TASKD_NAME_SERVERS`. */
  readonly env: string;
  readonly commands: readonly Command[];
}

function setting<Value>(row: Row<Value>): Setting<Value> {
  const long = row.flag.split(' ')[0]!;
  const env = `TASKD_${long.slice(2).toUpperCase().replaceAll('-', '_')}`;
  return { ...row, long, env, commands: row.standalone === undefined ? ['standalone', 'roles'] : ['roles'] };
}

/** The type of each setting's value. */
export interface Values {
  role: Role[];
  listen: Address;
  advertise: Address;
  join: ClusterEntry;
  security: 'auto' | 'on' | 'off';
  printTokens: boolean;
  tlsCert: string;
  tlsKey: string;
  port: number;
  data: string;
  log: KafkaUrl;
  keys: string;
  nameServers: Address[];
  brokers: Address[];
  shards: number;
  nodeId: string;
  zone: string;
  onPeerLoss: 'freeze' | 'expire';
  staticInstances: string;
  discoveryCache: string;
  alarms: string;
  signIn: string;
  plugin: string[];
  zeroCopy: 'off' | 'auto' | 'on';
  autoCreate: boolean;
  produceQuota: QuotaRates;
  fetchQuota: QuotaRates;
  minFree: number | { readonly share: number };
  memoryMax: number;
  scrubRate: number;
  history: boolean;
  historyTime: number;
  historySize: number;
  artifactTime: number;
  artifactQuota: ArtifactQuotas;
  artifactBucket: BucketUrl;
  adminListen: Address;
  adminPort: number;
  publicUrl: string;
  logLevel: LogLevel;
  logFormat: LogFormat;
}

export type SettingName = keyof Values;

export const settings: { readonly [Name in SettingName]: Setting<Values[Name]> } = {
  role: setting({
    flag: '--role <roles>',
    help: `the roles of this process: ${roleNames.join(', ')}, or artifacts (Kafka only); separate multiple roles with commas; "worker" and "xxl-gateway" can't be combined with other roles`,
    parse: roleList,
    standalone: 'refuses',
    repeated: 'refused',
  }),
  listen: setting({
    flag: '--listen <host:port>',
    help: 'the address to listen on, such as 0.0.0.0:7400 for other machines; port 0: any free port (default: 127.0.0.1:7400)',
    parse: listenAddress,
  }),
  advertise: setting({
    flag: '--advertise <host:port>',
    help: 'the address that other machines connect to, if it differs from --listen (default: the same)',
    parse: advertisedAddress,
  }),
  join: setting({
    flag: '--join <string>',
    help: 'join a cluster on other machines, using a connection string with a node token; replaces --name-servers',
    parse: joinString,
    standalone: 'refuses',
  }),
  security: setting({
    flag: '--security <mode>',
    help:
      'require TLS and tokens: auto (if other machines can reach this server), on, or off (anyone who can connect ' +
      'then controls the cluster) (default: auto)',
    parse: parseChoice(['auto', 'on', 'off']),
  }),
  printTokens: setting({
    flag: '--print-tokens <on|off>',
    help: 'whether a new cluster issues its first tokens and prints them; with off, use "taskctl tokens add", and with --brokers take TASKD_JOIN from the file security/join in the data folder (default: on)',
    parse: parseSwitch,
  }),
  tlsCert: setting({
    flag: '--tls-cert <file>',
    help: "your own certificate for this server, with its chain, in PEM format (default: one from taskd's own authority)",
    parse: parsePath,
  }),
  tlsKey: setting({
    flag: '--tls-key <file>',
    help: 'the private key for --tls-cert, without a passphrase; both files are reloaded within a minute, or at once on SIGHUP',
    parse: parsePath,
  }),
  port: setting({
    flag: '--port <n>',
    help: 'short for --listen 127.0.0.1:<n>',
    parse: withRemedy(parseCount(0, 65_535), '0 lets the system choose'),
  }),
  data: setting({
    flag: '--data <dir>',
    help: 'the data folder, created if missing (default: ./taskd-data)',
    parse: parsePath,
  }),
  log: setting({
    flag: '--log <url>',
    help: 'keep jobs and runs in Kafka instead of a broker: kafka://HOST:9092,HOST:9092/PREFIX (see docs/operate/kafka.md)',
    parse: parseKafkaUrl,
  }),
  keys: setting({
    flag: '--keys <dir>',
    help: 'on Kafka: the folder with the private keys of the cluster, from "taskd keys"; replaces --join',
    parse: parsePath,
  }),
  nameServers: setting({
    flag: '--name-servers <list>',
    help: 'comma-separated host:port of all name servers; if omitted, a name server uses --brokers, or runs alone',
    parse: list('host:port, such as 127.0.0.1:7400', parseAddress),
    standalone: 'refuses',
    repeated: 'refused',
  }),
  brokers: setting({
    flag: '--brokers <list>',
    help: 'comma-separated host:port of 3 or 5 brokers that replicate all data; use the same order on every broker',
    parse: list('host:port, such as 10.0.0.1:7400', parseAddress),
    standalone: 'refuses',
    repeated: 'refused',
  }),
  shards: setting({
    flag: '--shards <n>',
    help: 'partitions of the jobs topic, 1 to 1024; the first scheduler to start fixes the number (default: 16)',
    parse: withRemedy(parseCount(1, 1_024), 'the default, 16, suits most clusters'),
  }),
  nodeId: setting({
    flag: '--node-id <name>',
    help: 'a unique name for this process; cloned machines with the same host name need one each (default: host name and port)',
    parse: matching(
      /^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$/,
      'must be 1 to 128 letters, digits, dots, colons, dashes or underscores',
    ),
  }),
  zone: setting({
    flag: '--zone <name>',
    help: 'where this process runs, such as a data centre; clients can prefer servers in their zone (default: none)',
    parse: matching(/^[\x21-\x7e]{1,128}$/, 'must be 1 to 128 printable ASCII characters without spaces'),
  }),
  onPeerLoss: setting({
    flag: '--on-peer-loss <mode>',
    help: 'if one of two name servers is lost: keep its instances (freeze), or remove them (expire) (default: freeze)',
    parse: parseChoice(['freeze', 'expire']),
    standalone: 'ignores',
  }),
  staticInstances: setting({
    flag: '--static-instances <file>',
    help: 'YAML file of static instances, which a name server lists without registration',
    parse: parsePath,
  }),
  discoveryCache: setting({
    flag: '--discovery-cache <file>',
    help: 'for brokers, and schedulers with --data: cache of known servers, used at start if name servers are down (default: discovery-cache in the data folder)',
    parse: only(parsePath, (path) => !path.endsWith('/'), 'must name a file'),
    standalone: 'ignores',
  }),
  alarms: setting({
    flag: '--alarms <file>',
    help: 'YAML file that says whom to notify when the cluster is not healthy, a run becomes a dead letter, a job does not fire, or a worker is missing',
    parse: parsePath,
  }),
  signIn: setting({
    flag: '--sign-in <file>',
    help: 'YAML file with the OpenID Connect provider at which people sign in to the console, and the rights of its groups',
    parse: parsePath,
  }),
  plugin: setting({
    flag: '--plugin <file>',
    help: "for schedulers: JavaScript module that adds strategies for choosing a run's worker; repeat the flag, or use commas, for several",
    parse: (text) => text.split(',').map((path) => parsePath(path.trim())),
    repeated: 'joined',
  }),
  zeroCopy: setting({
    flag: '--zero-copy <mode>',
    help: "send files with sendfile: auto (if it works), off, or on (don't start if it does not work) (default: auto)",
    parse: parseChoice(['off', 'auto', 'on']),
  }),
  autoCreate: setting({
    flag: '--auto-create <on|off>',
    help: 'create a missing topic, with one partition, when a client sends to it, or reads it without a group (default: on for standalone, else off)',
    parse: parseSwitch,
  }),
  produceQuota: setting({
    flag: '--produce-quota <rates>',
    help: 'bytes per second that each client may send, such as 10MiB or 10MiB,importer=100MiB (default: no limit)',
    parse: parseQuota,
    repeated: 'refused',
  }),
  fetchQuota: setting({
    flag: '--fetch-quota <rates>',
    help: 'bytes per second that each client may read, in the format of --produce-quota (default: no limit)',
    parse: parseQuota,
    repeated: 'refused',
  }),
  minFree: setting({
    flag: '--min-free <size>',
    help: 'refuse new runs and records while free disk space is below this, such as 2GiB or 5% (default: 5%, at most 10GiB)',
    parse: parseShareOrBytes,
  }),
  memoryMax: setting({
    flag: '--memory-max <size>',
    help: "refuse new runs before the server needs more memory than this, such as 1GiB (default: the cgroup's limit, or the machine's memory)",
    parse: only(parseBytes, (bytes) => bytes >= 128 * 1024 ** 2, 'must be at least 128MiB'),
  }),
  scrubRate: setting({
    flag: '--scrub-rate <size>',
    help: 'bytes per second at which old segments are re-read to detect corruption on disk; 0B: never (default: 4MiB)',
    parse: parseRate,
  }),
  history: setting({
    flag: '--history <on|off>',
    help: 'whether a scheduler copies ended runs to the history (default: on)',
    parse: parseSwitch,
  }),
  historyTime: setting({
    flag: '--history-time <duration>',
    help: 'how long a broker keeps ended runs in the history (default: 30d)',
    parse: parsePeriod,
  }),
  historySize: setting({
    flag: '--history-size <size>',
    help: 'maximum size of the run history per app; the oldest runs are deleted first (default: 1GiB)',
    parse: parseBytes,
  }),
  artifactTime: setting({
    flag: '--artifact-time <duration>',
    help: 'how long a broker keeps an artifact after its last use, if no job or run refers to it (default: 48h)',
    parse: only(parseDurationTo(keepMsMax), (ms) => ms >= 1_000, 'must be at least 1s'),
  }),
  artifactQuota: setting({
    flag: '--artifact-quota <sizes>',
    help: 'maximum size of the artifacts of each app, such as 10GiB or 10GiB,video=500GiB (default: no limit)',
    parse: parseSizeQuota,
    repeated: 'refused',
  }),
  artifactBucket: setting({
    flag: '--artifact-bucket <url>',
    help: 'on Kafka: keep artifacts in a bucket, so that several servers can have the role artifacts; s3://BUCKET/PREFIX, with the options ?endpoint=URL&region=NAME&path-style=on|off; credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or other usual sources (default: the data folder)',
    parse: parseBucketUrl,
  }),
  adminListen: setting({
    flag: '--admin-listen <host:port>',
    help: 'the address of the console, the HTTP API, /metrics, /livez and /readyz, such as 0.0.0.0:7401; with security on, the port also speaks HTTPS (default: 127.0.0.1:7401)',
    parse: only(listenAddress, ({ port }) => port !== 0, 'must name a port; --admin-port 0 turns it off'),
  }),
  adminPort: setting({
    flag: '--admin-port <n>',
    help: 'short for --admin-listen 127.0.0.1:<n>; 0 disables the admin listener',
    parse: withRemedy(parseCount(0, 65_535), '0 turns it off'),
  }),
  publicUrl: setting({
    flag: '--public-url <url>',
    help: 'the address of the console for browsers and HTTP clients, such as https://ops.example.org/taskd/ behind a proxy (default: the address of the admin port)',
    parse: parsePublicUrl,
  }),
  logLevel: setting({
    flag: '--log-level <level>',
    help: 'debug, info, warn, error or silent (default: info)',
    parse: parseChoice(['debug', 'info', 'warn', 'error', 'silent']),
  }),
  logFormat: setting({
    flag: '--log-format <format>',
    help: 'json, pretty, or auto: pretty on a terminal (default: auto)',
    parse: parseChoice(['auto', 'json', 'pretty']),
  }),
};
