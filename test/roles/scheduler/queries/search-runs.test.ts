import { ErrorCode } from '../../../../src/base/errors.js';
import { checkedLabels, type Labels } from '../../../../src/model/labels.js';
import { formatRunId, parseRunId } from '../../../../src/model/run-id.js';
import { Principal } from '../../../../src/net/rpc/access.js';
import type { ServerCall } from '../../../../src/net/rpc/service.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { searchRuns } from '../../../../src/net/wire/methods.js';
import { withFreshReads } from '../../../../src/roles/scheduler/queries/fresh-reads.js';
import { answerSearchRuns } from '../../../../src/roles/scheduler/queries/search-runs.js';
import t from '../../../support/tap.js';
import { range } from '../policy-world.js';
import { Rig } from '../rig.js';

type Ask = (request: taskd.ISearchRunsRequest, rights?: string[]) => Promise<taskd.SearchRunsResponse>;

/** `ask` searches the shard of the app `books`. */
async function start(t: { teardown(close: () => unknown): void }) {
  const rig = new Rig();
  await rig.startScheduler();
  t.teardown(() => rig.close());
  const { runs } = rig.client();
  const first = await runs.submit('books', { processor: 'first' });
  const { shard } = parseRunId(first.id);
  const set = rig.scheduler!.shardSet!;
  const ask: Ask = (fields, rights) =>
    new Promise((resolve, fail) => {
      const request = taskd.SearchRunsRequest.decode(taskd.SearchRunsRequest.encode({ ...fields, shard }).finish());
      const reply = (answer: taskd.ISearchRunsResponse): void =>
        resolve(taskd.SearchRunsResponse.decode(taskd.SearchRunsResponse.encode(answer).finish()) as never);
      const peer = { principal: rights && new Principal('token', rights, () => undefined) };
      const call = {
        peer,
        reply,
        fail,
        payload: new Uint8Array(0),
      } as unknown as ServerCall<taskd.ISearchRunsResponse>;
      const scheduler = { shardSet: () => set, isCutOff: () => false, isBrokerDown: () => false };
      const calls = withFreshReads({ onCall: (_, route) => route(request as never, call as never) }, scheduler);
      calls.onCall(searchRuns, (asked, inner) => answerSearchRuns(set, set.drivers[shard]!, asked, inner));
    });
  return { rig, runs, shard, first, ask };
}

const idsOf = ({ runs }: taskd.SearchRunsResponse): string[] =>
  runs.map(({ run }) => formatRunId(run!.shard!, run!.run!));

async function pagesOf(ask: Ask, request: taskd.ISearchRunsRequest): Promise<string[][]> {
  const pages = [await ask(request)];
  while (pages.at(-1)!.next != null) pages.push(await ask({ ...request, before: pages.at(-1)!.next! }));
  return pages.map(idsOf);
}

t.test('text is found anywhere in a field, and payloads come only on request', async (t) => {
  const { runs, ask, first } = await start(t);
  const submit = async (given: string): Promise<string> =>
    (await runs.submit('books', { processor: 'p', arguments: given })).id;
  const [early, late, cancelled] = [
    await submit('Invoice É7'),
    await submit(`${'x'.repeat(1_024)}invoice`),
    await submit(''),
  ];
  await runs.cancel(cancelled);
  await runs.result(cancelled);
  const found = (text: string): Promise<string[]> => ask({ filter: { text } }).then(idsOf);
  t.same([await found('inVOICE'), await found('É7'), await found('é7')], [[late, early], [early], [early]]);
  t.same([await found('before it started'), await found('FIRST')], [[cancelled], [first.id]]);
  const filter = { text: 'invoice' };
  t.equal((await ask({ filter })).runs[0]!.run!.arguments!.length, 0);
  t.match(String((await ask({ filter, withPayloads: true })).runs[1]!.run!.arguments), /Invoice/);
  t.match((await ask({ countMax: 1 })).runs, [{ run: { error: /before it started/ } }]);
});

t.test('pages end at their size and their count, and lose no run', async (t) => {
  const { runs, ask } = await start(t);
  const labels: Labels = Object.fromEntries(range(8).map((i) => [String(i).repeat(64), 'v'.repeat(128)]));
  const submitted = await Promise.all(
    range(700).map((i) => runs.submit('books', { processor: 'p', labels, arguments: i })),
  );
  const expected = submitted.map(({ id }) => id).reverse();
  const pages = await pagesOf(ask, { filter: { labels: checkedLabels(labels) } });
  t.ok(pages.length >= 3);
  t.equal(pages.flat().join(), expected.join());
  const byText = await pagesOf(ask, { filter: { processor: 'p', text: '\np\n' }, countMax: 260 });
  t.equal(byText.flat().join(), expected.join());
});

t.test('runs of the same millisecond are ordered by shard', async (t) => {
  const { ask, shard, first } = await start(t);
  const { createdMs, run } = (await ask({})).runs[0]!.run as taskd.RunView;
  const below = async (before: taskd.IRunPosition): Promise<string[]> => idsOf(await ask({ before }));
  t.same(await below({ createdMs, shard, run }), []);
  t.same(await below({ createdMs, shard, run: run + 1 }), [first.id]);
  t.same(await below({ createdMs, shard: shard + 1, run: 0 }), [first.id]);
  t.ok(shard > 0);
  t.same(await below({ createdMs, shard: shard - 1, run: run + 1 }), []);
});

t.test('a token finds only the runs of its apps, and learns only that a parent has hidden children', async (t) => {
  const { runs, ask, first } = await start(t);
  const { id } = await runs.map('books', { processor: 'p', items: [1] });
  const parents = [parseRunId(id)];
  t.same(idsOf(await ask({ filter: { processor: 'first' } }, ['submit:books'])), [first.id]);
  t.match(await ask({}, ['submit:mail']), { runs: { length: 0 }, hasHidden: false });
  t.match(await ask({ filter: { parents } }, ['submit:mail']), { runs: { length: 0 }, hasHidden: true });
  t.match(await ask({ filter: { parents } }, ['submit:books']), { runs: { length: 1 }, hasHidden: false });
  await t.rejects(ask({ filter: { app: 'books' } }, ['submit:mail']), { code: ErrorCode.FORBIDDEN });
  await t.rejects(ask({ filter: { app: 'boots' } }), { code: ErrorCode.NOT_FOUND });
  await t.rejects(ask({ filter: { text: 'x'.repeat(257) } }), { message: /at most 256/ });
  await t.rejects(ask({ filter: { parents: Array(1_001).fill(parents[0]) } }), { message: /at most 1000/ });
  await t.rejects(ask({ filter: { labels: [{ name: 'a=b', value: 'c' }] } }), { code: ErrorCode.INVALID });
});

t.test("a scheduler that can't check its log does not search", async (t) => {
  const { rig, shard, first, ask } = await start(t);
  t.same(idsOf(await ask({})), [first.id]);
  rig.scheduler!.shardSet!.drivers[shard]!.barrier.pass = (answer) => answer(false);
  await t.rejects(ask({}), { code: ErrorCode.NOT_READY });
  await t.rejects(ask({ filter: { states: [taskd.RunState.READY] } }), { code: ErrorCode.NOT_READY });
});

t.test('a search reads few more large values than it returns', async (t) => {
  const { rig, runs, shard, ask } = await start(t);
  const ids: string[] = [];
  for (const size of [...range(80).map(() => 50_000), ...range(5).map(() => 10)]) {
    ids.unshift((await runs.submit('books', { processor: 'large', arguments: 'x'.repeat(size) })).id);
  }
  const { records } = rig.scheduler!.shardSet!.drivers[shard]!;
  const all = records.all.bind(records);
  for (const filter of [{ processor: 'large' }, { text: 'xxx' }]) {
    let reads = 0;
    records.all = (offsets) => {
      reads += offsets.filter((offset) => offset >= 0).length;
      return all(offsets);
    };
    t.strictSame((await pagesOf(ask, { filter, withPayloads: true })).flat(), ids);
    t.ok(reads < 1.5 * ids.length, `${reads} reads`);
  }
});
