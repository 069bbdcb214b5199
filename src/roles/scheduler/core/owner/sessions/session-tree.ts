import { murmur2 } from '../../../../../base/murmur2.js';
import type { Random } from '../../../../../runtime/random.js';
import type { Session, SessionFilter } from './session.js';

/** After this many rejected draws, `draw` lists the accepted sessions. */
const drawsMax = 8;
const idBytes = Buffer.alloc(8);

class TreeNode {
  readonly session: Session;
  readonly id: string;
  readonly weight: number;
  readonly priority: number;
  /** A copy of `Session.rank`. If that has risen, `least` updates the copy when it gets here. */
  rank: number;
  left: Subtree;
  right: Subtree;
  /** The subtree's node with the lowest `rank`, and of those the lowest id. */
  least: TreeNode = this;
  /** The sum and the bitwise OR of the subtree's weights. */
  weightSum: number;
  weightBits: number;

  constructor(session: Session) {
    this.session = session;
    this.id = session.info.workerId;
    this.weight = this.weightSum = this.weightBits = session.weight;
    this.rank = session.rank;
    idBytes.writeDoubleBE(session.info.sessionId);
    this.priority = murmur2(idBytes) >>> 2;
  }
}

type Subtree = TreeNode | undefined;

/**
 * A set of sessions in the order of their workers' ids: a treap whose nodes summarize their subtrees. A change takes
 * O(log n). So does a search, and as much again at most for each session that its filter rejects.
 */
export class SessionTree {
  #root: Subtree;

  /** The bitwise OR of all weights. */
  get weightBits(): number {
    return this.#root?.weightBits ?? 0;
  }

  /** The session must not be in the tree. */
  add(session: Session): void {
    this.#root = insert(this.#root, new TreeNode(session));
  }

  delete(session: Session): void {
    this.#root = remove(this.#root, session);
  }

  some(accepts: SessionFilter): boolean {
    return someIn(this.#root, accepts);
  }

  first(accepts: SessionFilter): Session | undefined {
    return this.next(undefined, -1, accepts);
  }

  last(accepts: SessionFilter): Session | undefined {
    return lastIn(this.#root, accepts);
  }

  /** The first session after the worker `afterId` whose weight has one of `bits`. */
  next(afterId: string | undefined, bits: number, accepts: SessionFilter): Session | undefined {
    return nextIn(this.#root, afterId, bits, accepts);
  }

  /** The session with the lowest `Session.rank`. If a session's rank falls, delete it and add it again. */
  least(accepts: SessionFilter): Session | undefined {
    return leastIn(this.#root, undefined, accepts)?.session;
  }

  /** A random session. Its chance is in proportion to its weight. */
  draw(random: Random, accepts: SessionFilter): Session | undefined {
    if (this.#root === undefined) return undefined;
    for (let i = 0; i < drawsMax; i++) {
      const session = atWeight(this.#root, random.below(this.#root.weightSum));
      if (accepts(session)) return session;
    }
    const accepted = this.filter(accepts);
    let rest = random.unit() * accepted.reduce((sum, { weight }) => sum + weight, 0);
    return accepted.find(({ weight }) => (rest -= weight) < 0);
  }

  /** Visits all sessions. */
  filter(accepts: SessionFilter): Session[] {
    const accepted: Session[] = [];
    collect(this.#root, accepts, accepted);
    return accepted;
  }
}

/** A worker that has reconnected can have two sessions in the tree. */
function isLeftOf({ info }: Session, node: TreeNode): boolean {
  return info.workerId === node.id ? info.sessionId < node.session.info.sessionId : info.workerId < node.id;
}

function summarize(node: TreeNode): TreeNode {
  const { left, right, weight } = node;
  node.least = left !== undefined && left.least.rank <= node.rank ? left.least : node;
  if (right !== undefined && right.least.rank < node.least.rank) node.least = right.least;
  node.weightSum = weight + (left?.weightSum ?? 0) + (right?.weightSum ?? 0);
  node.weightBits = weight | (left?.weightBits ?? 0) | (right?.weightBits ?? 0);
  return node;
}

function insert(node: Subtree, added: TreeNode): TreeNode {
  if (node === undefined) return added;
  if (isLeftOf(added.session, node)) {
    const left = (node.left = insert(node.left, added));
    if (left.priority <= node.priority) return summarize(node);
    node.left = left.right;
    left.right = summarize(node);
    return summarize(left);
  }
  const right = (node.right = insert(node.right, added));
  if (right.priority <= node.priority) return summarize(node);
  node.right = right.left;
  right.left = summarize(node);
  return summarize(right);
}

function remove(node: Subtree, session: Session): Subtree {
  if (node === undefined) return undefined;
  if (node.session === session) return merge(node.left, node.right);
  if (isLeftOf(session, node)) node.left = remove(node.left, session);
  else node.right = remove(node.right, session);
  return summarize(node);
}

function merge(left: Subtree, right: Subtree): Subtree {
  if (left === undefined || right === undefined) return left ?? right;
  if (left.priority > right.priority) {
    left.right = merge(left.right, right);
    return summarize(left);
  }
  right.left = merge(left, right.left);
  return summarize(right);
}

function nextIn(node: Subtree, afterId: string | undefined, bits: number, accepts: SessionFilter): Session | undefined {
  if (node === undefined || (node.weightBits & bits) === 0) return undefined;
  if (afterId !== undefined && node.id <= afterId) return nextIn(node.right, afterId, bits, accepts);
  return (
    nextIn(node.left, afterId, bits, accepts) ??
    ((node.weight & bits) !== 0 && accepts(node.session) ? node.session : nextIn(node.right, undefined, bits, accepts))
  );
}

function someIn(node: Subtree, accepts: SessionFilter): boolean {
  return node !== undefined && (accepts(node.session) || someIn(node.left, accepts) || someIn(node.right, accepts));
}

function lastIn(node: Subtree, accepts: SessionFilter): Session | undefined {
  if (node === undefined) return undefined;
  return lastIn(node.right, accepts) ?? (accepts(node.session) ? node.session : lastIn(node.left, accepts));
}

const beats = (node: TreeNode, best: Subtree): boolean =>
  best === undefined || node.rank < best.rank || (node.rank === best.rank && node.id < best.id);

/** Branch and bound. Returns `best` unless the subtree has a better node. */
function leastIn(node: Subtree, best: Subtree, accepts: SessionFilter): Subtree {
  if (node === undefined || !beats(node.least, best)) return best;
  const { left, right } = node;
  const isRightFirst = right?.least === node.least;
  best = leastIn(isRightFirst ? right : left, best, accepts);
  if (beats(node, best)) {
    node.rank = node.session.rank;
    if (beats(node, best) && accepts(node.session)) best = node;
  }
  best = leastIn(isRightFirst ? left : right, best, accepts);
  summarize(node);
  return best;
}

function atWeight(node: TreeNode, position: number): Session {
  const rest = position - (node.left?.weightSum ?? 0);
  if (rest < 0) return atWeight(node.left!, position);
  return rest < node.weight ? node.session : atWeight(node.right!, rest - node.weight);
}

function collect(node: Subtree, accepts: SessionFilter, into: Session[]): void {
  for (; node !== undefined; node = node.right) {
    collect(node.left, accepts, into);
    if (accepts(node.session)) into.push(node.session);
  }
}
