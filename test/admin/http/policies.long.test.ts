import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const { ask, invite } = await openHttpServer(t, { isProtected: true });
const bearer = async (...rights: string[]) => ({
  authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(await invite(...rights))![1]}`,
});
const headers = await bearer('admin');

/** Resolves with the body of a successful answer. */
async function send(method: string, path: string, body?: unknown) {
  const answer = await ask(method, path, { headers, body });
  if (answer.status >= 300) throw new Error(`${method} ${path}: ${answer.text}`);
  return answer.body;
}

/** Logs in an HTTP worker for the processor `p`. */
async function login(app: string, profile: object = {}) {
  const { id } = await send('POST', `/apps/${app}/workers`, { processors: ['p'], ...profile });
  t.teardown(() => ask('DELETE', `/workers/${id}`, { headers }));
  return {
    take: () => ask('POST', `/workers/${id}/take`, { headers, body: {} }),
    report: (body: unknown) => send('POST', `/workers/${id}/reports`, body),
  };
}

t.test('a job keeps every setting until null resets it', async (t) => {
  await send('PUT', '/apps/all/calendars/off', { days: ['12-25'] });
  const settings = {
    ...{ everyMs: 60_000, start: '2090-01-01T00:00:00.000Z', end: '2091-01-01T00:00:00.000Z', jitterMs: 5 },
    ...{ calendars: ['off'], overlap: 'allow', queueMax: 7, missed: 'all', missedWithinMs: 5_000, sharedWith: ['b'] },
    ...{ key: 'k', concurrency: 2, rate: { count: 1, perMs: 9 }, share: 3, strategy: 'random', tags: ['gpu'] },
    ...{ worker: 'w', workerZone: 'z', parts: 4, summary: 's' },
  };
  const path = '/apps/all/jobs/j';
  await send('PUT', path, { processor: 'p', ...settings, broadcast: null });
  const end = '2092-01-01T00:00:00.000Z';
  t.has(await send('PATCH', path, { end: '2092-01-01T02:00:00+02:00' }), { ...settings, end });
  t.has(await send('PATCH', path, { priority: null, dialect: null }), { priority: 0, dialect: 'cron' });
  const reset = await send('PATCH', path, Object.fromEntries(Object.keys(settings).map((name) => [name, null])));
  t.same(
    Object.keys(settings).filter((name) => name in reset),
    [],
  );
});

t.test('HTTP workers are chosen by tags, and get links and exact results', async (t) => {
  const { take, report } = await login('links', { tags: ['gpu'], zone: 'north', weight: 3 });
  t.match(await send('GET', '/apps/links'), { workers: [{ tags: ['gpu'], zone: 'north' }] });
  const big = '12345678901234567890';
  const map = `{"processor":"p","items":[${big}],"key":"k","tags":["gpu"],"summary":"p"}`;
  const { id } = await send('POST', '/apps/links/maps', map);
  const part = await take();
  t.match(part.text, `"arguments":${big}`);
  t.match(part.body.runs, [{ key: 'k', part: { parent: id, index: 0, total: 1 } }]);
  await report(`{"leaseToken":${part.body.runs[0].leaseToken},"result":${big}}`);
  const [summary] = (await take()).body.runs;
  t.match(summary, { id, parts: { total: 1, succeeded: 1, failed: 0 } });
  t.match((await ask('GET', `/runs/${id}/parts`, { headers })).text, `"result":${big}`);
  await report({ leaseToken: summary.leaseToken });

  const fire = '2020-01-01T00:00:00.000Z';
  await send('PUT', '/apps/links/jobs/first', { processor: 'p', cron: '0 0 1 1 *' });
  await send('PUT', '/apps/links/jobs/second', { processor: 'p', after: ['first'] });
  await send('POST', '/apps/links/jobs/first/run');
  const [first] = (await take()).body.runs;
  await report(`{"leaseToken":${first.leaseToken},"result":${big}}`);
  const second = await take();
  t.match(second.text, `"after":{"first":{"runId":"${first.id}","value":${big}}}`);
  await report({ leaseToken: second.body.runs[0].leaseToken });
  await send('POST', '/apps/links/jobs/first/backfill', { from: fire, to: fire });
  const backfills = (await take()).body.runs;
  t.match(backfills, [{ job: 'first', fire }]);
  await report({ leaseToken: backfills[0].leaseToken });
  t.match((await take()).body.runs, [{ job: 'second', after: { first: { fire } } }]);
});

t.test('a bulk action goes in steps, and leaves out later runs', async (t) => {
  const submit = (key: string) => send('POST', '/apps/many/runs', { processor: 'p', key });
  const [other] = await Promise.all(['other', 'k', 'k', 'k'].map(submit));
  const step = (body: unknown) => send('POST', '/apps/many/bulk/runs', body);
  const counted = await step({ action: 'cancel', key: 'k', dryRun: true, perSecond: 2, stepMs: 0 });
  t.match(counted, { matched: 3, done: 0, remaining: 3, sample: { length: 3 } });
  while (Date.now() <= Date.parse(counted.next.until)) await send('GET', '/apps/many');
  const later = await submit('k');
  const first = await step(counted.next);
  t.match(first, { matched: 3, done: 2, remaining: 1 });
  t.has(await step(first.next), { matched: 1, done: 1, remaining: 0, next: null });
  t.match((await send('GET', '/apps/many/runs?state=ready')).runs, [later, other]);
});

t.test('a token that may only submit can debounce', async (t) => {
  const submitter = await bearer('submit:burst');
  const body = { processor: 'p', debounce: { key: 'k', delayMs: 3_600_000 } };
  const submit = (more: object) => ask('POST', '/apps/burst/runs', { headers: submitter, body: { ...body, ...more } });
  const { id } = (await submit({ arguments: 1 })).body;
  t.strictSame((await submit({ arguments: 2 })).body, { id });
  t.match(await send('GET', `/runs/${id}`), { arguments: 2 });
  t.match(await submit({ delayMs: 1 }), { status: 400, text: /debounce and delayMs/ });
});

t.test('each route needs its right', async (t) => {
  await send('PUT', '/apps/own/jobs/j', { processor: 'p', cron: '0 0 1 1 *', sharedWith: ['next'] });
  await send('PUT', '/apps/own/calendars/c', { days: [] });
  const { id } = await send('POST', '/apps/own/runs', { processor: 'p', idempotencyKey: 'k' });
  const { take, report } = await login('own');
  await report({ leaseToken: (await take()).body.runs[0].leaseToken, error: 'no', final: true });
  const period = { from: '2020-01-01T00:00:00Z', to: '2020-01-02T00:00:00Z' };
  const [stranger, submitter] = [await bearer('manage:next'), await bearer('submit:own')];
  const refused: [Record<string, string>, string, string, unknown?][] = [
    [stranger, 'GET', '/apps/own/limits'],
    [submitter, 'PUT', '/apps/own/split', { groups: 2 }],
    [submitter, 'DELETE', '/apps/own/split'],
    [stranger, 'GET', '/apps/own/calendars'],
    [stranger, 'GET', '/apps/own/calendars/c'],
    [stranger, 'GET', '/apps/own/graph'],
    [stranger, 'GET', '/apps/own/idempotency-keys/k'],
    [stranger, 'GET', `/apps/own/jobs/j/fires?${new URLSearchParams(period)}`],
    [stranger, 'GET', `/runs/${id}/parts`],
    [stranger, 'POST', '/apps/own/jobs/j/backfill', period],
    [stranger, 'POST', '/apps/own/maps', { processor: 'p', items: [1] }],
    [stranger, 'POST', '/apps/own/bulk/runs', { action: 'replay', dryRun: true }],
    [stranger, 'POST', '/apps/own/bulk/jobs', { action: 'pause', dryRun: true }],
    [submitter, 'POST', '/apps/own/bulk/jobs', { action: 'remove' }],
    [submitter, 'POST', '/apps/own/bulk/runs', { action: 'purge' }],
    [submitter, 'POST', `/runs/${id}/purge`],
    [submitter, 'PUT', '/apps/own/limits', { concurrency: 1 }],
    [submitter, 'PUT', '/apps/own/calendars/c', { days: [] }],
    [submitter, 'DELETE', '/apps/own/calendars/c'],
    [submitter, 'DELETE', '/apps/own'],
  ];
  for (const [headers, method, path, body] of refused)
    t.match(await ask(method, path, { headers, body }), { status: 403 }, `${method} ${path}`);

  await send('PUT', '/apps/next/jobs/n', { processor: 'p', after: [{ app: 'own', job: 'j' }] });
  const graph = await ask('GET', '/apps/next/graph', { headers: stranger });
  t.match(graph.body.jobs, [{ job: 'n' }, { app: 'own', job: 'j', problem: /own/ }], 'a hidden job stays hidden');
  t.has(await send('POST', '/apps/own/bulk/runs', { action: 'purge' }), { done: 1, sample: [id] });
});

t.test('wrong settings are answered with the cause', async (t) => {
  await send('PUT', '/apps/bad/jobs/j', { processor: 'p', everyMs: 3_600_000, paused: true });
  const ages = { from: '2000-01-01T00:00:00Z', to: '2020-01-01T00:00:00Z' };
  const wrong: [string, string, unknown, number, RegExp][] = [
    ['PATCH', 'jobs/j', { cron: '* * * * *' }, 400, /cron and everyMs .* only one/],
    ['PATCH', 'jobs/j', { start: 5 }, 400, /start: must be a time/],
    ['PATCH', 'jobs/j', { after: [1] }, 400, /after.0: must be a name/],
    ['POST', 'jobs/j/backfill', ages, 413, /more than 10000 fires/],
    ['POST', 'runs', { processor: 'p', concurrency: 1 }, 400, /give a key too/],
    ['POST', 'runs', { processor: 'p', overlap: 'skip' }, 400, /give a key too/],
    ['POST', 'workers', { processors: ['p'], weight: 0 }, 400, /weight/],
    ['POST', 'bulk/jobs', { action: 'remove', name: '' }, 400, /name .* not empty/],
    ['POST', 'bulk/runs', { action: 'replay', states: ['READY'] }, 400, /DEAD, TIMED_OUT/],
    ['PUT', 'calendars/c', { days: ['02-30'] }, 400, /02-30.* is not a date/],
    ['GET', 'idempotency-keys/none', undefined, 404, /never used/],
  ];
  for (const [method, path, body, status, message] of wrong) {
    const answer = await ask(method, `/apps/bad/${path}`, { headers, body });
    t.match(answer, { status, body: { error: { message } } }, `${method} ${path}`);
  }
});

t.test('times are accepted in the usual ISO forms, and an error names the cause', async (t) => {
  const put = (start: string) => send('PUT', '/apps/times/jobs/j', { processor: 'p', everyMs: 60_000, start });
  for (const time of ['2091-04-14T08:00:00+0200', '2091-04-14 08:00:00+02:00', '2091-04-14T06:00Z']) {
    t.equal((await put(time)).start, '2091-04-14T06:00:00.000Z', time);
    await send('POST', '/apps/times/runs', { processor: 'p', runAt: time.replace('2091', '2021') });
  }
  await t.rejects(put('2091-04-14T08:00:00'), /start: the offset from UTC is missing/);
  await t.rejects(put('2091-02-30T08:00:00Z'), /the date 2091-02-30 does not exist/);
  await t.rejects(put('2091-04-14T25:00Z'), /the time 25:00:00 does not exist/);
  await t.rejects(put('2091-04-14T08:00+25:00'), /offset from UTC is invalid/);
  await t.rejects(send('GET', '/apps/times/jobs/j/fires?from=2091-04-14T08:00:00+02:00'), /%2B; to is missing/);
});
