import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { runProgram } from '../../scripts/support/programs.js';
import { startTestServer } from '../../src/embedded/test-server.js';
import t from '../support/tap.js';

t.test('taskctl tries again if a busy server misses its first hello', async (t) => {
  const server = await startTestServer();
  t.teardown(() => server.close());
  const port = Number(String(server.servers).split(':')[1]);
  let connections = 0;
  const proxy = createServer((socket) => {
    if (connections++ === 0) socket.on('error', () => {}).resume();
    else pipeline(socket, connect(port, '127.0.0.1'), socket, () => {});
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void proxy.close());
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  t.match(await runProgram('taskctl', ['runs', 'submit', 'shop', 'pack', '--server', address]), { code: 0 });
});
