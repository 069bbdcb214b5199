import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { endianness, networkInterfaces } from 'node:os';
import { silentLogger } from '../../../../src/base/logger.js';
import { endsOf, LocalUsers } from '../../../../src/runtime/node/accounts/local-users.js';
import { socketDiag } from '../../../../src/runtime/node/accounts/socket-diag.js';
import { socketTables } from '../../../../src/runtime/node/accounts/socket-tables.js';
import { temporaryFolder } from '../../../support/broker-node.js';
import t, { type Test } from '../../../support/tap.js';

const hasTables = (await LocalUsers.open([], '127.0.0.1', false, silentLogger)) !== undefined;
const hasIpv6 = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1'));
const ways = { tables: socketTables(), netlink: await socketDiag().catch(() => undefined) };
const ends = { local: { host: '127.0.0.1', port: 7400 }, remote: { host: '127.0.0.1', port: 50_000 } };

async function connection(t: Test, listen: string, host = listen, from: { localAddress?: string } = {}) {
  const server = createServer({ allowHalfOpen: true });
  await once(server.listen(0, listen), 'listening');
  const client = connect({ host, port: (server.address() as AddressInfo).port, allowHalfOpen: true, ...from });
  const [[accepted]] = await Promise.all([once(server, 'connection') as Promise<[Socket]>, once(client, 'connect')]);
  accepted.on('error', () => {}).resume();
  t.teardown(() => {
    for (const socket of [client, accepted]) socket.destroy();
    server.close();
  });
  return { client, accepted, ends: endsOf(accepted) };
}

for (const [name, ownerOf] of Object.entries(ways)) {
  t.test(name, { skip: (!hasTables || ownerOf === undefined) && 'needs Linux, and koffi for netlink' }, async (t) => {
    const own = process.geteuid!();
    const kinds = [
      await connection(t, '127.0.0.1'),
      await connection(t, '127.0.0.2', '127.0.0.2', { localAddress: '127.0.0.3' }),
      // Java connects to IPv4 from a socket of IPv6.
      ...(hasIpv6 ? [await connection(t, '::1'), await connection(t, '127.0.0.1', '::ffff:127.0.0.1')] : []),
    ];
    const owners = () => Promise.all(kinds.map(({ ends }) => ownerOf!(ends)));
    const all = <T>(value: T): T[] => kinds.map(() => value);
    t.strictSame(await owners(), all(own));

    await Promise.all(kinds.map(({ client, accepted }) => client.end() && once(accepted, 'end')));
    t.strictSame(await owners(), all(own), 'a client that has only ended its request still waits for the answer');

    await Promise.all(kinds.map(({ client }) => once(client.destroy(), 'close')));
    t.strictSame(await owners(), all(undefined), "a closed socket is not root's");

    const { client, ends } = await connection(t, '127.0.0.1');
    await once(client.resetAndDestroy(), 'close');
    t.equal(await ownerOf!(ends), undefined, 'after a reset');
    const listener = createServer();
    t.teardown(() => listener.close());
    await once(listener.listen(0, '127.0.0.1'), 'listening');
    const remote = { host: '127.0.0.1', port: (listener.address() as AddressInfo).port };
    t.equal(await ownerOf!({ ...ends, remote }), undefined, "a listener on the client's port is not the client");
  });
}

t.test('long tables: both addresses must match', { skip: endianness() !== 'LE' }, async (t) => {
  const folder = temporaryFolder(t);
  const row = (port: number, to: string, uid: number): string =>
    `${String(port).padStart(4)}: 0100007F:${port.toString(16).toUpperCase()} ${to} 01 00000000:00000000 00:00000000 00000000 ${String(uid).padStart(5)}        0 77 1 0000000000000000 20 4 30 10 -1\n`;
  const ports = Array.from({ length: 3_000 }, (_, i) => 50_000 + i);
  const rows = ports.map((port) => row(port, '0100007F:0016', 0) + row(port, '0100007F:1CE8', port * 7));
  writeFileSync(`${folder}/tcp`, `  sl  local_address rem_address\n${rows.join('')}`);
  const ownerOf = socketTables(folder);
  const owners = await Promise.all(ports.map((port) => ownerOf({ ...ends, remote: { ...ends.remote, port } })));
  t.strictSame(
    owners,
    ports.map((port) => port * 7),
  );
  await t.rejects(socketTables(`${folder}/none`)(ends), { code: 'ENOENT' });
});

t.test('the rule', { skip: process.geteuid === undefined }, async (t) => {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string) => void warnings.push(text) };
  let owner: number | undefined;
  const users = new LocalUsers(async () => owner, [70_001], logger);
  for (owner of [0, process.geteuid!(), 70_001]) t.equal(await users.refusal(ends), undefined, `uid ${owner}`);
  for (owner of [70_002, 70_002]) {
    t.match(await users.refusal(ends), { codeName: 'UNAUTHENTICATED', message: /uid 70002: .*--local-users/ });
  }
  t.same(warnings, ['a local connection was refused'], 'one warning for each account');
  const own = process.geteuid!();
  const unmapped = new LocalUsers(async () => own, [own], silentLogger, own);
  t.match(await unmapped.refusal(ends), { codeName: 'UNAUTHENTICATED', message: /user namespace.*--security on/ });
  owner = undefined;
  t.match(await users.refusal(ends), { codeName: 'UNAUTHENTICATED', message: /no process .* "all"/ });
  const failing = new LocalUsers(() => Promise.reject(new Error('EMFILE')), [], logger);
  t.match(await failing.refusal(ends), { codeName: 'NOT_READY', message: /EMFILE.*try again/ });
});
