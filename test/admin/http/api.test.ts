/** What the API does for all routes. The cluster is a fake. */
import { AdminServer } from '../../../src/admin/admin-server.js';
import { HttpApi } from '../../../src/admin/http/api.js';
import { HttpPools } from '../../../src/admin/http/request-memory.js';
import { MetricSet } from '../../../src/base/counters.js';
import { silentLogger } from '../../../src/base/logger.js';
import { fakeClient } from '../../support/fake-control-client.js';
import { FakeNameServers } from '../../support/fake-name-servers.js';
import { send } from '../../support/http-server.js';
import { ManualClock } from '../../support/manual-clock.js';
import t, { type Test } from '../../support/tap.js';

async function open(t: Test) {
  const calls: unknown[][] = [];
  const client = fakeClient(calls);
  const api = new HttpApi({
    ...{ access: undefined, signIn: undefined, logger: silentLogger, clock: new ManualClock() },
    connect: () => ({ client, names: new FakeNameServers() }),
    pools: new HttpPools({}),
    createDriver: () => ({}) as never,
  });
  const admin = new AdminServer(
    new MetricSet(),
    () => ({ status: 'ready', roles: {} }),
    () => undefined,
    () => api,
    {},
  );
  t.teardown(() => admin.close());
  return { api, calls, client, port: await admin.listen({ host: '127.0.0.1', port: 0 }) };
}

t.test('a request without options takes only an empty body and no query, and its answer is not cached', async (t) => {
  const { api, port } = await open(t);
  const cancel = (body: string, query = '') => send(port, 'POST', `/runs/3:17/cancel${query}`, { body });
  const headers = {
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    'content-type': 'application/json; charset=utf-8',
  };
  for (const body of [' \n', 'null', '""', '[]']) t.has(await cancel(body), { status: 200, headers }, body);
  for (const body of ['0', 'false', '[1]']) t.has(await cancel(body), { status: 400, headers }, body);
  t.equal((await cancel('', '?dryRun=true')).status, 400);
  await api.close();
  t.has(await cancel(''), { status: 503, headers: { 'retry-after': '1' }, body: { error: { code: 'DRAINING' } } });
});

t.test('a malformed traceparent and an empty Last-Event-ID are ignored', async (t) => {
  const { calls, client, port } = await open(t);
  await send(port, 'POST', '/apps/shop/runs', { headers: { traceparent: 'x' }, body: { processor: 'p' } });
  t.same(calls, [['runs.submit', 'shop', { processor: 'p' }]]);
  Object.assign(client.runs, {
    watchEncoded: (_: string, { after }: { after: string }) => [{ type: 'discard', cursor: after }],
  });
  t.match(
    (await send(port, 'GET', '/runs/3:17/watch?after=a?b', { headers: { 'last-event-id': '' } })).text,
    /^id: a\?b\n/,
  );
});
