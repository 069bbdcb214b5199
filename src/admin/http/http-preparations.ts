import type { Clock } from '../../runtime/clock.js';
import { wokenWithin } from '../../runtime/waiting.js';
import type { Asked, Prepare, Prepared } from '../../worker/preparer.js';

/** The answers to this many requests fit into one body. */
export const preparationsMax = 32;
/** After this time, the owner asks again. */
const keptMs = 60_000;
const returned: Prepared = { isReturned: true };

export interface HttpPreparation extends Asked {
  readonly id: number;
}

interface Open extends HttpPreparation {
  readonly askedMs: number;
  answer(prepared: Prepared): void;
}

/**
 * Holds the owner's requests for computed settings until an HTTP worker has answered them. Each poll gets the oldest open
 * requests, also those that an earlier poll has got, so a lost response needs no repair.
 */
export class HttpPreparations {
  readonly #clock: Clock;
  readonly #open = new Map<number, Open>();
  #lastId = 0;
  #endPoll: (() => void) | undefined;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  readonly prepare: Prepare = ({ processor, arguments: bytes, defaults = null, settings }, signal) => {
    if (this.#isClosed || signal.aborted) return returned;
    const askedMs = this.#clock.monotonicMs();
    // Without this, the requests for a worker that never polls would pile up.
    for (const open of this.#open.values()) {
      if (askedMs - open.askedMs < keptMs) break;
      open.answer(returned);
    }
    return new Promise((resolve) => {
      const id = ++this.#lastId;
      const giveBack = (): void => answer(returned);
      const answer = (prepared: Prepared): void => {
        this.#open.delete(id);
        signal.removeEventListener('abort', giveBack);
        resolve(prepared);
      };
      signal.addEventListener('abort', giveBack);
      this.#open.set(id, { id, processor, arguments: bytes, defaults, settings, askedMs, answer });
      this.#endPoll?.();
    });
  };

  /** Ignores a request that has ended. `answerFor` gets the name of its task. */
  answer(id: number, answerFor: (processor: string) => Prepared): void {
    const open = this.#open.get(id);
    open?.answer(answerFor(open.processor));
  }

  /** Resolves when there are open requests, after `waitMs`, at `gone`, or when a newer poll replaces this one. */
  async poll(waitMs: number, gone: AbortSignal): Promise<HttpPreparation[]> {
    this.#endPoll?.();
    let end = (): void => {};
    await wokenWithin(this.#clock, waitMs, (wake) => {
      this.#endPoll = end = wake;
      gone.addEventListener('abort', end, { once: true });
      if (gone.aborted || this.#isClosed || this.#open.size > 0) end();
    });
    gone.removeEventListener('abort', end);
    if (this.#endPoll !== end) return [];
    this.#endPoll = undefined;
    return [...this.#open.values()].slice(0, preparationsMax);
  }

  /** Returns the open requests and all later ones, so that other workers get them. */
  close(): void {
    this.#isClosed = true;
    for (const open of this.#open.values()) open.answer(returned);
    this.#endPoll?.();
  }
}
