import t from '../../../support/tap.js';
import { onStage, range } from '../policy-world.js';

const MIB = 1024 * 1024;

t.test('an erasure by label fails while a low disk keeps forgotten runs out of the history', (t) =>
  onStage(
    async ({ client: { runs, bulk }, worker, elapse, leaveFree }) => {
      const labels = { tenant: 'acme' };
      await Promise.all(range(8).map(() => runs.submit('a', { processor: 'mail', labels })));
      leaveFree(0.9 * MIB);
      await elapse(11_000);
      await worker({ mail() {} });
      await elapse(5_000);
      await t.resolves(runs.searchPage({ app: 'a', labels }), 'a search still answers');
      await t.rejects(bulk.runs('a', 'erase', { labels }), /not in the history yet.*free some space/);
      leaveFree(100 * MIB);
      await elapse(20_000);
      t.match(await (await bulk.runs('a', 'erase', { labels })).apply(), { done: 8 });
    },
    { endedRunsMax: 1, space: { minFreeBytes: MIB, reserveBytesMax: 0 } },
  ),
);
