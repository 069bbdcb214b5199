import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { scripted, view } from './scripted-runs.js';

const app = { shard: 3, appId: 7, jobsTopicId: 9 };

t.test('a list of a split app continues behind any run, also if creation times are equal', async (t) => {
  const newestFirst = [30, 20].flatMap((createdMs) =>
    [4, 3, 2].flatMap((shard) =>
      [1, 0].map((i) => ({ shard, createdMs, run: 10 * createdMs - 2 * shard + i, dueMs: 99 - createdMs })),
    ),
  );
  const { runs } = scripted({
    'scheduler.getRun': ({ run }: taskd.GetRunRequest) => ({ run: newestFirst.find((each) => each.run === run) }),
    'scheduler.listRuns': ({ shard, before, beforeMs, countMax }: taskd.ListRunsRequest) => ({
      extraShards: shard === 3 ? [2, 4] : [],
      runs: newestFirst
        .filter((each) => each.shard === shard && each.run < (before ?? 999) && each.createdMs < (beforeMs ?? 999))
        .slice(0, countMax),
    }),
  });
  const ids = newestFirst.map(({ shard, run }) => `${shard}:${run}`);
  const list = async (filter: object) => (await runs.list('shop', filter)).map(({ id }) => id);
  t.same(await list({}), ids);
  t.same(await list({ limit: 0 }), []);
  for (const [i, before] of ids.entries()) t.same(await list({ before, limit: 5 }), ids.slice(i + 1, i + 6), before);
});

t.test('each page has the whole filter, a new time limit, and room only for the missing runs', async (t) => {
  for (const [method, filter, fields, counts] of [
    ['scheduler.listRuns', {}, {}, [1_000, 999, 998]],
    ['scheduler.listRuns', { limit: 1_001 }, {}, [1_000, 1_000, 999]],
    ['scheduler.failedRuns', { failure: '0000000000ff', limit: 2 }, { failure: 255 }, [2, 1]],
  ] as const) {
    const { runs, network, requests } = scripted({
      [method]: ({ before }: taskd.ListRunsRequest) => {
        network.clock.ms += 6_000;
        const run = before! - 1;
        return { runs: [view(run, 'TIMED_OUT')], nextBefore: run > 6 ? run : null };
      },
    });
    await runs.list('shop', { ...filter, job: 'daily', states: ['TIMED_OUT'], before: '3:9' });
    const same = { ...app, ...fields, job: 'daily', states: [taskd.RunState.TIMED_OUT] };
    t.same(
      requests(method),
      counts.map((countMax, i) => ({ ...same, countMax, before: 9 - i })),
    );
  }
});
