/** A run of another task has the idempotency key of a call. */
import { ErrorCode } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { task } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const app = 'a';
const charge = task({ app, name: 'charge', run: () => 'charged' });
const ship = task({ app, name: 'ship', run: () => 'shipped' });
const keyed = { idempotencyKey: 'order-7' };
const taken = (name: string) => ({
  code: ErrorCode.CONFLICT,
  message: new RegExp(`"${name}" was not run, because a run of "charge"`),
});

t.test('each kind of submit is refused', (t) =>
  onStage(async ({ client }) => {
    const { id } = await client.submit(charge, undefined, keyed);
    t.strictSame(await client.submit(charge, undefined, keyed), { id, isDuplicate: true });
    await t.rejects(client.submit(ship, undefined, keyed), taken('ship'));
    await t.rejects(client.run(ship, undefined, keyed), taken('ship'));
    const many = ['charge', 'ship', 'charge'].map((processor) => ({ processor, ...keyed }));
    const { outcomes } = await client.runs.submitMany(app, many).catch((error) => error);
    t.match(outcomes, [{ value: { id } }, { reason: taken('ship') }, { value: { id } }]);
  }),
);

t.test('a row of an outbox is refused, so it stays in its table', (t) =>
  onStage(async ({ client }) => {
    const rows = ['charge', 'ship'].map((processor) => {
      const submission = taskd.RunSubmit.encode({ processor, ...keyed }).finish();
      return { id: processor, key: processor, submission, ageMs: 0 };
    });
    const outcomes = await client.outboxLink.submit(await client.outboxLink.position(app), rows);
    t.match(outcomes, [{ isTaken: true }, { isTaken: false, refusal: taken('ship').message }]);
  }),
);

t.test('a map has the key for the processor of its items, also once its summary has run', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    await stage.worker({}, { tasks: [charge, ship] } as never);
    const map = { processor: charge, items: [undefined], summary: ship, ...keyed };
    const { id } = await client.runs.map(app, map);
    await t.rejects(client.runs.map(app, { ...map, processor: ship }), taken('ship'));
    await client.runs.result(id);
    t.strictSame(await client.runs.map(app, map), { id, isDuplicate: true });
    await t.rejects(client.run(ship, undefined, keyed), taken('ship'));
  }),
);

t.test('a key knows its processor after its run has expired, and after a restart', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    await stage.worker({}, { tasks: [charge] } as never);
    await client.apps.setRetention(app, { succeededMs: 60_000 });
    await client.run(charge, undefined, keyed);
    while ((await client.runs.withKey(app, 'order-7')) !== undefined) await stage.elapse(60_000);
    await stage.outage(1_000);
    await t.rejects(client.submit(ship, undefined, keyed), taken('ship'));
  }),
);

t.test("a signal that would start a run doesn't reach the other flow", (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const flow = task({ app, name: 'flow', idempotencyKey: 'k' });
    await stage.worker({
      charge: async (_, { waitFor }) => [await waitFor('a'), await waitFor('b')].map((it) => it!.value),
    });
    const run = { app, idempotencyKey: 'flow:k' };
    await client.runs.signal(run, 'a', 1, { submit: { processor: 'charge' } });
    await t.rejects(client.runs.signal(run, 'b', 2, { submit: { processor: 'ship' } }), taken('ship'));
    await t.rejects(client.signal(flow, undefined, 'b', 3), taken('flow'));
    await t.rejects(client.ask(flow, undefined, 'b', 4), taken('flow'));
    await client.runs.signal(run, 'b', 5);
    t.same((await client.runs.result((await client.runs.withKey(app, 'flow:k'))!.id)).value, [1, 5]);
  }),
);
