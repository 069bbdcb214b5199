import { BatchClass } from '../../../../../src/storage/batch/header.js';
import t from '../../../../support/tap.js';
import { appId, encode, Harness } from '../harness.js';

t.test('a page checks a limited number of runs, and the next pages find the rest', (t) => {
  const h = new Harness();
  h.append([encode.submit({ appId: 8 }), encode.submit({ appId: 8 })], BatchClass.CLIENT);
  const others = Array.from({ length: 50_000 }, () => encode.submit({}));
  for (let i = 0; i < 3; i++) h.append(others, BatchClass.CLIENT);
  const found: number[] = [];
  let pages = 0;
  for (let before: number | undefined; ; pages++) {
    const page = h.core.views.runs({ appId: 8, states: [], job: '', before, max: 10 });
    found.push(...page.runs.map(({ run }) => run));
    if (page.nextBefore === undefined) break;
    before = page.nextBefore;
  }
  t.same(found, [2, 1]);
  t.ok(pages > 0, 'one page does not check all runs');
  t.same(h.core.views.runs({ appId: 7, states: [], job: '', before: 10, max: 4 }).nextBefore, 6);
  t.end();
});

t.test('a run counts as ready while its lease is written, and while it waits at a worker', (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker('w', { startsByHand: true });
  const run = h.append([encode.submit({})], BatchClass.CLIENT);
  const waiting = { ready: 1, running: 0, earliestDueMs: h.wallMs };
  const lease = h.core.decide(h.wallMs, h.nowMs);
  t.match(h.core.views.run(run)?.waitReason, { code: 'leaseStored' });
  t.has(h.core.views.stats(appId), waiting);
  t.equal(h.core.views.stats(appId + 1).earliestDueMs, undefined, 'it does not count for another app');
  h.append(lease, BatchClass.OWNER);
  t.match(h.core.views.run(run)?.waitReason, { code: 'slot', worker: 'w', deadlock: undefined });
  t.has(h.core.views.stats(appId), waiting);
  t.equal(h.core.views.stats(appId + 1).earliestDueMs, undefined);
  h.core.started(session, [h.dispatch().number]);
  t.has(h.core.views.stats(appId), { ready: 0, running: 1 });
  t.equal(h.core.views.stats(appId).earliestDueMs, undefined);
  t.end();
});

t.test('a broadcast without a worker counts as due, for alarms and metrics', async (t) => {
  const h = new Harness();
  h.acquire();
  h.client(encode.submit({ policy: { broadcast: true } }));
  t.same([...h.core.facts.queues()], [{ appId, processor: 'p', ready: 1, oldestDueMs: h.nowMs, hasWorker: false }]);
  t.equal(h.core.views.stats(appId).earliestDueMs, h.nowMs);
});
