/** Requests that name servers refuse, and values that a message can't contain. */

import { ErrorCode, Retry, TaskdError } from '../../src/base/errors.js';
import type { Instance, NewInstance } from '../../src/discovery/instance.js';
import type { Registry } from '../../src/discovery/registry.js';
import { deregister, type Method, register } from '../../src/net/wire/methods.js';
import { cases } from '../support/cases.js';
import t from '../support/tap.js';
import { instance, World } from './registry-world.js';

// biome-ignore lint/suspicious/noExplicitAny: requests of any method
type Refusal = (request: any) => TaskdError | undefined;

/** Makes the name server answer some requests with an error. */
function refuse(world: World, method: Method<unknown, unknown, never, never>, refusal: Refusal): void {
  const { handlers } = world.net.server(1)!;
  const handler = handlers.get(method.id)!;
  handlers.set(method.id, (request, call, payload) => {
    const error = refusal(request);
    if (error === undefined) handler(request, call, payload);
    else call.fail(error);
  });
}

const tooFast = new TaskdError(ErrorCode.QUOTA, 'too fast', { retry: Retry.AFTER, retryAfterMs: 1_000 });

async function listed(world: World, registry: Registry): Promise<readonly Instance[]> {
  const listing = registry.list('shop');
  await world.clock.advance(100);
  return listing;
}

async function idsOf(world: World, registry: Registry): Promise<string> {
  return (await listed(world, registry)).map(({ instanceId }) => instanceId).join();
}

t.test('a deregistration that a rate limit refuses is repeated, also while other instances change', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  const steady = client.register(instance('steady'));
  const others = ['one', 'two', 'three'].map((id) => client.register(instance(id)));
  await world.clock.advance(1_000);
  let refusals = 0;
  refuse(world, deregister, () => (refusals < 60 && refusals++ < 60 ? tooFast : undefined));
  const closed = others.map((each) => each.close());
  for (let second = 0; second < 60; second++) {
    void steady.update({ metadata: { load: String(second) } });
    await world.clock.advance(1_000);
  }
  await Promise.all(closed);
  t.equal(refusals, 60, 'the refusals lasted longer than the time after which an unreachable client gives up');
  t.equal(await idsOf(world, client), 'steady');
});

t.test('a program can close all its instances at once, even if it has just used up the rate limit', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  const registrations = Array.from({ length: 1_000 }, (_, i) => client.register(instance(`i${i}`)));
  await world.clock.advance(100);
  for (const each of registrations) void each.update({ metadata: { phase: 'ready' } });
  await world.clock.advance(100);
  t.equal(world.servers.get(1)!.core.instanceCount, 1_000);
  const closed = registrations.map((each) => each.close());
  await world.clock.advance(100);
  await Promise.all(closed);
  t.equal(world.servers.get(1)!.core.instanceCount, 0);
});

t.test('an instance that is registered again outlives the deregistration of the earlier one', async (t) => {
  for (let seed = 0; seed < cases(20); seed++) {
    const world = new World();
    for (let i = 0; i < seed; i++) world.random.u32();
    await world.serve(1);
    const client = world.client('a');
    const first = client.register(instance('a'));
    await world.clock.advance(1_000);
    let refusals = 0;
    refuse(world, deregister, () => (refusals++ < 3 ? tooFast : undefined));
    void first.close();
    const second = client.register(instance('a', { tags: ['new'] }));
    await world.clock.advance(10);
    await second.registered;
    const seen = new Set<number>();
    client.watch('shop', (instances) => seen.add(instances.length));
    await world.clock.advance(20_000);
    t.equal(refusals, 4);
    t.same([...seen], [1], `seed ${seed}: the instance never disappears`);
    // Without a higher version, each new registration would need another request, and at last fail.
    for (let i = 0; i < 10; i++) {
      void client.register(instance('b')).close();
      const { registered, close } = client.register(instance('b'));
      await world.clock.advance(3);
      await registered;
      void close();
    }
  }
});

t.test('an invalid update is refused, and the instance stays as it was', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  const refused: TaskdError[] = [];
  const registration = client.register(instance('a', { metadata: { v: '1' }, weight: 7 }), (e) => refused.push(e));
  await world.clock.advance(1_000);
  const wrong = [
    { metadata: { notes: 'x'.repeat(5_000) } },
    { weight: 20_000 },
    { weight: Number.NaN },
    { addresses: [] },
    { zone: 'with space' },
    { service: 'other' } as object,
  ];
  for (const each of wrong) await t.rejects(registration.update(each), { code: ErrorCode.INVALID });
  await world.clock.advance(60_000);
  t.match(await listed(world, client), [{ metadata: { v: '1' }, weight: 7, health: 'up' }]);
  const update = registration.update({ weight: 8, zone: undefined } as object);
  await world.clock.advance(100);
  await update;
  t.match(await listed(world, client), [{ metadata: { v: '1' }, weight: 8, health: 'up' }]);
  t.same(refused, []);
  void registration.close();
  await t.rejects(registration.update({ weight: 9 }), { code: ErrorCode.CANCELLED });
});

t.test('an update that only the name server refuses is dropped, and later ones apply', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  const registration = client.register(instance('a', { zone: 'z1' }));
  await world.clock.advance(1_000);
  const forbidden = new TaskdError(ErrorCode.FORBIDDEN, 'no');
  refuse(world, register, ({ instance }) => (instance.tags.includes('bad') ? forbidden : undefined));
  const bad = registration.update({ tags: ['bad'], zone: 'z2' });
  const good = registration.update({ weight: 5 });
  await world.clock.advance(100);
  await t.rejects(bad, forbidden);
  await good;
  const afterRefusal = await listed(world, client);
  t.match(afterRefusal, [{ zone: 'z1', weight: 5 }]);
  t.strictSame(afterRefusal[0]!.tags, []);
  // While there is no connection, an update waits for the next one.
  world.net.cut('a');
  const late = registration.update({ tags: ['bad'] });
  await world.clock.advance(5_000);
  await t.rejects(late, forbidden);
  const afterLateRefusal = await listed(world, client);
  t.match(afterLateRefusal, [{ weight: 5, health: 'up' }]);
  t.strictSame(afterLateRefusal[0]!.tags, []);
});

t.test('each value is registered as it was given, or refused', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  // Programs in plain JavaScript give such values.
  const plain = (more: object): Partial<NewInstance> => more as Partial<NewInstance>;
  const given: [Partial<NewInstance>, object][] = [
    [{ weight: 0 }, { weight: 0 }],
    [{ weight: 0.5 }, { weight: 0.5 }],
    [{ weight: 62.5 }, { weight: 62.5 }],
    [{}, { weight: 100 }],
    [plain({ weight: '50' }), { weight: 50 }],
    [plain({ addresses: [{ host: 'h', port: '80' }] }), { addresses: [{ host: 'h', port: 80 }] }],
    [plain({ metadata: { shards: 4, isNew: true } }), { metadata: { shards: '4', isNew: 'true' } }],
    [{ metadata: { name: 'Zoë', empty: '' } }, { metadata: { name: 'Zoë', empty: '' } }],
  ];
  const registered = given.map(([more], i) => client.register(instance(`i${i}`, more)).registered);
  await world.clock.advance(100);
  await Promise.all(registered);
  t.match(
    await listed(world, client),
    given.map(([, expected]) => expected),
  );
  const wrong = [
    { weight: Number.NaN },
    { weight: Number.POSITIVE_INFINITY },
    { weight: -1 },
    { weight: 10_001 },
    { weight: 'heavy' },
    { tags: 'gpu' },
    { tags: [undefined] },
    { metadata: { a: undefined } },
    { metadata: { a: { b: 1 } } },
    { metadata: new Map([['a', 'b']]) },
    { metadata: { half: '\ud83d' } },
    { addresses: [{ host: 'h', port: 80.5 }] },
    { addresses: [{ host: 'h', port: -1 }] },
    { addresses: { host: 'h', port: 1 } },
    { zone: {} },
  ];
  for (const each of wrong) {
    await t.rejects(client.register(instance('wrong', plain(each))).registered, { code: ErrorCode.INVALID });
  }
});
