import { floorRelease, ownRelease } from '../../../src/model/releases.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

t.test('any valid token learns the release of the cluster, also before there is an app', async (t) => {
  const server = await openHttpServer(t, { isProtected: true });
  for (const right of ['submit:shop', 'work:shop', 'produce:orders']) {
    const headers = { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(await server.invite(right))![1]}` };
    t.same((await server.ask('GET', '/cluster/release', { headers })).body, { release: ownRelease.name }, right);
  }
  t.equal((await server.ask('GET', '/cluster/release')).status, 401);
});

t.test('during an upgrade, the API names the earlier release, and serves all other requests', async (t) => {
  const server = await openHttpServer(t, { release: floorRelease });
  t.same((await server.ask('GET', '/cluster/release')).body, { release: floorRelease.name });
  t.equal((await server.ask('POST', '/apps/shop/runs', { body: { processor: 'p' } })).status, 201);
});
