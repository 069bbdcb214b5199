import fs from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { processesWith, startCommandWorker } from '../../scripts/support/command-worker.js';
import { runProgram, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const folder = fs.realpathSync(temporaryFolder(t));
const jobs = join(folder, 'jobs');
fs.chmodSync(folder, 0o755);
fs.mkdirSync(jobs);
const script = (name: string, body: string, mode = 0o755) => {
  fs.writeFileSync(join(jobs, name), body.startsWith('#!') ? body : `#!/bin/sh\n${body}\n`, { mode });
  return name;
};
const server = await startTaskd(['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', '0']);
const servers = server.listen;
const client = new TaskdClient({ servers });
const app = `ops-${process.pid}`;
const isRoot = userInfo().uid === 0;
const flags = ['--allow-exec', jobs, '--allow-env', 'REPORT_*', '--env', 'SHARED', '--env', 'LEVEL=a=b'];
const environment = { SHARED: 'yes', PRIVATE: 'no' };
const worker = await startCommandWorker(
  servers,
  app,
  [...flags, ...(isRoot ? ['--allow-user', 'nobody'] : [])],
  environment,
);
t.teardown(async () => {
  await client.close();
  await worker.stop('SIGKILL');
  await server.program.stop('SIGKILL');
});

const submit = async (args: unknown, settings = {}, to = app) =>
  (
    await client.runs.submit(to, {
      processor: 'exec',
      arguments: args,
      retry: { attemptsMax: 2, delaysMs: [0] },
      ...settings,
    })
  ).id;
const run = async (args: unknown, settings = {}) => client.runs.result(await submit(args, settings));
const processesOf = (id: string, of = app) => processesWith(`RUN_APP=${of}`, `RUN_ID=${id}`);

async function firstLine(id: string): Promise<string> {
  for await (const { text } of client.runs.logs(id, { follow: true })) return text;
  return '';
}

t.test('arguments, variables, folder and input arrive as they were given', async (t) => {
  const command = script('show.sh', 'printf "[%s]" "$@"; pwd; cat /dev/stdin; env >/dev/stderr');
  const args = ['a b', '$(id)', '; rm x', '', 7, '*'];
  const { id, value } = await run({ command, args, cwd: folder, input: 'in\n', env: { REPORT_DAY: 'today' } });
  t.match(value, { exitCode: 0, stdout: `[a b][$(id)][; rm x][][7][*]${folder}\nin\n` });
  const variables = (value as { stderr: string }).stderr.split('\n');
  for (const each of ['REPORT_DAY=today', 'SHARED=yes', 'LEVEL=a=b', `RUN_ID=${id}`, 'RUN_ATTEMPT=1']) {
    t.ok(variables.includes(each), each);
  }
  t.same(
    variables.filter((each) => /^(?:PRIVATE|TASKD|NODE)/.test(each)),
    [],
  );
  t.equal(await firstLine(id), `[a b][$(id)][; rm x][][7][*]${folder}`);
});

t.test("a traced secret is neither in the log nor in the result's stderr", async (t) => {
  const { id, value } = await run({ command: script('traced.sh', 'set -x; PGPASSWORD=hush true') });
  t.match([await firstLine(id), (value as { stderr: string }).stderr], Array(2).fill(/^\+ PGPASSWORD=\[redacted\]/));
});

t.test('a command gets the plain JSON of dates, sets and large integers', async (t) => {
  const command = script('plain.sh', 'printf "[%s]" "$@" "$REPORT_DAY"; cat');
  const [date, iso] = [new Date(0), '1970-01-01T00:00:00.000Z'];
  const args = new Set([2n ** 64n, new URL('https://example.com/')]);
  const { value } = await run({ command, args, env: { REPORT_DAY: date }, input: date, cwd: undefined });
  t.match(value, { stdout: `[18446744073709551616][https://example.com/][${iso}]${iso}` });
});

t.test('the exit code decides about success and retries', async (t) => {
  const command = script('exit.sh', 'echo "the disk is full" >&2; exit $1');
  t.match(await run({ command, args: [3] }), { state: 'DEAD', attempt: 2, error: /exited with 3\nthe disk is full$/ });
  t.match(await run({ command, args: [3], retry: [75] }), { state: 'DEAD', attempt: 1 });
  t.match(await run({ command, args: [24], success: [0, 24] }), { state: 'SUCCEEDED', value: { exitCode: 24 } });
  const { error } = await run({ command: script('chatty.sh', 'printf "a\\0b\\nthe cause\\n" >&2; seq 5000; exit 1') });
  t.match(error, /left out\n4996\n4997\n4998\n4999\n5000\nthe cause$/);
  t.match(await run({ command: script('crash.sh', 'kill -KILL $$') }), { attempt: 2, error: /killed by SIGKILL/ });
});

t.test('a command that can never start is dead at once, and its error names the cause', async (t) => {
  fs.symlinkSync('/bin', join(jobs, 'link'));
  fs.mkdirSync(`${jobs}-other`);
  const fine = script('fine.sh', 'true');
  fs.mkdirSync(join(jobs, 'open'));
  fs.chmodSync(join(jobs, 'open'), 0o777);
  script('open/fine.sh', 'true');
  fs.writeFileSync(join(jobs, 'marked.sh'), '\ufeff#!/bin/bash\n', { mode: 0o755 });
  const cases: [unknown, RegExp][] = [
    [{ command: '/bin/sh', args: ['-c', 'true'] }, /not allowed on this worker.*--allow-exec/],
    [{ command: `${jobs}/../../../../../../bin/sh` }, /not allowed/],
    [{ command: `${jobs}-other/x` }, /not allowed/],
    [{ command: 'link/sh' }, /not allowed/],
    [{ command: 'open/fine.sh' }, /every user may write to .*open: /],
    [{ command: 'missing.sh' }, /was not found among the commands/],
    [{ command: 'fine.sh --full' }, /put its arguments into "args"/],
    [{ command: join(jobs, 'missing.sh') }, /does not exist/],
    [{ command: script('locked.sh', 'true', 0o644) }, /chmod \+x/],
    [{ command: script('windows.sh', '#!/bin/sh\r\ntrue\r\n') }, /Windows line endings/],
    [{ command: script('windows.py', '#!/usr/bin/env python3\r\n') }, /Windows line endings/],
    [{ command: 'marked.sh' }, /byte-order mark/],
    [{ command: script('odd.py', '#!/no/python\n') }, /interpreter \/no\/python is missing/],
    [{ command: fine, cwd: '/no/folder' }, /working folder \/no\/folder/],
    [{ command: fine, args: ['x'.repeat(200_000)] }, /too long for the system/],
    [{ command: fine, env: { LD_PRELOAD: 'x' } }, /"LD_PRELOAD" is not allowed.*--allow-env/],
    [{ command: fine, env: { 'REPORT_=': 'x' } }, /is not allowed/],
    [{ command: fine, user: 'daemon' }, /"daemon" is not allowed.*--allow-user/],
    [{ comand: fine }, /no field comand: use command, args/],
    [{ command: fine, args: [1.1] }, /args.0 must be text/],
    [{ command: fine, args: ['a\0'] }, /args.0 .*NUL/],
    [{}, /command is missing/],
    [undefined, /not a JSON object/],
  ];
  for (const [args, error] of cases) t.match(await run(args), { state: 'DEAD', attempt: 1, error }, String(error));
});

t.test('a worker that is root runs commands as the allowed users', { skip: !isRoot && 'needs root' }, async (t) => {
  const { value } = await run({ command: script('id.sh', 'echo $(id -un) $USER $(id -G) $(pwd)'), user: 'nobody' });
  t.match(value, { stdout: /^nobody nobody 65534 \/\n$/ });
});

t.test('commands that misbehave are ended, with their whole group, and other runs go on', async (t) => {
  const once = { retry: { attemptsMax: 1 } };
  const deaf = await submit({ command: script('deaf.sh', "trap '' TERM; sleep 600 & echo ready; sleep 600") });
  await firstLine(deaf);
  await client.runs.cancel(deaf);
  const [hung, leaving, failing, flood, binary, daemon] = await Promise.all([
    run({ command: script('hang.sh', 'sleep 600 & timeout 600 sleep 600') }, { ...once, timeoutMs: 500 }),
    run({ command: script('leave.sh', 'sleep 600 &') }),
    run({ command: script('fail-and-leave.sh', '[ $RUN_ATTEMPT = 2 ] && exit; sleep 600 & exit 1') }),
    run({ command: script('flood.sh', 'exec yes') }),
    run({ command: script('binary.sh', 'head -c 5000000 /dev/zero; echo broken >&2; exit 1') }, once),
    run({ command: script('daemon.sh', 'setsid sleep 600 &') }),
  ]);
  t.match(hung, { state: 'TIMED_OUT', error: /hang.sh was ended: the attempt's time is over/ });
  t.match(leaving, { state: 'DEAD', attempt: 1, error: /exited with 0, but sleep \(\d+\) still ran/ });
  t.match(failing, { state: 'SUCCEEDED', attempt: 2 });
  t.match(flood, { state: 'DEAD', attempt: 1, error: /printed more than 1 GiB/ });
  t.match(binary, { state: 'DEAD', error: /exited with 1; 5000000 bytes of binary output are left out\nbroken$/ });
  t.match(daemon, { state: 'SUCCEEDED', value: { notes: [/has left the command's group/] } });
  t.match(await client.runs.result(deaf), { state: 'CANCELLED', error: /got SIGKILL/ });
  for (const pid of processesOf(daemon.id)) process.kill(pid);
  t.same(
    [deaf, hung.id, leaving.id, failing.id, flood.id].flatMap((id) => processesOf(id)),
    [],
  );
});

t.test('if the guard is killed, the worker ends its commands and starts another guard', async (t) => {
  const command = script('guarded.sh', '[ $RUN_ATTEMPT = 2 ] && exit; sleep 600 & echo $PPID; sleep 600');
  const id = await submit({ command });
  process.kill(Number(await firstLine(id)), 'SIGKILL');
  t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 2 });
  t.same(processesOf(id), []);
});

t.test('that also holds if the guard dies before it has named the command, or hangs', async (t) => {
  const once = { retry: { attemptsMax: 1 } };
  const killer = await run({ command: script('killer.sh', 'kill -KILL $PPID; sleep 600') }, once);
  t.match(killer, { state: 'DEAD', error: /guard process was killed by SIGKILL/ });
  const pauser = await run(
    { command: script('pauser.sh', 'kill -STOP $PPID; sleep 600') },
    { ...once, timeoutMs: 1_000 },
  );
  t.match(pauser, { state: 'TIMED_OUT' });
  t.same([...processesOf(killer.id), ...processesOf(pauser.id)], []);
});

t.test('a result is never so large that it needs an artifact', async (t) => {
  const { result } = await run({
    command: script('odd.sh', "head -c 20000 /dev/zero | tr '\\0' '\\1' | tee /dev/stderr"),
  });
  t.ok(result.length > 20_000 && result.length <= 65_536);
});

t.test('no command outlives its worker', async (t) => {
  const command = script('long.sh', 'sleep 600 & echo ready; sleep 600');
  for (const signals of [['SIGKILL'], ['SIGTERM', 'SIGINT']] as const) {
    const own = `${app}-${signals[0]}`;
    const doomed = await startCommandWorker(servers, own, ['--allow-exec', join(jobs, command)]);
    const id = await submit({ command }, {}, own);
    await firstLine(id);
    t.ok(processesOf(id, own).length > 0);
    for (const signal of signals) doomed.process.kill(signal);
    // The guard shares the worker's standard error, so this also waits for the guard.
    t.match(await doomed.exited, signals.length === 1 ? { signal: 'SIGKILL' } : { code: 0 });
    t.same(processesOf(id, own), []);
    if (signals.length === 2) t.match(await client.runs.get(id), { state: 'READY', lost: 0, stops: 1 });
  }
});

t.test('after --drain-timeout, the worker ends its commands and hands their runs back', async (t) => {
  const command = script('slow.sh', "trap 'exit 143' TERM; echo ready; sleep 600 & wait");
  const own = `${app}-drain`;
  const worker = await startCommandWorker(servers, own, ['--allow-exec', jobs, '--drain-timeout', '100ms']);
  const id = await submit({ command }, {}, own);
  await firstLine(id);
  worker.process.kill('SIGTERM');
  t.match(await worker.exited, { code: 0 });
  t.same(processesOf(id, own), []);
  t.match(await client.runs.get(id), { state: 'READY', attempt: 0, lost: 0, stops: 1 });
});

t.test('a command inherits no descriptors of the worker', async (t) => {
  const own = `${app}-descriptors`;
  const argv = [
    '--role=worker',
    '--server',
    servers,
    '--app',
    own,
    '--allow-exec',
    jobs,
    '--user',
    userInfo().username,
  ];
  const { program } = await startTaskd(argv, {}, undefined, ['bash', '-c', 'exec "$@" 200</dev/null', 'bash']);
  t.teardown(() => program.stop('SIGKILL'));
  const id = await submit({ command: script('open.sh', 'exec ls /proc/self/fd') }, {}, own);
  t.match((await client.runs.result(id)).value, { stdout: /^0\n1\n2\n3\n$/ });
});

t.test('a Node.js worker and a command worker share an app', async (t) => {
  const node = new Worker({ servers, app, processors: { count: (_, { after }) => after!['list']!.value } });
  await node.start();
  t.teardown(() => node.stop());
  const completed = new Promise((resolve) => node.on('completed', (_, result) => resolve(result)));
  await client.jobs.put(app, 'list', { processor: 'exec', arguments: { command: script('job.sh', 'echo $RUN_JOB') } });
  await client.jobs.put(app, 'count', { processor: 'count', after: ['list'] });
  await client.jobs.run(app, 'list');
  t.match(await completed, { stdout: 'list\n' });
});

t.test('a command learns the fire that it follows', async (t) => {
  const fire = '2020-01-01T00:00:00.000Z';
  const command = script('after.sh', 'printf "%s\\n" "$RUN_AFTER_FIRE_TIME $RUN_AFTER"');
  const job = { processor: 'exec', arguments: { command } };
  await client.jobs.put(app, 'yearly', { ...job, cron: '0 0 1 1 *' });
  await client.jobs.put(app, 'later', { ...job, after: ['yearly'] });
  const [first] = await client.jobs.backfill(app, 'yearly', { fromMs: new Date(fire), toMs: new Date(fire) });
  let later: { id: string } | undefined;
  while (later === undefined) [later] = await client.runs.list(app, { job: 'later' });
  t.match((await client.runs.result(later.id)).value, {
    stdout: `${fire} {"yearly":{"runId":"${first!.id}","fire":"${fire}"}}\n`,
  });
});

t.test('taskctl warns of wrong arguments when the job is put', async (t) => {
  const put = (args: string) =>
    runProgram('taskctl', ['--server', servers, 'jobs', 'put', app, 'typo', '--processor', 'exec', '--args', args]);
  t.match(await put('{"cmd":"a"}'), { code: 0, err: /WARNING: .*typo: .*there is no field cmd/ });
  t.notMatch((await put('{"command":"a"}')).err, /WARNING/);
  await client.jobs.put(app, 'typo', { processor: 'exec', arguments: { command: 'a', args: new Set(['b']) } });
  t.notMatch((await put('{"command":"a","args":["c"]}')).err, /WARNING/, 'a set is a list for the command');
});

t.test('a wrong command line is refused with the remedy', async (t) => {
  const user = ['--user', userInfo().username];
  fs.chmodSync(`${jobs}-other`, 0o777);
  const cases: [string[], RegExp][] = [
    [[], /is not allowed to run anything: give --allow-exec/],
    [['--allow-exec', '/no/folder', ...user], /\/no\/folder can't be found/],
    [['--allow-exec', `${jobs}-other`, ...user], /every user may write/],
    [['--allow-exec', jobs, '--user', 'no-such-user'], /no user "no-such-user"/],
    [
      ['--allow-exec', jobs, ...(isRoot ? [] : ['--user', 'root'])],
      isRoot ? /--user root to run them as root/ : /only root/,
    ],
    [['--allow-host', 'a.example'], /is running here already.*--worker-id/],
    [['--allow-host', 'https://a.example/path'], /one host without a path/],
    [['--allow-host', 'a.example', '--callback-listen', '127.0.0.1:1'], /needs --callback-key/],
  ];
  for (const [more, err] of cases) {
    t.match(await runProgram('taskd', ['--role', 'worker', '--app', app, '--server', servers, ...more]), {
      code: 2,
      err,
    });
  }
});
