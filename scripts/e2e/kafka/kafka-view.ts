import { metadataV12 } from '@platformatic/kafka/apis';
import { silentLogger } from '../../../src/base/logger.js';
import type { Address } from '../../../src/runtime/net.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { type KafkaAccess, KafkaConnection } from '../../../src/server/kafka/connection.js';
import { until } from '../../support/until.js';
import type { KafkaNode, LocalKafka } from './local-kafka.js';

export const runtime: Runtime = nodeRuntime(silentLogger);
export const plainAccess: KafkaAccess = { tls: undefined, sasl: undefined };
export const addressOf = ({ port }: { readonly port: number }): Address => ({ host: '127.0.0.1', port });

/** Asks the nodes of a local Kafka about their partitions. */
export class KafkaView {
  readonly #kafka: LocalKafka;
  readonly #connections: readonly KafkaConnection[];

  constructor(kafka: LocalKafka) {
    this.#kafka = kafka;
    this.#connections = kafka.nodes.map((node) => new KafkaConnection(runtime.clock, addressOf(node), plainAccess));
  }

  /** Waits until all nodes run, and each says that all replicas are in sync. Resolves with the time that took. */
  inSync(): Promise<number> {
    const { length } = this.#kafka.nodes;
    return until('all Kafka nodes are in sync', async () =>
      (await this.#askAll(null)).every(
        ({ brokers, topics }) =>
          brokers.length === length &&
          topics.every(({ partitions }) => partitions.every(({ isrNodes }) => isrNodes.length === length)),
      ),
    );
  }

  /** Waits until all nodes name the same leader of a partition. */
  async leader(topic: string, index: number): Promise<KafkaNode> {
    let leader: KafkaNode | undefined;
    await until(`${topic}, partition ${index}, has a leader`, async () => {
      const ids = (await this.#askAll([topic])).map(
        ({ topics }) => topics[0]?.partitions.find(({ partitionIndex }) => partitionIndex === index)?.leaderId,
      );
      leader = this.#kafka.nodes.find(({ id }) => ids.every((each) => each === id));
      return leader !== undefined;
    });
    return leader!;
  }

  /** `null` means all topics. */
  #askAll(topics: string[] | null): Promise<metadataV12.MetadataResponse[]> {
    return Promise.all(
      this.#connections.map((each) => each.call(3_000, (to) => metadataV12.api.async(to, topics, false, false))),
    );
  }
}
