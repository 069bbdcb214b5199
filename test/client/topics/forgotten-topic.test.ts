import { fixedBrokers, TopicDirectory } from '../../../src/link/topic-directory.js';
import { Connections } from '../../../src/net/rpc/connections.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { startStandalone } from '../../support/standalone.js';
import t from '../../support/tap.js';

t.test('a topic that is forgotten right after a lookup does not count as deleted', async (t) => {
  const world = new SimWorld(1);
  const listen = { host: '127.0.0.1', port: 7400 };
  const located: unknown[] = [];
  world.process('all').start(async (runtime) => {
    await startStandalone(runtime, { dataFolder: '/data', listen, shards: 1 });
    const connections = new Connections(runtime, { clientId: 'test', kind: 'client' });
    const topics = new TopicDirectory(runtime, connections, fixedBrokers(listen));
    const { topicId } = await topics.create('orders', 1, false);
    const answered = () => new Promise<unknown>((resolve) => topics.onChange(resolve));
    topics.stale(topicId);
    await answered();
    topics.forgetNamed('orders');
    located.push(topics.locate(topicId, 0));
    await answered();
    located.push(topics.locate(topicId, 0));
  });
  await world.run({ untilMs: 10_000, until: () => located.length === 2 });
  t.strictSame(located, [undefined, listen]);
});
