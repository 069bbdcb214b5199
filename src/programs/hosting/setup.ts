/** What the settings of a server mean together, and the rules for their combinations. */
import { type Address, isLoopback } from '../../runtime/net.js';
import { brokerListFaults, otherNameServers } from '../../server/broker-list.js';
import { allRoleNames, type Role, roleNames } from '../../server/role-names.js';
import { reachable } from '../../server/security/reachable.js';
import type { GivenSettings } from './given-settings.js';
import { type Command, isReadBy, readersText, type SettingName, settings } from './settings.js';

export interface Setup {
  readonly command: Command;
  readonly roles: readonly Role[];
  readonly listen: Address;
  /** Its port is 0 if it is off. */
  readonly adminListen: Address;
  /** The data folder, as it was given. */
  readonly data: string;
  readonly nameServers: readonly Address[];
  readonly needsTokens: boolean;
  /** The opposite of `needsTokens`, but both may be false if the settings that decide it are invalid. */
  readonly isUnprotected: boolean;
  /** True if the process looks up other servers. */
  readonly looksUp: boolean;
}

const loopback = '127.0.0.1';
const usualDefaults = { port: 7_400, adminPort: 7_401, data: 'taskd-data', nameServers: [] as Address[] };
const localPorts = { broker: 7_410, scheduler: 7_420 };

/**
 * A broker or scheduler on loopback that is given no name server joins the one with the usual defaults. Its own defaults
 * differ, so that all roles can start in one working directory.
 */
function defaultsOf(roles: readonly Role[], given: GivenSettings): typeof usualDefaults {
  const { listen, port = listen?.port } = given.values;
  const role = roles.find((each) => each === 'broker' || each === 'scheduler');
  const hasCluster =
    roles.includes('nameserver') || given.has('nameServers') || given.has('join') || given.has('brokers');
  const isBeside = isLoopback(listen?.host ?? loopback) && port !== usualDefaults.port;
  if (role === undefined || hasCluster || !isBeside) return usualDefaults;
  const nameServers = [{ host: loopback, port: usualDefaults.port }];
  return { port: localPorts[role], adminPort: localPorts[role] + 1, data: `taskd-data-${role}`, nameServers };
}

export function setupOf(command: Command, given: GivenSettings): Setup {
  const { values } = given;
  // On Kafka, `standalone` runs the role `artifacts` instead of a broker.
  const roles = allRoleNames.filter((role) =>
    command === 'standalone' ? role !== (given.has('log') ? 'broker' : 'artifacts') : values.role?.includes(role),
  );
  const defaults = defaultsOf(roles, given);
  const data = values.data ?? defaults.data;
  const listen = values.listen ?? { host: loopback, port: values.port ?? defaults.port };
  const adminListen = values.adminListen ?? { host: loopback, port: values.adminPort ?? defaults.adminPort };
  // If this process also runs a name server, assume that every broker's process does. The list of brokers is then the
  // default list of name servers.
  const withBrokers = roles.includes('nameserver') ? values.brokers : undefined;
  const nameServers = values.nameServers ?? withBrokers ?? values.join?.servers ?? defaults.nameServers;
  const { security = 'auto' } = values;
  const needsTokens = security === 'on' || (security === 'auto' && !isLoopback(listen.host));
  const isUnprotected = !needsTokens && given.areValid('security', 'listen');
  const looksUp = command === 'roles' && roles.some((role) => role !== 'nameserver');
  return { command, roles, listen, adminListen, data, nameServers, needsTokens, isUnprotected, looksUp };
}

/** Returns the errors in the combination of the settings. */
export function setupFaults(given: GivenSettings, setup: Setup): string[] {
  const rules = [
    missingFaults,
    kafkaFaults,
    joinFaults,
    tlsFaults,
    accountFaults,
    clusterFaults,
    roleFaults,
    adminFaults,
  ];
  return rules.flatMap((rule) => [...rule(given, setup)]);
}

/** Names the flags that have no effect. Variables get no warning, because the servers of a cluster often share them. */
export function* setupWarnings(given: GivenSettings, { roles, needsTokens, adminListen }: Setup): Generator<string> {
  for (const name of given.fromFlags) {
    const { readBy, needs = [] } = settings[name];
    const ignored = `${given.origin(name)} is ignored`;
    if (!isReadBy(settings[name], roles, given.has('log'))) {
      yield `${ignored}: it is for ${readersText(readBy)}, which this server doesn't have. Give it to a server with that role, or leave it out`;
    } else if (needs.includes('security') && !needsTokens) {
      yield `${ignored}, because TLS and tokens are off: add --security on, or leave it out`;
    } else if (needs.includes('no security') && needsTokens) {
      yield `${ignored}, because this server requires tokens, which decide who may connect: leave it out`;
    } else if (needs.includes('admin port') && adminListen.port === 0) {
      yield `${ignored}, because the admin port is off: remove --admin-port 0, or leave it out`;
    }
  }
}

const named = (name: SettingName): string => `${settings[name].long} (${settings[name].env})`;
/** False if the roles are unknown. */
const lacks = (roles: readonly Role[], role: Role): boolean => roles.length > 0 && !roles.includes(role);

function* missingFaults(given: GivenSettings, { command, roles, nameServers }: Setup): Generator<string> {
  if (command === 'roles' && !given.has('role')) {
    yield `${named('role')} is missing: use --role=${roleNames.join('|')}, or "taskd standalone"`;
  }
  if (lacks(roles, 'nameserver') && nameServers.length === 0 && !given.has('nameServers') && !given.has('join')) {
    yield `${named('nameServers')} is missing: a ${roles.join(' and ')} needs a name server to find the other servers; ` +
      'give the address of a process with --role=nameserver';
  }
}

function* kafkaFaults(given: GivenSettings, { roles, needsTokens, isUnprotected }: Setup): Generator<string> {
  const [hasLog, hasKeys, hasJoin] = [given.has('log'), given.has('keys'), given.has('join')];
  if (roles.includes('broker') && hasLog) {
    yield `${named('log')} names Kafka, which replaces the broker: use --role=nameserver,scheduler,artifacts`;
  } else if (roles.includes('artifacts') && !hasLog) {
    yield roles.includes('broker')
      ? 'the role "artifacts" is for clusters on Kafka; a broker stores artifacts itself: remove one of the two roles'
      : 'the role "artifacts" is for clusters on Kafka: add --log, or use the role "broker"';
  }
  if (hasKeys && !hasLog) yield `${named('keys')} is for clusters on Kafka: add --log, or leave it out`;
  else if (hasKeys && hasJoin) yield '--keys and --join both say how this server joins its cluster: give only one';
  else if (hasKeys && isUnprotected) {
    yield `${named('keys')} is given, but TLS and tokens are off: add --listen 0.0.0.0:7400 or --security on`;
  } else if (hasLog && needsTokens && !hasKeys && !hasJoin) {
    yield 'this server requires TLS and tokens (--security), so on Kafka it needs the keys of the cluster: add --keys DIR. ' +
      'After "taskd move", DIR is the data folder\'s "security" subfolder. For a new cluster, create the keys with ' +
      '"taskd keys DIR --log …", and copy the folder to each server';
  }
}

function* joinFaults(given: GivenSettings, { roles, listen, needsTokens, isUnprotected }: Setup): Generator<string> {
  const { join, security } = given.values;
  const needsJoin = needsTokens && !given.has('log') && lacks(roles, 'nameserver');
  if (needsJoin && join === undefined && given.areValid('security', 'join')) {
    yield 'this server requires TLS and tokens (--security), but has no name server of its own: say which cluster it ' +
      'belongs to, with --join and a connection string for nodes ("taskctl tokens add NAME --node")';
  }
  if (isUnprotected && join !== undefined) {
    yield security === 'off'
      ? `${named('join')} is given, but the cluster requires TLS and tokens: leave out --security off`
      : `${named('join')} is given, but the servers of that cluster can't reach ${listen.host}: add --listen 0.0.0.0:7400`;
  }
}

function* tlsFaults(given: GivenSettings, { listen, isUnprotected }: Setup): Generator<string> {
  if (!given.has('tlsCert') && !given.has('tlsKey')) return;
  const origin = given.origin(given.has('tlsCert') ? 'tlsCert' : 'tlsKey');
  const other = given.has('tlsCert') ? 'tlsKey' : 'tlsCert';
  if (!given.has(other) && given.areValid(other)) {
    const what = other === 'tlsKey' ? 'private key' : 'certificate';
    yield `${origin} is given without ${named(other)}: name the file with the ${what} too, even if it is the same file`;
  }
  if (isUnprotected) {
    yield given.values.security === 'off'
      ? `${origin} is given, but --security off turns TLS off: leave out one of them`
      : `${origin} is given, but taskd only listens on ${listen.host}, without TLS: add --listen 0.0.0.0:7400 ` +
        'or --security on, or leave it out';
  }
}

function* accountFaults(given: GivenSettings): Generator<string> {
  const { security, localUsers = 'all' } = given.values;
  if (security === 'off' && localUsers !== 'all') {
    yield `${given.quote('localUsers')}, but --security off answers everyone: leave out one of them`;
  }
}

function* clusterFaults(given: GivenSettings, { roles, listen, nameServers, isUnprotected }: Setup): Generator<string> {
  const { advertise, brokers, onPeerLoss } = given.values;
  if (advertise !== undefined && isUnprotected && isLoopback(listen.host)) {
    const remedy = 'add --listen 0.0.0.0:7400, or leave it out';
    yield `${given.quote('advertise')}, but taskd only listens on ${listen.host}: ${remedy}`;
  }
  if (brokers !== undefined) yield* brokerListFaults(given.origin('brokers'), brokers, roles);
  const self = advertise ?? reachable(listen);
  const count = roles.includes('nameserver') ? 1 + otherNameServers(nameServers, self).length : 0;
  if (onPeerLoss !== undefined && count !== 2 && given.areValid('role', 'nameServers', 'join', 'listen', 'port')) {
    const found = count === 0 ? 'this process is not a name server' : `this cluster has ${count}`;
    yield `${given.quote('onPeerLoss')}: it is only for clusters with two name servers, and ${found}; leave it out`;
  }
}

/** The settings for an absent role that are refused. The others get a warning. */
function* roleFaults(given: GivenSettings, { roles, looksUp }: Setup): Generator<string> {
  const { staticInstances, artifactBucket, plugin, discoveryCache } = given.values;
  if (staticInstances !== undefined && lacks(roles, 'nameserver')) {
    yield `${given.origin('staticInstances')} is for a name server: leave it out, or add nameserver to --role`;
  }
  if (artifactBucket !== undefined && lacks(roles, 'artifacts')) {
    const remedy = given.has('log') ? 'add artifacts to --role' : 'add --log; a broker stores artifacts itself';
    yield `${given.origin('artifactBucket')} is for the role "artifacts" on Kafka: leave it out, or ${remedy}`;
  }
  if (plugin !== undefined && lacks(roles, 'scheduler')) {
    yield `${given.origin('plugin')} is for a scheduler: leave it out, or add scheduler to --role`;
  }
  if (discoveryCache !== undefined && !looksUp && roles.length > 0) {
    yield `${given.origin('discoveryCache')} is for a broker or a scheduler: leave it out, or add one to --role`;
  }
}

function* adminFaults(
  given: GivenSettings,
  { listen, adminListen: { port }, isUnprotected }: Setup,
): Generator<string> {
  if (port !== 0 && port === listen.port && given.areValid('listen', 'port', 'adminListen', 'adminPort')) {
    yield `the admin port is ${port}, where taskd itself listens: choose another one with ${named('adminPort')} ` +
      'or --admin-listen, or --admin-port 0 for none';
  }
  if (given.values.signIn !== undefined && (isUnprotected || port === 0)) {
    const lack = isUnprotected ? 'security is off: add --security on' : 'there is no console: remove --admin-port 0';
    yield `${given.origin('signIn')} is given, but ${lack}, or leave it out`;
  }
}
