import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Freeze } from '../../containers/freeze.js';
import { RowBytes } from '../../containers/row-bytes.js';
import type { FrozenContent } from '../../formats/section.js';
import { entryForEachRun } from './frozen-section.js';
import type { FrozenRuns, RunTable } from './run-table.js';

/** A W3C traceparent has 55 characters. The limit leaves room for future versions. */
const lengthMax = 200;
const runsMax = 100_000;
const fromUtf8 = new TextDecoder();

/** Trace contexts of unfinished runs. Holds at most `runsMax` contexts, and ignores new ones when full. */
export class Traces {
  readonly #runs: RunTable;
  readonly #byRow = new RowBytes();

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  /** Like `offer`, for the context in `bytes` from `start` to `end`. */
  add(run: number, bytes: Uint8Array, { start, end }: { readonly start: number; readonly end: number }): void {
    const row = this.#rowFor(run, end - start);
    if (row !== 0) this.#byRow.add(row, bytes.subarray(start, end));
  }

  /** Stores the run's context, unless it has one. Ignores an empty or overlong context. */
  offer(run: number, traceparent: string): void {
    const row = this.#rowFor(run, traceparent.length);
    if (row !== 0) this.#byRow.add(row, Buffer.from(traceparent));
  }

  /** The run's trace context, or an empty string. */
  of(run: number): string {
    const bytes = this.#byRow.size === 0 ? undefined : this.#byRow.get(this.#runs.find(run));
    return bytes === undefined ? '' : fromUtf8.decode(bytes);
  }

  ended(run: number): void {
    if (this.#byRow.size > 0) this.#byRow.delete(this.#runs.find(run));
  }

  frozen(freeze: Freeze, { id }: FrozenRuns): FrozenContent<taskd.SavedText.$Properties> {
    const byRow = this.#byRow.frozen(freeze);
    return entryForEachRun(byRow.size > 0, (row) => {
      const bytes = byRow.get(row);
      return bytes && { offset: id.get(row), text: fromUtf8.decode(bytes) };
    });
  }

  restore({ offset, text }: taskd.SavedText): void {
    this.offer(offset, text);
  }

  /** Returns the run's row if it takes a context of this length, otherwise 0. */
  #rowFor(run: number, length: number): number {
    if (length === 0 || length > lengthMax || this.#byRow.size >= runsMax) return 0;
    const row = this.#runs.find(run);
    return this.#byRow.has(row) ? 0 : row;
  }
}
