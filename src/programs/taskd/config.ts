/**
 * Reads the settings of taskd from flags and environment variables. Reports all errors at the same time, not only the
 * first one.
 */
import { resolve } from 'node:path';
import { withoutTokens } from '../../base/secrets.js';
import {
  type ClusterEntry,
  copyProblem,
  isConnectionString,
  parseConnectionString,
} from '../../discovery/connection-string.js';
import { keepMsMax } from '../../model/artifact-limits.js';
import { artifactDefaults } from '../../roles/broker/artifacts/artifact-store.js';
import { noQuota } from '../../roles/broker/client-quota.js';
import { historyDefaults } from '../../roles/broker/history/history-store.js';
import { type Address, isLoopback, parseAddress } from '../../runtime/net.js';
import type { Environment } from '../../runtime/process.js';
import { brokerListFaults, otherNameServers } from '../../server/broker-list.js';
import { allRoleNames, type Role, roleNames } from '../../server/role-names.js';
import { isEveryAddress, reachable } from '../../server/security/reachable.js';
import type { ServerConfig } from '../../server/server.js';
import { serverDefaults } from '../../server/server-defaults.js';
import { InputError } from '../../text/input-error.js';
import { parsePath } from '../../text/paths.js';
import {
  parseBytes,
  parseCount,
  parseDurationTo,
  parsePeriod,
  parseRate,
  parseShareOrBytes,
} from '../../text/quantities.js';
import { emptyProblem, parseChoice, parseSwitch, plainText } from '../../text/typed-text.js';
import { kafkaFaults } from './kafka/kafka-rules.js';
import { parseKafkaUrl, withoutPassword } from './kafka/kafka-url.js';
import { parseBucketUrl } from './kafka/parse-bucket-url.js';
import type { LogFormat, LogLevel } from './logs.js';
import { parsePublicUrl } from './public-url.js';
import { parseQuota, parseSizeQuota } from './quota-rates.js';
import { type Command, clusterOnlySettings, flagOf, type SettingName, settings } from './settings.js';
import { unknownVariables, withoutServiceLinks } from './variables.js';

/** The settings of a server, and those that only the program `taskd` has. */
export interface DaemonConfig extends ServerConfig {
  /** Absolute path of the file with the instances that name servers list without a registration. */
  readonly staticInstancesFile: string | undefined;
  /** Absolute path of the file with the receivers and rules of alarms. */
  readonly alarmsFile?: string;
  /** Absolute path of the file with the OpenID Connect provider. */
  readonly signInFile?: string;
  readonly logLevel: LogLevel;
  readonly logFormat: LogFormat;
}

const { reserveBytesMax, scrubBytesPerSecond } = serverDefaults;

/** All errors in the settings. Each line gives the setting, its value (with tokens redacted), and what to do. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
  readonly lines: readonly string[];

  constructor(faults: readonly string[]) {
    const lines = faults.map(withoutTokens).map(withoutPassword);
    super(lines.join('\n'));
    this.lines = lines;
  }
}

/** Reads the text of a setting, or throws a `Refusal`. */
type Parser<T> = (text: string) => T;

class Refusal extends Error {}

function refuse(message: string): never {
  throw new Refusal(message);
}

/** Wraps a command-line flag parser. Adds `remedy` to its error messages. */
function by<T>(parse: (text: string) => T, remedy = ''): Parser<T> {
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      return refuse(`${error.message.replace(/\.$/, '')}${remedy === '' ? '' : `; ${remedy}`}`);
    }
  };
}

function only<T>(parse: Parser<T>, isValid: (value: T) => boolean, message: string): Parser<T> {
  return (text) => {
    const value = parse(text);
    return isValid(value) ? value : refuse(message);
  };
}

function matching(pattern: RegExp, message: string): Parser<string> {
  return (text) => (pattern.test(text) ? text : refuse(message));
}

function list<T>(what: string, item: (text: string) => T | undefined): Parser<T[]> {
  return (text) =>
    plainText(text)
      .split(',')
      .map((part) => {
        const value = item(part.trim());
        if (value !== undefined) return value;
        const remedy = isConnectionString(part) ? '; a connection string belongs in --join' : '';
        return refuse(`${JSON.stringify(part.trim())} is not ${what}${remedy}`);
      });
}

function listenAddress(text: string): Address {
  return parseAddress(plainText(text)) ?? refuse('must be host:port or [v6]:port, such as 127.0.0.1:7400');
}

function advertisedAddress(text: string): Address {
  const address = parseAddress(plainText(text));
  if (address === undefined) return refuse('must be host:port or [v6]:port, such as taskd.example.org:7400');
  if (isEveryAddress(address.host))
    return refuse("other machines cannot connect to this address: use this machine's host name or IP address");
  return address;
}

function joinString(text: string): ClusterEntry {
  const plain = plainText(text);
  const entry = isConnectionString(plain)
    ? parseConnectionString(plain)
    : (copyProblem(plain) ?? 'it must begin with taskd://');
  if (typeof entry !== 'string') return entry;
  return refuse(`${entry}; "taskctl tokens add NAME --node" prints one`);
}

const schema = {
  role: list(`a role; choose from ${allRoleNames.join(', ')}`, (text) =>
    allRoleNames.find((name) => name === text.toLowerCase()),
  ),
  listen: listenAddress,
  advertise: advertisedAddress,
  join: joinString,
  security: by(parseChoice(['auto', 'on', 'off'])),
  printTokens: by(parseSwitch),
  tlsCert: by(parsePath),
  tlsKey: by(parsePath),
  port: by(parseCount(0, 65_535), '0 lets the system choose'),
  data: by(parsePath),
  log: by(parseKafkaUrl),
  keys: by(parsePath),
  nameServers: list('host:port, such as 127.0.0.1:7400', parseAddress),
  brokers: list('host:port, such as 10.0.0.1:7400', parseAddress),
  shards: by(parseCount(1, 1_024), 'the default, 16, suits most clusters'),
  nodeId: matching(
    /^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$/,
    'must be 1 to 128 letters, digits, dots, colons, dashes or underscores',
  ),
  zone: matching(/^[\x21-\x7e]{1,128}$/, 'must be 1 to 128 printable ASCII characters without spaces'),
  onPeerLoss: by(parseChoice(['freeze', 'expire'])),
  discoveryCache: only(by(parsePath), (path) => !path.endsWith('/'), 'must name a file'),
  staticInstances: by(parsePath),
  alarms: by(parsePath),
  signIn: by(parsePath),
  plugin: by((text) => text.split(',').map((path) => parsePath(path.trim()))),
  zeroCopy: by(parseChoice(['off', 'auto', 'on'])),
  autoCreate: by(parseSwitch),
  produceQuota: by(parseQuota),
  fetchQuota: by(parseQuota),
  minFree: by(parseShareOrBytes),
  memoryMax: only(by(parseBytes), (bytes) => bytes >= 128 * 1024 ** 2, 'must be at least 128MiB'),
  scrubRate: by(parseRate),
  history: by(parseSwitch),
  historyTime: by(parsePeriod),
  historySize: by(parseBytes),
  artifactTime: only(by(parseDurationTo(keepMsMax)), (ms) => ms >= 1_000, 'must be at least 1s'),
  artifactQuota: by(parseSizeQuota),
  artifactBucket: by(parseBucketUrl),
  adminListen: only(listenAddress, ({ port }) => port !== 0, 'must name a port; --admin-port 0 turns it off'),
  adminPort: by(parseCount(0, 65_535), '0 turns it off'),
  publicUrl: by(parsePublicUrl),
  logLevel: by(parseChoice(['debug', 'info', 'warn', 'error', 'silent'])),
  logFormat: by(parseChoice(['auto', 'json', 'pretty'])),
} satisfies Record<SettingName, Parser<unknown>>;

type Values = { [Name in SettingName]?: ReturnType<(typeof schema)[Name]> };

export type Flags = Readonly<Partial<Record<SettingName, string>>>;

/** Flags override environment variables, which override the defaults. Throws a `ConfigError` with all errors. */
export function readConfig(
  command: Command,
  flags: Flags,
  allVariables: Environment,
  workingDirectory: string,
): DaemonConfig {
  const environment = withoutServiceLinks(allVariables);
  const faults: string[] = [];
  const raw: Partial<Record<SettingName, string>> = {};
  const invalid = new Set<string>();
  const origin = new Map<SettingName, string>();
  for (const name of Object.keys(settings) as SettingName[]) {
    const setting = settings[name];
    if (!setting.commands.includes(command)) {
      // Ignore environment variables that don't apply to this command, because they may be meant for other servers in
      // the same environment. The exception is TASKD_JOIN: with `taskd standalone`, it is an error.
      const isVariable = name === 'join' && Boolean(environment[setting.env]?.trim());
      const given = flags[name] !== undefined ? flagOf(name) : isVariable ? setting.env : undefined;
      if (given !== undefined && clusterOnlySettings.has(name)) {
        faults.push(
          `${given} is given, but "taskd standalone" runs all roles in a cluster of its own: leave it out, or start ` +
            'a member of another cluster with "taskd --role=…"',
        );
      }
      continue;
    }
    const flag = flags[name];
    const value = flag ?? environment[setting.env];
    if (value === undefined) continue;
    const key = flag === undefined ? setting.env : flagOf(name);
    if (value.trim() === '') {
      faults.push(`${key} is ${JSON.stringify(value)}: ${emptyProblem}`);
      invalid.add(name);
      continue;
    }
    raw[name] = value;
    origin.set(name, key);
  }
  // The two settings in each pair below configure the same address. If one is given as a flag and the other as a
  // variable, the flag wins. Giving both as flags, or both as variables, is an error.
  for (const [short, long] of [
    ['port', 'listen'],
    ['adminPort', 'adminListen'],
  ] as const) {
    if (raw[short] === undefined || raw[long] === undefined) continue;
    if (flags[short] === undefined && flags[long] !== undefined) delete raw[short];
    else if (flags[long] === undefined && flags[short] !== undefined) delete raw[long];
    else {
      faults.push(
        `${origin.get(short)} is ${JSON.stringify(raw[short])} and ${origin.get(long)} is ` +
          `${JSON.stringify(raw[long])}: both set the listen address; give only one`,
      );
    }
  }
  faults.push(...unknownVariables(environment));

  const values: Values = {};
  for (const name of Object.keys(schema) as SettingName[]) {
    const text = raw[name];
    if (text === undefined) continue;
    try {
      Object.assign(values, { [name]: schema[name](text) });
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      invalid.add(name);
      faults.push(`${origin.get(name)} is ${JSON.stringify(text)}: ${error.message}`);
    }
  }
  // An invalid setting is replaced by its default. The checks below use `areValid` to skip such settings, because the
  // default could cause false errors.
  const areValid = (...names: SettingName[]): boolean => !names.some((name) => invalid.has(name));
  const hasLog = raw.log !== undefined;
  const roles = allRoleNames.filter((role) =>
    command === 'standalone' ? role !== (hasLog ? 'broker' : 'artifacts') : values.role?.includes(role),
  );
  if (command === 'roles' && raw.role === undefined) {
    faults.push(`--role (${settings.role.env}) is missing: use --role=${roleNames.join('|')}, or "taskd standalone"`);
  }
  if (roles.length > 0 && !roles.includes('nameserver') && (raw.nameServers ?? raw.join) === undefined) {
    faults.push(
      `--name-servers (${settings.nameServers.env}) is missing: a ${roles.join(' and ')} needs a name server to find the other servers; ` +
        'give the address of a process with --role=nameserver',
    );
  }
  const listen = values.listen ?? { host: '127.0.0.1', port: values.port ?? 7_400 };
  const { security = 'auto' } = values;
  const needsTokens = security === 'on' || (security === 'auto' && !isLoopback(listen.host));
  const isUnprotected = !needsTokens && areValid('security', 'listen');
  const lacks = (role: Role): boolean => roles.length > 0 && !roles.includes(role);
  const given = { roles, hasLog, hasKeys: raw.keys !== undefined, hasJoin: raw.join !== undefined };
  faults.push(...kafkaFaults({ ...given, needsTokens: needsTokens || (isUnprotected ? false : undefined) }));
  if (needsTokens && !hasLog && areValid('security', 'join') && values.join === undefined && lacks('nameserver')) {
    faults.push(
      'this server requires TLS and tokens (--security), but has no name server of its own: say which cluster it ' +
        'belongs to, with --join and a connection string for nodes ("taskctl tokens add NAME --node")',
    );
  }
  if (isUnprotected && values.join !== undefined) {
    faults.push(
      security === 'off'
        ? `--join (${settings.join.env}) is given, but the cluster requires TLS and tokens: leave out --security off`
        : `--join (${settings.join.env}) is given, but the servers of that cluster can't reach ${listen.host}: ` +
            'add --listen 0.0.0.0:7400',
    );
  }
  for (const [given, missing, what] of [
    ['tlsCert', 'tlsKey', 'private key'],
    ['tlsKey', 'tlsCert', 'certificate'],
  ] as const) {
    if (raw[given] === undefined || raw[missing] !== undefined || !areValid(missing)) continue;
    faults.push(
      `${origin.get(given)} is given without ${flagOf(missing)} (${settings[missing].env}): name the file with the ` +
        `${what} too, even if it is the same file`,
    );
  }
  const certificate = origin.get('tlsCert') ?? origin.get('tlsKey');
  if (certificate !== undefined && isUnprotected) {
    faults.push(
      security === 'off'
        ? `${certificate} is given, but --security off turns TLS off: leave out one of them`
        : `${certificate} is given, but taskd only listens on ${listen.host}, without TLS: add --listen 0.0.0.0:7400 ` +
            'or --security on, or leave it out',
    );
  }
  if (values.advertise !== undefined && isUnprotected && isLoopback(listen.host)) {
    faults.push(
      `${origin.get('advertise')} is ${JSON.stringify(raw.advertise)}, but taskd only listens on ${listen.host}: ` +
        'add --listen 0.0.0.0:7400, or leave it out',
    );
  }
  const { brokers } = values;
  if (brokers !== undefined) faults.push(...brokerListFaults(origin.get('brokers')!, brokers, roles));
  // If this process also runs a name server, assume that every broker's process does. The list of brokers is then the
  // default list of name servers.
  const withBrokers = roles.includes('nameserver') ? brokers : undefined;
  const nameServers = values.nameServers ?? withBrokers ?? values.join?.servers ?? [];
  const self = values.advertise ?? reachable(listen);
  const cluster = roles.includes('nameserver') ? 1 + otherNameServers(nameServers, self).length : 0;
  if (values.onPeerLoss !== undefined && cluster !== 2 && areValid('role', 'nameServers', 'join', 'listen', 'port')) {
    faults.push(
      `${origin.get('onPeerLoss')} is ${JSON.stringify(raw.onPeerLoss)}: it is only for clusters with two name servers, and ` +
        `${cluster === 0 ? 'this process is not a name server' : `this cluster has ${cluster}`}; leave it out`,
    );
  }
  if (values.staticInstances !== undefined && lacks('nameserver')) {
    faults.push(`${origin.get('staticInstances')} is for a name server: leave it out, or add nameserver to --role`);
  }
  if (values.artifactBucket !== undefined && lacks('artifacts')) {
    const remedy = hasLog ? 'add artifacts to --role' : 'add --log; a broker stores artifacts itself';
    faults.push(`${origin.get('artifactBucket')} is for the role "artifacts" on Kafka: leave it out, or ${remedy}`);
  }
  if (values.plugin !== undefined && lacks('scheduler')) {
    faults.push(`${origin.get('plugin')} is for a scheduler: leave it out, or add scheduler to --role`);
  }
  const looksUp = command === 'roles' && roles.some((role) => role !== 'nameserver');
  if (values.discoveryCache !== undefined && !looksUp && roles.length > 0) {
    faults.push(`${origin.get('discoveryCache')} is for a broker or a scheduler: leave it out, or add one to --role`);
  }
  const adminListen = values.adminListen ?? { host: '127.0.0.1', port: values.adminPort ?? 7_401 };
  if (
    adminListen.port !== 0 &&
    adminListen.port === listen.port &&
    areValid('listen', 'port', 'adminListen', 'adminPort')
  ) {
    faults.push(
      `the admin port is ${adminListen.port}, where taskd itself listens: choose another one with --admin-port ` +
        `(${settings.adminPort.env}) or --admin-listen, or --admin-port 0 for none`,
    );
  }
  if (values.signIn !== undefined && (isUnprotected || adminListen.port === 0)) {
    const lack = isUnprotected ? 'security is off: add --security on' : 'there is no console: remove --admin-port 0';
    faults.push(`${origin.get('signIn')} is given, but ${lack}, or leave it out`);
  }
  if (faults.length > 0) throw new ConfigError(faults);
  const data = values.data ?? 'taskd-data';
  // A scheduler-only process uses a data folder only if --data or --log is given. Without a folder, the discovery cache
  // has no default location.
  const hasFolder = values.data !== undefined || hasLog || roles.some((role) => role !== 'scheduler');
  const cache = values.discoveryCache ?? (hasFolder ? `${data}/discovery-cache` : undefined);
  return {
    roles,
    listen,
    needsTokens,
    ...(values.advertise === undefined ? {} : { advertise: values.advertise }),
    ...(values.printTokens === undefined ? {} : { invites: values.printTokens }),
    ...(values.join === undefined ? {} : { join: values.join }),
    ...(values.tlsCert === undefined || values.tlsKey === undefined
      ? {}
      : {
          certificateFiles: {
            certificate: resolve(workingDirectory, values.tlsCert),
            key: resolve(workingDirectory, values.tlsKey),
          },
        }),
    dataFolder: resolve(workingDirectory, data),
    ...(values.log === undefined ? {} : { kafka: values.log }),
    ...(values.artifactBucket === undefined ? {} : { bucket: values.artifactBucket }),
    ...(values.keys === undefined ? {} : { keysFolder: resolve(workingDirectory, values.keys) }),
    hasFolder,
    nameServers,
    ...(brokers === undefined ? {} : { brokers }),
    shards: values.shards ?? serverDefaults.shards,
    nodeId: values.nodeId,
    zone: values.zone ?? '',
    onPeerLoss: values.onPeerLoss ?? 'freeze',
    staticInstancesFile:
      values.staticInstances === undefined ? undefined : resolve(workingDirectory, values.staticInstances),
    ...(looksUp && cache !== undefined ? { discoveryCacheFile: resolve(workingDirectory, cache) } : {}),
    ...(values.signIn === undefined ? {} : { signInFile: resolve(workingDirectory, values.signIn) }),
    ...(values.alarms === undefined ? {} : { alarmsFile: resolve(workingDirectory, values.alarms) }),
    ...(values.plugin === undefined
      ? {}
      : { pluginFiles: [...new Set(values.plugin.map((path) => resolve(workingDirectory, path)))] }),
    autoCreateTopics: values.autoCreate ?? command === 'standalone',
    produceQuota: values.produceQuota ?? noQuota,
    fetchQuota: values.fetchQuota ?? noQuota,
    zeroCopy: values.zeroCopy ?? 'auto',
    space: { reserveBytesMax, ...(typeof values.minFree === 'number' ? { minFreeBytes: values.minFree } : {}) },
    ...(typeof values.minFree === 'object' ? { minFreeShare: values.minFree.share } : {}),
    ...(values.memoryMax === undefined ? {} : { memoryBytesMax: values.memoryMax }),
    scrubBytesPerSecond: values.scrubRate ?? scrubBytesPerSecond,
    writesHistory: values.history ?? true,
    history: {
      retentionMs: values.historyTime ?? historyDefaults.retentionMs,
      retentionBytes: values.historySize ?? historyDefaults.retentionBytes,
    },
    artifacts: {
      leaseMs: values.artifactTime ?? artifactDefaults.leaseMs,
      quotas: values.artifactQuota ?? artifactDefaults.quotas,
    },
    adminListen: adminListen.port === 0 ? undefined : adminListen,
    ...(values.publicUrl === undefined ? {} : { publicUrl: values.publicUrl }),
    logLevel: values.logLevel ?? 'info',
    logFormat: values.logFormat ?? 'auto',
  };
}
