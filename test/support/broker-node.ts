import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Producer } from '../../src/link/producer/producer.js';
import type { ProducerOptions } from '../../src/link/producer/producer-options.js';
import { fixedBrokers, TopicDirectory } from '../../src/link/topic-directory.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { RpcServer } from '../../src/net/rpc/server.js';
import type { BrokerOptions } from '../../src/roles/broker/broker-options.js';
import { SingleBroker } from '../../src/roles/broker/single-broker.js';
import type { Address } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { MemoryLogger } from './rpc-pair.js';

interface Teardown {
  teardown(callback: () => unknown): void;
}

/**
 * Creates a temporary folder that is deleted when the test ends. Teardowns run in reverse order, so call this before you
 * register the teardown of a server that writes to the folder.
 */
export function temporaryFolder(t: Teardown): string {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-broker-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** A broker with real files and a real socket. */
export class BrokerNode {
  readonly broker: SingleBroker;
  readonly server: RpcServer;
  readonly address: Address;

  private constructor(broker: SingleBroker, server: RpcServer, address: Address) {
    this.broker = broker;
    this.server = server;
    this.address = address;
  }

  static async start(
    runtime: Runtime,
    dataFolder: string,
    options: Partial<BrokerOptions> & Partial<Address> = {},
  ): Promise<BrokerNode> {
    const identity = { nodeId: 'broker-1', incarnation: 1, roles: ['broker'], clusterId: '' };
    const server = new RpcServer(runtime, identity);
    let address: Address = { host: options.host ?? '127.0.0.1', port: options.port ?? 0 };
    const { host: _host, port: _port, ...given } = options;
    const all = { autoCreateTopics: false, ...given, dataFolder };
    const broker = await SingleBroker.start(runtime, server, identity, () => address, all);
    // Only simulated brokers have another host.
    address = await server.listen(address, options.host !== undefined);
    return new BrokerNode(broker, server, address);
  }

  async stop(): Promise<void> {
    this.server.close();
    await this.broker.stop();
  }
}

/** Everything that a program needs to send requests to brokers. */
export class ClientKit {
  readonly runtime: Runtime;
  readonly connections: Connections;
  readonly topics: TopicDirectory;
  readonly #producers: Producer[] = [];

  constructor(runtime: Runtime, address: Address) {
    this.runtime = runtime;
    this.connections = new Connections(runtime, { clientId: 'tester', kind: 'client' });
    this.topics = new TopicDirectory(runtime, this.connections, fixedBrokers(address));
  }

  producer(options: ProducerOptions = {}): Producer {
    const producer = new Producer(this.runtime, this.connections, this.topics, options);
    this.#producers.push(producer);
    return producer;
  }

  async close(): Promise<void> {
    for (const producer of this.#producers) producer.close();
    this.topics.close();
    await this.connections.close();
  }
}

/** Starts a broker and a client. Both are closed when the test ends. */
export async function brokerAndClient(
  t: Teardown,
  options: Partial<BrokerOptions> = {},
): Promise<{ node: BrokerNode; client: ClientKit; folder: string; runtime: Runtime; log: MemoryLogger }> {
  const folder = temporaryFolder(t);
  const log = new MemoryLogger();
  const runtime = nodeRuntime(log);
  const node = await BrokerNode.start(runtime, folder, options);
  const client = new ClientKit(runtime, node.address);
  t.teardown(async () => {
    await client.close();
    await node.stop();
  });
  return { node, client, folder, runtime, log };
}
