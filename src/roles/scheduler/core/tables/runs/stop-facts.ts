import { LargeMap } from '../../../../../base/large-map.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import type { FrozenContent } from '../../formats/section.js';
import { entryForEachRun, type FrozenSection } from './frozen-section.js';
import type { FrozenRuns, RunTable } from './run-table.js';

/** Checkpoints have these bits. */
export const StopFact = {
  /** `RunStop.isByOthers`. */
  BY_OTHERS: 1,
  /** `RunStop.cause` is the deadline. */
  OVERDUE: 2,
  /** See `RunView.is_undo_incomplete`. */
  UNDO_INCOMPLETE: 4,
  /** The run has finished its `Undoing`, and has nothing left that a replay could undo. */
  UNDONE: 8,
  /** The run is a child, and one of its attempts has timed out, perhaps after it had its effect. */
  HAD_TIMEOUT: 16,
  /** The run has marks, and has begun its `Undoing`. Its replay gets new children, so its dead ones must not be replayed. */
  UNDOES: 32,
  /** `RunStop.isHurried`. */
  LATE: 64,
  /** The run was under way when its shard got `replayRulesStopping`. See kept-rules.ts. */
  EARLIER_RULES: 128,
  /** The run is a parent, and one of its parts has ended with UNDO_INCOMPLETE. */
  PART_INCOMPLETE: 256,
} as const;

/** Why runs were stopped, and how their undoing has ended, by row. It is filled only from `replayRulesUndo` on. */
export class StopFacts implements FrozenSection<taskd.SavedStopFacts.$Properties> {
  readonly #runs: RunTable;
  readonly #bits = new OptionalColumn();
  readonly #left = new LargeMap<number, string>();
  #size = 0;

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  has(row: number, fact: number): boolean {
    return ((this.#bits.get(row) ?? 0) & fact) !== 0;
  }

  hasAny(row: number): boolean {
    return this.#size > 0 && this.#bits.get(row) !== undefined;
  }

  add(row: number, fact: number): void {
    this.#set(row, (this.#bits.get(row) ?? 0) | fact);
  }

  remove(row: number, fact: number): void {
    this.#set(row, (this.#bits.get(row) ?? 0) & ~fact);
  }

  /** Undefined unless the run's undoing is incomplete. Then it names the steps, as far as they are known. */
  left(row: number): string | undefined {
    return this.has(row, StopFact.UNDO_INCOMPLETE) ? (this.#left.get(row) ?? '') : undefined;
  }

  setIncomplete(row: number, left: string): void {
    this.add(row, StopFact.UNDO_INCOMPLETE);
    if (left !== '') this.#left.set(row, left);
  }

  /** The names of steps may have a user's values. */
  erase(row: number): void {
    this.#left.delete(row);
  }

  evict(row: number): void {
    if (this.#size === 0) return;
    this.#set(row, 0);
    this.erase(row);
  }

  frozen(freeze: Freeze, { id }: FrozenRuns): FrozenContent<taskd.SavedStopFacts.$Properties> {
    const column = this.#bits.frozen(freeze);
    const left = new LargeMap<number, string>();
    const content = entryForEachRun(this.#size > 0, (row) => {
      const bits = column.get(row);
      return bits === undefined ? undefined : { run: id.get(row), bits, left: left.get(row) ?? null };
    });
    return { ...content, whileStill: () => this.#left.copyInto(left) };
  }

  restore({ run, bits, left }: taskd.SavedStopFacts): void {
    const row = this.#runs.find(run);
    this.#set(row, bits);
    if (left !== '') this.#left.set(row, left);
  }

  #set(row: number, bits: number): void {
    this.#size += Number(bits !== 0) - Number(this.#bits.get(row) !== undefined);
    if (bits === 0) this.#bits.delete(row);
    else this.#bits.set(row, bits);
  }
}
