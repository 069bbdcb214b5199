import type { LabelList } from '../../../../../model/labels.js';
import { labelProblem } from '../../../../../model/policy-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { SpendWindow } from './spend-window.js';

/** What a lease or a payment takes from one budget. */
export interface Charge {
  /** For a budget with `per`, this is the account of the run's value. */
  readonly budget: Budget;
  /** Counts against the concurrency. */
  readonly cost: number;
  /** Counts against the rate: `cost`, or 0 if the lease continues an attempt that has paid already. */
  readonly rateCost: number;
}

/** The parts of a budget's limits that are kept for runs whose turn is earlier. See turn-line.ts. */
export interface Kept {
  concurrency: number;
  rate: number;
}

/** Runs or payments that wait at an account. */
export interface Waiter {
  /** The labels of the first of them, or the row of that run. Undefined if none is left. */
  labels?(): number | LabelList | undefined;
}

export const nothingKept: Readonly<Kept> = { concurrency: 0, rate: 0 };

/**
 * One budget of an app, or one of its accounts (see accounts.ts): its limits, and how much of them is used. All times come
 * from `LogClock`.
 */
export class Budget {
  readonly name: string;
  /** For an account: its budget, whose figures are the sums of its accounts. */
  readonly whole: Budget | undefined;
  /** For an account: the hash of its value. Otherwise empty. */
  readonly hash: string;
  /** The label for each of whose values the budget has an account, or empty. */
  readonly per: string;
  readonly window: SpendWindow = new SpendWindow();
  /** 0: no limit. */
  concurrency = 0;
  rate: taskd.Rate | undefined;
  /** Of the limits of a whole budget: see versions.ts. */
  version = 0;
  /** Leases below this offset were granted under laxer limits: see recalls.ts. */
  limitedAt = 0;
  /** The cost of all leases and payments, including those that the owner has decided but not read back. */
  inUse = 0;
  /** The cost of the owner's leases and payments whose work hasn't started. It moves to `window` when it does. */
  starting = 0;
  /** The part of `starting` whose records aren't read back. A checkpoint omits it, because replay adds it. */
  pending = 0;
  /** The number of turns whose blocker this is. Only the owner has turns: see turn-line.ts. */
  blocked = 0;
  /** For a budget with `per`: the lanes of these turns, longest waiting first. */
  waiters: Set<Waiter> | undefined;
  /** The first of these turns, as of the last review. `keeps` begins with what it keeps of this budget. */
  firstTurn: { readonly id: number; readonly keeps: readonly Charge[] } | undefined;
  /** Called when the room may have grown, other than by the passing of time. Set while runs wait at an account. */
  onRoom: (() => void) | undefined;

  constructor(name: string, per = '', whole?: Budget, hash = '') {
    this.name = name;
    this.per = per;
    this.whole = whole;
    this.hash = hash;
  }

  static restored(saved: taskd.SavedBudget): Budget {
    const budget = new Budget(saved.name, saved.limits!.per ?? '');
    budget.limits = saved.limits!;
    budget.version = saved.version ?? 0;
    budget.restoreUse(saved);
    return budget;
  }

  restoreUse(saved: taskd.SavedBudget): void {
    this.window.restore(saved);
    this.limitedAt = saved.limitedAt;
  }

  saved(nowMs: number): taskd.SavedBudget.$Properties {
    const { name, limits, limitedAt, window, starting, pending } = this;
    return { name, limits, limitedAt, version: this.version || null, ...window.saved(starting - pending, nowMs) };
  }

  /** The name of the throttle that holds the runs of this budget or account. */
  get throttleName(): string {
    return this.name + this.hash;
  }

  get limits(): taskd.BudgetLimits.$Properties {
    return {
      concurrency: this.concurrency || null,
      rate: this.rate ?? null,
      ...(this.per !== '' && { per: this.per }),
    };
  }

  set limits({ concurrency, rate }: taskd.BudgetLimits.$Properties) {
    this.concurrency = concurrency ?? 0;
    this.rate = (rate as taskd.Rate | null) ?? undefined;
    this.window.perMs = rate?.perMs ?? 0;
    this.onRoom?.();
  }

  /** Adds to the three counters. */
  count(inUse: number, starting: number, pending = 0): void {
    this.inUse += inUse;
    this.starting += starting;
    this.pending += pending;
    this.whole?.count(inUse, starting, pending);
    if (inUse < 0 || starting < 0) this.onRoom?.();
  }

  countBlocked(lane: Waiter, turns: 1 | -1): void {
    this.blocked += turns;
    if (this.per !== '') (this.waiters ??= new Set())[turns > 0 ? 'add' : 'delete'](lane);
    this.whole?.countBlocked(lane, turns);
  }

  spend(cost: number, atMs: number): void {
    if (cost === 0) return;
    this.window.add(cost, atMs);
    this.whole?.spend(cost, atMs);
  }

  /** See `SpendWindow.remove`. */
  giveBack(cost: number, sinceMs: number, nowMs: number): void {
    this.window.remove(cost, sinceMs, nowMs);
    this.whole?.giveBack(cost, sinceMs, nowMs);
    this.onRoom?.();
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

/** Returns why the budget can't have this value, or ''. */
export function valueProblem({ name, per }: Budget, value: string): string {
  return per === '' ? `the budget ${name} has no per, so it has no values: leave out for` : labelProblem(per, value);
}
