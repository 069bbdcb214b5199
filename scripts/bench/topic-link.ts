/** Connects a load process to the brokers that have its topic. */
import { silentLogger } from '../../src/base/logger.js';
import { connect } from '../../src/client/client-network.js';
import { type BrokerNetwork, fixedBrokers, TopicDirectory } from '../../src/link/topic-directory.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { serverOf } from './encrypted-server.js';

/** A broker that the benchmark has started, as `serverOf` takes it, or an existing topic of a running cluster. */
export type TopicTarget = { readonly broker: string } | { readonly cluster: string; readonly topic: string };

export async function linkTo(target: TopicTarget, partitions: number): Promise<BrokerNetwork & { topicId: number }> {
  if ('cluster' in target) {
    const network = connect({ servers: target.cluster, clientId: target.topic, logger: silentLogger }).brokerNetwork();
    const found = await network.topics.find(target.topic);
    if (found === undefined) throw new Error(`the topic ${target.topic} was deleted: start the load again`);
    return { ...network, topicId: found.topicId };
  }
  const { address, credentials } = serverOf(target.broker);
  const runtime = nodeRuntime(silentLogger);
  const callers = new Connections(runtime, { clientId: 'bench', kind: 'client', credentials });
  const topics = new TopicDirectory(runtime, callers, fixedBrokers(address));
  const { topicId } = await topics.create('bench', partitions, true);
  return { runtime, callers, topics, topicId };
}
