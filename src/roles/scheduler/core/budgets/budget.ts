import type { taskd } from '../../../../net/wire/generated/messages.js';
import { SpendWindow } from './spend-window.js';

/** What a lease takes from one budget. */
export interface Charge {
  readonly budget: Budget;
  /** Counts against the concurrency. */
  readonly cost: number;
  /** Counts against the rate: `cost`, or 0 if the lease continues an attempt that has paid already. */
  readonly rateCost: number;
}

/** The parts of a budget's limits that are kept for runs whose turn is earlier. See budget-turns.ts. */
export interface Kept {
  concurrency: number;
  rate: number;
}

export const nothingKept: Readonly<Kept> = { concurrency: 0, rate: 0 };

/** One budget of an app: its limits, and how much of them is used. All times come from `LogClock`. */
export class Budget {
  readonly name: string;
  readonly window: SpendWindow = new SpendWindow();
  /** 0: no limit. */
  concurrency = 0;
  rate: taskd.Rate | undefined;
  /** Leases below this offset were granted under laxer limits: see dispatch/recalls.ts. */
  limitedAt = 0;
  /** The cost of all leases, including those that the owner has decided but not read back. */
  inUse = 0;
  /** The cost of the owner's leases whose attempts haven't started. It moves to `window` when they do. */
  starting = 0;
  /** The part of `starting` whose leases aren't read back. A checkpoint omits it, because replay adds it. */
  pending = 0;

  constructor(name: string) {
    this.name = name;
  }

  static restored(saved: taskd.SavedBudget): Budget {
    const budget = new Budget(saved.name);
    budget.limits = saved.limits!;
    budget.window.restore(saved);
    return Object.assign(budget, { limitedAt: saved.limitedAt });
  }

  saved(nowMs: number): taskd.SavedBudget.$Properties {
    const { name, limits, limitedAt, window, starting, pending } = this;
    return { name, limits, limitedAt, ...window.saved(starting - pending, nowMs) };
  }

  get limits(): taskd.BudgetLimits.$Properties {
    return { concurrency: this.concurrency || null, rate: this.rate ?? null };
  }

  set limits({ concurrency, rate }: taskd.BudgetLimits.$Properties) {
    this.concurrency = concurrency ?? 0;
    this.rate = (rate as taskd.Rate | null) ?? undefined;
    this.window.perMs = rate?.perMs ?? 0;
  }

  spent(nowMs: number): number {
    return this.rate === undefined ? 0 : this.window.spent(nowMs) + this.starting;
  }

  /** Returns the limit that the charge exceeds even if nothing else is used. */
  exceededBy({ cost, rateCost }: Charge): 'rate' | 'concurrency' | undefined {
    if (this.rate !== undefined && rateCost > this.rate.count) return 'rate';
    return this.concurrency > 0 && cost > this.concurrency ? 'concurrency' : undefined;
  }

  /** Returns what forbids a lease with this charge now. */
  obstacle({ cost, rateCost }: Charge, kept: Kept, nowMs: number): 'rate' | 'concurrency' | undefined {
    const { rate, concurrency } = this;
    if (rate !== undefined && rateCost > 0 && this.spent(nowMs) + kept.rate + rateCost > rate.count) return 'rate';
    return concurrency > 0 && this.inUse + kept.concurrency + cost > concurrency ? 'concurrency' : undefined;
  }
}
