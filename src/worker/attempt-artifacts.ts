/** Loads an attempt's arguments from an artifact, and stores its large result as one. */
import { ErrorCode, isTaskdError, mayRepeat } from '../base/errors.js';
import type { Attempt } from './attempt.js';
import { NonRetryable } from './run-error.js';

/** The artifacts of the worker's app. */
export interface PayloadStore {
  load(digest: string): Promise<Uint8Array>;
  /** Resolves with the digest. */
  store(bytes: Uint8Array): Promise<string>;
}

export class AttemptArtifacts {
  /** True if the shard's log accepts reports that name an artifact. */
  mayStore = false;
  readonly #store: PayloadStore;
  readonly #changed: () => void;
  readonly #transferring = new Set<Attempt>();

  /** `changed` is called when `count` has changed. */
  constructor(store: PayloadStore, changed: () => void) {
    this.#store = store;
    this.#changed = changed;
  }

  /** Number of running attempts that wait for a transfer. */
  get count(): number {
    return this.#transferring.size;
  }

  async load(attempt: Attempt): Promise<Uint8Array> {
    try {
      return await this.#transfer(attempt, () => this.#store.load(attempt.argumentsArtifact));
    } catch (cause) {
      if (!isTaskdError(cause, ErrorCode.NOT_FOUND, ErrorCode.TOO_LARGE, ErrorCode.INVALID)) throw cause;
      throw new NonRetryable(`the arguments can't be read: ${cause.message}`);
    }
  }

  store(attempt: Attempt, result: Uint8Array): Promise<string> {
    if (this.mayStore) return this.#transfer(attempt, () => this.#store.store(result));
    const what = `the result has ${result.length} bytes, but a scheduler of an older release allows only 64 KiB`;
    return Promise.reject(new NonRetryable(`${what}: update all schedulers`));
  }

  /** Call this when an attempt has its report. */
  ended(attempt: Attempt): void {
    if (this.#transferring.size > 0) this.#transferring.delete(attempt);
  }

  /** Tries until the attempt is stopped, so that an outage of the broker costs no attempt. */
  async #transfer<T>(attempt: Attempt, work: () => Promise<T>): Promise<T> {
    this.#transferring.add(attempt);
    this.#changed();
    try {
      for (;;) {
        try {
          return await work();
        } catch (error) {
          if (!mayRepeat(error) || attempt.stopCause !== undefined) throw error;
        }
      }
    } finally {
      this.#transferring.delete(attempt);
      this.#changed();
    }
  }
}
