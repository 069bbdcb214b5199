/**
 * Decides which suspect partition may handle a record next (see `crash-guard.ts`). A crash ends all consumers of a
 * process, so they share one `Examination`. While there are suspects, only their records are handled, one at a time.
 *
 * A crash can make all partitions suspects. So they take turns record by record, and their time limits run
 * concurrently. If the time ends before a suspect's turn, its count of crashes keeps growing, which gives it an earlier
 * turn after the next crash.
 */

import { sharedValue } from '../../base/package-copies.js';
import type { Clock } from '../../runtime/clock.js';
import { NodeProcess } from '../../runtime/node/node-process.js';
import type { Process } from '../../runtime/process.js';
import type { Runtime } from '../../runtime/runtime.js';
import { elapse } from '../../runtime/waiting.js';

/** A consumer that takes part in examinations. */
export interface Examined {
  /** While reserved, the consumer starts handlers only through `Suspect.handleOne`. */
  setReserved(isReserved: boolean): void;
  hasRunningHandlers(): boolean;
}

/** A partition whose consumers have crashed repeatedly. */
export interface Suspect {
  readonly consumer: Examined;
  /** Suspects with a higher rank get their first turn earlier. */
  readonly rank: number;
  /** True if the partition has no more records that could have caused the crashes. */
  hasNoRecordsLeft(): boolean;
  /** True if `handleOne` would start a handler. */
  isReady(): boolean;
  /** Handles the next record. Resolves with false if the partition's examination can't continue. */
  handleOne(): Promise<boolean>;
}

interface Turn {
  readonly suspect: Suspect;
  /** The suspect's rank for its first turn, and 0 for later turns. */
  readonly rank: number;
  /** Number of records that may still be examined. */
  readonly left: number;
  /** When the partition became a suspect. */
  readonly beganMs: number;
  /** When the suspect began to wait for this turn. */
  readonly queuedMs: number;
}

/** A suspect starts no record after this time. Also the time limit for each of its records and commits. */
export const examinationMs = 30_000;
/** How often to check whether a record is ready or has ended. */
export const lookMs = 5;
/** A suspect gets no more turns after this many records. */
const examinedMax = 100;
/** A suspect gets no more turns if no record is ready for this long. */
const quietMs = 2_000;
/** With several consumers, the first turn waits this long, so that the others can add their suspects. */
const gatherMs = 1_000;
/** How long a suspect waits for the handlers of other consumers. Otherwise slow ones could take all of its time. */
const othersMs = 10_000;

/** For simulated processes. The real one has one examination for all copies of this library. */
const examinations = new WeakMap<Process, Examination>();

export class Examination {
  readonly #clock: Clock;
  readonly #consumers = new Set<Examined>();
  /** The next turns, in order. Does not include the turn that is running. */
  readonly #turns: Turn[] = [];
  #isRunning = false;

  private constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The examination that all consumers of this process share. */
  static of({ process, clock }: Runtime): Examination {
    if (process instanceof NodeProcess) return sharedValue('examination', new Examination(clock));
    if (!examinations.has(process)) examinations.set(process, new Examination(clock));
    return examinations.get(process)!;
  }

  join(consumer: Examined): void {
    this.#consumers.add(consumer);
    if (this.#isRunning) consumer.setReserved(true);
  }

  leave(consumer: Examined): void {
    this.#consumers.delete(consumer);
  }

  add(suspect: Suspect): void {
    const { rank } = suspect;
    const nowMs = this.#clock.monotonicMs();
    const at = this.#turns.findLastIndex((each) => each.rank >= rank) + 1;
    this.#turns.splice(at, 0, { suspect, rank, left: examinedMax, beganMs: nowMs, queuedMs: nowMs });
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    this.#setRunning(true);
    await elapse(this.#clock, this.#consumers.size > 1 ? gatherMs : lookMs);
    for (let turn = this.#turns[0]; turn !== undefined; turn = this.#turns[0]) {
      if (this.#isOver(turn)) this.#turns.shift();
      else if (this.#mayStart(turn)) {
        this.#turns.shift();
        // Ignore a failure to commit a note. The next consumer will examine the partition.
        if (await turn.suspect.handleOne().catch(() => false))
          this.#turns.push({ ...turn, rank: 0, left: turn.left - 1, queuedMs: this.#clock.monotonicMs() });
      } else await elapse(this.#clock, lookMs);
    }
    this.#setRunning(false);
  }

  #setRunning(isRunning: boolean): void {
    this.#isRunning = isRunning;
    for (const consumer of this.#consumers) consumer.setReserved(isRunning);
  }

  #isOver({ suspect, left, beganMs, queuedMs }: Turn): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (left === 0 || nowMs >= beganMs + examinationMs || suspect.hasNoRecordsLeft()) return true;
    return nowMs >= queuedMs + quietMs && !suspect.consumer.hasRunningHandlers() && !suspect.isReady();
  }

  #mayStart({ suspect, queuedMs }: Turn): boolean {
    if (!suspect.isReady()) return false;
    if (this.#clock.monotonicMs() >= queuedMs + othersMs) return true;
    return ![...this.#consumers].some((consumer) => consumer.hasRunningHandlers());
  }
}
