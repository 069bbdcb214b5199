import { resolve } from 'node:path';
import { ConfigError, readConfig } from '../../../src/programs/hosting/config.js';
import type { Flags } from '../../../src/programs/hosting/given-settings.js';
import { otherNameServers } from '../../../src/server/broker-list.js';
import t from '../../support/tap.js';

function faults(command: 'standalone' | 'roles', flags: Flags, environment: Record<string, string> = {}): string[] {
  try {
    readConfig(command, flags, environment, '/home/me');
  } catch (error) {
    if (error instanceof ConfigError) return [...error.lines];
    throw error;
  }
  return [];
}

t.test('without flags and variables, all settings have their defaults', async (t) => {
  t.strictSame(readConfig('standalone', {}, {}, '/home/me'), {
    roles: ['nameserver', 'broker', 'scheduler'],
    localUsers: [],
    listen: { host: '127.0.0.1', port: 7400 },
    needsTokens: false,
    dataFolder: resolve('/home/me/taskd-data'),
    hasFolder: true,
    nameServers: [],
    shards: 16,
    nodeId: undefined,
    zone: '',
    onPeerLoss: 'freeze',
    staticInstancesFile: undefined,
    autoCreateTopics: true,
    produceQuota: { perClient: undefined, clients: new Map() },
    fetchQuota: { perClient: undefined, clients: new Map() },
    space: { reserveBytesMax: 64 * 1024 * 1024 },
    artifacts: { leaseMs: 48 * 3_600_000, quotas: { perApp: undefined, apps: new Map() } },
    scrubBytesPerSecond: 4 * 1024 * 1024,
    writesHistory: true,
    history: { retentionMs: 30 * 24 * 3_600_000, retentionBytes: 1024 ** 3, detailBytes: 1024 * 1024 * 1024 },
    zeroCopy: 'auto',
    adminListen: { host: '127.0.0.1', port: 7401 },
    logLevel: 'info',
    warnings: [],
    logFormat: 'auto',
  });
});

t.test('a broker creates missing topics only if it is standalone, or is told to', async (t) => {
  const role = 'broker,nameserver';
  t.equal(readConfig('roles', { role }, {}, '/').autoCreateTopics, false);
  t.equal(readConfig('roles', { role, autoCreate: 'on' }, {}, '/').autoCreateTopics, true);
  t.equal(readConfig('standalone', { autoCreate: 'off' }, {}, '/').autoCreateTopics, false);
});

t.test('a quota is a rate for every client, and rates for single clients', async (t) => {
  const read = (rates: string) => readConfig('roles', { role: 'broker,nameserver', produceQuota: rates }, {}, '/');
  t.strictSame(read('10MiB').produceQuota, { perClient: 10_485_760, clients: new Map() });
  t.strictSame(read('1.5GiB, importer=1KiB').produceQuota, {
    perClient: 1_610_612_736,
    clients: new Map([['importer', 1_024]]),
  });
  t.strictSame(read('a=2KiB,b=3KiB').fetchQuota, { perClient: undefined, clients: new Map() });
  for (const wrong of ['10', '5B', 'a=', '=1MiB', '1MiB;2MiB']) t.throws(() => read(wrong), /is not a rate/, wrong);
  t.strictSame(read('a = 2KiB').produceQuota?.clients, new Map([['a', 2_048]]));
  t.throws(() => read('10MiB,20MiB'), /two rates for every client/);
  t.throws(() => read('a=1MiB,a=2MiB'), /two rates for a/);
  t.throws(() => read('1,5MiB'), /write decimals with a point/);
  t.throws(() => read('10Mb'), /Mb may mean bits/);
});

t.test('the history has limits for the age of runs and for the size of an app', async (t) => {
  const flags = { historyTime: '90d', historySize: '512MiB', historyDetailSize: '2KiB' };
  const { history } = readConfig('standalone', flags, {}, '/');
  t.equal(readConfig('standalone', { history: 'off' }, {}, '/').writesHistory, false);
  t.same(history, { retentionMs: 90 * 24 * 3_600_000, retentionBytes: 512 * 1024 * 1024, detailBytes: 2_048 });
});

t.test('a flag has precedence over the environment, and the environment over the default', async (t) => {
  const environment = { TASKD_DATA: '/env', TASKD_SHARDS: '4', TASKD_PORT: '1000' };
  const config = readConfig('standalone', { data: 'flag', listen: '[::1]:9' }, environment, '/home/me');
  t.match(config, { dataFolder: resolve('/home/me/flag'), shards: 4, listen: { host: '::1', port: 9 } });
  t.equal(readConfig('standalone', { data: '../you/./data/' }, {}, '/home/me').dataFolder, resolve('/home/you/data'));
  t.match(readConfig('standalone', { port: '0' }, { TASKD_LISTEN: '127.0.0.1:1' }, '/'), {
    listen: { host: '127.0.0.1', port: 0 },
  });
});

t.test('the admin port can be changed or switched off', async (t) => {
  const read = (flags: Flags, environment = {}) => readConfig('standalone', flags, environment, '/').adminListen;
  t.same(read({ adminPort: '7500' }), { host: '127.0.0.1', port: 7_500 });
  t.equal(read({ adminPort: '0' }), undefined);
  t.same(read({ adminListen: '0.0.0.0:7500' }, { TASKD_ADMIN_PORT: '0' }), { host: '0.0.0.0', port: 7_500 });
  t.equal(read({ adminPort: '0' }, { TASKD_ADMIN_LISTEN: '0.0.0.0:7500' }), undefined);
});

t.test('variables that Kubernetes sets for a Service named taskd are ignored, but no other unknown ones', async (t) => {
  const links = {
    TASKD_PORT: 'tcp://10.0.0.1:7400',
    TASKD_SERVICE_HOST: '10.0.0.1',
    TASKD_SERVICE_PORT: '7400',
    TASKD_SERVICE_PORT_ADMIN_HTTP: '7401',
    TASKD_PORT_7400_TCP: 'tcp://10.0.0.1:7400',
    TASKD_PORT_7400_TCP_PROTO: 'tcp',
    TASKD_PORT_7400_TCP_PORT: '7400',
    TASKD_PORT_7400_TCP_ADDR: '10.0.0.1',
  };
  t.same(readConfig('standalone', {}, links, '/').listen, { host: '127.0.0.1', port: 7_400 });
  t.same(faults('standalone', {}, { TASKD_PORT: 'tcp://[fd00::1]:7400' }), []);
  t.same(readConfig('standalone', {}, { ...links, TASKD_PORT: '7500' }, '/').listen.port, 7_500);
  const others = {
    TASKD_PORT: 'http://10.0.0.1',
    TASKD_SERVICE: 'x',
    TASKD_PORT_7400: 'x',
    TASKD_PORT_7400_TCP_X: 'x',
  };
  t.equal(faults('standalone', {}, others).length, 4);
});

t.test("the files of the operator's certificate", async (t) => {
  const flags = { listen: '0.0.0.0:7400', tlsCert: 'cert.pem', tlsKey: '/etc/key.pem' };
  const certificateFiles = { certificate: resolve('/home/me/cert.pem'), key: resolve('/etc/key.pem') };
  t.match(readConfig('standalone', flags, {}, '/home/me'), { certificateFiles });
});

t.test('errors never show a token', async (t) => {
  const join = 'taskd://SECRET@10.0.0.1:7400?ca=sha256:12';
  const lines = [
    ...faults('roles', { role: 'broker', listen: '0.0.0.0:7400', join }),
    ...faults('standalone', {}, { TASKD_SERVERS: join, TASKD_JOINT: 'taskd://SECRET' }),
  ];
  t.match(lines, [/^--join is "taskd:\/\/…@10.0.0.1:7400/, /^TASKD_SERVERS is "taskd/, /^TASKD_JOINT is "taskd/]);
  const misplaced = [
    ...faults('roles', { role: 'broker', listen: '0.0.0.0:7400', join: join.slice(8) }),
    ...faults('roles', { role: 'broker', listen: '0.0.0.0:7400' }, { TASKD_JOIN: `export TASKD_JOIN='${join}'` }),
    ...faults('roles', { role: 'broker' }, { TASKD_NAME_SERVERS: join }),
  ];
  t.match(misplaced, [
    /^--join is "…@10.0.0.1:7400.*": a connection string begins with taskd:\/\/: copy/,
    /^TASKD_JOIN is .* it is the whole line that taskd printed: use only the part between the quotes/,
    /^TASKD_NAME_SERVERS is .* a connection string belongs in --join$/,
  ]);
  t.notMatch([...lines, ...misplaced].join(), /SECRET/);
});

t.test('`--role` accepts one role or several', async (t) => {
  t.match(readConfig('roles', { role: 'broker', nameServers: '127.0.0.1:1,localhost:2' }, {}, '/'), {
    roles: ['broker'],
    nameServers: [
      { host: '127.0.0.1', port: 1 },
      { host: 'localhost', port: 2 },
    ],
  });
  t.strictSame(readConfig('roles', { role: 'broker,nameserver' }, {}, '/').roles, ['nameserver', 'broker']);
});

t.test('each error names the setting, its value and the remedy, and all errors are reported together', async (t) => {
  const everywhere = { listen: '0.0.0.0:7400' };
  const cases: [Flags, Record<string, string>, RegExp][] = [
    [
      { port: '70000' },
      {},
      /^--port is "70000": it must be a whole number from 0 to 65535, in digits only; 0 lets the system choose$/,
    ],
    [{ port: '1e3' }, {}, /^--port is "1e3"/],
    [{ port: '' }, {}, /^--port is "": it is empty, perhaps because a variable is unset/],
    [{}, { TASKD_ZONE: '' }, /^TASKD_ZONE is "": it is empty/],
    [{}, { TASKD_SHARDS: '0' }, /^TASKD_SHARDS is "0": it must be a whole number from 1 to 1024/],
    [{ advertise: 'here:7400' }, {}, /^--advertise is "here:7400", but taskd only listens on 127.0.0.1: .*--listen/],
    [{ listen: '0.0.0.0:7400', advertise: '0.0.0.0:7400' }, {}, /^--advertise .*: use this machine's host name/],
    [{ tlsCert: 'a', tlsKey: 'b' }, {}, /^--tls-cert is given, but taskd only listens on 127.0.0.1.*--listen 0.0.0.0/],
    [{ ...everywhere, tlsCert: 'a' }, {}, /^--tls-cert is given without --tls-key \(TASKD_TLS_KEY\): name the file/],
    [everywhere, { TASKD_TLS_KEY: 'a' }, /^TASKD_TLS_KEY is given without --tls-cert/],
    [{ ...everywhere, security: 'off', tlsCert: 'a', tlsKey: 'b' }, {}, /^--tls-cert is given, but --security off/],
    [{ listen: '7400' }, {}, /^--listen is "7400": must be host:port/],
    [{ port: '1', listen: '127.0.0.1:2' }, {}, /^--port is "1" and --listen is "127.0.0.1:2".*give only one/],
    [{ data: ' ' }, {}, /^--data is " ": it is empty/],
    [{ data: '"/x"' }, {}, /^--data is .*: it has quotes around it/],
    [{ data: '$HOME/x' }, {}, /^--data is .*: it begins with a variable/],
    [{ logLevel: 'loud' }, {}, /^--log-level is "loud": must be one of debug, info, warn, error, silent$/],
    [{ nodeId: 'a b' }, {}, /^--node-id is "a b": must be 1 to 128 letters/],
    [{ adminPort: '7400' }, {}, /^the admin port is 7400, where taskd itself.*--admin-port 0 for none$/],
    [{ adminListen: '0.0.0.0:0' }, {}, /^--admin-listen is "0.0.0.0:0": must name a port/],
    [{ adminListen: '0.0.0.0:1', adminPort: '2' }, {}, /^--admin-port is "2" and --admin-listen is .*give only one/],
    [{}, { TASKD_JOIN: 'taskd://SECRET' }, /^TASKD_JOIN is given, but "taskd standalone" .*: leave it out, or/],
    [{ nameServers: '10.0.0.1:7400' }, {}, /^--name-servers is given, but "taskd standalone"/],
    [{}, { TASKD_PROT: '1' }, /^TASKD_PROT is "1": there is no such setting; unset it, or use one of TASKD_ROLE/],
  ];
  for (const [flags, environment, line] of cases) {
    const lines = faults('standalone', flags, environment);
    t.equal(lines.length, 1, lines.join('\n'));
    t.match(lines[0], line);
  }
  t.same(faults('standalone', {}, { TASKD_ROLE: 'broker', TASKD_NAME_SERVERS: '10.0.0.1:7400' }), []);
  t.equal(faults('standalone', { port: 'x', shards: 'y', logFormat: 'z' }, { TASKD_NOPE: '1' }).length, 4);
  t.strictSame(faults('standalone', {}, { TASKD_SERVER: '127.0.0.1:7400', TASKD_JOIN: '', PATH: '/bin' }), []);
});

t.test('missing or unknown roles and missing name servers are errors', async (t) => {
  t.match(faults('roles', {}), [/^--role \(TASKD_ROLE\) is missing.*taskd standalone/]);
  t.match(faults('roles', { role: 'king' }), [/^--role is "king": "king" is not a role; choose from nameserver/]);
  t.match(faults('roles', { role: 'scheduler', port: '7400' }), [/^--name-servers \(TASKD_NAME_SERVERS\) is missing/]);
  t.match(faults('roles', { role: 'broker', nameServers: 'here,' }), [
    /^--name-servers is "here,": "here" is not host/,
  ]);
});

t.test('the `--name-servers` of a name server may include its own address', async (t) => {
  const read = (more: Flags) => readConfig('roles', { role: 'nameserver', listen: '127.0.0.1:1', ...more }, {}, '/');
  const nameServers = '127.0.0.1:1,127.0.0.1:2,localhost:2,127.0.0.1:3';
  const config = read({ nameServers, zone: 'east' });
  t.match(config, { onPeerLoss: 'freeze', zone: 'east' });
  t.same(otherNameServers(config.nameServers, config.listen), [
    { host: '127.0.0.1', port: 2 },
    { host: '127.0.0.1', port: 3 },
  ]);
  t.same(otherNameServers(config.nameServers, { host: 'localhost', port: 3 }).length, 2);
  t.equal(read({ nameServers: '127.0.0.1:2', onPeerLoss: 'expire' }).onPeerLoss, 'expire');
  const pair = { listen: '0.0.0.0:7400', advertise: 'a:7400', nameServers: 'a:7400,b:7400', onPeerLoss: 'expire' };
  t.equal(read(pair).onPeerLoss, 'expire', 'a name server finds itself in the list by its advertised address');
  t.equal(read({ staticInstances: 'x/y.yaml' }).staticInstancesFile, resolve('/x/y.yaml'));
  t.match(faults('roles', { role: 'nameserver', listen: '127.0.0.1:1', nameServers, onPeerLoss: 'expire' }), [
    /--on-peer-loss is "expire": it is only for clusters with two name servers, and this cluster has 3/,
  ]);
  t.match(faults('roles', { role: 'broker', nameServers, onPeerLoss: 'die', staticInstances: 'f', zone: 'a b' }), [
    /--zone is "a b"/,
    /--on-peer-loss is "die": must be one of/,
    /--static-instances is for a name server/,
  ]);
  t.match(faults('roles', { role: 'broker', nameServers, staticInstances: 'f' }), [
    /--static-instances is for a name server/,
  ]);
  t.equal(readConfig('roles', { role: 'broker', nameServers, alarms: 'f' }, {}, '/x').alarmsFile, resolve('/x/f'));
  t.equal(readConfig('standalone', { alarms: 'f' }, {}, '/x').alarmsFile, resolve('/x/f'));
});

t.test('brokers and schedulers can have a discovery cache, name servers can not', async (t) => {
  const read = (more: Flags) => readConfig('roles', { nameServers: '127.0.0.1:1', ...more }, {}, '/home');
  t.equal(read({ role: 'broker' }).discoveryCacheFile, resolve('/home/taskd-data/discovery-cache'));
  t.equal(read({ role: 'scheduler', data: '/d' }).discoveryCacheFile, resolve('/d/discovery-cache'));
  t.equal(read({ role: 'scheduler' }).discoveryCacheFile, undefined, 'without --data, a scheduler writes no files');
  t.equal(read({ role: 'nameserver,broker', discoveryCache: 'x/cache' }).discoveryCacheFile, resolve('/home/x/cache'));
  t.equal(read({ role: 'nameserver' }).discoveryCacheFile, undefined);
  t.equal(readConfig('standalone', {}, {}, '/').discoveryCacheFile, undefined);
  t.match(faults('roles', { role: 'nameserver', discoveryCache: 'f' }), [/--discovery-cache is for a broker/]);
  t.match(faults('roles', { role: 'broker', nameServers: '127.0.0.1:1', discoveryCache: 'folder/' }), [
    /--discovery-cache is "folder\/": must name a file/,
  ]);
});

t.test('TLS and tokens are used if other machines can reach the server, or with `--security on`', (t) => {
  const needsTokens = (flags: Flags): boolean => readConfig('standalone', flags, {}, '/').needsTokens;
  t.equal(needsTokens({}), false);
  t.equal(needsTokens({ security: 'on' }), true);
  t.equal(needsTokens({ listen: '0.0.0.0:7400' }), true);
  t.equal(needsTokens({ listen: '0.0.0.0:7400', security: 'off' }), false);
  const apart = { role: 'scheduler', nameServers: '10.0.0.1:7400', listen: '0.0.0.0:7400' };
  t.match(faults('roles', apart), [/requires TLS and tokens.*--join/]);
  t.same(faults('roles', { ...apart, join: 'taskd://token@10.0.0.1:7400' }), []);
  t.match(faults('roles', { role: 'scheduler', join: 'taskd://token@10.0.0.1:7400' }), [/can't reach 127.0.0.1/]);
  const off = { ...apart, join: 'taskd://token@10.0.0.1:7400', security: 'off' };
  t.match(faults('roles', off), [/leave out --security off/]);
  t.end();
});

t.test('an invalid setting causes no errors about valid ones', async (t) => {
  const valid = { role: 'nameserver,scheduler', listen: '0.0.0.0:7400', tlsCert: 'c', tlsKey: 'k', alarms: 'a' };
  for (const wrong of [{ shards: 'x' }, { listen: 'x:y' }, { listen: '' }, { role: 'x' }]) {
    t.equal(faults('roles', { ...valid, ...wrong }).length, 1);
  }
});

t.test('a scheduler has a data folder only with --data, wherever its discovery cache is', async (t) => {
  const flags = { role: 'scheduler', nameServers: '127.0.0.1:1', discoveryCache: '/taskd-data/cache' };
  t.equal(readConfig('roles', flags, {}, '/').hasFolder, false);
  t.equal(readConfig('roles', { ...flags, data: '/other' }, {}, '/').hasFolder, true);
});

t.test('variables that Kubernetes sets for Services named taskd-* are ignored', async (t) => {
  for (const service of ['TASKD_ADMIN', 'TASKD_METRICS', 'TASKD_EU_1']) {
    const links = {
      [`${service}_PORT`]: 'tcp://10.0.0.1:7401',
      [`${service}_SERVICE_HOST`]: '10.0.0.1',
      [`${service}_SERVICE_PORT`]: '7401',
      [`${service}_SERVICE_PORT_HTTP`]: '7401',
      [`${service}_PORT_7401_TCP`]: 'tcp://10.0.0.1:7401',
      [`${service}_PORT_7401_TCP_ADDR`]: '10.0.0.1',
    };
    t.same(faults('standalone', {}, links), [], service);
  }
  t.equal(faults('standalone', {}, { TASKD_METRICS_PORT: '7401' }).length, 1);
});
