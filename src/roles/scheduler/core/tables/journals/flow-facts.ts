import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import type { FrozenContent } from '../../formats/section.js';
import { entryForEachRun, type FrozenSection } from '../runs/frozen-section.js';
import type { FrozenRuns, RunTable } from '../runs/run-table.js';

/** What a run's view shows of its flow, by row. It outlasts the journal, which a restart empties and an ended run may lose. */
export class FlowFacts implements FrozenSection<taskd.SavedFlowFacts.$Properties> {
  readonly #runs: RunTable;
  readonly #statusAt = new OptionalColumn();
  readonly #unread = new OptionalColumn();
  readonly #refused = new OptionalColumn();
  readonly #restarts = new OptionalColumn();
  #isUsed = false;

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  /** The offset of the RunStep with the run's status. */
  statusAt(row: number): number | undefined {
    return this.#statusAt.get(row);
  }

  unreadSignals(row: number): number {
    return this.#unread.get(row) ?? 0;
  }

  /** The number of signals that were dropped because no worker accepted them. */
  refusedSignals(row: number): number {
    return this.#refused.get(row) ?? 0;
  }

  restarts(row: number): number {
    return this.#restarts.get(row) ?? 0;
  }

  setStatus(row: number, at: number): void {
    this.#set(this.#statusAt, row, at);
  }

  countUnread(row: number, count: number): void {
    if (count > 0) this.#set(this.#unread, row, this.unreadSignals(row) + count);
  }

  countRefused(row: number, count: number): void {
    if (count > 0) this.#set(this.#refused, row, this.refusedSignals(row) + count);
  }

  countRestarts(row: number, count: number): void {
    if (count > 0) this.#set(this.#restarts, row, this.restarts(row) + count);
  }

  /** The replay in `row` goes on with the dead letter's journal, and may still read its signals. */
  inherit(row: number, dead: number): void {
    const statusAt = this.statusAt(dead);
    if (statusAt !== undefined) this.setStatus(row, statusAt);
    this.countRestarts(row, this.restarts(dead));
    this.countRefused(row, this.refusedSignals(dead));
  }

  evict(row: number): void {
    if (this.#isUsed)
      for (const column of [this.#statusAt, this.#unread, this.#refused, this.#restarts]) column.delete(row);
  }

  frozen(freeze: Freeze, runs: FrozenRuns): FrozenContent<taskd.SavedFlowFacts.$Properties> {
    if (!this.#isUsed) return { saved: () => [] };
    const statuses = this.#statusAt.frozen(freeze);
    const unread = this.#unread.frozen(freeze);
    const refused = this.#refused.frozen(freeze);
    const restartCounts = this.#restarts.frozen(freeze);
    const content = entryForEachRun(true, (row) => {
      const statusAt = statuses.get(row) ?? null;
      const unreadSignals = unread.get(row) ?? 0;
      const restarts = restartCounts.get(row) ?? 0;
      const refusedSignals = refused.get(row) ?? 0;
      if (statusAt === null && unreadSignals + refusedSignals + restarts === 0) return undefined;
      return { run: runs.id.get(row), statusAt, unreadSignals, refusedSignals: refusedSignals || null, restarts };
    });
    return { ...content, addNeeded: (offsets) => runs.eachRow((row) => offsets.push(statuses.get(row) ?? -1)) };
  }

  restore({ run, statusAt, unreadSignals, refusedSignals, restarts }: taskd.SavedFlowFacts): void {
    const row = this.#runs.find(run);
    if (statusAt != null) this.setStatus(row, statusAt);
    this.countUnread(row, unreadSignals);
    this.countRefused(row, refusedSignals);
    this.countRestarts(row, restarts);
  }

  #set(column: OptionalColumn, row: number, value: number): void {
    this.#isUsed = true;
    column.set(row, value);
  }
}
