/** The routes with which a relay in another language submits the rows of an outbox. */
import { pastKeysMax } from '../../../src/roles/scheduler/core/tables/submissions/outbox-keys.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const { ask } = await openHttpServer(t);
const post = async (path: string, body?: unknown) => (await ask('POST', path, { body })).body;
const taken = { isTaken: true };

function relayOf(app: string) {
  const position = async (): Promise<string> => (await post(`/apps/${app}/outbox/positions`)).position;
  return {
    position,
    submit: async (rows: object[], at?: string) =>
      (await post(`/apps/${app}/outbox/rows`, { position: at ?? (await position()), rows })).outcomes,
    release: (keys: string[]) => ask('POST', `/apps/${app}/outbox/releases`, { body: { keys } }),
    runs: async () => (await ask('GET', `/runs?app=${app}`)).body.runs.reverse(),
  };
}
const row = (key: string, run: object = {}) => ({ key, run: { processor: 'p', arguments: key, ...run } });

t.test('each row gets one run, in order, however often it is sent', async (t) => {
  const { submit, release, position, runs } = relayOf('once');
  const early = await position();
  t.strictSame(await submit([row('a'), row('b')]), [taken, taken]);
  t.strictSame(await submit([row('b'), row('c')]), [taken, taken]);
  t.equal((await release(['a', 'b'])).status, 204);
  t.strictSame(await submit([row('a')], early), [taken]);
  t.same(
    (await runs()).map((run: { arguments: string }) => run.arguments),
    ['a', 'b', 'c'],
  );
});

t.test('a relay that was paused until its key is forgotten submits nothing', async (t) => {
  const { submit, release, position } = relayOf('paused');
  const early = await position();
  for (let first = 0; first <= pastKeysMax; first += 1_000) {
    const keys = Array.from({ length: 1_000 }, (_, i) => `${first + i}`);
    await submit(keys.map((key) => row(key)));
    await release(keys);
  }
  t.strictSame(await submit([row('0')], early), [{ isTaken: false }]);
  t.equal((await ask('GET', '/run-counts?app=paused')).body.total, 5_000);
});

t.test('a position holds only for the log that it comes from', async (t) => {
  const { submit, position, runs } = relayOf('own');
  const ahead = (await position()).replace(/\d+$/, '999999999');
  for (const other of [await relayOf('other').position(), ahead])
    t.strictSame(await submit([row('a')], other), [{ isTaken: false }]);
  t.same(await runs(), []);
  t.match(await post('/apps/own/outbox/rows', { position: '7', rows: [] }), {
    error: { message: /outbox\/positions/ },
  });
});

t.test('a bad row is refused alone, and can be sent again', async (t) => {
  const { submit } = relayOf('bad');
  const rows = [row('a', { priorty: 1 }), row('b', { priority: 99 }), row('c', { uses: { gpu: 1 } }), row('d')];
  const refusals = [/no field priorty/, /priority/, /gpu/].map((refusal) => ({ isTaken: false, refusal }));
  t.match(await submit(rows), [...refusals, taken]);
  await ask('PUT', '/apps/bad/budgets/gpu', { body: { concurrency: 1 } });
  t.strictSame(await submit([rows[2]!, row('d', { priority: 99 })]), [taken, taken]);
});

t.test("a row's arguments stay as they are, and its age uses up its delay", async (t) => {
  const { position, runs } = relayOf('exact');
  const args = `[9007199254740993,"${'x'.repeat(1_100_000)}"]`;
  const rows = `[{"key":"a","ageMs":7200000,"run":{"processor":"p","delayMs":3600000,"arguments":${args}}}]`;
  const answer = await post('/apps/exact/outbox/rows', `{"position":"${await position()}","rows":${rows}}`);
  t.strictSame(answer.outcomes, [taken]);
  const [{ id, state }] = await runs();
  t.equal(state, 'READY');
  t.match((await ask('GET', `/runs/${id}`)).text, /9007199254740993/);
});

t.test('a row is refused if a run of another processor has its idempotency key', async (t) => {
  await post('/apps/shared/runs', { processor: 'q', idempotencyKey: 'k' });
  t.match(await relayOf('shared').submit([row('a', { idempotencyKey: 'k' })]), [
    { isTaken: false, refusal: /a run of "q" has its idempotency key/ },
  ]);
});
