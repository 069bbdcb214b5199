/**
 * What a process knows about the servers of its cluster, and the rules by which it recognizes them. Pure.
 *
 * An *entry* is an address that the user gave. Whatever answers there is the cluster. A node's *name* is the address
 * that it advertises, as `plainAddress` formats it. Servers refer to each other by name, but on this machine a name can
 * lead nowhere, or to another server.
 */
import type { ServerInfo } from '../net/rpc/connection.js';
import { type Address, parseAddress, plainAddress } from '../runtime/net.js';
import {
  brokerService,
  clusterKey,
  defaultNamespace,
  type Instance,
  kafkaKey,
  ownServices,
  processKey,
} from './instance.js';

const nodesMax = 256;

/** The process that has registered a name. */
interface Listing {
  readonly nodeId: string;
  /** One of its roles. Servers may share a node id if they have no role in common. */
  readonly role: string;
  /** The `incarnation` in its answers to a hello. */
  readonly process: string | undefined;
  readonly clusterId: string;
}

/** Plain data, so that another thread can get a copy. */
export interface NodeFacts {
  /** By name. A listing is kept when its node leaves the registry. */
  readonly listed: Map<string, Listing>;
  /** By `keyOf`: the entry at which the node has last answered. The latest is last. */
  readonly met: Map<string, { readonly entry: Address; readonly server: ServerInfo }>;
  /** By name: the nodes that have answered at their own names. */
  readonly direct: Map<string, ServerInfo>;
}

export class KnownNodes {
  readonly facts: NodeFacts;

  constructor(facts: NodeFacts = { listed: new Map(), met: new Map(), direct: new Map() }) {
    this.facts = facts;
  }

  /** True if nodes have answered, but none at its own name. That is how a cluster looks through forwarded ports. */
  get isOutside(): boolean {
    const { met, direct } = this.facts;
    if (met.size === 0 || direct.size > 0) return false;
    return ![...met.values()].some(({ entry, server }) => this.hasName(server, plainAddress(entry)));
  }

  /** Notes a list from the registry, or from its cache. */
  listed(instances: readonly Instance[]): void {
    const { listed } = this.facts;
    // A static instance has the incarnation 0, and its id need not be a node's.
    const own = instances.filter((each) => isOwn(each) && each.incarnation > 0);
    own.sort((a, b) => a.incarnation - b.incarnation);
    for (const { instanceId: nodeId, service, addresses, metadata } of own) {
      const name = plainAddress(addresses[0]!);
      // On Kafka, schedulers register as brokers too.
      const role = service === brokerService && kafkaKey in metadata ? 'scheduler' : service.slice('taskd.'.length);
      put(listed, name, { nodeId, role, process: metadata[processKey], clusterId: metadata[clusterKey] ?? '' });
    }
  }

  metAt(entry: Address, server: ServerInfo): void {
    put(this.facts.met, keyOf(server), { entry, server });
  }

  reachedAt(name: string, server: ServerInfo): void {
    put(this.facts.direct, name, server);
  }

  /** The entry at which the node with this name has last answered. */
  entryOf(name: string): Address | undefined {
    return [...this.facts.met.values()].findLast(({ server }) => this.hasName(server, name))?.entry;
  }

  /** Through forwarded ports, each try of a node without an entry can cost seconds. So those nodes come last. */
  reachableFirst(addresses: readonly Address[]): readonly Address[] {
    if (!this.isOutside) return addresses;
    const lacksEntry = (address: Address): number => Number(this.entryOf(plainAddress(address)) === undefined);
    return addresses.toSorted((a, b) => lacksEntry(a) - lacksEntry(b));
  }

  /** How many nodes have last answered at `entry`. Several suggest a load balancer. */
  countAt(entry: Address): number {
    return [...this.facts.met.values()].filter((each) => plainAddress(each.entry) === plainAddress(entry)).length;
  }

  /** True if `server`, which is known to belong to the cluster, is the node with this name. */
  hasName(server: ServerInfo, name: string): boolean {
    return server.advertised === name || isNodeOf(this.facts.listed.get(name), server);
  }

  /**
   * True if `server` is the very process that is meant by `name`. Ids alone prove nothing: default node ids repeat, and
   * a copy of a data folder has the same cluster id.
   */
  isProven(name: string, server: ServerInfo): boolean {
    const { listed, met, direct } = this.facts;
    if (isSameProcess(met.get(keyOf(server))?.server, server) && this.hasName(server, name)) return true;
    const listing = listed.get(name);
    if (listing?.process === undefined) return isSameProcess(direct.get(name), server) && this.#hasIds(name, server);
    return listing.process === String(server.incarnation) && this.#hasIds(name, server);
  }

  /**
   * Judges a server that has answered at a name, but that nothing proves. The node may have restarted and not registered
   * yet. `isListedUp`: a name server says that the listed process still runs. `isCertified`:
   * the server has a certificate of the cluster.
   */
  isPlausible(address: Address, server: ServerInfo, isListedUp: boolean, isCertified: boolean): boolean {
    const { listed, direct } = this.facts;
    const name = plainAddress(address);
    if (!direct.has(name) && this.entryOf(name) !== undefined) return false;
    // A host can have several names, but another port number shows that the port is forwarded to another node.
    const ownName = server.advertised ?? [...listed].findLast(([, each]) => isNodeOf(each, server))?.[0];
    if (ownName !== undefined && parseAddress(ownName)?.port !== address.port && !listed.has(name)) return false;
    const listing = listed.get(name);
    if (listing?.process !== undefined && (isListedUp || this.isOutside)) return false;
    return (isCertified && server.advertised === name) || this.#hasIds(name, server);
  }

  /** True unless the node id or the cluster id of `server` contradicts what is known. */
  #hasIds(name: string, server: ServerInfo): boolean {
    const { listed, met } = this.facts;
    const listing = listed.get(name);
    if (listing !== undefined) return isNodeOf(listing, server) && listing.clusterId === server.clusterId;
    if (brokersClusterId(server) === '') return true;
    const ids = [...met.values()].map((each) => brokersClusterId(each.server));
    const known = [...ids, ...[...listed.values()].map(({ clusterId }) => clusterId)].filter(Boolean);
    return known.length === 0 || known.includes(server.clusterId);
  }
}

/** Empty unless the server has a broker that has opened its folder. An artifact server's folder has an id of its own. */
export function brokersClusterId({ roles, clusterId }: ServerInfo): string {
  return roles.includes('broker') ? clusterId : '';
}

const keyOf = ({ nodeId, roles }: ServerInfo): string => `${nodeId} ${roles.join()}`;

function isNodeOf(listing: Listing | undefined, { nodeId, roles }: ServerInfo): boolean {
  return listing?.nodeId === nodeId && roles.includes(listing.role);
}

function isOwn({ namespace, group, service, addresses }: Instance): boolean {
  return namespace === defaultNamespace && group === '' && ownServices.includes(service) && addresses.length > 0;
}

function isSameProcess(a: ServerInfo | undefined, b: ServerInfo): boolean {
  return a?.nodeId === b.nodeId && a.incarnation === b.incarnation && a.clusterId === b.clusterId;
}

function put<T>(map: Map<string, T>, key: string, value: T): void {
  map.delete(key);
  if (map.set(key, value).size > nodesMax) map.delete(map.keys().next().value!);
}
