/**
 * Finds runs that wait for each other, in all shards. The holds in core/owner/holds/ have the edges. A run is *stuck* if every
 * run that it reaches has blockers. So a search ends at the first run that has none, which is usually a few edges away.
 *
 * From a stuck run, the way along each run's lowest blocker leads into a cycle. That cycle is the run's *deadlock*, and
 * is the same in each scheduler.
 */
import { formatRunId } from '../../../model/run-id.js';
import type { RunAddress } from '../core/derived/run-address.js';
import type { Blockers } from '../core/owner/holds/blockers.js';

/** How many runs of a cycle are named. */
export const namedMax = 8;
/** The diagnoses of a search with more steps than this are used again, for up to `keptMs`. */
const cheapStepsMax = 100;
const keptMs = 4_000;
/** A longer search would block the process for too long, and gives no diagnosis. */
const stepsMax = 300_000;

export interface Deadlock {
  /** Each run waits for the next one, and the last for the first, which is the lowest. */
  readonly cycle: readonly RunAddress[];
  readonly reason: {
    readonly code: 'runDeadlock';
    readonly runs: readonly string[];
    readonly more: number | undefined;
  };
}

/** `unknown`: the search has reached a shard in which this process is behind, or was too long. */
export type Diagnosis = Deadlock | 'free' | 'unknown';
export type Edges = (address: RunAddress) => Blockers | 'unknown' | undefined;

/** A run, or all runs that share their blockers. */
interface Node {
  /** Its position in the search's list of undecided nodes, and the lowest such position that it reaches. */
  readonly index: number;
  reaches: number;
  lowest?: { readonly address: RunAddress; readonly node: Node };
  diagnosis?: Diagnosis;
}
type Nodes = Map<string | object, Node>;

export class WaitGraph {
  readonly #edges: Edges;
  readonly #kept: Nodes = new Map();
  #keptUntilMs = 0;
  /** The number of runs that all searches have visited. */
  steps = 0;

  constructor(edges: Edges) {
    this.#edges = edges;
  }

  diagnose(start: RunAddress, monoMs: number): Diagnosis {
    if (this.#kept.size > 0 && monoMs >= this.#keptUntilMs) this.#kept.clear();
    const before = this.steps;
    const nodes: Nodes = new Map();
    const diagnosis = this.#search(start, nodes);
    if (this.steps - before <= cheapStepsMax || this.#kept.size > stepsMax) return diagnosis;
    if (this.#kept.size === 0) this.#keptUntilMs = monoMs + keptMs;
    for (const [key, node] of nodes) {
      // An undecided node reaches the run at which the search has ended.
      node.diagnosis ??= diagnosis;
      this.#kept.set(key, node);
    }
    return diagnosis;
  }

  /** Tarjan's search for strongly connected components. Each component that it completes is stuck. */
  #search(start: RunAddress, nodes: Nodes): Diagnosis {
    const path: { readonly node: Node; readonly unvisited: Iterator<RunAddress, undefined> }[] = [];
    const undecided: Node[] = [];
    let address: RunAddress | undefined = start;
    for (const limit = this.steps + stepsMax; this.steps++ < limit;) {
      const blockers = this.#edges(address);
      if (typeof blockers !== 'object') return blockers ?? 'free';
      const from = path.at(-1)?.node;
      const key = blockers.shared ?? `${address.shard}:${address.run}`;
      let node = nodes.get(key) ?? this.#kept.get(key);
      if (node === undefined) {
        node = { index: undecided.length, reaches: undecided.length };
        nodes.set(key, node);
        undecided.push(node);
        path.push({ node, unvisited: blockers.runs[Symbol.iterator]() });
      } else if (node.diagnosis === undefined) from!.reaches = Math.min(from!.reaches, node.index);
      else if (from === undefined || typeof node.diagnosis === 'string') return node.diagnosis;
      if (from && (!from.lowest || isLower(address, from.lowest.address))) from.lowest = { address, node };

      while ((address = path.at(-1)!.unvisited.next().value) === undefined) {
        const done = path.pop()!.node;
        if (done.lowest === undefined) return 'free';
        if (done.reaches === done.index) for (const stuck of undecided.splice(done.index)) assignDeadlock(stuck);
        const above = path.at(-1)?.node;
        if (above === undefined) return done.diagnosis!;
        above.reaches = Math.min(above.reaches, done.reaches);
      }
    }
    return 'unknown';
  }
}

/** Sets the diagnosis of a stuck node, and of the nodes on its way to its deadlock. */
function assignDeadlock(start: Node): void {
  if (start.diagnosis !== undefined) return;
  const seen = new Set<Node>();
  let end = start;
  for (; end.diagnosis === undefined && !seen.has(end); end = end.lowest!.node) seen.add(end);
  const way = [...seen];
  const diagnosis = end.diagnosis ?? deadlockOf(way.slice(way.indexOf(end)).map(({ lowest }) => lowest!.address));
  for (const node of way) node.diagnosis = diagnosis;
}

function deadlockOf(ring: readonly RunAddress[]): Deadlock {
  const at = ring.indexOf(ring.reduce((a, b) => (isLower(a, b) ? a : b)));
  const cycle = [...ring.slice(at), ...ring.slice(0, at)];
  const runs = cycle.slice(0, namedMax).map(({ shard, run }) => formatRunId(shard, run));
  return { cycle, reason: { code: 'runDeadlock', runs, more: cycle.length - runs.length || undefined } };
}

const isLower = (a: RunAddress, b: RunAddress): boolean => (a.shard - b.shard || a.run - b.run) < 0;
