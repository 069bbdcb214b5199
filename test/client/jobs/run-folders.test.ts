import { isFromLostLog, RunFolders } from '../../../src/client/jobs/run-folders.js';
import type { App } from '../../../src/link/schedulers.js';
import t from '../../support/tap.js';

t.test("a run that is older than this client's submission with its id is from a lost log", async (t) => {
  const folders = new RunFolders();
  const app = { shard: 0, jobsTopicId: 1 } as App;
  folders.add(app, { offset: 10, appendTimestampMs: 50_000 });
  folders.add(app, { offset: 20, appendTimestampMs: 40_000 });
  const isLost = (run: number, createdMs: number) => isFromLostLog(run, createdMs, folders.of(0, run));
  t.ok(isLost(10, 30_000));
  t.notOk(isLost(20, 40_000), 'the clock was set back between two submissions');
  t.notOk(isLost(15, 30_000), "another client's run");
  t.notOk(isLost(5, 30_000), 'an earlier run');
});

t.test('an id belongs to the newest folder that can have it, in whatever order runs are acknowledged', async (t) => {
  const folders = new RunFolders();
  const add = (jobsTopicId: number, offset: number): void =>
    folders.add({ shard: 0, jobsTopicId } as App, { offset, appendTimestampMs: 10 * offset });
  for (const offset of [1, 9]) add(1, offset);
  for (const offset of [5, 7, 3]) add(2, offset);
  const owners = () => [2, 3, 4, 7, 8, 10].map((run) => folders.of(0, run)?.jobsTopicId);
  t.same(owners(), [1, 2, 2, 2, 1, undefined]);
  t.equal(folders.of(1, 5), undefined);
  const [older, newer] = [folders.of(0, 1)!, folders.of(0, 5)!];
  t.has(newer, { from: 3, to: 7, fromMs: 30, toMs: 70 });
  t.same([folders.before(older), folders.before(newer)], [[], [{ shard: 0, range: older }]]);
  newer.isLeft = true;
  t.same(owners(), [1, 2, 1, 2, 1, undefined], "a folder that the broker has left keeps only this client's ids");
});
