import { notReady } from '../../../../src/base/errors.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { answerSearchRuns } from '../../../../src/roles/scheduler/queries/search-runs.js';
import t from '../../../support/tap.js';

/** Searches an empty shard, which is in this state once the search has read its log. */
function search(state: string): Promise<unknown> {
  const driver = {
    shard: 0,
    state: 'active',
    staleGuard: {},
    isHistoryBehind: () => false,
    notOwner: () => notReady('another scheduler owns the shard', 0),
    core: { views: { unprepared: () => ({}) }, search: { step: () => ({ runs: [], hasHidden: false }) } },
    records: {
      async all() {
        driver.state = state;
        return [];
      },
    },
  };
  const whenApplied = (_driver: unknown, _atLeast: unknown, _call: unknown, then: () => void) => then();
  const services = { apps: { assertReady() {} }, queries: { whenApplied, clock: { monotonicMs: () => 0 } } };
  const request = new taskd.SearchRunsRequest({ filter: new taskd.RunFilter() });
  return new Promise((reply, fail) =>
    answerSearchRuns(services as never, driver as never, request, { peer: {}, reply, fail } as never),
  );
}

t.test('a scheduler that loses its shard during a search gives no answer, which could lack ended runs', async (t) => {
  t.match(await search('active'), { runs: [] });
  await t.rejects(search('following'), /another scheduler owns/);
});
