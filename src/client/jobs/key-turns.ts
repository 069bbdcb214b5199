import type { Deadline } from '../../link/deadline.js';

/** A call's place among the calls with the same key. */
export interface Turn {
  /** Resolves when all earlier turns have ended. Undefined if there are none. */
  readonly begun: Promise<void> | undefined;
  /** May be called more than once, and before the turn has begun. */
  end(): void;
}

/** Keeps calls with the same key in the order in which they were made. Holds only keys with a turn that hasn't ended. */
export class KeyTurns {
  /** For each key: resolves when all its turns have ended, with the time of their last progress. */
  readonly #last = new Map<string, Promise<number>>();

  get isEmpty(): boolean {
    return this.#last.size === 0;
  }

  /** True while a call with this key would have to wait. */
  has(key: string): boolean {
    return this.#last.has(key);
  }

  /** The progress of earlier turns renews `deadline`, so that a call can wait behind a long upload. */
  take(key: string, deadline: Deadline): Turn {
    const begun = this.#last.get(key)?.then((progressMs) => deadline.renew(progressMs));
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    const last: Promise<number> = Promise.all([begun, ended]).then(() => {
      if (this.#last.get(key) === last) this.#last.delete(key);
      return deadline.sinceMs;
    });
    this.#last.set(key, last);
    return { begun, end };
  }
}
