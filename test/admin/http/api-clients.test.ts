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
