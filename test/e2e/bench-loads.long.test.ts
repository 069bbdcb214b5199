/** The loads for users, against real servers. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { adminOf } from '../../scripts/bench/three-brokers.js';
import { freePort, Program, root, runProgram, startTaskd, type Taskd } from '../../scripts/support/programs.js';
import { until } from '../../scripts/support/until.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { listNodes } from '../../src/net/wire/methods.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import t from '../support/tap.js';

type Test = Pick<typeof t, 'teardown' | 'equal' | 'match' | 'notMatch'>;

const loads = {
  jobs: { flags: '--concurrency 8', figure: /runsPerSec/ },
  steps: { flags: '--concurrency 8', figure: /runsPerSec/ },
  produce: { flags: '--inflight 2 --batch 2 --partitions 2', figure: /recordsPerSec/ },
  fetch: { flags: '--gb 0.002', figure: /mbPerSec/ },
  registry: { flags: '--rate 100', figure: /registrationsPerSec/ },
};
type Name = keyof typeof loads;
const names = Object.keys(loads) as Name[];

const scratch = mkdtempSync(join(tmpdir(), 'taskd-loads-'));
t.teardown(() => rmSync(scratch, { recursive: true, force: true }));
const newFolder = (): string => mkdtempSync(join(scratch, 'folder-'));

function bench(t: Test, name: Name, flags: string, environment = {}): Program {
  const argv = `${name} ${loads[name].flags} ${flags}`.trim().split(' ');
  const program = new Program(name, join(root, 'build', 'scripts', 'bench', 'bench.js'), argv, environment);
  t.teardown(() => program.stop());
  return program;
}

async function expectEnd(t: Test, program: Program, wanted: number, pattern: RegExp): Promise<void> {
  const { code } = await program.exited;
  const output = program.lastLines.join('\n');
  t.equal(code, wanted, `${program.name}: exit code`, { output });
  t.match(output, pattern);
  t.notMatch(output, /eyJ|^\s+at /m, 'no token and no stack trace');
}

async function serve(t: Test, ...argv: string[]): Promise<Taskd> {
  const server = await startTaskd([...argv, '--port', String(await freePort()), '--admin-port', '0']);
  t.teardown(() => server.program.stop('SIGKILL'));
  return server;
}

/** Gives the cluster a user's app and topic named `bench`. `contents` lists what the cluster holds. */
async function withUserData(t: Test, server: string) {
  const client = new TaskdClient({ servers: server, logger: silentLogger });
  const { servers, credentials } = parseServers(server);
  const connections = new Connections(nodeRuntime(silentLogger), { clientId: 'test', kind: 'client', credentials });
  t.teardown(() => Promise.all([client.close(), connections.close()]));
  const { id } = await client.runs.submit('bench', { processor: 'noop' });
  await client.topics.create('bench', { partitions: 1 });
  const contents = async () => ({
    run: (await client.runs.get(id)).state,
    records: (await client.topics.describe('bench')).states,
    apps: (await client.apps.list()).map(({ name }) => name),
    topics: (await client.topics.list()).filter(({ internal }) => !internal).map(({ name }) => name),
    instances: (await connections.to(servers[0]!).call(listNodes, {})).message.instances,
  });
  return { client, contents };
}

t.test('each load fails if nothing listens', async (t) => {
  const flags = `--server 127.0.0.1:${await freePort()}`;
  await Promise.all(names.map((name) => expectEnd(t, bench(t, name, flags), 1, /can't use the cluster at 127/)));
});

t.test('three roles: a missing one is named, and each load leaves the cluster as it was', async (t) => {
  const { listen } = await serve(t, '--role=nameserver', '--data', newFolder());
  await serve(t, '--role=broker', '--name-servers', listen, '--data', newFolder());
  await expectEnd(t, bench(t, 'jobs', `--server ${listen}`), 1, /it has no scheduler/);
  await serve(t, '--role=scheduler', '--name-servers', listen, '--data', newFolder());
  const { contents } = await withUserData(t, listen);
  const before = await contents();
  for (const name of names) {
    await expectEnd(t, bench(t, name, `--seconds 1 --server ${listen}`), 0, loads[name].figure);
    t.same(await contents(), before, name);
  }
});

t.test('with TLS, each load works with the documented rights, and only jobs with fewer', async (t) => {
  const data = newFolder();
  await serve(t, 'standalone', '--security', 'on', '--data', data);
  const admin = adminOf(data);
  const issue = async (line: string): Promise<string> => {
    const { code, out, err } = await runProgram('taskctl', ['tokens', 'add', ...line.split(' '), '--server', admin]);
    if (code !== 0) throw new Error(err);
    return /taskd:\/\/[^\s'"]+/.exec(out)![0];
  };
  const weak = await issue('weak --submit * --work * --produce * --consume *');
  const runs = await issue('runs --manage bench-* --work bench-*');
  const tokens = {
    jobs: runs,
    steps: runs,
    produce: admin,
    fetch: admin,
    registry: await issue('r --register bench-*'),
  };
  const { contents } = await withUserData(t, admin);
  const before = await contents();
  for (const name of names) {
    if (name !== 'jobs')
      await expectEnd(t, bench(t, name, `--rounds 2 --server ${weak}`), 1, /manage:|admin|register:/);
    await expectEnd(t, bench(t, name, `--seconds 1 --server ${tokens[name]}`), 0, loads[name].figure);
    t.same(await contents(), before, name);
  }
  await expectEnd(t, bench(t, 'jobs', `--server ${await issue('m --manage bench-*')}`), 1, /work:/);
  await expectEnd(t, bench(t, 'jobs', `--json ${admin}`), 2, /takes no value/);
  t.same(await contents(), before);
  const older = await issue('older --submit bench --work bench');
  await expectEnd(t, bench(t, 'jobs', `--seconds 1 --server ${older}`), 0, /the runs stay in the app bench\./);
});

const nameIn = (program: Program): Promise<string> =>
  program.waitFor('it printed its name', (line) => /bench-[0-9a-f]{12}/.exec(line)?.[0]);

t.test('an interrupted load removes what it made', async (t) => {
  const { listen } = await serve(t, 'standalone', '--data', newFolder());
  const { client, contents } = await withUserData(t, listen);
  const before = await contents();
  for (const name of names) {
    const program = bench(t, name, `--seconds 300 --server ${listen} ${name === 'steps' ? '--rounds 2' : ''}`);
    const own = await nameIn(program);
    await until('the load ran', async () => {
      if (name === 'registry') return (await contents()).instances > 1_000;
      if (name === 'jobs' || name === 'steps') return (await client.apps.stats(own)).succeededTotal > 20;
      return (await client.topics.describe(own)).states[0]!.bytes > 1_000;
    });
    program.process.kill('SIGINT');
    await expectEnd(t, program, 130, /interrupted/);
    t.same(await contents(), before, name);
  }
});

t.test('a load whose cluster dies fails, and says what is left', async (t) => {
  const server = await serve(t, 'standalone', '--data', newFolder());
  const programs = (['jobs', 'fetch'] as const).map((name) =>
    bench(t, name, `--seconds 300 --server ${server.listen}`),
  );
  await Promise.all(programs.map(nameIn));
  await server.program.stop('SIGKILL');
  for (const program of programs) await expectEnd(t, program, 1, /To remove it: taskctl \w+ rm bench-/);
});

t.test('on a system without /proc, each load measures its own servers, and leaves no files', async (t) => {
  const TMPDIR = newFolder();
  const code = "Object.defineProperty(process, 'platform', { value: 'darwin' })";
  const environment = { TMPDIR, NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(code)}` };
  for (const name of names) {
    const program = bench(t, name, `--seconds 1 ${name === 'registry' ? '--sessions 0 --cuts 0' : ''}`, environment);
    await expectEnd(t, program, 0, loads[name].figure);
    t.notMatch(program.lastLines.join('\n'), /NaN|serverCpu|cpuUsPerRun/);
    t.same(
      // The cache of compiled code is meant to stay.
      readdirSync(TMPDIR).filter((file) => /^taskd-(?!compiled-)/.test(file)),
      [],
      name,
    );
  }
});
