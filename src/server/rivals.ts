/**
 * Finds rivals, which are servers that must not run at the same time as this one:
 *
 * - Another server with the same node id, for example on a cloned machine. The registry has one entry per node id and
 *   service, so each server's registration would overwrite the other's. Clients could then suddenly be sent to a
 *   different server, such as a broker with an empty data folder.
 * - Another broker that isn't listed in `--brokers`. With two brokers, clients would send some records to one and some
 *   to the other, and consumers would not find all of them. The same goes for a second server with the role
 *   `artifacts`.
 * - A scheduler whose logs are in another Kafka, or under another prefix. Clients would use both clusters at random.
 *
 * The registry may be stale, so a server that it lists counts as a rival only if that server answers. But a listed
 * broker that doesn't answer may just be paused. So if its port still accepts connections, a new broker delays its own
 * start. It waits up to `pausedMsMax` for the listed broker to answer or to be removed from the registry.
 *
 * If two schedulers with the same node id register within two minutes of each other, the one that started first keeps
 * running. Between brokers or artifact servers that both run, their pins decide: see `pins/`.
 */

import { ErrorCode, isTaskdError, TaskdError } from '../base/errors.js';
import { LoggedReasons } from '../base/logged-reasons.js';
import {
  artifactsService,
  brokerService,
  brokersKey,
  bucketKey,
  type Instance,
  kafkaKey,
  startedKey,
} from '../discovery/instance.js';
import type { Registry } from '../discovery/registry.js';
import { type ClientIdentity, dial, type ServerInfo } from '../net/rpc/connection.js';
import type { NodeIdentity } from '../net/rpc/server.js';
import { type Address, formatAddress, plainAddress } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { elapse } from '../runtime/waiting.js';

const dialMs = 2_000;
/** Time limit for connecting to a name server. It is short, because a live one answers within milliseconds. */
const nameServerDialMs = 1_000;
const retryMs = 1_000;
/** Maximum wait for a broker that may be paused. Name servers remove an unresponsive server within this time. */
const pausedMsMax = 30_000;

/**
 * How many times a scheduler checks for rivals after it has registered. One check isn't enough, because a running rival
 * can be missing from the registry for a while: after it was paused, or after the name servers have restarted. The
 * rival appears only when it has registered again.
 */
const checks = 40;
/** Interval between those checks. */
const checkMs = 3_000;
/** Interval for checking whether a rival has gone. */
const goneMs = 15_000;

export class Rivals {
  readonly #runtime: Runtime;
  readonly #client: ClientIdentity;
  readonly #self: NodeIdentity;
  readonly #brokers: readonly string[];

  /** `client` is used to connect to the other servers. `self` is how this server identifies itself. */
  constructor(runtime: Runtime, client: ClientIdentity, self: NodeIdentity, brokers: readonly Address[] = []) {
    this.#brokers = brokers.map(plainAddress);
    this.#runtime = runtime;
    this.#client = client;
    this.#self = self;
  }

  /**
   * Rejects with CONFLICT if the name servers list a rival that answers. Call this before this server registers. If no
   * name server can be reached, checks the cached list of servers. Without a cached list, waits for a name server.
   */
  async refuse(registry: Registry, service: string): Promise<void> {
    const { clock, logger } = this.#runtime;
    const endMs = clock.monotonicMs() + pausedMsMax;
    // An entry that an earlier process has left doesn't count: the server at its address is starting too.
    for (let isLogged = false; ; isLogged = true) {
      const paused = await this.#refuse(registry, service, isEntryOf, { mayUseCache: true });
      if (paused === undefined || !registry.isConnected || clock.monotonicMs() >= endMs) return;
      if (!isLogged) {
        const text =
          'the broker of this cluster does not answer, but its port is open: waiting, because it may be paused';
        logger.warn({ broker: paused.instanceId, address: formatAddress(paused.addresses[0]!) }, text);
      }
      await elapse(this.#runtime.clock, retryMs);
    }
  }

  /** Rejects with CONFLICT if a rival answers and is older than this server. Never uses the cached list of servers. */
  async assertNoOlderRival(registry: Registry, service: string): Promise<void> {
    await this.#refuse(registry, service, (other) => isOlder(other, this.#self));
  }

  /** Rejects with CONFLICT if a listed scheduler that answers is not of the cluster `kafkaId`. */
  async refuseOtherKafka(schedulers: readonly Instance[], kafkaId: string): Promise<void> {
    for (const { instanceId, addresses, metadata } of schedulers) {
      const [address] = addresses;
      if (address === undefined || (metadata[kafkaKey] ?? kafkaId) === kafkaId) continue;
      const server = await this.#answering(address, dialMs);
      if (server?.nodeId !== instanceId || this.#isSelf(server)) continue;
      const text = `the scheduler ${instanceId} at ${formatAddress(address)} has its jobs in another Kafka, or under another prefix`;
      const remedy =
        "give this server the same --log and an empty folder, or point it at another cluster's name servers";
      throw new TaskdError(ErrorCode.CONFLICT, `${text}: ${remedy}`);
    }
  }

  /** True if this server answers at its listed address. */
  async isRunning({ instanceId, addresses: [address] }: Instance): Promise<boolean> {
    return address !== undefined && (await this.#answering(address, dialMs))?.nodeId === instanceId;
  }

  /** Resolves once a name server answers. */
  async connected(registry: Registry, service: string): Promise<void> {
    await this.#listed(registry, service, false);
  }

  /** Call this after the registration. Rejects with CONFLICT if an older rival registers within two minutes. */
  async watch(registry: Registry, service: string): Promise<void> {
    for (let i = 0; i < checks; i++) {
      await elapse(this.#runtime.clock, checkMs);
      await this.assertNoOlderRival(registry, service);
    }
  }

  /** Resolves when the name servers list no rival that answers. */
  async gone(registry: Registry, service: string): Promise<void> {
    for (;;) {
      await elapse(this.#runtime.clock, goneMs);
      try {
        await this.#refuse(registry, service, () => true);
        return;
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.CONFLICT)) throw error;
      }
    }
  }

  /**
   * Rejects with CONFLICT if there is a rival that answers. Otherwise returns a listed broker that doesn't answer
   * although its port is open, which suggests that it is paused. Returns undefined if there is no such broker.
   */
  async #refuse(
    registry: Registry,
    service: string,
    isRival: (server: ServerInfo, listed: Instance) => boolean,
    { mayUseCache = false } = {},
  ): Promise<Instance | undefined> {
    const { nodeId } = this.#self;
    let paused: Instance | undefined;
    for (const each of await this.#listed(registry, service, mayUseCache)) {
      const [address] = each.addresses;
      const hasSameId = each.instanceId === nodeId;
      if (address === undefined || (!hasSameId && service !== brokerService && service !== artifactsService)) continue;
      if (!hasSameId && (bucketKey in each.metadata || this.#brokers.includes(plainAddress(address)))) continue;
      const server = await this.#answering(address, dialMs);
      if (server === undefined && service === brokerService && (await this.#isOpen(address))) paused = each;
      if (server?.nodeId !== each.instanceId || this.#isSelf(server) || !isRival(server, each)) continue;
      if (this.#brokers.length === 0 && isReplica(server, each)) throw besideReplicas(each.instanceId, address);
      throw this.#conflict(service, each, address);
    }
    return paused;
  }

  #conflict(service: string, { instanceId, metadata }: Instance, address: Address): TaskdError {
    if ((service !== brokerService && service !== artifactsService) || bucketKey in metadata)
      return sameId(instanceId, address);
    if (service === brokerService && metadata[kafkaKey] !== undefined) return brokerBesideKafka();
    return secondServer(service, instanceId, address, instanceId === this.#self.nodeId);
  }

  /**
   * Rejects with CONFLICT if a name server in `others` has the same node id as this server. Call this before this
   * process's name server contacts its peers. Otherwise the duplicate id would make the older name server stop.
   */
  async refuseNameServers(others: readonly Address[]): Promise<void> {
    const servers = await Promise.all(others.map((address) => this.#answering(address, nameServerDialMs)));
    for (const [i, server] of servers.entries()) {
      if (server?.nodeId === this.#self.nodeId && !this.#isSelf(server)) throw sameId(server.nodeId, others[i]!);
    }
  }

  /**
   * True if the server that answered is this process. For example, after `--advertise` was changed, the registry may
   * still list this server's old address, and that address may still reach this server.
   */
  #isSelf({ nodeId, incarnation }: ServerInfo): boolean {
    return nodeId === this.#self.nodeId && incarnation === this.#self.incarnation;
  }

  async #answering(address: Address, timeoutMs: number): Promise<ServerInfo | undefined> {
    const connection = await dial(this.#runtime, address, this.#client, timeoutMs).catch(() => undefined);
    connection?.close();
    return connection?.server;
  }

  /** True if the port accepts TCP connections, as it does even while the listening process is paused. */
  async #isOpen(address: Address): Promise<boolean> {
    const connection = await this.#runtime.net.dial(address, dialMs).catch(() => undefined);
    connection?.start({ data: () => {}, end: () => {}, drained: () => {}, closed: () => {} });
    connection?.reset();
    return connection !== undefined;
  }

  async #listed(registry: Registry, service: string, mayUseCache: boolean): Promise<readonly Instance[]> {
    const logged = new LoggedReasons();
    for (;;) {
      try {
        return await registry.list(service);
      } catch (error) {
        if (isTaskdError(error, ErrorCode.CANCELLED)) throw error;
        const known = mayUseCache ? registry.instances(service) : undefined;
        if (known !== undefined) return known;
        const reason = (error as Error).message;
        if (mayUseCache && logged.add(reason)) {
          this.#runtime.logger.warn(
            { reason },
            'waiting for a name server: this server has no cached list of the other servers',
          );
        }
        await elapse(this.#runtime.clock, retryMs);
      }
    }
  }
}

type Server = Pick<ServerInfo, 'nodeId' | 'incarnation'>;

/**
 * The metadata of a single broker or an artifact server. It tells this process's entry from one that an earlier process
 * has left.
 */
export function entryMetadata({ incarnation }: Server): Record<string, string> {
  return { [startedKey]: String(incarnation) };
}

/** True if this process of `server` has registered `listed`. Without `entryMetadata`, only the node ids are compared. */
export function isEntryOf({ nodeId, incarnation }: Server, { instanceId, metadata }: Instance): boolean {
  return instanceId === nodeId && Number(metadata[startedKey] ?? incarnation) === incarnation;
}

/** A broker that still waits to join is no replica: it has no cluster id, and `listed` is from an earlier process. */
function isReplica(server: ServerInfo, listed: Instance): boolean {
  return listed.metadata[brokersKey] !== undefined && server.clusterId !== '';
}

function isOlder(a: Server, b: Server): boolean {
  return a.incarnation < b.incarnation || (a.incarnation === b.incarnation && a.nodeId < b.nodeId);
}

export function besideReplicas(nodeId: string, address?: Address): TaskdError {
  const replica = address === undefined ? nodeId : `${nodeId} at ${formatAddress(address)}`;
  return new TaskdError(
    ErrorCode.CONFLICT,
    `this broker runs without --brokers, but the cluster has replicated brokers, such as ${replica}: ` +
      'disable this server, or, if it is one of them, start it with their --brokers and ' +
      'an empty folder. Keep its present folder: it may hold records, jobs and runs that were acknowledged while the ' +
      'replicated brokers were away, and that they lack. If this broker is meant to replace them, stop them all first',
  );
}

export function secondServer(service: string, nodeId: string, address: Address, hasSameId: boolean): TaskdError {
  if (service === artifactsService) return secondArtifactServer(nodeId, address);
  return new TaskdError(
    ErrorCode.CONFLICT,
    `${nodeId} at ${formatAddress(address)} is already the broker of this cluster: stop it ` +
      `first, list all brokers in --brokers, or point this broker at another cluster's name servers${
        hasSameId ? '. Both have the same node id: if they are different servers, give this one another --node-id' : ''
      }`,
  );
}

function secondArtifactServer(nodeId: string, address: Address): TaskdError {
  const text = `${nodeId} at ${formatAddress(address)} is already the artifact server of this cluster, and a cluster can have only one unless its artifacts are in a bucket (see docs/operate/kafka.md)`;
  return new TaskdError(ErrorCode.CONFLICT, `${text}: remove "artifacts" from --role`);
}

function brokerBesideKafka(): TaskdError {
  const text = 'these name servers belong to a cluster that runs on Kafka, so it has no broker';
  return new TaskdError(ErrorCode.CONFLICT, `${text}: point this broker at another cluster's name servers`);
}

function sameId(nodeId: string, address: Address): TaskdError {
  return new TaskdError(
    ErrorCode.CONFLICT,
    `the server at ${formatAddress(address)} also has the node id ${nodeId}: give this server a different id with ` +
      '--node-id. Without that flag, the id is made from the host name and the port',
  );
}
