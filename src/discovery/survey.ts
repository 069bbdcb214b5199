import type { RpcConnection, ServerInfo } from '../net/rpc/connection.js';
import { listInstances, listNodes } from '../net/wire/methods.js';
import { plainAddress } from '../runtime/net.js';
import { defaultNamespace, instanceFrom, nameServerService, ownServices } from './instance.js';
import type { KnownNodes } from './known-nodes.js';

/** The time limit for connecting to an entry, and that for its answers. */
export const surveyMs = 2_000;

/** A node that runs, as far as a name server knows. */
export interface RunningNode {
  readonly nodeId: string;
  readonly version: number;
  /** True if it is a name server too. Its peers notice its silence sooner than that of other nodes. */
  readonly isPeer: boolean;
}

/** Asks all entries at once which node answers there, and which nodes run. See `known-nodes.ts` for the terms. */
export class Survey {
  readonly beganMs: number;
  /** By name. */
  readonly running: Map<string, RunningNode> = new Map<string, RunningNode>();
  /** The nodes that have answered at an entry. */
  readonly answered: ServerInfo[] = [];
  /** True if an entry has not answered. */
  hasGaps = false;
  /** True once a name server that reaches most of its peers has answered. */
  hasList = false;
  readonly #visits: readonly Promise<void>[];

  /** `connections` has one connection to each entry. The survey closes them. */
  constructor(beganMs: number, known: KnownNodes, connections: readonly Promise<RpcConnection>[]) {
    this.beganMs = beganMs;
    this.#visits = connections.map((dialled) =>
      dialled
        .then((connection) => this.#ask(connection, known).finally(() => connection.close()))
        .catch(() => {
          this.hasGaps = true;
        }),
    );
  }

  /** Resolves when all entries have answered or failed, or as soon as `isEnough` is true after one of them. */
  until(isEnough: () => boolean = () => false): Promise<void> {
    return new Promise((resolve) => {
      for (const visit of this.#visits) void visit.then(() => isEnough() && resolve());
      void Promise.all(this.#visits).then(() => resolve());
    });
  }

  async #ask(connection: RpcConnection, known: KnownNodes): Promise<void> {
    this.answered.push(connection.server);
    if (!connection.server.roles.includes('nameserver')) return;
    const options = { deadlineMs: surveyMs };
    const [{ message: view }, ...lists] = await Promise.all([
      connection.call(listNodes, {}, options),
      ...ownServices.map((service) =>
        connection.call(listInstances, { namespace: defaultNamespace, service }, options),
      ),
    ]);
    if (view.frozen && this.hasList) return;
    const listed = lists.flatMap(({ message }) => message.instances);
    known.listed(listed.map(instanceFrom));
    if (view.frozen) return;
    this.hasList = true;
    const isConnected = new Map(view.peers.map(({ nodeId, connected }) => [nodeId, connected])).set(view.nodeId, true);
    for (const each of listed) {
      const { instanceId: nodeId, incarnation: version, health, addresses } = instanceFrom(each);
      // The instances of a failed name server stay `up` for a while.
      if (health !== 'up' || !isConnected.get(each.owner) || isConnected.get(nodeId) === false) continue;
      const name = plainAddress(addresses[0]!);
      const isPeer = each.service === nameServerService || this.running.get(name)?.isPeer === true;
      this.running.set(name, { nodeId, version, isPeer });
    }
  }
}
