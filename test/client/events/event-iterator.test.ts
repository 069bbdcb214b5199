import { notReady } from '../../../src/base/errors.js';
import { type AppEvent, ErrorCode } from '../../../src/client/client.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { byShard, inTurn, markingCodec, refusal, resolveApp, ScriptedClient } from '../jobs/scripted-client.js';

const mark = { offset: 70, appendMs: 80 };
const at = (cause: number, run: number, count: number): object => ({ cause, run, count });
const start = { mark, next: at(10, 0, 5) };
const away = notReady('away', 0);

/** A run that has ended at the time and offset `cause`. Later ones have lower numbers. */
function ended(shard: number, cause: number, fields: object = {}): object {
  return { cause, run: { shard, run: 100 - cause, endedMs: cause, state: taskd.RunState.SUCCEEDED, ...fields } };
}

async function take(client: ScriptedClient, count: number, after?: string): Promise<AppEvent[]> {
  const events = client.apps.events('shop', { after });
  return client
    .finish(Promise.all(range(count).map(async () => (await events.next()).value)))
    .finally(() => events.return());
}

const idsOf = (events: AppEvent[]): string[] => events.map(({ run }) => run.id);

t.test(
  'the shards of a split app are merged by the end of their runs, and a cursor has the place in each',
  async (t) => {
    const home = { ...start, extraShards: [4] };
    const client = new ScriptedClient({
      readEvents: byShard({
        3: [home, { ...home, runs: [ended(3, 12), ended(3, 13), ended(3, 15)] }],
        4: [start, { mark, runs: [ended(4, 11), ended(4, 14), ended(4, 16)] }],
      }),
    });
    const events = await take(client, 4, await client.apps.events('shop').cursor());
    t.same(idsOf(events), ['4:89', '3:88', '3:87', '4:86']);
    await client.apps.events('shop', { after: events[2]!.cursor }).cursor();
    t.match(client.requests('readEvents').slice(-2), [
      { shard: 3, from: at(13, 88, 7), mark, wait: false },
      { shard: 4, from: at(11, 90, 6), mark, wait: false },
    ]);
    t.match(client.requests('resolveApp'), [{ create: true }, { create: false }, { create: false }]);
    client.answer({
      resolveApp: () => ({ appId: 7, shard: 3, jobsTopicId: 9, appCreatedMs: 1, rules: replayRulesNewest }),
    });
    await t.rejects(take(client, 1, events[2]!.cursor), {
      code: ErrorCode.INVALID,
      message: 'restore that lost the app',
    });
  },
);

t.test('a shard that is added later is read from its beginning', async (t) => {
  const split = { mark, next: at(20, 0, 5), extraShards: [4], checkedBy: 6 };
  const client = new ScriptedClient({
    readEvents: byShard({ 3: [start, split, away], 4: { mark, runs: [ended(4, 1)] } }),
  });
  t.same(idsOf(await take(client, 1)), ['4:99']);
  t.match(client.requests('readEvents').slice(2, 4), [
    { shard: 3, from: split.next, checkedBy: 6, wait: true },
    { shard: 4, from: at(0, 0, 0), mark: null, wait: true },
  ]);
});

t.test("the value is decoded with the client's codec, also from an artifact", async (t) => {
  const runs = [ended(3, 11, { result: markingCodec.encode(0) }), ended(3, 12, { resultArtifact: 'large' })];
  const client = new ScriptedClient({ readEvents: inTurn(start, { mark, runs }) }, { codec: markingCodec });
  client.payloads.load = async (_app, digest) => ({ bytes: markingCodec.encode(digest) });
  t.same(
    (await take(client, 2)).map(({ run }) => run.value),
    [0, 'large'],
  );
});

t.test('arguments or a result that the history has cut come with a warning', async (t) => {
  const cuts = [{ argumentsBytes: 9_000 }, { resultBytes: 9_000 }];
  const runs = cuts.map((cut, i) => ({ ...ended(3, 11 + i), ...cut }));
  const client = new ScriptedClient({ readEvents: inTurn(start, { mark, runs }), 'history.readDetail': () => ({}) });
  t.match(
    await take(client, 2),
    cuts.map((cut) => ({ run: { ...cut, warning: /first 8 KiB/ } })),
  );
});

t.test('an outage is waited for, except at a beginning without a cursor', async (t) => {
  const page = { mark, runs: [ended(3, 11)] };
  const client = new ScriptedClient();
  const after = await new ScriptedClient({ readEvents: () => start }).apps.events('shop').cursor();
  for (const code of [ErrorCode.STORAGE_FAILED, ErrorCode.STORAGE_FULL]) {
    client.answer({ readEvents: inTurn(refusal(code), start, refusal(code), page) });
    t.same(idsOf(await take(client, 1, after)), ['3:89']);
  }
  client.answer({ readEvents: inTurn(start, refusal(ErrorCode.FORBIDDEN), page) });
  await t.rejects(take(client, 1), { code: ErrorCode.FORBIDDEN });
  client.answer({ resolveApp: inTurn(away) });
  await t.rejects(take(client, 1), { code: ErrorCode.NOT_READY });
  client.network.clock.timer(12_000, () => client.answer({ resolveApp }));
  t.same(idsOf(await take(client, 1, after)), ['3:89']);
});

t.test("the history must have all of the shard's forgotten runs, at the third try at the latest", async (t) => {
  const runs = [ended(3, 14), ended(3, 13), ended(4, 12), ended(4, 2), ended(3, 11), ended(3, 9)];
  const whole = { runs };
  const lacking = { ...whole, runs: runs.toSpliced(4, 1) };
  const read = async (...answers: object[]): Promise<string[]> => {
    const readEvents = inTurn(start, { mark, isForgotten: true, next: at(14, 86, 7) });
    return idsOf(await take(new ScriptedClient({ readEvents, 'history.search': inTurn(...answers) }), 2));
  };
  t.same(await read(lacking, lacking, whole), ['3:89', '3:87']);
  await t.rejects(read(lacking, lacking, lacking, whole), { code: ErrorCode.OFFSET_OUT_OF_RANGE });
  await t.rejects(read(whole, lacking), { code: ErrorCode.OFFSET_OUT_OF_RANGE }, 'a run expires during the read');
});
