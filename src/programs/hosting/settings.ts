/** The table of taskd's settings: the flag, help text and parser of each one. */

import type { ClusterEntry } from '../../discovery/connection-string.js';
import { keepMsMax } from '../../model/artifact-limits.js';
import type { Release } from '../../model/releases.js';
import type { ArtifactQuotas } from '../../roles/broker/artifacts/artifact-store.js';
import type { QuotaRates } from '../../roles/broker/client-quota.js';
import { type Address, parseAddress } from '../../runtime/net.js';
import type { BucketUrl } from '../../server/bucket/bucket-url.js';
import type { KafkaUrl } from '../../server/kafka/url-parts.js';
import { type Role, roleNames } from '../../server/role-names.js';
import { type AdmittedUsers, parseLocalUsers } from '../../text/accounts.js';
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
import { parseKafkaUrl } from './kafka-url.js';
import { parseBucketUrl } from './parse-bucket-url.js';
import { parsePublicUrl } from './public-url.js';
import { parseQuota, parseSizeQuota } from './quota-rates.js';
import {
  advertisedAddress,
  hostList,
  joinString,
  list,
  listenAddress,
  matching,
  only,
  type Parser,
  release,
  roleList,
  withRemedy,
} from './setting-parsers.js';

export type Command = 'standalone' | 'roles';
export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'silent';
export type LogFormat = 'auto' | 'json' | 'pretty';
/** A scheduler on Kafka also does some of a broker's work. */
export type Reader = Role | 'scheduler on Kafka';

interface Details {
  readonly help: string;
  /** The roles that read the setting. A server without one of them warns of the flag, unless setup.ts refuses it. */
  readonly readBy: readonly Reader[] | 'all';
  /** What else the setting needs in order to have an effect. A server without it warns of the flag too. */
  readonly needs?: readonly ('security' | 'no security' | 'admin port')[];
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

export interface Setting<Value> extends Details {
  /** In the syntax of the commander library. */
  readonly flag: string;
  readonly parse: Parser<Value>;
  /** The flag without its argument, such as `--name-servers`. */
  readonly long: string;
  /** The environment variable, such as `TASKD_NAME_SERVERS`. */
  readonly env: string;
  readonly commands: readonly Command[];
}

function setting<Value>(flag: string, parse: Parser<Value>, details: Details): Setting<Value> {
  const long = flag.split(' ')[0]!;
  const env = `TASKD_${long.slice(2).toUpperCase().replaceAll('-', '_')}`;
  return {
    ...details,
    flag,
    parse,
    long,
    env,
    commands: details.standalone === undefined ? ['standalone', 'roles'] : ['roles'],
  };
}

/** The type of each setting's value. */
export interface Values {
  role: Role[];
  listen: Address;
  advertise: Address;
  join: ClusterEntry;
  security: 'auto' | 'on' | 'off';
  localUsers: AdmittedUsers;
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
  compatibleWith: Release;
  scrubRate: number;
  history: boolean;
  historyTime: number;
  historySize: number;
  historyDetailSize: number;
  artifactTime: number;
  artifactQuota: ArtifactQuotas;
  artifactBucket: BucketUrl;
  adminListen: Address;
  adminPort: number;
  publicUrl: string;
  adminNames: string[];
  logLevel: LogLevel;
  logFormat: LogFormat;
}

export type SettingName = keyof Values;

const nodeName = matching(
  /^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$/,
  'must be 1 to 128 letters, digits, dots, colons, dashes or underscores',
);
const zoneName = matching(/^[\x21-\x7e]{1,128}$/, 'must be 1 to 128 printable ASCII characters without spaces');
const fileName = only(parsePath, (path) => !path.endsWith('/'), 'must name a file');
const memorySize = only(parseBytes, (bytes) => bytes >= 128 * 1024 ** 2, 'must be at least 128MiB');
const keepTime = only(parseDurationTo(keepMsMax), (ms) => ms >= 1_000, 'must be at least 1s');
const adminAddress = only(listenAddress, ({ port }) => port !== 0, 'must name a port; --admin-port 0 turns it off');

export const settings: { readonly [Name in SettingName]: Setting<Values[Name]> } = {
  role: setting('--role <roles>', roleList, {
    readBy: 'all',
    help: `the roles of this process: ${roleNames.join(', ')}, or artifacts (Kafka only); separate multiple roles with commas; "worker" and "xxl-gateway" can't be combined with other roles`,
    standalone: 'refuses',
    repeated: 'refused',
  }),
  listen: setting('--listen <host:port>', listenAddress, {
    readBy: 'all',
    help: 'the address to listen on, such as 0.0.0.0:7400 for other machines; port 0: any free port (default: 127.0.0.1:7400; without a name server, 7410 for a broker and 7420 for a scheduler)',
  }),
  advertise: setting('--advertise <host:port>', advertisedAddress, {
    readBy: 'all',
    help: 'the address that other machines connect to, if it differs from --listen (default: the same)',
  }),
  join: setting('--join <string>', joinString, {
    readBy: 'all',
    help: 'join a cluster on other machines, using a connection string with a node token; replaces --name-servers',
    standalone: 'refuses',
  }),
  security: setting('--security <mode>', parseChoice(['auto', 'on', 'off']), {
    readBy: 'all',
    help:
      'require TLS and tokens: auto (if other machines can reach this server), on, or off (anyone who can connect ' +
      'then controls the cluster) (default: auto)',
  }),
  localUsers: setting('--local-users <users>', parseLocalUsers, {
    readBy: 'all',
    needs: ['no security'],
    help: 'on Linux, with --security auto on loopback: the accounts that the server answers besides its own and root, as user names or uids separated by commas, or all (default: none)',
    repeated: 'joined',
  }),
  printTokens: setting('--print-tokens <on|off>', parseSwitch, {
    readBy: 'all',
    needs: ['security'],
    help: 'whether a new cluster issues its first tokens and prints them; with off, use "taskctl tokens add", and with --brokers take TASKD_JOIN from the file security/join in the data folder (default: on if standard output is a terminal)',
  }),
  tlsCert: setting('--tls-cert <file>', parsePath, {
    readBy: 'all',
    help: "your own certificate for this server, with its chain, in PEM format (default: one from taskd's own authority)",
  }),
  tlsKey: setting('--tls-key <file>', parsePath, {
    readBy: 'all',
    help: 'the private key for --tls-cert, without a passphrase; both files are reloaded within a minute, or at once on SIGHUP',
  }),
  port: setting('--port <n>', withRemedy(parseCount(0, 65_535), '0 lets the system choose'), {
    readBy: 'all',
    help: 'short for --listen 127.0.0.1:<n>',
  }),
  data: setting('--data <dir>', parsePath, {
    readBy: 'all',
    help: 'the data folder, created if missing (default: ./taskd-data; without a name server, ./taskd-data-ROLE; a scheduler needs none, except on Kafka)',
  }),
  log: setting('--log <url>', parseKafkaUrl, {
    readBy: 'all',
    help: 'keep jobs and runs in Kafka instead of a broker: kafka://HOST:9092,HOST:9092/PREFIX (see docs/operate/kafka.md)',
  }),
  keys: setting('--keys <dir>', parsePath, {
    readBy: 'all',
    help: 'on Kafka: the folder with the private keys of the cluster, from "taskd keys"; replaces --join',
  }),
  nameServers: setting('--name-servers <list>', list('host:port, such as 127.0.0.1:7400', parseAddress), {
    readBy: 'all',
    help: 'comma-separated host:port of all name servers; if omitted, a name server uses --brokers, or runs alone, and a broker or scheduler on loopback uses 127.0.0.1:7400',
    standalone: 'refuses',
    repeated: 'refused',
  }),
  brokers: setting('--brokers <list>', list('host:port, such as 10.0.0.1:7400', parseAddress), {
    readBy: ['broker'],
    help: 'comma-separated host:port of 3 or 5 brokers that replicate all data; use the same order on every broker',
    standalone: 'refuses',
    repeated: 'refused',
  }),
  shards: setting('--shards <n>', withRemedy(parseCount(1, 1_024), 'the default, 16, suits most clusters'), {
    readBy: ['scheduler'],
    help: 'partitions of the jobs topic, 1 to 1024; the first scheduler to start fixes the number (default: 16)',
  }),
  nodeId: setting('--node-id <name>', nodeName, {
    readBy: 'all',
    help: 'a unique name for this process; cloned machines with the same host name need one each (default: host name and port)',
  }),
  zone: setting('--zone <name>', zoneName, {
    readBy: 'all',
    help: 'where this process runs, such as a data centre; clients can prefer servers in their zone (default: none)',
  }),
  onPeerLoss: setting('--on-peer-loss <mode>', parseChoice(['freeze', 'expire']), {
    readBy: ['nameserver'],
    help: 'if one of two name servers is lost: keep its instances (freeze), or remove them (expire) (default: freeze)',
    standalone: 'ignores',
  }),
  staticInstances: setting('--static-instances <file>', parsePath, {
    readBy: ['nameserver'],
    help: 'YAML file of static instances, which a name server lists without registration',
  }),
  discoveryCache: setting('--discovery-cache <file>', fileName, {
    readBy: ['broker', 'scheduler', 'artifacts'],
    help: 'cache of known servers, used at start if name servers are down (default: discovery-cache in the data folder, if there is one)',
    standalone: 'ignores',
  }),
  alarms: setting('--alarms <file>', parsePath, {
    readBy: 'all',
    help: 'YAML file that says whom to notify when the cluster is not healthy, a run becomes a dead letter, a job does not fire, or a worker is missing',
  }),
  signIn: setting('--sign-in <file>', parsePath, {
    readBy: 'all',
    help: 'YAML file with the OpenID Connect provider at which people sign in to the console, and the rights of its groups',
  }),
  plugin: setting('--plugin <file>', (text) => text.split(',').map((path) => parsePath(path.trim())), {
    readBy: ['scheduler'],
    help: "JavaScript module that adds strategies for choosing a run's worker; repeat the flag, or use commas, for several",
    repeated: 'joined',
  }),
  zeroCopy: setting('--zero-copy <mode>', parseChoice(['off', 'auto', 'on']), {
    readBy: ['broker', 'artifacts'],
    help: "send files with sendfile: auto (if it works), off, or on (don't start if it does not work) (default: auto)",
  }),
  autoCreate: setting('--auto-create <on|off>', parseSwitch, {
    readBy: ['broker'],
    help: 'create a missing topic, with one partition, when a client sends to it, or reads it without a group (default: on for standalone, else off)',
  }),
  produceQuota: setting('--produce-quota <rates>', parseQuota, {
    readBy: ['broker'],
    help: 'bytes per second that each client may send, such as 10MiB or 10MiB,importer=100MiB (default: no limit)',
    repeated: 'refused',
  }),
  fetchQuota: setting('--fetch-quota <rates>', parseQuota, {
    readBy: ['broker'],
    help: 'bytes per second that each client may read, in the format of --produce-quota (default: no limit)',
    repeated: 'refused',
  }),
  minFree: setting('--min-free <size>', parseShareOrBytes, {
    readBy: ['broker', 'artifacts'],
    help: 'refuse new runs and records while free disk space is below this, such as 2GiB or 5% (default: the larger of 256MiB and the size of the data folder, but at most 5% and 10GiB)',
  }),
  memoryMax: setting('--memory-max <size>', memorySize, {
    readBy: 'all',
    help: "refuse new runs before the server needs more memory than this, such as 1GiB (default: the cgroup's limit, or the machine's memory)",
  }),
  compatibleWith: setting('--compatible-with <release>', release, {
    readBy: 'all',
    help: 'write only what the previous release, 0.6.0, reads, so that you can go back to it; remove it from all servers to complete an upgrade (default: none)',
  }),
  scrubRate: setting('--scrub-rate <size>', parseRate, {
    readBy: ['broker'],
    help: 'bytes per second at which old segments are re-read to detect corruption on disk; 0B: never (default: 4MiB)',
  }),
  history: setting('--history <on|off>', parseSwitch, {
    readBy: ['scheduler'],
    help: 'whether a scheduler copies ended runs to the history (default: on)',
  }),
  historyTime: setting('--history-time <duration>', parsePeriod, {
    readBy: ['broker', 'scheduler on Kafka', 'artifacts'],
    help: 'how long ended runs stay in the history (default: 30d)',
  }),
  historySize: setting('--history-size <size>', parseBytes, {
    readBy: ['broker', 'scheduler on Kafka'],
    help: 'maximum size of the run history per app; the oldest runs are deleted first (default: 1GiB)',
  }),
  historyDetailSize: setting('--history-detail-size <size>', parseBytes, {
    readBy: ['broker', 'scheduler on Kafka'],
    help: "maximum size of the steps, attempts and large values in an app's history; the oldest go first, and their runs stay (default: 1GiB)",
  }),
  artifactTime: setting('--artifact-time <duration>', keepTime, {
    readBy: ['broker', 'artifacts'],
    help: 'how long a broker keeps an artifact after its last use, if no job or run refers to it (default: 48h)',
  }),
  artifactQuota: setting('--artifact-quota <sizes>', parseSizeQuota, {
    readBy: ['broker', 'artifacts'],
    help: 'maximum size of the artifacts of each app, such as 10GiB or 10GiB,video=500GiB (default: no limit)',
    repeated: 'refused',
  }),
  artifactBucket: setting('--artifact-bucket <url>', parseBucketUrl, {
    readBy: ['artifacts'],
    help: 'on Kafka: keep artifacts in a bucket, so that several servers can have the role artifacts; s3://BUCKET/PREFIX, with the options ?endpoint=URL&region=NAME&path-style=on|off; credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or other usual sources (default: the data folder)',
  }),
  adminListen: setting('--admin-listen <host:port>', adminAddress, {
    readBy: 'all',
    help: 'the address of the console, the HTTP API, /metrics, /livez and /readyz, such as 0.0.0.0:7401; with security on, the port also speaks HTTPS (default: 127.0.0.1:7401; without a name server, 7411 for a broker and 7421 for a scheduler)',
  }),
  adminPort: setting('--admin-port <n>', withRemedy(parseCount(0, 65_535), '0 turns it off'), {
    readBy: 'all',
    help: 'short for --admin-listen 127.0.0.1:<n>; 0 disables the admin listener',
  }),
  publicUrl: setting('--public-url <url>', parsePublicUrl, {
    readBy: 'all',
    help: 'the address of the console for browsers and HTTP clients, such as https://ops.example.org/taskd/ behind a proxy (default: the address of the admin port)',
  }),
  adminNames: setting('--admin-names <hosts>', hostList, {
    readBy: 'all',
    needs: ['security', 'admin port'],
    help: "further host names or IP addresses for the admin port's certificate, such as a load balancer's, separated by commas (default: the machine's own, and those in --advertise and --public-url)",
    repeated: 'joined',
  }),
  logLevel: setting('--log-level <level>', parseChoice(['debug', 'info', 'warn', 'error', 'silent']), {
    readBy: 'all',
    help: 'debug, info, warn, error or silent (default: info)',
  }),
  logFormat: setting('--log-format <format>', parseChoice(['auto', 'json', 'pretty']), {
    readBy: 'all',
    help: 'json, pretty, or auto: pretty on a terminal (default: auto)',
  }),
};

/** For example: `the role broker or artifacts`. */
export function readersText(readBy: Details['readBy']): string {
  if (readBy === 'all') return 'every role';
  return `the role ${[readBy.slice(0, -1).join(', '), readBy.at(-1)].filter(Boolean).join(' or ')}`;
}

export function isReadBy({ readBy }: Details, roles: readonly Role[], isOnKafka: boolean): boolean {
  if (readBy === 'all' || roles.some((role) => readBy.includes(role))) return true;
  return isOnKafka && roles.includes('scheduler') && readBy.includes('scheduler on Kafka');
}
