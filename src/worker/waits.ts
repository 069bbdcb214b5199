import type { Clock, Timer } from '../runtime/clock.js';

interface Wait {
  readonly isOver: () => boolean;
  readonly done: () => void;
  timer: Timer | undefined;
}

/** Lets a worker wait until a condition holds, for example while draining. */
export class Waits {
  readonly #clock: Clock;
  readonly #isStopped: () => boolean;
  #waits: Wait[] = [];

  constructor(clock: Clock, isStopped: () => boolean) {
    this.#clock = clock;
    this.#isStopped = isStopped;
  }

  /** Resolves when `isOver` returns true, when the worker has stopped, or after `limitMs`. */
  until(isOver: () => boolean, limitMs?: number): Promise<void> {
    if (this.#isStopped() || isOver()) return Promise.resolve();
    return new Promise((done) => {
      const wait: Wait = { isOver, done, timer: undefined };
      if (limitMs !== undefined) wait.timer = this.#clock.timer(limitMs, () => this.#end(wait));
      this.#waits.push(wait);
    });
  }

  /** Resolves when the worker has stopped, or after `limitMs`. */
  untilStopped(limitMs?: number): Promise<void> {
    return this.until(() => false, limitMs);
  }

  /**
   * Ends the waits whose condition now holds. Call this after any change that a condition depends on, for example when
   * a report is created or acknowledged.
   */
  check(): void {
    // Calling `#end` during iteration is safe, because it replaces the array instead of mutating it.
    for (const wait of this.#waits) if (this.#isStopped() || wait.isOver()) this.#end(wait);
  }

  #end(wait: Wait): void {
    this.#waits = this.#waits.filter((each) => each !== wait);
    wait.timer?.cancel();
    wait.done();
  }
}
