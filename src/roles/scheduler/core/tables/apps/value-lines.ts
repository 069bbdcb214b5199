/**
 * If a ready queue's budgets have `per`, its runs are divided by their values of those labels. A *value line* has the runs
 * of one queue with the same values and priority. Only one of them at a time is in the queue's list, so values take turns.
 */

import { LargeMap } from '../../../../../base/large-map.js';
import { priorityMax } from '../../../../../model/job-definition.js';
import { labelValue } from '../../../../../model/labels.js';
import { OptionalColumn } from '../../containers/columns.js';
import { RunList } from '../runs/run-list.js';
import { Place, type RunTable } from '../runs/run-table.js';
import { heldBy, type Route } from './route.js';

/** What value lines use of a `ReadyQueue`. */
interface DividedQueue {
  readonly index: number;
  readonly route: Route | undefined;
  readonly app: { readonly budgets: ReadonlyMap<string, { readonly per: string }> };
}

export interface ValueLine {
  readonly id: string;
  readonly index: number;
  /** The run that is in the queue's list, or 0. */
  listed: number;
  /** The runs that wait for that place. */
  readonly behind: RunList;
  /** The number of its runs, including those that wait in a `KeyLine` or a `TenantLine`. */
  size: number;
  /** How many throttles, accounts and reservations hold the line. It has no run in the list while this is above 0. */
  holds: number;
  /** The rows that have a permit of a gate, which they are to yield if the line is held. */
  permitted: Set<number> | undefined;
  /** Its entries in `ValueLines.#sums`. */
  readonly sums: readonly string[];
}

const none: readonly string[] = [];

/** The value lines of all queues. A line exists while it has runs. */
export class ValueLines {
  /** The lines that were held while they had `permitted` runs. See key-places.ts. */
  readonly toYield: Set<ValueLine> = new Set<ValueLine>();
  readonly #byId = new LargeMap<string, ValueLine>();
  readonly #byIndex: (ValueLine | undefined)[] = [];
  readonly #free: number[] = [];
  /** The index of each run's line. It stays valid if the run's labels or the budgets change. */
  readonly #ofRow = new OptionalColumn();
  /** For queues with several labels: the number of runs with each value of one label. */
  readonly #sums = new LargeMap<string, number>();

  of(row: number): ValueLine | undefined {
    const index = this.#byId.size === 0 ? undefined : this.#ofRow.get(row);
    return index === undefined ? undefined : this.#byIndex[index];
  }

  all(): Iterable<ValueLine> {
    return this.#byId.values();
  }

  /** Call this when a run enters the queue. Does nothing if none of the queue's budgets has `per`. */
  join(runs: RunTable, queue: DividedQueue, row: number): void {
    const names = labelsOf(queue);
    if (names.length === 0) return;
    const values = valuesOf(runs, names, row);
    const id = idOf(queue, runs.priority.get(row), values.join('\n'));
    let line = this.#byId.get(id);
    if (line === undefined) {
      const index = this.#free.pop() ?? this.#byIndex.length;
      const sums = names.length === 1 ? none : names.map((name, i) => sumOf(queue, name, values[i]!));
      line = this.#byIndex[index] = {
        id,
        index,
        listed: 0,
        behind: new RunList(),
        size: 0,
        holds: 0,
        permitted: undefined,
        sums,
      };
      this.#byId.set(id, line);
    }
    this.#ofRow.set(row, line.index);
    this.#count(line, 1);
    if (runs.hasPlace(row, Place.PERMIT)) this.watch(row);
  }

  /** Adds the run to `ValueLine.permitted`, if it has a value line. */
  watch(row: number): void {
    const line = this.of(row);
    if (line === undefined) return;
    (line.permitted ??= new Set()).add(row);
    if (line.holds > 0) this.toYield.add(line);
  }

  leave(row: number): void {
    const line = this.of(row);
    if (line === undefined) return;
    this.#ofRow.delete(row);
    line.permitted?.delete(row);
    this.#count(line, -1);
    if (line.size > 0) return;
    this.toYield.delete(line);
    this.#byId.delete(line.id);
    this.#byIndex[line.index] = undefined;
    this.#free.push(line.index);
    if (this.#byId.size === 0) this.#byIndex.length = this.#free.length = 0;
  }

  /** The number of runs in the queue's value lines that have this value of one of the queue's labels. */
  count(queue: DividedQueue, label: string, value: string): number {
    if (labelsOf(queue).length > 1) return this.#sums.get(sumOf(queue, label, value)) ?? 0;
    let count = 0;
    for (let priority = 0; priority <= priorityMax; priority++)
      count += this.#byId.get(idOf(queue, priority, value))?.size ?? 0;
    return count;
  }

  #count(line: ValueLine, change: 1 | -1): void {
    line.size += change;
    for (const name of line.sums) {
      const sum = (this.#sums.get(name) ?? 0) + change;
      if (sum === 0) this.#sums.delete(name);
      else this.#sums.set(name, sum);
    }
  }
}

const idOf = ({ index }: DividedQueue, priority: number, values: string): string => `${index} ${priority} ${values}`;
const sumOf = ({ index }: DividedQueue, label: string, value: string): string => `${index} ${label}=${value}`;

/** The names of the labels by which the queue's runs are divided. */
export function labelsOf({ app, route }: DividedQueue): readonly string[] {
  let names = none;
  for (const budget of heldBy(route) ?? none) {
    const per = app.budgets.get(budget)?.per;
    if (per && !names.includes(per)) names = [...names, per];
  }
  return names;
}

/** The run's values of these labels. A label that it lacks gives an empty one. */
export function valuesOf(runs: RunTable, names: readonly string[], row: number): string[] {
  const labels = runs.terms.labelsOf(row);
  return names.map((name) => labelValue(labels, name) ?? '');
}
