import { type AwaitedRuns, callersAwaitedRuns, type Look } from '../../model/awaited-runs.js';
import type { Clock } from '../../runtime/clock.js';
import { orAfter } from '../../runtime/waiting.js';

/** After this long, `result` finds out whether a processor awaits it. That is too slow to do for each call. */
const longWaitMs = 1_000;
const no = (): boolean => false;

/**
 * Tells the processor that awaits a call of `runs.result`, if there is one, which run it waits for. Its worker uses that
 * to detect a slot deadlock: see model/awaited-runs.ts.
 * @internal
 */
export class AwaitingProcessor {
  readonly #clock: Clock;
  readonly #look: Look;
  #awaited: AwaitedRuns | undefined;

  constructor(clock: Clock, beganMs: number, look: Look) {
    this.#clock = clock;
    this.#look = look;
    if (clock.monotonicMs() - beganMs >= longWaitMs) this.#awaited = callersAwaitedRuns();
  }

  /** Records the wait for a poll, until `pollEnded`. Await this, because the processor is found in the stack trace. */
  async pollBegan(answer: Promise<unknown>): Promise<void> {
    if (this.#awaited === undefined) {
      const isSlow = orAfter(this.#clock, longWaitMs, answer.then(no, no), () => true);
      if (await isSlow) this.#awaited = callersAwaitedRuns();
    }
    this.#awaited?.pending.add(this.#look);
  }

  pollEnded(): void {
    this.#awaited?.pending.delete(this.#look);
  }

  /** A processor that calls `result` in a loop with a short timeout waits too. */
  timedOut(id: string): void {
    callersAwaitedRuns()?.asked(id, this.#look);
  }
}
