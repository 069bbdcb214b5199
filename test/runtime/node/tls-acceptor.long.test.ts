import { connect, type Socket } from 'node:net';
import { preHelloConnectionsMax } from '../../../src/base/limits.js';
import type { Address } from '../../../src/runtime/net.js';
import { NodeNet } from '../../../src/runtime/node/node-net.js';
import { createAuthority } from '../../../src/server/security/authority.js';
import { MemoryLogger } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

const identity = await createAuthority(Date.now());

/** Opens a listener with TLS. `dial` opens a socket to it, without a TLS handshake. */
async function open(t: { teardown(callback: () => unknown): void }, hostConnections: number) {
  const log = new MemoryLogger();
  const events = { data() {}, end() {}, drained() {}, closed() {} };
  const accepted: Address[] = [];
  const listener = await new NodeNet(log, hostConnections).listen(
    { host: '127.0.0.1', port: 0 },
    (connection) => {
      accepted.push(connection.remote);
      connection.start(events);
    },
    identity,
  );
  const sockets: Socket[] = [];
  t.teardown(() => {
    for (const socket of sockets) socket.destroy();
    return listener.close();
  });
  const dial = (localAddress: string): Promise<Socket> =>
    new Promise((resolve) => {
      const socket = connect({ ...listener.address, localAddress });
      const done = (): void => resolve(socket);
      // A refused socket may close without a `connect` event.
      sockets.push(
        socket
          .on('error', () => {})
          .once('connect', done)
          .once('close', done),
      );
    });
  const reasons = (): unknown[] => log.lines.map(({ fields }) => fields['reason']);
  return { dial, accepted, reasons };
}

const closed = (socket: Socket): Promise<unknown> =>
  new Promise((resolve) => (socket.closed ? resolve(undefined) : socket.resume().once('close', resolve)));

t.test('the number of connections of one host is limited, and other hosts are still served', async (t) => {
  const { dial, accepted, reasons } = await open(t, 2);
  const [first] = [await dial('127.0.0.2'), await dial('127.0.0.2')];
  await closed(await dial('127.0.0.2'));
  t.same(reasons(), ['one host may have at most 2 connections (hostConnectionsMax)']);
  const other = await dial('127.0.0.3');
  other.write('plain');
  while (accepted.length === 0) await new Promise(setImmediate);
  t.match(accepted, [{ host: '127.0.0.3' }]);
  first!.destroy();
  while (accepted.length === 1) {
    const next = await dial('127.0.0.2');
    next.write('plain');
    await new Promise(setImmediate);
  }
  t.match(accepted[1], { host: '127.0.0.2' }, 'a closed connection makes room for a new one');
});

t.test('a TLS hello that announces too many bytes is refused before they arrive', async (t) => {
  const { dial, accepted, reasons } = await open(t, 10);
  const socket = await dial('127.0.0.1');
  for (const byte of [0x16, 3, 1, 0x40, 0, 1, 0, 0x40]) {
    socket.write(Uint8Array.of(byte));
    await new Promise(setImmediate);
  }
  t.same(reasons(), []);
  socket.write(Uint8Array.of(1));
  await closed(socket);
  t.same(reasons(), ['its hello is longer than 16384 bytes (preHelloBytesMax)']);
  t.same(accepted, []);
});

t.test('above the limit of unfinished handshakes, the oldest one of the busiest host is closed', async (t) => {
  const { dial, reasons } = await open(t, 2 * preHelloConnectionsMax);
  const honest = await dial('127.0.0.3');
  const oldest = await dial('127.0.0.2');
  for (let i = 0; i < preHelloConnectionsMax - 2; i += 2) {
    await Promise.all([dial('127.0.0.2'), dial('127.0.0.2')]);
  }
  t.same(reasons(), []);
  await dial('127.0.0.2');
  await closed(oldest);
  t.notOk(honest.destroyed);
  t.match(reasons(), [/1024 other connections have not finished their TLS handshake \(preHelloConnectionsMax\)/]);
});

t.test('a client that stops in the middle of its handshake is disconnected', async (t) => {
  const { dial, reasons } = await open(t, 2);
  const socket = await dial('127.0.0.2');
  // The headers of a record and of a ClientHello with 96 bytes.
  socket.write(Buffer.from([22, 3, 1, 0, 100, 1, 0, 0, 96]));
  await closed(socket);
  t.match(reasons(), [/timeout/]);
});
