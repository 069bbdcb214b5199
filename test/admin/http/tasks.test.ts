/** What tasks in other languages need: declarations and defaults in a login, and the sync of jobs. */
import { z } from 'zod';
import { workOf } from '../../../src/admin/http/work-body.js';
import { checkedDeclarations } from '../../../src/admin/http/worker-tasks.js';
import { Bit } from '../../../src/model/setting-origins.js';
import { declarationOf } from '../../../src/model/task-declaration.js';
import { markedOrigins } from '../../../src/model/work-origins.js';
import { task } from '../../../src/worker/worker.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const { ask } = await openHttpServer(t);
const post = async (path: string, body: object) => (await ask('POST', path, { body })).body;
const sync = (app: string, body: unknown) => ask('PUT', `/apps/${app}/jobs`, { body });
const namesIn = async (app: string) =>
  (await ask('GET', `/apps/${app}/jobs`)).body.jobs?.map(({ name }: { name: string }) => name) ?? [];

t.test("a run takes the login's defaults that it lacks", async (t) => {
  const defaults = { p: { attemptsMax: 1, delaysMs: null, timeoutMs: 60_000 } };
  const { id: worker } = await post('/apps/pay/workers', { processors: ['p', 'q'], defaults });
  const cases = [
    [{ processor: 'p' }, { attemptsMax: 1, deadline: /Z$/ }, 'DEAD'],
    [{ processor: 'p', attemptsMax: 3, delaysMs: [600_000] }, { attemptsMax: 3, deadline: /Z$/ }, 'RETRY_WAIT'],
    [{ processor: 'q', delaysMs: [600_000] }, { attemptsMax: 14, deadline: null }, 'RETRY_WAIT'],
  ] as const;
  for (const [submission, taken, state] of cases) {
    const { id } = await post('/apps/pay/runs', submission);
    const [run] = (await post(`/workers/${worker}/take`, {})).runs;
    t.match(run, { id, ...taken });
    await post(`/workers/${worker}/reports`, { leaseToken: run.leaseToken, error: 'no' });
    t.match((await ask('GET', `/runs/${id}`)).body, { state, attemptsMax: taken.attemptsMax });
  }
});

t.test('bad defaults are refused by name', async (t) => {
  const cases = [
    [{ q: {} }, /names the task "q"/],
    [{ p: { attemptsMax: 0 } }, /task "p": .*attemptsMax/],
    [{ p: { delaysMs: [-1] } }, /task "p": .*delaysMs/],
    [{ p: { timeoutMs: -1 } }, /task "p": .*timeoutMs/],
    [{ p: { attempts: 1 } }, /no field attempts/],
  ] as const;
  for (const [defaults, message] of cases) {
    t.match(await post('/apps/pay/workers', { processors: ['p'], defaults }), { error: { code: 'INVALID', message } });
  }
});

t.test('a sync stores what differs, keeps a pause, and prunes only its set', async (t) => {
  const nightly = { processor: 'p', cron: '0 3 * * *', attemptsMax: 2, end: '2099-01-01T00:00:00Z', zone: null };
  const hourly = { processor: 'p', everyMs: 3_600_000, start: '2098-01-01T00:00:00Z' };
  const none = { created: [], changed: [], unchanged: [], removed: [] };
  await ask('PUT', '/apps/shop/jobs/manual', { body: { processor: 'p' } });
  const both = { jobs: { nightly, hourly }, set: 'web', prune: true };
  t.strictSame((await sync('shop', both)).body, { ...none, created: ['nightly', 'hourly'] });
  await ask('PATCH', '/apps/shop/jobs/nightly', { body: { paused: true } });
  t.strictSame((await sync('shop', both)).body, { ...none, unchanged: ['nightly', 'hourly'] });
  const one = JSON.stringify({ ...both, jobs: { nightly: { ...nightly, arguments: 'ID' } } });
  const large = one.replace('"ID"', '{"id":12345678901234567890}');
  t.strictSame((await sync('shop', large)).body, { ...none, changed: ['nightly'], removed: ['hourly'] });
  t.strictSame((await sync('shop', large)).body, { ...none, unchanged: ['nightly'] });
  const { body, text } = await ask('GET', '/apps/shop/jobs/nightly');
  t.match(body, { paused: true, attemptsMax: 2, set: 'web' });
  t.match(text, /12345678901234567890/);
  t.same(await namesIn('shop'), ['manual', 'nightly']);
  t.match(await sync('shop', { jobs: { nightly }, set: 'other' }), { status: 409 });
});

t.test('a bad sync stores nothing', async (t) => {
  const good = { processor: 'p' };
  const cases = [
    [{ jobs: { good, bad: { ...good, priority: 10 } } }, /job "bad": priority/],
    [{ jobs: { good, bad: { ...good, paused: true } } }, /job "bad": it has the field paused/],
    [{ jobs: { good, bad: { ...good, set: 'web' } } }, /job "bad": it has the field set/],
    [{ jobs: { good, bad: { ...good, expectedVersion: 0 } } }, /job "bad": it has the field expectedVersion/],
    [{ jobs: { good, bad: { ...good, crn: '' } } }, /no field crn/],
    [{ jobs: { good }, prune: true }, /give its name too/],
    [{ set: 'web', prune: true }, /jobs is missing/],
    ['{"jobs":{"__proto__":{"processor":"p"}}}', /a job is named __proto__/],
  ] as const;
  for (const [body, message] of cases)
    t.match(await sync('empty', body), { status: 400, body: { error: { message } } });
  t.same(await namesIn('empty'), []);
});

t.test('a bad declaration or job set is refused by name', async (t) => {
  const cases = [
    [{ tasks: { q: {} } }, /"tasks" names the task "q"/],
    [{ tasks: { p: { priority: 10 } } }, /task "p": priority/],
    [{ tasks: { p: { attempts: 1 } } }, /task "p" is invalid: there is no field attempts/],
    [{ tasks: { p: { cron: '0 3 * * *' } } }, /task "p" is invalid: there is no field cron/],
    [{ tasks: { p: { computed: ['priority'] } } }, /task "p" is invalid: computed/],
    [{ tasks: { p: { key: 'k', computed: ['key'] } } }, /task "p": key has a value and is in "computed"/],
    [{ tasks: { p: { debounce: { delayMs: 5 } } } }, /task "p": .*debounce/],
    [{ tasks: { p: null } }, /task "p" is invalid/],
    [{ jobs: { j: { processor: 'p' } } }, /add "jobSet"/],
    [{ jobSet: '' }, /jobSet/],
    [{ jobSet: 'web', jobs: { bad: { processor: 'p', priority: 10 } } }, /job "bad": priority/],
  ] as const;
  for (const [fields, message] of cases) {
    t.match(await post('/apps/bad/workers', { processors: ['p'], ...fields }), { error: { code: 'INVALID', message } });
  }
});

t.test('a run whose arguments a worker refuses goes to another worker, without an attempt', async (t) => {
  const { id } = await post('/apps/refused/runs', { processor: 'p' });
  const logIn = async () => `/workers/${(await post('/apps/refused/workers', { processors: ['p'] })).id}`;
  const take = async (worker: string) => (await post(`${worker}/take`, {})).runs[0];
  const refusal = { error: 'no such field', final: true, refusesArguments: true };
  const first = await logIn();
  const { leaseToken } = await take(first);
  const second = await logIn();
  for (const wrong of [{ result: 1 }, { error: 'busy', throttle: true }]) {
    const answer = await post(`${first}/reports`, { leaseToken, refusesArguments: true, ...wrong });
    t.match(answer, { error: { code: 'INVALID', message: /"refusesArguments" needs an error/ } });
  }
  await post(`${first}/reports`, { leaseToken, ...refusal });
  const again = await take(second);
  t.has(again, { id, attempt: 1 });
  await post(`${second}/reports`, { leaseToken: again.leaseToken, ...refusal });
  t.has((await ask('GET', `/runs/${id}`)).body, { state: 'DEAD', error: 'no such field' });
});

t.test("a worker's start undoes a change of its job, but its next login doesn't", async (t) => {
  const jobs = { j: { processor: 'p', cron: '0 3 1 1 *' } };
  const logIn = (more = {}) =>
    post('/apps/brought/workers', { processors: ['p'], resumable: true, jobSet: 'web', jobs, ...more });
  const stored = async () => (await ask('GET', '/apps/brought/jobs/j')).body;
  const { id } = await logIn();
  t.has(await stored(), { cron: '0 3 1 1 *', set: 'web' });
  await ask('PATCH', '/apps/brought/jobs/j', { body: { cron: '0 4 1 1 *' } });
  t.match(await logIn({ resumes: { id, running: [] } }), { id: String });
  t.has(await stored(), { cron: '0 4 1 1 *' });
  await logIn();
  t.has(await stored(), { cron: '0 3 1 1 *' });
});

t.test('a login declares the same as a task in Node.js', async (t) => {
  const none = (): undefined => undefined;
  const declared = declarationOf(
    task({
      ...{ app: 'a', name: 'p', run: none, retry: { attemptsMax: 14 }, concurrency: 2, idempotencyKey: 'k' },
      ...{ labels: none, signals: { b: z.null(), a: z.null() } },
    }),
  );
  const body = {
    attemptsMax: 14,
    concurrency: 2,
    timeoutMs: null,
    idempotencyKey: 'k',
    computed: ['labels', 'labels'],
    signals: ['a', 'b', 'a'],
  };
  t.same(checkedDeclarations('a', { p: body }, ['p']), [{ ...declared }]);
  const debounced = { debounce: { delayMs: 5 }, computed: ['key', 'debounce'], schema: { type: 'null' } };
  t.has(checkedDeclarations('a', { p: debounced }, ['p']), [
    { computed: ['debounce', 'key'], debounce: { key: '', delayMs: 5 }, schema: '{"type":"null"}' },
  ]);
});

t.test("a caller can switch settings off, and a task's default value is no setting", async (t) => {
  const body = { rate: null, key: null, priority: 0, attemptsMax: 14 };
  t.strictSame(
    markedOrigins(
      workOf({ ...body, fromTask: ['key', 'priority', 'attemptsMax'], switchedOff: ['timeoutMs', 'overlap'] }),
    ),
    {
      inherited: Bit.key | Bit.attemptsMax,
      explicit: Bit.timeoutMs | Bit.overlap,
    },
  );
});
