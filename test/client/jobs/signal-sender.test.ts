import { z } from 'zod';
import { ErrorCode } from '../../../src/base/errors.js';
import { task } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { app, Cluster, work } from '../public-calls.js';
import { listed } from './scripted-runs.js';

const { CONFLICT, INVALID, NOT_FOUND, OUTCOME_UNKNOWN } = ErrorCode;
const cart = task({
  app: 'a',
  name: 'cart',
  idempotencyKey: ({ user }: { user?: string }) => user,
  signals: { add: z.number(), note: z.string(), checkout: z.undefined() },
});
const user = { user: 'ann' };
const key = { app: 'a', idempotencyKey: 'cart:ann' };

t.test('without a scheduler, signals are stored, and the error says so', async (t) => {
  const cluster = await Cluster.open();
  const { client: warm } = await cluster.warmUser(5_000);
  const { client: cold } = cluster.user(5_000);
  cluster.host('s').kill();
  const keyed = { app, idempotencyKey: 'k' };
  const stored = { code: OUTCOME_UNKNOWN, message: /^the signal.* is stored/ };
  await t.rejects(cluster.finish(cold.runs.signal(cluster.id, 'cold')), stored);
  await t.rejects(cluster.finish(warm.runs.signal(cluster.id, 'warm')), stored);
  await t.rejects(cluster.finish(warm.runs.signal(keyed, 'first', 1, { submit: work })), stored);
  await t.rejects(cluster.finish(warm.runs.signal(keyed, 'second')), stored);
  cluster.start('s', ['scheduler']);
  await cluster.run(20_000);
  const inboxOf = (id: string) => cluster.finish(warm.runs.timeline(id).then(({ inbox }) => inbox));
  t.match(await inboxOf(cluster.id), [{ name: 'cold' }, { name: 'warm' }]);
  const { id } = (await cluster.finish(warm.runs.withKey(app, 'k')))!;
  t.match(await inboxOf(id), [{ name: 'first' }, { name: 'second' }]);
});

t.test('signals are stored in the order of the calls, whatever delays them', (t) =>
  onStage(async ({ client, newClient, elapse }) => {
    const slow = z.number().refine((ms) => elapse(ms).then(() => ms < 900));
    const flow = task({ app: 'a', name: 'flow', idempotencyKey: 'one', signals: { slow, large: z.string() } });
    const { id } = await client.submit(flow);
    const sender = newClient();
    const sent = await Promise.allSettled([
      sender.signal(flow, undefined, 'slow', 500),
      sender.signal(flow, undefined, 'slow', 900),
      sender.runs.signal(id, 'by id'),
      sender.signal(flow, undefined, 'large', 'x'.repeat(200_000)),
      sender.runs.signal(id, 'large by id', 'y'.repeat(200_000)),
      sender.runs.signal({ app: 'a', idempotencyKey: 'flow:one' }, 'by key'),
    ]);
    t.match(sent[1], { reason: { code: INVALID } });
    const names = (await client.runs.timeline(id)).inbox.map(({ name }) => name);
    t.same(names, ['slow', 'by id', 'large', 'large by id', 'by key']);
  }),
);

t.test('client.signal starts the run once, and only runs.signal is in the audit trail', (t) =>
  onStage(async ({ client }) => {
    const args = { ...user };
    const first = client.signal(cart, args, 'add', 1, { idempotencyKey: 'once' });
    args.user = 'changed';
    const { id, isDuplicate } = await first;
    t.equal(isDuplicate, false);
    t.strictSame(await client.signal(cart, user, 'add', 2, { idempotencyKey: 'once' }), { id, isDuplicate: true });
    t.strictSame(await client.signal(cart, user, 'checkout'), { id, isDuplicate: false });
    t.same(client.decode((await client.runs.get(id)).arguments), user);
    await client.runs.signal(key, 'note', 'by hand');
    t.match((await client.audit.list({ app: 'a' })).entries, [{ action: 'run.signal' }]);
    await client.runs.cancel(id);
    t.match(await client.runs.get(id), { unreadSignals: 3 });
    await t.rejects(client.signal(cart, user, 'add', 3), { code: CONFLICT, message: /cancelled run/ });
  }),
);

t.test('bad input is refused by name, and stores nothing', (t) =>
  onStage(async ({ client }) => {
    const keyless = task({ app: 'a', name: 'keyless' });
    for (const send of [client.signal.bind(client), client.ask.bind(client)] as (typeof client.ask)[]) {
      // @ts-expect-error: no such name
      await t.rejects(send(cart, user, 'ad', 1), { code: INVALID, message: /no signal "ad"/ });
      // @ts-expect-error: a wrong value
      await t.rejects(send(cart, user, 'add', 'one'), { code: INVALID, message: /signal "add" don't match/ });
      // @ts-expect-error: no value
      await t.rejects(send(cart, user, 'add'), { code: INVALID });
      await t.rejects(send(cart, {}, 'add', 1), { code: INVALID, message: /"cart" has no idempotencyKey for these/ });
      await t.rejects(send(keyless, undefined, 'any', 1), {
        code: INVALID,
        message: /"keyless" has no idempotencyKey/,
      });
      await t.rejects(send('cart' as never, user, 'add' as never, 1 as never), /instead of a task/);
      await t.rejects(send(cart, user, 'add', 1, { submit: work } as never), /submit/);
    }
    await t.rejects(client.ask(cart, user, 'add', 1, { timeoutMs: '5' as never }), /timeoutMs/);
    for (const timeoutMs of [-1, Number.NEGATIVE_INFINITY]) {
      const refusal = { codeName: 'INVALID', message: /^timeoutMs is -/ };
      await t.rejects(client.ask(cart, user, 'add', 1, { timeoutMs }), refusal);
      await t.rejects(client.runs.ask('0:1', 'add', 1, { timeoutMs }), refusal);
    }
    await t.rejects(client.ask(cart, user, 'add', 1, { signal: AbortSignal.abort('over') }));
    t.same(await client.apps.list(), []);
  }),
);

t.test('a signal that no run takes is refused, also if only the history has its run', (t) =>
  onStage(
    async ({ client, newClient, worker, elapse }) => {
      await worker({ noop() {} });
      const { id } = await client.runs.submit('a', { processor: 'noop', idempotencyKey: key.idempotencyKey });
      for (let i = 0; i < 8; i++) {
        await client.runs.result((await client.runs.submit('a', { processor: 'noop' })).id);
        await elapse(600);
      }
      for (const { runs } of [client, newClient()]) {
        for (const run of [id, key])
          await t.rejects(runs.signal(run, 'go'), { code: CONFLICT, message: `run ${id} is already SUCCEEDED` });
        await t.rejects(runs.signal(key, 'go', 1, { submit: { processor: 'noop' } }), {
          code: CONFLICT,
          message: /ended as SUCCEEDED/,
        });
        await t.rejects(runs.signal(`${id}0000`, 'go'), { code: NOT_FOUND, message: /there is no run/ });
        await t.rejects(runs.signal('99:1', 'go'), { code: NOT_FOUND, message: /no shard 99/ });
        await t.rejects(runs.signal({ ...key, idempotencyKey: 'k' }, 'go'), { code: NOT_FOUND, message: /app "a"/ });
        await t.rejects(runs.signal({ ...key, app: 'b' }, 'go'), { code: NOT_FOUND, message: /no app "b"/ });
      }
    },
    { endedRunsMax: 1 },
  ),
);

t.test('a run that submits a duplicate of itself gets one line that names restart', (t) =>
  onStage(async ({ client, worker }) => {
    const byName = (user: string) => client.runs.submit('a', { processor: 'cart', idempotencyKey: `cart:${user}` });
    await worker({
      async cart({ user }: { user: string }, { step }) {
        if (user === 'task') await step('next', () => client.submit(cart, { user }));
        if (user === 'name') await Promise.all([byName(user), byName(user)]);
        if (user === 'other') await Promise.all([byName('task'), client.signal(cart, { user }, 'checkout')]);
      },
    });
    for (const [user, count] of Object.entries({ task: 1, name: 1, other: 0 })) {
      const { id } = await client.runs.result((await client.submit(cart, { user })).id);
      const lines = await listed(client.runs.logs(id));
      t.equal(lines.filter(({ text }) => /restart/.test(text)).length, count, user);
    }
  }),
);
