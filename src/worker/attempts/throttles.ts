/**
 * The worker's part of a throttle. The scheduler takes back the runs that a throttle covers, but only when it has read
 * the report. Until then, the worker that made the report holds them itself.
 */
import { LeasePhase } from '../lease-core.js';
import type { Attempt } from './attempt.js';

/** The throttles that a worker has reported, until their reports are acknowledged. */
export class OwnThrottles {
  /** The attempt that has reported each throttle last, oldest report first. */
  readonly #byName = new Map<string, Attempt>();

  /** Returns false if an unacknowledged report has the same throttle. */
  add(attempt: Attempt): boolean {
    this.#forgetAcknowledged();
    const budget = attempt.report!.throttle;
    const { key } = attempt.related;
    const unnamed = key ? `key ${key}` : `processor ${attempt.processorName}`;
    const name = budget ? `budget ${budget}` : unnamed;
    const isNew = !this.#byName.delete(name);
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
    if (names.some((name) => this.#byName.has(name))) void attempt.holdSteps();
  }

  #forgetAcknowledged(): void {
    for (const [name, { phase }] of this.#byName) {
      if (phase === LeasePhase.UNREPORTED) return;
      this.#byName.delete(name);
    }
  }
}
