import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { NonRetryable, Worker } from '../../../src/worker/worker.js';
import { openHttpServer } from '../../support/http-server.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';

t.test('a split app has one group for all its shards, which only its own tokens see', async (t) => {
  const server = await openHttpServer(t, { isProtected: true });
  const [servers, other] = [await server.invite('admin'), await server.invite('submit:other')];
  const get = (path: string, as: string) =>
    server.ask('GET', path, { headers: { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(as)![1]}` } });
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  await client.runs.submit('other', { processor: 'absent' });
  await client.runs.submit('shop', { processor: 'absent' });
  await client.apps.split('shop', 2);
  const fail = (): Promise<never> => Promise.reject(new NonRetryable('no money'));
  const worker = new Worker({ servers, app: 'shop', logger: silentLogger, processors: { fail } });
  await worker.start();
  t.teardown(() => worker.stop());
  const ids: string[] = [];
  while (new Set(ids.map((id) => id.split(':')[0])).size < 2) {
    ids.push((await client.runs.result((await client.runs.submit('shop', { processor: 'fail' })).id)).id);
  }

  let { body } = await get('/failures', servers);
  while (body.unread > 0) ({ body } = await get('/failures', servers));
  t.match(body, { groups: [{ app: 'shop', count: ids.length, partial: false }], total: ids.length });
  const runs = `/apps/shop/runs?failure=${body.groups[0].id}&limit=1000`;
  t.equal((await get(runs, servers)).body.runs.length, Math.min(ids.length, 1_000));

  const headers = { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(servers)![1]}` };
  const step = async (body: object) => (await server.ask('POST', '/apps/shop/bulk/runs', { headers, body })).body;
  const { next } = await step({ action: 'replay', failure: body.groups[0].id, dryRun: true });
  t.equal((await step({ ...next, dryRun: true })).matched, ids.length);
  const diedUntil = new Date((await client.runs.get(ids.at(-1)!)).endedMs).toISOString();
  t.ok((await step({ ...next, diedUntil, dryRun: true })).matched < ids.length, 'the time of death is a condition');

  t.match((await get('/failures', other)).body, { groups: [], total: 0 });
  t.equal((await get('/failures?app=shop', other)).status, 403);
  t.equal((await get(runs, other)).status, 403);
});

t.test('a bulk retry in steps retries each run once, although the runs fail again', async (t) => {
  const server = await openHttpServer(t, { isProtected: true });
  const servers = await server.invite('admin');
  const headers = { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(servers)![1]}` };
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  const fail = (): Promise<never> => Promise.reject(new Error('down'));
  const worker = new Worker({ servers, app: 'shop', logger: silentLogger, processors: { fail } });
  await worker.start();
  t.teardown(() => worker.stop());
  for (let i = 0; i < 3; i++) await client.runs.submit('shop', { processor: 'fail', retry: { delaysMs: [3_600_000] } });
  const allWait = () => poll(async () => (await client.runs.count({ states: ['RETRY_WAIT'] })).total === 3);
  let done = 0;
  for (let body = { action: 'retry', stepMs: 0, perSecond: 10 }; body !== null;) {
    await allWait();
    const step = (await server.ask('POST', '/apps/shop/bulk/runs', { headers, body })).body;
    [body, done] = [step.next, done + step.done];
  }
  t.equal(done, 3);
});
