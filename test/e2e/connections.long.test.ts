import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { inParallel } from '../../src/base/in-parallel.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import { dial } from '../../src/net/rpc/connection.js';
import { describeTopics } from '../../src/net/wire/methods.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const runtime = nodeRuntime(silentLogger);

/** Counts the sockets of a local port in the state TIME_WAIT, from the table that `ss` also shows. */
function inTimeWait(port: number): number {
  const local = `:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const rows = readFileSync('/proc/net/tcp', 'latin1')
    .split('\n')
    .map((line) => line.trim().split(/ +/));
  return rows.filter(([, address, , state]) => address?.endsWith(local) && state === '06').length;
}

async function open(t: { teardown(callback: () => unknown): void }, security: 'on' | 'off') {
  const data = join(temporaryFolder(t), 'data');
  const port = await freePort();
  const flags = ['--data', data, '--listen', `127.0.0.1:${port}`, '--admin-port', '0', '--security', security];
  const start = async () => {
    const { program } = await startTaskd(['standalone', ...flags]);
    t.teardown(() => program.stop('SIGKILL'));
    return program;
  };
  const server = await start();
  const servers =
    security === 'on' ? readFileSync(join(data, 'security', 'admin'), 'utf8').trim() : `127.0.0.1:${port}`;
  // The port may have been a client's port a moment ago.
  const before = inTimeWait(port);
  return { server, start, servers, port, newInTimeWait: () => Math.max(0, inTimeWait(port) - before) };
}

for (const [security, count] of [
  ['off', 2_000],
  ['on', 200],
] as const) {
  t.test(`${count} connections leave no TIME_WAIT on the server's port, with security ${security}`, async (t) => {
    const { server, start, servers, port, newInTimeWait } = await open(t, security);
    const self = { clientId: 'many', kind: 'client', credentials: parseServers(servers).credentials };
    const connect = () => dial(runtime, { host: '127.0.0.1', port }, self, 60_000);
    // With TLS, the server sends the first FIN if this process is paused while it closes some connections.
    const allowed = security === 'on' ? count / 4 : 0;
    let closed = 0;
    const all: Awaited<ReturnType<typeof connect>>[] = [];
    // Many TLS handshakes at once would cause such pauses: they block the event loop for more than 100 ms.
    await inParallel(Array.from({ length: count }), security === 'on' ? 4 : 50, async (_, i) => {
      const connection = await connect();
      connection.onClose(() => closed++);
      await connection.call(describeTopics, {});
      // Half of the clients leave by themselves. The others are still there when the server stops.
      if (i % 2 === 0 || all.length >= 900) connection.close();
      else all.push(connection);
    });
    const client = new TaskdClient({ servers, logger: silentLogger });
    const producer = client.producer();
    let isLoading = true;
    t.teardown(() => client.close());
    const load = (async () => {
      while (isLoading) await Promise.all(Array.from({ length: 100 }, () => producer.send('load', { value: 'x' })));
    })();
    await producer.send('load', { value: 'x' });
    t.match(await server.stop('SIGTERM'), { code: 0 });
    t.ok(newInTimeWait() <= allowed, `${newInTimeWait()} in TIME_WAIT`);
    const next = await start();
    isLoading = false;
    await load;
    t.equal(closed, count);
    t.match(await next.stop(), { code: 0 });
    t.ok(newInTimeWait() <= allowed, `${newInTimeWait()} in TIME_WAIT`);
  });
}

t.test('taskctl connections lists and adds up connections, and needs the right view', async (t) => {
  const { servers, port } = await open(t, 'on');
  const taskctl = (server: string, ...argv: string[]) => runProgram('taskctl', ['--server', server, ...argv]);
  const web = (await taskctl(servers, 'tokens', 'add', 'web', '--submit', 'shop')).out.match(/taskd:\/\/\S+/)![0];
  const self = { clientId: 'shop-1', kind: 'client', credentials: parseServers(web).credentials };
  const connections = await Promise.all([1, 2, 3].map(() => dial(runtime, { host: '127.0.0.1', port }, self, 60_000)));
  t.match(await taskctl(web, 'connections'), { code: 5, err: /listing the connections.*needs view/ });
  t.match(await taskctl(servers, 'connections'), {
    code: 0,
    out: /127\.0\.0\.1:\d+ +shop-1 +client +web/,
    err: /of at most 15000/,
  });
  const sums = JSON.parse((await taskctl(servers, 'connections', '--by', 'token', '--json')).out);
  t.match(
    sums.find(({ token }: { token: string }) => token === 'web'),
    { connections: 3 },
  );
  for (const connection of connections) connection.close();
});
