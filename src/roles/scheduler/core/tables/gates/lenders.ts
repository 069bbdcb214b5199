/**
 * Finds the run whose place at a gate another run may use. See loans.ts.
 *
 * A run is *above* its children, and above the runs whose results its processor awaits. The log has only the first kind.
 * Workers report the second kind every second, so a new owner learns it again.
 */

import { replayRulesDeclarations } from '../../../../../model/replay-rules.js';
import { heldKeyForms } from '../relations/held-keys.js';
import type { RunRelations } from '../relations/part-group.js';
import { Place, Trait } from '../runs/run-table.js';
import { declaredPolicy, isLimiting, type LimitState, limitKeyOf, limitsOf } from '../tasks/applied-limits.js';
import type { Lender } from './loans.js';

export interface LenderState extends LimitState {
  readonly relations: RunRelations;
  readonly rules: number;
}

interface Lease {
  readonly run: number;
  readonly token: number;
}

const none: readonly number[] = [];

export class Lenders {
  readonly #state: LenderState;
  /** By the id of an awaited run: the lease whose processor awaits it. */
  readonly #awaiters = new Map<number, Lease>();

  constructor(state: LenderState) {
    this.#state = state;
  }

  /** False if no run is above this one. */
  mayHave(row: number): boolean {
    const { runs, relations, rules } = this.#state;
    if (rules < replayRulesDeclarations) return false;
    if (relations.callers.size > 0 && relations.callers.has(row)) return true;
    if (this.#awaiters.size === 0) return false;
    return this.#awaiters.has(runs.id.get(row)) || this.#awaiters.has(relations.parts.get(row)?.group.parent ?? -1);
  }

  /** The nearest run above this one that has limits with its key, or is among the `keepers` of places at its gate. */
  of(row: number, keepers: readonly number[]): Lender | undefined {
    const { runs, queues, tasks, relations, rules } = this.#state;
    const key = limitKeyOf(this.#state, row);
    const { app, processor } = queues.of(row);
    // A limit that a submit has set is meant for this very run, so only a declared one gives way to `runs.result`.
    const isDeclared = declaredPolicy(tasks.find(app.id, processor)).concurrency > 0;
    for (const run of isDeclared ? this.#above(row) : this.#callers(row)) {
      if (keepers.includes(run)) return run;
      const above = runs.find(run);
      if (above === 0 || above === row || !runs.isLive(above) || runs.hasTrait(above, Trait.PARENT)) continue;
      if (queues.of(above).app !== app || !isLimiting(limitsOf(this.#state, above))) continue;
      if (limitKeyOf(this.#state, above) === key) return run;
    }
    // The runs of other shards can't be looked up here. But the call says which keys its callers held.
    const caller = relations.callers.get(row);
    const remote = caller && [caller, ...caller.ancestors.toReversed()].find(({ shard }) => shard != null);
    const isHeld = remote !== undefined && caller!.heldKeys.includes(heldKeyForms(app.id, key, rules)[0]);
    return isHeld ? `${remote.shard}:${remote.run}` : undefined;
  }

  /** The ids of a child's callers and their parents in this shard, nearest first. */
  #callers(row: number): readonly number[] {
    const caller = this.#state.relations.callers.get(row);
    if (caller === undefined) return none;
    return [caller, ...caller.ancestors.toReversed()].flatMap(({ shard, run }) => (shard == null ? run! : []));
  }

  /** Notes that a lease's processor awaits a run. Returns true if that is new, and a run above it has a place to lend. */
  awaited(run: number, lease: Lease): boolean {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 || !runs.isLive(row) || this.#awaiterOf(run) !== undefined) return false;
    this.#awaiters.set(run, lease);
    return [...this.#above(row)].some((each) => runs.hasPlace(runs.find(each), Place.PERMIT));
  }

  /** Forgets the waits that are over. */
  prune(): void {
    const { runs } = this.#state;
    for (const run of this.#awaiters.keys())
      if (!runs.isLive(runs.find(run)) || this.#awaiterOf(run) === undefined) this.#awaiters.delete(run);
  }

  #awaiterOf(run: number): number | undefined {
    const { runs } = this.#state;
    const lease = this.#awaiters.get(run);
    const row = lease === undefined ? 0 : runs.find(lease.run);
    return row !== 0 && runs.isLeased(row) && runs.lease.get(row) === lease!.token ? lease!.run : undefined;
  }

  /** The ids of the run itself and of all runs above it, nearest first. */
  #above(first: number): Iterable<number> {
    if (this.#awaiters.size === 0) return this.#callers(first);
    const { runs, relations } = this.#state;
    const found = new Set([runs.id.get(first)]);
    for (const run of found) {
      const row = runs.find(run);
      if (row === 0) continue;
      for (const each of [relations.parts.get(row)?.group.parent, ...this.#callers(row), this.#awaiterOf(run)])
        if (each !== undefined) found.add(each);
    }
    return found;
  }
}
