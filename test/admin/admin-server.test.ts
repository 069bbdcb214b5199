import { AdminServer, type Health } from '../../src/admin/admin-server.js';
import type { HttpApi } from '../../src/admin/http/api.js';
import { MetricSet } from '../../src/base/counters.js';
import type { AccessControl } from '../../src/net/rpc/access.js';
import { newTokenKey, publicTokenKey, TokenCheck, TokenIssuer } from '../../src/server/security/tokens.js';
import { needsPosix } from '../support/systems.js';
import t from '../support/tap.js';

const anyPort = { host: '127.0.0.1', port: 0 };

t.test('the admin port serves the current metrics and health', async (t) => {
  const metrics = new MetricSet();
  const usedBefore = process.cpuUsage().user / 1e6;
  let calls = 1;
  metrics.counter('calls_total', 'Calls.', () => calls, { role: 'broker' });
  let health: Health = { status: 'starting', roles: { broker: 'starting' } };
  const admin = new AdminServer(metrics, () => health);
  const port = await admin.listen(anyPort);
  t.teardown(() => admin.close());
  const get = async (path: string, method = 'GET'): Promise<{ status: number; text: string }> => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { method });
    return { status: response.status, text: await response.text() };
  };

  t.match((await get('/metrics')).text, /^taskd_calls_total\{role="broker"\} 1$/m);
  calls = 5;
  metrics.counter('calls_total', 'Calls.', () => 7, { role: 'scheduler' });
  metrics.gauge('open', 'Open.', () => 3);
  const { text } = await get('/metrics');
  t.match(text, /^taskd_calls_total\{role="broker"\} 5$/m, 'values are read at each scrape');
  t.match(text, /^taskd_calls_total\{role="scheduler"\} 7$/m, 'metrics that are added later are included');
  t.match(text, /^# TYPE taskd_open gauge$/m);
  t.match(text, /^process_resident_memory_bytes /m);
  const figure = (name: string): number => Number(new RegExp(`^${name} (.*)$`, 'm').exec(text)?.[1]);
  t.ok(figure('process_cpu_user_seconds_total') >= usedBefore, 'CPU time counts from the start, not the first scrape');
  for (const name of ['min', 'max', 'mean', 'p50', 'p90', 'p99']) {
    t.ok(figure(`nodejs_eventloop_lag_${name}_seconds`) > 0.009, `the ${name} includes the timer's 10 ms`);
  }

  let lags: [string, number][] = [['a', 1]];
  metrics.gauges({ name: 'lag', help: 'Lag.', label: 'group', read: () => lags });
  t.match((await get('/metrics')).text, /^taskd_lag\{group="a"\} 1$/m);
  lags = [['b', 2]];
  const later = (await get('/metrics')).text;
  t.match(later, /^taskd_lag\{group="b"\} 2$/m);
  t.notMatch(later, /group="a"/, 'a label that is no longer reported disappears');

  t.match(await get('/healthz'), { status: 503, text: /"starting"/ });
  t.same(await get('/readyz'), { status: 503, text: 'starting\n' });
  t.same(await get('/livez'), { status: 200, text: 'alive\n' });
  health = { status: 'ready', roles: { broker: 'ready' } };
  const ready = await get('/healthz');
  t.equal(ready.status, 200);
  t.strictSame(JSON.parse(ready.text), health);
  t.same(await get('/readyz'), { status: 200, text: 'ready\n' });

  t.equal((await get('/elsewhere')).status, 404);
  t.equal((await get('/metrics', 'POST')).status, 405);
});

t.test(
  'if other hosts can reach the admin port, metrics need a token with the right `view`',
  needsPosix('listens on 127.1, a short form that only POSIX promises'),
  async (t) => {
    const key = newTokenKey();
    const issuer = new TokenIssuer('here', key);
    const check = new TokenCheck('here', publicTokenKey(key), () => Date.now());
    let access: AccessControl | undefined;
    const admin = new AdminServer(
      new MetricSet(),
      () => ({ status: 'ready', roles: {} }),
      () => access,
    );
    // `127.1` means 127.0.0.1, but taskd treats it as an address that other hosts can reach.
    const port = await admin.listen({ host: '127.1', port: 0 });
    t.teardown(() => admin.close());
    const get = async (path: string, authorization?: string): Promise<{ status: number; text: string }> => {
      const headers = authorization === undefined ? {} : { authorization };
      const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers });
      return { status: response.status, text: await response.text() };
    };
    const bearer = async (...rights: string[]) => `Bearer ${(await issuer.issue('x', rights, Date.now())).token}`;

    t.match(await get('/metrics', await bearer('admin')), { status: 503, text: /no token can be checked/ });
    access = check;
    t.match(await get('/metrics'), { status: 401, text: /Authorization: Bearer TOKEN/ });
    t.match(await get('/metrics', 'Basic eDp5'), { status: 401 });
    t.match(await get('/metrics', 'Bearer x.y.z'), { status: 401, text: /damaged/ });
    t.match(await get('/metrics', await bearer('submit:*', 'work:*')), { status: 403, text: /this needs view/ });
    for (const right of ['view', 'admin']) {
      t.match(await get('/metrics', await bearer(right)), { status: 200, text: /^process_resident_memory_bytes /m });
    }
    for (const path of ['/livez', '/readyz', '/healthz']) t.equal((await get(path)).status, 200, path);
  },
);

t.test('while the server starts, the API answers with a JSON error and Retry-After', async (t) => {
  const admin = new AdminServer(new MetricSet(), () => ({ status: 'starting', roles: {} }));
  const port = await admin.listen(anyPort);
  t.teardown(() => admin.close());
  const response = await fetch(`http://127.0.0.1:${port}/api/v1/apps`);
  t.same([response.status, response.headers.get('retry-after')], [503, '1']);
  t.match(await response.json(), { error: { code: 'NOT_READY', message: /still starting/ } });
});

t.test(
  'without security, a port that other hosts can reach refuses the API on loopback too',
  needsPosix('listens on 127.1, a short form that only POSIX promises'),
  async (t) => {
    const api = () => ({}) as HttpApi;
    const admin = new AdminServer(new MetricSet(), () => ({ status: 'ready', roles: {} }), undefined, api);
    const port = await admin.listen({ host: '127.1', port: 0 });
    t.teardown(() => admin.close());
    const response = await fetch(`http://127.0.0.1:${port}/api/v1/apps`);
    t.match([response.status, await response.text()], [503, /--security on/]);
  },
);

t.test('listening on a port that is in use fails with EADDRINUSE', async (t) => {
  const first = new AdminServer(new MetricSet(), () => ({ status: 'ready', roles: {} }));
  const port = await first.listen(anyPort);
  const second = new AdminServer(new MetricSet(), () => ({ status: 'ready', roles: {} }));
  await t.rejects(second.listen({ ...anyPort, port }), { code: 'EADDRINUSE' });
  first.close();
  second.close();
});

t.test('metrics that are replaced or removed disappear', async (t) => {
  const metrics = new MetricSet();
  let included = new MetricSet();
  metrics.include(() => included);
  const admin = new AdminServer(metrics, () => ({ status: 'ready', roles: {} }));
  const port = await admin.listen(anyPort);
  t.teardown(() => admin.close());
  for (const term of [1, 2, undefined]) {
    included = new MetricSet();
    if (term !== undefined) included.gauge('term', 'Term.', () => term);
    const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    t.equal(/^taskd_term (.*)$/m.exec(text)?.[1], term?.toString());
  }
});
