import { isDeepStrictEqual } from 'node:util';
import { ErrorCode } from '../../../../src/base/errors.js';
import { parseRunId, type RunKey } from '../../../../src/model/run-id.js';
import { dial } from '../../../../src/net/rpc/connection.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { awaitRuns } from '../../../../src/net/wire/methods.js';
import { CopiedCluster } from '../../../sim/older-copy.js';
import t from '../../../support/tap.js';
import { Rig } from '../rig.js';

t.test('a call waits for the first end, declines unknown runs, and leaves no waiter behind', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  t.teardown(() => rig.close());
  const { runs } = rig.client();
  const ids = [
    await runs.submit('shop', { processor: 'p' }),
    await runs.submit('shop', { processor: 'p', arguments: 1 }),
  ];
  const [{ shard, run: slow }, { run: quick }] = ids.map(({ id }) => parseRunId(id)) as [RunKey, RunKey];
  const connection = await dial(rig.runtime, rig.address!, { clientId: 'asker', kind: 'client' });
  t.teardown(() => connection.close());
  const ask = async (asked: number[], waitMs: number): Promise<taskd.AwaitRunsResponse> =>
    (await connection.call(awaitRuns, { shard, runs: asked, waitMs })).message;
  const waiting = ask([slow, slow, quick], 60_000);
  t.match(await ask([slow, quick], 1), { ended: [], declined: [] });
  t.match(await ask([slow, 999], 60_000), { ended: [], declined: [999] });
  await t.rejects(ask(new Array(101).fill(slow), 1), { code: ErrorCode.TOO_LARGE });
  await runs.cancel(ids[1]!.id);
  const cancelled = { run: quick, state: taskd.RunState.CANCELLED, error: /before it started/ };
  t.match(await waiting, { ended: [cancelled], declined: [] });
  t.equal((await waiting).ended[0]!.arguments!.length, 0);
  t.match(await ask([slow, quick], 60_000), { ended: [cancelled] }, 'the record is read from the log');
  t.equal(rig.scheduler!.shardSet!.drivers[shard]!.waiters.count, 0);
});

for (const isApart of [false, true]) {
  t.test(`the client that submitted gets the same runs as any other (scheduler apart: ${isApart})`, async (t) => {
    const cluster = new CopiedCluster(isApart);
    const [own, other] = [cluster.client('own'), cluster.client('other')];
    await cluster.worker('a', (text) => {
      if (text === 'fails') throw new Error('no luck');
      return text.startsWith('long') ? text.repeat(12_000) : text.slice(0, 70_000);
    });
    const submissions = [
      { arguments: 'plain' },
      { arguments: 'keyed', idempotencyKey: 'k', key: 'k', concurrency: 1 },
      { arguments: 'duplicate', idempotencyKey: 'k' },
      { arguments: 'fails', retry: { attemptsMax: 1 } },
      { arguments: 'late', delayMs: 2_500 },
      { arguments: 'parts', parts: 2 },
      { arguments: 'replaced', debounce: { key: 'd', delayMs: 200 } },
      { arguments: 'latest', debounce: { key: 'd', delayMs: 200 } },
      { arguments: 'an artifact'.repeat(7_000) },
      { arguments: 'long result in an artifact' },
      // Together, these results don't fit into one frame.
      ...Array.from({ length: 20 }, () => ({ arguments: 'long.' })),
    ];
    const submitted = await cluster.finish(
      Promise.all(submissions.map((each) => own.runs.submit('a', { processor: 'work', ...each }))),
    );
    const resultsOf = ({ runs }: typeof own) => cluster.finish(Promise.all(submitted.map(({ id }) => runs.result(id))));
    const [batched, alone] = [await resultsOf(own), await resultsOf(other)];
    // tap needs seconds to compare this many bytes.
    const differing = submitted.filter((_, i) => !isDeepStrictEqual(batched[i], alone[i]));
    t.same(differing, []);
  });
}

t.test('a run is awaited through a restart of the server', async (t) => {
  const cluster = new CopiedCluster(false);
  const { runs } = cluster.client('client');
  const { id } = await cluster.finish(runs.submit('a', { processor: 'work', arguments: 'text' }));
  const result = runs.result(id);
  await cluster.elapse(50);
  await cluster.restart();
  await cluster.worker('a', (text) => text);
  t.equal((await cluster.finish(result)).value, 'text');
});
