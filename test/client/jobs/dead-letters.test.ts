import { ErrorCode } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { inTurn, refusal, ScriptedClient } from './scripted-client.js';

const letter = { run: { shard: 5, run: 8, app: 'shop', state: taskd.RunState.DEAD } };

t.test('list takes a limit, a group of failures and a signal', async (t) => {
  const client = new ScriptedClient({ listRuns: () => ({}), failedRuns: () => ({}) });
  for (const options of [undefined, 5, { limit: 6, failure: '0000000000AB' }]) await client.dead.list('shop', options);
  t.match(client.requests('listRuns'), [{ countMax: 1_000 }, { countMax: 5 }]);
  t.match(client.requests('failedRuns'), [{ countMax: 6, failure: 0xab }]);
  await t.rejects(client.dead.list('shop', { signal: AbortSignal.abort(new Error('enough')) }), { message: 'enough' });
  for (const failure of ['', 'ab', '000000000000'])
    await t.rejects(client.dead.list('shop', { failure }), { code: ErrorCode.INVALID });
});

t.test("a dead letter is replayed and purged in its own shard, not in the app's home shard", async (t) => {
  const client = new ScriptedClient({ getRun: () => letter, appSettings: () => ({}) });
  t.same(await client.dead.replay('5:8'), { id: '5:40' });
  await client.dead.purge('5:8');
  client.answer({ getRun: inTurn(letter, refusal(ErrorCode.NOT_FOUND)) });
  await t.rejects(client.dead.replay('5:8'), { code: ErrorCode.CONFLICT, message: 'already been replayed' });
  client.answer({
    getRun: inTurn(letter, refusal(ErrorCode.NOT_FOUND)),
    appSettings: inTurn(refusal(ErrorCode.CONFLICT, 'the key is taken')),
  });
  await t.rejects(client.dead.replay('5:8'), { message: 'the key is taken' });
  t.same(
    client.network.sent.map(({ partition }) => partition),
    [5, 5, 5, 5],
  );
  t.match(
    client.requests('appSettings'),
    [41, 42, 43].map((atLeast) => ({ shard: 5, atLeast })),
  );
});

t.test('a cancelled run is not a dead letter', async (t) => {
  const { dead } = new ScriptedClient({ getRun: () => ({ run: { ...letter.run, state: taskd.RunState.CANCELLED } }) });
  for (const call of ['get', 'replay', 'purge'] as const)
    await t.rejects(dead[call]('5:8') as Promise<unknown>, { code: ErrorCode.CONFLICT });
});
