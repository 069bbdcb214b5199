import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import type { RegistryClient } from './client.js';
import type { RegistryNode } from './node.js';
import type { Reachability } from './reachability.js';
import type { Views } from './views.js';

const lookMs = 250;
/**
 * Maximum time until a name server notices a one-way cut. The peer reports for 5 s more that it hears this name server,
 * and the last report is valid for 5 s.
 */
const noticedMs = 11_500;
/** Within this time, a client moves to a reachable name server and becomes visible through it. */
const movedMs = 30_000;

/**
 * Checks what name servers report about their view:
 *
 *   1. A view is complete only while the name server reaches a majority in both directions. With
 *      `--on-peer-loss=expire`, one of two name servers may be complete alone.
 *   2. Some time after it has reached a majority, a name server shows every live instance whose client can reach all
 *      name servers.
 *   3. While a name server runs, its copies of the others' logs never get shorter, and are never ahead of the originals.
 *   4. A copy of a log never has another checksum than the original at the same position.
 */
export class CorrectViewState {
  readonly #world: SimWorld;
  readonly #reach: Reachability;
  readonly #nodes: readonly RegistryNode[];
  readonly #clients: readonly RegistryClient[];
  readonly #views: Views;
  /** For each name server: when it last reached each of the others. */
  readonly #reachedMs = new Map<RegistryNode, Map<RegistryNode, number>>();
  readonly #minorityMs = new Map<RegistryNode, number>();
  readonly #positions = new Map<RegistryNode, { life: number; logs: Map<string, readonly [number, number]> }>();

  constructor(
    world: SimWorld,
    reach: Reachability,
    nodes: readonly RegistryNode[],
    clients: readonly RegistryClient[],
    views: Views,
  ) {
    this.#world = world;
    this.#reach = reach;
    this.#nodes = nodes;
    this.#clients = clients;
    this.#views = views;
  }

  start(): void {
    const look = (): void => {
      for (const node of this.#nodes) this.#look(node);
      this.#world.after(lookMs, look);
    };
    look();
  }

  #look(node: RegistryNode): void {
    const { nowMs } = this.#reach;
    const inTouch = this.#nodes.filter((other) => this.#isInTouch(node, other));
    if (2 * inTouch.length <= this.#nodes.length) this.#minorityMs.set(node, nowMs);
    const reachedMs = this.#noteReached(node, inTouch);
    if (node.nameServer === undefined || !node.isUp || this.#reach.isPaused(node.name)) return;
    const { revision, isComplete } = node.nameServer.core.viewState();
    const isLone = this.#nodes.length === 2 && node.onPeerLoss === 'expire';
    const isNoticed = !this.#isMost(reachedMs, noticedMs) && this.#reach.isStable(node.process, noticedMs);
    if (isComplete && !isLone && isNoticed) {
      this.#fail(`${node.name} claims to be complete, without a majority for ${noticedMs / 1_000} s`);
    }
    this.#checkPositions(node, revision);
    if (node.nameServer.core.mismatches > 0) this.#fail(`${node.name} had a copy of a log with a wrong checksum`);
    if (node.isReady && nowMs - (this.#minorityMs.get(node) ?? 0) > movedMs) this.#checkShown(node);
  }

  #checkShown(node: RegistryNode): void {
    if (!this.#reach.isStable(node.process, movedMs)) return;
    for (const client of this.#clients) {
      if (!client.isLive || client.startedMs > this.#reach.nowMs - movedMs) continue;
      if (!this.#reach.isStable(client.process, movedMs) || this.#views.shown(node).has(client)) continue;
      const reachesAll = this.#nodes.every((each) => {
        const isAwake = !each.isUp || this.#reach.isStable(each.process, movedMs);
        return isAwake && this.#reach.isUncut(each.name, client.name, movedMs);
      });
      if (reachesAll)
        this.#fail(`${node.name} does not show ${client.name}, which is alive and reaches all name servers`);
    }
  }

  #checkPositions(
    node: RegistryNode,
    revision: readonly { owner: string; incarnation: number; sequence: number }[],
  ): void {
    const { lives } = node.process;
    let known = this.#positions.get(node);
    if (known?.life !== lives) this.#positions.set(node, (known = { life: lives, logs: new Map() }));
    for (const { owner, incarnation, sequence } of revision) {
      const before = known.logs.get(owner);
      if (before !== undefined && (incarnation - before[0] || sequence - before[1]) < 0) {
        this.#fail(
          `${node.name} went back from ${before.join('/')} to ${incarnation}/${sequence} in the log of ${owner}`,
        );
      }
      known.logs.set(owner, [incarnation, sequence]);
      const core = this.#nodes.find(({ name, isUp }) => isUp && name === owner)?.nameServer?.core;
      if (core?.incarnation === incarnation && core.sequence < sequence) {
        this.#fail(`${node.name} has ${owner}'s log up to ${sequence}, but that has only ${core.sequence} changes`);
      }
    }
  }

  #isInTouch(node: RegistryNode, other: RegistryNode): boolean {
    if (other === node) return true;
    return other.isUp && !this.#reach.isPaused(other.name) && this.#reach.isUncut(other.name, node.name, 0);
  }

  /** Notes which name servers `node` reaches now, or could still receive delayed frames from. */
  #noteReached(node: RegistryNode, inTouch: readonly RegistryNode[]): ReadonlyMap<RegistryNode, number> {
    const reachedMs = this.#reachedMs.get(node) ?? new Map<RegistryNode, number>();
    this.#reachedMs.set(node, reachedMs);
    for (const other of this.#nodes) {
      if (inTouch.includes(other) || this.#reach.mayArriveLate(other.name, node.name)) {
        reachedMs.set(other, this.#reach.nowMs);
      }
    }
    return reachedMs;
  }

  /** True if more than half of the name servers were reached within this time, at least once each. */
  #isMost(reachedMs: ReadonlyMap<RegistryNode, number>, withinMs: number): boolean {
    const sinceMs = this.#reach.nowMs - withinMs;
    const reached = [...reachedMs.values()].filter((ms) => ms >= sinceMs);
    return 2 * reached.length > this.#nodes.length;
  }

  #fail(what: string): void {
    this.#world.fail(new Error(what));
  }
}
