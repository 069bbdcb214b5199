import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import type { FrozenContent } from '../../formats/section.js';
import { entryForEachRun, type FrozenSection } from '../runs/frozen-section.js';
import type { FrozenRuns, RunTable } from '../runs/run-table.js';

/** The fingerprints of the runs that have yet to get their task's idempotency key, by row. See fingerprint.ts. */
export class KeptFingerprints implements FrozenSection<taskd.SavedFingerprint.$Properties> {
  readonly #runs: RunTable;
  readonly #column = new OptionalColumn();
  #size = 0;

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  /** 0 if the run has none. */
  of(row: number): number {
    return this.#column.get(row) ?? 0;
  }

  /** The run must have none yet. */
  add(row: number, fingerprint: number): void {
    if (fingerprint === 0) return;
    this.#column.set(row, fingerprint);
    this.#size++;
  }

  evict(row: number): void {
    if (this.#size === 0 || this.of(row) === 0) return;
    this.#column.delete(row);
    this.#size--;
  }

  frozen(freeze: Freeze, { id }: FrozenRuns): FrozenContent<taskd.SavedFingerprint.$Properties> {
    const column = this.#column.frozen(freeze);
    return entryForEachRun(this.#size > 0, (row) => {
      const fingerprint = column.get(row);
      return fingerprint === undefined ? undefined : { run: id.get(row), fingerprint };
    });
  }

  restore({ run, fingerprint }: taskd.SavedFingerprint): void {
    this.add(this.#runs.find(run), fingerprint);
  }
}
