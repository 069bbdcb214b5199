/**
 * Keeps the order of one tenant's runs at a gate, while other tenants pass them. A *tenant* is one combination of values
 * for the labels by which a run's budgets count.
 *
 * A run that waits for its tenant's budget *yields* its permit. It stays in its ready queue, and so keeps its turn at the
 * budget. The later runs of its tenant wait behind it, in a *tenant line*. They are older than all runs in `Gate.waiting`,
 * so they get permits first when the line is *open* again.
 *
 * Only an owner makes runs yield, and checkpoints keep only the order. A new owner finds the same runs again.
 */

import { LargeMap } from '../../../../../base/large-map.js';
import { OptionalColumn } from '../../containers/columns.js';
import { SmallMap } from '../../containers/small-map.js';
import { labelsOf, valuesOf } from '../apps/value-lines.js';
import { RunList } from '../runs/run-list.js';
import { type LimitState, limitsOf } from '../tasks/applied-limits.js';
import type { Gate } from './gate.js';

export interface TenantLine {
  readonly gate: Gate;
  readonly name: string;
  readonly index: number;
  /** The rows that are in their ready queues without a permit, each with the id of its value line or ''. */
  readonly yielded: SmallMap<string>;
  /** The number of these runs, by that id. */
  readonly yieldedCounts: Map<string, number>;
  /** The run in `behind` that has last returned from the front of its queue, or 0. */
  returned: number;
  /** These runs wait at the gate. They count for their value lines already. */
  readonly behind: RunList;
  /** The id of the value line of all its runs. Undefined once they have differed, so that a later run may need other budgets. */
  common: string | undefined;
  /** A yielded run that gets the tenant's next permit. See key-places.ts. */
  reservation: Reservation | undefined;
}

export interface Reservation {
  readonly row: number;
  /** Called when the run has its permit, or needs none any more. */
  end(): void;
}

/** The tenant lines of one gate. */
interface Tenants {
  readonly byName: Map<string, TenantLine>;
  /** The lists of labels from which the names were made. */
  readonly labels: (readonly string[])[];
  /** The lines that want a permit. They take turns. */
  readonly open: Set<TenantLine>;
  /** The number of runs in `behind` of all lines. */
  waiting: number;
}

/** The tenant lines of all gates. A line exists while it has runs. */
export class TenantLines {
  readonly #state: LimitState;
  readonly #byGate = new Map<Gate, Tenants>();
  readonly #byIndex = new LargeMap<number, TenantLine>();
  readonly #ofRow = new OptionalColumn();
  #lastIndex = 0;

  constructor(state: LimitState) {
    this.#state = state;
  }

  /** The line in which the run is yielded or waits. */
  of(row: number): TenantLine | undefined {
    const index = this.#byGate.size === 0 ? undefined : this.#ofRow.get(row);
    return index === undefined ? undefined : this.#byIndex.get(index);
  }

  hasAny(gate: Gate): boolean {
    return this.#at(gate) !== undefined;
  }

  countAt(gate: Gate): number {
    return this.#at(gate)?.waiting ?? 0;
  }

  /** The line whose turn it is to get a permit. */
  next(gate: Gate): TenantLine | undefined {
    return this.#at(gate)?.open.values().next().value;
  }

  /** The line that the run must not pass. */
  find(gate: Gate, row: number): TenantLine | undefined {
    const tenants = this.#at(gate);
    if (tenants === undefined) return undefined;
    for (const labels of tenants.labels) {
      const line = tenants.byName.get(this.#nameOf(labels, row));
      if (line !== undefined) return line;
    }
    return undefined;
  }

  /** True if the runs in `behind` wait for the yielded ones, and not for a permit. */
  isBlocked({ yielded, behind, common }: TenantLine): boolean {
    if (yielded.size === 0 || behind.size === 0) return false;
    if (common !== undefined) return true;
    // Within a tenant, yielded runs still take places.
    const { concurrency, rate } = limitsOf(this.#state, behind.head);
    return yielded.size >= (concurrency || Number.POSITIVE_INFINITY) || (rate != null && yielded.size >= rate.count!);
  }

  /** Yields the line's yielded runs that have the same value line as this run. */
  *yieldedLike({ yielded }: TenantLine, row: number): Generator<number> {
    const { values } = this.#state.queues;
    const own = values.of(row);
    for (const each of yielded.keys()) if (each === row || (own !== undefined && values.of(each) === own)) yield each;
  }

  hasYieldedLike({ yieldedCounts }: TenantLine, row: number): boolean {
    const own = this.#state.queues.values.of(row);
    return own !== undefined && (yieldedCounts.get(own.id) ?? 0) > 0;
  }

  /** Adds a run that is in its ready queue without a permit, or notes that such a run has left its value line. */
  addYielded(gate: Gate, row: number): void {
    const line = this.of(row) ?? this.#lineFor(gate, row);
    const id = this.#state.queues.values.of(row)?.id ?? '';
    deleteYielded(line, row);
    line.yielded.set(row, id);
    line.yieldedCounts.set(id, (line.yieldedCounts.get(id) ?? 0) + 1);
    this.#joined(line, row);
  }

  /** Adds a run that is in no list. It may have been yielded. */
  addBehind(line: TenantLine, row: number, isFirst: boolean): void {
    const { runs, queues } = this.#state;
    const { behind } = line;
    deleteYielded(line, row);
    behind.insertBefore(runs, row, isFirst ? behind.head : 0);
    queues.values.join(runs, queues.of(row), row);
    this.#count(line, row, 1);
    this.#joined(line, row);
  }

  /** The line goes to the end of the open ones. */
  remove(line: TenantLine, row: number): void {
    const { runs, queues } = this.#state;
    this.#ofRow.delete(row);
    if (line.returned === row) line.returned = 0;
    if (!deleteYielded(line, row)) {
      line.behind.remove(runs, row);
      queues.values.leave(row);
      this.#count(line, row, -1);
    }
    this.#at(line.gate)!.open.delete(line);
    this.setReservation(line, line.reservation?.row === row ? undefined : line.reservation);
  }

  /** Ends the line's earlier reservation. */
  setReservation(line: TenantLine, reservation: Reservation | undefined): void {
    const earlier = line.reservation;
    line.reservation = reservation;
    if (earlier !== reservation) earlier?.end();
    this.#review(line);
  }

  #at(gate: Gate): Tenants | undefined {
    return this.#byGate.size === 0 ? undefined : this.#byGate.get(gate);
  }

  #count({ gate }: TenantLine, row: number, change: 1 | -1): void {
    this.#at(gate)!.waiting += change;
    this.#state.queues.of(row).behindTenants += change;
  }

  #nameOf(labels: readonly string[], row: number): string {
    return [...labels, ...valuesOf(this.#state.runs, labels, row)].join('\n');
  }

  #lineFor(gate: Gate, row: number): TenantLine {
    const { queues } = this.#state;
    let tenants = this.#at(gate);
    if (tenants === undefined)
      this.#byGate.set(gate, (tenants = { byName: new Map(), labels: [], open: new Set(), waiting: 0 }));
    const labels = labelsOf(queues.of(row));
    if (!tenants.labels.some((each) => each.join() === labels.join())) tenants.labels.push(labels);
    const name = this.#nameOf(labels, row);
    let line = tenants.byName.get(name);
    if (line !== undefined) return line;
    const [index, common] = [++this.#lastIndex, queues.values.of(row)?.id];
    line = {
      gate,
      name,
      index,
      yielded: new SmallMap(),
      yieldedCounts: new Map(),
      returned: 0,
      behind: new RunList(),
      common,
      reservation: undefined,
    };
    tenants.byName.set(name, line);
    this.#byIndex.set(index, line);
    return line;
  }

  #joined(line: TenantLine, row: number): void {
    this.#ofRow.set(row, line.index);
    if (this.#state.queues.values.of(row)?.id !== line.common) line.common = undefined;
    this.#review(line);
  }

  /** Opens, closes or removes the line. */
  #review(line: TenantLine): void {
    const { byName, open } = this.#at(line.gate)!;
    if (line.reservation !== undefined || (line.behind.size > 0 && !this.isBlocked(line))) open.add(line);
    else open.delete(line);
    if (line.yielded.size + line.behind.size > 0) return;
    byName.delete(line.name);
    this.#byIndex.delete(line.index);
    if (byName.size === 0) this.#byGate.delete(line.gate);
  }
}

/** Returns false if the run was not yielded. */
function deleteYielded({ yielded, yieldedCounts }: TenantLine, row: number): boolean {
  const id = yielded.get(row);
  if (id !== undefined) yieldedCounts.set(id, yieldedCounts.get(id)! - 1);
  return yielded.delete(row);
}
