import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { checkHistory } from '../../scripts/e2e/replicas/history.js';
import { Load, partitions } from '../../scripts/e2e/replicas/load.js';
import { freePort, Program, root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { NameServerClient } from '../../src/admin/operations/name-servers.js';
import { TaskdClient } from '../../src/client/client.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import t from '../support/tap.js';

t.test('with three brokers, records and runs continue after the leader is killed', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-replicas-'));
  const addresses = (await Promise.all([freePort(), freePort(), freePort()])).map((port) => `127.0.0.1:${port}`);
  const list = addresses.join();
  const shared = ['--role=nameserver,broker,scheduler', '--brokers', list, '--admin-port', '0', '--shards', '2'];
  const servers = await Promise.all(
    addresses.map((address, i) => startTaskd([...shared, '--listen', address, '--data', join(folder, String(i))])),
  );
  const names = new NameServerClient(parseServers(list));
  const client = new TaskdClient({ servers: list });
  const load = new Load(list);
  t.teardown(async () => {
    await Promise.all([load.close(), names.close(), client.close()]);
    await Promise.all(servers.map(({ program }) => program.stop('SIGKILL')));
    rmSync(folder, { recursive: true, force: true });
  });
  t.equal((await client.topics.create('load', { partitions })).replicas, 3);
  await client.topics.create('sums', { partitions: 1 });
  await client.producer().send('sums', { value: 'last' });
  await load.start();
  let health = await names.brokers.health();
  for (; health.problems.length > 0; health = await names.brokers.health()) await load.gaps();
  const leader = health.brokers.find(({ role }) => role === 'leader')!.id;
  const script = join(root, 'build/test/support/computing-program.js');
  const blocked = new Program('consumer', script, [list, 'consumer', '9000']);
  t.teardown(() => blocked.stop('SIGKILL'));
  await blocked.waitFor('its handler', (line) => (line === 'computing' ? true : undefined));

  await servers[leader - 1]!.program.stop('SIGKILL');
  // The first progress may come from answers that were sent before the kill.
  await load.gaps();
  await load.gaps();
  const [history, { code, out }] = await Promise.all([
    load.finish(),
    runProgram('taskctl', ['--server', list, 'cluster', 'health']),
  ]);
  t.same(checkHistory(history), []);
  t.same(load.failures, []);
  t.equal(history.skipped, 0);
  t.equal(code, 1);
  t.match(out, `not healthy: broker ${leader} is down`);
  await blocked.exited;
  t.match(await client.groups.describe('sums'), { partitions: [{ lag: 0 }] }, 'a blocked consumer can still commit');
});
