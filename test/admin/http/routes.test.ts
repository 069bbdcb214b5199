/** What routes do beyond passing their options on: special values, and options that don't go together. */
import { RunsAhead } from '../../../src/admin/http/runs-ahead.js';
import { openStage } from '../../support/options/stage.js';
import { takenRun } from '../../support/options/table/hooks.js';
import { spy } from '../../support/spy.js';
import t from '../../support/tap.js';

const stage = await openStage(t);
const { http } = stage;

t.test('null and an empty list restore defaults', async (t) => {
  const path = '/apps/resets/jobs/j';
  const { delaysMs } = await http('PUT', path, { processor: 'p' });
  await http('PATCH', path, { arguments: 1, delaysMs: [5] });
  t.has(await http('PATCH', path, { arguments: null, delaysMs: [] }), { arguments: null, delaysMs });
  t.equal((await stage.client.jobs.get('resets', 'j')).arguments.length, 0);

  const instances = '/services/taskd.broker/instances';
  const instance = `${instances}/${(await http('GET', instances)).instances[0].instanceId}`;
  await http('PATCH', instance, { weight: 7 });
  t.equal((await http('PATCH', instance, { weight: null })).weight, null);
});

t.test('a graph has afterAny, and follows the jobs of other apps', async (t) => {
  const [first, second] = ['first', 'second'].map((job) => ({ app: 'depot', job }));
  await http('PUT', '/apps/depot/jobs/first', { processor: 'p' });
  await http('PUT', '/apps/depot/jobs/second', { processor: 'p', after: ['first'], sharedWith: ['shop'] });
  await http('PUT', '/apps/shop/jobs/third', { processor: 'p', after: [second], afterAny: true });
  t.has(await http('GET', '/apps/shop/graph'), {
    jobs: [{ job: 'third', after: [second], afterAny: true }, { ...second, after: [first] }, first],
    isCut: false,
  });
});

t.test('requests for records say what was not done', async (t) => {
  await http('POST', '/topics/orders', { partitions: 1 });
  const store = (...records: object[]) => http('POST', '/topics/orders/records', { records });
  await t.rejects(store({ partition: 5 }), /INVALID/);
  await t.rejects(store({ value: 'a' }, { partition: 5 }), /OUTCOME_UNKNOWN.*1 of 2 records were stored/);
  await t.rejects(http('GET', '/topics/orders/records?partition=0&offset=1&since=2020-01-01T00:00Z'), /not both/);
  const [{ delayedId }] = (await store({ value: 'b', delayMs: 3_600_000 })).records;
  await http('DELETE', `/delayed/${delayedId}`);
  await t.rejects(http('DELETE', `/delayed/${delayedId}`), /nothing to cancel/);
});

t.test("a worker's steps are checked, and its wish for runs ahead is noted", async (t) => {
  const { post, worker } = await takenRun(stage, { app: 'steps' });
  await t.rejects(post('steps', { name: 'a', retryAfterMs: 1 }), /need an error/);
  await t.rejects(post('sleeps', { name: 'a', until: '2999-01-01T00:00:00Z' }), /at most 10 years/);
  t.has(await post('steps', { name: 'a', error: '' }), { state: 'failed', error: 'failed without a message' });
  const errorFields = { message: 'no', status: 402, cause: { message: 'empty' } };
  t.has(await post('steps', { name: 'b', error: 'no', errorFields }), { errorFields });
  const wishes: number[] = [];
  spy(t, RunsAhead.prototype, 'want', (_, count) => wishes.push(count));
  await http('POST', `/workers/${worker}/exchange`, { ahead: 5, waitMs: 0 });
  t.same(wishes, [5]);
});

t.test('without security, everybody is an administrator', async (t) => {
  t.same(await http('GET', '/session'), { rights: ['admin'] });
  await t.rejects(http('POST', '/session', { token: 'any' }), /security is off/);
});

t.test('an unknown right is refused', async (t) => {
  for (const path of ['/tokens', '/sign-in/links']) {
    await t.rejects(http('POST', path, { name: 'ann', rights: ['fly'] }), /not a valid right/);
  }
});

t.test('a large payload is answered whole, whatever the name of its app', async (t) => {
  const large = 'x'.repeat(2 ** 20);
  const app = encodeURIComponent('my "Zürich" \\ 100%');
  const { id } = await http('POST', `/apps/${app}/runs`, { processor: 'p', arguments: large });
  t.ok((await http('GET', `/runs/${id}`)).arguments === large);
  const worker = await http('POST', `/apps/${app}/workers`, { processors: ['p'] });
  t.ok((await http('POST', `/workers/${worker.id}/take`, {})).runs[0].arguments === large);
});

t.test('a bulk action on an empty group of failures does nothing', async (t) => {
  await http('PUT', '/apps/healthy/limits', {});
  t.has(await http('POST', '/apps/healthy/bulk/runs', { action: 'replay', failure: '000000000001' }), {
    matched: 0,
    next: null,
  });
});
