import { remainingMs } from '../log/log-clock.js';

export type ThrottleScope = 'budget' | 'key' | 'processor';

/** One throttle. throttles.ts has the rules, and `SavedThrottle` in throttles.proto explains the fields. */
export class Throttle {
  readonly appId: number;
  readonly scope: ThrottleScope;
  readonly name: string;
  version = -1;
  sinceMs = 0;
  untilMs = 0;
  cause = 0;

  constructor(appId: number, scope: ThrottleScope, name: string) {
    this.appId = appId;
    this.scope = scope;
    this.name = name;
  }

  /** True if it holds one value of a budget. See `Budget.throttleName`. */
  get isOfValue(): boolean {
    return this.scope === 'budget' && this.name.includes('\0');
  }

  /** For the scope 'budget': the budget's name. */
  get budget(): string {
    return this.name.split('\0')[0]!;
  }

  leftMs(logMs: number): number {
    return remainingMs(this.sinceMs, this.untilMs, logMs);
  }
}

/** The throttles of one app, by scope and name. */
export class AppThrottles {
  readonly budget: Map<string, Throttle> = new Map<string, Throttle>();
  readonly processor: Map<string, Throttle> = new Map<string, Throttle>();
  readonly key: Map<string, Throttle> = new Map<string, Throttle>();

  get size(): number {
    return this.budget.size + this.processor.size + this.key.size;
  }

  *all(): Generator<Throttle> {
    for (const byName of [this.budget, this.processor, this.key]) yield* byName.values();
  }
}
