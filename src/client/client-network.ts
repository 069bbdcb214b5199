import type { TaskdError } from '../base/errors.js';
import { checkOptions, type OptionNames } from '../base/options.js';
import type { Duration } from '../base/time-options.js';
import { AskOrder } from '../discovery/ask-order.js';
import { checkCachePath } from '../discovery/cache-file.js';
import { ClusterDialer } from '../discovery/cluster-dialer.js';
import { brokerService, type Instance, schedulerService } from '../discovery/instance.js';
import { parseServers, type Servers } from '../discovery/name-servers.js';
import { lookupRetryMs, Registry } from '../discovery/registry.js';
import type { Deadline } from '../link/deadline.js';
import type { Ask } from '../link/health/broker-health.js';
import type { ListRegistered } from '../link/health/cluster-health.js';
import { LeadingBroker } from '../link/leading-broker.js';
import { Producer } from '../link/producer/producer.js';
import type { ProducerOptions } from '../link/producer/producer-options.js';
import type { SchedulerNetwork } from '../link/schedulers.js';
import { type BrokerNetwork, type BrokerSource, TopicDirectory, type TopicMetadata } from '../link/topic-directory.js';
import { checkName } from '../model/job-definition.js';
import type { PayloadCodec } from '../model/payload.js';
import { jobsTopicName } from '../model/system-topics.js';
import type { ClassList } from '../model/values/classes.js';
import type { ClientIdentity } from '../net/rpc/connection.js';
import { Connections } from '../net/rpc/connections.js';
import { throughInterruptions } from '../net/rpc/interruptions.js';
import { type Address, formatAddress } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { ArtifactServers } from './artifacts/artifact-servers.js';
import type { ArtifactBrokers } from './artifacts/transfers.js';
import { SchedulerRelay } from './jobs/scheduler-relay.js';
import type { RecordSender } from './jobs/shard-log.js';
import { type AnyLogger, runtimeOf } from './logger-option.js';
import { MissingRoles } from './missing-roles.js';

/** The options of `new TaskdClient`. Without any, the client connects to TASKD_SERVER or to this machine. */
export interface ClientOptions {
  /**
   * The cluster's connection string (`taskd://…`), or addresses of name servers, as `host:port`. Default: the
   * environment variable TASKD_SERVER, otherwise 127.0.0.1:7400.
   */
  readonly servers?: Servers;
  /**
   * Receives log lines: pino, winston, the console or a similar logger. Default: warnings and errors go to standard
   * error.
   */
  readonly logger?: AnyLogger;
  /** Clock, network and files. Tests replace them. */
  readonly runtime?: Runtime;
  /** Identifies this client in broker logs, in the audit trail and for quotas. Default: a random name. */
  readonly clientId?: string;
  /**
   * Time limit for a call that submits a run, or changes a job, a run or an app, in milliseconds. It covers finding the
   * servers, connecting, storing, and the scheduler's confirmation. The client retries within this limit, for example
   * while the server restarts or its disk is full. Progress in uploading large arguments renews it. Default 2 minutes.
   */
  readonly deliveryTimeoutMs?: Duration;
  /**
   * Absolute path of a file in which the client keeps the addresses of brokers and schedulers. The file lets the client
   * start even if no name server is reachable. Each process needs its own file. Default: no file.
   */
  readonly discoveryCache?: string;
  /** Encodes arguments and results. Default: JSON. */
  readonly codec?: PayloadCodec;
  /** Like a task's `classes`, for all values that this client sends and reads, also in calls by name or id. */
  readonly classes?: ClassList;
}

const clientOptions: OptionNames<ClientOptions> = {
  servers: true,
  logger: true,
  runtime: true,
  clientId: true,
  deliveryTimeoutMs: true,
  discoveryCache: true,
  codec: true,
  classes: true,
};

/** `close` waits at most this long for pending records to be stored, even if their delivery timeout is longer. */
const closeWaitMs = 5_000;

/** A registered instance of a service. */
export interface NodeInfo {
  /** The service under which the process has registered. For a server of taskd, it stands for one role. */
  readonly service: string;
  /** Identifies the process among the instances of its service. */
  readonly instanceId: string;
  /** Where the process accepts calls, each as `host:port`. */
  readonly addresses: readonly string[];
  /** 'up', 'suspect' if the name server hasn't heard from it lately, or 'draining' or 'disabled' by an operator. */
  readonly health: string;
  /** The names and values that the process has registered about itself. */
  readonly metadata: Readonly<Record<string, string>>;
}

/** A server that doesn't answer a check of the health in this time counts as down. */
const healthAnswerMs = 3_000;

/** The part of the topic directory that `TaskdClient` uses for runs and topic management. @internal */
export type TopicSource = Pick<TopicDirectory, 'ask' | 'forgetNamed'>;

/** Everything that a client needs from its environment. @internal */
export interface ClientNetwork extends SchedulerNetwork {
  readonly sender: RecordSender;
  readonly topics: TopicSource;
  readonly artifacts: ArtifactBrokers;
  /** Asks a broker for the topic of the shards. Absent if the client may write to it only through a scheduler. */
  readonly jobsTopic?: ((deadline: Deadline) => Promise<TopicMetadata | undefined>) | undefined;
  /** Access to brokers for producers and consumers. */
  brokerNetwork(): BrokerNetwork;
  /** For a check of the cluster's health. */
  readonly askServer: Ask;
  readonly registered: ListRegistered;
  readonly stoppedServices: Registry['stoppedServices'];
  /** Retries for `retryMs` after timeouts and lost connections. */
  nodes(retryMs?: number): Promise<readonly NodeInfo[]>;
  /** Waits up to 5 seconds for pending records to be stored, then closes all connections. */
  close(): Promise<void>;
}

/** Connections to a real cluster, opened when they are first needed. @internal */
export class ClusterNetwork implements ClientNetwork {
  readonly clock: Runtime['clock'];
  readonly logger: Runtime['logger'];
  readonly pageSizeMax: number | undefined;
  readonly topics: TopicDirectory;
  readonly artifacts: TopicDirectory;
  readonly sender: Producer;
  readonly jobsTopic: ClientNetwork['jobsTopic'];
  readonly dialer: ClusterDialer;
  readonly #runtime: Runtime;
  readonly #servers: readonly Address[];
  readonly #self: ClientIdentity;
  readonly #connections: Connections;
  readonly #brokers: AskOrder;
  readonly #leading: LeadingBroker;
  readonly #schedulers: AskOrder;
  readonly #discoveryCache: string | undefined;
  readonly #missing: MissingRoles;
  #registry: Registry | undefined;
  #lastSchedulers: readonly Instance[] = [];

  constructor(
    runtime: Runtime,
    servers: readonly Address[],
    self: ClientIdentity,
    discoveryCache?: string,
    sending: ProducerOptions = {},
  ) {
    this.#runtime = runtime;
    this.#servers = servers;
    this.#self = self;
    this.#discoveryCache = discoveryCache;
    this.clock = runtime.clock;
    this.logger = runtime.logger;
    this.pageSizeMax = runtime.pageSizeMax;
    this.dialer = new ClusterDialer(runtime, self, () => servers);
    this.#connections = new Connections(runtime, self, this.dialer);
    this.#brokers = new AskOrder(runtime.random, runtime.clock);
    this.#schedulers = new AskOrder(runtime.random, runtime.clock);
    this.#missing = new MissingRoles(runtime, () => this.#discovery());
    this.#leading = new LeadingBroker(runtime.clock, this.#connections);
    const brokers: BrokerSource = {
      brokers: async () => this.#brokers.order(await this.#known(brokerService)),
      report: (broker, error) => this.#brokers.report(broker, error),
    };
    this.topics = new TopicDirectory(runtime, this.#connections, brokers, this.#leading);
    const artifactServers = new ArtifactServers(runtime.clock, (service) => this.#known(service));
    this.artifacts = new TopicDirectory(runtime, this.#connections, artifactServers, this.#leading);
    if (self.credentials === undefined) {
      this.sender = new Producer(runtime, this.#connections, this.topics, sending);
      this.jobsTopic = (deadline) =>
        this.topics.knowsName(jobsTopicName)
          ? this.topics.named(jobsTopicName)
          : this.topics.find(jobsTopicName, deadline);
    } else {
      const relay = new SchedulerRelay(this, this.topics, this.#leading);
      this.sender = new Producer(runtime, relay, relay, sending);
    }
  }

  async schedulers(): Promise<readonly Address[]> {
    const known = await this.#known(schedulerService);
    // If no scheduler is listed, use the last known ones. After a single-server cluster restarts, its scheduler may
    // answer before it has registered again.
    if (known.length > 0) this.#lastSchedulers = known;
    return this.dialer.known.reachableFirst(this.#schedulers.order(this.#lastSchedulers));
  }

  report(scheduler: Address, error?: unknown): void {
    this.#schedulers.report(scheduler, error);
  }

  missingBroker(): TaskdError | undefined {
    return this.#missing.broker();
  }

  callerTo(address: Address): ReturnType<Connections['to']> {
    // The scheduler at `address` might share its process with a replicated broker. `LeadingBroker.watch` detects if
    // such a process hangs, and resets the connection, so that the call can be retried.
    this.#leading.watch();
    return this.#connections.to(address);
  }

  brokerNetwork(): BrokerNetwork {
    const { credentials } = this.#self;
    return {
      runtime: this.#runtime,
      callers: this.#connections,
      topics: this.topics,
      credentials,
      nameServers: this.#servers,
      nodes: this.dialer.known.facts,
    };
  }

  readonly askServer: Ask = async (address, method, request) =>
    (await this.#connections.to(address).call(method, request, { deadlineMs: healthAnswerMs })).message;

  readonly registered: ListRegistered = async (service) => {
    const instances = await throughInterruptions(this.clock, lookupRetryMs, () => this.#discovery().list(service));
    this.dialer.known.listed(instances);
    return instances;
  };

  readonly stoppedServices: Registry['stoppedServices'] = (deadlineMs) => this.#discovery().stoppedServices(deadlineMs);

  async nodes(retryMs: number = lookupRetryMs): Promise<readonly NodeInfo[]> {
    const instances = await throughInterruptions(this.clock, retryMs, () => this.#discovery().list());
    return instances.map(({ service, instanceId, addresses, health, metadata }) => ({
      service,
      instanceId,
      addresses: addresses.map(formatAddress),
      health,
      metadata,
    }));
  }

  async close(): Promise<void> {
    await this.sender.flush(closeWaitMs);
    this.sender.close();
    this.topics.close();
    this.artifacts.close();
    this.#leading.close();
    await this.#registry?.close();
    await this.#connections.close();
    await this.#connections.ended();
  }

  async #known(service: string): Promise<readonly Instance[]> {
    const instances = await this.#discovery().known(service);
    this.#missing.check(service, instances.length);
    this.dialer.known.listed(instances);
    return service === brokerService ? this.#leading.learn(instances) : instances;
  }

  #discovery(): Registry {
    this.#registry ??= new Registry(this.#runtime, this.#connections, this.#servers, this.#self, this.#discoveryCache);
    return this.#registry;
  }
}

/**
 * Checks the options and prepares the connections to a real cluster. Without `clientId` the client gets a random name.
 * @internal
 */
export function connect(options: ClientOptions): ClientNetwork {
  checkOptions(options, 'TaskdClient', clientOptions, { processors: 'processors belong to a Worker (taskd/worker)' });
  const { servers, credentials } = parseServers(options.servers);
  const runtime = runtimeOf(options);
  const { clientId = `client-${runtime.random.u32().toString(36)}` } = options;
  checkName(clientId, 'clientId');
  const { deliveryTimeoutMs, discoveryCache } = options;
  if (discoveryCache !== undefined) checkCachePath(discoveryCache);
  const sending = deliveryTimeoutMs === undefined ? {} : { deliveryTimeoutMs };
  return new ClusterNetwork(runtime, servers, { clientId, kind: 'client', credentials }, discoveryCache, sending);
}
