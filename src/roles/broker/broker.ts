/**
 * Serves topics, consumer groups, delayed records, the history and artifacts. It doesn't know where its logs come from:
 * `SingleBroker` runs it on its own data folder, and `TermBroker` (replicas/terms.ts) on replicated logs.
 *
 * A subclass calls `open`, opens the topics, and calls `serve`. Until then, every call fails with NOT_READY.
 */
import type { MetricSet } from '../../base/counters.js';
import type { TopicConfig } from '../../base/topic-config.js';
import { groupsTopic, groupsTopicPartitions } from '../../model/group-partition.js';
import type { Peer, ServerCall, ServiceRegistry } from '../../net/rpc/service.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import {
  alterTopic,
  cancelDelayed,
  chartHistory,
  checkMarks,
  countEndedRuns,
  createTopic,
  deleteTopic,
  describeTopics,
  fetch,
  historyEnds,
  initProducer,
  listOffsets,
  type Method,
  openDelayLevel,
  peekDelayed,
  peekLatest,
  produce,
  readRunDetail,
  searchEndedRuns,
  searchHistory,
  sendBackup,
  trimLog,
  wipeBrokers,
} from '../../net/wire/methods.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { TaskLog } from '../../storage/state-machine/task-log.js';
import { ArtifactService } from './artifacts/artifact-service.js';
import { addBrokerMetrics } from './broker-metrics.js';
import type { BrokerOptions } from './broker-options.js';
import { BrokerParts, type BrokerStorage } from './broker-parts.js';
import { BrokerTopics } from './groups/broker-topics.js';
import { Groups } from './groups/groups.js';
import { answerMarks, answerTrim } from './partitions/mark-check.js';
import { brokerStarting, brokerStopping } from './partitions/partition-errors.js';
import type { ProduceService } from './produce/produce-service.js';
import { clusterTopic, type TopicInfo } from './topics/cluster-shard.js';
import { ClusterWipe } from './wipe/cluster-wipe.js';
import { FolderWipe } from './wipe/folder-wipe.js';
import { Wipes } from './wipe/wipes.js';

export abstract class Broker {
  protected readonly runtime: Runtime;
  protected readonly options: BrokerOptions;
  protected readonly groups: Groups;
  readonly #services: ServiceRegistry;
  readonly #address: () => Address;
  readonly #artifacts: ArtifactService;
  #parts: BrokerParts | undefined;
  #wipes: Wipes | undefined;
  #isServing = false;
  #isStopped = false;

  /** Registers the handlers in `services`. Clients get `address()` when they look up the leader of a partition. */
  constructor(runtime: Runtime, services: ServiceRegistry, address: () => Address, options: BrokerOptions) {
    this.runtime = runtime;
    this.options = options;
    this.#services = services;
    this.#address = address;
    this.#artifacts = new ArtifactService(runtime, services);
    this.groups = new Groups(runtime, services);
    if (options.ownScheduler !== undefined) this.groups.prefer(options.ownScheduler);
    this.#register();
  }

  get clusterId(): string {
    return this.#needParts().storage.store.clusterId;
  }

  /** All existing topics, in the order of their creation. */
  get topics(): readonly TopicInfo[] {
    return [...this.#needParts().cluster.shard.topics()];
  }

  wasDeleted(topicId: number): boolean {
    return this.#needParts().cluster.shard.wasDeleted(topicId);
  }

  /** See `BrokerParts.ensureTopic`. */
  async ensureTopic(name: string, partitions: number, config?: TopicConfig): Promise<number> {
    return this.#needParts().ensureTopic(name, partitions, config);
  }

  /** Returns a partition's log, for code in this process. See `BrokerParts.taskLog`. */
  taskLog(topicId: number, partition: number): TaskLog {
    return this.#needParts().taskLog(topicId, partition);
  }

  /** For each shard, the last run stored in the history. */
  historyEnds(): Promise<readonly taskd.HistoryEnd[]> {
    return this.#needParts().history.ends();
  }

  /** See `HistoryStore.indexPending`. */
  indexHistory(): void {
    this.#parts?.history.indexPending();
  }

  /** Handles a produce request from a client whose rights were already checked. */
  produce(request: Parameters<ProduceService['handle']>[0], call: Parameters<ProduceService['handle']>[1]): void {
    this.#needParts().produce.handle(request, call);
  }

  /** Answers `checkMarks` for a client whose rights were already checked. */
  checkMarks(request: Pick<taskd.CheckMarksRequest, 'marks'>): Promise<taskd.ICheckMarksResponse> {
    return answerMarks(this.#needParts().storage.partitions, request);
  }

  registerMetrics(metrics: MetricSet): void {
    this.groups.registerMetrics(metrics);
    this.#artifacts.registerMetrics(metrics);
    addBrokerMetrics(metrics, this.#needParts());
    this.#wipes!.registerMetrics(metrics);
  }

  /** Begins a graceful shutdown: answers all waiting fetches, and keeps the members of groups for the next start. */
  drain(): void {
    this.groups.stopExpiry();
    this.#parts?.fetch.stop();
  }

  /** Answers the waiting requests, and stops using the logs. A running `open` or `serve` rejects or never settles. */
  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#isServing = false;
    this.groups.stop();
    this.#wipes?.stop();
    this.#artifacts.stop();
    await this.#parts?.stop();
  }

  /** Opens and reads `__cluster`. Rejects if its log is damaged. */
  protected async open(storage: BrokerStorage): Promise<BrokerParts> {
    storage.partitions.stateAdmission = this.options.stateAdmission;
    await storage.partitions.openTopic(clusterTopic);
    this.assertRunning();
    this.#parts = new BrokerParts(this.runtime, storage, this.#address, this.options);
    await this.#parts.readTopics();
    this.assertRunning();
    return this.#parts;
  }

  /** Starts the services, except for the history, and begins to answer calls. Creates `__groups` if it is missing. */
  protected async serve(): Promise<void> {
    const parts = this.#needParts();
    const { shard } = parts.cluster;
    parts.logProblems();
    await parts.topics.sweep();
    this.assertRunning();
    parts.maintenance.start();
    const wanted = { name: groupsTopic, partitions: groupsTopicPartitions, replicas: 1, ifAbsent: true };
    const { topicId, partitions: count } = shard.topicNamed(groupsTopic) ?? (await parts.topics.create(wanted));
    this.assertRunning();
    const logs = Array.from({ length: count }, (_, number) => parts.trimmableLog(topicId, number));
    this.groups.start(logs, new BrokerTopics(shard, parts.storage.partitions), this.options.groups);
    shard.onTopics = () => this.groups.topicsChanged();
    parts.delay.start();
    this.#artifacts.start(parts.artifactHost(() => shard.topicNamed('taskd.jobs') && this.options.schedulers));
    this.#startWipes(parts);
    this.#isServing = true;
  }

  #startWipes({ storage, cluster, history }: BrokerParts): void {
    const { dataFolder, schedulers } = this.options;
    const folder = new FolderWipe(this.runtime, storage.store, dataFolder);
    const wiped = { storage, cluster, history, folder, schedulers, artifacts: this.#artifacts };
    this.#wipes = new Wipes(this.runtime, history, new ClusterWipe(this.runtime, wiped));
    this.#wipes.start();
  }

  /** Registers a handler that is called only while this broker serves. */
  protected handle<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    handler: (parts: BrokerParts, request: Q, call: ServerCall<AIn>) => void,
  ): void {
    this.#services.onCall(method, (request, call) => {
      if (this.#isServing) handler(this.#parts!, request, call);
      else call.fail(this.#isStopped ? brokerStopping() : brokerStarting());
    });
  }

  protected assertRunning(): void {
    if (this.#isStopped) throw brokerStopping();
  }

  #register(): void {
    this.handle(produce, (parts, request, call) => {
      parts.rights.check(call.peer.principal, 'produce', request.topicId);
      parts.produce.handle(request, call);
    });
    this.handle(fetch, (parts, request, call) => {
      parts.rights.checkAll(call.peer.principal, 'consume', request.partitions);
      parts.fetch.handle(request, call);
    });
    this.#answer(checkMarks, ({ rights }, request, { principal }) => {
      rights.checkAll(principal, 'consume', request.marks);
      return this.checkMarks(request);
    });
    this.#answer(trimLog, ({ cluster }, request) => answerTrim(this, cluster.shard, request));
    this.handle(createTopic, (parts, request, call) => parts.topics.createTopic(request, call));
    this.handle(alterTopic, (parts, request, call) => parts.topics.alterTopic(request, call));
    this.handle(deleteTopic, (parts, request, call) => parts.topics.deleteTopic(request, call));
    this.handle(describeTopics, (parts, request, call) => parts.topics.describeTopics(request, call));
    this.handle(listOffsets, (parts, request, call) => {
      parts.rights.check(call.peer.principal, 'consume', request.topicId);
      parts.topics.listOffsets(request, call);
    });
    this.handle(peekLatest, (parts, request, call) => parts.peek.latest(request, call));
    this.handle(peekDelayed, (parts, request, call) => parts.peek.delayed(request, call));
    // No method stores delayed records: clients produce them to the topics of the levels.
    this.#answer(openDelayLevel, ({ delay }, { level }) => delay.open(level).then(() => ({})));
    this.#answer(cancelDelayed, async ({ delay }, request, { principal }) => ({
      cancelled: await delay.cancel(request, principal),
    }));
    this.#answer(historyEnds, async ({ history }) => ({ ends: await history.ends() }));
    this.handle(searchHistory, (parts, request, call) => parts.history.search(request, call));
    this.handle(countEndedRuns, (parts, request, call) => parts.history.countRuns(request, call));
    this.handle(searchEndedRuns, (parts, request, call) => parts.history.searchRuns(request, call));
    this.handle(readRunDetail, (parts, request, call) => parts.history.readDetail(request, call));
    this.handle(chartHistory, (parts, request, call) => parts.history.chart(request, call));
    this.#answer(wipeBrokers, async (_parts, { app }, { principal }) => {
      principal?.demand('manage', app);
      return { left: await this.#wipes!.wipe() };
    });
    this.handle(initProducer, (parts, _request, call) => parts.topics.initProducer(call));
    const { backups } = this.options;
    if (backups === undefined) return;
    this.#services.onStream(sendBackup, ({ withKeys }, stream) => {
      if (!this.#isServing) return stream.end(this.#isStopped ? brokerStopping() : brokerStarting());
      const { storage, cluster } = this.#needParts();
      const checks = { isStopped: () => this.#isStopped, artifacts: () => this.#artifacts.store };
      void backups.send(stream, { ...storage, cluster, ...checks }, withKeys);
    });
  }

  /** Like `handle`, for a handler that resolves with its answer. */
  #answer<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    handler: (parts: BrokerParts, request: Q, peer: Peer) => Promise<NoInfer<AIn>>,
  ): void {
    this.handle(method, (parts, request, call) => {
      handler(parts, request, call.peer)
        .then((message) => call.reply(message))
        .catch((error: unknown) => call.fail(error));
    });
  }

  #needParts(): BrokerParts {
    if (this.#parts === undefined) throw brokerStarting();
    return this.#parts;
  }
}
