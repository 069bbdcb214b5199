import { z } from 'zod';
import { ErrorCode } from '../../../src/base/errors.js';
import { outcomesOf } from '../../../src/client/jobs/submit-outcomes.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { task } from '../../../src/worker/task.js';
import t from '../../support/tap.js';
import { encoded, failure, inTurn, scripted } from './scripted-runs.js';

const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
const debounce = { key: 'burst', delayMs: 1_000 };
const large = 'x'.repeat(100_000);

t.test('each item of a map has its index, its encoded arguments and the trace of the map', async (t) => {
  const { runs, records } = scripted({ 'scheduler.findRun': () => ({ run: 40 }) }, 2);
  const map = { processor: 'p', summary: 's', arguments: '', items: [0, null, large, undefined, 'last'], traceparent };
  t.strictSame(await runs.map('shop', map), { id: '3:40' });
  const [parent, ...items] = records(taskd.RunSubmit);
  t.has(parent, { processor: 'p', arguments: '#""', traceparent, policy: { parts: 5, map: true, summary: 's' } });
  const item = { shard: 3, appId: 7, parent: 40, traceparent };
  t.same(
    items.sort((a, b) => Number(a['part'] ?? 0) - Number(b['part'] ?? 0)),
    [
      { ...item, arguments: '#0' },
      { ...item, part: 1, arguments: '#null' },
      { ...item, part: 2, argumentsArtifact: 'uploaded' },
      { ...item, part: 3 },
      { ...item, part: 4, arguments: '#"last"' },
    ],
  );
});

t.test("a map's digest leaves out what the schema has generated", async (t) => {
  const { runs, records } = scripted({ 'scheduler.findRun': () => ({}), 'scheduler.getRun': () => ({ run: {} }) });
  let count = 0;
  const processor = task({ app: 'shop', name: 'p', schema: z.object({ id: z.number().default(() => ++count) }) });
  const map = { processor, items: [encoded({}) as never], idempotencyKey: 'k' };
  await Promise.allSettled([runs.map('shop', map), runs.map('shop', map)]);
  const digests = records(taskd.RunSubmit).flatMap(({ itemsDigest }) => itemsDigest ?? []);
  t.same([count, digests], [2, [digests[0], digests[0]]]);
});

t.test('a repeated map sends its items again only to an unfinished map of the same items', async (t) => {
  const links = { parts: { total: 2 } };
  const repeated = { id: '3:8', isDuplicate: true };
  const code = ErrorCode.CONFLICT;
  for (const [answer, outcome, parents] of [
    [{ run: { links } }, repeated, [8, 8]],
    [{ run: { links, endedMs: 1 } }, repeated, []],
    [failure('NOT_FOUND'), repeated, []],
    [failure('FORBIDDEN'), { code: ErrorCode.FORBIDDEN }, []],
    [{ run: { links, itemsDigest: Uint8Array.of(1) } }, { code, message: /other items/ }, []],
    [{ run: { links: { parts: { total: 3 } }, endedMs: 1 } }, { code, message: /has 3 items, not 2/ }, []],
    [{ run: {} }, { code, message: /is not a map/ }, []],
  ] as const) {
    const { runs, records } = scripted({ 'scheduler.findRun': () => ({ run: 8 }), 'scheduler.getRun': inTurn(answer) });
    t.match(
      await runs.map('shop', { processor: 'p', items: [1, 2], idempotencyKey: 'k' }).catch((error) => error),
      outcome,
    );
    t.same(
      records(taskd.RunSubmit)
        .slice(1)
        .map(({ parent }) => parent),
      parents,
    );
  }
});

t.test('a submission has the same outcome alone and among many, in a known app and in a new one', async (t) => {
  const duplicate = { id: '3:8', isDuplicate: true };
  for (const [settings, answer, expected] of [
    [{}, failure('CONFLICT'), { id: '3:40' }],
    [{ idempotencyKey: 'k' }, { run: 40 }, { id: '3:40' }],
    [{ idempotencyKey: 'k' }, { run: 8 }, duplicate],
    [{ key: 'k', overlap: 'skip' }, { run: 8 }, duplicate],
    [{ debounce }, { run: 8, isUpdate: true }, { id: '3:8' }],
    [{ uses: { tokens: 1 } }, failure('CONFLICT'), 'CONFLICT'],
  ] as const) {
    for (const isMany of [false, true]) {
      const { runs, network, records, finish } = scripted({ 'scheduler.findRun': inTurn(answer) });
      const run = { processor: 'p', arguments: 0, ...(settings as object) };
      for (const app of ['new', 'known']) {
        network.nextOffset = 40;
        const outcome = (
          await finish(
            isMany ? outcomesOf(runs.submitMany('shop', [run])) : Promise.allSettled([runs.submit('shop', run)]),
          )
        )[0]!;
        const got = outcome.status === 'fulfilled' ? outcome.value : outcome.reason.codeName;
        t.strictSame(got, expected, JSON.stringify({ settings, isMany, app }));
      }
      t.has(records(taskd.RunSubmit), Array(2).fill({ appId: 7, arguments: '#0' }));
    }
  }
});

t.test('only a submission by hand names its author', async (t) => {
  const { runs, network } = scripted();
  for (const more of [{ byHand: true }, { byHand: false }, {}]) await runs.submit('shop', { processor: 'p', ...more });
  t.same(
    network.sent.map(({ record }) => record.headers !== undefined),
    [true, false, false],
  );
});

t.test('a later submission with a debounce key or an ordered key does not overtake an upload', async (t) => {
  for (const settings of [
    { debounce },
    { key: 'k', ordered: true },
    { key: 'k', overlap: 'cancel-previous' },
  ] as object[]) {
    const { runs, records } = scripted({ 'scheduler.findRun': () => ({ run: 40 }) });
    const all = [{ arguments: large }, { arguments: 2, byHand: true }, { arguments: 3 }] as object[];
    await Promise.all(all.map((more) => runs.submit('shop', { processor: 'p', ...settings, ...more })));
    t.has(records(taskd.RunSubmit), [{ argumentsArtifact: 'uploaded' }, { arguments: '#2' }, { arguments: '#3' }]);
  }
});
