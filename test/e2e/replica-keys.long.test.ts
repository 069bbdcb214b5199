import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, Program, root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { NameServerClient } from '../../src/admin/operations/name-servers.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import { LocalAdmin } from '../../src/programs/taskctl/local-admin.js';
import { poll } from '../support/poll.js';
import t from '../support/tap.js';
import { testTwoServers } from './two-servers.js';

t.test('tokens work after the first of three servers has lost its disk, and it joins again', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-replica-keys-'));
  const addresses = (await Promise.all([freePort(), freePort(), freePort()])).map((port) => `127.0.0.1:${port}`);
  const dataOf = (i: number): string => join(folder, String(i));
  const shared = ['--role=nameserver,broker,scheduler', '--brokers', addresses.join(), '--shards=2', '--security=on'];
  const adminPorts = [0, await freePort(), await freePort()] as const;
  const argvOf = (i: number): string[] => [
    ...shared,
    ...['--listen', addresses[i]!, '--admin-port', String(adminPorts[i]), '--data', dataOf(i)],
  ];
  const first = new Program('taskd', join(root, 'bin', 'taskd.cjs'), argvOf(0), { TASKD_PRINT_TOKENS: 'on' });
  const programs = [first];
  const clients: NameServerClient[] = [];
  t.teardown(async () => {
    await Promise.all(clients.map((client) => client.close()));
    await Promise.all(programs.map((program) => program.stop('SIGKILL')));
    rmSync(folder, { recursive: true, force: true });
  });
  const start = async (i: number, TASKD_JOIN: string): Promise<unknown> =>
    programs.push((await startTaskd(argvOf(i), { TASKD_JOIN })).program);
  const clientOf = (text: string): NameServerClient =>
    clients[clients.push(new NameServerClient(parseServers(text))) - 1]!;
  const adminOf = async (i: number): Promise<NameServerClient> => {
    const admin = new LocalAdmin(dataOf(i));
    await admin.read();
    return clientOf(admin.use()!);
  };
  const healthy = async ({ brokers }: NameServerClient): Promise<void> => {
    await poll(async () => (await brokers.health().catch(() => undefined))?.problems.length === 0);
  };

  const printed = await first.waitFor('it printed TASKD_JOIN', (line) => /TASKD_JOIN='(.*)'/.exec(line)?.[1]);
  await Promise.all([start(1, printed), start(2, printed)]);
  const before = await adminOf(0);
  await healthy(before);
  const admin = await before.tokens.issue('root', ['admin'], undefined);
  await t.test('a person works through two servers', (t) =>
    testTwoServers(t, adminPorts[1], adminPorts[2], admin.connectionString),
  );
  await before.tokens.revoke('nodes');
  await first.stop('SIGKILL');
  t.match(await runProgram('taskd', argvOf(0).toSpliced(1, 2)), { code: 8, err: /add --brokers/ });
  rmSync(join(dataOf(0), 'brokers'));
  const stray = await runProgram('taskd', argvOf(0).toSpliced(1, 2));
  t.match(stray, { code: 8, err: /runs without --brokers, .* at 127/ }, 'it asks the others before it serves');
  rmSync(dataOf(0), { recursive: true });

  const after = await adminOf(2);
  const { connectionString } = await after.tokens.issue('again', ['node'], undefined);
  await after.tokens.revoke('clients and workers');
  t.match(await runProgram('taskd', argvOf(0)), { code: 8, err: /has no keys.*set TASKD_JOIN/ });
  await start(0, connectionString);
  await healthy(after);

  const tokens = await (await adminOf(0)).tokens.list();
  const revoked = tokens.filter(({ revokedMs }) => revokedMs !== undefined).map(({ name }) => name);
  t.same(revoked, ['clients and workers', 'nodes']);
  await t.rejects(clientOf(printed).tokens.list(), /was revoked/);
});
