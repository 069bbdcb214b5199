/**
 * Transfers an attempt's large payloads: loads its arguments from an artifact, and stores its result as an artifact.
 */

import { ErrorCode, isTaskdError, mayRepeat } from '../../base/errors.js';
import { isUnverifiedServer } from '../../base/unverified.js';
import { type PayloadArtifact, storePayload } from '../../client/artifacts/payload-artifacts.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Runtime } from '../../runtime/runtime.js';
import { elapse } from '../../runtime/waiting.js';
import { LeasePhase } from '../lease-core.js';
import type { Attempt } from './attempt.js';
import { NonRetryable } from './run-error.js';

const retryMs = 2_000;

/** Loads and stores artifacts. `app` defaults to the worker's app. */
export interface PayloadStore {
  load(digest: string, app?: string): Promise<Uint8Array>;
  /** Stores `bytes` as an artifact, and resolves with the artifact's digest. */
  store(bytes: Uint8Array, app?: string): Promise<string>;
}

export class AttemptArtifacts {
  readonly #store: PayloadStore;
  readonly #changed: () => void;
  readonly #runtime: Runtime;
  readonly #transferring = new Map<Attempt, 'loading' | 'storing'>();

  /** `changed` is called when `count` has changed. */
  constructor(runtime: Runtime, store: PayloadStore, changed: () => void) {
    this.#runtime = runtime;
    this.#store = store;
    this.#changed = changed;
  }

  /** Number of running attempts that wait for a transfer. */
  get count(): number {
    return this.#transferring.size;
  }

  isLoading(attempt: Attempt): boolean {
    return this.#transferring.get(attempt) === 'loading';
  }

  isStoring(attempt: Attempt): boolean {
    return this.#transferring.get(attempt) === 'storing';
  }

  /** Loads the arguments, or their defaults. */
  async load(attempt: Attempt, digest: string): Promise<Uint8Array> {
    try {
      return await this.#transfer(attempt, 'loading', () => this.#store.load(digest));
    } catch (cause) {
      // Other errors stay retryable. That includes TOO_LARGE: the next attempt may reach a worker with a higher limit.
      if (!isTaskdError(cause, ErrorCode.NOT_FOUND, ErrorCode.INVALID)) throw cause;
      throw new NonRetryable(`the arguments can't be read: ${cause.message}`);
    }
  }

  store(attempt: Attempt, result: Uint8Array): Promise<PayloadArtifact> {
    return this.#transfer(attempt, 'storing', () => storePayload(result, (bytes) => this.#store.store(bytes)));
  }

  /** Call this once an attempt's report has been created. */
  ended(attempt: Attempt): void {
    if (this.#transferring.size > 0) this.#transferring.delete(attempt);
  }

  /**
   * Runs the transfer `work`. While the attempt is running, two kinds of failure are retried:
   * - The artifact server is unavailable. An outage shouldn't use up one of the run's attempts.
   * - The quota is used up or the disk is full. Failing the attempt wouldn't help: the next one would run the processor
   *   again and fail in the same way. For this kind of failure, retries end at `attempt.deadline`.
   *
   * Logs the first failure, and logs again whenever the cause switches between these two kinds.
   */
  async #transfer<T>(attempt: Attempt, kind: 'loading' | 'storing', work: () => Promise<T>): Promise<T> {
    const { clock, logger } = this.#runtime;
    const what =
      kind === 'loading'
        ? "the arguments can't be loaded"
        : "the processor has succeeded, but its result can't be stored";
    let logged: 'room' | 'outage' | undefined;
    const warn = (cause: typeof logged, message: string): void => {
      if (cause === logged) return;
      logged = cause;
      attempt.write({ source: taskd.LogSource.LOG_SOURCE_LOG, text: message, timeMs: 0 });
      logger.warn({ run: attempt.runId }, message);
    };
    this.#transferring.set(attempt, kind);
    this.#changed();
    try {
      for (;;) {
        try {
          return await work();
        } catch (error) {
          if (attempt.phase !== LeasePhase.RUNNING) throw error;
          if (isTaskdError(error, ErrorCode.QUOTA, ErrorCode.STORAGE_FULL)) {
            const message = `${what}: ${error.message}`;
            if (attempt.deadline !== undefined && clock.wallMs() >= attempt.deadline) throw new NonRetryable(message);
            warn('room', message);
          } else if (mayRepeat(error) || isTaskdError(error, ErrorCode.NOT_READY) || isUnverifiedServer(error)) {
            const remedy = 'trying again; check that this worker can reach the server that has the artifacts';
            warn('outage', `${what} (${(error as Error).message}): ${remedy}`);
          } else throw error;
        }
        await elapse(clock, retryMs);
      }
    } finally {
      this.#transferring.delete(attempt);
      this.#changed();
    }
  }
}
