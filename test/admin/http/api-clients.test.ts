import { type ApiClient, ApiClients } from '../../../src/admin/http/api-clients.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

t.test("the HTTP API closes a token's client when the token is refused, or the client is idle", async (t) => {
  const clock = new ManualClock();
  const closed: (string | undefined)[] = [];
  const revoked = new Set<string>();
  let forgotten = 0;
  const runs = { forgetArguments: () => forgotten++ };
  const create = (token: string | undefined) =>
    ({ client: { runs, close: () => closed.push(token) }, names: { close: () => {} } }) as unknown as ApiClient;
  const clients = new ApiClients(create, async (token) => revoked.has(token), clock);
  for (const token of ['kept', 'revoked']) await clients.use(token, async () => {});
  await clock.advance(10_000);
  t.same(closed, []);
  t.ok(forgotten > 0, 'no arguments stay in memory');
  revoked.add('revoked');
  await clock.advance(10_000);
  t.same(closed, ['revoked']);
  await clock.advance(300_000);
  t.same(closed, ['revoked', 'kept']);
});

t.test('the least recently used of 100 clients makes room, and a busy one is never closed', async (t) => {
  const clock = new ManualClock();
  const closed: string[] = [];
  const create = (token: string | undefined) =>
    ({
      client: { runs: { forgetArguments: () => {} }, close: () => closed.push(`client ${token}`) },
      names: { close: () => closed.push(`names ${token}`) },
    }) as unknown as ApiClient;
  const clients = new ApiClients(create, async (token) => token === 'busy', clock);
  void clients.use('busy', () => new Promise(() => {}));
  for (const token of [...Array(99).keys(), 0, 99]) await clients.use(`${token}`, async () => clock.ms++);
  t.same(closed, ['client 1', 'names 1']);
  await clock.advance(2_000);
  t.notOk(closed.includes('client busy'));
});
