import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { silentLogger } from '../../base/logger.js';
import { mayLackRoute } from '../../base/no-route.js';
import { isUnverifiedServer } from '../../base/unverified.js';
import { ClusterDialer } from '../../discovery/cluster-dialer.js';
import type { ClusterEntry } from '../../discovery/connection-string.js';
import {
  artifactsService,
  brokerService,
  defaultNamespace,
  instanceFrom,
  kafkaKey,
  listedBrokers,
  nameServerService,
  schedulerService,
} from '../../discovery/instance.js';
import { type InstancesListener, lookupRetryMs, Registry, type WatchScope } from '../../discovery/registry.js';
import type { Registered } from '../../link/health/broker-health.js';
import type { ClientIdentity } from '../../net/rpc/connection.js';
import { Connections } from '../../net/rpc/connections.js';
import { throughInterruptions } from '../../net/rpc/interruptions.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import {
  adoptFolder,
  drainBroker,
  listConnections,
  listInstances,
  listNodes,
  listOverrides,
  listServices,
  locateKeys,
  type Method,
  moveLeader,
  setOverride,
} from '../../net/wire/methods.js';
import { type Address, formatAddress, plainAddress } from '../../runtime/net.js';
import { nodeRuntime } from '../../runtime/node/node-runtime.js';
import { elapse } from '../../runtime/waiting.js';
import { type BackupReport, downloadBackup } from './backup/backup-download.js';
import type { KeySources, SealKeys } from './backup/key-sources.js';
import { BrokerClient, type BrokerManager } from './broker-manager.js';
import {
  addressOf,
  type InstanceOverride,
  instanceOverride,
  type NameServerView,
  nameServerView,
  type OverrideModeText,
  overrideModes,
  type RegisteredInstance,
  registeredInstance,
  type ServiceCount,
  serviceCount,
} from './name-server-views.js';
import { noPatience, type Patience } from './patience.js';
import { SessionManager } from './sessions.js';
import { TokenClient, type TokenManager } from './token-manager.js';

/** Time limit for connecting. It is short because a person is waiting. */
const dialMs = 2_000;
/** Time limit for the answer to one request. */
const answerMs = 3_000;
/** The pause before another look at a cluster whose shards are getting their owners. */
const settlingMs = 300;
/** Maximum number of name servers that `nodes` asks, including those that it discovers. */
const addressesMax = 32;
/** The scope of taskd's own services. */
const ownScope = { namespace: defaultNamespace, group: '', selector: '' };

/** The result of querying one name server: `view` on success, `error` on failure. */
export interface NodeAnswer {
  readonly address: string;
  readonly view: NameServerView | undefined;
  readonly error: TaskdError | undefined;
}

/**
 * A list from a name server. If `isFrozen` is true, the server can't reach most of its peers and the list may be stale.
 */
export interface Listed<T> {
  readonly items: readonly T[];
  readonly isFrozen: boolean;
}

/** A change to an instance's override: the mode and weight that an operator has set for the instance. */
export interface OverrideChange {
  readonly namespace: string;
  readonly group: string;
  readonly service: string;
  readonly instanceId: string;
  readonly mode?: OverrideModeText;
  /** 0 removes the weight override and restores the instance's registered weight. */
  readonly weight?: number;
}

/** The connections of the server at `address`. `answer` is an error if the request to that server failed. */
export interface ServerConnections {
  readonly address: string;
  readonly answer: taskd.ListConnectionsResponse | TaskdError;
}

export interface ClusterBackup extends BackupReport {
  /** `none`: security is off, so the cluster has no keys. */
  readonly keys: 'included' | 'missing' | 'none';
}

export interface OpenWatch {
  /** True while a name server answers. */
  readonly isConnected: boolean;
}

/** The requests that taskctl sends to name servers. Tests substitute their own implementation. */
export interface NameServers {
  readonly tokens: TokenManager;
  readonly sessions: SessionManager;
  readonly brokers: BrokerManager;
  /**
   * Asks every name server of the cluster, including those discovered through other name servers. Rejects if none
   * answers.
   */
  nodes(): Promise<readonly NodeAnswer[]>;
  /** Asks every registered server of the cluster for its connections. */
  connections(): Promise<readonly ServerConnections[]>;
  /** Stores a backup of the brokers' data in `folder`, an absolute path. See `downloadBackup`. */
  backup(folder: string, stop: AbortSignal, sealKeys?: SealKeys): Promise<ClusterBackup>;
  /**
   * Makes a refused data folder the cluster's, and resolves with its cluster id. `folderId` is from the refusal. The
   * change is on the disk of every running name server when this resolves.
   */
  adopt(folderId: string): Promise<string>;
  services(namespace: string): Promise<Listed<ServiceCount>>;
  instances(scope: Required<WatchScope>, service: string): Promise<Listed<RegisteredInstance>>;
  overrides(namespace: string): Promise<readonly InstanceOverride[]>;
  /** Changes an override. The change is on the disk of one name server when this resolves. */
  override(word: OverrideChange): Promise<InstanceOverride>;
  watch(
    service: string,
    scope: WatchScope,
    listener: InstancesListener,
    onRefused: (error: TaskdError) => void,
  ): OpenWatch;
  close(): Promise<void>;
}

/**
 * Implements `NameServers` over the network. Uses the first name server that answers, but prefers one that can reach
 * most of its peers.
 */
export class NameServerClient implements NameServers {
  readonly tokens: TokenManager;
  readonly sessions: SessionManager;
  readonly brokers: BrokerManager;
  readonly #cluster: ClusterEntry;
  readonly #patience: Patience;
  readonly #runtime = nodeRuntime(silentLogger);
  readonly #self: ClientIdentity;
  readonly #dialer: ClusterDialer;
  readonly #connections: Connections;
  #registry: Registry | undefined;

  /**
   * The `patience` function retries requests while a server is starting. Before each try, it can update `cluster`: a
   * server that starts for the first time may only now have written its connection string to disk. The default,
   * `noPatience`, never retries.
   */
  constructor(cluster: ClusterEntry, patience: Patience = noPatience) {
    this.#cluster = cluster;
    this.#patience = patience;
    this.#self = {
      clientId: `taskctl-${this.#runtime.random.u32().toString(36)}`,
      kind: 'client',
      get credentials() {
        return cluster.credentials;
      },
    };
    this.#dialer = new ClusterDialer(this.#runtime, this.#self, () => cluster.servers);
    this.#connections = new Connections(this.#runtime, this.#self, this.#dialer);
    const tokens = new TokenClient(
      cluster,
      (address, method, request) => this.#asked(address, method, request),
      () => this.#advertised(),
    );
    this.brokers = new BrokerClient(
      (address, method, request) => this.#asked(address, method, request),
      (service) => this.#registered(service),
      () => elapse(this.#runtime.clock, settlingMs),
    );
    this.sessions = new SessionManager((method, request) => patience(() => tokens.askKeeper(method, request)));
    this.tokens = {
      issue: (...token) => patience(() => tokens.issue(...token)),
      list: () => patience(() => tokens.list(), true),
      revoke: (...token) => patience(() => tokens.revoke(...token)),
    };
  }

  get #servers(): readonly Address[] {
    return this.#cluster.servers;
  }

  nodes(): Promise<readonly NodeAnswer[]> {
    return this.#patience(() => this.#allNodes(), true);
  }

  async #allNodes(): Promise<readonly NodeAnswer[]> {
    const answers: NodeAnswer[] = [];
    const asked = new Set<string>();
    let next = this.#servers;
    while (next.length > 0) {
      for (const each of next) asked.add(formatAddress(each));
      const round = await Promise.all(next.map((address) => this.#nodesOf(address)));
      const known: Address[] = [];
      for (const { answer, peers } of round) {
        const isTwice = answer.view !== undefined && answers.some(({ view }) => view?.nodeId === answer.view?.nodeId);
        if (!isTwice) answers.push(answer);
        known.push(...peers.filter(({ port }) => port > 0));
      }
      const unasked = new Map(known.map((each) => [formatAddress(each), each]));
      for (const address of asked) unasked.delete(address);
      next = [...unasked.values()].slice(0, addressesMax - asked.size);
    }
    const { error } = answers[0]!;
    if (error !== undefined && answers.every(({ view }) => view === undefined)) throw error;
    return answers;
  }

  async connections(): Promise<readonly ServerConnections[]> {
    const all: RegisteredInstance[] = [];
    for (const service of [nameServerService, brokerService, schedulerService, artifactsService]) {
      all.push(...(await this.instances(ownScope, service)).items);
    }
    // Also ask the addresses that the user gave, because the registered addresses might be unreachable from this
    // machine. If a server answers at two addresses, the result keeps the first.
    const addresses = [...this.#servers, ...all.flatMap((instance) => instance.addresses.slice(0, 1))];
    const answers = await Promise.all(
      Array.from(new Map(addresses.map((each) => [formatAddress(each), each])), async ([address, each]) => ({
        address,
        answer: await this.#asked(each, listConnections, {}).catch((error: TaskdError) => error),
      })),
    );
    const idOf = ({ address, answer }: ServerConnections): string => (isTaskdError(answer) ? address : answer.nodeId);
    return answers.filter((each, i) => answers.findIndex((other) => idOf(other) === idOf(each)) === i);
  }

  async backup(folder: string, stop: AbortSignal, sealKeys?: SealKeys): Promise<ClusterBackup> {
    const { items } = await this.instances(ownScope, brokerService);
    if (items.some(({ metadata }) => metadata[kafkaKey] !== undefined)) {
      const remedy =
        "back up taskd's topics with Kafka's tools, and keep copies of the folder of --keys and of the artifacts " +
        '(see docs/operate/backup.md)';
      throw new TaskdError(ErrorCode.INVALID, `this cluster has no brokers of its own: ${remedy}`);
    }
    const listed = listedBrokers(items);
    const brokers = listed.length > 0 ? listed : items.flatMap(({ addresses }) => addresses);
    if (brokers.length === 0) throw new TaskdError(ErrorCode.NOT_READY, 'no broker is registered: start one');
    const lacks = await this.#outsideBackups();
    const hasKeys = this.#cluster.credentials !== undefined;
    const sealedKeys = hasKeys ? await sealKeys?.(await this.#keySources(brokers)) : undefined;
    const job = { runtime: this.#runtime, connections: this.#connections, brokers, folder, stop, sealedKeys };
    const report = await downloadBackup(job);
    const keys = sealedKeys !== undefined ? 'included' : hasKeys ? 'missing' : 'none';
    return { ...report, keys, warnings: [...report.warnings, ...lacks] };
  }

  /** Returns a warning for each kind of state that this cluster has outside its brokers. */
  async #outsideBackups(): Promise<string[]> {
    const warnings: string[] = [];
    if ((await this.instances(ownScope, artifactsService)).items.length > 0) {
      warnings.push('the backup lacks the data folder of the server with the role "artifacts": take a snapshot of it');
    }
    const { overrides } = nameServerView(await this.#first((address) => this.#call(address, listNodes, {})));
    if (overrides > 0) {
      const remedy = 'keep the output of "taskctl ns overrides", or a copy of the file nameserver/overrides';
      warnings.push(`the backup lacks the name servers' overrides (${overrides}): ${remedy}`);
    }
    return warnings;
  }

  async #keySources(brokers: readonly Address[]): Promise<KeySources> {
    const tokens = await this.tokens.list();
    const servers = [...this.#servers, ...brokers, ...(await this.#advertised().catch(() => []))];
    // Servers that are down or have no keys name no folder.
    const answers = await Promise.all(
      Array.from(new Map(servers.map((each) => [plainAddress(each), each])).values(), (address) =>
        this.#asked(address, locateKeys, {}).catch(() => undefined),
      ),
    );
    const { authority, clusterAuthority = authority } = this.#cluster.credentials ?? {};
    return { authority: clusterAuthority, dataFolders: answers.flatMap((each) => each?.dataFolder ?? []), tokens };
  }

  async adopt(folderId: string): Promise<string> {
    const ask = (address: Address): Promise<taskd.Pin> =>
      this.#asked(address, adoptFolder, { folderId }, adoptFolder.deadlineMs).catch((cause: unknown) => {
        if (!isTaskdError(cause, ErrorCode.UNKNOWN_METHOD)) throw cause;
        const text = `${formatAddress(address)} is not a name server: specify another with --server`;
        throw new TaskdError(ErrorCode.NOT_FOUND, text, { cause, retry: Retry.OTHER });
      });
    return (await this.#first(ask)).clusterId;
  }

  /** A name server registers only after the other roles of its server have started, but it knows why they wait. */
  async #registered(service: string): Promise<readonly Registered[]> {
    const { items } = await this.instances(ownScope, service);
    if (service !== nameServerService || items.length > 0) return items;
    return this.#servers.map((address) => ({ addresses: [address], metadata: {}, zone: '' }));
  }

  async services(namespace: string): Promise<Listed<ServiceCount>> {
    return this.#pages(listServices, { namespace }, (answer) => answer.services.map(serviceCount));
  }

  async instances(scope: Required<WatchScope>, service: string): Promise<Listed<RegisteredInstance>> {
    return this.#pages(listInstances, { ...scope, service }, ({ instances }) => {
      this.#dialer.known.listed(instances.map(instanceFrom));
      return instances.map(registeredInstance);
    });
  }

  async overrides(namespace: string): Promise<readonly InstanceOverride[]> {
    const { items } = await this.#pages(listOverrides, { namespace }, (answer) =>
      answer.overrides.map(instanceOverride),
    );
    return items;
  }

  async override(word: OverrideChange): Promise<InstanceOverride> {
    const { mode, ...rest } = word;
    const request = mode === undefined ? rest : { ...rest, mode: overrideModes[mode] };
    const { override } = await this.#first((address) => this.#call(address, setOverride, request));
    return instanceOverride(override ?? {});
  }

  watch(
    service: string,
    scope: WatchScope,
    listener: InstancesListener,
    onRefused: (error: TaskdError) => void,
  ): OpenWatch {
    this.#registry ??= new Registry(this.#runtime, this.#connections, this.#servers, this.#self);
    this.#registry.watch(service, listener, scope, onRefused);
    return this.#registry;
  }

  async close(): Promise<void> {
    await this.#registry?.close();
    await this.#connections.close();
  }

  async #nodesOf(address: Address): Promise<{ answer: NodeAnswer; peers: readonly Address[] }> {
    const text = formatAddress(address);
    try {
      const message = await this.#call(address, listNodes, {});
      const answer = { address: text, view: nameServerView(message), error: undefined };
      return { answer, peers: message.peers.map(addressOf) };
    } catch (error) {
      if (!isTaskdError(error)) throw error;
      return { answer: { address: text, view: undefined, error }, peers: [] };
    }
  }

  /**
   * Returns the addresses that the name servers have registered for themselves. With replicated brokers, also returns
   * the addresses of name servers that are down.
   */
  async #advertised(): Promise<readonly Address[]> {
    const { items } = await this.instances(ownScope, nameServerService);
    if (items.length === 0) {
      throw new TaskdError(ErrorCode.NOT_READY, 'no name server has registered yet: try again in a few seconds');
    }
    const addresses = items.flatMap((instance) => instance.addresses);
    if (listedBrokers((await this.instances(ownScope, brokerService)).items).length === 0) return addresses;
    // These addresses go into connection strings. With replicated brokers, a client must be able to start no matter
    // which server is down at that time. So also list the name servers that are down now.
    const { peers } = await this.#first((address) => this.#call(address, listNodes, {}));
    const all = [...addresses, ...peers.map(addressOf).filter(({ port }) => port > 0)];
    return [...new Map(all.map((address) => [plainAddress(address), address])).values()];
  }

  /** Fetches all pages of a list from the same name server. */
  #pages<A extends { next: string; state?: taskd.ViewState.$Properties | null }, QIn extends object, T>(
    // biome-ignore lint/suspicious/noExplicitAny: this code doesn't use the type of a received request
    method: Method<any, A, QIn, any>,
    request: QIn,
    itemsOf: (answer: A) => readonly T[],
  ): Promise<Listed<T>> {
    return this.#first(async (address) => {
      const items: T[] = [];
      let isFrozen = false;
      let after = '';
      do {
        const answer = await this.#call(address, method, { ...request, after });
        items.push(...itemsOf(answer));
        isFrozen = answer.state?.frozen === true;
        after = answer.next;
      } while (after !== '');
      return { items, isFrozen };
    });
  }

  /**
   * Tries the name servers in order and returns the first answer. An answer from a frozen server (one that is cut off
   * from most peers) is used only as a last resort. If no name server answers, rejects with the first failed
   * verification of a certificate, or else with the first error.
   */
  #first<T extends object>(ask: (address: Address) => Promise<T>): Promise<T> {
    return this.#patience(() => this.#tryEach(ask), true);
  }

  async #tryEach<T extends object>(ask: (address: Address) => Promise<T>): Promise<T> {
    let frozen: T | undefined;
    let failure: unknown;
    let unverified: unknown;
    for (const address of this.#servers) {
      try {
        const answer = await ask(address);
        if (!('isFrozen' in answer) || answer.isFrozen !== true) return answer;
        frozen ??= answer;
      } catch (error) {
        if (isUnverifiedServer(error)) unverified ??= error;
        else if (!shouldTryNextServer(error)) throw error;
        failure ??= error;
      }
    }
    if (frozen !== undefined) return frozen;
    throw unverified ?? failure;
  }

  async #call<Q, A, QIn, AIn>(address: Address, method: Method<Q, A, QIn, AIn>, request: QIn): Promise<A> {
    try {
      return await this.#asked(address, method, request);
    } catch (cause) {
      if (!isTaskdError(cause, ErrorCode.UNKNOWN_METHOD)) throw cause;
      const text = `${formatAddress(address)} is not a name server: specify one with --server`;
      throw new TaskdError(ErrorCode.NOT_FOUND, text, { cause });
    }
  }

  /** Sends one request, on a connection of its own, so that a slow request can't delay other requests. */
  async #asked<Q, A, QIn, AIn>(
    address: Address,
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    deadlineMs = answerMs,
  ): Promise<A> {
    try {
      // Only one server can carry these out. For other requests, the caller tries the next server or reports the silence.
      const retryMs = method.id === drainBroker.id || method.id === moveLeader.id ? lookupRetryMs : 0;
      const connection = await throughInterruptions(this.#runtime.clock, retryMs, () =>
        this.#connections.dial(address, dialMs),
      );
      try {
        const { message } = await connection.call(method, request, { deadlineMs });
        return message;
      } finally {
        connection.close();
      }
    } catch (cause) {
      if (!isTaskdError(cause, ErrorCode.NOT_SENT) || mayLackRoute(cause)) throw cause;
      const remedy = 'is taskd running? specify other servers with --server or TASKD_SERVER';
      const text = `no name server answers at ${formatAddress(address)}: ${remedy} (${cause.message})`;
      throw new TaskdError(ErrorCode.NOT_SENT, text, { cause, retry: Retry.OTHER });
    }
  }
}

/**
 * True if taskctl should ask another name server after this error. Retrying a request is safe, even if the first name
 * server has carried it out.
 */
function shouldTryNextServer(error: unknown): boolean {
  const passing = [ErrorCode.NOT_SENT, ErrorCode.CONNECTION_LOST, ErrorCode.DEADLINE, ErrorCode.DRAINING] as const;
  return isTaskdError(error, ...passing) || (isTaskdError(error) && error.retry === Retry.OTHER);
}
