import { doubledMs } from '../../base/doubling.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Clock } from '../../runtime/clock.js';
import { type Database, execute } from './database.js';

const runningMax = 2;
const timeoutMsMin = 10_000;
const timeoutMsMax = 600_000;

/**
 * The application's pool, as a relay uses it: two statements at a time, each with a timeout.
 *
 * Drivers share no way to cancel a statement. One that has timed out keeps its connection, and may still take effect.
 * So the timeout doubles until the database answers again: a long stall must not use up the pool.
 * @internal
 */
export class RelayPool {
  readonly #pool: Database;
  readonly #clock: Clock;
  /** For each running statement, the function that rejects it. */
  readonly #running = new Set<(error: unknown) => void>();
  /** For each waiting statement, the function that starts it. */
  readonly #waiting: (() => void)[] = [];
  #timeouts = 0;
  #isClosed = false;

  constructor(pool: Database, clock: Clock) {
    this.#pool = pool;
    this.#clock = clock;
  }

  query(text: string, values: string[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#waiting.push(() => (this.#isClosed ? reject(relayClosed()) : this.#run(text, values, resolve, reject)));
      this.#startWaiting();
    });
  }

  /** Rejects all statements, also later ones. Leaves the application's pool open. */
  close(): void {
    this.#isClosed = true;
    for (const fail of this.#running) fail(relayClosed());
  }

  #startWaiting(): void {
    while (this.#running.size < runningMax && this.#waiting.length > 0) this.#waiting.shift()!();
  }

  #run(text: string, values: string[], resolve: (result: unknown) => void, reject: (error: unknown) => void): void {
    const timeouts = this.#timeouts;
    const timeoutMs = doubledMs(timeoutMsMin, timeoutMsMax, timeouts);
    const timer = this.#clock.timer(timeoutMs, () => {
      this.#timeouts = timeouts + 1;
      const message = `the database has not answered within ${timeoutMs / 1_000} s: check its connections and locks`;
      fail(new TaskdError(ErrorCode.DEADLINE, message));
    });
    const end = (): void => {
      timer.cancel();
      this.#running.delete(fail);
      this.#startWaiting();
    };
    const fail = (error: unknown): void => {
      reject(error);
      end();
    };
    this.#running.add(fail);
    execute(this.#pool, text, ...values).then((result) => {
      this.#timeouts = 0;
      resolve(result);
      end();
    }, fail);
  }
}

const relayClosed = (): TaskdError => new TaskdError(ErrorCode.CANCELLED, "the outbox's relay was closed");
