import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import type { RegistryClient } from './client.js';
import type { RegistryNode } from './node.js';

/**
 * Checks for leaks: first that name servers keep nothing of closed clients, then that no process keeps resources after
 * everything is closed.
 */
export class NothingLeft {
  readonly #world: SimWorld;
  readonly #nodes: readonly RegistryNode[];
  readonly #clients: readonly RegistryClient[];

  constructor(world: SimWorld, nodes: readonly RegistryNode[], clients: readonly RegistryClient[]) {
    this.#world = world;
    this.#nodes = nodes;
    this.#clients = clients;
  }

  /** True if no name server has a tombstone. */
  get areTombstonesGone(): boolean {
    return this.#nodes.every(({ nameServer }) => nameServer?.core.tombstoneCount === 0);
  }

  checkTombstones(): void {
    for (const { name, nameServer } of this.#nodes) {
      const count = nameServer?.core.tombstoneCount;
      if (count !== 0) this.#fail(`${name} keeps ${count} tombstones`);
    }
  }

  /** Call this after all clients are closed. */
  checkNodes(): void {
    for (const { name, nameServer, server } of this.#nodes) {
      const { core, watcherCount } = nameServer!;
      const { sessionCount, instanceCount } = core;
      if (sessionCount + instanceCount + watcherCount > 0) {
        this.#fail(`${name} has ${sessionCount} sessions, ${instanceCount} instances, ${watcherCount} watchers`);
      }
      const connections = server!.openConnections;
      const peers = this.#nodes.length - 1;
      if (connections !== peers) this.#fail(`${name} has ${connections} connections open, not ${peers} of its peers`);
    }
  }

  /** Call this after clients and name servers are closed, while their processes still run. */
  checkProcesses(): void {
    for (const { process } of [...this.#nodes, ...this.#clients]) {
      if (!process.isAlive) continue;
      const { holdings, planned, name } = process;
      if (holdings.length > 0) this.#fail(`${name} still holds ${holdings.join(', ')}`);
      if (planned > 0) this.#fail(`${name} still has ${planned} timers`);
    }
    const { openEnds } = this.#world.network;
    if (openEnds > 0) this.#fail(`${openEnds} ends of connections are open`);
  }

  #fail(what: string): void {
    this.#world.fail(new Error(`after all were closed, ${what}`));
  }
}
