/**
 * Finds and counts the runs of a shard that match a `RunFilter` (proto/search.proto). Its text is left to the caller, which
 * reads the log.
 *
 * A search walks the list of the filter's rarest term. Without a term, it walks all runs (see run-order.ts). A
 * count visits the rows in slices, and leaves out the runs that the history has.
 */

import type { Sliced } from '../../../../base/sliced.js';
import { endsInPeriod, labelChoicesOf, selectsByWait } from '../../../../model/run-filter.js';
import { type Grouping, RunTally, type TalliedGroup } from '../../../../model/run-tally.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { errorOffsetOf } from '../derived/run-error.js';
import { phaseOf } from '../derived/run-phase.js';
import { WantedSignal } from '../tables/journals/wanted-signal.js';
import { comparePositions, mergedRows, type Position, positionOf } from '../tables/runs/run-order.js';
import type { Tables } from '../tables/shard-state.js';
import type { RunSnapshot } from './snapshots.js';
import type { Views } from './views.js';

/** Maximum number of runs that one step checks. That blocks the event loop for some milliseconds. */
const checkedMax = 50_000;
/** A count uses the index if that has at most so many candidates, because it can't take a break among them. */
const indexedMax = 10_000;
/** Limits what a count remembers about the terms of labels. */
const knownTermsMax = 50_000;
const aboveAll: Position = { createdMs: Number.POSITIVE_INFINITY, run: 0 };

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

export interface CountQuery extends SearchQuery {
  readonly by: Grouping;
  readonly label: string;
  /** Runs that ended before this time are left to the history. */
  readonly endedSinceMs: number;
}

type State = Tables<'runs' | 'queues' | 'jobs' | 'workers' | 'journals' | 'nextOffset' | 'uncommittedFrom' | 'rules'>;

export class RunSearch {
  readonly #state: State;
  readonly #views: Views;

  constructor(state: State, views: Views) {
    this.#state = state;
    this.#views = views;
  }

  /** Returns up to `countMax` matching runs below `before`. */
  step({ shard, filter, appId, mayView }: SearchQuery, before: Position, countMax: number): SearchStep {
    const { runs, queues, journals } = this.#state;
    const found: RunSnapshot[] = [];
    let hasHidden = false;
    const isWanted = filter.onlyUnprepared ? this.#views.unpreparedTest(filter) : () => true;
    if (isWanted === undefined || (appId !== undefined && !queues.apps.has(appId)))
      return { runs: found, next: undefined, hasHidden };
    const until = { createdMs: filter.untilMs ?? Number.POSITIVE_INFINITY, run: 0 };
    const conditions = this.#conditions(filter, shard);
    const sinceMs = filter.sinceMs ?? 0;
    const wanted = wantedSignal(filter);
    let checked = 0;
    let last = 0;
    for (const row of this.#candidates(conditions, comparePositions(before, until) < 0 ? before : until)) {
      if (runs.created.get(row) < sinceMs) break;
      if (found.length >= countMax || checked++ >= checkedMax) {
        return { runs: found, next: positionOf(runs, last), hasHidden };
      }
      last = row;
      const { id } = queues.of(row).app;
      if ((appId ?? id) !== id || !this.#matches(row, filter, conditions, wanted) || !isWanted(row)) continue;
      const isShown = mayView(id);
      const run = isShown || !hasHidden ? this.#views.run(runs.id.get(row)) : undefined;
      if (run === undefined) continue;
      if (!isShown) hasHidden = true;
      else if (filter.withPhases) found.push({ ...run, phase: phaseOf(this.#state, row, selectsByWait(filter)) });
      else found.push(wanted ? { ...run, awaitedSignals: wanted.awaitedIn(journals.of(row)!) } : run);
    }
    return { runs: found, next: undefined, hasHidden };
  }

  /** Each run that exists during the whole count is counted once, in its state at some moment of that time. */
  *count(query: CountQuery): Sliced<taskd.CountRunsResponse.$Properties> {
    const state = this.#state;
    const { runs, queues, jobs } = state;
    const { shard, filter, appId, by, label, endedSinceMs } = query;
    const [sinceMs, untilMs] = [filter.sinceMs ?? 0, filter.untilMs ?? Number.POSITIVE_INFINITY];
    const apps = new Set([...queues.apps.keys()].filter((id) => (appId ?? id) === id && query.mayView(id)));
    const tally = new RunTally();
    const wanted = wantedSignal(filter);
    let earliestEndMs: number | null = null;
    let conditions = this.#conditions(filter, shard);
    /** The group of each term that is a value of `label`, and null for other terms. */
    const groups = new Map<number, TalliedGroup | null>();
    let [offset, drops] = [state.nextOffset, 0];
    const groupOfTerm = (term: number): TalliedGroup | undefined => {
      let group = groups.get(term);
      if (group === undefined) {
        const { name, value } = runs.terms.labelOf(term);
        groups.set(term, (group = name === label ? tally.group(value) : null));
      }
      return group ?? undefined;
    };
    const groupOf = (row: number): TalliedGroup => {
      if (by === 'state') return tally.group(taskd.RunState[this.#views.stateOf(runs.id.get(row))]!);
      if (by === 'processor') return tally.group(queues.of(row).processor);
      if (by === 'job') return tally.group(jobs.nameAt(runs.job.get(row)));
      if (runs.isErased(row)) return tally.group('');
      if (by === 'key') return tally.group(runs.policyOf(row)?.key ?? '');
      if (drops !== tally.drops || groups.size > knownTermsMax) groups.clear();
      drops = tally.drops;
      return runs.terms.pickLabel(row, groupOfTerm) ?? tally.group('');
    };
    const visit = (row: number): void => {
      if (!apps.has(queues.of(row).app.id) || runs.id.get(row) >= state.uncommittedFrom) return;
      // A record can give the number of a term to another text.
      if (offset !== state.nextOffset) {
        [offset, conditions] = [state.nextOffset, this.#conditions(filter, shard)];
        groups.clear();
      }
      const createdMs = runs.created.get(row);
      if (createdMs < sinceMs || createdMs >= untilMs || !this.#matches(row, filter, conditions, wanted)) return;
      if (runs.isLive(row) || runs.endedMs.get(row) >= endedSinceMs) {
        tally.total++;
        if (by !== '') groupOf(row).count++;
      } else if (runs.state.get(row) !== taskd.RunState.DEAD && runs.state.get(row) !== taskd.RunState.TIMED_OUT) {
        earliestEndMs = Math.min(runs.endedMs.get(row), earliestEndMs ?? Number.POSITIVE_INFINITY);
      }
    };
    const isIndexed = conditions.some((terms) => this.#countOf(terms) <= indexedMax);
    if (isIndexed) for (const row of this.#candidates(conditions, aboveAll)) visit(row);
    else if (apps.size > 0) yield* runs.eachRow(visit);
    return { ...tally.answer(), endedSinceMs, earliestEndMs };
  }

  #countOf(terms: ReadonlySet<number>): number {
    return [...terms].reduce((sum, term) => sum + this.#state.runs.terms.count(term), 0);
  }

  /** Returns the filter's indexed conditions. A run meets one if it has any of its terms. */
  #conditions(filter: taskd.RunFilter, shard: number): Set<number>[] {
    const { key, parents, withDescendants, onlyUnprepared } = filter;
    const { terms } = this.#state.runs;
    const conditions = (onlyUnprepared ? [] : labelChoicesOf(filter)).map(({ name, values }) =>
      values.map((value) => terms.findLabel({ name, value })),
    );
    if (key !== '' && !onlyUnprepared) conditions.push([terms.findKey(key)]);
    const below = (name: taskd.RunName): number[] =>
      terms.findParent(name, shard).concat(withDescendants ? terms.findAncestor(name, shard) : []);
    if (parents.length > 0) conditions.push((parents as taskd.RunName[]).flatMap(below));
    return conditions.map((each) => new Set(each));
  }

  /** Yields the runs that meet the rarest condition, or all runs if there is none. */
  #candidates(conditions: readonly Set<number>[], before: Position): Iterable<number> {
    const { runs } = this.#state;
    if (conditions.length === 0) return runs.zones.below(before);
    const rarest = conditions.reduce((best, each) => (this.#countOf(each) < this.#countOf(best) ? each : best));
    const lists = Array.from(rarest, (term) => runs.terms.below(term, before));
    return mergedRows(runs, lists);
  }

  #matches(row: number, filter: taskd.RunFilter, conditions: readonly Set<number>[], wanted?: WantedSignal): boolean {
    const { runs, queues, jobs, workers, journals } = this.#state;
    const { key, processor, job, worker, states, onlyDeadLetters, withoutErased, failure } = filter;
    if (processor !== '' && queues.of(row).processor !== processor) return false;
    if (job !== '' && jobs.nameAt(runs.job.get(row)) !== job) return false;
    // An erased run has its policy until its lease ends, so a change of its job can give it a key again.
    if ((key !== '' || withoutErased) && runs.isErased(row)) return false;
    if (worker !== '' && (runs.worker.get(row) === 0 || workers.at(runs.worker.get(row)).workerId !== worker))
      return false;
    if (!endsInPeriod(filter, runs.isLive(row) ? undefined : runs.endedMs.get(row))) return false;
    if (failure !== 0 && (runs.failure.get(row) !== failure || errorOffsetOf(this.#state, row) < 0)) return false;
    if (onlyDeadLetters && !runs.isDeadLetter(row)) return false;
    if (filter.onlyRetrying && !awaitsRetry(this.#state, row)) return false;
    if (states.length > 0 && !states.includes(this.#views.stateOf(runs.id.get(row)))) return false;
    for (const terms of conditions) if (!runs.terms.hasAny(row, terms)) return false;
    if (wanted === undefined && !filter.onlyMismatched) return true;
    if (!runs.isLive(row) || runs.isErased(row)) return false;
    if (filter.onlyMismatched && journals.mismatchOf(row) === undefined) return false;
    return wanted === undefined || journals.awaits(row, wanted);
  }
}

function awaitsRetry(state: State, row: number): boolean {
  const { runs, journals } = state;
  if (!runs.isWaiting(row)) return false;
  if (journals.isSuspended(row)) return errorOffsetOf(state, row) >= 0;
  const own = runs.state.get(row);
  // An execution that has failed to undo is repeated without an attempt.
  return own === taskd.RunState.RETRY_WAIT || (own === taskd.RunState.SCHEDULED && runs.compensates(row));
}

function wantedSignal({ waitsForSignal, waitsAbout }: taskd.RunFilter): WantedSignal | undefined {
  return waitsForSignal || waitsAbout ? new WantedSignal(waitsForSignal, waitsAbout) : undefined;
}
