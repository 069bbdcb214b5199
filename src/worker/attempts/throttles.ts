/**
 * The worker's part of a throttle. The scheduler takes back the runs that a throttle covers, but only when it has read
 * the report. Until then, the worker whose processor has thrown holds them itself.
 */
import { LeasePhase } from '../lease-core.js';
import type { Attempt } from './attempt.js';

/** The throttles of a worker's attempts, until their reports are acknowledged. */
export class OwnThrottles {
  /** The latest attempt with each throttle, oldest first. */
  readonly #byName = new Map<string, Attempt>();

  /** `budget` is the `throttle` of the attempt's report. Returns false if another attempt has that throttle already. */
  add(attempt: Attempt, budget: string): boolean {
    this.#forgetAcknowledged();
    const { key } = attempt.related;
    const unnamed = key ? `key ${key}` : `processor ${attempt.processorName}`;
    const name = budget ? `budget ${budget}` : unnamed;
    const isNew = !isPending(this.#byName.get(name));
    this.#byName.delete(name);
    this.#byName.set(name, attempt);
    return isNew;
  }

  /** Holds the attempt if one of the throttles covers it. */
  check(attempt: Attempt): void {
    if (this.#byName.size === 0 || attempt.isHeld || attempt.report !== undefined) return;
    this.#forgetAcknowledged();
    const { processorName, related, budgets = [] } = attempt;
    const names = [`processor ${processorName}`, ...budgets.map((name) => `budget ${name}`)];
    if (related.key) names.push(`key ${related.key}`);
    if (names.some((name) => isPending(this.#byName.get(name)))) void attempt.holdSteps();
  }

  #forgetAcknowledged(): void {
    for (const [name, attempt] of this.#byName) {
      if (isPending(attempt)) return;
      this.#byName.delete(name);
    }
  }
}

/** A throttled attempt is still running while it stores its output and calls its deferred functions. */
function isPending(attempt: Attempt | undefined): boolean {
  return attempt?.phase === LeasePhase.RUNNING || attempt?.phase === LeasePhase.UNREPORTED;
}
