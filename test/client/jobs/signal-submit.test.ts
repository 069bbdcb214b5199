import { ErrorCode } from '../../../src/base/errors.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const key = { app: 'a', idempotencyKey: 'order-1' };
const submit = { processor: 'order', arguments: 'early' };

for (const isSplit of [false, true]) {
  t.test(`concurrent senders and a later submission get one run, in a ${isSplit ? 'split' : 'new'} app`, (t) =>
    onStage(async ({ client, newClient, worker }) => {
      if (isSplit) {
        await client.runs.submit('a', { processor: 'other' });
        await client.apps.split('a', 3);
      }
      const names = ['paid', 'packed', 'paid', 'sent'];
      await Promise.all(names.map((name) => newClient().runs.signal(key, name, 1, { submit, idempotencyKey: name })));
      const later = await client.runs.submit('a', { ...submit, arguments: 'late', idempotencyKey: 'order-1' });
      t.equal(later.isDuplicate, true);
      t.same((await client.runs.timeline(later.id)).inbox.map(({ name }) => name).sort(), ['packed', 'paid', 'sent']);
      await worker({ order: async (given, { waitFor }) => [given, await waitFor('paid')] });
      t.match((await client.runs.result(later.id)).value, ['early', { value: 1 }]);
      await client.runs.signal(key, 'paid', 1, { submit, idempotencyKey: 'paid' });
      await t.rejects(client.runs.signal(key, 'paid', 2, { submit }), { code: ErrorCode.CONFLICT });
    }),
  );
}

t.test('an invalid call creates no run', (t) =>
  onStage(async ({ client: { runs } }) => {
    await t.rejects(runs.signal('1:2', 'paid', 1, { submit }), /instead of its id/);
    await t.rejects(runs.signal({ app: 'a' } as never, 'paid', 1, { submit }), /run's idempotency key/);
    await t.rejects(runs.signal(key, '', 1, { submit }), /signal's name/);
    await t.rejects(runs.signal(key, 'paid', 1, { submit: true as never }), { code: ErrorCode.INVALID });
    await t.rejects(runs.signal(key, 'paid', 1, { submit: { ...submit, idempotencyKey: 'b' } }), /leave it out/);
    await t.rejects(runs.signal(key, 'paid', 1, { submit: { ...submit, debounce: {} } as never }), /debounce/);
    t.equal(await runs.withKey('a', 'order-1'), undefined);
  }),
);
