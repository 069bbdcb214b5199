import { ErrorCode, type TaskdError } from '../../src/base/errors.js';
import t from '../support/tap.js';
import { instance, World } from './registry-world.js';

t.test('a client can register an instance again only after it has closed the first registration', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  const first = client.register(instance('a'));
  const refused: TaskdError[] = [];
  const second = client.register(instance('a'), (error) => refused.push(error));
  await t.rejects(second.registered, {
    code: ErrorCode.DUPLICATE_ID,
    message: /this client has already registered a of shop/,
  });
  await world.clock.advance(1_000);
  await first.registered;
  t.equal(refused.length, 1);
  await second.close();
  await world.clock.advance(20_000);
  t.equal(world.servers.get(1)!.core.instanceCount, 1, 'the first registration stays');
  const closed = first.close();
  const third = client.register(instance('a'));
  await world.clock.advance(20_000);
  await closed;
  await third.registered;
  t.equal(world.servers.get(1)!.core.instanceCount, 1);
  t.equal(refused.length, 1);
  const closing = client.close();
  await world.clock.advance(5_000);
  await closing;
});

t.test('an abort closes a watch, and ends the wait for a list', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  const controller = new AbortController();
  const { signal } = controller;
  const seen: number[] = [];
  client.watch('shop', (instances) => seen.push(instances.length), { signal });
  await world.clock.advance(1_000);
  const waits = Promise.allSettled([client.known('other', { signal }), client.list('shop', { signal })]);
  controller.abort('enough');
  t.same(await waits, Array(2).fill({ status: 'rejected', reason: 'enough' }));
  client.register(instance('a'));
  await world.clock.advance(1_000);
  t.same([seen, client.instances('other')], [[0], undefined]);
});

t.test('a listener that throws affects neither the other listeners nor the session', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  const seen: number[] = [];
  const broken = (): void => {
    throw new Error('a listener of a user');
  };
  client.watch('shop', broken);
  client.watch('shop', (instances) => seen.push(instances.length));
  await world.clock.advance(1_000);
  client.watch('shop', broken);
  const bad = { ...instance('with space') };
  client.register(bad, broken);
  client.register(bad, async () => broken());
  client.watch('shop', async () => broken());
  client.watch('shop', broken, { selector: '==' }, broken);
  for (let i = 0; i < 40; i++) {
    client.register(instance(`i${i}`));
    await world.clock.advance(1_000);
  }
  t.equal(seen.at(-1), 40);
  t.ok(client.isConnected);
  const closing = client.close();
  await world.clock.advance(5_000);
  await closing;
});

t.test('a list that user code has changed affects neither later lists nor other listeners', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  const [, , last] = ['a', 'b', 'c'].map((id) => client.register(instance(id)));
  let seen: string[] = [];
  client.watch('shop', (instances) => (instances as unknown[]).reverse().pop());
  client.watch('shop', (instances) => (seen = instances.map(({ instanceId }) => instanceId)));
  await world.clock.advance(1_000);
  (client.instances('shop') as unknown[]).reverse();
  void last!.close();
  await world.clock.advance(1_000);
  t.same(seen, ['a', 'b']);
});
