import { ErrorCode, TaskdError } from '../../base/errors.js';
import { thrownLine } from '../../base/user-code.js';
import type { Clock } from '../../runtime/clock.js';
import { failAfter } from '../../runtime/waiting.js';
import type { ManagedProcessor } from './processor.js';

/** How long a worker waits for the `close` of one processor. */
const closeMsMax = 10_000;

export type Lifecycle = Pick<ManagedProcessor, 'start' | 'close'>;

type Trouble = (error: unknown, message: string, fields: object) => void;

/** Starts a worker's managed processors in order. Closes the started ones in reverse order. */
export class ManagedProcessors {
  readonly #clock: Clock;
  readonly #names: ReadonlyMap<Lifecycle, string>;
  readonly #trouble: Trouble;
  readonly #started: Lifecycle[] = [];
  #isClosed = false;

  /** `names` maps each processor to its name. `trouble` is called if a processor's `close` fails or takes too long. */
  constructor(clock: Clock, names: ReadonlyMap<Lifecycle, string>, trouble: Trouble) {
    this.#clock = clock;
    this.#names = names;
    this.#trouble = trouble;
  }

  /** Starts the processors one by one. If one can't start, closes the earlier ones and rejects with NOT_READY. */
  async start(): Promise<void> {
    for (const [processor, name] of this.#names) {
      try {
        await processor.start?.();
      } catch (cause) {
        await this.close();
        const message = `processor "${name}" could not start (${thrownLine(cause)}): fix the problem, then create a new worker`;
        throw new TaskdError(ErrorCode.NOT_READY, message, { cause });
      }
      // The worker may have stopped while this processor was starting.
      if (this.#isClosed) return this.#close(processor);
      this.#started.push(processor);
    }
  }

  /**
   * Closes the started processors. Never rejects. Doesn't wait for a processor that is still starting: `start` closes
   * that one once it has started.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const processor of this.#started.splice(0).reverse()) await this.#close(processor);
  }

  async #close(processor: Lifecycle): Promise<void> {
    try {
      await timeLimit(this.#clock, closeMsMax, 'close', processor.close?.());
    } catch (error) {
      this.#trouble(error, 'a processor could not be closed', { processor: this.#names.get(processor) });
    }
  }
}

/** Waits for `work`. Rejects with DEADLINE if that takes over `limitMs`. `what` names the work in the error message. */
export async function timeLimit<T>(clock: Clock, limitMs: number, what: string, work: T | Promise<T>): Promise<T> {
  const late = (): Error => new TaskdError(ErrorCode.DEADLINE, `${what} did not end within ${limitMs} ms`);
  return failAfter(clock, limitMs, Promise.resolve(work), late);
}
