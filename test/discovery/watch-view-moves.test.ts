/**
 * A watch moves at random between name servers, each of which lacks some of the latest changes. The client sends each
 * of them the log positions that it has seen. A live instance must never disappear from the client's list or go back to
 * an older version, and at the end the list must be right.
 */

import { WatchView } from '../../src/discovery/watch-view.js';
import type { taskd } from '../../src/net/wire/generated/messages.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { cases } from '../support/cases.js';
import t from '../support/tap.js';

interface Change {
  readonly instanceId: string;
  readonly version: number;
  readonly kind: 'put' | 'end';
}

interface Node {
  /** How many changes of each owner's log the node has. */
  readonly have: number[];
  /** True if the node knows that it lacks changes, so that its lists are incomplete. */
  isUnsure: boolean;
}

const owners = 3;

class World {
  readonly random: SeededRandom;
  readonly logs: Change[][] = Array.from({ length: owners }, () => []);
  readonly nodes: Node[] = Array.from({ length: 3 }, () => ({ have: Array<number>(owners).fill(0), isUnsure: false }));
  /** Versions of the live instances, by id. */
  readonly truth: Map<string, number> = new Map();
  readonly view: WatchView = new WatchView();
  #versions = 0;
  node: Node;
  isListed = false;
  #behindOf: number[] | undefined;
  /** The last list that the node sent, from which it derives changes. */
  #sent = new Map<string, number>();

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
    this.node = this.nodes[0]!;
  }

  /** A client registers, moves to another owner with a higher version, or deregisters. */
  change(): void {
    const instanceId = `i${this.random.below(6)}`;
    const log = this.logs[this.random.below(owners)]!;
    const liveVersion = this.truth.get(instanceId);
    if (liveVersion !== undefined && this.random.below(3) === 0) {
      log.push({ instanceId, version: liveVersion, kind: 'end' });
      this.truth.delete(instanceId);
    } else {
      const version = ++this.#versions;
      log.push({ instanceId, version, kind: 'put' });
      this.truth.set(instanceId, version);
    }
  }

  /** A node gets some more changes of a log. */
  spread(node: Node): void {
    const owner = this.random.below(owners);
    node.have[owner] = Math.min(this.logs[owner]!.length, node.have[owner]! + 1 + this.random.below(3));
  }

  merged(node: Node): Map<string, number> {
    const ended = new Map<string, number>();
    const shown = new Map<string, number>();
    for (const [owner, log] of this.logs.entries()) {
      for (const { instanceId, version, kind } of log.slice(0, node.have[owner])) {
        const into = kind === 'put' ? shown : ended;
        into.set(instanceId, Math.max(version, into.get(instanceId) ?? 0));
      }
    }
    for (const [id, version] of ended) if ((shown.get(id) ?? 0) <= version) shown.delete(id);
    return shown;
  }

  endedAt(node: Node, instanceId: string): number {
    let ended = 0;
    for (const [owner, log] of this.logs.entries()) {
      for (const each of log.slice(0, node.have[owner])) {
        if (each.kind === 'end' && each.instanceId === instanceId) ended = Math.max(ended, each.version);
      }
    }
    return ended;
  }

  move(node: Node): void {
    this.view.dropIncoming();
    this.node = node;
    this.isListed = false;
    const known = new Map(this.view.known.map(({ owner, sequence }) => [owner, sequence]));
    this.#behindOf = Array.from({ length: owners }, (_, owner) => known.get(`n${owner}`) ?? 0);
  }

  /** The node sends the whole list, a part of it, or changes. */
  tell(): void {
    const { node, random } = this;
    const covers = this.#behindOf?.every((sequence, owner) => node.have[owner]! >= sequence) ?? true;
    if (covers && this.#behindOf !== undefined) {
      this.#behindOf = undefined;
      this.isListed = false;
    }
    const now = this.merged(node);
    const state = this.#state(!covers);
    if (!this.isListed) {
      const all = [...now].map(([id, version]) => instance(id, version));
      const split = random.below(all.length + 1);
      const isWhole = random.below(2) === 0;
      this.#apply({ full: true, changed: isWhole ? all : all.slice(0, split), more: !isWhole, state });
      if (!isWhole) {
        // Sometimes the connection is lost in the middle of a list.
        if (random.below(4) === 0) {
          this.move(this.nodes[random.below(3)]!);
          return;
        }
        this.#apply({ changed: all.slice(split), state });
      }
      this.isListed = true;
    } else {
      const changed = [...now].filter(([id, version]) => this.#sent.get(id) !== version);
      const removed = [...this.#sent.keys()].filter((id) => !now.has(id));
      // An instance that is missing without a tombstone isn't reported as removed.
      const ended = removed.filter((id) => state.authoritative || this.endedAt(node, id) >= this.#sent.get(id)!);
      this.#apply({
        changed: changed.map(([id, version]) => instance(id, version)),
        removed: ended.map((instanceId) => ({ service: 's', instanceId })),
        state,
      });
    }
    this.#sent = now;
  }

  #state(behind: boolean): taskd.ViewState.$Properties {
    const { have, isUnsure } = this.node;
    const revision = have.map((sequence, owner) => ({ owner: `n${owner}`, incarnation: 1, sequence }));
    return { revision, behind, authoritative: !behind && !isUnsure };
  }

  #apply(event: taskd.WatchEvent.$Properties): void {
    const before = this.seen;
    this.view.apply(event);
    const after = this.seen;
    for (const [id, version] of before) {
      const liveVersion = this.truth.get(id);
      if (!after.has(id) && liveVersion === version) throw new Error(`${id}, which is alive, was removed`);
      if ((after.get(id) ?? version) < version) throw new Error(`${id} went back to version ${after.get(id)}`);
    }
  }

  get seen(): Map<string, number> {
    return new Map((this.view.list ?? []).map(({ instanceId, incarnation }) => [instanceId, incarnation]));
  }
}

function instance(instanceId: string, version: number): taskd.Instance.$Properties {
  return { service: 's', instanceId, version: { incarnation: version, counter: 1 } };
}

t.test('moving between name servers never removes a live instance from the list', (t) => {
  let moves = 0;
  for (let seed = 1; seed <= Number(process.env['SEEDS'] ?? cases(400)); seed++) {
    const world = new World(seed);
    const { random } = world;
    try {
      for (let i = 0; i < 150; i++) {
        const node = world.nodes[random.below(3)]!;
        const action = random.below(12);
        if (action < 3) world.change();
        else if (action < 7) world.spread(node);
        else if (action === 7) node.isUnsure = !node.isUnsure;
        else if (action === 8) {
          world.move(node);
          moves++;
        } else world.tell();
      }
      for (const node of world.nodes) {
        for (const [owner, log] of world.logs.entries()) node.have[owner] = log.length;
        node.isUnsure = false;
      }
      world.tell();
      world.move(world.nodes[random.below(3)]!);
      while (!world.isListed) world.tell();
      const seen = [...world.seen].sort().join(' ');
      const truth = [...world.truth].sort().join(' ');
      if (seen !== truth) throw new Error(`it has ${seen} and not ${truth}`);
    } catch (error) {
      t.fail(`seed ${seed}: ${(error as Error).message}`);
    }
  }
  t.ok(moves > cases(1_000), `${moves} moves`);
  t.end();
});
