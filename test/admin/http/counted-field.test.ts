/** The later steps of a bulk action take only what the first one has counted. */
import { formatCounted, parseCounted } from '../../../src/admin/http/counted-field.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { NonRetryable, task, Worker } from '../../../src/worker/worker.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const server = await openHttpServer(t, { isProtected: true });
const servers = await server.invite('admin');
const headers = { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(servers)![1]}` };
const client = new TaskdClient({ servers });
t.teardown(() => client.close());
const step = async (path: string, body: object) => (await server.ask('POST', `/apps/${path}`, { headers, body })).body;

t.test('a purge leaves the older runs that have died since the count, and counts those that are gone', async (t) => {
  const fail = (): Promise<never> => Promise.reject(new NonRetryable('no'));
  const worker = new Worker({ servers, app: 'shop', logger: silentLogger, processors: { fail } });
  await worker.start();
  t.teardown(() => worker.stop());
  const submit = async (delayMs: number) => (await client.runs.submit('shop', { processor: 'fail', delayMs })).id;
  const [late, first, second] = [await submit(3_600_000), await submit(0), await submit(0)];
  await Promise.all([client.runs.result(first), client.runs.result(second)]);
  const { matched, next } = await step('shop/bulk/runs', { action: 'purge', dryRun: true });
  await client.runs.retryNow(late);
  await Promise.all([client.runs.result(late), client.dead.purge(second)]);
  t.match([matched, await step('shop/bulk/runs', next)], [2, { done: 1, skipped: 1, remaining: 0, next: null }]);
  t.match(await client.dead.list('shop'), [{ id: late }]);
});

t.test('a removal leaves the jobs that were created since the count', async (t) => {
  await client.jobs.put('jobs', 'counted', { processor: 'p' });
  const { next } = await step('jobs/bulk/jobs', { action: 'remove', dryRun: true });
  await client.jobs.put('jobs', 'later', { processor: 'p' });
  t.match(await step('jobs/bulk/jobs', next), { done: 1, next: null });
  t.match(await client.jobs.list('jobs'), [{ name: 'later' }]);
});

t.test('an action fails if the count has missed a run, although that has got its labels since', async (t) => {
  const send = task({ app: 'mail', name: 'send', labels: (tenant: string) => ({ tenant }), run() {} });
  const start = async (): Promise<Worker> => {
    const worker = new Worker({ servers, tasks: [send], logger: silentLogger });
    t.teardown(() => worker.stop());
    return worker.start().then(() => worker);
  };
  await (await start()).drain();
  const { id } = await client.runs.submit('mail', { processor: 'send', arguments: 'acme' });
  const body = { action: 'erase', labels: { tenant: 'acme' } };
  const { matched, next } = await step('mail/bulk/runs', { ...body, dryRun: true });
  await start();
  await client.runs.result(id);
  const error = { code: 'CONFLICT', done: 0, remaining: 0, unpreparedTasks: ['send'] };
  t.match([matched, await step('mail/bulk/runs', next)], [0, { error }]);
  t.match(await step('mail/bulk/runs', body), { done: 1, next: null });
});

t.test('the field is short, and a damaged one is refused', async (t) => {
  const ids = Array.from({ length: 10_000 }, (_, i) => `${i % 2}:${5 * i}`);
  const text = formatCounted('runs', { ids, missedTasks: ['send'] });
  t.ok(text.length < 1_000);
  const parsed = parseCounted('runs', text);
  t.same([parsed.ids.toSorted().join(), parsed.missedTasks], [ids.toSorted().join(), ['send']]);
  for (const damaged of ['', text.slice(0, -5), formatCounted('jobs', { ids: ['a'], missedTasks: [] })])
    t.throws(() => parseCounted('runs', damaged), { code: ErrorCode.INVALID });
});
