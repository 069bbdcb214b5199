import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import type { FrozenContent } from '../../formats/section.js';
import { entryForEachRun, type FrozenSection } from './frozen-section.js';
import type { FrozenRuns, RunTable } from './run-table.js';

/** The latest progress of each run that has reported any. The texts are only in the runs' logs. */
export class RunProgress implements FrozenSection<taskd.RunProgress.$Properties> {
  readonly #runs: RunTable;
  readonly #done = new OptionalColumn();
  #isUsed = false;

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  of(row: number): number | undefined {
    return this.#done.get(row);
  }

  /** RunsProgressed. An ended run keeps its value, so that the shard and the history show the same. */
  reported({ runs: reports }: taskd.RunsProgressed): void {
    const runs = this.#runs;
    for (const { run, attempt, done } of reports as taskd.RunProgress[]) {
      const row = runs.find(run);
      const isCurrent = row !== 0 && runs.isLive(row) && attempt > runs.attempts.get(row);
      if (isCurrent) this.set(row, done);
    }
  }

  evict(row: number): void {
    this.#done.delete(row);
  }

  frozen(freeze: Freeze, { id }: FrozenRuns): FrozenContent<taskd.RunProgress.$Properties> {
    const column = this.#done.frozen(freeze);
    return entryForEachRun(this.#isUsed, (row) => {
      const done = column.get(row);
      return done === undefined ? undefined : { run: id.get(row), done };
    });
  }

  restore({ run, done }: taskd.RunProgress): void {
    this.set(this.#runs.find(run), done);
  }

  set(row: number, done: number): void {
    if (!(done >= 0 && done <= 1)) return;
    this.#isUsed = true;
    this.#done.set(row, done);
  }
}
