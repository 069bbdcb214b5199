/**
 * A closed call *winds down* while its child is unfinished, or has calls that wind down. That happens if the call was
 * cancelled, or if its child has ended and left cancelled children behind.
 *
 * A wind-down keeps its caller's *places*: in its lines (run-lines.ts), at its debounce key, and its job's turn. The run
 * that is next in such a place is held, without a permit of its gate, so it takes nothing that the descendants need.
 *
 * It also keeps one place of the caller's concurrency (gates.ts). A cancelled caller may wait for it too: see children.ts.
 * Another kind of wind-down stands for the children of a dead letter: see dead-letter-waits.ts.
 *
 * A wind-down has only ids and hashes, so it doesn't matter whether its caller is erased or forgotten. It ends early if
 * its child has not begun to undo in time (undo-limits.ts), or if a client cancels its caller with `force`.
 *
 * A remote call has a wind-down in each shard. That of the guest has the time limit, and shard/call-relay.ts makes that
 * of the caller follow it. `WindDownMachine` applies the changes.
 */

import { SetMap } from '../../../../../base/set-map.js';
import { replayRulesTogether, replayRulesUndo } from '../../../../../model/replay-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { keyHash } from '../../formats/key-hash.js';
import type { JobTable } from '../jobs/job-table.js';
import type { Journals } from '../journals/journals.js';
import { awaitsEndOfChildren } from '../journals/kept-rules.js';
import type { Observer } from '../observer/observer.js';
import { Place, type RunTable, Trait } from '../runs/run-table.js';
import type { StopFacts } from '../runs/stop-facts.js';
import type { Debounces } from './debounces.js';
import type { RunRelations } from './part-group.js';
import type { RunLines } from './run-lines.js';

/** An unfinished descendant. `shard` is -1 for this shard, and `run` is null until the other shard has answered. */
export interface Descendant {
  readonly shard: number;
  readonly run: number | null;
}

/** See `SavedWindDown`. */
export interface WindDown {
  readonly id: number;
  readonly appendMs: number;
  readonly shard: number;
  readonly caller: number;
  readonly places: readonly string[];
  remote?: Descendant;
  waiter?: number | undefined;
  readonly gate?: string | undefined;
  readonly isOfDeadLetter?: boolean;
}

/** What `WindDowns` uses of `ShardState`. */
interface WindDownState {
  readonly runs: RunTable;
  readonly observer: Pick<Observer, 'undoLimits' | 'deadLetterWaits'> | undefined;
  readonly jobs: JobTable;
  readonly relations: RunRelations;
  readonly journals: Journals;
  readonly stopFacts: StopFacts;
  readonly lines: RunLines;
  readonly debounces: Debounces;
  readonly limitChanges: { reviewLenders(run: number): void };
  readonly gates: { placeOf(row: number): string | undefined };
  readonly rules: number;
  readonly appendMs: number;
}

export type Holder = Pick<WindDown, 'caller' | 'places' | 'gate'>;

const noHolder: Holder = { caller: -1, places: [] };
const orNull = (value: number): number | null => (value < 0 ? null : value);

export const descendantOf = ({ shard, run }: taskd.AwaitedDescendant.$Properties): Descendant => ({
  shard: shard!,
  run: run ?? null,
});

export class WindDowns {
  readonly #state: WindDownState;
  readonly byId: Map<number, WindDown> = new Map<number, WindDown>();
  readonly byCaller: SetMap<number, WindDown> = new SetMap<number, WindDown>();
  readonly #byPlace = new SetMap<string, WindDown>();
  /** The callers that have a wind-down, by its `gate`. */
  readonly #callersByGate = new SetMap<string, number>();
  /** The due runs that wait for a wind-down, by their rows. */
  readonly held: Map<number, WindDown> = new Map<number, WindDown>();
  readonly #heldRows = new SetMap<WindDown, number>();

  constructor(state: WindDownState) {
    this.#state = state;
  }

  /** True if the run with this id has ended, and none of its calls winds down. */
  isOver(run: number): boolean {
    return this.#liveRow(run) === 0 && !this.byCaller.has(run);
  }

  /** Describes the run in `row` for the wind-downs of its calls. A part's parent holds the places for it. */
  holderOf(row: number): Holder {
    const { runs, relations, lines, gates, rules } = this.#state;
    const gate = rules >= replayRulesUndo ? gates.placeOf(row) : undefined;
    const caller = relations.parts.get(row)?.group.parent ?? runs.id.get(row);
    return { caller, gate, places: [...lines.heldBy(row), ...this.#debouncePlace(row), ...this.#jobPlace(row)] };
  }

  /** Begins the wind-down of a child in this shard, if it needs one. A guest has no holder here. */
  beginLocal(child: number, holder: Holder = noHolder): void {
    if (this.#state.rules < replayRulesTogether || this.byId.has(child) || this.isOver(child)) return;
    this.#add({ id: child, appendMs: this.#state.appendMs, shard: -1, ...holder });
    this.#state.observer?.undoLimits.windsDown(child, this.#state.appendMs);
    // The child may need the place that is kept for it.
    if (holder.gate !== undefined) this.#state.limitChanges.reviewLenders(child);
  }

  beginRemote({ id, appendMs, shard }: Pick<WindDown, 'id' | 'appendMs' | 'shard'>, run: number, holder: Holder): void {
    this.#add({ id, appendMs, shard, ...holder, remote: { shard, run: orNull(run) } });
  }

  /** `id` is the offset of the record that has ended the ordered run in `row`. */
  beginOfDeadLetter(id: number, row: number): void {
    const { runs, lines, appendMs, observer } = this.#state;
    if (this.byId.has(id)) return;
    const places = [lines.orderedPlace(row)];
    const windDown = { id, appendMs, shard: -1, caller: runs.id.get(row), places, isOfDeadLetter: true };
    this.#add(windDown);
    observer?.deadLetterWaits.began(id);
  }

  get keepGates(): boolean {
    return this.#callersByGate.size > 0;
  }

  /** The callers that keep a place at this gate, although they have no permit. */
  keepersOf(gate: string): number[] {
    const { runs } = this.#state;
    return [...this.#callersByGate.get(gate)].filter((caller) => !runs.hasPlace(runs.find(caller), Place.PERMIT));
  }

  /** True if the wind-down's waiter needs only the end of the child's attempts. */
  awaitsOnlyStop({ waiter }: WindDown): boolean {
    return waiter !== undefined && !awaitsEndOfChildren(this.#state, this.#state.runs.find(waiter));
  }

  /** True if the wind-down's waiter would take a result of the child. */
  awaitsResult({ id, waiter }: WindDown): boolean {
    const row = waiter === undefined ? 0 : this.#liveRow(waiter);
    return row !== 0 && this.#state.journals.of(row)?.waits?.get(id) !== undefined;
  }

  /** True while a cancelled run, one of its parts or one of its children may execute the attempt that the cancel found. */
  isAtWork(run: number): boolean {
    const { runs, journals } = this.#state;
    const row = this.#liveRow(run);
    if (row === 0) return false;
    return runs.isCancelledByCaller(row) || journals.hasStoppingChildren(row);
  }

  /** Returns the rows of the runs that it has held. */
  remove(windDown: WindDown): number[] {
    this.byId.delete(windDown.id);
    this.byCaller.delete(windDown.caller, windDown);
    for (const place of windDown.places) this.#byPlace.delete(place, windDown);
    if (windDown.gate !== undefined) this.#leaveGate(windDown.gate, windDown.caller);
    this.#state.observer?.undoLimits.woundDown(windDown.id);
    return [...this.#heldRows.get(windDown)];
  }

  #leaveGate(gate: string, caller: number): void {
    for (const other of this.byCaller.get(caller)) if (other.gate === gate) return;
    this.#callersByGate.delete(gate, caller);
  }

  /** Yields the wind-downs that must end before the run in `row` starts. A run that is underway waits for none. */
  *ahead(row: number): Generator<WindDown, undefined> {
    const { runs, journals, relations, lines } = this.#state;
    if (journals.isUnderway(row) || runs.hasTrait(row, Trait.PART)) return;
    if (runs.hasTrait(row, Trait.PARENT) && relations.groups.get(row)?.unborn.size === 0) return;
    const id = runs.id.get(row);
    for (const place of [...lines.neededBy(row), ...this.#debouncePlace(row)]) {
      for (const windDown of this.#byPlace.get(place)) {
        const isOwn = windDown.isOfDeadLetter && journals.rowFor(windDown.caller) === row;
        if (windDown.caller < id && !isOwn) yield windDown;
      }
    }
    // A job's turn doesn't follow the order of ids: an earlier run needs it again for a retry.
    for (const place of this.#jobPlace(row)) {
      for (const windDown of this.#byPlace.get(place)) if (windDown.caller !== id) yield windDown;
    }
  }

  /** The rows of the runs that may be next in the places of the run in `row`. Some may be 0. */
  nextAfter(row: number): number[] {
    const { runs, jobs, lines, debounces } = this.#state;
    const turn = runs.job.get(row) === 0 ? 0 : runs.find(jobs.at(runs.job.get(row)).turn);
    return [...lines.firsts(row), debounces.newest(debounces.of(row)?.scope ?? ''), turn];
  }

  /** Adds a due run to `held` and returns true if a wind-down is ahead of it. */
  hold(row: number): boolean {
    if (this.#byPlace.size === 0) return false;
    const { runs, debounces } = this.#state;
    if (runs.policy.get(row) === 0 && runs.job.get(row) === 0 && debounces.of(row) === undefined) return false;
    const windDown = this.ahead(row).next().value;
    if (windDown === undefined) return false;
    this.held.set(row, windDown);
    this.#heldRows.add(windDown, row);
    return true;
  }

  stopHolding(row: number): void {
    const windDown = this.held.get(row);
    if (this.held.delete(row)) this.#heldRows.delete(windDown!, row);
  }

  /** One of the unfinished runs because of which the wind-down lasts. */
  awaited({ id, remote }: WindDown): Descendant {
    if (remote !== undefined) return remote;
    const [below] = this.#liveRow(id) === 0 ? this.byCaller.get(id) : [];
    return below === undefined ? { shard: -1, run: id } : this.awaited(below);
  }

  *saved(): Generator<taskd.SavedWindDown.$Properties> {
    for (const { id, appendMs, shard, caller, places, ...rest } of this.byId.values()) {
      const { remote = null, waiter = null, gate = null, isOfDeadLetter = null } = rest;
      const optional = { remote, waiter, gate, isOfDeadLetter };
      yield { id, appendMs, shard: orNull(shard), caller: orNull(caller), places: [...places], ...optional };
    }
  }

  restore({ id, appendMs, shard, caller, places, remote, waiter, gate, isOfDeadLetter }: taskd.SavedWindDown): void {
    const optional = {
      waiter: waiter ?? undefined,
      gate: gate || undefined,
      ...(isOfDeadLetter && { isOfDeadLetter }),
    };
    const windDown: WindDown = { id, appendMs, shard: shard ?? -1, caller: caller ?? -1, places, ...optional };
    if (remote != null) windDown.remote = descendantOf(remote);
    this.#add(windDown);
  }

  #add(windDown: WindDown): void {
    this.byId.set(windDown.id, windDown);
    if (!windDown.isOfDeadLetter) this.byCaller.add(windDown.caller, windDown);
    if (windDown.gate !== undefined) this.#callersByGate.add(windDown.gate, windDown.caller);
    for (const place of windDown.places) this.#byPlace.add(place, windDown);
  }

  #liveRow(run: number): number {
    const row = this.#state.runs.find(run);
    return row !== 0 && this.#state.runs.isLive(row) ? row : 0;
  }

  #debouncePlace(row: number): string[] {
    const scope = this.#state.debounces.of(row)?.scope;
    return scope === undefined ? [] : [keyHash(`debounce ${scope}`)];
  }

  #jobPlace(row: number): string[] {
    const { runs, jobs } = this.#state;
    if (runs.job.get(row) === 0 || runs.hasTrait(row, Trait.CONCURRENT)) return [];
    return [`job ${jobs.at(runs.job.get(row)).generation}`];
  }
}
