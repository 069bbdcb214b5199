import type { ApiCall } from '../../../src/admin/http/route.js';
import { runLogRoutes } from '../../../src/admin/http/routes/run-logs.js';
import type { ControlClient } from '../../../src/admin/operations/control-client.js';
import { fakeClient, logLines } from '../../support/fake-control-client.js';
import t from '../../support/tap.js';

const [route] = runLogRoutes;

t.test('the route returns a page of log lines with their text unchanged', async (t) => {
  const calls: unknown[][] = [];
  const ask = (client: ControlClient, query: object): Promise<unknown> =>
    route!.handle({ client, path: { id: '3:17' }, query: route!.query!.parse(query) } as unknown as ApiCall);
  const answer = await ask(fakeClient(calls), { after: '5', waitMs: '1000' });
  t.match(calls, [['runs.logPage', '3:17', { after: '5', waitMs: 1_000 }]]);
  t.match(answer, { next: '7', lines: [{ text: logLines[0]!.text, progress: null }, { progress: 0.5 }] });
  t.same(route!.answer!.parse(answer), answer, 'the answer matches its description');

  const client = fakeClient(calls);
  const logPage = async () => ({ lines: [], next: '9', isComplete: true });
  t.same(await ask({ ...client, runs: { ...client.runs, logPage } }, {}), { lines: [], next: null });
  t.throws(() => route!.query!.parse({ waitMs: '60000' }));
});
