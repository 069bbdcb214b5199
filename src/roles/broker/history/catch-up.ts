import { notReady, type TaskdError } from '../../../base/errors.js';
import type { Clock } from '../../../runtime/clock.js';
import { failAfter } from '../../../runtime/waiting.js';

const waitMsMax = 5_000;

interface Waiter {
  readonly sinceMs: number;
  readonly settle: (trouble?: TaskdError) => void;
}

/**
 * The reads that wait until the history has seen the end of its topic. An erasure counts as done when its record is
 * stored, so a read that begins later must obey that record, also on another scheduler that reads it from Kafka.
 */
export class CatchUp {
  readonly #clock: Clock;
  readonly #poke: () => void;
  readonly #waiters = new Set<Waiter>();

  /** `poke` makes the reader check the end of the topic. */
  constructor(clock: Clock, poke: () => void) {
    this.#clock = clock;
    this.#poke = poke;
  }

  /** Resolves with undefined once the reader has all records from before this call, or with the reason why it can't. */
  wait(): Promise<TaskdError | undefined> {
    let waiter: Waiter;
    const settled = new Promise<TaskdError | undefined>((settle) => {
      waiter = { sinceMs: this.#clock.monotonicMs(), settle };
      this.#waiters.add(waiter);
    });
    this.#poke();
    return failAfter(this.#clock, waitMsMax, settled, () => {
      this.#waiters.delete(waiter);
      return notReady(`the history has not read its latest records within ${waitMsMax / 1_000} s: try again`, 1_000);
    });
  }

  /** See `LogReader.caughtUp`. */
  reached(beganMs: number): void {
    for (const waiter of this.#waiters) if (waiter.sinceMs <= beganMs && this.#waiters.delete(waiter)) waiter.settle();
    if (this.#waiters.size > 0) this.#poke();
  }

  fail(trouble: TaskdError): void {
    for (const { settle } of this.#waiters) settle(trouble);
    this.#waiters.clear();
  }
}
