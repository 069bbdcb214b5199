/**
 * Tells whether earlier executions of a run have already passed the place at which its code now is. That place is known
 * by the outcomes that the code has got. An earlier execution was there too if it stored something after these outcomes,
 * or was suspended after them.
 */
import type { JournalStart } from './journal-link.js';

/** What `Trail` uses of a slot. */
export interface Mark {
  /** The index of its first entry. Infinite if it has none. */
  readonly firstIndex: number;
  /** 0 until the processor asks for it. */
  readonly askNumber: number;
}

export class Trail {
  readonly #start: JournalStart;
  /** The index of the last entry that an earlier execution has stored. */
  #lastStored = -1;
  /** The highest place in the journal of the outcomes that were handed out, for what earlier executions began. */
  #place = -1;
  /** True if the latest outcome belongs to something that this execution has begun. */
  #isOnNewWork = false;
  /** The number of requests at the latest outcome. */
  #asksBefore = 0;

  constructor(start: JournalStart) {
    this.#start = start;
  }

  /** Call this for each entry that a worker has stored. */
  stored(index: number): void {
    if (index < this.#start.length) this.#lastStored = index;
  }

  handed({ firstIndex }: Mark, place: number, asks: number): void {
    this.#asksBefore = asks;
    this.#isOnNewWork = firstIndex >= this.#start.length;
    if (!this.#isOnNewWork) this.#place = Math.max(this.#place, place);
  }

  /** True if the code repeats what it has done before. `isPrompt`: it has done no slow work since its latest outcome. */
  isRepeating(marks: Iterable<Mark>, isPrompt: boolean): boolean {
    if (this.#isOnNewWork) return false;
    if (!isPrompt && this.#start.busyMs) return this.hasPassed(marks, isPrompt);
    return this.#lastStored > this.#place || this.#wasSuspendedLater(isPrompt);
  }

  /**
   * Like `isRepeating`, but holds when the code has new steps, and ignores steps that were already under way. Their
   * entries don't show that the code came this far.
   */
  hasPassed(marks: Iterable<Mark>, isPrompt: boolean): boolean {
    if (!this.#isOnNewWork && this.#wasSuspendedLater(isPrompt)) return true;
    for (const { firstIndex, askNumber } of marks) {
      const isAhead = askNumber === 0 || (isPrompt && askNumber > this.#asksBefore);
      if (isAhead && firstIndex > this.#place && firstIndex < this.#start.length) return true;
    }
    return false;
  }

  /** Code that works outside steps may have been suspended before the end of that work. */
  #wasSuspendedLater(isPrompt: boolean): boolean {
    const { seenEntries = 0, busyMs = 0 } = this.#start;
    return seenEntries > Math.max(0, this.#place) && (isPrompt || busyMs === 0);
  }
}
