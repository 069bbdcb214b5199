import { Spreader } from '../../../src/client/jobs/spreader.js';
import type { App } from '../../../src/link/schedulers.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';
import { failure, inTurn } from './scripted-runs.js';

const mark = { topicId: 1, partition: 0, offset: 7, appendMs: 70, startId: 5 };
const app: App = { name: 'shop', appId: 7, shard: 3, jobsTopicId: 9, mark };

/** A spreader that has just learnt of two extra shards. It gets `later` if it asks again. */
async function split(later: object = {}, locateIn = async () => {}) {
  const clock = new ManualClock();
  const answer = inTurn({ shards: [4, 5], processors: ['p'], offset: 8, appendMs: 80 }, later);
  const spreader = new Spreader(clock, { ask: async () => answer(), locateIn } as never);
  const target = (more: object = {}): App => spreader.target(app, { processor: 'p', ...more });
  const shards = (more?: object) => [...new Set(Array.from({ length: 768 }, () => target(more).shard))].sort();
  shards();
  await clock.settle();
  return { clock, target, shards };
}

t.test('only runs that are due, have no policy but labels, and have workers everywhere are spread', async (t) => {
  const { shards } = await split();
  for (const more of [{}, { delayMs: 0 }, { policy: { labels: [{ key: 'a', value: 'b' }] } }])
    t.same(shards(more), [3, 4, 5]);
  for (const more of [{ delayMs: 1 }, { runAtMs: 0 }, { policy: { key: 'k' } }, { processor: 'q' }])
    t.same(shards(more), [3]);
});

t.test('runs stay in the home shard while an extra shard lacks the newest rules', async (t) => {
  const { shards } = await split({}, () => Promise.reject(failure('NOT_READY')));
  t.same(shards(), [3]);
});

t.test('the shard changes after 10 ms, and an extra shard has the mark of the split', async (t) => {
  const { clock, target } = await split();
  const extra = (shard: number) => ({ ...app, shard, mark: { ...mark, offset: 8, appendMs: 80, startId: undefined } });
  for (const [ms, expected] of [
    [0, extra(4)],
    [9, extra(4)],
    [10, extra(5)],
    [20, app],
  ] as const) {
    clock.ms = ms;
    t.same(target(), expected);
  }
});

t.test('runs return to the home shard 2 s after a merge, or after 10 s without an answer', async (t) => {
  for (const [later, lastMs] of [
    [{ shards: [], processors: ['p'] }, 2_000],
    [failure('DEADLINE'), 10_000],
  ] as const) {
    const { clock, shards } = await split(later);
    await clock.advance(lastMs);
    t.same(shards(), [3, 4, 5]);
    await clock.advance(1);
    t.same(shards(), [3]);
  }
});
