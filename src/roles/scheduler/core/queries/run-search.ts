/** Finds the runs of a shard that match a `RunFilter` (proto/search.proto). Its text is left to the caller, which reads the log. */
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { comparePositions, mergedRows, type Position, positionOf } from '../runs/run-order.js';
import type { ShardState } from '../shard-state.js';
import type { RunSnapshot } from './snapshots.js';
import type { Views } from './views.js';

/** Maximum number of runs that one step checks. That blocks the event loop for some milliseconds. */
const checkedMax = 50_000;

export interface SearchQuery {
  /** The number of this shard. */
  readonly shard: number;
  readonly filter: taskd.RunFilter;
  /** The app of the filter, if it has one. */
  readonly appId: number | undefined;
  mayView(appId: number): boolean;
}

export interface SearchStep {
  /** Highest position first. */
  readonly runs: readonly RunSnapshot[];
  /** The position of the last run that was checked. Undefined if no further run can match. */
  readonly next: Position | undefined;
  /** True if a run was left out because of `mayView`. */
  readonly hasHidden: boolean;
}

export class RunSearch {
  readonly #state: ShardState;
  readonly #views: Views;

  constructor(state: ShardState, views: Views) {
    this.#state = state;
    this.#views = views;
  }

  /** Returns up to `countMax` matching runs below `before`. */
  step({ shard, filter, appId, mayView }: SearchQuery, before: Position, countMax: number): SearchStep {
    const { runs, queues } = this.#state;
    const found: RunSnapshot[] = [];
    let hasHidden = false;
    if (appId !== undefined && !queues.apps.has(appId)) return { runs: found, next: undefined, hasHidden };
    const until = { createdMs: filter.untilMs ?? Number.POSITIVE_INFINITY, run: 0 };
    const conditions = this.#conditions(filter, shard);
    const sinceMs = filter.sinceMs ?? 0;
    let checked = 0;
    let last = 0;
    for (const row of this.#candidates(conditions, comparePositions(before, until) < 0 ? before : until)) {
      if (runs.created.get(row) < sinceMs) break;
      if (found.length >= countMax || checked++ >= checkedMax) {
        return { runs: found, next: positionOf(runs, last), hasHidden };
      }
      last = row;
      const { id } = queues.of(row).app;
      if ((appId ?? id) !== id || !this.#matches(row, filter, conditions)) continue;
      const run = this.#views.run(runs.id.get(row));
      if (run === undefined) continue;
      if (mayView(id)) found.push(run);
      else hasHidden = true;
    }
    return { runs: found, next: undefined, hasHidden };
  }

  /** Returns the filter's indexed conditions. A run meets one if it has any of its terms. */
  #conditions({ labels, key, parents, withDescendants }: taskd.RunFilter, shard: number): Set<number>[] {
    const { terms } = this.#state.runs;
    const conditions = labels.map((label) => [terms.findLabel(label)]);
    if (key !== '') conditions.push([terms.findKey(key)]);
    const below = (name: taskd.RunName): number[] =>
      terms.findParent(name, shard).concat(withDescendants ? terms.findAncestor(name, shard) : []);
    if (parents.length > 0) conditions.push((parents as taskd.RunName[]).flatMap(below));
    return conditions.map((each) => new Set(each));
  }

  /** Yields the runs that meet the rarest condition, or all runs if there is none. */
  #candidates(conditions: readonly Set<number>[], before: Position): Iterable<number> {
    const { runs } = this.#state;
    if (conditions.length === 0) return runs.zones.below(before);
    const countOf = (terms: Set<number>): number => [...terms].reduce((sum, term) => sum + runs.terms.count(term), 0);
    const rarest = conditions.reduce((best, each) => (countOf(each) < countOf(best) ? each : best));
    const lists = Array.from(rarest, (term) => runs.terms.below(term, before));
    return mergedRows(runs, lists);
  }

  #matches(row: number, filter: taskd.RunFilter, conditions: readonly Set<number>[]): boolean {
    const { runs, queues, jobs } = this.#state;
    const { key, processor, job, states, onlyDeadLetters } = filter;
    if (processor !== '' && queues.of(row).processor !== processor) return false;
    if (job !== '' && jobs.nameAt(runs.job.get(row)) !== job) return false;
    // An erased run has its policy until its lease ends, so a change of its job can give it a key again.
    if (key !== '' && runs.isErased(row)) return false;
    if (onlyDeadLetters && !runs.isDeadLetter(row)) return false;
    if (states.length > 0 && !states.includes(this.#views.stateOf(runs.id.get(row)))) return false;
    return conditions.every((terms) => runs.terms.hasAny(row, terms));
  }
}
