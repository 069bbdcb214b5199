import type { Charge } from '../../tables/apps/budget.js';
import { countPending, type Holding } from '../../tables/apps/holding.js';
import type { Tables } from '../../tables/shard-state.js';

type State = Tables<'runs' | 'logClock' | 'budgets'>;

/** What the owner's leases take from budgets before they are read back, and until they start. See holding.ts. */
export class Grants {
  readonly #state: State;
  /** The charges of the leases that are decided but not read back, by run id. */
  readonly #pending = new Map<number, readonly Charge[]>();
  /** The leases that count in `Budget.starting`, by row. */
  readonly #unstarted = new Map<number, Holding>();

  constructor(state: State) {
    this.#state = state;
  }

  get hasUnstarted(): boolean {
    return this.#unstarted.size > 0;
  }

  /** Call this when the owner has decided to lease the run. Returns what it takes. */
  add(row: number): readonly Charge[] {
    const { runs, budgets } = this.#state;
    const charges = budgets.chargesOf(row);
    this.#pending.set(runs.id.get(row), charges);
    countPending(charges, 1);
    return charges;
  }

  has(run: number): boolean {
    return this.#pending.has(run);
  }

  leased(row: number, holding: Holding): void {
    if (holding.hasRates) this.#unstarted.set(row, holding);
  }

  /** Call this when a decision on the run was read back. If it was a lease, undoes `add`. */
  settled(run: number): void {
    const charges = this.#pending.size === 0 ? undefined : this.#pending.get(run);
    if (charges === undefined) return;
    this.#pending.delete(run);
    countPending(charges, -1);
  }

  /** Moves the costs of the leases that no longer wait at their workers into the windows. */
  countStarts(isWaiting: (row: number) => boolean): void {
    for (const [row, holding] of this.#unstarted) {
      if (holding.phase === 'unstarted' && isWaiting(row)) continue;
      this.#unstarted.delete(row);
      holding.start(this.#state.logClock.nowMs);
    }
  }

  /** This process won't learn when its leases start. */
  giveBack(): void {
    for (const run of this.#pending.keys()) this.settled(run);
    for (const holding of this.#unstarted.values()) holding.disown();
  }
}
