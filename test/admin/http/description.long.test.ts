/** Holds the OpenAPI description to the answers of a real server. */

import { Validator } from '@seriousme/openapi-schema-validator';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { z } from 'zod';
import { routes } from '../../../src/admin/http/routes.js';
import { TaskdClient } from '../../../src/client/client.js';
import type { AlarmOutlet } from '../../../src/model/alarm-rules.js';
import { payloadBytesMax } from '../../../src/model/artifact-limits.js';
import { NonRetryable, Throttled, task, Worker } from '../../../src/worker/worker.js';
import { type Answer, openHttpServer } from '../../support/http-server.js';
import { openProvider } from '../../support/oidc-provider.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';
import { unversioned } from '../../support/versions.js';

interface Operation {
  readonly operationId: string;
  readonly responses: Readonly<
    Record<string, { readonly content?: Record<string, { readonly schema: { $ref: string } }> }>
  >;
}

const outlet: AlarmOutlet = {
  settings: { receivers: ['chat'], rules: [{ apps: ['*'], jobs: ['*'], limits: { dead: 0 }, receivers: ['chat'] }] },
  send: async () => {},
};
const provider = (await openProvider(t, [])).settings;
const server = await openHttpServer(t, { isProtected: true, provider, alarms: { outlet, checkMs: 500 } });
const servers = await server.invite('admin');
const headers = { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(servers)![1]}` };
const description = (await server.ask('GET', '/openapi.json')).body;
const operations = new Map<string, { method: string; path: string; operation: Operation }>();
for (const [path, methods] of Object.entries<Record<string, Operation>>(description.paths)) {
  for (const [method, operation] of Object.entries(methods)) {
    operations.set(operation.operationId, { method: method.toUpperCase(), path, operation });
  }
}
// Compiling a schema blocks the server's thread, so it must be quick.
const ajv = new Ajv2020({ strict: false, validateFormats: false, inlineRefs: false, code: { optimize: false } });
// The description lets answers have more fields, for the sake of later versions. This version must describe them all.
// The exception is a reason, whose fields depend on its code.
const closed = Object.entries<object>(description.components.schemas).map(([name, schema]) => [
  name,
  'properties' in schema && name !== 'Reason' ? { ...schema, additionalProperties: false } : schema,
]);
ajv.addSchema({ components: { schemas: Object.fromEntries(closed) } }, 'api');
const called = new Set<string>();

/** Calls an operation, and compares the answer with its description. */
async function call(id: string, values: Record<string, string> = {}, body?: unknown): Promise<Answer> {
  const { method, path, operation } = operations.get(id)!;
  const rest = new URLSearchParams(values);
  const asked = path.replace(/\{(\w+)\}/g, (_, name: string) => {
    rest.delete(name);
    return encodeURIComponent(values[name]!);
  });
  const answer = await server.ask(method, rest.size === 0 ? asked : `${asked}?${rest}`, { body, headers });
  const response = operation.responses[answer.status];
  if (response === undefined) throw new Error(`${id} answered ${answer.status}: ${answer.text}`);
  const schema = response.content?.['application/json']?.schema;
  if (schema === undefined) t.equal(answer.text, '', `${id}: no body`);
  else t.ok(ajv.validate(`api${schema.$ref}`, answer.body), `${id}: ${ajv.errorsText()}\n${answer.text}`);
  called.add(id);
  return answer;
}

t.test('the description is valid OpenAPI, and has every route', async (t) => {
  t.strictSame(await new Validator().validate(description), { valid: true });
  t.strictSame([...operations.keys()].sort(), routes.map(({ id }) => id).sort());
});

t.test('jobs, runs and workers are answered as described', async (t) => {
  const mail = task({
    app: 'shop',
    name: 'mail',
    concurrency: 2,
    timeoutMs: 9_000,
    retry: { attemptsMax: 3, delaysMs: [5] },
    schema: z.object({ to: z.string() }),
    debounce: { key: ({ to }) => to, delayMs: 5, maxDelayMs: 9 },
    run() {},
  });
  const worker = new Worker({
    servers,
    app: 'shop',
    tasks: [mail],
    processors: {
      add: ({ a, b }) => a + b,
      fail: () => {
        throw new NonRetryable('always');
      },
    },
  });
  await worker.start();
  t.teardown(() => worker.stop());

  const app = 'shop';
  const { body: sum } = await call('submitRun', { app }, { processor: 'add', arguments: { a: 1, b: 2 } });
  t.match((await call('getRun', { id: sum.id, waitMs: '30000' })).body, { state: 'SUCCEEDED', result: 3 });
  const { body: dead } = await call('submitRun', { app }, { processor: 'fail' });
  await call('getRunLogs', { id: sum.id });
  const latest = await call('getRunOutput', { id: sum.id, from: 'latest', children: 'true' });
  t.match(latest.body, { values: { length: 0 }, isComplete: true, next: String, logsAfter: String });
  const watched = await server.ask('GET', `/runs/${sum.id}/watch`, { headers });
  t.match(watched.text, /^event: end\ndata: {"type":"end","run":{.*"result":3,.*}}\n\n$/);
  t.equal((await server.ask('GET', '/runs/0:99999/watch', { headers })).status, 404);
  t.match((await call('getRun', { id: dead.id, waitMs: '30000' })).body, { state: 'DEAD', error: /always/ });
  t.match((await call('replayRun', { id: dead.id })).body, { id: /^\d+:\d+$/ });
  await call('listProcessors', { app });
  await call('listAllProcessors');
  t.match((await call('listTasks', { app })).body, { tasks: [{ name: 'mail', jobCount: 0 }], next: null });
  t.match((await call('getTask', { app, task: 'mail' })).body, { schema: { required: ['to'] }, workerCount: 1 });
  t.equal((await server.ask('GET', `/apps/${app}/tasks/add`, { headers })).status, 404);
  t.equal((await call('checkRun', {}, { run: { processor: 'add', delayMs: 5 } })).status, 204);
  const { body: later } = await call('submitRun', { app }, { processor: 'unserved', delayMs: 3_600_000 });
  t.match((await call('retryRunNow', { id: later.id })).body, { state: 'READY' });
  t.match((await call('cancelRun', { id: later.id })).body, { state: 'CANCELLED' });
  t.same((await call('waitForRuns', {}, { runs: [later.id], waitMs: 30_000 })).body, { ended: [later.id] });
  const { body: page } = await call('listRuns', { app, limit: '2', state: 'succeeded,dead,cancelled' });
  t.equal(page.runs.length, 2);
  t.match(await call('listRuns', { app, before: page.next }), { body: { runs: [Object, Object], next: null } });

  const search = () => call('searchHistory', { app, text: 'always', state: 'dead', since: '2020-01-01T00:00:00Z' });
  await poll(async () => (await search()).body.runs.length >= 2, 100);
  const past = await search();
  const deadRun = { state: 'DEAD', error: /always/ };
  t.match(past.body.runs, [deadRun, { ...deadRun, id: dead.id }], 'the replay and the original');
  const { body: chart } = await call('getChart', { app, periodMs: '3600000' });
  t.match(chart, { stepMs: 60_000, historyOff: false, backlogProblem: null });
  t.ok(chart.points.some(({ failed }: { failed: number }) => failed > 0));

  const job = 'night/ly';
  const definition = { processor: 'add', arguments: { a: 1, b: 1 }, cron: '0 3 * * *', attemptsMax: 3 };
  t.match((await call('putJob', { app, job }, definition)).body, { name: job, attemptsMax: 3, paused: false });
  const change = { delaysMs: [5, 10], paused: true };
  t.match((await call('changeJob', { app, job }, change)).body, { attemptsMax: 3, delaysMs: [5, 10], paused: true });
  const changed = (await call('changeJob', { app, job }, { cron: null, attemptsMax: null })).body;
  t.match(changed, { cron: null, attemptsMax: 14, delaysMs: [5, 10], nextFire: null });
  const { body: run } = await call('runJob', { app, job }, { arguments: { a: 2, b: 5 } });
  t.match((await call('getRun', { id: run.id, waitMs: '30000' })).body, { job, result: 7 });
  t.match((await call('getJob', { app, job })).body, { name: job });
  t.match((await call('listJobs', { app })).body, { jobs: [{ name: job }], next: null });
  const found = { jobs: [{ name: job, recentRuns: [{ id: run.id, state: 'SUCCEEDED' }], failing: false }], next: null };
  t.match((await call('searchJobs', { text: 'T/L', after: 'shop/night' })).body, found);
  await call('deleteJob', { app, job });
  t.equal((await call('previewFires', { cron: '0 3 * * *', count: '3' })).body.fires.length, 3);

  const { body: opened } = await call('openWorker', { app }, { processors: ['by-http'], resumable: true });
  await call('submitRun', { app }, { processor: 'by-http', arguments: [1] });
  const { body: taken } = await call('takeRuns', { worker: opened.id }, {});
  t.match(taken.runs, [{ processor: 'by-http', arguments: [1] }]);
  await call('keepWorker', { worker: opened.id });
  await call('prepareRuns', { worker: opened.id }, { answers: [{ id: 1, key: 'k' }], waitMs: 0 });
  const [{ id, leaseToken }] = taken.runs;
  await call('logRun', { worker: opened.id }, { leaseToken, text: 'one\ntwo' });
  await call('logRun', { worker: opened.id }, { leaseToken, progress: 0.5 });
  await call('emitOutput', { worker: opened.id }, { leaseToken, index: 0, values: [{ value: 1 }] });
  const output = [{ leaseToken, index: 1, values: [{ value: 2 }] }];
  await call('updateRuns', { worker: opened.id }, { logs: [{ leaseToken: leaseToken + 1 }], output });
  await call('reportRun', { worker: opened.id }, { leaseToken, result: 1 });
  await call('exchangeRuns', { worker: opened.id }, { reports: [{ leaseToken }], waitMs: 0 });
  await call('drainWorker', { worker: opened.id });
  await call('closeWorker', { worker: opened.id });
  t.match((await call('getRunLogs', { id })).body.lines, [{ text: 'one' }, { text: 'two' }, { progress: 0.5 }]);

  const [letter] = (await call('listRuns', { app, state: 'dead' })).body.runs;
  const [{ id: failure, lastRun }] = (await call('listFailures', { app })).body.groups;
  t.equal(lastRun, letter.id);
  t.match((await call('changeRuns', { app }, { action: 'replay', failure, dryRun: true })).body, {
    sample: [letter.id],
  });
  t.match((await call('listRuns', { app, failure: '000000000001' })).body, { runs: { length: 0 } });
  const { replayed } = (await call('replayRuns', { app })).body;
  t.match(replayed, [{ replayOf: letter.id }]);
  await call('getRun', { id: replayed[0].run, waitMs: '30000' });

  const [owner] = (await call('listOwners')).body.apps;
  t.strictSame((await call('moveApp', { app }, { scheduler: owner.scheduler })).body, owner);
  t.match((await call('listApps')).body, { apps: [{ name: 'shop' }] });
  t.match((await call('getApp', { app })).body, { workers: [{ processors: ['add', 'fail', 'mail'] }] });
  t.match((await call('getClusterHealth')).body, { healthy: true, kind: 'single', problems: { length: 0 } });
  await call('getClusterRelease');
  t.ok((await call('listServers')).body.servers.length >= 3);
});

t.test('the steps of HTTP workers are answered as described', async (t) => {
  const app = 'shop';
  const { id: worker } = (
    await call('openWorker', { app }, { processors: ['stepper'], steps: true, announcesSteps: true })
  ).body;
  const { id } = (await call('submitRun', { app }, { processor: 'stepper' })).body;
  const [{ leaseToken }] = (await call('takeRuns', { worker }, {})).body.runs;
  await call('announceStep', { worker }, { leaseToken, name: 'a' });
  await call('changePayment', { worker }, { leaseToken, name: 'a', ends: true });
  await call('endTry', { worker }, { leaseToken, name: 'a' });
  await call('storeStep', { worker }, { leaseToken, name: 'a', result: 1 });
  await call('openWait', { worker }, { leaseToken, name: 'b', timeoutMs: 3_600_000 });
  await call('openCall', { worker }, { leaseToken, name: 'c', run: { processor: 'absent' } });
  await call('openSleep', { worker }, { leaseToken, name: 'd', until: '2020-01-01T00:00:00Z' });
  await call('openSleep', { worker }, { leaseToken, name: 'e', delayMs: 20 });
  const changes = await call('awaitStepChanges', { worker }, { leaseToken, knownEntries: 0 });
  await call('loadStepValues', { worker }, { leaseToken, names: [changes.body.steps[0].name] });
  await call('sendRequests', { worker }, { requests: [{ id: 1, operation: 'logs', leaseToken, text: 'line' }] });
  await call('setAwaitedRuns', { worker }, { leaseToken, runs: ['0:1'] });
  await call('suspendRun', { worker }, { leaseToken });
  await call('wakeRun', { worker }, { leaseToken, busyMs: 5 });
  const [again] = (await call('takeRuns', { worker }, {})).body.runs;
  t.equal(again.steps.length, 5);
  await call('checkPatch', { worker }, { leaseToken: again.leaseToken, name: 'f', reached: ['a'] });
  await call('checkSteps', { worker }, { leaseToken: again.leaseToken, trail: ['a'] });
  const { entries, idempotencyBase } = (await call('copyRun', { id })).body;
  await call('checkCopy', { id }, { entries, idempotencyBase, trail: ['a'] });
  await call('checkPatchOfCopy', { id }, { entries, idempotencyBase, trail: ['a'], name: 'f' });
  await call('checkFailureOfCopy', { id }, { entries, idempotencyBase, error: 'Error: new' });
  await call('listOpenRuns', { app: again.app, task: again.processor });
  await call('catchUpRun', { id });
  await call('signalRun', { id }, { name: 'g', value: 1 });
  await call('openWaits', { worker }, { leaseToken: again.leaseToken, waits: [{ names: ['g', 'h'] }] });
  await call('storeReply', { worker }, { leaseToken: again.leaseToken, wait: 'taskd.signals #1', value: 2 });
  await call('storeTime', { worker }, { leaseToken: again.leaseToken, number: 1 });
  await call('cancelStep', { worker }, { leaseToken: again.leaseToken, kind: 'waitFor', name: 'b' });
  await call(
    'refuseSignal',
    { worker },
    { leaseToken: again.leaseToken, wait: 'taskd.signals #1', error: 'no', trail: [] },
  );
  await call('storeStatus', { worker }, { leaseToken: again.leaseToken, number: 1, value: 3 });
  await call('storeDefaults', { worker }, { leaseToken: again.leaseToken, defaults: '[]' });
  await call('throttleRuns', { worker }, { leaseToken: again.leaseToken, retryAfterMs: 1 });
  await call('reportRun', { worker }, { leaseToken: again.leaseToken });
  await call('closeWorker', { worker });
});

t.test('policies are answered as described', async (t) => {
  const [app, job, calendar] = ['plan', 'daily', 'off'];
  await call('putLimits', { app }, {});
  const { shards } = (await call('splitApp', { app }, { groups: 2 })).body;
  t.strictSame((await call('listApps', {})).body.apps.find(({ name }: { name: string }) => name === app).split, {
    shards,
    merging: [],
    byHand: true,
  });
  await call('mergeApp', { app });
  const paused = { app: false, processors: ['nobody'] };
  t.match((await call('pauseApp', { app }, { processor: 'nobody' })).body, { paused, warning: /check/ });
  t.match((await call('getApp', { app })).body, { paused });
  t.strictSame((await call('resumeApp', { app }, { processor: 'nobody' })).body, {});
  const executor = { workerId: 'http://10.0.0.1:9999/' };
  t.match((await call('pauseWorker', { app }, executor)).body, { warning: /is connected/ });
  t.match((await call('getApp', { app })).body, { pausedWorkers: [executor] });
  t.strictSame((await call('resumeWorker', { app }, executor)).body, {});
  const limits = { concurrency: 5, rate: { count: 100, perMs: 1_000 } };
  await call('putLimits', { app }, limits);
  t.strictSame(unversioned((await call('getLimits', { app })).body), limits);
  await call('putCalendar', { app, calendar }, { days: ['2020-01-02', '12-25'] });
  t.strictSame(unversioned((await call('getCalendar', { app, calendar })).body), { days: ['12-25', '2020-01-02'] });
  t.strictSame((await call('listCalendars', { app })).body, { calendars: [calendar] });

  const definition = { processor: 'q', everyMs: 86_400_000, start: '2020-01-01T00:00:00Z', calendars: [calendar] };
  await call('putJob', { app, job }, { ...definition, paused: true });
  t.match((await call('putJob', { app, job: 'next' }, { processor: 'q', after: [job] })).body, {
    waitsFor: /daily/,
    waitReason: { code: 'allUpstreams', waits: [{ job: 'daily' }] },
  });
  t.match((await call('getGraph', { app, job })).body.jobs, [{ job }, { job: 'next', after: [{ app, job }] }]);
  t.same((await call('listDependents', { app }, { jobs: [job] })).body, { dependents: [{ app, job: 'next' }] });
  const period = { from: '2020-01-01T00:00:00Z', to: '2020-01-03T00:00:00Z' };
  const { body: page } = await call('listFires', { app, job, ...period, limit: '1' });
  t.strictSame(page, { fires: ['2020-01-01T00:00:00.000Z'], next: '2020-01-03T00:00:00.000Z' });
  const [, filled] = (await call('backfillJob', { app, job }, period)).body.runs;
  t.match((await call('getRun', { id: filled.id })).body, { fire: page.next });

  const map = { processor: 'p', items: [1, 2], key: 'k', idempotencyKey: 'a/b' };
  const { id } = (await call('submitMap', { app }, map)).body;
  const again = await call('submitRun', { app }, { processor: 'p', idempotencyKey: 'a/b' });
  t.strictSame(again.body, { id, isDuplicate: true });
  const { id: worker } = (await call('openWorker', { app }, { processors: ['p'], tags: ['t'], zone: 'z' })).body;
  const [part] = (await call('takeRuns', { worker }, {})).body.runs;
  await call('reportRun', { worker }, { leaseToken: part.leaseToken, error: 'no', final: true });
  await call('getApp', { app });
  await call('closeWorker', { worker });
  t.match((await call('findRun', { app, key: 'a/b' })).body, { id, key: 'k', parts: { total: 2, failed: 1 } });
  t.match((await call('listParts', { id, limit: '1' })).body, { parts: [{ id: part.id, error: 'no' }], next: 1 });
  await call('purgeRun', { id: part.id });
  t.match((await call('getApp', { app })).body, { dead: 0 });

  t.match((await call('changeRuns', { app }, { action: 'cancel', job, dryRun: true })).body, { matched: 2 });
  t.match((await call('changeJobs', { app }, { action: 'remove', name: 'd*' })).body, { done: 1, next: null });
  await call('deleteCalendar', { app, calendar });
  await call('deleteApp', { app });
  t.same((await call('listApps')).body.apps.length, 1);
});

t.test('a submit describes its run on request', async (t) => {
  const path = { app: 'described', describe: 'true' };
  const joining = [{ idempotencyKey: 'a' }, { key: 'k', overlap: 'skip' }, { debounce: { key: 'd', delayMs: 60_000 } }];
  for (const settings of joining) {
    const submit = async (by: string) =>
      (await call('submitRun', path, { processor: 'p', labels: { by }, ...settings })).body;
    const [first, second] = [await submit('first'), await submit('second')];
    const { id, created, labels } = (await call('getRun', { id: first.id })).body;
    t.strictSame(first, { id, created });
    t.strictSame(second, { id, created, labels, ...(!settings.debounce && { isDuplicate: true }) });
  }
  const plain = (await call('submitRun', path, { processor: 'p', byHand: true })).body;
  t.equal(plain.created, (await call('getRun', { id: plain.id })).body.created);
  await call('changeRuns', { app: path.app }, { action: 'cancel', processor: 'p' });
  await call('deleteApp', { app: path.app });
});

t.test('budgets, order and overlap are answered as described', async (t) => {
  const [app, budget] = ['calls', 'a/b'];
  const limits = { rate: { count: 10, perMs: 1_000 }, concurrency: 4 };
  const idle = { name: budget, spent: 0, inUse: 0, waiting: 0 };
  t.strictSame(unversioned((await call('putBudget', { app, budget }, limits)).body), { ...idle, ...limits });
  await call('putBudget', { app, budget }, { rate: null, concurrency: 3 });
  t.strictSame(unversioned((await call('listBudgets', { app })).body), { budgets: [{ ...idle, concurrency: 3 }] });
  const settings = { key: 'k', ordered: true, uses: { [budget]: 3 } };
  t.has((await call('putJob', { app, job: 'j' }, { processor: 'p', ...settings })).body, settings);
  const { id } = (await call('submitRun', { app }, { processor: 'p', ...settings })).body;
  t.has((await call('getRun', { id })).body, settings);
  const skipped = await call('submitRun', { app }, { processor: 'p', key: 'k', overlap: 'skip' });
  t.strictSame(skipped.body, { id, isDuplicate: true });
  await call('cancelRun', { id });
  t.notOk('uses' in (await call('changeJob', { app, job: 'j' }, { uses: null })).body);
  await call('getBudget', { app, budget });
  await call('deleteBudget', { app, budget });
  t.equal((await server.ask('GET', `/apps/${app}/budgets/a%2Fb`, { headers })).status, 404);
  await call('deleteApp', { app });
});

t.test('throttles and batch processors are answered as described', async (t) => {
  const app = 'busy';
  const run = (): never => {
    throw new Throttled(3_600_000, 'api');
  };
  const worker = new Worker({ servers, app, processors: { p: { batch: { size: 5, waitMs: 0 }, run } } });
  await worker.start();
  t.teardown(() => worker.stop());
  await call('putBudget', { app, budget: 'api' }, { concurrency: 1 });
  const { id } = (await call('submitRun', { app }, { processor: 'p', uses: { api: 1 } })).body;
  while ((await server.ask('GET', `/apps/${app}`, { headers })).body.throttles === undefined);
  t.match((await call('getApp', { app })).body, {
    throttledTotal: 1,
    throttles: [{ scope: 'budget', name: 'api' }],
    workers: [{ batches: [{ processor: 'p', size: 5, waitMs: 0 }] }],
  });
  t.match((await call('getBudget', { app, budget: 'api' })).body, { waiting: 1, throttledUntil: /Z$/ });
  t.match((await call('getTimeline', { id })).body, { throttles: { count: 1 } });
});

t.test('the values of a budget are answered as described', async (t) => {
  const [app, budget, value] = ['plans', 'plan', 'a&b=c/ü +'];
  const idle = { name: budget, per: 'tenant', spent: 0, inUse: 0, waiting: 0 };
  const put = await call('putBudget', { app, budget }, { per: 'tenant', concurrency: 2 });
  t.strictSame(unversioned(put.body), { ...idle, concurrency: 2, ownValues: 0 });
  const own = { ...idle, for: value, concurrency: 5, own: { concurrency: 5 } };
  t.strictSame(
    unversioned((await call('putBudget', { app, budget, for: value }, { per: null, concurrency: 5 })).body),
    own,
  );
  await call('putBudget', { app, budget, for: 'zoo' }, { concurrency: 1 });
  t.strictSame(unversioned((await call('getBudget', { app, budget, for: value })).body), own);
  t.strictSame(unversioned((await call('listBudgetValues', { app, budget, limit: '1' })).body), {
    values: [own],
    next: value,
  });
  t.match((await call('listBudgetValues', { app, budget, after: value })).body, {
    values: [{ for: 'zoo' }],
    next: null,
  });

  const refuses = async (method: string, query: string, body: unknown, text: RegExp): Promise<void> => {
    const answer = await server.ask(method, `/apps/${app}/budgets/${budget}${query}`, { headers, body });
    t.match([answer.status, answer.text], [400, text], `${method} ${query}`);
  };
  await refuses('DELETE', '?for=', undefined, /for is/);
  await refuses('DELETE', '?for', undefined, /for is/);
  await refuses('PUT', '?for=', { concurrency: 1 }, /for is/);
  await refuses('PUT', '', { for: 'zoo', concurrency: 1 }, /for/);
  await refuses('PUT', '?for=zoo', { per: 'tenant', concurrency: 1 }, /either per or for/);
  await refuses('GET', '/values?limit=1001', undefined, /limit/);

  await call('deleteBudget', { app, budget, for: value });
  t.match((await call('getBudget', { app, budget })).body, { concurrency: 2, ownValues: 1 });
  t.match((await call('listAudit', { app, limit: '1' })).body.entries, [
    { action: 'budget.delete', before: { for: value, concurrency: 5 }, changes: [{ field: 'concurrency' }] },
  ]);
  await call('deleteApp', { app });
});

t.test('steps and signals are answered as described', async (t) => {
  const app = 'flow';
  let charges = 0;
  const worker = new Worker({
    ...{ servers, app },
    processors: {
      order: async (_, { step, waitFor, call }) => {
        await Promise.all([waitFor('paid'), waitFor('packed', { timeoutMs: 60_000 })]);
        if ((await step('charge', () => ++charges)) === 1) throw new NonRetryable('wrong amount');
        return call('ship', { processor: 'ship' });
      },
      ship: () => 'x'.repeat(300),
    },
  });
  await worker.start();
  t.teardown(() => worker.stop());
  const { id } = (await call('submitRun', { app }, { processor: 'order', idempotencyKey: 'k' })).body;
  for (let i = 0; i < 2; i++) await call('signalRun', { id }, { name: 'spare', idempotencyKey: 'once' });
  const paid = { body: '{"name":"paid","value":[10.0,12345678901234567890]}', headers };
  t.equal((await server.ask('POST', `/runs/${id}/signals`, paid)).status, 204);
  await call('signalRunWithKey', { app, key: 'k' }, { name: 'packed' });
  await call('getRun', { id, waitMs: '30000' });
  t.match((await call('getTimeline', { id })).body, {
    steps: [{ name: 'paid' }, { outcome: '' }, { name: 'charge', outcome: '1' }],
    inbox: [{ name: 'spare' }],
    attempts: [{ attempt: 1, error: /wrong amount/, retry: null }],
  });
  const first = await call('listSteps', { id, limit: '1' });
  t.match(first, { text: /"value":\[10\.0,12345678901234567890]/, body: { steps: [{ name: 'paid' }], next: 1 } });

  const { body: replay } = await call('replayRun', { id }, { fromStep: 'charge' });
  t.match((await call('getRun', { id: replay.id, waitMs: '30000' })).body, { state: 'SUCCEEDED' });
  const { body: rest } = await call('listSteps', { id: replay.id, from: '2' });
  t.match(rest, { steps: [{ value: 2 }, { child: { processor: 'ship' }, value: /^x{300}$/ }], next: null });
  t.match((await call('getRun', { id: rest.steps[1].child.id })).body, { caller: replay.id });
  t.match((await call('getTimeline', { id: replay.id })).body.steps[3], { outcome: /^"x{198}…$/ });
  t.equal((await server.ask('POST', `/runs/${replay.id}/signals`, paid)).status, 409);
});

t.test('messages, asks and the status are answered as described', async (t) => {
  const echo = task({
    app: 'mail',
    name: 'echo',
    async run({ round }: { round: number }, { waitFor, setStatus, restart }) {
      const message = await waitFor(['echo', 'end']);
      if (message.name === 'end') return round;
      await setStatus({ round });
      await message.reply(message.value);
      return restart({ round: round + 1 });
    },
  });
  const run = { app: 'mail', key: 'k' };
  const submit = { processor: 'echo', arguments: { round: 0 } };
  const first = { name: 'echo', value: [1], idempotencyKey: 'once', submit };
  const { id, ticket, ...rest } = (await call('askRunWithKey', run, first)).body;
  t.strictSame(rest, { isDuplicate: false, isReplied: false });
  t.strictSame((await call('getReply', { ticket, waitMs: '1' })).body, { isReplied: false });
  t.strictSame((await call('sendMessage', run, { name: 'spare', byHand: true })).body, { id, isDuplicate: false });
  const worker = new Worker({ servers, tasks: [echo] });
  await worker.start();
  t.teardown(() => worker.stop());
  const wait = { waitMs: '30000' };
  t.strictSame((await call('getReply', { ticket, ...wait })).body, { isReplied: true, value: [1] });
  t.match((await call('askRunWithKey', run, first)).body, { id, isDuplicate: true, isReplied: true, value: [1] });
  const value = 'x'.repeat(1_100_000);
  t.ok((await call('askRun', { id, ...wait }, { name: 'echo', value })).body.value === value);
  t.equal((await server.ask('POST', `/runs/${id}/asks?waitMs=30000`, { body: { name: 'end' }, headers })).status, 409);
  t.equal((await server.ask('GET', '/replies/none', { headers })).status, 400);
  t.match((await call('getRun', { id })).body, { status: { round: 1 }, restarts: 2, unreadSignals: 1 });
  t.match((await call('getTimeline', { id })).body.steps, [{ signals: ['echo', 'end'], signal: 'end' }]);
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  t.equal((await client.audit.list({ app: 'mail' })).entries.length, 3, 'two by id, and one by hand');
});

t.test('alarms are answered as described', async (t) => {
  // The app `flow` has had a dead letter for a moment, and may have an alarm too.
  const isOfShop = ({ app }: { app: string }) => app === 'shop';
  await poll(async () => (await call('listAlarms')).body.alarms.some(isOfShop));
  const { problems } = (await call('listProblems')).body;
  t.ok(problems.some(isOfShop));
  const { body } = await call('listAlarms');
  const list = { ...body, alarms: body.alarms.filter(isOfShop) };
  t.match(list, { alarms: [{ kind: 'dead', app: 'shop', error: /always/ }], more: 0, receivers: [{ name: 'chat' }] });
  await call('testReceiver', { receiver: 'chat' });
});

t.test('a sync of jobs is answered as described', async (t) => {
  const body = { jobs: { nightly: { processor: 'add', cron: '0 3 * * *' } }, set: 'web', prune: true };
  t.match((await call('syncJobs', { app: 'synced' }, body)).body, { created: ['nightly'] });
  await call('deleteApp', { app: 'synced' });
});

t.test('the audit trail is answered as described', async (t) => {
  const place = { app: 'shop', job: 'audited' };
  const { version } = (await call('putJob', place, { processor: 'add', priority: 3 })).body;
  await call('deleteJob', place);
  t.match((await call('listAudit')).body.entries[0], { who: 'admin', action: 'job.delete', before: { version } });
  t.match((await call('restoreJob', place, { version })).body, { priority: 3 });
});

t.test('topics and groups are answered as described', async (t) => {
  const [topic, group] = ['orders', 'billing'];
  const created = await call('createTopic', { topic }, { partitions: 1, retentionMs: 60_000, retryDelaysMs: [1] });
  t.match(created, { status: 201, body: { name: topic, configured: { retentionMs: 60_000 } } });
  const changed = { partitions: 2, retentionMs: null, flushIntervalMs: 5 };
  t.match((await call('changeTopic', { topic }, changed)).body, { partitions: 2, configured: { flushIntervalMs: 5 } });
  const records = [
    { key: 'a', value: '{"id":1}', headers: { kind: 'new' }, partition: 0 },
    { value: { base64: '/w==' }, partition: 0 },
    { value: 'later', delayMs: 3_600_000 },
  ];
  const { body: stored } = await call('storeRecords', { topic }, { records });
  t.match(stored.records, [{ partition: 0, offset: 1 }, { partition: 0, offset: 2 }, { delayedId: /:/ }]);
  const delayed = { records: [{ delayedId: stored.records[2].delayedId, value: 'later' }], total: 1, next: null };
  t.match((await call('listDelayedRecords', { topic })).body, delayed);
  const latest = [
    { offset: 2, key: null, value: { base64: '/w==' } },
    { offset: 1, headers: { kind: 'new' } },
  ];
  t.match((await call('listLatestRecords', { topic })).body, { records: latest, isPartial: false });
  await call('cancelDelayed', { id: stored.records[2].delayedId });
  t.match((await call('getTopic', { topic })).body, { states: [{ logEnd: 3 }, { logEnd: 1 }] });
  t.ok((await call('listTopics')).body.topics.some(({ name }: { name: string }) => name === topic));
  const { body: first } = await call('readRecords', { topic, partition: '0', limit: '1' });
  t.match(first, { records: [{ key: 'a', headers: { kind: 'new' } }], next: 2 });
  const { body: rest } = await call('readRecords', { topic, partition: '0', offset: '2' });
  t.match(rest, { records: [{ value: { base64: '/w==' } }], next: null });
  for (const after of [{ offset: '3' }, { offset: '99' }, { since: '2100-01-01T00:00:00Z' }]) {
    t.strictSame((await call('readRecords', { topic, partition: '0', ...after })).body, { records: [], next: null });
  }
  for (const path of ['/topics/orders/records?partition=2', '/topics/mistyped/records?partition=0']) {
    t.equal((await server.ask('GET', path, { headers })).status, 404);
  }

  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  const consumer = client.consumer({ group, topics: [topic], from: 'earliest' });
  const running = consumer.run(() => {
    throw new Error('no customer');
  });
  const listDead = async () => (await call('listDeadRecords', { group, error: 'no customer' })).body.dead;
  await poll(async () => consumer.stats.handled >= 2 && (await listDead()).length === 2, 100);
  const dead = await listDead();
  t.match(dead, [{ value: '{"id":1}', headers: { kind: 'new' } }, { value: { base64: '/w==' } }]);
  t.strictSame((await call('getDeadRecord', { id: dead[0]!.id })).body, dead[0]);
  t.match((await call('getGroup', { group })).body, {
    name: group,
    members: [{ topics: [topic, `retry.${group}.${topic}`] }],
  });
  await consumer.close();
  await running;
  t.match((await call('listGroups', { prefix: 'bill' })).body.groups, [{ name: group, members: 0 }]);
  t.match((await call('listGroups', { topic })).body.groups, [{ name: group, lag: 0 }]);
  t.same((await call('replayDeadRecords', { group }, { ids: [dead[0]!.id] })).body.replayed, [dead[0]!.id]);
  t.same((await call('purgeDeadRecords', { group }, { ids: null })).body, { purged: [dead[1]!.id], skipped: [] });
  const reset = { topic, to: { offset: 1 }, partitions: [0], dryRun: true };
  t.match((await call('resetGroup', { group }, reset)).body, { changes: [{ partition: 0, to: 1 }] });
  await call('deleteGroup', { group });
  await call('deleteTopic', { topic });
});

t.test('services and tokens are answered as described', async (t) => {
  const service = 'taskd.broker';
  t.match((await call('listServices')).body.services, [
    { service },
    { service: 'taskd.nameserver' },
    { service: 'taskd.scheduler' },
  ]);
  const [instance] = (await call('listInstances', { service })).body.instances;
  t.match(instance, { service, override: null });
  const named = { service, instance: instance.instanceId };
  t.match((await call('overrideInstance', named, { weight: 7 })).body, { mode: 'enabled', weight: 7 });
  t.match((await call('listOverrides')).body.overrides, [{ service, weight: 7 }]);
  t.match((await call('listNameServers')).body.nodes, [{ isReady: true, error: null }]);

  const { body: token } = await call('issueToken', {}, { name: 'web', rights: ['submit:shop'], lifeMs: 60_000 });
  t.match(token, { name: 'web', connectionString: /^taskd:/, expires: /Z$/ });
  t.match((await call('rotateToken', { token: 'web' }, {})).body, { name: 'web', old: [{ id: token.id }] });
  t.match((await call('revokeToken', { token: token.id })).body.tokens, [{ id: token.id, revoked: /Z$/ }]);
  t.ok((await call('listTokens')).body.tokens.some(({ name }: { name: string }) => name === 'web'));
});

t.test('sessions are answered as described', async (t) => {
  t.strictSame((await call('getSession')).body, { name: 'admin', rights: ['admin'] });
  t.strictSame((await call('getProvider')).body, { provider: provider.issuer.host });
  const { fragment } = (await call('issueLink', {}, { name: 'ann', rights: ['view'] })).body;
  await call('signIn', {}, { link: fragment.split('=')[1] });
  t.match((await call('listSessions')).body.sessions, [{ name: 'ann' }]);
  t.match((await call('endSessions', { session: 'ann' })).body.sessions, [{ name: 'ann' }]);
  await call('signOut');
  t.match((await call('startSignIn', {}, { returnTo: 'http://127.0.0.1/' })).body.url, /code_challenge=/);
});

t.test("a report's result is described with the limit of a payload", async (t) => {
  t.match(
    description.components.schemas.Report.properties.result.description,
    `limited to ${payloadBytesMax / 2 ** 20} MiB`,
  );
});

t.test('maps are described with the type of their values', async (t) => {
  const { Costs, Labels } = description.components.schemas;
  t.match([Costs.additionalProperties, Labels.additionalProperties], [{ type: 'integer' }, { type: 'string' }]);
});

t.test('many runs are answered as described', async (t) => {
  const runs = [
    { procesor: 'add' },
    { processor: 'add', priority: 99 },
    { processor: 'add', arguments: { a: 1, b: 1 } },
  ];
  const { outcomes } = (await call('submitRuns', { app: 'many' }, { runs })).body;
  t.match(outcomes, [{ error: { message: /no field procesor/ } }, { error: { code: 'INVALID' } }, { id: /:/ }]);
});

t.test("an outbox's rows are answered as described", async (t) => {
  const app = 'outbox';
  const { position } = (await call('getOutboxPosition', { app })).body;
  const rows = ['add', 'other', ''].map((processor, i) => ({ key: `${i}`, run: { processor, idempotencyKey: 'k' } }));
  const { outcomes } = (await call('submitOutboxRows', { app }, { position, rows })).body;
  t.match(outcomes, [{ isTaken: true }, { refusal: /a run of "add"/ }, { refusal: /processor/ }]);
  await call('releaseOutboxRows', { app }, { keys: ['0', '1'] });
});

t.test('search and erasure are answered as described', async (t) => {
  const [app, labels] = ['private', { tenant: 'acme' }];
  const { id } = (await call('submitRun', { app }, { processor: 'p', labels })).body;
  t.match((await call('searchRuns', { label: 'tenant=acme' })).body, { runs: [{ id, labels }], next: null });
  t.match((await call('countRuns', { app, byLabel: 'tenant' })).body, { total: 1, groups: [{ value: 'acme' }] });
  await call('eraseRun', { id });
  t.match((await call('getRun', { id })).body, { isErased: true });
  await call('putRetention', { app }, { succeededMs: 60_000, failedMs: null });
  t.strictSame(unversioned((await call('getRetention', { app })).body), { succeededMs: 60_000 });
  await call('deleteApp', { app, erase: 'true' });
  let { body: wipe } = await call('wipeApp', { app }, { waitMs: 0 });
  while (wipe.next !== null) wipe = (await call('wipeApp', { app }, { ...wipe.next, waitMs: 30_000 })).body;
  t.ok(Array.isArray(wipe.left));
  await call('listAudit');
});

t.test('every operation was called', async (t) => {
  t.strictSame(
    routes.filter(({ id, event }) => event === undefined && !called.has(id)).map(({ id }) => id),
    [],
  );
});
