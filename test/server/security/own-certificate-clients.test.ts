import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ErrorCode } from '../../../src/base/errors.js';
import { dial, type RpcConnection } from '../../../src/net/rpc/connection.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { listApps } from '../../../src/net/wire/methods.js';
import type { Address, Credentials } from '../../../src/runtime/net.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { reservePort } from '../../../src/server/reserved-port.js';
import { ClusterKeeper } from '../../../src/server/security/keeper.js';
import { TestAuthority } from '../../support/certificates.js';
import { identity, MemoryLogger } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-test-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));
const operator = await TestAuthority.create();
const root = join(folder, 'root.pem');
writeFileSync(root, operator.root);
const keeper = await ClusterKeeper.open(folder, () => Date.now());
const { token, authority } = keeper.credentials;
const log = new MemoryLogger();
const runtime = nodeRuntime(log);

async function ownIdentity() {
  const { chain, key } = await operator.issue();
  return { ...keeper.identity, own: { certificate: chain, key } };
}

/** A server of the cluster. */
async function serve(t: { teardown(callback: () => void): void }, certificates: Parameters<typeof reservePort>[2]) {
  const { net, address, renew } = await reservePort(runtime.net, { host: '127.0.0.1', port: 0 }, certificates);
  const server = new RpcServer({ ...runtime, net }, { ...identity, authority }, 100, keeper.access);
  server.onCall(listApps, (_, call) => call.reply({}));
  await server.listen(address);
  t.teardown(() => server.close());
  return { port: address.port, renew };
}

async function connect(
  t: { teardown(callback: () => void): void },
  address: Address,
  credentials: Credentials,
): Promise<RpcConnection> {
  const connection = await dial(runtime, address, { clientId: 'test', kind: 'client', credentials });
  t.teardown(() => connection.close());
  return connection;
}

t.test('clients recognise a server by the authority of the cluster or by that of its operator', async (t) => {
  const { port } = await serve(t, await ownIdentity());
  const host = 'localhost';
  await connect(t, { host: '127.0.0.1', port }, { token, authority });
  await connect(t, { host, port }, { token, authority: root });
  const refused = (message: RegExp) => ({ code: ErrorCode.UNAUTHENTICATED, message });
  const wrong: [string, string | undefined, RegExp][] = [
    ['127.0.0.1', root, /its certificate is for localhost, not for 127.0.0.1; use one of these names/],
    [host, undefined, /does not know the authority/],
    [host, join(folder, 'none.pem'), /there is no file .*none.pem/],
    [host, join(folder, 'security', 'token-key.pem'), /token-key.pem has no certificate/],
  ];
  for (const [at, ca, message] of wrong) {
    await t.rejects(connect(t, { host: at, port }, { token, authority: ca }), refused(message));
  }
});

t.test('the log of a server has the address of each client that does not trust its certificate', async (t) => {
  const { port } = await serve(t, keeper.identity);
  const address = { host: '127.0.0.1', port };
  const code = ErrorCode.UNAUTHENTICATED;
  for (const ca of [`sha256:${'0'.repeat(64)}`, undefined]) {
    const before = log.lines.length;
    // The server logs this at most once a second, so try until there is a new line.
    const isLogged = (): boolean =>
      log.lines.slice(before).some(({ message }) => message === 'a client refused this server');
    while (!isLogged()) await t.rejects(connect(t, address, { token, authority: ca }), { code });
  }
  t.match(
    log.lines.filter(({ message }) => /refused this server|handshake failed/.test(message)).map(({ fields }) => fields),
    { 0: { peer: '127.0.0.1' } },
  );
  t.notOk(log.lines.some(({ fields }) => 'peer' in fields && fields['peer'] === undefined));
});

t.test('one server with a certificate of its operator is enough for clients that check host names', async (t) => {
  const first = await serve(t, await ownIdentity());
  const second = await serve(t, keeper.identity);
  const credentials: Credentials = { token, authority: root };
  const to = { host: '127.0.0.1', port: second.port };
  await t.rejects(connect(t, to, credentials), { code: ErrorCode.UNAUTHENTICATED });
  await connect(t, { host: 'localhost', port: first.port }, credentials);
  await connect(t, to, credentials);

  // A proxy that ends TLS has no certificate of the cluster.
  const { own } = await ownIdentity();
  const proxy = await serve(t, own);
  await connect(t, { host: 'localhost', port: proxy.port }, credentials);
});

t.test('new connections get a new certificate, and open ones stay', async (t) => {
  const { port, renew } = await serve(t, await ownIdentity());
  const address = { host: 'localhost', port };
  const open = [await connect(t, address, { token, authority: root }), await connect(t, address, { token, authority })];
  const other = await TestAuthority.create();
  const { chain, key } = await other.issue();
  renew({ ...keeper.identity, own: { certificate: chain, key } });
  await t.rejects(connect(t, address, { token, authority: root }), { message: /does not know the authority/ });
  writeFileSync(join(folder, 'other.pem'), other.root);
  await connect(t, address, { token, authority: join(folder, 'other.pem') });
  await connect(t, address, { token, authority });
  for (const connection of open) await connection.call(listApps, {});
});
