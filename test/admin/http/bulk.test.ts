import { formatCounted } from '../../../src/admin/http/counted-field.js';
import { nowMs } from '../../support/fake-control-client.js';
import t from '../../support/tap.js';
import { ask, iso, testRows } from './route-rig.js';

const request = 'POST /apps/shop/bulk/runs';
const ids = Array.from({ length: 30 }, (_, i) => `1:${i}`);
const selection = (done: number) => ({ ids, apply: async () => ({ total: 30, done, skipped: 3 }) });
const common = { request, now: () => nowMs, fakes: { 'runs.list': [], 'bulk.runs': selection(5) } };

const pinned = (givenMs: number | undefined, createdMs: number, untilMs: number) => ({
  body: { action: 'replay', ...(givenMs !== undefined && { until: iso(givenMs) }) },
  fakes: { 'runs.list': [{ createdMs }] },
  sent: { 'bulk.runs': ['shop', 'replay', { untilMs }] },
  has: { next: { until: iso(untilMs) } },
});
testRows('a bulk action leaves out later runs, even if "until" is in the future', common, [
  pinned(undefined, 1, nowMs),
  pinned(nowMs + 9, 1, nowMs),
  pinned(nowMs - 9, 1, nowMs - 9),
  pinned(0, 1, 0),
  // The broker's clock is ahead.
  pinned(undefined, nowMs + 5, nowMs + 6),
  pinned(nowMs + 9, nowMs + 5, nowMs + 6),
]);

const pace = { perSecond: 7, stepMs: 8 };
const filter = { states: ['DEAD'], job: 'j', processor: 'p', key: 'k', labels: { a: 'b' } };
const runs = { action: 'purge', ...filter, ...pace, since: iso(1), until: iso(2), diedUntil: iso(90) };
const jobs = { action: 'pause', name: 'a*', processor: 'p', ...pace };
const counts = { matched: 30, sample: ids.slice(0, 20), done: 5, skipped: 3, remaining: 22 };
const counted = (kind: 'jobs' | 'runs') => ({ counted: formatCounted(kind, { ids, missedTasks: [] }) });
testRows('the next step has the same filter and pace, and is no dry run', common, [
  {
    body: { ...runs, dryRun: true },
    sent: { 'bulk.runs': ['shop', 'purge', { ...filter, sinceMs: 1, untilMs: 2, diedUntilMs: 90 }] },
    json: { ...counts, next: { ...runs, ...counted('runs') } },
  },
  { body: runs, fakes: { 'bulk.runs': selection(27) }, json: { ...counts, done: 27, remaining: 0, next: null } },
  { body: { action: 'cancel', states: null }, sent: { 'bulk.runs': ['shop', 'cancel', { untilMs: nowMs }] } },
  {
    request: 'POST /apps/shop/bulk/jobs',
    body: jobs,
    fakes: { 'bulk.jobs': selection(5) },
    json: { ...counts, next: { ...jobs, ...counted('jobs') } },
  },
]);

testRows('only the "until" of the caller is a condition of an erasure', common, [
  { body: { action: 'erase' }, status: 400 },
  { body: { action: 'erase', until: iso(5) }, has: counts },
]);

t.test('a step lasts 2 s, or as long as its search, and changes at least one item', async (t) => {
  /** Each change takes 500 ms. */
  const changed = async (body: object, searchMs: number, call: object = {}): Promise<number> => {
    let ms = 0;
    const apply = async ({ signal, onProgress }: { signal: AbortSignal; onProgress(): void }) => {
      let done = 0;
      for (; done < 30 && !signal.aborted; done++, ms += 500) onProgress();
      return { total: 30, done, skipped: 0 };
    };
    const search = async () => {
      ms += searchMs;
      return { ids, apply };
    };
    const fakes = { 'runs.list': [], 'bulk.runs': search };
    return (await ask({ request, body: { action: 'cancel', ...body }, fakes, call, now: () => ms }))['done'];
  };
  t.equal(await changed({ dryRun: false }, 1_000), 4);
  t.equal(await changed({}, 5_000), 10);
  t.equal(await changed({ stepMs: 1_000 }, 5_000), 2);
  t.equal(await changed({ stepMs: 0 }, 0), 1);
  t.equal(await changed({}, 0, { gone: AbortSignal.abort() }), 0, 'the caller has left');
});
