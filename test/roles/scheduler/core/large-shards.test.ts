import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { chunkRows } from '../../../../src/roles/scheduler/core/containers/chunk-list.js';
import { OptionalColumn } from '../../../../src/roles/scheduler/core/containers/columns.js';
import { OffsetIndex } from '../../../../src/roles/scheduler/core/containers/offset-index.js';
import { JobTable } from '../../../../src/roles/scheduler/core/tables/jobs/job-table.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness, Outcome, RunState } from './harness.js';

t.test('pages of jobs have each job in force once, by name', async (t) => {
  const jobs = new JobTable();
  const names: string[] = [];
  for (let i = 0; i < 3_000; i++) {
    const job = jobs.ensure(appId, `job-${i}`);
    if (i % 5 > 0) jobs.define(job, new taskd.JobPut(), i);
    if (i % 7 === 0) jobs.delete(job);
    if (job.isInForce) names.push(job.name);
  }
  const found: string[] = [];
  for (let i = 0; i < 30; i++) found.push(...jobs.list(appId, found.at(-1) ?? '', 100).map(({ name }) => name));
  t.same(found, names.sort());
});

t.test('a job keeps each byte of its arguments', async (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  const bytes = Uint8Array.from({ length: 256 }, (_, i) => i);
  h.client(encode.put({ cron: 'every 1000', arguments: bytes }));
  h.pass(1_000, [session]);
  t.same([...h.dispatch().arguments!], [...bytes]);
  t.same([...h.core.views.job(appId, 'j')!.arguments], [...bytes]);
});

t.test('a job that catches up continues when its waiting run starts', async (t) => {
  const h = new Harness();
  h.acquire();
  h.client(encode.put({ cron: 'every 1000', jobPolicy: { missed: taskd.Missed.MISSED_ALL } }));
  h.nowMs += 10_000;
  h.settle();
  t.match(h.core.views.job(appId, 'j'), { fires: 1, skipped: 0 });
  const session = h.worker();
  const { run, token } = h.dispatch();
  t.match(h.core.views.job(appId, 'j'), { fires: 2, skipped: 0 });
  h.report(session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
  t.match(h.core.views.job(appId, 'j'), { fires: 3, skipped: 0 });
});

t.test('dead letters are paged by id, in whatever order they have failed', async (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  const leases = [0, 1, 2].map(() => {
    h.client(encode.submit({ retry: { attemptsMax: 1 } }));
    return h.dispatch();
  });
  for (const i of [1, 2, 0])
    h.report(session, { run: leases[i]!.run, token: leases[i]!.token, outcome: Outcome.OUTCOME_FAILED });
  const filter = { appId, states: [RunState.DEAD], job: '', max: 2 };
  const first = h.core.views.runs({ ...filter, before: undefined });
  const second = h.core.views.runs({ ...filter, before: first.nextBefore });
  t.same(
    [...first.runs, ...second.runs].map(({ run }) => run),
    leases.map(({ run }) => run).reverse(),
  );
  t.equal(second.nextBefore, undefined);
});

t.test('the statistics of all apps equal those of each app', async (t) => {
  const h = new Harness();
  h.acquire();
  h.worker('w', { startsByHand: true });
  h.client(encode.submit({}));
  h.append([encode.submit({ appId: 8 })], BatchClass.CLIENT);
  const all = new Map(h.core.views.allStats());
  t.same(all, new Map([appId, 8].map((id) => [id, h.core.views.stats(id)])));
  t.match(all.get(appId), { ready: 1, running: 0, workers: { length: 1 } });
  t.same(all.get(8)!.workers, []);
});

t.test('a walk of the index merges full pages with scattered runs', async (t) => {
  const index = new OffsetIndex();
  const offsets = Array.from({ length: 20_000 }, (_, i) => i + 1);
  for (const offset of offsets) index.set(offset, offset);
  const isKept = (offset: number): boolean => offset % 1_000 === 0 || (offset > 9_000 && offset < 10_000);
  for (const offset of offsets) if (!isKept(offset)) index.delete(offset);
  const found: number[] = [];
  index.walkDown(15_000, (row) => found.push(row) > 0);
  t.same(found, offsets.filter((offset) => isKept(offset) && offset < 15_000).reverse());
});

t.test('an optional column has only the rows that were set', async (t) => {
  const column = new OptionalColumn();
  column.set(3 * chunkRows, 0);
  column.set(5, 2 ** 41);
  column.set(6, 1);
  column.delete(6);
  const rows = [5, 6, chunkRows + 5, 3 * chunkRows, 9 * chunkRows];
  t.strictSame(
    rows.map((row) => column.get(row)),
    [2 ** 41, undefined, undefined, 0, undefined],
  );
});
