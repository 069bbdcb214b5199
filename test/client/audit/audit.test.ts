import { type AuditEntry, type AuditFilter, ErrorCode } from '../../../src/client/client.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { first, second } from '../jobs/fake-network.js';
import { inTurn, refusal, ScriptedClient } from '../jobs/scripted-client.js';

const position = (timeMs: number, source = 0, sequence = 0): object => ({ timeMs, source, sequence });
const listed = (timeMs: number, fields: object = {}): object => ({
  source: 5,
  app: 'shop',
  entry: { timeMs, sequence: 8, ...fields },
});
const token = { id: 't1', rights: ['admin'], expiresMs: 900 };
const changes = [
  { timeMs: 10, who: 'Ann', tokenId: 'a' },
  { timeMs: 30, who: 'Bob', tokenId: 'b', revokedMs: 35 },
  { timeMs: 32, who: 'Bob', tokenId: 'b', revokedMs: 33 },
];
const tokens = [
  { ...token, name: 'ci', changes },
  { id: 't2', name: 'web', changes: [{ timeMs: 50, who: 'Joanna' }] },
];

const noGroupChanges = { 'groups.audit': () => ({}) };

function withTokens(answer: object, credentials?: object): ScriptedClient {
  const client = new ScriptedClient({
    ...noGroupChanges,
    readAudit: () => ({ hasTokens: true, ...answer }),
    'security.listTokens@1': () => ({ tokens }),
  });
  client.network.brokerNetwork = () => ({ nameServers: [first], credentials }) as never;
  return client;
}

t.test('the scheduler gets each condition, and the earlier of untilMs and before', async (t) => {
  const client = new ScriptedClient({ ...noGroupChanges, readAudit: () => ({}) });
  const texts = { app: 'shop', kind: 'job', name: 'nightly', run: '3:4', who: 'ann' } as const;
  const rows: [AuditFilter, object][] = [
    [{}, { app: '', kind: '', name: '', run: '', who: '', sinceMs: 0, before: null, countMax: 50 }],
    [
      { ...texts, limit: 1_000 },
      { ...texts, countMax: 1_000 },
    ],
    [
      { sinceMs: 10.2, untilMs: 20.2 },
      { sinceMs: 11, before: position(21) },
    ],
    [
      { sinceMs: new Date(10), untilMs: new Date(20) },
      { sinceMs: 10, before: position(20) },
    ],
    [{ untilMs: 0 }, { before: position(0) }],
    [{ before: '15-5-8' }, { before: position(15, 5, 8) }],
    [{ before: '15-5-8', untilMs: 20 }, { before: position(15, 5, 8) }],
    [{ before: '20-5-8', untilMs: 20 }, { before: position(20) }],
  ];
  for (const [filter, request] of rows) {
    t.same(await client.audit.list(filter), { entries: [] });
    t.match(client.requests('readAudit').at(-1), request, JSON.stringify(filter));
  }
  for (const filter of [
    { limit: 0 },
    { limit: 1_001 },
    ...[...Object.keys(texts), 'before'].map((name) => ({ [name]: '' })),
  ]) {
    await t.rejects(client.audit.list(filter as never), { code: ErrorCode.INVALID }, JSON.stringify(filter));
  }
});

t.test('an entry has its author, its subject, and only the values that concern its action', async (t) => {
  const entryOf = async (fields: object): Promise<AuditEntry> =>
    (await new ScriptedClient({ readAudit: () => ({ entries: [listed(20, fields)] }) }).audit.list()).entries[0]!;
  const about = { action: 'run.cancel', name: 'nightly' };
  const plain = { ...about, id: '20-5-8', timeMs: 20, app: 'shop', who: '', tokenId: '', via: '', run: '' };
  t.same(await entryOf(about), plain);
  t.same(await entryOf({ ...about, author: { name: 'ann', tokenId: 'a', via: 'cli' }, run: 0, valuesDropped: true }), {
    ...plain,
    who: 'ann',
    tokenId: 'a',
    via: 'cli',
    run: '3:0',
    valuesDropped: true,
  });
  const limits = { concurrency: 2, rate: { count: 3, perMs: 1_000 } };
  const rows: [stored: object, shown?: object][] = [
    [{ payload: Uint8Array.of(1) }],
    [{ limits }],
    [{ limits: {} }],
    [{ shards: 1, state: 'dead', processor: 'p', dueMs: 5, fireMs: 6, signal: 'go', count: 1 }],
    [{ dueMs: 0, fireMs: 0 }],
    [{ retention: { succeededMs: 1 } }],
    [{ retention: { failedMs: 2 } }],
    [{ retention: {} }],
    [{ budget: limits }, { limits }],
    [{ omittedBytes: 9, omittedDigest: Uint8Array.of(171, 1) }, { omitted: { bytes: 9, sha256: 'ab01' } }],
    [{ calendar: { days: [101, 20301231] } }, { days: ['01-01', '2030-12-31'] }],
    [{ paused: { processors: ['p'] } }, { paused: { app: false, processors: ['p'] } }],
    [{ newRun: 6 }, { newRun: '3:6' }],
  ];
  for (const [stored, shown = stored] of rows) {
    t.same(await entryOf({ ...about, before: { count: 7 }, after: stored }), {
      ...plain,
      before: { count: 7 },
      after: shown,
    });
  }
  const settings = {
    processor: 'p',
    cron: '0 3 * * *',
    zone: 'UTC',
    timeoutMs: 5,
    priority: 6,
    paused: true,
    owner: 'ann',
  };
  const job = { ...settings, dialect: taskd.CronDialect.CRON_DIALECT_CRON };
  t.same((await entryOf({ ...about, after: { job, version: 4, payload: Uint8Array.of(1) } })).after, {
    job: {
      ...settings,
      app: 'shop',
      name: 'nightly',
      version: 4,
      arguments: Uint8Array.of(1),
      dialect: 'cron',
      attemptsMax: 0,
      delaysMs: [],
    },
  });
});

t.test('the change of a token shows the token before and after it', async (t) => {
  const { entries } = await withTokens({}).audit.list();
  const revoked = (revokedMs: number): object => ({ token: { ...token, revokedMs } });
  const issue = { action: 'token.issue', via: '', app: '', run: '', name: 'ci' };
  const revoke = { ...issue, action: 'token.revoke', who: 'Bob', tokenId: 'b' };
  t.same(entries[0]!.after, { token: { id: 't2', rights: [] } });
  t.same(entries.slice(1), [
    { ...revoke, id: '32-0-2', timeMs: 32, before: revoked(35), after: revoked(33) },
    { ...revoke, id: '30-0-1', timeMs: 30, before: { token }, after: revoked(35) },
    { ...issue, id: '10-0-0', timeMs: 10, who: 'Ann', tokenId: 'a', after: { token } },
  ]);
});

t.test('changes of tokens are filtered and paged with the other entries', async (t) => {
  const entries = [listed(40), listed(31)];
  const rows: [AuditFilter, answer: object, times: number[], next?: string][] = [
    [{ kind: 'token' }, {}, [50, 32, 30, 10]],
    [{ kind: 'job' }, {}, []],
    [{ app: 'shop' }, {}, []],
    [{ run: '3:1' }, {}, []],
    [{}, { hasTokens: false }, []],
    [{ name: 'web' }, {}, [50]],
    [{ name: 'we' }, {}, []],
    [{ who: 'aNN' }, {}, [50, 10]],
    [{ sinceMs: 30, untilMs: 50 }, {}, [32, 30]],
    [{ before: '30-0-1' }, {}, [10]],
    [{ limit: 6 }, { entries }, [50, 40, 32, 31, 30, 10]],
    [{ limit: 3 }, { entries }, [50, 40, 32], '32-0-2'],
    [{}, { entries, more: true }, [50, 40, 32, 31], '31-5-8'],
  ];
  for (const [filter, answer, times, next] of rows) {
    const page = await withTokens(answer).audit.list(filter);
    t.same([page.entries.map(({ timeMs }) => timeMs), page.next], [times, next], JSON.stringify(filter));
  }
  t.same(await withTokens({ hasTokens: false }).audit.list({ kind: 'token' }), { entries: [] }, 'without security');
  await t.rejects(withTokens({ hasTokens: false }, {}).audit.list({ kind: 'token' }), { code: ErrorCode.FORBIDDEN });
});

t.test('the warning names each gap, and the tokens if no server of taskd has them', async (t) => {
  const client = withTokens({ gaps: ['one', 'two'] });
  client.answer({
    'security.listTokens@1': inTurn(refusal(ErrorCode.NOT_READY)),
    'security.listTokens@2': () => ({ tokens }),
  });
  for (const [service, warning] of [
    ['billing', /^one; two; changes of tokens are missing/],
    ['taskd.broker', /^one; two$/],
  ] as const) {
    client.network.nodes = async () => [
      { service, instanceId: 'i', addresses: ['127.0.0.1:2'], health: 'up', metadata: {} },
    ];
    t.match(await client.audit.list(), { warning });
  }
});

t.test("the owner of the app's shard answers, or any scheduler if the app is unknown", async (t) => {
  const { audit } = new ScriptedClient({
    resolveApp: inTurn(refusal(ErrorCode.NOT_FOUND), refusal(ErrorCode.FORBIDDEN), {
      shard: 3,
      owner: second,
      rules: replayRulesNewest,
    }),
    readAudit: () => ({ gaps: ['any'] }),
    'readAudit@2': () => ({ gaps: ['owner'] }),
  });
  t.match(await audit.list({ app: 'shop' }), { warning: 'any' });
  await t.rejects(audit.list({ app: 'shop' }), { code: ErrorCode.FORBIDDEN });
  t.match(await audit.list({ app: 'shop' }), { warning: 'owner' });
});
