import { type HttpServer, openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const dayMs = 86_400_000;

async function asAdmin(server: HttpServer) {
  const headers = { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(await server.invite('admin'))![1]}` };
  return async (method: string, path: string, body?: object) =>
    (await server.ask(method, path, { headers, body })).body;
}

t.test('no token ends after the year 9999', async (t) => {
  const ask = await asAdmin(await openHttpServer(t, { isProtected: true }));
  const refused = { error: { code: 'INVALID', message: /after the year 9999/ } };
  await ask('POST', '/tokens', { name: 'web', rights: ['view'] });
  for (const lifeMs of [3_000_000 * dayMs, 99_999_999 * dayMs, Number.MAX_SAFE_INTEGER]) {
    t.match(await ask('POST', '/tokens', { name: 'long', rights: ['view'], lifeMs }), refused);
    t.match(await ask('POST', '/tokens/web/rotate', { lifeMs }), refused);
    t.match(await ask('DELETE', `/tokens/web?afterMs=${lifeMs}`), refused);
  }
  t.match(await ask('POST', '/tokens', { name: ' long ', rights: ['view'], lifeMs: 99_999 * dayMs }), { name: 'long' });
});

t.test('stored tokens with such times are listed, and can be rotated and revoked', async (t) => {
  const server = await openHttpServer(t, { isProtected: true });
  const ask = await asAdmin(server);
  const nowMs = Date.now();
  const farMs = nowMs + 99_999_999 * dayMs;
  const by = { timeMs: nowMs, who: 'ann', tokenId: '' };
  const { tokens } = server.keeper!;
  const add = (name: string, expiresMs?: number) =>
    tokens.add({ id: name, name, rights: ['view'], issuedMs: nowMs, expiresMs }, nowMs, by);
  await add('long', farMs);
  await add('ended', nowMs - 1);
  await add('rotated');
  await tokens.revoke('rotated', farMs, by);
  const last = '9999-12-31T23:59:59.999Z';
  const listed = async () => (await ask('GET', '/tokens')).tokens.slice(1, 4);
  t.match(await listed(), [{ expires: last, state: 'valid' }, { state: 'expired' }, { revoked: last, state: 'valid' }]);
  t.match(JSON.stringify((await ask('GET', '/audit')).entries), last);
  t.match(await ask('POST', '/tokens/long/rotate', {}), { expires: last });
  await ask('DELETE', '/tokens/rotated');
  t.match((await listed())[2], { state: 'revoked' });
});
