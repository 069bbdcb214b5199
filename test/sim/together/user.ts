/** The base of the world's clients: how they wait, and which errors they expect. */
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import type { TaskdClient } from '../../../src/client/client.js';
import type { Clock } from '../../../src/runtime/clock.js';
import { elapse } from '../../../src/runtime/waiting.js';
import type { Ledger } from './ledger.js';

export class User {
  protected readonly client: TaskdClient;
  protected readonly ledger: Ledger;
  readonly #clock: Clock;

  constructor(client: TaskdClient, ledger: Ledger, clock: Clock) {
    this.client = client;
    this.ledger = ledger;
    this.#clock = clock;
  }

  protected wait(ms: number): Promise<void> {
    return elapse(this.#clock, ms);
  }

  /** Resolves with undefined after one of the `refusals`, or after an error that a fault may have caused. */
  protected async try<T>(call: () => Promise<T>, ...refusals: ErrorCode[]): Promise<{ value: T } | undefined> {
    const fromMs = this.ledger.nowMs;
    try {
      return { value: await call() };
    } catch (error) {
      if (!isTaskdError(error)) throw error;
      this.ledger.note(`a call has failed: ${error.codeName}: ${error.message}`);
      const isOutage = error.code !== ErrorCode.INVALID && !this.ledger.isCalm(fromMs);
      if (!isOutage && !refusals.includes(error.code)) this.ledger.broken(`calls: ${error.codeName}: ${error.message}`);
      return undefined;
    }
  }

  /** Repeats a call until the faults let it succeed. */
  protected async persist<T>(call: () => Promise<T>): Promise<T> {
    for (; ; await this.wait(500)) {
      const answer = await this.try(call);
      if (answer !== undefined) return answer.value;
    }
  }
}
