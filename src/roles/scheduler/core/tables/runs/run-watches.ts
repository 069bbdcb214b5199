import { type DoubleColumn, RowSet } from '../../containers/columns.js';

export interface RunEvent {
  readonly kind: 'ended' | 'stepped' | 'changed';
  readonly run: number;
}

/** The runs for which queries of this process wait. A watch ends with its event, and outlasts an ownership. */
export class RunWatches {
  onEvent: (event: RunEvent) => void = () => {};
  readonly #ids: DoubleColumn;
  readonly #ends = new RowSet();
  readonly #journals = new RowSet();
  readonly #touched: number[] = [];

  constructor(ids: DoubleColumn) {
    this.#ids = ids;
  }

  get hasChanges(): boolean {
    return this.#touched.length > 0;
  }

  watchEnd(row: number): void {
    this.#ends.add(row);
  }

  watchJournal(row: number): void {
    this.#journals.add(row);
  }

  /** Call this when the state that users see of a run may have changed. */
  touch(row: number): void {
    if (this.#journals.has(row)) this.#touched.push(this.#ids.get(row));
  }

  emitChanges(): void {
    while (this.#touched.length > 0) this.onEvent({ kind: 'changed', run: this.#touched.pop()! });
  }

  /** Call this when the run's journal has got an entry. */
  stepped(row: number): void {
    if (this.#journals.delete(row)) this.onEvent({ kind: 'stepped', run: this.#ids.get(row) });
  }

  ended(row: number): void {
    this.stepped(row);
    if (this.#ends.delete(row)) this.onEvent({ kind: 'ended', run: this.#ids.get(row) });
  }
}
