import { once } from 'node:events';
import { connect } from 'node:net';
import { openHttpServer } from '../../support/http-server.js';
import { answersToLargeBody, rawPost } from '../../support/large-bodies.js';
import t from '../../support/tap.js';

const { port } = await openHttpServer(t);
const origin = `http://127.0.0.1:${port}`;

t.test('a refusal does not wait for the body, and reaches a client that sends the body first', async (t) => {
  for (const [path, mebibytes, answer] of [
    ['apps/shop/runs', 66, /^HTTP\/1.1 413 .*larger than 68157440 bytes/s],
    ['session', 16, /^HTTP\/1.1 413 .*larger than 16384 bytes/s],
    ['nothing', 16, /^HTTP\/1.1 404 .*there is no/s],
  ] as const) {
    for (const each of await answersToLargeBody(`${origin}/api/v1/${path}`, mebibytes * 2 ** 20)) t.match(each, answer);
  }
});

t.test('a client that waits is asked for a body that fits', async (t) => {
  t.match(
    await rawPost(`${origin}/api/v1/apps/shop/runs`, ['Content-Length: 9', 'Expect: 100-continue']),
    /^HTTP\/1.1 100/,
  );
});

t.test('a refused client that sends no body sees the end of the connection', async () => {
  const socket = connect(port, '127.0.0.1').resume();
  socket.write('POST /metrics HTTP/1.0\r\nContent-Length: 9\r\n\r\n');
  await once(socket, 'end');
});

t.test("Java's client is asked even for a body that is refused", async (t) => {
  const headers = ['Content-Length: 99999', 'Expect: 100-Continue', 'User-Agent: Java-http-client/17.0.15'];
  t.match(await rawPost(`${origin}/api/v1/session`, headers), /^HTTP\/1.1 100/);
});
