import { freePort } from '../../../scripts/support/programs.js';
import { silentLogger } from '../../../src/base/logger.js';
import { Callbacks } from '../../../src/processors/http/callbacks.js';
import type { DetachedReports } from '../../../src/worker/detached-reports.js';
import { answersToLargeBody } from '../../support/large-bodies.js';
import t from '../../support/tap.js';

t.test('a callback that is too large is refused at once', async (t) => {
  const port = await freePort();
  const reports = { prepare: async () => ({ jobsTopicId: 1, createdMs: 1 }) } as unknown as DetachedReports;
  const callbacks = new Callbacks(
    { app: 'shop', key: 'key', baseUrl: `http://127.0.0.1:${port}` },
    reports,
    silentLogger,
  );
  await callbacks.listen({ host: '127.0.0.1', port });
  t.teardown(() => callbacks.close());
  const url = await callbacks.urlFor({ runId: '1:1', leaseToken: 1 });
  for (const answer of await answersToLargeBody(url, 2 ** 24)) t.match(answer, /^HTTP\/1.1 413 .*shorter result/s);
});
