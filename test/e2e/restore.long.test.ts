/** Real servers with tokens lose their disks. After a restore, all that was connected works with its old string. */
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort, Program, root, runProgram } from '../../scripts/support/programs.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import t, { type Test } from '../support/tap.js';

const passphrase = { TASKD_BACKUP_PASSPHRASE: 'a long passphrase' };

async function newHosts(t: Test, length: number) {
  const programs: Program[] = [];
  const folder = temporaryFolder(t);
  t.teardown(() => Promise.all(programs.map((each) => each.stop('SIGKILL'))));
  const hosts = [];
  for (let i = 0; i < length; i++) {
    const [address, data] = [`127.0.0.1:${await freePort()}`, `${folder}/data-${i}`];
    const argv = ['--listen', address, '--data', data, '--security', 'on', '--print-tokens', 'on', '--admin-port', '0'];
    let program: Program;
    const start = (words: readonly string[], environment: Record<string, string> = {}) => {
      program = new Program('taskd', join(root, 'bin', 'taskd.cjs'), [...words, ...argv], environment);
      programs.push(program);
      const ready = program.waitFor('it was ready', (line) => line.includes('taskd is ready') || undefined);
      ready.catch(() => {});
      return { program, ready };
    };
    const loseDisk = async (): Promise<void> => {
      await program.stop('SIGKILL');
      rmSync(data, { recursive: true });
    };
    const taskctl = (words: readonly string[], environment: Record<string, string> = {}) =>
      runProgram('taskctl', ['--server', readFileSync(`${data}/security/admin`, 'utf8').trim(), ...words], {
        environment,
        cwd: folder,
      });
    hosts.push({ address, data, start, loseDisk, taskctl });
  }
  return { folder, hosts };
}

const printed = (program: Program, name: string): Promise<string> =>
  program.waitFor(name, (line) => new RegExp(`export ${name}='(.+)'`).exec(line)?.[1]);

const restore = (...words: string[]) =>
  runProgram('taskctl', ['cluster', 'restore', ...words], { environment: passphrase });

/** Starts a worker and a client. Returns a check that a run succeeds, which retries while the servers come back. */
async function connect(t: Test, servers: string): Promise<() => Promise<void>> {
  const options = { servers, logger: silentLogger };
  const worker = new Worker({ ...options, app: 'shop', processors: { work: async () => 'done' } });
  worker.on('error', () => {});
  const client = new TaskdClient(options);
  await worker.start();
  const work = async () =>
    (await client.runs.result((await client.runs.submit('shop', { processor: 'work' })).id)).value;
  await work();
  return async () => {
    t.equal(await work().catch(work).catch(work), 'done');
    await Promise.all([worker.drain(), client.close()]);
  };
}

await t.test('one server: with the command, and copied by hand', async (t) => {
  const { folder, hosts } = await newHosts(t, 1);
  const [host, backup] = [hosts[0]!, `${folder}/backup`];
  const standalone = ['standalone', '--shards', '1'];
  const { program, ready } = host.start(standalone);
  const servers = await printed(program, 'TASKD_SERVER');
  await ready;
  const checkWork = await connect(t, servers);
  const plain = await host.taskctl(['cluster', 'backup', `${folder}/plain`, '--json']);
  t.match(JSON.parse(plain.out), { keys: 'missing', warnings: [/lacks the keys and tokens.*--passphrase-file/] });
  const refused = await runProgram('taskctl', ['--server', servers, 'cluster', 'backup', backup], {
    environment: passphrase,
  });
  t.same([refused.code, existsSync(backup)], [5, false], 'needs an admin token');

  writeFileSync(`${folder}/passphrase`, `${passphrase.TASKD_BACKUP_PASSPHRASE}\n`);
  const logged = program.waitFor('the audit', (line) => (line.includes('a backup was sent') ? line : undefined));
  const made = await host.taskctl(['cluster', 'backup', backup, '--passphrase-file', 'passphrase']);
  t.match(made, { code: 0, out: /with the keys and tokens/, err: /^$/ });
  t.match(JSON.parse(await logged), { token: 'local administrator', withKeys: true });
  for (const entry of readdirSync(backup, { recursive: true, withFileTypes: true })) {
    if (entry.isFile()) t.notOk(readFileSync(join(entry.parentPath, entry.name)).includes('PRIVATE KEY'));
  }

  await host.loseDisk();
  mkdirSync(host.data);
  writeFileSync(`${host.data}/incomplete-restore`, '');
  await t.rejects(host.start(standalone).ready, /the restore into \S+ is not complete/);
  t.match(await restore(backup, host.data), { code: 0, out: /with the keys and tokens\n(to do: .*\n)+$/ });
  await host.start(standalone).ready;
  await checkWork();

  await host.loseDisk();
  cpSync(backup, host.data, { recursive: true });
  await t.rejects(host.start(standalone).ready, /set TASKD_BACKUP_PASSPHRASE/);
  t.notOk(existsSync(`${host.data}/security`));
  await host.start(standalone, passphrase).ready;
  await (await connect(t, servers))();
  t.notOk(existsSync(`${host.data}/keys.enc`));
});

await t.test('a name server and a broker on different hosts, and a scheduler that keeps running', async (t) => {
  const { folder, hosts } = await newHosts(t, 3);
  const [names, broker, scheduler, backup] = [hosts[0]!, hosts[1]!, hosts[2]!, `${folder}/backup`];
  const { program } = names.start(['--role=nameserver']);
  const [servers, TASKD_JOIN] = await Promise.all([printed(program, 'TASKD_SERVER'), printed(program, 'TASKD_JOIN')]);
  await Promise.all([
    broker.start(['--role=broker'], { TASKD_JOIN }).ready,
    scheduler.start(['--role=scheduler', '--shards', '1'], { TASKD_JOIN }).ready,
  ]);
  const checkWork = await connect(t, servers);
  t.match(await names.taskctl(['cluster', 'backup', backup], passphrase), { code: 0 });

  await Promise.all([names.loseDisk(), broker.loseDisk()]);
  t.match(await restore(backup, broker.data), { code: 0, out: /--keys-only/ });
  t.match(await restore(backup, names.data, '--keys-only'), { code: 0 });
  await Promise.all([names.start(['--role=nameserver']).ready, broker.start(['--role=broker'], { TASKD_JOIN }).ready]);
  await checkWork();
});

await t.test('three brokers, backed up on a follower', async (t) => {
  const { folder, hosts } = await newHosts(t, 3);
  const backup = `${folder}/backup`;
  const list = hosts.map(({ address }) => address).join();
  const roles = ['--role=nameserver,broker,scheduler', '--shards', '1', '--brokers', list];
  const first = hosts[0]!.start(roles);
  const [servers, TASKD_JOIN] = await Promise.all([
    printed(first.program, 'TASKD_SERVER'),
    printed(first.program, 'TASKD_JOIN'),
  ]);
  const others = hosts.slice(1).map((host) => host.start(roles, { TASKD_JOIN }).program);
  await Promise.all(
    others.map((each) => each.waitFor('keys', (line) => /received the cluster's keys/.exec(line)?.[0])),
  );
  const checkWork = await connect(t, servers);
  const { brokers } = JSON.parse((await hosts[0]!.taskctl(['cluster', 'health', '--json'])).out);
  const follower = hosts[(brokers as { role: string }[]).findLastIndex(({ role }) => role === 'follower')]!;
  t.match(await follower.taskctl(['cluster', 'backup', backup], { ...passphrase, TASKD_DATA: follower.data }), {
    code: 0,
  });

  await Promise.all(hosts.map((host) => host.loseDisk()));
  t.match(await restore(backup, follower.data), { code: 0 });
  await Promise.all(hosts.map((host) => host.start(roles, { TASKD_JOIN }).ready));
  await checkWork();
  t.match(await follower.taskctl(['tokens', 'ls']), { code: 0, out: /clients and workers/ });
});
