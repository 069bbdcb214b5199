/**
 * Runs the roles of one server. They share one RPC server and its port. `startersFor` lists the roles, and
 * starters/starter.ts describes the steps that each one takes. The simulator runs this code unchanged, because it
 * accesses the operating system only through the interfaces in `runtime/`.
 */

import type { MetricSet } from '../base/counters.js';
import { connectionsMax, nameServerConnectionsMax } from '../base/limits.js';
import { isAmple } from '../base/pool-sizes.js';
import { TableRoom } from '../base/table-room.js';
import { ClusterDialer } from '../discovery/cluster-dialer.js';
import { brokerService, clusterKey, kafkaKey, processKey, schedulerService } from '../discovery/instance.js';
import { Registry } from '../discovery/registry.js';
import type { HealthProblem } from '../model/health-problem.js';
import { ownRelease, type Release } from '../model/releases.js';
import { Connections } from '../net/rpc/connections.js';
import { RpcServer } from '../net/rpc/server.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { listConnections, serverHealth } from '../net/wire/methods.js';
import type { ShardSet } from '../roles/scheduler/shard-set.js';
import type { MemoryGauge } from '../runtime/memory.js';
import { type AccountCheck, type Address, plainAddress } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { pinsName } from '../storage/log/data-folder.js';
import { refuseAbsentRoles } from './absent-roles.js';
import { otherNameServers } from './broker-list.js';
import type { OfferedBucket } from './bucket/artifact-place.js';
import { ClusterMemory } from './cluster-memory.js';
import { AlarmMemory } from './health/alarm-memory.js';
import { HealthAlarm, noNameServer } from './health/health-alarm.js';
import { addHostMetrics } from './host-metrics.js';
import type { KafkaCluster } from './kafka/kafka-cluster.js';
import { Membership } from './membership.js';
import { Pins } from './pins/pins.js';
import { type ReservedPort, reservePort } from './reserved-port.js';
import { Rivals } from './rivals.js';
import { allRoleNames, type Role } from './role-names.js';
import type { Protection } from './security/protection.js';
import { type BrokerSettings, ReplicatedBrokerStarter, SingleBrokerStarter } from './starters/broker-starter.js';
import { BucketStarter } from './starters/bucket-starter.js';
import { type NameServerSettings, NameServerStarter } from './starters/name-server-starter.js';
import { type SchedulerSettings, SchedulerStarter } from './starters/scheduler-starter.js';
import type { Host, Starter } from './starters/starter.js';
import { replayRulesKey } from './upgrade.js';

export interface RolesOptions extends NameServerSettings, BrokerSettings, SchedulerSettings {
  readonly roles: readonly Role[];
  readonly listen: Address;
  /** The address that other processes connect to. Default: the address in `listen`. */
  readonly advertise?: Address | undefined;
  /**
   * Certificates and tokens of the cluster. Without them, the server refuses to listen on any address but loopback,
   * unless `needsTokens` is false.
   */
  readonly protection?: Protection | undefined;
  /** Which accounts of this machine a server without tokens answers. Default: all. */
  readonly accounts?: AccountCheck | undefined;
  /** True if every client needs TLS and a token. */
  readonly needsTokens?: boolean;
  /** Absolute path. */
  readonly dataFolder: string;
  /** False if a server that is only a scheduler must not use `dataFolder`. Default true. */
  readonly hasFolder?: boolean;
  /** For a replicated broker: the addresses of all brokers, including this one. */
  readonly brokers?: readonly Address[] | undefined;
  /** If undefined, the id is made from the host name and the port. */
  readonly nodeId: string | undefined;
  /** The server writes only what this release reads. Default: `ownRelease`. */
  readonly release?: Release | undefined;
  /** Where the server runs, so that clients can choose servers nearby. Default: none. */
  readonly zone?: string;
  /** Absolute path of the file in which a broker or scheduler stores the last known servers. Default: none. */
  readonly discoveryCacheFile?: string;
  /** The Kafka cluster that holds a scheduler's logs. It must be connected. The caller closes it. */
  readonly kafka?: KafkaCluster | undefined;
  /** Where the role `artifacts` keeps the content. It needs `kafka`. Default: in `dataFolder`. */
  readonly bucket?: OfferedBucket | undefined;
  /** Default: this server's memory has no limit. */
  readonly memoryGauge?: MemoryGauge | undefined;
  /** When this is aborted, the server closes its port and all connections at once, and a start in progress fails. */
  readonly cutOff?: AbortSignal;
  /** Called once the server accepts connections. The start may then still wait for other servers. */
  readonly listening?: ((nameServers: readonly Address[]) => void) | undefined;
}

export type RoleState = 'starting' | 'ready' | 'draining';

export interface RunningRoles {
  readonly address: Address;
  readonly nodeId: string;
  /** The name servers through which this server finds the cluster. */
  readonly nameServers: readonly Address[];
  states(): Readonly<Record<string, RoleState>>;
  /** The shards of this server's scheduler. Undefined if it has none. */
  shardSet(): ShardSet | undefined;
  /** Resolves when everything is closed. */
  stop(): Promise<void>;
}

/** The starters of a server's roles, in the order in which they start. */
function startersFor(host: Host, options: RolesOptions): Starter[] {
  const { roles, brokers, bucket } = options;
  const starters: Starter[] = [];
  // The broker is first, because it checks that the data folder belongs to taskd.
  let broker: SingleBrokerStarter | ReplicatedBrokerStarter | undefined;
  if (brokers !== undefined) broker = new ReplicatedBrokerStarter(host, options, brokers);
  else if (roles.includes('broker')) broker = new SingleBrokerStarter(host, options, 'broker');
  if (broker !== undefined) starters.push(broker);
  if (bucket !== undefined) starters.push(new BucketStarter(host, options, bucket));
  else if (roles.includes('artifacts')) starters.push(new SingleBrokerStarter(host, options, 'artifacts'));
  if (roles.includes('nameserver')) starters.push(new NameServerStarter(host, options));
  if (roles.includes('scheduler')) starters.push(new SchedulerStarter(host, options, broker));
  return starters;
}

/**
 * Starts the roles. Resolves once all of them are ready and registered with the name servers; there is no time limit.
 * If no name server answers, a role can start from the discovery cache and register later. If a step fails, closes
 * everything and rejects with the error of that step, for example from `Net.listen` or `LogStore.open`.
 */
export async function startRoles(runtime: Runtime, options: RolesOptions, metrics: MetricSet): Promise<RunningRoles> {
  // Bind the port before anything on disk changes.
  const port = await reservePort(runtime.net, options.listen, options.protection?.identity);
  const { clock, random, files, process, logger, computeThread, pageSizeMax, memoryLimitBytes } = runtime;
  const seams = { clock, random, files, net: port.net, process, logger, computeThread, pageSizeMax, memoryLimitBytes };
  const gauge = isAmple(runtime) ? undefined : options.memoryGauge;
  const tableRoom = gauge && new TableRoom(gauge, () => clock.monotonicMs());
  const roles = new Roles({ ...seams, tableRoom }, port, options, metrics);
  try {
    await roles.start();
  } catch (error) {
    await roles
      .stop()
      .catch((cause: unknown) => logger.error({ error: cause }, 'the server could not close its files'));
    await port.release();
    throw error;
  }
  return roles;
}

class Roles implements RunningRoles {
  readonly address: Address;
  readonly nodeId: string;
  readonly nameServers: readonly Address[];
  readonly #port: ReservedPort;
  readonly #options: RolesOptions;
  readonly #host: Host;
  readonly #starters: readonly Starter[];
  #discovered: (registry: Registry) => void = () => {};
  #registry: Registry | undefined;
  #membership: Membership | undefined;
  #state: RoleState = 'starting';

  constructor(runtime: Runtime, port: ReservedPort, options: RolesOptions, metrics: MetricSet) {
    const discovery = new Promise<Registry>((resolve) => (this.#discovered = resolve));
    this.#port = port;
    this.#options = options;
    this.#host = newHost(runtime, port.address, options, metrics, discovery);
    this.#starters = startersFor(this.#host, options);
    this.address = this.#host.address;
    this.nodeId = this.#host.identity.nodeId;
    this.nameServers = nameServersOf(this.#host, options.nameServers);
  }

  async start(): Promise<void> {
    const { cutOff } = this.#options;
    const { rpc, connections, pins } = this.#host;
    await pins.store.load();
    for (const starter of this.#starters) await starter.open();
    pins.start(rpc);
    await new Promise<void>((resolve, reject) => {
      const close = (): void => {
        rpc.close();
        void connections.close();
        void pins.stop();
        reject(cutOff?.reason);
      };
      if (cutOff?.aborted) return close();
      cutOff?.addEventListener('abort', close, { once: true });
      this.#serve().then(resolve, reject);
    });
    this.#state = 'ready';
    const { release, runtime } = this.#host;
    if (release.rules < ownRelease.rules) {
      const text = `this server writes only what taskd ${release.name} reads`;
      runtime.logger.info({}, `${text}: to complete the upgrade, remove --compatible-with from all servers`);
    }
  }

  states(): Readonly<Record<string, RoleState>> {
    const states: Record<string, RoleState> = {};
    for (const role of allRoleNames) {
      const starter = this.#starters.find((each) => each.role === role);
      if (starter !== undefined) states[role] = this.#stateOf(starter);
    }
    return states;
  }

  shardSet(): ShardSet | undefined {
    return this.#starters.find((starter) => starter instanceof SchedulerStarter)?.shardSet;
  }

  async stop(): Promise<void> {
    if (this.#state === 'draining') return;
    const isServing = this.#state === 'ready' && !this.#options.cutOff?.aborted;
    this.#state = 'draining';
    const { rpc, connections, protection, healthAlarm, pins } = this.#host;
    const starters = this.#starters;
    const errors: unknown[] = [];
    // A step that fails must not keep the later ones from releasing the folder and the port.
    const step = (work: Promise<void> | undefined): unknown => work?.catch((error: unknown) => errors.push(error));
    // Without data to hand over, the next step begins in this turn.
    const handedOver = starters.flatMap((starter) => (isServing && starter.handOverData?.()) || []);
    if (handedOver.length > 0) await Promise.all(handedOver.map(step));
    protection?.stop();
    this.#membership?.stop();
    const pinsStopped = pins.stop();
    const released = [healthAlarm?.stop(), ...starters.map((starter) => starter.release?.()), this.#registry?.close()];
    await Promise.all(released.map(step));
    for (const starter of starters) await step(starter.handOver?.());
    await connections.close();
    for (const starter of starters) await step(starter.leave?.());
    const drained = rpc.drain();
    for (const starter of starters) starter.drain?.();
    await drained;
    await pinsStopped;
    for (const starter of starters.toReversed()) await step(starter.close?.());
    rpc.close();
    if (errors.length > 0) throw errors[0];
  }

  /** The steps of the start that depend on other servers, and so have no time limit. */
  async #serve(): Promise<void> {
    const starters = this.#starters;
    await this.#listen();
    this.#options.listening?.(this.nameServers);
    for (const starter of starters) await this.#unlessCutOff(starter.connect?.());
    const registry = this.#openRegistry();
    const membership = new Membership(this.#host.runtime, registry, this.#host.rivals);
    this.#registry = registry;
    this.#membership = membership;
    this.#host.pins.registry = registry;
    for (const starter of starters) await this.#unlessCutOff(starter.check?.(membership));
    this.#discovered(registry);
    void this.#host.healthAlarm?.start(registry);
    await Promise.all(starters.map((starter) => starter.enter(membership)));
  }

  /** Accepts connections. The roles have registered their handlers, so each request gets an answer. */
  async #listen(): Promise<void> {
    const { rpc, listen, roles, protection, metrics } = this.#host;
    const { brokers, needsTokens } = this.#options;
    rpc.onCall(listConnections, (_request, call) => call.reply(rpc.list(call.peer)));
    rpc.onCall(serverHealth, (_request, call) => call.reply(this.#health()));
    protection?.register(rpc);
    refuseAbsentRoles(rpc, roles);
    protection?.addMetrics(metrics);
    if (brokers === undefined) await protection?.inviteLocalAdmin(listen);
    else if (roles.includes('nameserver')) await protection?.inviteLocalAdmin(listen, this.nameServers.slice(1));
    await this.#unlessCutOff(rpc.listen(listen, needsTokens === false));
    protection?.start(this.#port.renew);
  }

  /** Keeps the start from continuing beside the stop. */
  async #unlessCutOff(step: Promise<unknown> | undefined): Promise<void> {
    await step;
    this.#options.cutOff?.throwIfAborted();
  }

  #openRegistry(): Registry {
    const { runtime, connections, client, roles, metrics } = this.#host;
    const registry = new Registry(runtime, connections, this.nameServers, client, this.#options.discoveryCacheFile);
    if (roles.includes('scheduler')) registry.watch(brokerService, (all) => this.#host.nodes.listed(all));
    // `Pins` needs the list of schedulers too.
    if (roles.some((role) => role !== 'nameserver'))
      registry.watch(schedulerService, (all) => this.#host.memory.listed(all));
    metrics.gauge('registered', '1 while this server reaches a name server', () => Number(registry.isConnected));
    return registry;
  }

  #health(): taskd.ServerHealthResponse.$Properties {
    const shards = this.#starters.find((starter) => starter instanceof SchedulerStarter)?.shardHealth ?? null;
    const problems = this.#state === 'ready' ? this.#problems() : [];
    const announcement = this.#host.healthAlarm?.announcement ?? null;
    const brokerRefusal =
      this.#host.pins.store.refusals.findLast(({ pin }) => pin.service === brokerService)?.reason ?? '';
    return {
      nodeId: this.nodeId,
      isStarting: this.#state === 'starting',
      isStopping: this.#state === 'draining',
      expected: this.#starters.find((starter) => starter instanceof NameServerStarter)?.expectedServers ?? [],
      problems,
      shards,
      announcement,
      brokerRefusal,
    };
  }

  #problems(): HealthProblem[] {
    const problems = this.#starters.flatMap((starter) => starter.problems?.() ?? []);
    if (!this.#registry!.isConnected) problems.push(noNameServer);
    return [...problems, ...(this.#host.kafka?.problems() ?? []), ...(this.#host.protection?.problems() ?? [])];
  }

  #stateOf({ service, isReady }: Starter): RoleState {
    if (this.#state !== 'ready') return this.#state;
    const isOut = this.#membership?.isDisplaced(service) || this.#host.protection?.isOutOfService;
    return isReady && !isOut ? 'ready' : 'starting';
  }
}

function newHost(
  runtime: Runtime,
  listen: Address,
  options: RolesOptions,
  metrics: MetricSet,
  discovery: Promise<Registry>,
): Host {
  const { roles, advertise = listen, protection, kafka, dataFolder, zone = '', release = ownRelease } = options;
  const address = { host: advertise.host, port: advertise.port || listen.port };
  const nodeId = options.nodeId ?? defaultNodeId(runtime, listen);
  const incarnation = runtime.clock.wallMs();
  const advertised = plainAddress(address);
  const identity = { nodeId, incarnation, roles, clusterId: '', authority: protection?.authority, advertised };
  const isNameServerOnly = roles.length === 1 && roles[0] === 'nameserver';
  const clientsMax = isNameServerOnly ? nameServerConnectionsMax : connectionsMax;
  const rpc = new RpcServer(runtime, identity, clientsMax, protection?.access, options.accounts);
  const client = {
    clientId: nodeId,
    kind: roles.join('+'),
    replayRules: release.rules,
    credentials: protection?.credentials,
  };
  const entries = [listen, ...options.nameServers, ...(options.brokers ?? [])];
  const dialer = new ClusterDialer(runtime, client, () => entries, { isServer: true });
  const connections = new Connections(runtime, client, dialer);
  addHostMetrics(metrics, runtime, rpc, connections);
  const outlet = options.alarms?.outlet;
  // A server that is only a scheduler may have no folder of its own.
  const hasFolder = kafka !== undefined || roles.some((role) => role !== 'scheduler');
  const memory = hasFolder ? new AlarmMemory(runtime.files, dataFolder) : undefined;
  const nameServers = roles.includes('nameserver')
    ? otherNameServers(options.nameServers, address)
    : options.nameServers;
  const pins = new Pins(runtime, { client, self: identity, path: pinsPath(options), nameServers });
  return {
    memory: new ClusterMemory(runtime, connections, nodeId, options.memoryGauge, roles.includes('scheduler')),
    healthAlarm: outlet && new HealthAlarm(runtime, { outlet, nodeId, connections, address, listen, memory }),
    nodes: dialer.known,
    // A port that the system chooses is shown only after the start, so no command could reach this server.
    awaitsAdoption: roles.includes('nameserver') && options.listen.port !== 0,
    ...{ runtime, metrics, roles, dataFolder, listen, address, rpc, identity, client, connections, release },
    ...{ protection, kafka, discovery, pins, rivals: new Rivals(runtime, client, identity, options.brokers) },
    instance: (service, own = {}) => {
      const metadata: Record<string, string> = { ...own, [processKey]: String(incarnation) };
      if (identity.clusterId !== '') metadata[clusterKey] = identity.clusterId;
      if (kafka !== undefined) metadata[kafkaKey] = kafka.id;
      metadata[replayRulesKey] = String(release.rules);
      return { service, instanceId: nodeId, addresses: [address], zone, metadata };
    },
  };
}

function pinsPath({ roles, dataFolder, hasFolder = true }: RolesOptions): string | undefined {
  if (roles.includes('nameserver')) return `${dataFolder}/nameserver/${pinsName}`;
  return roles.includes('scheduler') && hasFolder ? `${dataFolder}/${pinsName}` : undefined;
}

export function defaultNodeId({ process }: Runtime, listen: Address): string {
  return `${process.hostName}-${listen.port}`;
}

/**
 * Returns the name servers with which a server registers. If it runs a name server, its own address comes first. The
 * others follow as fallbacks, but only if the server also has another role.
 */
function nameServersOf({ roles, listen, address }: Host, all: readonly Address[]): readonly Address[] {
  if (!roles.includes('nameserver')) return all;
  return roles.length === 1 ? [listen] : [listen, ...otherNameServers(all, address)];
}
