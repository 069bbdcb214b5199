import { Consumer } from '../../../src/client/consumer/consumer.js';
import type { ConsumerOptions } from '../../../src/client/consumer/consumer-options.js';
import { DeadRecords } from '../../../src/client/dead-records/dead-records.js';
import { Groups } from '../../../src/client/topics/groups.js';
import type { OutgoingRecord } from '../../../src/client/topics/outgoing-record.js';
import { TopicProducer } from '../../../src/client/topics/topic-producer.js';
import { fixedBrokers, TopicDirectory } from '../../../src/link/topic-directory.js';
import { Connections } from '../../../src/net/rpc/connections.js';
import { leaveGroup } from '../../../src/net/wire/methods.js';
import { type BrokerNode, brokerAndClient, type ClientKit } from '../../support/broker-node.js';
import type { MemoryLogger } from '../../support/rpc-pair.js';

interface Teardown {
  teardown(callback: () => unknown): void;
}

/** A broker, a topic, and consumers with separate connections. */
export class ConsumerRig {
  readonly node: BrokerNode;
  readonly client: ClientKit;
  readonly log: MemoryLogger;
  readonly folder: string;
  readonly producer: TopicProducer;
  readonly groups: Groups;
  readonly dead: DeadRecords;
  readonly topic: string;
  readonly #consumers: Consumer[] = [];
  readonly #ends: (() => Promise<void>)[] = [];
  #changed: (() => void)[] = [];
  #roundTrips = 0;

  private constructor(node: BrokerNode, client: ClientKit, log: MemoryLogger, folder: string, topic: string) {
    this.node = node;
    this.client = client;
    this.log = log;
    this.folder = folder;
    this.topic = topic;
    const network = { runtime: client.runtime, callers: client.connections, topics: client.topics };
    this.producer = new TopicProducer(network);
    this.groups = new Groups(network);
    this.dead = new DeadRecords(network);
  }

  static async start(t: Teardown, partitions = 1, topic = 'orders'): Promise<ConsumerRig> {
    const { node, client, log, folder } = await brokerAndClient(t);
    await client.topics.create(topic, partitions, false);
    const rig = new ConsumerRig(node, client, log, folder, topic);
    t.teardown(() => rig.close());
    return rig;
  }

  /** Creates a consumer of the topic with its own connections. */
  consumer(options: Partial<ConsumerOptions> = {}, Topics: typeof TopicDirectory = TopicDirectory): Consumer {
    const { runtime } = this.client;
    const connections = new Connections(runtime, { clientId: `consumer-${this.#consumers.length}`, kind: 'client' });
    const topics = new Topics(runtime, connections, fixedBrokers(this.node.address));
    const consumer = new Consumer({ runtime, callers: connections, topics }, { topics: [this.topic], ...options });
    this.#consumers.push(consumer);
    this.#ends.push(async () => {
      topics.close();
      await connections.close();
    });
    return consumer;
  }

  async send(...records: (OutgoingRecord | string)[]): Promise<void> {
    const outgoing = records.map((each) => (typeof each === 'string' ? { value: each, partition: 0 } : each));
    await this.producer.sendAll(this.topic, outgoing);
  }

  /** Handlers and callbacks call this, so that `until` checks again. */
  changed(): void {
    for (const wake of this.#changed.splice(0)) wake();
  }

  /** Resolves once the condition is true. Checks it after each `changed`. */
  async until(isSo: () => boolean): Promise<void> {
    while (!isSo()) {
      await new Promise<void>((resolve) => {
        this.#changed.push(resolve);
      });
    }
  }

  /** Stands for slow work: resolves after the broker has written to its disk, and has answered. */
  async roundTrip(): Promise<void> {
    await this.client.topics.create(`round-trip-${this.#roundTrips++}`, 1, false);
  }

  /** Sends a member's request to leave the group. */
  async leave(group: string, memberId: string): Promise<void> {
    await this.client.connections.to(this.node.address).call(leaveGroup, { group, memberId });
  }

  /** The group's committed offsets, by partition. */
  async committed(group: string): Promise<Record<string, number>> {
    const { partitions } = await this.groups.describe(group);
    const entries = partitions.filter(({ committed }) => committed !== undefined);
    return Object.fromEntries(entries.map(({ topic, partition, committed }) => [`${topic}/${partition}`, committed!]));
  }

  async close(): Promise<void> {
    await Promise.all(this.#consumers.map((each) => each.close()));
    await this.producer.close();
    this.groups.close();
    for (const end of this.#ends) await end();
  }
}
