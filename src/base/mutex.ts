/** Runs asynchronous work one piece at a time, in the order of the calls. */
export class Mutex {
  #last: Promise<void> = Promise.resolve();

  /**
   * Starts `work` after all earlier work has ended, and never synchronously. A rejection doesn't stop later work. Only
   * the returned promise has it, and it never counts as unhandled: so await that promise, or let `work` catch its errors.
   */
  run<T>(work: () => T | PromiseLike<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.then(ignore, ignore);
    return result;
  }

  /** Resolves when all work that was queued before this call has ended. Never rejects. */
  idle(): Promise<void> {
    return this.#last;
  }
}

function ignore(): void {}
