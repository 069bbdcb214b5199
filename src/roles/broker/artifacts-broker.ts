import type { MetricSet } from '../../base/counters.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { inEnglish } from '../../base/reason-sentences.js';
import type { HealthProblem } from '../../model/health-problem.js';
import type { NodeIdentity } from '../../net/rpc/server.js';
import type { ServiceRegistry } from '../../net/rpc/service.js';
import { clusterHealth } from '../../net/wire/methods.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { ArtifactService, artifactsTopic } from './artifacts/artifact-service.js';
import { erasedFinder } from './artifacts/named.js';
import { addBrokerMetrics } from './broker-metrics.js';
import type { BrokerOptions } from './broker-options.js';
import { BrokerParts } from './broker-parts.js';
import { DiskProblems } from './disk-problems.js';
import { openOwnFolder } from './single-broker.js';
import { clusterTopic } from './topics/cluster-shard.js';

/**
 * The role `artifacts`, for clusters on Kafka. It serves only artifacts. Its data folder is that of a single broker,
 * whose other topics it neither opens nor changes.
 */
export class ArtifactsBroker {
  readonly #service: ArtifactService;
  readonly #parts: BrokerParts;
  readonly #disk = new DiskProblems();

  private constructor(service: ArtifactService, parts: BrokerParts) {
    this.#service = service;
    this.#parts = parts;
  }

  /** Like `SingleBroker.start`. */
  static async start(
    runtime: Runtime,
    services: ServiceRegistry,
    identity: NodeIdentity,
    address: () => Address,
    options: BrokerOptions,
  ): Promise<ArtifactsBroker> {
    const service = new ArtifactService(runtime, services);
    // Health asks the brokers' last known addresses, and this server may have one of them now.
    const noBroker = new TaskdError(ErrorCode.WRONG_NODE, 'this server serves only artifacts, and is no broker');
    services.onCall(clusterHealth, (_request, call) => call.fail(noBroker));
    const storage = await openOwnFolder(runtime, identity, options);
    let parts: BrokerParts | undefined;
    try {
      await storage.partitions.openTopic(clusterTopic);
      parts = new BrokerParts(runtime, storage, address, options);
      await parts.readTopics();
      const topic = parts.cluster.shard.topicNamed(artifactsTopic);
      if (topic !== undefined) await storage.partitions.openTopic(topic).catch(() => {});
    } catch (error) {
      await parts?.stop();
      await storage.store.close();
      throw error;
    }
    parts.logProblems();
    parts.maintenance.start();
    service.start({ ...parts.artifactHost(() => options.schedulers), findErased: erasedFinder(options.schedulers) });
    return new ArtifactsBroker(service, parts);
  }

  get clusterId(): string {
    return this.#parts.storage.store.clusterId;
  }

  problems(): HealthProblem[] {
    const { store, partitions } = this.#parts.storage;
    const problems = this.#disk.of(store);
    if (store.hangWatch.isHanging) problems.push({ key: 'disk-hangs', text: inEnglish({ code: 'diskHangs' }) });
    if (partitions.refusingCount > 0) {
      problems.push({ key: 'partitions', text: 'the log of its artifacts accepts no records: see its log' });
    }
    return problems;
  }

  registerMetrics(metrics: MetricSet): void {
    this.#service.registerMetrics(metrics);
    addBrokerMetrics(metrics, this.#parts);
  }

  /** Syncs and closes the logs, and releases the data folder. */
  async stop(): Promise<void> {
    this.#service.stop();
    await this.#parts.stop();
    await this.#parts.storage.store.close();
  }
}
