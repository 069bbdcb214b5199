/** The idempotency key of a cancelled run, over HTTP and in an outbox. */
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const { ask } = await openHttpServer(t);
const post = (path: string, body?: unknown) => ask('POST', path, { body });

t.test('argumentsChecksum stands for the arguments, and freeKey frees the key', async (t) => {
  const submit = (generated: number, argumentsChecksum: number) =>
    post('/apps/a/runs', { processor: 'p', idempotencyKey: 'k', arguments: { generated }, argumentsChecksum });
  const { id } = (await submit(1, 7)).body;
  await post(`/runs/${id}/cancel`);
  t.equal((await submit(2, 7)).body.id, id);
  t.equal((await submit(1, 8)).status, 409);
  t.equal((await post(`/runs/${id}/cancel`, { freeKey: true })).status, 200);
  t.not((await submit(1, 8)).body.id, id);
});

t.test("an outbox's row is a repeat however long it has waited, and another one is refused", async (t) => {
  const submit = async (key: string, ageMs: number, delayMs: number) => {
    const { position } = (await post('/apps/b/outbox/positions')).body;
    const rows = [{ key, ageMs, run: { processor: 'p', idempotencyKey: 'k', delayMs } }];
    return (await post('/apps/b/outbox/rows', { position, rows })).body.outcomes[0];
  };
  await submit('first', 20, 60_000);
  const { id } = (await ask('GET', '/apps/b/idempotency-keys/k')).body;
  await post(`/runs/${id}/cancel`);
  t.strictSame(await submit('repeat', 90_000, 60_000), { isTaken: true });
  t.match(await submit('moved', 20, 30_000), { isTaken: false, refusal: new RegExp(`cancelled run ${id} `) });
});
