/**
 * A budget with `per` has an *account* for each value of that label. An account is a `Budget` of its own, which exists only
 * while it is in use or has spent something lately. It knows only the hash of its value, because it can outlast an erasure.
 *
 * A value's *own limits* are replayed state. Which accounts exist is not, so replay may read nothing but their limits.
 */

import { BoundedMap } from '../../../../../base/bounded-map.js';
import { LargeMap } from '../../../../../base/large-map.js';
import { eachOf, isBreak, type Sliced } from '../../../../../base/sliced.js';
import { SortedSet } from '../../../../../base/sorted-set.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { type Due, DueHeap } from '../../../../../runtime/due-heap.js';
import { keyHash } from '../../formats/key-hash.js';
import type { Section } from '../../formats/section.js';
import { Budget } from '../apps/budget.js';
import { isStricter } from '../apps/control.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { LogClock } from '../log/log-clock.js';
import type { Versioned } from '../log/versioned.js';

type Limits = taskd.BudgetLimits.$Properties;

interface Own extends Versioned {
  readonly limits: Limits;
}

/** An account is kept for at least this long. */
const keptMsMin = 1_000;
const keptMsMax = 60_000;
/** How many accounts one call of `dropUnused` checks. */
const checksMax = 1_024;
const hashesMax = 8_192;

/** The values of one budget. */
class Values {
  /** Both by the value's hash. */
  readonly accounts: LargeMap<string, Budget> = new LargeMap<string, Budget>();
  readonly own: LargeMap<string, Own> = new LargeMap<string, Own>();
  /** The values in `own`. */
  readonly named: SortedSet<string> = new SortedSet<string>();
}

interface Check extends Due {
  dueMs: number;
  readonly account: Budget;
}

export class Accounts implements Section<taskd.SavedAccount.$Properties> {
  /** True if `dropUnused` has left work. */
  hasMoreToCheck = false;
  readonly #state: { readonly queues: ReadyQueues; readonly logClock: LogClock };
  readonly #values = new WeakMap<Budget, Values>();
  readonly #checks = new DueHeap<Check>();
  /** A lease looks its value up many times. */
  readonly #hashes = new BoundedMap<string, string>(hashesMax, 'clear');

  constructor(state: { readonly queues: ReadyQueues; readonly logClock: LogClock }) {
    this.#state = state;
  }

  /** The number of accounts. */
  get size(): number {
    return this.#checks.size;
  }

  hashOf(value: string): string {
    let hash = this.#hashes.get(value);
    if (hash !== undefined) return hash;
    this.#hashes.set(value, (hash = keyHash(value)));
    return hash;
  }

  /** Returns the account, and opens it if necessary. It stays at least until the next `dropUnused`. */
  open(whole: Budget, hash: string): Budget {
    const { accounts } = this.#valuesOf(whole);
    let account = accounts.get(hash);
    if (account !== undefined) return account;
    accounts.set(hash, (account = this.peek(whole, hash)));
    this.#checks.push({ account, dueMs: this.#state.logClock.elapsedMs + keptMsMin, order: 0, index: -1 });
    return account;
  }

  /** Like `open`, for reading. If the account doesn't exist, returns an unused one that isn't kept. */
  peek(whole: Budget, hash: string): Budget {
    const existing = this.#valuesOf(whole).accounts.get(hash);
    if (existing !== undefined) return existing;
    const account = new Budget(whole.name, '', whole, hash);
    account.limits = this.#limitsOf(account);
    return account;
  }

  /** Call this regularly, but never while a caller has the result of `open`. */
  dropUnused(monoMs: number): void {
    const { logClock } = this.#state;
    const elapsedMs = logClock.elapsedAt(monoMs);
    const nowMs = logClock.nowMs + elapsedMs - logClock.elapsedMs;
    this.hasMoreToCheck = false;
    for (let i = 1; this.#checks.size > 0 && this.#checks.peek()!.dueMs <= elapsedMs && !this.hasMoreToCheck; i++) {
      this.hasMoreToCheck = i === checksMax;
      const check = this.#checks.pop()!;
      const { account } = check;
      const hasSpent = account.spent(nowMs) > 0;
      if (hasSpent || account.inUse > 0 || account.onRoom !== undefined) {
        check.dueMs = elapsedMs + Math.min(keptMsMax, keptMsMin + (hasSpent ? account.window.waitMs(nowMs) : 0));
        this.#checks.push(check);
      } else this.#valuesOf(account.whole!).accounts.delete(account.hash);
      if (this.#checks.size === 0) this.#hashes.clear();
    }
  }

  // Limits.

  own(whole: Budget, value: string): Own | undefined {
    return this.#values.get(whole)?.own.get(this.hashOf(value));
  }

  ownLimits(whole: Budget, value: string): Limits | undefined {
    return this.own(whole, value)?.limits;
  }

  /** The number of values with limits of their own. */
  ownCount(whole: Budget): number {
    return this.#values.get(whole)?.own.size ?? 0;
  }

  /** Yields the values with limits of their own, in order. */
  ownValues(whole: Budget, after: string): Iterable<string> {
    return this.#valuesOf(whole).named.above(after);
  }

  /** Sets or removes a value's own limits by the record at `offset`. Returns true if that may have outdated leases. */
  setOwn(whole: Budget, value: string, limits: Limits | undefined, offset: number, version: number): boolean {
    const { accounts, own, named } = this.#valuesOf(whole);
    const hash = this.hashOf(value);
    if (limits === undefined) {
      own.delete(hash);
      named.delete(value);
    } else {
      own.set(hash, { limits: { concurrency: limits.concurrency || null, rate: limits.rate ?? null }, version });
      named.add(value);
    }
    const account = accounts.get(hash);
    return account !== undefined && this.#follow(account, offset);
  }

  /** Call this when the budget's limits have changed. Returns true if that may have outdated leases. */
  *followBudget(whole: Budget, offset: number): Sliced<boolean> {
    let outdates = false;
    yield* eachOf(this.#values.get(whole)?.accounts.values() ?? [], (account) => {
      if (this.#follow(account, offset)) outdates = true;
    });
    return outdates;
  }

  #follow(account: Budget, offset: number): boolean {
    const limits = this.#limitsOf(account);
    const outdates = isStricter(limits, account.limits);
    account.limits = limits;
    if (outdates) account.limitedAt = offset;
    return outdates;
  }

  #limitsOf({ whole, hash }: Budget): Limits {
    const own = this.#valuesOf(whole!).own.get(hash)?.limits;
    return { concurrency: own?.concurrency ?? whole!.concurrency, rate: own?.rate ?? whole!.rate ?? null };
  }

  #valuesOf(whole: Budget): Values {
    let values = this.#values.get(whole);
    if (values === undefined) this.#values.set(whole, (values = new Values()));
    return values;
  }

  // Checkpoints.

  *saved(): Generator<taskd.SavedAccount.$Properties | undefined> {
    const { queues, logClock } = this.#state;
    let count = 0;
    for (const { id: appId, budgets } of queues.apps.values()) {
      for (const whole of budgets.values()) {
        if (whole.per === '') continue;
        const { name } = whole;
        for (const value of this.ownValues(whole, '')) {
          const { limits, version } = this.own(whole, value)!;
          yield { appId, value, budget: { name, limits, version: version || null } };
        }
        for (const account of this.#valuesOf(whole).accounts.values()) {
          if (isBreak(count++)) yield;
          if (account.spent(logClock.nowMs) === account.pending && (account.limitedAt === 0 || account.inUse === 0))
            continue;
          yield { appId, value: account.hash, budget: { ...account.saved(logClock.nowMs), limits: null } };
        }
      }
    }
  }

  restore({ appId, value, budget: saved }: taskd.SavedAccount): void {
    const whole = this.#state.queues.app(appId).budgets.get(saved!.name!)!;
    if (saved!.limits != null) this.setOwn(whole, value, saved!.limits, 0, saved!.version ?? 0);
    else this.open(whole, value).restoreUse(saved as taskd.SavedBudget);
  }

  sizeOf({ budget }: taskd.SavedAccount.$Properties): number {
    return 1 + ((budget!.times?.length ?? 0) >> 8);
  }
}
