/** How often `tick` must be called. */
export const tickMs = 500;
/** If an input is late by more than this, the process was paused. */
const slackMs = 500;

/**
 * Live time: a clock that stands still while this process is paused. Inputs normally arrive at least every `tickMs`,
 * because each tick is an input. A much longer gap therefore means that the process was paused. All deadlines use live
 * time, so a pause extends each of them (rule `lateComp`).
 */
export class LiveTime {
  #inputMs: number;
  #skippedMs = 0;
  #skippedBeforeMs = 0;
  #resumedMs = Number.NEGATIVE_INFINITY;

  constructor(nowMs: number) {
    this.#inputMs = nowMs;
  }

  /** Notes the time of an input (monotonic ms). Returns the length of the pause before it, or 0. */
  observe(nowMs: number): number {
    const lateMs = nowMs - this.#inputMs - tickMs;
    if (nowMs > this.#inputMs) this.#inputMs = nowMs;
    if (lateMs <= slackMs) return 0;
    this.#skippedBeforeMs = this.#skippedMs;
    this.#skippedMs += lateMs;
    this.#resumedMs = this.nowMs;
    return lateMs;
  }

  /** Live time of the last input. */
  get nowMs(): number {
    return this.#inputMs - this.#skippedMs;
  }

  /** Real time of the last input. */
  get realMs(): number {
    return this.#inputMs;
  }

  /** Total length of all pauses. */
  get skippedMs(): number {
    return this.#skippedMs;
  }

  /** Total length of all pauses before the latest one. */
  get skippedBeforeMs(): number {
    return this.#skippedBeforeMs;
  }

  /** Live time at the end of the latest pause. */
  get resumedMs(): number {
    return this.#resumedMs;
  }
}
