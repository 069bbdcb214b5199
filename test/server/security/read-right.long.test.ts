/** What `read:APP` gets from each operation of the HTTP API. protected-server.long.test.ts has the protocol's methods. */
import { routes } from '../../../src/admin/http/routes.js';
import { appOwners } from '../../../src/admin/operations/apps.js';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { NonRetryable, task, Worker } from '../../../src/worker/worker.js';
import { openHttpServer } from '../../support/http-server.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';

const outlet = { settings: { receivers: ['chat'], rules: [] }, send: async () => {} };
const server = await openHttpServer(t, { isProtected: true, alarms: { outlet } });
const servers = await server.invite('admin');
const admin = new TaskdClient({ servers, logger: silentLogger });
t.teardown(() => admin.close());
const bearer = (given: string) => ({ authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(given)![1]}` });
const headers = bearer(await server.invite('read:shop'));

const work = { processor: 'absent' };
const fail = (): never => {
  throw new NonRetryable('always');
};

/** Returns what the variables of paths stand for in `app`. */
async function fill(app: string): Promise<Record<string, string>> {
  const tasks = [task({ app, name: 'pack', run() {} })];
  const worker = new Worker({ servers, app, logger: silentLogger, processors: { fail }, tasks });
  await worker.start();
  t.teardown(() => worker.stop());
  const { version } = await admin.jobs.put(app, 'kept', { ...work, cron: '0 0 * * *' });
  await admin.calendars.put(app, 'kept', ['12-25']);
  await admin.budgets.put(app, 'kept', { concurrency: 1, per: 'tenant' });
  const { id } = await admin.runs.submit(app, { ...work, delayMs: 3_600_000, idempotencyKey: 'kept' });
  const dead = (await admin.runs.result((await admin.runs.submit(app, { processor: 'fail' })).id)).id;
  const map = (await admin.runs.map(app, { ...work, items: [1] })).id;
  const ask = async (path: string, body: object) =>
    (await server.ask('POST', path, { headers: bearer(servers), body })).body;
  const { ticket } = await ask(`/runs/${id}/asks?waitMs=0`, { name: 'go' });
  const { position } = await ask(`/apps/${app}/outbox/positions`, {});
  return { app, id, position, dead, map, ticket, task: 'pack', service: 'taskd.scheduler', version: String(version) };
}
const [own, other] = [await fill('shop'), await fill('bank')];
const [owner] = await appOwners(admin, 'shop');
await admin.topics.create('kept', { partitions: 1, retryDelaysMs: [1] });
const producer = admin.producer();
await producer.send('kept', { value: 'refused' });
const { delayedId } = await producer.send('kept', { value: 'later', delayMs: 3_600_000 });
const consumer = admin.consumer({ group: 'kept', topics: ['kept'], from: 'earliest' });
const consuming = consumer.run(fail);
await poll(async () => (await admin.deadRecords.list('kept')).length > 0);
const [letter] = await admin.deadRecords.list('kept');
await consumer.close();
await consuming;

/** The values of the variables in a path, its query, and a body. Variables that aren't given here or by `fill` are `kept`. */
type Details = (given: Record<string, string>) => { path?: Record<string, string>; query?: string; body?: object };
const body =
  (fields: object): Details =>
  () => ({ body: fields });
const dead: Details = ({ dead }) => ({ path: { id: dead! } });
const ofApp: Details = ({ app }) => ({ query: `app=${app}` });
const period = { from: '2020-01-01T00:00:00Z', to: '2020-01-01T12:00:00Z' };
const signal = body({ name: 'go' });
const copy = { entries: 1, idempotencyBase: '', trail: [] };

const details: Readonly<Record<string, Details>> = {
  'PUT /apps/{app}/jobs/{job}': body(work),
  'PATCH /apps/{app}/jobs/{job}': body({ priority: 1 }),
  'PUT /apps/{app}/jobs': body({ jobs: { other: work } }),
  'GET /apps/{app}/jobs/{job}/fires': () => ({ query: String(new URLSearchParams(period)) }),
  'POST /apps/{app}/jobs/{job}/backfill': body(period),
  'POST /apps/{app}/jobs/{job}/restore': ({ version }) => ({ body: { version: Number(version) } }),
  'POST /apps/{app}/dependents': body({ jobs: ['kept'] }),
  'GET /fires': ({ app }) => ({ query: `cron=@daily&calendars=kept&app=${app}` }),
  'POST /apps/{app}/runs': body(work),
  'POST /runs/check': body({ run: work }),
  'POST /apps/{app}/runs/many': body({ runs: [work] }),
  'POST /runs/wait': ({ id }) => ({ body: { runs: [id], waitMs: 0 } }),
  'POST /runs/{id}/replay': dead,
  'POST /runs/{id}/purge': dead,
  'POST /apps/{app}/maps': body({ ...work, items: [1] }),
  'GET /runs/{id}/parts': ({ map }) => ({ path: { id: map! } }),
  'GET /runs/{id}/watch': dead,
  'POST /runs/{id}/signals': signal,
  'POST /runs/{id}/asks': signal,
  'POST /apps/{app}/idempotency-keys/{key}/signals': signal,
  'POST /apps/{app}/idempotency-keys/{key}/messages': signal,
  'POST /apps/{app}/idempotency-keys/{key}/asks': signal,
  'GET /replies/{ticket}': () => ({ query: 'waitMs=0' }),
  'POST /runs/{id}/copy/checks': body(copy),
  'POST /runs/{id}/copy/patches': body({ ...copy, name: 'new' }),
  'POST /runs/{id}/copy/failures': body({ ...copy, error: 'Error: new' }),
  'GET /history': ofApp,
  'GET /events': ofApp,
  'POST /apps/{app}/outbox/rows': ({ position }) => ({ body: { position, rows: [{ key: 'k', run: work }] } }),
  'POST /apps/{app}/outbox/releases': body({ keys: ['k'] }),
  'POST /apps/{app}/workers/pause': body({ workerId: 'other' }),
  'POST /apps/{app}/workers/resume': body({ workerId: 'other' }),
  'PUT /apps/{app}/limits': body({ concurrency: 9 }),
  'PUT /apps/{app}/split': body({ groups: 1 }),
  'PUT /apps/{app}/calendars/{calendar}': body({ days: [] }),
  'PUT /apps/{app}/budgets/{budget}': body({ concurrency: 2, per: 'tenant' }),
  'PUT /apps/{app}/retention': body({ failedMs: 3_600_000 }),
  'POST /apps/{app}/bulk/jobs': body({ action: 'pause' }),
  'POST /apps/{app}/bulk/runs': body({ action: 'cancel', states: ['SCHEDULED'] }),
  'POST /apps/{app}/workers': body({ processors: ['other'] }),
  'POST /topics/{topic}': () => ({ path: { topic: 'new' }, body: { partitions: 1 } }),
  'PATCH /topics/{topic}': body({ partitions: 2 }),
  'POST /topics/{topic}/records': body({ records: [{ value: 'a' }] }),
  'GET /topics/{topic}/records': () => ({ query: 'partition=0' }),
  'DELETE /delayed/{id}': () => ({ path: { id: delayedId! } }),
  'GET /dead-records/{id}': () => ({ path: { id: letter!.id } }),
  'POST /groups/{group}/reset': body({ topic: 'kept', to: 'earliest' }),
  'PUT /owners/{app}': body({ scheduler: 'other' }),
  'PATCH /services/{service}/instances/{instance}': () => ({
    path: { instance: owner!.scheduler },
    body: { weight: 7 },
  }),
  'POST /alarms/receivers/{receiver}/test': () => ({ path: { receiver: 'chat' } }),
  'POST /tokens': body({ name: 'more', rights: ['read:shop'] }),
  'POST /sign-in/links': body({ name: 'more', rights: ['read:shop'] }),
};

/** They only read, although they aren't GETs. */
const reading = /\/copy\/|\/outbox\/positions|\/dependents/;
/** Each token may ask. The answers leave out what it may not see. */
const forEveryToken =
  /^POST \/runs\/(check|wait)$|^GET \/(jobs|runs|run-counts|failures|apps|processors|groups|servers|name-servers|chart|problems|alarms|audit|overrides|session|cluster\/.*|services.*)$/;
/** The GETs that are about no app. */
const beyondApps = /^GET \/(topics|groups\/|dead-records|owners|tokens|sessions)/;
/** Signing in needs no token, and a worker answers only the token that has created it. */
const untried = /^(POST|DELETE) \/session$| \/sign-in$| \/workers\/\{worker\}/;

async function ask({ method, path }: (typeof routes)[number], given: Record<string, string>) {
  const { query = '', body = {}, path: variables } = details[`${method} ${path}`]?.(given) ?? {};
  const filled = path.replace(/\{(\w+)\}/g, (_, name) =>
    encodeURIComponent(variables?.[name] ?? given[name] ?? 'kept'),
  );
  const answer = await fetch(`http://127.0.0.1:${server.port}/api/v1${filled}?${query}`, {
    method,
    headers: { ...headers, 'content-type': 'application/json' },
    ...(method !== 'GET' && method !== 'DELETE' && { body: JSON.stringify(body) }),
  });
  const isStream = answer.headers.get('content-type')?.includes('event-stream');
  const text = isStream ? await answer.body!.cancel().then(() => '') : await answer.text();
  // An operation on many things has an outcome for each.
  if (/"FORBIDDEN"|"isTaken":false/.test(text)) return { text, outcome: 'refused' };
  // The run is no flow, so it has no copy.
  return { text, outcome: answer.ok || (answer.status === 409 && path.includes('/copy')) ? 'answered' : text };
}

t.test('read:APP sees its app and no other, and changes nothing', async (t) => {
  const stored = async () => [(await admin.audit.list()).entries, await admin.runs.list('shop')];
  const before = await stored();
  for (const route of routes) {
    const name = `${route.method} ${route.path}`;
    if (untried.test(name)) continue;
    const { text, outcome } = await ask(route, own);
    if (forEveryToken.test(name)) {
      t.equal(outcome, 'answered', name);
      t.notMatch(text, /bank|"topic":"kept"/, `${name} hides the rest`);
      if (/\/(jobs|runs|failures|apps|processors|audit)$/.test(name)) t.match(text, /shop/, `${name} shows the app`);
      continue;
    }
    const isRead = (route.method === 'GET' && !beyondApps.test(name)) || reading.test(name);
    t.equal(outcome, isRead ? 'answered' : 'refused', name);
    t.equal((await ask(route, other)).outcome, 'refused', `${name} in another app`);
  }
  t.strictSame(await stored(), before);
  await server.ask('GET', '/apps/new/jobs', { headers: bearer(await server.invite('read:*')) });
  t.strictSame((await admin.apps.list()).map(({ name }) => name).sort(), ['bank', 'shop'], 'a look creates no app');
});
