import type { TaskdClient } from '../../../src/client/client.js';
import { keptBytesMax, keptRunsMax } from '../../../src/client/jobs/own-runs.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import { asEncoded } from '../../../src/model/values/encoded.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { type FakeNetwork, open } from './fake-network.js';
import { scripted } from './scripted-runs.js';

/** The fake log stores each record at the time 5. */
const ended = (run: number, result: string): taskd.RunView.$Properties => ({
  shard: 3,
  run,
  createdMs: 5,
  state: taskd.RunState.SUCCEEDED,
  result: Buffer.from(JSON.stringify(result)),
});
/** Ends each wait at once. Only those for own runs get an answer. */
const answering =
  (answer: (run: number) => taskd.RunView.$Properties | null) =>
  ({ added }: taskd.PollWaitsRequest) => ({
    outcomes: added.map(({ id, ownRun }) => ({ id, ended: ownRun == null ? null : answer(ownRun) })),
  });
const handlers = {
  'scheduler.getRun': ({ run }: taskd.GetRunRequest) => ({ run: ended(run, 'alone') }),
  'scheduler.pollWaits': answering((run) => ended(run, 'batched')),
};

async function submit(client: TaskdClient, count: number, given?: unknown): Promise<string[]> {
  const runs = Array.from({ length: count }, () => client.runs.submit('shop', { processor: 'p', arguments: given }));
  return (await Promise.all(runs)).map(({ id }) => id);
}

async function values(client: TaskdClient, network: FakeNetwork, ids: readonly string[]): Promise<unknown[]> {
  const results = Promise.all(ids.map((id) => client.runs.result(id)));
  await network.clock.settle();
  return (await results).map(({ value }) => value);
}

/** The own runs in each call. */
const batchesOf = ({ asked }: FakeNetwork): number[][] =>
  asked
    .filter(({ name }) => name === 'scheduler.pollWaits')
    .map(({ request }) => (request as taskd.PollWaitsRequest).added.flatMap(({ ownRun }) => ownRun ?? []))
    .filter(({ length }) => length > 0);

t.test('runs that are awaited together share calls', async (t) => {
  const { client, network } = open(handlers);
  t.same(new Set(await values(client, network, await submit(client, 1_250))), new Set(['batched']));
  t.same(
    batchesOf(network).map(({ length }) => length),
    [1_000, 250],
  );
});

t.test('a run has its arguments as they were submitted', async (t) => {
  const { client, network } = open(handlers);
  const given = Uint8Array.of(1, 2);
  const [id] = await submit(client, 1, given);
  given.fill(9);
  const result = client.runs.result(id!);
  await network.clock.settle();
  t.match(await result, { value: 'batched', arguments: Uint8Array.of(1, 2) });
});

t.test('the kept arguments are not used for another, an erased or a restarted run', async (t) => {
  const changes = [{}, { createdMs: 6 }, { isErased: true }, { restarts: 1 }];
  const { client, network } = open({
    ...handlers,
    'scheduler.pollWaits': answering((run) => (run === 44 ? null : { ...ended(run, 'batched'), ...changes[run - 40] })),
  });
  t.same(await values(client, network, await submit(client, 5)), ['batched', 'alone', 'alone', 'alone', 'alone']);
});

t.test('a client that awaits too few of its runs keeps none, until it awaits one', async (t) => {
  const large = asEncoded(new Uint8Array(64 * 1024));
  for (const [count, given] of [[keptRunsMax], [keptBytesMax / large.length, large]] as const) {
    const { client, network } = open(handlers);
    const ids = await submit(client, count + 2, given);
    t.same(await values(client, network, [ids[0]!, ids.at(-1)!]), ['alone', 'alone']);
    t.same(await values(client, network, await submit(client, 1, given)), ['batched']);
  }
});

t.test('a run is not batched if its arguments can change, or if the timeout is short', async (t) => {
  for (const [settings, timeoutMs, expected] of [
    [{}, 60_000, 1],
    [{}, 2_000, 0],
    [{ debounce: { key: 'k', delayMs: 1_000 } }, 60_000, 0],
    [{ arguments: 'x'.repeat(100_000) }, 60_000, 1],
  ] as const) {
    const { runs, network, finish } = scripted({ ...handlers, 'scheduler.findRun': () => ({ run: 40 }) });
    const { id } = await runs.submit('shop', { processor: 'p', ...(settings as object) });
    await finish(runs.result(id, timeoutMs));
    t.equal(batchesOf(network).length, expected);
  }
});

t.test('runs of different shards do not share a batch', async (t) => {
  const { runs, requests, finish } = scripted({
    ...handlers,
    'scheduler.resolveApp': ({ app }: taskd.ResolveAppRequest) => ({
      shard: app.length,
      jobsTopicId: 9,
      rules: replayRulesNewest,
    }),
  });
  const ids: string[] = [];
  for (const app of ['a', 'bb', 'a']) ids.push((await runs.submit(app, { processor: 'p' })).id);
  await finish(Promise.all(ids.map((id) => runs.result(id))));
  t.has(requests('scheduler.pollWaits'), [
    { shard: 1, added: [40, 42].map((ownRun) => ({ jobsTopicId: 9, ownRun })) },
    { shard: 2, added: [{ jobsTopicId: 9, ownRun: 41 }] },
  ]);
});
