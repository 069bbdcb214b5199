/**
 * Makes a run wait for earlier runs with its key. A *line* is a list of unfinished runs by id. There are two kinds:
 *
 * - An app's *ordered* runs with one key. Each waits until it is the first.
 * - *Rivals*: an app's runs with one processor and key, except parts and runs of jobs. Only those with `overlap` wait
 *   until they are the first.
 *
 * A run joins its lines when it is created, and leaves them when it ends. Its key never changes in between. So a run that
 * is first stays first, and a run waits only for lower ids, which rules out cycles.
 *
 * The lines follow from the run table, so checkpoints don't have them. An app gets its lines of rivals when it first
 * uses `overlap`. Until then, its runs with keys cost nothing here.
 */
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { App, ReadyQueues } from '../dispatch/ready-queue.js';
import { keyHash } from '../erasure/key-hash.js';
import { OptionalColumn } from './columns.js';
import { scopeOf } from './debounces.js';
import type { RunRelations } from './part-group.js';
import { Flag, Place, type RunTable, Trait } from './run-table.js';

/** What `RunLines` uses of `ShardState`. */
interface LineState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly relations: RunRelations;
}

interface Line {
  readonly first: number;
  last: number;
}

/** The lines of one kind, as doubly linked lists of rows. `RunList` won't do, because the first run is in a queue too. */
class Lines {
  readonly #nameOf: (row: number) => string;
  readonly #byName = new Map<string, Line>();
  /** 0 for the first run of a line, and undefined for a run that is in no line. */
  readonly #previous = new OptionalColumn();
  readonly #next = new OptionalColumn();
  /** The second run of each line that has one. */
  readonly seconds = new Set<number>();

  constructor(nameOf: (row: number) => string) {
    this.#nameOf = nameOf;
  }

  /** Returns the row before this one, or 0. */
  previous(row: number): number {
    return this.#previous.get(row) ?? 0;
  }

  /** Returns the first row of the line for this run's key, or 0. */
  first(row: number): number {
    return this.#byName.get(this.#nameOf(row))?.first ?? 0;
  }

  /** Returns the last row of the line with this name, or 0. */
  last(name: string): number {
    return this.#byName.get(name)?.last ?? 0;
  }

  push(row: number): void {
    const name = this.#nameOf(row);
    const line = this.#byName.get(name);
    this.#previous.set(row, line?.last ?? 0);
    this.#next.set(row, 0);
    if (line === undefined) {
      this.#byName.set(name, { first: row, last: row });
      return;
    }
    if (line.first === line.last) this.seconds.add(row);
    this.#next.set(line.last, row);
    line.last = row;
  }

  /** Returns the row that has become the first of its line, or 0. */
  remove(row: number): number {
    const previous = this.#previous.get(row);
    if (previous === undefined) return 0;
    const next = this.#next.get(row)!;
    this.#previous.delete(row);
    if (previous !== 0) this.#next.set(previous, next);
    if (next !== 0) this.#previous.set(next, previous);
    const name = this.#nameOf(row);
    const line = this.#byName.get(name)!;
    this.seconds.delete(previous === 0 ? next : row);
    const first = previous === 0 ? next : line.first;
    if (first === 0) this.#byName.delete(name);
    else this.#byName.set(name, { first, last: next === 0 ? previous : line.last });
    if (first !== 0 && this.#next.get(first) !== 0) this.seconds.add(this.#next.get(first)!);
    return previous === 0 ? next : 0;
  }
}

const orderedName = (appId: number, key: string): string => `${appId} ${key}`;

export class RunLines {
  readonly #state: LineState;
  readonly #ordered = new Lines((row) => orderedName(this.#appOf(row).id, this.#keyOf(row)));
  readonly #rivals = new Lines((row) => this.#rivalsName(row));
  readonly #appsWithRivals = new WeakSet<App>();

  constructor(state: LineState) {
    this.#state = state;
  }

  /** Adds a valid, unfinished run to its lines. Add runs in the order of their ids, and before they begin to wait. */
  join(row: number): void {
    const { runs } = this.#state;
    const policy = runs.policyOf(row);
    if (policy === undefined) return;
    if (policy.ordered) this.#ordered.push(row);
    if (policy.overlap !== 0) this.#listRivals(this.#appOf(row), runs.id.get(row));
    if (this.#appsWithRivals.has(this.#appOf(row)) && this.#isRival(row)) this.#rivals.push(row);
  }

  /** Call this when a run has ended. Calls `proceed` with each due run that has waited for it, and is now first in a line. */
  leave(row: number, proceed: (next: number) => void): void {
    const { runs } = this.#state;
    const ordered = this.#ordered.remove(row);
    const rival = this.#rivals.remove(row);
    if (ordered !== 0 && runs.hasPlace(ordered, Place.HELD)) proceed(ordered);
    if (rival !== 0 && runs.policyOf(rival)!.overlap !== 0 && runs.hasPlace(rival, Place.HELD)) proceed(rival);
  }

  /** Returns the row of the last run that must end before this one starts, or 0. */
  predecessor(row: number): number {
    return this.#blocking(row)?.previous(row) ?? 0;
  }

  /** Names the first run of the line in which the run waits. Undefined if it waits in none. */
  waitReason(row: number): { code: 'orderTurn' | 'overlapTurn'; run: number; key: string } | undefined {
    const lines = this.#blocking(row);
    if (lines === undefined) return undefined;
    const code = lines === this.#ordered ? 'orderTurn' : 'overlapTurn';
    return { code, run: this.#state.runs.id.get(lines.first(row)), key: this.#keyOf(row) };
  }

  /** Visits the due runs that wait only for the first run of a line. Each stands for the rest of its line. */
  eachNext(visit: (row: number) => void): void {
    for (const lines of [this.#ordered, this.#rivals]) {
      for (const row of lines.seconds) {
        if (this.#state.runs.hasPlace(row, Place.HELD) && this.#blocking(row) === lines) visit(row);
      }
    }
  }

  /** Yields the rows of the unfinished runs that a submission with `overlap` concerns, newest first. */
  *rivals(app: App, processor: string, key: string): Generator<number, undefined> {
    this.#listRivals(app, Number.POSITIVE_INFINITY);
    const last = this.#rivals.last(scopeOf(app.id, processor, key));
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
    return key !== '' && runs.job.get(row) === 0 ? [...held, keyHash(this.#rivalsName(row))] : held;
  }

  /** Those of `heldBy` in which the run waits for earlier runs. */
  neededBy(row: number): string[] {
    const { key = '', ordered = false, overlap = 0 } = this.#state.runs.policyOf(row) ?? {};
    const needed = ordered ? [heldOrder(this.#appOf(row).id, key)] : [];
    return overlap === 0 ? needed : [...needed, keyHash(this.#rivalsName(row))];
  }

  /** The first row of each line for this run's key, or 0. The run itself may have ended. */
  firsts(row: number): number[] {
    return [this.#ordered.first(row), this.#rivals.first(row)];
  }

  #blocking(row: number): Lines | undefined {
    const policy = this.#state.runs.policyOf(row);
    if (policy === undefined) return undefined;
    if (policy.ordered && this.#ordered.previous(row) !== 0) return this.#ordered;
    return policy.overlap !== 0 && this.#rivals.previous(row) !== 0 ? this.#rivals : undefined;
  }

  /** Makes the app's lines of rivals from its runs with ids below `before`, unless it has these lines already. */
  #listRivals(app: App, before: number): void {
    if (this.#appsWithRivals.has(app)) return;
    this.#appsWithRivals.add(app);
    const { runs } = this.#state;
    const rows: number[] = [];
    runs.walkDown(before, (row) => {
      if (runs.isLive(row) && this.#appOf(row) === app && this.#isRival(row)) rows.push(row);
      return true;
    });
    for (const row of rows.reverse()) this.#rivals.push(row);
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

/** Returns why a child would wait for ever behind one of its callers, or cancel it. Otherwise returns ''. */
export function callerConflict(
  { appId, processor, policy }: taskd.RunSubmit.$Properties,
  heldKeys: readonly string[],
): string {
  const key = policy?.key ?? '';
  if (policy?.ordered && heldKeys.includes(heldOrder(appId!, key))) {
    return 'the child would wait for ever behind its caller, which is ordered by the same key: leave ordered out, or give the child another key';
  }
  const isRival = Boolean(policy?.overlap) && heldKeys.includes(keyHash(scopeOf(appId!, processor ?? '', key)));
  return isRival
    ? 'the child would cancel its own caller, which has the same processor and key: leave overlap out, or give the child another key'
    : '';
}
