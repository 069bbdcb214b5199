import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ErrorCode } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { parseConnectionString } from '../../../src/discovery/connection-string.js';
import { parseServers } from '../../../src/discovery/name-servers.js';
import { dial, type RpcConnection } from '../../../src/net/rpc/connection.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { listApps, revokeToken } from '../../../src/net/wire/methods.js';
import type { Credentials } from '../../../src/runtime/net.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { reservePort } from '../../../src/server/reserved-port.js';
import { ClusterKeeper } from '../../../src/server/security/keeper.js';
import { ClusterMember } from '../../../src/server/security/member.js';
import { Protection } from '../../../src/server/security/protection.js';
import { SecurityFolder } from '../../../src/server/security/security-folder.js';
import { temporaryFolder } from '../../support/broker-node.js';
import { identity } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

/** Calls per second, sent on schedule even if earlier ones are not answered yet. */
const rate = 1_000;

t.test('no call fails while certificates are replaced and clients change to new tokens', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-test-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const keeper = await ClusterKeeper.open(folder, () => Date.now());
  const runtime = nodeRuntime(silentLogger);
  const reserved = await reservePort(runtime.net, { host: '127.0.0.1', port: 0 }, keeper.identity);
  const server = new RpcServer({ ...runtime, net: reserved.net }, identity, 100, keeper.access);
  server.onCall(listApps, (_, call) => call.reply({}));
  keeper.register(server);
  await server.listen(reserved.address);
  t.teardown(() => server.close());

  const connect = (credentials: Credentials): Promise<RpcConnection> =>
    dial(runtime, reserved.address, { clientId: 'test', kind: 'client', credentials });
  const connectAs = async (name: string): Promise<RpcConnection> => {
    const entry = parseConnectionString(await keeper.invite(reserved.address, name, ['view']));
    return connect((entry as { credentials: Credentials }).credentials);
  };
  const admin = await connect(keeper.credentials);
  let current = await connectAs('round 0');
  let running: Promise<unknown>[] = [];
  let calls = 0;
  const failures: unknown[] = [];
  const beganMs = performance.now();
  const caller = setInterval(() => {
    for (; calls < ((performance.now() - beganMs) * rate) / 1_000; calls++) {
      running.push(current.call(listApps, {}).catch((error: unknown) => failures.push(error)));
    }
  }, 1);
  t.teardown(() => clearInterval(caller));
  const certificates = new Set([keeper.identity.certificate]);
  for (let round = 1; round <= 5; round++) {
    await new SecurityFolder(folder).remove('server.pem');
    const { identity: next } = await ClusterKeeper.open(folder, () => Date.now());
    reserved.renew(next);
    certificates.add(next.certificate);
    const old = current;
    current = await connectAs(`round ${round}`);
    const answered = Promise.all(running);
    running = [];
    await answered;
    const ended = new Promise((resolve) => old.onClose(resolve));
    await admin.call(revokeToken, { token: `round ${round - 1}` });
    await ended;
  }
  clearInterval(caller);
  await Promise.all(running);
  t.same(failures, []);
  t.ok(calls > 50, `${calls} calls`);
  t.equal(certificates.size, 6);
  for (const connection of [admin, current]) connection.close();
});

t.test('a server whose node token is revoked accepts no tokens, because it gets no more revocations', async (t) => {
  const keeper = await ClusterKeeper.open(temporaryFolder(t), () => Date.now());
  const runtime = nodeRuntime(silentLogger);
  const reserved = await reservePort(runtime.net, { host: '127.0.0.1', port: 0 }, keeper.identity);
  const server = new RpcServer({ ...runtime, net: reserved.net }, identity, 100, keeper.access);
  keeper.register(server);
  await server.listen(reserved.address);
  t.teardown(() => server.close());
  const invite = async (name: string, right: string) =>
    parseServers(await keeper.invite(reserved.address, name, [right]));
  const member = await ClusterMember.join(runtime, await invite('nodes', 'node'), 'n2', undefined);
  const { token } = (await invite('web', 'view')).credentials!;
  await member.refresh();
  const connected = await member.access.check(token);

  const admin = await dial(runtime, reserved.address, {
    clientId: 'a',
    kind: 'client',
    credentials: keeper.credentials,
  });
  await admin.call(revokeToken, { token: 'nodes' });
  admin.close();
  const message = /n2 is out of service.*--join/;
  await t.rejects(member.refresh(), { message });
  await t.rejects(member.access.check(token), { code: ErrorCode.NOT_READY, message });
  t.match(connected.endedBy(Date.now()), message);
  t.ok(new Protection(runtime, member).isOutOfService);
});
