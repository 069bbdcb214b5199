import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const server = await openHttpServer(t);
const post = async (path: string, body: object = {}) => (await server.ask('POST', path, { body })).body;

t.test("an HTTP worker's branch that keeps failing is counted, and its run shows the warning", async (t) => {
  const { id } = await post('/apps/shop/runs', { processor: 'p' });
  const worker = `/workers/${(await post('/apps/shop/workers', { processors: ['p'], steps: true })).id}`;
  const error = async (): Promise<string | null> => (await server.ask('GET', `/runs/${id}`)).body.error;
  const seen: unknown[] = [];
  for (const warning of ['first', 'second', 'third']) {
    const [{ leaseToken, lateFailures }] = (await post(`${worker}/take`, { waitMs: 20_000 })).runs;
    seen.push([lateFailures, await error()]);
    await post(`${worker}/waits`, { leaseToken, name: 'approved' });
    await post(`${worker}/suspensions`, { leaseToken });
    await post(`${worker}/wakes`, { leaseToken, busyMs: 0, warning });
  }
  t.strictSame(seen, [
    [undefined, null],
    [1, null],
    [2, 'second'],
  ]);
  await server.ask('DELETE', worker);
});
