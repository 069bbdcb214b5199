import { formatDigest } from '../../../src/base/digest.js';
import { bytesSource, Transfers } from '../../../src/client/artifacts/transfers.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { describeTopics, joinGroup, produce } from '../../../src/net/wire/methods.js';
import { ArtifactsBroker } from '../../../src/roles/broker/artifacts-broker.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import { BrokerNode, brokerAndClient } from '../../support/broker-node.js';
import { recordAt } from '../../support/record-at.js';
import t from '../../support/tap.js';

t.test("the role artifacts serves only artifacts, and leaves a broker's folder usable", async (t) => {
  const { node, client, folder, runtime } = await brokerAndClient(t);
  const transfers = new Transfers(client.topics, 30_000);
  const [before, after] = [bytesSource(Buffer.from('before')), bytesSource(Buffer.from('after'))];
  const load = async ({ digest }: typeof before): Promise<string> =>
    Buffer.from(await transfers.load('shop', formatDigest(digest), 100)).toString();
  const topicId = await node.broker.ensureTopic('words', 1);
  const [offset] = await node.broker.taskLog(topicId, 0).append([{ value: Buffer.from('kept') }], BatchClass.CLIENT);
  await transfers.upload('shop', [before], 0);
  await node.stop();

  const identity = { nodeId: 'artifacts-1', incarnation: 1, roles: ['artifacts'], clusterId: '' };
  const options = { dataFolder: folder, autoCreateTopics: false };
  const server = new RpcServer(runtime, identity);
  const broker = await ArtifactsBroker.start(runtime, server, identity, () => node.address, options);
  await server.listen(node.address);
  t.equal(await load(before), 'before');
  await transfers.upload('shop', [after], 0);
  t.same(
    [produce, describeTopics, joinGroup].map((method) => server.serves(method)),
    [false, false, false],
  );
  await t.rejects(
    runtime.files.lock(folder).then((lock) => lock.release()),
    { code: 'LOCKED' },
    'it holds the lock',
  );
  server.close();
  await broker.stop();

  const again = await BrokerNode.start(runtime, folder, { port: node.address.port });
  t.teardown(() => again.stop());
  t.equal(await load(after), 'after');
  t.equal(Buffer.from((await recordAt(again.broker.taskLog(topicId, 0), offset!))!.value!).toString(), 'kept');
});
