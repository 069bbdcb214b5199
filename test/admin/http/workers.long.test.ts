import { Worker } from '../../../src/worker/worker.js';
import { type Answer, type HttpServer, openHttpServer } from '../../support/http-server.js';
import t, { type Test } from '../../support/tap.js';

const server = await openHttpServer(t);
const { ask } = server;

const submit = async (app: string, body: object): Promise<string> =>
  (await ask('POST', `/apps/${app}/runs`, { body: { processor: 'p', ...body } })).body.id;
const ended = async (id: string) => (await ask('GET', `/runs/${id}?waitMs=30000`)).body;

/** Logs in a worker. Its functions send requests for it. */
async function login(t: Test, app: string, profile: object = {}, { ask }: HttpServer = server) {
  const opened = await ask('POST', `/apps/${app}/workers`, { body: { processors: ['p'], ...profile } });
  t.match(opened, { status: 201, body: { silentMsMax: 'silentMsMax' in profile ? profile.silentMsMax : 30_000 } });
  const path = `/workers/${opened.body.id}`;
  t.teardown(() => ask('DELETE', path));
  const post = (name: string, body?: object, signal?: AbortSignal): Promise<Answer> =>
    ask('POST', `${path}/${name}`, { body, ...(signal === undefined ? {} : { signal }) });
  return {
    path,
    post,
    take: async (body?: object) => (await post('take', body)).body.runs,
    report: async (leaseToken: number, body: object = {}) => post('reports', { leaseToken, ...body }),
  };
}

t.test('the error for a long name does not count the suffix of the id', async (t) => {
  const { body } = await ask('POST', '/apps/shop/workers', { body: { processors: ['p'], name: 'n'.repeat(112) } });
  t.equal(body.error.message, 'the name has 112 bytes; at most 111 are allowed');
});

t.test('a worker takes runs by HTTP and reports their ends', async (t) => {
  const { path, post, take, report } = await login(t, 'shop', { name: 'host-1' });
  t.match(path, /^\/workers\/host-1-/);
  const polled = take();
  const first = await submit('shop', { arguments: { big: 7 }, timeoutMs: 60_000 });
  const [run, ...others] = await polled;
  t.same(others, []);
  t.match(run, { id: first, processor: 'p', arguments: { big: 7 }, job: null, attempt: 1, deadline: /Z$/ });
  t.match((await ask('GET', '/apps/shop')).body.workers, [{ workerId: path.slice('/workers/'.length) }]);
  t.same((await post('heartbeat')).body, { stop: [] });
  t.match(await report(run.leaseToken, { result: { sum: 3 }, error: null }), { status: 204 });
  t.match((await ask('GET', `/runs/${first}`)).body, { state: 'SUCCEEDED', result: { sum: 3 }, lost: 0 });
  t.match(await report(run.leaseToken, { result: 4 }), { status: 404, body: { error: { message: /reported/ } } });

  const second = await submit('shop', { attemptsMax: 2, delaysMs: [1] });
  const [failing] = await take();
  await report(failing.leaseToken, { error: 'no stock\n  at shop.py:7', retryAfterMs: 0 });
  const [again] = await take();
  t.match(again, { id: second, attempt: 2 });
  await report(again.leaseToken, { error: 'still none' });
  t.match(await ended(second), { state: 'DEAD', attempt: 2, error: 'still none' });

  const third = await submit('shop', {});
  const [final] = await take();
  t.match(await report(final.leaseToken, { error: 'x', result: 1 }), { status: 400 });
  t.match(await report(final.leaseToken, { retryAfterMs: 1 }), { status: 400 });
  t.match(await report(final.leaseToken, { result: 'x'.repeat(2 ** 26) }), { status: 413 });
  await report(final.leaseToken, { error: 'wrong arguments', final: true });
  t.match(await ended(third), { state: 'DEAD', attempt: 1, error: 'wrong arguments' });
  t.same(await take({ waitMs: 1 }), []);
});

t.test('a cancelled run appears in the next heartbeat', async (t) => {
  const { post, take, report } = await login(t, 'cancel');
  const id = await submit('cancel', {});
  const [run] = await take();
  await ask('POST', `/runs/${id}/cancel`);
  let stop: number[] = [];
  while (stop.length === 0) stop = (await post('heartbeat')).body.stop;
  t.same(stop, [run.leaseToken]);
  await report(run.leaseToken, { error: 'stopped' });
  t.match(await ended(id), { state: 'CANCELLED' });
});

t.test('a result that is reported after a heartbeat has listed the run still counts', async (t) => {
  const { post, take, report } = await login(t, 'late');
  const id = await submit('late', {});
  const [run] = await take();
  await ask('POST', `/runs/${id}/cancel`);
  while ((await post('heartbeat')).body.stop.length === 0);
  await report(run.leaseToken, { result: 'all' });
  t.match(await ended(id), { state: 'SUCCEEDED', result: 'all' });
});

t.test('a draining worker gets no more runs, and reports those that it has', async (t) => {
  const { post, take, report } = await login(t, 'drain', { slots: 2 });
  const first = await submit('drain', {});
  const [{ leaseToken }] = await take();
  const open = take({ running: [leaseToken] });
  t.match(await post('drain'), { status: 204 });
  const second = await submit('drain', { attemptsMax: 1 });
  t.same(await open, []);
  t.same(await take({ running: [leaseToken] }), []);
  t.match(await report(leaseToken, { result: 1 }), { status: 204 });
  t.match(await ended(first), { state: 'SUCCEEDED', lost: 0 });
  t.match(await (await login(t, 'drain')).take(), [{ id: second, attempt: 1 }]);
});

t.test('a run that the worker does not list counts as lost, and starts again', async (t) => {
  const { take, report } = await login(t, 'lists', { slots: 2 });
  const ids = [await submit('lists', {}), await submit('lists', {})];
  const runs = await take();
  while (runs.length < 2)
    runs.push(...(await take({ running: runs.map(({ leaseToken }: { leaseToken: number }) => leaseToken) })));
  t.same(runs.map(({ id }: { id: string }) => id).sort(), [...ids].sort());
  const [kept, forgotten] = runs;
  const [again] = await take({ running: [kept.leaseToken] });
  t.match(again, { id: forgotten.id, attempt: 1 });
  t.ok(again.leaseToken > forgotten.leaseToken);
  await report(kept.leaseToken);
  await report(again.leaseToken);
  t.match(await ended(kept.id), { state: 'SUCCEEDED', lost: 0, result: null });
  t.match(await ended(forgotten.id), { state: 'SUCCEEDED', lost: 1 });
});

t.test('runs that a worker has not taken go to others, even with a single attempt', async (t) => {
  const one = await login(t, 'idle');
  const id = await submit('idle', { attemptsMax: 1 });
  const two = await login(t, 'idle');
  const polled = two.take();
  t.match(await ask('DELETE', one.path), { status: 204 });
  const [run] = await polled;
  t.match(run, { id, attempt: 1 });
  await two.report(run.leaseToken, { result: 'once' });
  t.match(await ended(id), { state: 'SUCCEEDED', lost: 0, result: 'once' });
  t.match(await one.post('take'), { status: 404, body: { error: { message: /create a new one/ } } });
});

t.test('a newer poll ends the earlier one, and a broken connection loses no run', async (t) => {
  const { post, take, report } = await login(t, 'polls');
  const earlier = take();
  const broken = new AbortController();
  const later = post('take', {}, broken.signal);
  t.same(await earlier, []);
  broken.abort();
  await t.rejects(later);
  const id = await submit('polls', {});
  const [run] = await take();
  t.match(run, { id });
  await report(run.leaseToken);
  t.match(await ended(id), { state: 'SUCCEEDED' });
});

t.test('a worker chooses how long it may be silent', async (t) => {
  const open = (silentMsMax: number) =>
    ask('POST', '/apps/silent/workers', { body: { processors: ['p'], silentMsMax } });
  t.match(await open(2_999), { status: 400 });
  const { body } = await open(600_000);
  t.equal(body.silentMsMax, 600_000);
  await ask('DELETE', `/workers/${body.id}`);
});

t.test('a worker that logs out hands its runs back', async (t) => {
  const id = await submit('deploys', {});
  for (let deploys = 0; deploys < 7; deploys++) {
    const { take, path } = await login(t, 'deploys');
    t.match(await take(), [{ id, attempt: 1 }]);
    await ask('DELETE', path);
  }
  t.match((await ask('GET', `/runs/${id}`)).body, { state: 'READY', lost: 0, stops: 7 });
});

t.test('a silent worker is lost, and its run goes to another one', async (t) => {
  const quick = await openHttpServer(t, { workerSilentMs: 1_000 });
  const { id } = (await quick.ask('POST', '/apps/shop/runs', { body: { processor: 'p' } })).body;
  const silent = await quick.ask('POST', '/apps/shop/workers', { body: { processors: ['p'] } });
  const taken = await quick.ask('POST', `/workers/${silent.body.id}/take`);
  t.match(taken.body.runs, [{ id }]);
  const other = new Worker({ servers: quick.servers, app: 'shop', processors: { p: (_, { attempt }) => attempt } });
  await other.start();
  t.teardown(() => other.stop());
  t.match((await quick.ask('GET', `/runs/${id}?waitMs=30000`)).body, { state: 'SUCCEEDED', lost: 1, result: 1 });
  t.match(await quick.ask('POST', `/workers/${silent.body.id}/heartbeat`), { status: 404 });
});

t.test('workers need the right to work, and belong to their token', async (t) => {
  const { ask, invite } = await openHttpServer(t, { isProtected: true });
  const bearer = async (...rights: string[]) => {
    const [, token] = /^taskd:\/\/(.*)@/.exec(await invite(...rights))!;
    return { authorization: `Bearer ${token}` };
  };
  const body = { processors: ['p'] };
  t.match(await ask('POST', '/apps/shop/workers', { body, headers: await bearer('submit:shop') }), {
    status: 403,
    body: { error: { message: /this needs work:shop$/ } },
  });
  const headers = await bearer('work:shop');
  const opened = await ask('POST', '/apps/shop/workers', { body, headers });
  t.equal(opened.status, 201, opened.text);
  const path = `/workers/${opened.body.id}`;
  t.equal((await ask('POST', `${path}/heartbeat`, { headers: await bearer('work:shop') })).status, 404);
  t.equal((await ask('POST', `${path}/heartbeat`, { headers })).status, 200);
  t.equal((await ask('DELETE', path, { headers })).status, 204);
});

t.test('the number of workers and slots is limited', async (t) => {
  // On a busy machine, so many logins at once would exceed their time limit.
  for (let count = 0; count < 102; count++) await login(t, 'many', { slots: 100, silentMsMax: 300_000 });
  const body = { processors: ['p'], slots: 100 };
  t.match(await ask('POST', '/apps/many/workers', { body }), {
    status: 429,
    body: { error: { message: /at most 2560 HTTP workers with 10240 slots/ } },
  });
  t.match(await ask('POST', '/apps/many/workers', { body: { processors: [] } }), { status: 400 });
});

t.test("null overrides a job's arguments, and the log keeps the error of each attempt", async (t) => {
  const { take, report } = await login(t, 'python', { name: 'py' });
  await ask('PUT', '/apps/python/jobs/j', { body: { processor: 'p', arguments: 7, delaysMs: [1] } });
  const { id } = (await ask('POST', '/apps/python/jobs/j/run', { body: { arguments: null } })).body;
  const [run] = await take();
  t.equal(run.arguments, null);
  await report(run.leaseToken, { error: 'Traceback (most recent call last):\n  File "a.py"\nKeyError: 1\n' });
  await report((await take())[0].leaseToken);
  let lines = [];
  while (lines.length === 0) lines = (await ask('GET', `/runs/${id}/logs`)).body.lines;
  t.match(lines, [{ text: /^attempt 1 failed on py-\S+: KeyError: 1$/ }]);
});

t.test('a worker takes the runs of all shards of a split app, whose lease tokens differ', async (t) => {
  const { take, report } = await login(t, 'wide', { slots: 100 });
  t.match(await ask('PUT', '/apps/wide/split', { body: { groups: 2 } }), { status: 200 });
  const ids: string[] = [];
  while (new Set(ids.map((id) => id.split(':')[0])).size < 2 && ids.length < 100) ids.push(await submit('wide', {}));
  t.ok(ids.length < 100, 'the runs are in two shards');
  const taken = new Map<number, string>();
  for (let count = 0; count < ids.length;) {
    for (const { id, leaseToken } of await take({ running: [...taken.keys()] })) {
      taken.set(leaseToken, id);
      count++;
    }
  }
  t.equal(taken.size, ids.length);
  for (const [leaseToken, id] of taken) await report(leaseToken, { result: id });
  for (const id of ids) t.match(await ended(id), { state: 'SUCCEEDED', result: id, lost: 0 });
});

t.test('runs leave a worker that has free slots but does not poll', async (t) => {
  const busy = await login(t, 'stuck', { slots: 4, weight: 10_000 });
  await submit('stuck', {});
  await busy.take();
  const ids = [await submit('stuck', {}), await submit('stuck', {}), await submit('stuck', {})];
  const idle = await login(t, 'stuck');
  const taken: string[] = [];
  for (const _ of ids) {
    for (const { id, leaseToken } of await idle.take({ waitMs: 20_000 })) {
      taken.push(id);
      await idle.report(leaseToken);
    }
  }
  t.same(taken.sort(), ids.sort());
});

t.test('a run with one attempt survives a short poll and a logout', async (t) => {
  for (let i = 0; i < 5; i++) {
    const app = `short-${i}`;
    const one = await login(t, app);
    const id = await submit(app, { attemptsMax: 1 });
    const runs = await one.take({ waitMs: 1 });
    for (const { leaseToken } of runs) await one.report(leaseToken);
    await ask('DELETE', one.path);
    if (runs.length === 0) {
      const two = await login(t, app);
      for (const { leaseToken } of await two.take({ waitMs: 5_000 })) await two.report(leaseToken);
    }
    t.match(await ended(id), { state: 'SUCCEEDED', attempt: 1, lost: 0 });
  }
});
