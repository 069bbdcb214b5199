import { payloadBytesMax } from '../../../src/model/artifact-limits.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const large = 'x'.repeat(2 ** 21);

t.test('a payload may have 64 MiB, and the rest of a body 1 MiB', async (t) => {
  const { ask } = await openHttpServer(t);
  // Preparing the next body can outlast an idle connection.
  const close = { connection: 'close' };
  const submit = (fields: object, headers = {}) =>
    ask('POST', '/apps/shop/runs', { body: { processor: 'p', ...fields }, headers: { ...close, ...headers } });
  const text = 'x'.repeat(payloadBytesMax - 2);
  const { id } = (await submit({ arguments: text }, { 'transfer-encoding': 'chunked' })).body;
  t.ok((await ask('GET', `/runs/${id}`, { headers: close })).body.arguments === text);
  t.match(await submit({ arguments: `${text}x` }), { status: 413, text: /arguments is larger than 67108864/ });
  t.match(await submit({ arguments: text + large }), { status: 413, text: /the body is larger/ });
  t.match(await submit({ key: large }), { status: 413, text: /without its arguments/ });
});
