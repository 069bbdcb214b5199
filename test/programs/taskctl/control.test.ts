import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ControlClient } from '../../../src/admin/operations/control-client.js';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { control } from '../../../src/programs/taskctl/control.js';
import { formatAddress } from '../../../src/runtime/net.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { fakeClient, job, lines, nowMs, stats } from '../../support/fake-control-client.js';
import { noNameServers } from '../../support/fake-name-servers.js';
import t from '../../support/tap.js';

const { files } = nodeRuntime(silentLogger);

/** Arguments of jobs and runs are sent exactly as typed. */
const json = (text: string): Uint8Array => Buffer.from(text);

interface Ended {
  readonly code: number;
  readonly out: string;
  readonly err: string;
  readonly calls: unknown[][];
  readonly server: string;
}

async function taskctl(argv: string[], failure?: Error, environment: Record<string, string> = {}): Promise<Ended> {
  const ended = { code: -1, out: '', err: '', calls: [] as unknown[][], server: '' };
  ended.code = await control(argv, {
    files,
    nowMs,
    environment,
    lines,
    onStop: () => {},
    sink: {
      out: (text) => {
        ended.out += text;
      },
      err: (text) => {
        ended.err += text;
      },
    },
    nameServers: noNameServers,
    async connect({ servers }) {
      ended.server = servers.map(formatAddress).join(' ');
      // `failure` applies to commands, but not to `close`.
      const client = fakeClient(ended.calls, failure);
      return { ...client, close: async () => {} };
    },
  });
  return ended;
}

t.test('each command calls the client with the values of its flags', async (t) => {
  const cases: [string[], unknown[][]][] = [
    [['problems'], [['problems.list']]],
    [['alarms', 'ls'], [['alarms.list']]],
    [['alarms', 'receivers'], [['alarms.list']]],
    [['alarms', 'test', 'chat'], [['alarms.test', 'chat']]],
    [['runs', 'retry-now', '3:17'], [['runs.retryNow', '3:17']]],
    [['delayed', 'cancel', '2:5:1234:1764120000000'], [['cancelDelayed', '2:5:1234:1764120000000']]],
    [
      ['jobs', 'put', 'mail', 'digest', '--processor', 'send', '--if-version', '0'],
      [['jobs.put', 'mail', 'digest', { processor: 'send', expectedVersion: 0 }]],
    ],
    [
      ['jobs', 'put', 'mail', 'digest', '--priority', '3'],
      [
        ['jobs.get', 'mail', 'digest'],
        ['jobs.update', 'mail', 'digest', { priority: 3 }],
      ],
    ],
    [
      // biome-ignore format: one line of a shell
      ['jobs', 'put', 'mail', 'digest', '--cron', 'none', '--zone=none', '--args=none', '--timeout=none', '--attempts=none'],
      [
        ['jobs.get', 'mail', 'digest'],
        [
          'jobs.update',
          'mail',
          'digest',
          { cron: null, zone: null, arguments: null, timeoutMs: null, retry: { attemptsMax: null } },
        ],
      ],
    ],
    [['jobs', 'run', 'mail', 'digest'], [['jobs.run', 'mail', 'digest', {}]]],
    [['jobs', 'ls', 'mail', '--limit', '5', '--after', 'a'], [['jobs.list', 'mail', { limit: 5, after: 'a' }]]],
    [
      ['jobs', 'ls'],
      [['apps.list'], ['jobs.list', 'mail', {}]],
    ],
    [['jobs', 'get', 'mail', 'digest'], [['jobs.get', 'mail', 'digest']]],
    [['jobs', 'pause', 'mail', 'digest'], [['jobs.pause', 'mail', 'digest']]],
    [['jobs', 'resume', 'mail', 'digest'], [['jobs.resume', 'mail', 'digest']]],
    [
      ['jobs', 'rm', 'mail', 'digest'],
      [
        ['jobs.search', { app: 'mail', isLinked: true }],
        ['jobs.remove', 'mail', 'digest', { expectedVersion: undefined }],
      ],
    ],
    [['runs', 'submit', 'mail', 'send'], [['runs.submit', 'mail', { processor: 'send', byHand: true }]]],
    [
      ['runs', 'submit', 'mail', 'send', '--args', 'null', '--after', '2h', '--attempts', '1'],
      [
        [
          'runs.submit',
          'mail',
          { processor: 'send', arguments: json('null'), delayMs: 7_200_000, retry: { attemptsMax: 1 }, byHand: true },
        ],
      ],
    ],
    [
      ['runs', 'ls', 'mail', '--state', 'running,Dead', '--job', 'digest', '--limit', '3'],
      [['runs.list', 'mail', { limit: 3, states: ['RUNNING', 'DEAD'], job: 'digest' }]],
    ],
    [
      ['runs', 'history', '--state', 'dead', '--since', '2030-01-01T00:00:00Z', '--worker', 'w1', '--text', ' Refused'],
      [['runs.history', { states: ['DEAD'], sinceMs: Date.UTC(2030, 0, 1), worker: 'w1', text: ' Refused' }]],
    ],
    [['runs', 'chart', '--app', 'mail', '--period', '1h'], [['runs.chart', { app: 'mail', periodMs: 3_600_000 }]]],
    [['runs', 'get', '3:17'], [['runs.get', '3:17']]],
    [['runs', 'cancel', '3:17'], [['runs.cancel', '3:17', { force: undefined, freeKey: undefined }]]],
    [['runs', 'cancel', '3:17', '--force'], [['runs.cancel', '3:17', { force: true, freeKey: undefined }]]],
    [['runs', 'cancel', '3:17', '--no-force'], [['runs.cancel', '3:17', { force: false, freeKey: undefined }]]],
    [['dlq', 'ls', 'mail'], [['dead.list', 'mail', 50]]],
    [['dlq', 'failures', 'mail', '--job=digest'], [['dead.failures', { app: 'mail', job: 'digest' }]]],
    [
      ['dlq', 'replay', '--all=mail', '--failure=9f2c41d07be3', '--dry-run'],
      [['bulk.runs', 'mail', 'replay', { failure: '9f2c41d07be3' }]],
    ],
    [['dlq', 'show', '3:17'], [['dead.get', '3:17']]],
    [
      ['dlq', 'replay', '3:17', '--dry-run'],
      [
        ['dead.get', '3:17'],
        ['dead.list', 'mail', Infinity],
      ],
    ],
    [['dlq', 'replay', '3:17'], [['dead.replay', '3:17', {}]]],
    [
      ['dlq', 'replay', '--all', 'mail'],
      [
        ['bulk.runs', 'mail', 'replay', {}],
        ['dead.replay', '3:17', {}],
      ],
    ],
    [['topics', 'ls'], [['topics.list']]],
    [
      ['topics', 'create', 'orders', '--partitions', '2', '--if-absent', '--retention', 'default'],
      [['topics.create', 'orders', { partitions: 2, ifAbsent: true }]],
    ],
    [
      ['topics', 'alter', 'orders', '--retention', 'forever', '--flush', 'default', '--partitions', '9'],
      [['topics.alter', 'orders', { retentionMs: 0, flushIntervalMs: null, partitions: 9 }]],
    ],
    [['topics', 'latest', 'orders'], [['topics.latestRecords', 'orders', { limit: 20 }]]],
    [['delayed', 'ls', 'orders', '--limit', '1'], [['topics.delayedRecords', 'orders', { limit: 1 }]]],
    [['topics', 'rm', 'orders'], [['topics.remove', 'orders']]],
    [['topics', 'describe', 'orders'], [['topics.describe', 'orders']]],
    [
      [
        'produce',
        'orders',
        'x',
        '--key',
        'k',
        '--header',
        'a=1',
        '--header',
        'b=c=d',
        '--partition',
        '1',
        '--delay',
        '60d',
      ],
      [
        [
          'send',
          'orders',
          { value: 'x', key: 'k', headers: { a: '1', b: 'c=d' }, partition: 1, delayMs: 5_184_000_000 },
        ],
      ],
    ],
    [
      ['produce', 'orders'],
      [
        ['send', 'orders', { value: 'first line' }],
        ['send', 'orders', { value: 'second' }],
      ],
    ],
    [['nodes'], [['nodes']]],
    [
      ['apps', 'ls'],
      [['apps.list'], ['apps.stats', 'mail']],
    ],
  ];
  for (const [argv, calls] of cases) {
    const plain = await taskctl(argv);
    t.equal(plain.code, 0, argv.join(' '));
    t.strictSame(plain.calls, calls);
    t.not(plain.out, '');
    t.notMatch(plain.out, /undefined|\[object/);
    const json = await taskctl([...argv, '--json']);
    const document: unknown = JSON.parse(json.out);
    const isList = ['ls', 'latest', 'history', 'receivers', 'failures', 'problems'].some((name) => argv.includes(name));
    t.equal(Array.isArray(document), isList || argv[0] === 'nodes' || argv[1] === 'replay');
  }
});

t.test('without `--json`, the output is a table or a list of fields', async (t) => {
  const list = await taskctl(['runs', 'ls', 'mail']);
  t.equal(
    list.out,
    'ID    STATE  PROCESSOR  JOB  TRIES  DUE      TOOK   WORKER  ERROR\n' +
      '3:17  DEAD   send       -    3/3    90s ago  500ms  w1      Error: no such host\n',
  );
  const one = await taskctl(['runs', 'get', '3:17']);
  t.match(one.out, /^id {9}3:17$/m);
  t.match(one.out, /^arguments {2}\{"to":"me"\}$/m);
  t.notMatch(one.out, /null|replayOf/);
  t.match((await taskctl(['jobs', 'ls', 'mail'])).out, /^mail +digest +send +\* \* \* \* \* +UTC +in 30s +7 +12$/m);
  const json = JSON.parse((await taskctl(['runs', 'get', '3:17', '--json'])).out);
  t.match(json, { id: '3:17', arguments: { to: 'me' }, result: null, job: null, due: '2029-12-31T23:58:30.000Z' });
});

t.test('the exit code depends on the error', async (t) => {
  const cases: [ErrorCode, number][] = [
    [ErrorCode.NOT_FOUND, 3],
    [ErrorCode.NOT_SENT, 4],
    [ErrorCode.INVALID, 5],
    [ErrorCode.OUTCOME_UNKNOWN, 6],
    [ErrorCode.INTERNAL, 1],
  ];
  for (const [code, exit] of cases) {
    const failed = await taskctl(['runs', 'get', '3:17'], new TaskdError(code, 'the reason'));
    t.match(failed, { code: exit, out: '', err: 'taskctl: the reason\n' });
  }
  const json = await taskctl(['runs', 'get', '3:17', '--json'], new TaskdError(ErrorCode.NOT_FOUND, 'the reason'));
  t.match(JSON.parse(json.err), { error: { code: 'NOT_FOUND', message: 'the reason' } });
  t.equal(json.out, '');
  const waited = await taskctl(['runs', 'submit', 'mail', 'send', '--wait', '5s']);
  t.equal(waited.code, 7);
  t.strictSame(waited.calls[1], ['runs.result', '3:18', 5_000]);
});

t.test('wrong arguments cause a one-line error and exit code 2, and nothing is sent', async (t) => {
  const cases: [string[], RegExp][] = [
    [['jobs', 'put', 'mail'], /give an app and a name, or --file/],
    [['jobs', 'put', 'mail', 'd'], /--processor is missing/],
    [['jobs', 'put', 'mail', 'd', '--processor', 'p', '--file', 'x'], /cannot be read \(ENOENT\)/],
    [['jobs', 'put', 'mail', 'd', '--cron', ''], /it is empty, perhaps because a variable is unset/],
    [['jobs', 'ls', ''], /it is empty/],
    [['jobs', 'put', 'mail', 'd', '--cron', '0', '3', 'a', 'b'], /too many arguments.*quotes/],
    [
      ['jobs', 'put', 'mail', 'd', '--processor', 'p', '--args', '{to:me}'],
      /--args.*it is not JSON.*line 1, column 2.*single quotes/,
    ],
    [['runs', 'submit', 'mail', 'send', '--after', 'soon'], /'--after <duration>'.*'soon'.*500ms, 10s, 5m/],
    [['runs', 'submit', 'mail', 'send', '--at', 'x', '--after', '1s'], /write 2030-01-31T08:00:00Z/],
    [['runs', 'submit', 'mail', 'send', '--at', '2030-01-01', '--after', '1s'], /give only one of them/],
    [['runs', 'submit', 'mail'], /missing required argument 'processor'/],
    [['runs', 'get', '17'], /a run id must be shard:offset, such as 3:1742/],
    [['runs', 'ls', 'mail', '--state', 'broken'], /states are SCHEDULED/],
    [['runs', 'list', 'mail'], /unknown command 'list'/],
    [['dlq', 'replay', '3:17', '--all', 'mail'], /but not both/],
    [['dlq', 'ls', 'mail', '--limit=1', '--limit=2'], /give it once$/m],
    [['dlq', 'replay'], /give the id of a dead letter, --all <app>, or --group <group>/],
    [['topics', 'create', 'orders'], /required option '--partitions <n>'/],
    [['topics', 'create', 'orders', '--partitions', '0'], /a whole number from 1 to 1024/],
    [['topics', 'create', 'orders', '--partitions', '1', '--retention', 'long'], /500ms, 10s, 5m, 2h or 7d/],
    [
      ['topics', 'create', 'orders', '--partitions', '1', '--retention-bytes', '5'],
      /5 has no unit: write 5B for bytes, or 5MiB/,
    ],
    [['topics', 'alter', 'orders'], /name at least one setting/],
    [['produce', 'orders', 'x', '--file', 'y'], /give a value or --file/],
    [['produce', 'orders', '--file', '/absent'], /absent cannot be read \(ENOENT\)/],
    [['produce', 'orders', 'x', '--header', 'a'], /a header must be name=value/],
    [['produce', 'orders', 'x', '--delay', '1s', '--at', '2030-01-01'], /give --delay or --at/],
    [
      ['produce', 'orders', '--key', '--header', 'a=b'],
      /--key has no value, because --header follows it.*--key=--header/,
    ],
    [['jobs', 'put', 'mail', 'd', '--zone', '--paused'], /--zone has no value/],
    [['runs', 'ls', 'mail', '--state', 'dead', '--state', 'ready'], /--state is given twice, as "dead" and as "ready"/],
    [['produce', 'orders', 'x', '--header', 'a=1', '--header', 'a=2'], /the header a is given twice/],
    [['jobs', 'get', 'mail', '-x'], /unknown option '-x'.*at the end, after "--"/],
    [['runs', 'submit', 'mail', 'send', '--timeout', '8d'], /at most 7d/],
    [['runs', 'submit', 'mail', 'send', '--delays', '1s,8d'], /at most 7d/],
    [['--server', 'here', 'nodes'], /--server is "here": it must be host:port/],
    [['--server', 'SECRET@a:1', 'nodes'], /--server is "…@a:1": a connection string begins with taskd:\/\/: copy/],
    [['--server', "export TASKD_SERVER='taskd://SECRET@a:1'", 'nodes'], /'taskd:\/\/…@a:1'": it is the whole line/],
    [['taskd://SECRET@a:1', 'nodes'], /unknown command 'taskd:\/\/…@a:1'/],
  ];
  for (const [argv, line] of cases) {
    const ended = await taskctl(argv);
    t.equal(ended.code, 2, argv.join(' '));
    t.match(ended.err, line);
    t.match(ended.err, /^taskctl: [^\n]+\n$/);
    t.strictSame(ended.calls, []);
  }
});

t.test('some flags may be repeated, and a value may look like a flag', async (t) => {
  const sent = async (...argv: string[]): Promise<unknown> => (await taskctl(argv)).calls;
  const record = { value: 'x', key: '--json', headers: { a: '1', b: '2' } };
  const produced = await sent('produce', 'orders', 'x', '--key=--json', '--header', 'a=1', '--header', 'b=2');
  t.match(produced, [['send', 'orders', record]]);
  const reset = ['groups', 'reset', 'billing', '--topic', 'orders', '--to', 'Earliest'];
  t.match(await sent(...reset, '--partition', '0,2', '--partition', '2'), [
    ['groups.reset', 'billing', { to: 'earliest', partitions: [0, 2] }],
  ]);
  t.equal((await taskctl(['--server', 'a:1', '--server', 'b:1', 'nodes'])).server, 'b:1', 'the last one wins');
  t.match(await sent('jobs', 'pause', '--', 'mail', '--json'), [['jobs.pause', 'mail', '--json']]);
  t.match(await sent('runs', 'submit', 'mail', 'send', '--after', '90d'), [
    ['runs.submit', 'mail', { delayMs: 90 * 86_400_000 }],
  ]);
});

t.test('the server comes from the flag, then from the environment, then from the default', async (t) => {
  t.equal((await taskctl(['nodes'])).server, '127.0.0.1:7400');
  t.equal((await taskctl(['nodes'], undefined, { TASKD_SERVER: 'a:1' })).server, 'a:1');
  t.equal((await taskctl(['nodes', '--server', 'b:2'], undefined, { TASKD_SERVER: 'a:1' })).server, 'b:2');
  t.equal((await taskctl(['nodes', '--server', 'b:2, c:3'])).server, 'b:2 c:3', 'several servers');
  t.equal((await taskctl(['nodes', '--server', 'b:2,'])).code, 2);
});

t.test('help has examples for each command', async (t) => {
  const top = await taskctl(['--help']);
  t.equal(top.code, 0);
  t.match(top.out, /Exit codes:\n {2}0 {2}done/);
  const commands = [
    ...['put', 'ls', 'get', 'pause', 'resume', 'rm', 'fires', 'backfill', 'graph'].map((verb) => ['jobs', verb]),
    ...['submit', 'ls', 'get', 'cancel', 'map', 'parts'].map((verb) => ['runs', verb]),
    ...['ls', 'failures', 'show', 'replay', 'purge'].map((verb) => ['dlq', verb]),
    ...['put', 'get', 'ls', 'rm'].map((verb) => ['calendars', verb]),
    ...['limits', 'rm'].map((verb) => ['apps', verb]),
    ['topics', 'ls'],
    ['nodes'],
    ['apps', 'ls'],
  ];
  for (const command of commands) {
    const help = await taskctl([...command, '--help']);
    t.equal(help.code, 0);
    t.match(help.out, new RegExp(`Examples?:\\n  taskctl ${command.join(' ')}`));
  }
});

t.test('lists of records show each on one short line, and say what is missing', async (t) => {
  const latest = await taskctl(['topics', 'latest', 'orders']);
  t.match(latest.out, /^STORED .* VALUE\n[^\p{Cc}]{1,300}x…\n$/u);
  t.match(latest.err, 'records may be missing');
  const delayed = await taskctl(['delayed', 'ls', 'orders']);
  t.match(delayed.out, /\n2:5:1:1764120000000:9 .* \(binary\)\n$/);
  t.match(delayed.err, 'orders has 2 delayed records: add --after 2:5:1:1764120000000:9');
});

t.test('a file of jobs is checked before anything is sent', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskctl-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'jobs.yaml');
  writeFileSync(path, '- { app: mail, name: digest, processor: send }\n');
  const put = await taskctl(['jobs', 'put', '--file', path]);
  t.match(put, { code: 0, out: /^mail +digest +send /m });
  t.match(put.calls.at(-1), ['jobs.putAll', 'mail', new Map([['digest', { processor: 'send' }]])]);
  writeFileSync(path, '- { app: mail, name: digest }\n');
  const incomplete = await taskctl(['jobs', 'put', '--file', path]);
  t.match(incomplete, { code: 2, err: /processor is missing/ });
  t.strictSame(incomplete.calls, []);
});

t.test('the error for an unknown command refers to the help', async (t) => {
  for (const argv of [['frobnicate'], ['jobs', 'frobnicate']]) {
    const { code, err } = await taskctl(argv);
    t.equal(code, 2);
    t.match(err, /^taskctl: unknown command 'frobnicate'; see taskctl --help\n$/);
  }
});

t.test('lists of all apps leave out shards that are out of service, and report them', async (t) => {
  const failure = new TaskdError(ErrorCode.STORAGE_FAILED, 'its log is damaged');
  const apps = [
    { name: 'bad', appId: 1, shard: 15 },
    { name: 'mail', appId: 2, shard: 3 },
    { name: 'worse', appId: 3, shard: 15 },
  ];
  const whole = fakeClient([]);
  const only =
    <T>(value: T) =>
    (name: string) =>
      name === 'mail' ? Promise.resolve(value) : Promise.reject(failure);
  const client: ControlClient = {
    ...whole,
    jobs: { ...whole.jobs, list: only([job]) },
    apps: { ...whole.apps, list: () => Promise.resolve(apps), stats: only(stats) },
  };
  const world = { nowMs, environment: {}, lines, files, onStop: () => {}, nameServers: noNameServers };
  for (const argv of [
    ['jobs', 'ls'],
    ['apps', 'ls'],
  ]) {
    let [out, err] = ['', ''];
    const sink = { out: (text: string) => void (out += text), err: (text: string) => void (err += text) };
    t.equal(await control(argv, { ...world, sink, connect: () => Promise.resolve(client) }), 1);
    t.match(out, /^mail /m);
    t.equal(err, 'taskctl: shard 15 is missing from the output: its log is damaged\n');
  }
});

t.test('runs in the history are shown with their app and the time of their end', async (t) => {
  const { out } = await taskctl(['runs', 'history']);
  t.match(out, /^ID +APP +ENDED +STATE .*\n3:17 +mail +4s ago +DEAD /);
});

t.test('log lines of a run are shown with their time and attempt, and can do nothing to a terminal', async (t) => {
  const { out, calls } = await taskctl(['runs', 'logs', '3:17']);
  t.match(calls, [['runs.logs', '3:17', { follow: false }]]);
  t.equal(out, '2030-01-01T00:00:00.000Z #1 red  and <b>\n2030-01-01T00:00:00.005Z #2 50 % half\n');
  const { out: json, calls: following } = await taskctl(['runs', 'logs', '3:17', '-f', '--json']);
  t.match(following, [['runs.logs', '3:17', { follow: true }]]);
  t.match(
    json
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line)),
    [
      { attempt: 1, source: 'log', text: 'red \u001b[31m and <b>' },
      { attempt: 2, progress: 0.5 },
    ],
  );
});

t.test('problems are listed without failing the command, and can do nothing to a terminal', async (t) => {
  const { code, out, err } = await taskctl(['problems']);
  t.same([code, err], [0, 'taskctl: not shown: 2 more problems\n']);
  t.match(out, /lastRunDead .* job nightly in app shop: its last run is dead \(run 3:4\): no/);
  t.notMatch(out, '\u001b');
  t.match(JSON.parse((await taskctl(['problems', '--json'])).out), [
    { job: 'nightly', since: '1970-01-01T00:00:00.001Z' },
  ]);
});

t.test('alarms are shown with their receivers, and can do nothing to a terminal', async (t) => {
  const { code, out, err } = await taskctl(['alarms', 'ls']);
  t.equal(code, 0);
  t.equal(err, 'taskctl: 3 older alarms are not shown\n');
  t.match(out, /^dead +4s ago +run 3:17 of task send in app mail: Error: no such host +at send$/m);
  t.match(out, /^noWorker .* task pack in app mail: 7 runs are ready, the oldest since 2029-/m);
  t.match(out, /^chat +0 +ok\nhook +2 +failing since 2029-.*: the server answered with the HTTP status 500$/m);
});

t.test('dlq replay --all works in parallel, and Ctrl-C loses no replay that has begun', async (t) => {
  const client = fakeClient([]);
  client.bulk.runs = async () => ({ ids: Array(3_000).fill('3:1'), apply: () => Promise.reject() });
  let stop = (): void => {};
  const calls = { begun: 0, open: 0, openMax: 0 };
  client.dead.replay = async () => {
    if (++calls.begun === 2_000) stop();
    calls.openMax = Math.max(calls.openMax, ++calls.open);
    return new Promise(setImmediate).then(() => ({ id: `4:${calls.open--}` }));
  };
  let text = '';
  const add = (part: string) => void (text += part);
  const onStop = (callback: () => void) => void (stop = callback);
  const world = { nowMs, environment: {}, lines, files, onStop, nameServers: noNameServers };
  const argv = ['dlq', 'replay', '--all=mail', '--per-second=5000'];
  t.equal(await control(argv, { ...world, sink: { out: add, err: add }, connect: async () => client }), 1);
  t.equal(calls.openMax, 200);
  t.match(text, `stopped with ${calls.begun} of 3000`);
  t.equal(text.match(/^4:/gm)?.length, calls.begun);
});

t.test('dlq replay --all skips conflicts, pauses, and prints what it replayed before an error', async (t) => {
  t.capture(performance, 'now', () => 0);
  const client = fakeClient([]);
  let hasPaused = false;
  client.bulk.runs = async () => ({ ids: ['3:1', '3:2', '3:3'], apply: () => Promise.reject() });
  client.dead.replay = async (id) => {
    setImmediate(() => (hasPaused = true));
    t.equal(hasPaused, id === '3:3');
    if (id === '3:2') return { id: '3:9' };
    throw new TaskdError(id === '3:1' ? ErrorCode.CONFLICT : ErrorCode.STORAGE_FULL, 'refused');
  };
  let text = '';
  const add = (part: string) => void (text += part);
  const world = { nowMs, environment: {}, lines, files, onStop: () => {}, nameServers: noNameServers };
  const argv = ['dlq', 'replay', '--all=mail', '--per-second=2'];
  t.not(await control(argv, { ...world, sink: { out: add, err: add }, connect: async () => client }), 0);
  t.match(text, /skipped 3:1: refused\nRUN +REPLAYS\n3:9 +3:2\n.*refused/);
});

t.test('dlq replay --all succeeds if it skips only superseded dead letters', async (t) => {
  const client = fakeClient([]);
  client.bulk.runs = async () => ({ ids: ['3:1'], apply: () => Promise.reject() });
  let text = '';
  const add = (part: string) => void (text += part);
  const world = { nowMs, environment: {}, lines, files, onStop: () => {}, nameServers: noNameServers };
  const replay = (message: string, hint = ''): Promise<number> => {
    client.dead.replay = () => Promise.reject(new TaskdError(ErrorCode.CONFLICT, message, { hint }));
    const argv = ['dlq', 'replay', '--all=mail'];
    return control(argv, { ...world, sink: { out: add, err: add }, connect: async () => client });
  };
  t.equal(await replay('any wording', 'superseded'), 0);
  t.match(text, 'skipped 3:1: any wording');
  t.not(await replay('it has already been replayed'), 0);
});

t.test('apps workers says which worker is held back, and why', async (t) => {
  const client = fakeClient([]);
  const worker = {
    incarnation: 1,
    slots: 4,
    busy: 1,
    capacity: 8,
    leases: 2,
    processors: ['send'],
    peer: '127.0.0.1:5000',
  };
  const heldBack = [{ processor: 'send', failures: 7, sinceMs: nowMs, error: 'wrong password' }];
  const workers = [
    { ...worker, workerId: 'one', heldBack },
    { ...worker, workerId: 'two' },
  ];
  client.apps.stats = async () => ({ ...stats, workers });
  let out = '';
  const sink = { out: (text: string) => void (out += text), err: () => {} };
  await control(['apps', 'workers', 'mail'], {
    files,
    nowMs,
    environment: {},
    lines,
    onStop: () => {},
    sink,
    nameServers: noNameServers,
    connect: async () => client,
  });
  t.match(out, /^one .* 1\/4 +2 +send +held back for send after 7 failures: wrong password\ntwo .* ok$/m);
});
