/** What happens to watches beyond the limits of a name server. */

import { ErrorCode, type TaskdError } from '../../src/base/errors.js';
import t from '../support/tap.js';
import { instance, World } from './registry-world.js';

t.test('a watch beyond the limit is reported, and begins when another one is closed', async (t) => {
  const world = new World();
  await world.serve(1);
  const client = world.client('a');
  client.register(instance('a'));
  const watches = Array.from({ length: 1_000 }, (_, i) => client.watch(`other-${i}`, () => {}));
  await world.clock.advance(1_000);
  const refused: TaskdError[] = [];
  const seen: number[] = [];
  client.watch(
    'shop',
    (instances) => seen.push(instances.length),
    {},
    (error) => refused.push(error),
  );
  const looking = client.known('shop').catch((error: unknown) => error);
  await world.clock.advance(30_000);
  t.match(refused, [{ code: ErrorCode.QUOTA, message: /at most 1000 watchers; close some/ }], 'reported once');
  t.match(await looking, { code: ErrorCode.QUOTA });
  t.same(seen, []);
  watches[0]!.close();
  await world.clock.advance(3_000);
  t.same(seen, [1]);
  t.equal(refused.length, 1);
});

t.test('`known` works for any number of names, and keeps the services that have instances', async (t) => {
  const world = new World();
  await world.serve(1);
  const provider = world.client('provider');
  provider.register(instance('a'));
  const gateway = world.client('gateway');
  const find = async (name: string): Promise<number> => {
    const looking = gateway.known(name);
    await world.clock.advance(10);
    return (await looking).length;
  };
  t.equal(await find('shop'), 1);
  for (let i = 0; i < 1_100; i += 50) {
    const looking = Array.from({ length: 50 }, (_, j) => gateway.known(`wrong-${i + j}`));
    await world.clock.advance(50);
    for (const each of looking) t.same(await each, []);
  }
  t.equal(world.servers.get(1)!.watcherCount, 1_000);
  t.equal(gateway.instances('shop')?.length, 1, 'names without instances are forgotten first');
  provider.register({ ...instance('b'), service: 'billing' });
  t.equal(await find('billing'), 1);
  gateway.watch('own', () => {}, {}, t.fail);
  await world.clock.advance(5_000);
  t.same(gateway.instances('own'), [], 'an explicit watch evicts one that `known` opened');
});
