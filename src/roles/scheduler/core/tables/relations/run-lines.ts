/**
 * Makes a run wait for earlier runs with its key. A *line* is a list of unfinished runs by their *places*. There are two kinds:
 *
 * - An app's *ordered* runs with one key. Each waits until it is the first.
 * - *Rivals*: an app's runs with one processor and key, except parts and runs of jobs. Only those with `overlap` wait
 *   until they are the first. For the runs of a declared task's jobs, see scheduled-rivals.ts.
 *
 * A run joins its lines when it is created, with its id as its place, and leaves them when it ends. If a RunPrepared changes
 * its key or makes it ordered, it joins them again. From replay rules 37 on, an ordered run does that with its id, unless it
 * would pass a run that has begun. Otherwise its place is that record's offset. A run waits only for lower places, which rules
 * out cycles.
 *
 * The lines follow from the run table and the places, so checkpoints don't have them. An app gets its lines of rivals when it first
 * uses `overlap`. Until then, its runs with keys cost nothing here.
 */

import { LargeMap } from '../../../../../base/large-map.js';
import { atOnce, eachBelow, isBreak, type Sliced } from '../../../../../base/sliced.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { NamedLists } from '../../containers/named-lists.js';
import { keyHash } from '../../formats/key-hash.js';
import type { App, ReadyQueues } from '../apps/ready-queue.js';
import { Flag, Place, type RunTable, Trait } from '../runs/run-table.js';
import type { TaskTable } from '../tasks/task-table.js';
import { scopeOf } from './debounces.js';
import { LinePlaces } from './line-places.js';
import type { RunRelations } from './part-group.js';
import type { ScheduledRivals } from './scheduled-rivals.js';

/** What `RunLines` uses of `ShardState`. */
interface LineState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly relations: RunRelations;
  readonly tasks: TaskTable;
  readonly scheduledRivals: ScheduledRivals;
}

const visitedLinesMax = 16_384;

/** The lines of one kind. */
class Lines {
  readonly #nameOf: (row: number) => string;
  readonly #lists = new NamedLists();
  /** The second run of each line that has one, by itself. */
  readonly #seconds = new LargeMap<number, number>();
  #cursor: Iterator<number, undefined> | undefined;
  /** `someSeconds` always includes these rows, while they are second. */
  oldest: readonly number[] = [];

  constructor(nameOf: (row: number) => string) {
    this.#nameOf = nameOf;
  }

  /** Returns the row before this one, or 0. */
  previous(row: number): number {
    return this.#lists.previous(row);
  }

  /** Returns the first row of the line for this run's key, or 0. */
  first(row: number): number {
    return this.#lists.first(this.#nameOf(row));
  }

  /** Returns the last row of the line with this name, or 0. */
  last(name: string): number {
    return this.#lists.last(name);
  }

  push(row: number): void {
    this.#lists.push(this.#nameOf(row), row);
    this.#noteIfSecond(row);
  }

  /** Adds the run by its place. Returns the row that is no longer the first of the line, or 0. */
  insert(row: number, places: LinePlaces): number {
    const lists = this.#lists;
    lists.insert(this.#nameOf(row), row, (each) => places.of(each));
    const next = lists.next(row);
    const isFirst = lists.previous(row) === 0;
    this.#seconds.delete(isFirst ? lists.next(next) : next);
    this.#noteIfSecond(isFirst ? next : row);
    return isFirst ? next : 0;
  }

  /** Returns the row that has become the first of its line, or 0. */
  remove(row: number): number {
    const lists = this.#lists;
    if (!lists.has(row)) return 0;
    const previous = lists.previous(row);
    const next = lists.next(row);
    lists.remove(row);
    this.#seconds.delete(previous === 0 ? next : row);
    this.#noteIfSecond(previous === 0 ? lists.next(next) : next);
    return previous === 0 ? next : 0;
  }

  someSeconds(): Iterable<number> {
    if (this.#seconds.size <= visitedLinesMax) {
      this.#cursor = undefined;
      return this.#seconds.values();
    }
    const rows = new Set(this.oldest.filter((row) => this.#seconds.get(row) !== undefined));
    for (let i = 0; i < visitedLinesMax; i++) {
      const row = this.#cursor?.next().value;
      if (row === undefined) this.#cursor = this.#seconds.values();
      else rows.add(row);
    }
    return rows;
  }

  seconds(): Iterable<number> {
    return this.#seconds.values();
  }

  #noteIfSecond(row: number): void {
    const previous = this.previous(row);
    if (previous !== 0 && this.previous(previous) === 0) this.#seconds.set(row, row);
  }
}

const orderedName = (appId: number, key: string): string => `${appId} ${key}`;

export class RunLines {
  readonly places: LinePlaces;
  readonly #state: LineState;
  readonly #ordered = new Lines((row) => this.#orderedName(row));
  readonly #rivals = new Lines((row) => this.#rivalsName(row));
  /** The runs of each ordered line whose place is not their id. */
  readonly #moved = new NamedLists();
  /** The work that makes each app's lines of rivals. A query that needs them during a break finishes it. */
  readonly #appsWithRivals = new WeakMap<App, Sliced>();

  constructor(state: LineState) {
    this.#state = state;
    this.places = new LinePlaces(state.runs);
  }

  /** Adds a valid, unfinished run to its lines. Add runs in the order of their places, and before they begin to wait. */
  join(row: number): void {
    const { runs } = this.#state;
    const policy = runs.policyOf(row);
    if (policy === undefined) return;
    if (policy.ordered) {
      this.#ordered.push(row);
      if (this.places.has(row)) this.#moved.push(this.#orderedName(row), row);
    }
    if (policy.overlap !== 0) atOnce(this.listRivals(this.#appOf(row), this.places.of(row)));
    if (this.#appsWithRivals.has(this.#appOf(row)) && this.#isRival(row)) this.#rivals.push(row);
  }

  /** Adds a run that has left its lines to those of its new key. `place` is the offset of the record that is being replayed. */
  joinAt(row: number, place: number): void {
    if (this.#keyOf(row) === '') return;
    this.places.set(row, place);
    this.join(row);
  }

  /**
   * Like `joinAt`, but an ordered run keeps its id as its place. Returns the row of the run that it has passed at the front of
   * the line, or 0. Returns undefined and does nothing if the run is too late for that.
   */
  joinById(row: number, hasBegun: (row: number) => boolean): number | undefined {
    const { runs } = this.#state;
    if (!runs.policyOf(row)?.ordered || runs.hasTrait(row, Trait.PARENT) || hasBegun(row)) return undefined;
    const isLater = (other: number): boolean => other !== 0 && this.places.of(other) > runs.id.get(row);
    // An earlier run that has lost its own place must not be passed.
    if (isLater(this.#moved.last(this.#orderedName(row)))) return undefined;
    const first = this.#ordered.first(row);
    if (isLater(first) && hasBegun(first)) return undefined;
    if (this.#appsWithRivals.has(this.#appOf(row)) && this.#isRival(row)) {
      const rival = this.#rivals.first(row);
      if (isLater(rival) && runs.policyOf(rival)!.overlap !== 0 && !runs.policyOf(rival)!.ordered) return undefined;
      this.#rivals.insert(row, this.places);
    }
    return this.#ordered.insert(row, this.places);
  }

  /** Makes the lines after a checkpoint is loaded. `byId` has all runs, by ascending id. */
  *restore(byId: Uint32Array): Sliced {
    const { runs, queues, tasks } = this.#state;
    for (const appId of tasks.appIds()) {
      const app = queues.apps.get(appId);
      if (app && tasks.declaredIn(appId).some(({ policy }) => policy?.overlap)) yield* this.listRivals(app, 0);
    }
    const rows = this.places.isEmpty ? byId : yield* this.places.sorted(() => true);
    for (let i = 0; i < rows.length; i++) {
      if (isBreak(i)) yield;
      const row = rows[i]!;
      if (runs.policyOf(row)?.overlap) yield* this.listRivals(this.#appOf(row), this.places.of(row));
      if (runs.isLive(row) && !runs.hasFlag(row, Flag.INVALID)) this.join(row);
    }
  }

  /** Call this when a run has ended. Calls `proceed` with each due run that has waited for it, and is now first in a line. */
  leave(row: number, proceed: (next: number) => void): void {
    const { runs } = this.#state;
    this.places.delete(row);
    const ordered = this.#removeOrdered(row);
    const rival = this.#rivals.remove(row);
    if (ordered !== 0 && runs.hasPlace(ordered, Place.HELD)) proceed(ordered);
    if (rival !== 0 && runs.policyOf(rival)!.overlap !== 0 && runs.hasPlace(rival, Place.HELD)) proceed(rival);
    for (const next of this.#state.scheduledRivals.left(row)) if (runs.hasPlace(next, Place.HELD)) proceed(next);
  }

  /** Like `leave`, for a run that stops being ordered. It keeps its place among its rivals. */
  leaveOrder(row: number, proceed: (next: number) => void): void {
    const next = this.#removeOrdered(row);
    if (next !== 0 && this.#state.runs.hasPlace(next, Place.HELD)) proceed(next);
  }

  /** Returns the row of the last run that must end before this one starts, or 0. */
  predecessor(row: number): number {
    return this.#blocking(row)?.previous(row) ?? this.#state.scheduledRivals.awaitedBy(row);
  }

  /** Names the first run of the line in which the run waits. Undefined if it waits in none. */
  waitReason(row: number): { code: 'orderTurn' | 'overlapTurn'; run: number; key: string } | undefined {
    const lines = this.#blocking(row);
    const { runs, scheduledRivals } = this.#state;
    const first = lines?.first(row) ?? scheduledRivals.awaitedBy(row);
    if (first === 0) return undefined;
    const code = lines === this.#ordered ? 'orderTurn' : 'overlapTurn';
    return { code, run: runs.id.get(first), key: this.#keyOf(row) || this.#keyOf(first) };
  }

  /**
   * Visits the due runs that wait only for the first run of a line. Each stands for the rest of its line. Of very many
   * lines, each call visits the next `visitedLinesMax`, and the oldest run of each ready queue that earlier calls have seen.
   */
  eachNext(visit: (row: number) => void): void {
    const { runs } = this.#state;
    for (const lines of [this.#ordered, this.#rivals]) {
      const oldest = new Map<number, number>();
      for (const row of lines.someSeconds()) {
        if (!runs.hasPlace(row, Place.HELD) || this.#blocking(row) !== lines) continue;
        const before = oldest.get(runs.queue.get(row));
        if (before === undefined || runs.due.get(row) < runs.due.get(before)) oldest.set(runs.queue.get(row), row);
        visit(row);
      }
      lines.oldest = [...oldest.values()];
    }
    for (const row of this.#state.scheduledRivals.waiting())
      if (runs.hasPlace(row, Place.HELD) && this.#blocking(row) === undefined) visit(row);
  }

  /** Yields the second run of each line if it is due, otherwise 0. */
  *seconds(): Generator<number> {
    for (const rows of [this.#ordered.seconds(), this.#rivals.seconds(), this.#state.scheduledRivals.waiting()])
      for (const row of rows) yield this.#state.runs.hasPlace(row, Place.HELD) ? row : 0;
  }

  /**
   * Yields the rows of the unfinished runs that a submission with `overlap` concerns, newest first. If the row `before`
   * is one of them, begins after it.
   */
  *rivals(app: App, processor: string, key: string, before = 0): Generator<number, undefined> {
    atOnce(this.listRivals(app, Number.POSITIVE_INFINITY));
    const last = before === 0 ? this.#rivals.last(scopeOf(app.id, processor, key)) : this.#rivals.previous(before);
    for (let row = last; row !== 0; row = this.#rivals.previous(row)) yield row;
  }

  /** The name that the run shares with its rivals. Undefined if it can have none. */
  rivalScope(row: number): string | undefined {
    return this.#isRival(row) ? this.#rivalsName(row) : undefined;
  }

  /** The entries of `Caller.held_keys` for the lines in which this run, or its parent, has a place. */
  heldBy(row: number): string[] {
    const { runs } = this.#state;
    const { key = '', ordered = false } = runs.policyOf(row) ?? {};
    const held = ordered ? [heldOrder(this.#appOf(row).id, key)] : [];
    const scope =
      key !== '' && runs.job.get(row) === 0 ? this.#rivalsName(row) : this.#state.scheduledRivals.scopeOf(row);
    return scope === undefined ? held : [...held, keyHash(scope)];
  }

  /** The first of `heldBy`, for an ordered run. */
  orderedPlace(row: number, key: string = this.#keyOf(row)): string {
    return heldOrder(this.#appOf(row).id, key);
  }

  /** Those of `heldBy` in which the run waits for earlier runs. */
  neededBy(row: number): string[] {
    const { key = '', ordered = false, overlap = 0 } = this.#state.runs.policyOf(row) ?? {};
    const needed = ordered ? [heldOrder(this.#appOf(row).id, key)] : [];
    if (overlap !== 0) return [...needed, keyHash(this.#rivalsName(row))];
    const { scheduledRivals } = this.#state;
    const scope = scheduledRivals.hasOverlap(row) ? scheduledRivals.scopeOf(row) : undefined;
    return scope === undefined ? needed : [...needed, keyHash(scope)];
  }

  /** The first row of each line for this run's key, or 0. The run itself may have ended. */
  firsts(row: number): number[] {
    return [this.#ordered.first(row), this.#rivals.first(row)];
  }

  #removeOrdered(row: number): number {
    if (this.#moved.has(row)) this.#moved.remove(row);
    return this.#ordered.remove(row);
  }

  #orderedName(row: number): string {
    return orderedName(this.#appOf(row).id, this.#keyOf(row));
  }

  #blocking(row: number): Lines | undefined {
    const policy = this.#state.runs.policyOf(row);
    if (policy === undefined) return undefined;
    if (policy.ordered && this.#ordered.previous(row) !== 0) return this.#ordered;
    return policy.overlap !== 0 && this.#rivals.previous(row) !== 0 ? this.#rivals : undefined;
  }

  hasRivals(app: App): boolean {
    return this.#appsWithRivals.has(app);
  }

  /**
   * Makes the app's lines of rivals from its runs with places below `before`, unless it has these lines already. No run may
   * be created or end during a break.
   */
  listRivals(app: App, before: number): Sliced {
    if (!this.#appsWithRivals.has(app)) this.#appsWithRivals.set(app, this.#addRivals(app, before));
    return this.#appsWithRivals.get(app)!;
  }

  *#addRivals(app: App, before: number): Sliced {
    const { runs } = this.#state;
    const rows = yield* this.places.sorted(
      (row) => runs.policy.get(row) !== 0 && runs.isLive(row) && this.#appOf(row) === app,
    );
    yield* eachBelow(rows.length, (i) => {
      const row = rows[i]!;
      if (this.places.of(row) < before && this.#isRival(row)) this.#rivals.push(row);
    });
  }

  #isRival(row: number): boolean {
    const { runs } = this.#state;
    if (runs.job.get(row) !== 0 || runs.hasTrait(row, Trait.PART) || runs.hasFlag(row, Flag.INVALID)) return false;
    return this.#keyOf(row) !== '';
  }

  /** A parent stays in its line when it moves to the queue of its summary. */
  #rivalsName(row: number): string {
    const { queues, relations } = this.#state;
    const { processor } = relations.groups.get(row) ?? queues.of(row);
    return scopeOf(this.#appOf(row).id, processor, this.#keyOf(row));
  }

  #appOf(row: number): App {
    return this.#state.queues.of(row).app;
  }

  #keyOf(row: number): string {
    return this.#state.runs.policyOf(row)?.key ?? '';
  }
}

const heldOrder = (appId: number, key: string): string => keyHash(orderedName(appId, key));

export const behindCallerError =
  'the child would wait for ever behind its caller, which is ordered by the same key: give the child another key, or switch its ordered off';

/** Returns why a child would wait for ever behind one of its callers, or cancel it. Otherwise returns ''. */
export function callerConflict(
  { appId, processor, policy }: taskd.RunSubmit.$Properties,
  heldKeys: readonly string[],
): string {
  const key = policy?.key ?? '';
  if (policy?.ordered && heldKeys.includes(heldOrder(appId!, key))) return behindCallerError;
  const isRival = Boolean(policy?.overlap) && heldKeys.includes(keyHash(scopeOf(appId!, processor ?? '', key)));
  return isRival
    ? 'the child would cancel its own caller, which has the same processor and key: leave overlap out, or give the child another key'
    : '';
}
