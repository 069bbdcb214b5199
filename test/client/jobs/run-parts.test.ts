import { ErrorCode } from '../../../src/base/errors.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { encoded, failure, inTurn, listed, scripted, view } from './scripted-runs.js';

type View = taskd.RunView.$Properties;

const noBytes = new Uint8Array(0);
const mapOf = (total: number): View => ({ links: { parts: { total } } });
const partOf = (parent: number, part: number): View => ({ links: { parent, part } });

/** Only the history has these runs, which are given oldest first. Its pages have one run. */
function forgotten(...views: View[]) {
  return scripted({
    'scheduler.listParts': inTurn(failure('NOT_FOUND')),
    'scheduler.getRun': inTurn(failure('NOT_FOUND')),
    'scheduler.searchRuns': () => ({}),
    'history.search': ({ id }: taskd.SearchHistoryRequest) => ({
      runs: views.filter(({ run }) => id === `3:${run}`).map((run) => ({ run })),
    }),
    'history.searchRuns': ({ filter, before }: taskd.SearchRunsRequest) => {
      const parts = views.filter(({ links }) => links?.parent === filter!.parents![0]!.run);
      const run = parts.findLast((each) => each.run! < (before?.run ?? 999));
      return run === undefined ? {} : { runs: [{ run }], next: run };
    },
  });
}

t.test('parts have the same fields from the shard and from the history', async (t) => {
  const parts = [
    view(11, 'SUCCEEDED', { ...partOf(10, 0), workerId: 'w0', result: encoded(0) }),
    view(12, 'SUCCEEDED', { ...partOf(10, 1), workerId: 'w1', resultArtifact: 'large' }),
    view(13, 'DEAD', { ...partOf(10, 2), workerId: 'w2', error: 'no' }),
  ];
  const expected = [
    { index: 0, id: '3:11', state: 'SUCCEEDED', value: 0, result: encoded(0), error: '', workerId: 'w0' },
    {
      index: 1,
      id: '3:12',
      state: 'SUCCEEDED',
      value: 'shop/large',
      result: encoded('shop/large'),
      error: '',
      workerId: 'w1',
    },
    { index: 2, id: '3:13', state: 'DEAD', value: undefined, result: noBytes, error: 'no', workerId: 'w2' },
    { index: 3, id: undefined, state: undefined, value: undefined, result: noBytes, error: '', workerId: '' },
  ];
  for (const forgottenAt of [0, 2, 4]) {
    const { runs, network } = forgotten(view(10, 'CANCELLED', mapOf(4)), ...parts);
    network.handlers['scheduler.listParts'] = ({ from }: taskd.ListPartsRequest) => {
      if (from >= forgottenAt) throw failure('NOT_FOUND');
      return { app: 'shop', total: 4, parts: [{ ...parts[from], index: from }] };
    };
    t.strictSame(await listed(runs.parts('3:10')), expected, `the shard has ${forgottenAt} parts`);
    t.strictSame(await listed(runs.parts('3:10', 1)), expected.slice(1));
    t.strictSame(await listed(runs.parts('3:10', { from: 3 })), expected.slice(3));
    t.same(await listed(runs.parts('3:10', 4)), []);
  }
});

t.test('after replays, the history gives the latest run of each part', async (t) => {
  const { runs } = forgotten(
    view(10, 'DEAD', mapOf(3)),
    view(11, 'SUCCEEDED', partOf(10, 0)),
    view(12, 'DEAD', partOf(10, 1)),
    view(13, 'DEAD', partOf(10, 2)),
    view(20, 'DEAD', { ...mapOf(3), replayOf: 10 }),
    view(21, 'DEAD', partOf(20, 1)),
    view(22, 'DEAD', partOf(20, 2)),
    view(23, 'SUCCEEDED', { ...partOf(20, 1), replayOf: 21 }),
    view(30, 'SUCCEEDED', { ...mapOf(3), replayOf: 20 }),
    view(31, 'SUCCEEDED', partOf(30, 2)),
  );
  const idsOf = async (parent: string) => (await listed(runs.parts(parent))).map(({ id }) => id);
  t.same(await idsOf('3:10'), ['3:11', '3:12', '3:13']);
  t.same(await idsOf('3:20'), ['3:11', '3:23', '3:22']);
  t.same(await idsOf('3:30'), ['3:11', '3:23', '3:31']);
  t.same(await idsOf('3:11'), [], 'a run without parts');
});

t.test('an erased part says so, and a part or a result that has expired is an error', async (t) => {
  const { runs } = forgotten(
    view(10, 'DEAD', mapOf(3)),
    view(12, 'SUCCEEDED', { ...partOf(10, 1), resultArtifact: 'gone' }),
    view(13, 'SUCCEEDED', { ...partOf(10, 2), isErased: true }),
  );
  const code = ErrorCode.NOT_FOUND;
  await t.rejects(listed(runs.parts('3:10')), { code, message: 'part 0 of run 3:10 has ended too long ago' });
  await t.rejects(listed(runs.parts('3:10', 1)), { code, message: 'the result of run 3:12 is no longer stored' });
  t.match(await listed(runs.parts('3:10', 2)), [{ id: '3:13', value: undefined, error: 'the run was erased' }]);
  await t.rejects(listed(runs.parts('3:99')), { code });
});
