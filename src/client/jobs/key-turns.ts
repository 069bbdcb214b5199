/** A call's place among the calls with the same key. */
export interface Turn {
  /** Resolves when all earlier turns have ended. Undefined if there are none. */
  readonly begun: Promise<void> | undefined;
  /** May be called more than once, and before the turn has begun. */
  end(): void;
}

/** Keeps calls with the same key in the order in which they were made. Holds only keys with a turn that hasn't ended. */
export class KeyTurns {
  /** For each key: resolves when all its turns have ended. */
  readonly #last = new Map<string, Promise<void>>();

  take(key: string): Turn {
    const begun = this.#last.get(key);
    let end!: () => void;
    const ended = new Promise<void>((resolve) => (end = resolve));
    const last: Promise<void> = Promise.all([begun, ended]).then(() => {
      if (this.#last.get(key) === last) this.#last.delete(key);
    });
    this.#last.set(key, last);
    return { begun, end };
  }
}
