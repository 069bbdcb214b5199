import { ErrorCode } from '../../../src/client/client.js';
import { authorHeaders } from '../../../src/model/audit.js';
import { retentionMsMax } from '../../../src/model/erasure.js';
import { replayRulesFloor, replayRulesNewest } from '../../../src/model/replay-rules.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { unversioned } from '../../support/versions.js';
import { byShard, ScriptedClient } from './scripted-client.js';

const done = (): object => ({});

t.test('list shows a split while an app has other shards, or is pinned to one', async (t) => {
  const app = { name: 'shop', appId: 7, shard: 3 };
  const rows: [object, object][] = [
    [{}, {}],
    [{ extraShards: [1] }, { split: { shards: [3, 1], merging: [], byHand: false } }],
    [{ mergingShards: [2] }, { split: { shards: [3], merging: [2], byHand: false } }],
    [{ byHand: true }, { split: { shards: [3], merging: [], byHand: true } }],
    [{ paused: { wholeApp: true, processors: ['p'] } }, { paused: { app: true, processors: ['p'] } }],
  ];
  const { apps } = new ScriptedClient({ listApps: () => ({ apps: rows.map(([info]) => ({ ...app, ...info })) }) });
  t.same(
    await apps.list(),
    rows.map(([, shown]) => ({ ...app, ...shown })),
  );
});

t.test('stats adds up the counts of all shards, and takes pauses and throttles from the home shard', async (t) => {
  const totals = ['submitted', 'succeeded', 'failedAttempts', 'lost', 'cancelled', 'expired', 'replayed'];
  const names = ['scheduled', 'ready', 'running', 'retryWait', 'dead', ...totals.map((name) => `${name}Total`)];
  const counts = (factor: number): object => Object.fromEntries(names.map((name, i) => [name, factor * (i + 1)]));
  const throttles = [{ scope: 'key', name: 'k', untilMs: 5 }];
  const { apps } = new ScriptedClient({
    appStats: byShard({
      3: [{}, { ...counts(1), extraShards: [4, 5], throttles, paused: { wholeApp: true } }],
      4: { ...counts(10), throttledTotal: 1, throttles },
      5: { ...counts(100), throttledTotal: 2 },
    }),
  });
  t.same(await apps.stats('shop'), { ...counts(0), workers: [] });
  t.same(await apps.stats('shop'), {
    ...counts(111),
    throttledTotal: 3,
    throttles,
    workers: [],
    paused: { app: true, processors: [] },
  });
});

t.test('a worker of several shards is listed once, with what it does in all of them', async (t) => {
  const worker = {
    workerId: 'w',
    incarnation: 1,
    slots: 5,
    busy: 2,
    capacity: 9,
    leases: 3,
    processors: ['p'],
    peer: 'h:1',
  };
  const extras = { tags: ['gpu'], zone: 'z', isOrphaned: true, batches: [{ processor: 'p', size: 6, waitMs: 7 }] };
  const held = (processor: string, failures: number): object => ({ processor, failures, sinceMs: 8, error: 'no' });
  const both = { busy: 4, leases: 6 };
  const rows: [home: object, extra: object, listed: object[]][] = [
    [extras, extras, [{ ...both, ...extras }]],
    [{}, { busy: 4, leases: 5 }, [{ busy: 5, leases: 8 }]],
    [{}, { incarnation: 2 }, [{}, { incarnation: 2 }]],
    [{}, { workerId: 'v' }, [{}, { workerId: 'v' }]],
    [{}, { anyProcessor: true }, [{ ...both, anyProcessor: true }]],
    [{ lacks: ['a', 'b'] }, { lacks: ['b', 'c'] }, [{ ...both, lacks: ['a', 'b', 'c'] }]],
    [
      { heldBack: [held('p', 1)] },
      { heldBack: [held('p', 2), held('q', 3)] },
      [{ ...both, heldBack: [held('p', 1), held('q', 3)] }],
    ],
  ];
  const workers = (...all: object[]): object[] => all.map((each) => ({ ...worker, ...each }));
  for (const [home, extra, listed] of rows) {
    const appStats = byShard({ 3: { workers: workers(home), extraShards: [4] }, 4: { workers: workers(extra) } });
    t.same((await new ScriptedClient({ appStats }).apps.stats('shop')).workers, workers(...listed));
  }
});

t.test('a retention replaces both times, each from a minute to 10 years, and waits for the history', async (t) => {
  const client = new ScriptedClient({ awaitErasure: done });
  client.answer({ appSettings: () => ({ retention: client.records(taskd.AppRetention).at(-1)?.retention }) });
  for (const name of ['succeededMs', 'failedMs']) {
    for (const retention of [{ [name]: 60_000 }, { [name]: retentionMsMax }, {}]) {
      await client.apps.setRetention('shop', retention);
      t.same(unversioned(await client.apps.retention('shop')), retention);
    }
    for (const ms of [0, 59_999, retentionMsMax + 1])
      await t.rejects(client.apps.setRetention('shop', { [name]: ms }), { code: ErrorCode.INVALID });
  }
  t.match(
    client.requests('awaitErasure'),
    range(6).map((i) => ({ shard: 3, appId: 7, atLeast: 40 + i })),
  );
});

t.test('remove ends the split, deletes in the home shard last, and erases only on request', async (t) => {
  for (const [options, erase] of [
    [undefined, false],
    [{ erase: false }, false],
    [{ erase: true }, true],
  ] as const) {
    const client = new ScriptedClient({
      appSettings: () => ({ extraShards: [4, 5] }),
      splitApp: done,
      awaitErasure: done,
    });
    const parents: string[] = [];
    client.runs.erasing = async (use) => {
      await use({
        awaitUndoingsOf: async () => {},
        findNotUndoneOf: async () => {},
        eraseChildrenOf: async (app: string) => parents.push(app),
      } as never);
      return { undoIncomplete: [], undoing: [], notUndone: [], spared: [] };
    };
    await client.apps.remove('shop', options);
    const shards = [4, 5, 3];
    t.match(client.requests('splitApp'), [{ groups: 0 }]);
    t.same(
      client.network.sent.map(({ partition }) => partition),
      shards,
    );
    t.match(
      client.records(taskd.AppDelete),
      shards.map(() => ({ appId: 7, erase })),
    );
    t.match(client.requests('awaitErasure'), erase ? shards.map((shard) => ({ shard })) : { length: 0 });
    t.same(parents, erase ? ['shop'] : []);
  }
});

t.test('an app is not erased while one of its shards lacks the newest rules', async (t) => {
  const client = new ScriptedClient({
    resolveApp: ({ shard }: taskd.ResolveAppRequest) => ({
      shard: shard ?? 3,
      rules: shard ? replayRulesFloor : replayRulesNewest,
    }),
    appSettings: () => ({ extraShards: [4] }),
  });
  await t.rejects(client.finish(client.apps.remove('shop', { erase: true })), { message: 'is not complete' });
  t.same(client.network.sent, []);
});

t.test('wipe gives each shard in use 10 minutes, and returns what the brokers have left', async (t) => {
  const tries: unknown[] = [];
  const client = new ScriptedClient({
    listApps: () => ({ usedShards: [1, 3] }),
    wipeShard: ({ shard, appId }: taskd.WipeShardRequest, options) => {
      tries.push([shard, appId, options?.deadlineMs]);
      return {};
    },
  });
  client.network.topics.ask = async (_method, request, limitMs) => {
    tries.push([request, limitMs]);
    return { left: ['a backup'] } as never;
  };
  t.same(await client.apps.wipe('shop'), { left: ['a backup'] });
  await t.rejects(client.apps.wipe('shop', { signal: AbortSignal.abort(new Error('enough')) }), { message: 'enough' });
  t.same(tries, [
    [1, 7, 600_000],
    [3, 7, 600_000],
    [{ app: 'shop' }, 600_000],
  ]);
});

t.test('splits, merges and records name the client for the audit trail', async (t) => {
  for (const [options, via] of [
    [{}, 'library'],
    [{ clientId: 'billing' }, 'billing'],
  ] as const) {
    const client = new ScriptedClient({ splitApp: () => ({ shards: [3, 1] }), appSettings: done }, options);
    t.same(await client.apps.split('shop', 2), [3, 1]);
    await client.apps.split('shop', 1);
    await client.apps.merge('shop');
    await t.rejects(client.apps.split('shop', 0), { code: ErrorCode.INVALID });
    t.match(
      client.requests('splitApp'),
      [2, 1, 0].map((groups) => ({ groups, via })),
    );
    await client.apps.setLimits('shop', {});
    t.match(client.network.sent, [{ record: { headers: authorHeaders({ via }) } }]);
  }
});

t.test('each call asks for its right, and creates the app only to store a setting', async (t) => {
  const job = { processor: 'p' };
  const rows: [(client: ScriptedClient) => Promise<unknown>, verb: string, create: boolean][] = [
    [(c) => c.apps.pause('a'), 'manage', true],
    [(c) => c.apps.resume('a'), 'manage', false],
    [(c) => c.apps.setLimits('a', {}), 'manage', true],
    [(c) => c.apps.setRetention('a', {}), 'manage', true],
    [(c) => c.apps.remove('a'), 'manage', false],
    [(c) => c.apps.remove('a', { erase: true }), 'manage', false],
    [(c) => c.apps.split('a', 2), 'manage', false],
    [(c) => c.apps.wipe('a'), 'manage', false],
    [(c) => c.apps.stats('a'), '', false],
    [(c) => c.budgets.put('a', 'b', { concurrency: 1 }), 'manage', true],
    [(c) => c.budgets.remove('a', 'b'), 'manage', false],
    [(c) => c.calendars.put('a', 'c', []), 'manage', true],
    [(c) => c.calendars.remove('a', 'c'), 'manage', false],
    [(c) => c.jobs.put('a', 'j', { ...job, everyMs: 60_000 }), 'manage', true],
    [(c) => c.jobs.update('a', 'j', job), 'manage', false],
    [(c) => c.jobs.restore('a', 'j', 1), 'manage', false],
    [(c) => c.jobs.pause('a', 'j'), 'manage', false],
    [(c) => c.jobs.run('a', 'j'), 'submit', false],
    [(c) => c.dead.failures({ app: 'a' }), '', false],
  ];
  for (const [call, verb, create] of rows) {
    // These schedulers answer only the lookup, so each call fails after it.
    const client = new ScriptedClient();
    await t.rejects(client.finish(call(client)));
    t.match(client.requests('resolveApp'), [{ verb, create }], String(call));
  }
});
