import { resolve } from 'node:path';
import { flagsOf } from '../../../src/embedded/server-options.js';
import { readConfig } from '../../../src/programs/hosting/config.js';
import { settings } from '../../../src/programs/hosting/settings.js';
import { parseCommandLine } from '../../../src/programs/taskd/command-line.js';
import t from '../../support/tap.js';

function read(line: string, environment = {}) {
  const { command, flags } = parseCommandLine(line.split(' '), { out() {}, err() {} });
  return readConfig(command, flags, environment, resolve('/srv'));
}

t.test('bare roles have their own ports and folders, and share a name server', async (t) => {
  const places = (line: string) => {
    const { listen, adminListen, dataFolder, hasFolder, nameServers } = read(line);
    return [listen.port, adminListen?.port, hasFolder && dataFolder, nameServers.map(({ port }) => port)];
  };
  const usual = resolve('/srv/taskd-data');
  t.same(places('--role=nameserver'), [7400, 7401, usual, []]);
  t.same(places('--role=broker'), [7410, 7411, `${usual}-broker`, [7400]]);
  t.same(places('--role=scheduler'), [7420, 7421, false, [7400]]);
  t.same(places('--role=scheduler,broker'), [7410, 7411, `${usual}-broker`, [7400]]);
  t.same(places('--role=scheduler --log kafka://k:1 --port 9'), [9, 7421, `${usual}-scheduler`, [7400]]);
  t.same(places('--role=broker --name-servers 127.0.0.1:9'), [7400, 7401, usual, [9]], 'as released');
  t.same(places('--role=nameserver,broker'), [7400, 7401, usual, []], 'as released');
  for (const flags of ['--listen 0.0.0.0:7410 --security off', '--port 7400', '--brokers a:1,b:1,c:1'])
    t.throws(() => read(`--role=broker ${flags}`), /--name-servers .* is missing/, flags);
});

t.test('a flag without effect gets a warning, and a variable gets none', async (t) => {
  const rows: [string, RegExp?][] = [
    ['--role=scheduler --history-time 365d', /^--history-time is ignored: it is for the role broker/],
    ['--role=scheduler --history-time 365d --log kafka://k:1'],
    ['--role=broker --history off', /^--history is ignored: it is for the role scheduler,/],
    ['--role=broker --shards 4', /--shards .* scheduler/],
    ['--role=nameserver --min-free 1GiB', /--min-free .* broker or artifacts/],
    ['standalone --history off --history-time 1d --auto-create off'],
    ['standalone --log kafka://k:1 --auto-create off', /--auto-create .* broker/],
    ['standalone --print-tokens off', /--print-tokens .* --security on/],
    ['standalone --security on --admin-names a --admin-port 0', /--admin-names .* admin port is off/],
    ['standalone --security on --admin-names a'],
    ['standalone --security on --local-users 7', /--local-users .* requires tokens/],
    ['standalone --local-users 7'],
  ];
  for (const [line, warning] of rows) t.match(read(line).warnings, warning ? [warning] : [], line);
  t.same(read('--role=broker', { TASKD_HISTORY: 'off' }).warnings, []);
});

t.test('--local-users takes names, uids or all', { skip: process.platform !== 'linux' }, async (t) => {
  t.strictSame(read('standalone').localUsers, []);
  t.strictSame(read('standalone --local-users root,70001 --local-users 5').localUsers, [0, 70_001, 5]);
  t.strictSame(read('standalone', { TASKD_LOCAL_USERS: ' 33, root ' }).localUsers, [33, 0]);
  for (const flags of ['--local-users ALL', '--security off', '--security on', '--listen 0.0.0.0:7400'])
    t.equal(read(`standalone ${flags}`).localUsers, 'all', flags);
  t.throws(() => read('standalone --local-users no-such-one'), /--local-users .* there is no user "no-such-one"/);
  for (const users of ['all,5', '5,', '4294967295'])
    t.throws(() => read(`standalone --local-users ${users}`), /user names or uids, separated by commas/, users);
  t.throws(() => read('standalone --local-users 5 --security off'), /--security off answers everyone/);
});

t.test("the help lists all flags, or a role's", async (t) => {
  const listed = (...argv: string[]): string[] => {
    let help = '';
    t.throws(() => parseCommandLine([...argv, '--help'], { out: (text) => (help += text), err() {} }));
    return help.match(/(?<=^ {2})--[a-z-]+/gm)!;
  };
  t.same(
    listed().sort(),
    Object.values(settings)
      .map(({ long }) => long)
      .sort(),
  );
  const ofBroker = listed('--role=broker');
  t.same(
    ['--port', '--min-free', '--shards'].map((flag) => ofBroker.includes(flag)),
    [true, true, false],
  );
});

t.test('startServer takes each setting of standalone, or says that it needs that command', async (t) => {
  for (const [name, { commands }] of Object.entries(settings)) {
    if (!commands.includes('standalone') || ['data', 'port', 'adminPort'].includes(name)) continue;
    try {
      t.same(flagsOf({ data: 'd', [name]: 'warn' }), { [name]: 'warn' });
    } catch (error) {
      t.match(error, { message: /run "taskd standalone"/ }, name);
    }
  }
  const flags = flagsOf({
    data: 'd',
    minFree: 0,
    history: false,
    historyTime: 86_400_000,
    historySize: '2GiB',
    scrubRate: 0,
    artifactQuota: 4096,
    produceQuota: 2 ** 20,
    shards: 2,
    plugin: ['a.js', 'b.js'],
  });
  t.same(
    readConfig('standalone', flags, {}, resolve('/srv')),
    read(
      'standalone --min-free 0B --history off --history-time 1d --history-size 2GiB --scrub-rate 0B --artifact-quota 4KiB --produce-quota 1MiB --shards 2 --plugin a.js --plugin b.js',
    ),
  );
});
