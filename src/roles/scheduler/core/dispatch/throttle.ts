import type { Due } from '../../../../runtime/due-heap.js';

export type ThrottleScope = 'budget' | 'key' | 'processor';

/** One throttle. runs/throttles.ts has the rules, and `SavedThrottle` in throttles.proto explains the fields. */
export class Throttle implements Due {
  readonly appId: number;
  readonly scope: ThrottleScope;
  readonly name: string;
  version = -1;
  sinceMs = 0;
  untilMs = 0;
  cause = 0;
  /** When the owner's timer fires, by `LogClock.elapsedMs`. */
  dueMs = 0;
  index = -1;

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

  get order(): number {
    return this.cause;
  }

  /** If the log's clock was set back, it is unknown how much time has passed, so none counts. */
  leftMs(logMs: number): number {
    return Math.max(0, this.untilMs - Math.max(this.sinceMs, logMs));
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
