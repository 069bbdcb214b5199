import { ErrorCode } from '../../../../src/base/errors.js';
import { Principal } from '../../../../src/net/rpc/access.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { BlockBuilder } from '../../../../src/roles/broker/history/block-builder.js';
import { Entry } from '../../../../src/roles/broker/history/entry.js';
import { searchRuns } from '../../../../src/roles/broker/history/run-search.js';
import { neededBits } from '../../../../src/roles/broker/history/run-text.js';
import { groupTest } from '../../../../src/roles/broker/history/search.js';
import { mayHaveTerm, parentTerm, termFilter } from '../../../../src/roles/broker/history/terms.js';
import t from '../../../support/tap.js';
import { entries, HistoryRig } from './history-rig.js';

const count = 600;
/** Every tenth run has waited for long, and many runs share a creation time. */
function viewOf(run: number): taskd.RunView.$Properties {
  const labels = [
    { name: 'document', value: `d${run}` },
    { name: 'tenant', value: run % 47 === 0 ? 'äcme' : 'other' },
  ];
  const related = run % 50 === 1 ? { parent: 5 } : run % 50 === 2 ? { caller: 5, callerShard: 1 } : {};
  return {
    ...{ shard: run % 2, createdMs: run % 10 === 0 ? run / 10 : Math.floor(run / 3) },
    ...{
      app: run % 3 === 0 ? 'mail' : 'shop',
      processor: run % 7 === 0 ? 'Pack' : 'pack',
      job: run % 4 ? '' : 'daily',
    },
    state: run % 11 === 0 ? taskd.RunState.DEAD : taskd.RunState.SUCCEEDED,
    links: { key: `k${run % 90}`, labels, ...related },
  };
}

const expected = (matches: (run: number) => boolean): string =>
  Array.from({ length: count }, (_, run) => run)
    .filter(matches)
    .sort((a, b) => viewOf(b).createdMs! - viewOf(a).createdMs! || (b % 2) - (a % 2) || b - a)
    .join(' ');

const tenant = { name: 'tenant', value: 'äcme' };

const anyRun = {
  ...{ app: '', job: '', worker: '', text: undefined, bits: [], maySee: () => true, states: new Set<number>() },
  ...{ countMax: 1_000, withPayloads: false, before: undefined },
};

async function filled(): Promise<HistoryRig> {
  const rig = await HistoryRig.start();
  rig.blockBytes = 6_000;
  await rig.open();
  await rig.append(...entries(0, count, viewOf));
  return rig;
}

t.test('a search for a label reads only the blocks that have it', async (t) => {
  const rig = await filled();
  const filter = new taskd.RunFilter({ labels: [new taskd.Label({ name: 'document', value: 'd77' })] });
  const read = new Set<number>();
  const { runs } = await rig.on(({ clock }) =>
    rig.history.store!.read((view) => {
      const files = view.blocks
        .slice(1)
        .map((block) => ({ ...block, index: () => read.add(block.base) && block.index() }));
      t.ok(files.length > 5);
      return searchRuns(clock, { ...view, blocks: files }, { ...anyRun, filter });
    }),
  );
  t.match(runs, [{ run: { run: 77 } }]);
  t.equal(read.size, 1);
});

t.test('pages whose time is over still make progress, and miss nothing', async (t) => {
  const rig = await filled();
  const found: number[] = [];
  let pages = 0;
  await rig.on(async ({ clock }) => {
    let ms = 0;
    const slow = { monotonicMs: () => (ms += 60), timer: clock.timer.bind(clock) } as typeof clock;
    const query = { ...anyRun, filter: new taskd.RunFilter() };
    for (let before: taskd.RunPosition | undefined; pages++ === 0 || before !== undefined;) {
      const page = await rig.history.store!.read((view) => searchRuns(slow, view, { ...query, before }));
      found.push(...page.runs!.map(({ run }) => run!.run!));
      before = (page.next ?? undefined) as typeof before;
    }
  });
  t.equal(
    found.join(' '),
    expected(() => true),
  );
  t.ok(pages > 3);
});

t.test('a token sees only its apps, but learns that a run has other children', async (t) => {
  const rig = await filled();
  const mails = new Principal('mail', ['submit:mail'], () => undefined);
  const ask = (filter: taskd.RunFilter.$Properties) => {
    const request = taskd.SearchRunsRequest.decode(taskd.SearchRunsRequest.encode({ filter }).finish());
    return rig.call<taskd.ISearchRunsResponse>((call) => rig.history.searchRuns(request, call), mails);
  };
  const { runs, hasHidden } = await ask({ parents: [{ shard: 1, run: 5 }] });
  t.same([new Set(runs!.map(({ run }) => run!.app)), hasHidden], [new Set(['mail']), true]);
  t.equal(runs![0]!.run!.arguments!.length, 0);
  t.match(await ask({ key: 'k1' }), { hasHidden: false });
  await t.rejects(ask({ app: 'shop' }), { code: ErrorCode.FORBIDDEN });
  await t.rejects(ask({ parents: new Array(1_001).fill({}) }), { message: /at most 1000/ });
});

t.test('finds runs by every condition in the order of creation, also in the files of 0.2.0', async (t) => {
  const rig = await filled();
  const cases: [taskd.RunFilter.$Properties, (run: number) => boolean][] = [
    [{}, () => true],
    [{ labels: [tenant] }, (run) => run % 47 === 0],
    [{ labels: [tenant, { name: 'document', value: 'd94' }] }, (run) => run === 94],
    [{ labels: [{ name: 'tenantä', value: 'cme' }] }, () => false],
    [{ key: 'k8', app: 'shop' }, (run) => run % 90 === 8],
    [{ parents: [{ shard: 1, run: 5 }, { run: 77 }] }, (run) => run % 50 === 1 || run % 50 === 2],
    [{ parents: [{ shard: 0, run: 5 }] }, () => false],
    [{ processor: 'Pack', job: 'daily' }, (run) => run % 28 === 0],
    [{ states: [taskd.RunState.DEAD], app: 'mail' }, (run) => run % 33 === 0],
    [{ sinceMs: 20, untilMs: 30 }, (run) => viewOf(run).createdMs! >= 20 && viewOf(run).createdMs! < 30],
    [{ text: '<41' }, (run) => `${run}`.startsWith('41')],
  ];
  for (const isOld of [false, true]) {
    if (isOld) await rig.downgrade().then(() => rig.open());
    for (const [filter, matches] of cases)
      t.equal(await rig.ids(filter, 37), expected(matches), JSON.stringify(filter));
  }
});

t.test('the filter of a block has all its terms, and few others', async (t) => {
  const terms = (shard: number): number[] => Array.from({ length: 4_000 }, (_, run) => parentTerm(shard, run));
  const filter = JSON.parse(JSON.stringify(termFilter(terms(0))));
  t.ok(terms(0).every((term) => mayHaveTerm(filter, term)));
  t.ok(terms(1).filter((term) => mayHaveTerm(filter, term)).length < 10);
});

t.test('a signature rules out only the groups whose entries it covers whole, also in an older file', async (t) => {
  const builder = new BlockBuilder(0);
  const entry = new Entry();
  const sizes = new Map([
    [70, 2_000],
    [130, 9_000],
  ]);
  for (const { value } of entries(0, 150, (run) => ({ arguments: Buffer.alloc(sizes.get(run) ?? 10, 'x') }))) {
    entry.read(value!);
    builder.add(builder.end++, entry, 1);
  }
  const index = await builder.index();
  const read = (signedBytes: number): number[] =>
    [0, 1, 2].filter(
      groupTest({ signedBytes } as never, index, { ...anyRun, textBits: neededBits([['example.com']]) }),
    );
  t.same([read(builder.signedBytes), read(1_024)], [[2], [1, 2]]);
});
