/**
 * All timers of one ownership, and their clocks. Each part of the owner asks for a set of timers, and fires it when its
 * turn comes in `Ownership.decide`. Only this folder deals with records that are read late, and with clocks that were set back.
 */

import { JumpDetector } from '../../../../../runtime/jump-detector.js';
import { type LogClock, remainingMs } from '../../tables/log/log-clock.js';
import { IndexedTimers, NamedTimers } from './timer-sets.js';

/** The clocks that a timer can follow. */
export const Follows = {
  /** `LogClock.monoMs`, for leases and the time limits of work. */
  MONO: 0,
  /** `LogClock.elapsedMs`, for delays. Setting a wall clock neither shortens nor prolongs them. */
  ELAPSED: 1,
  /** The owner's wall clock, for times that a user has named. */
  WALL: 2,
  /** The broker's time, as estimated at the takeover. For deadlines that began under an earlier owner. */
  LOG: 3,
} as const;
export type Follows = (typeof Follows)[keyof typeof Follows];

/**
 * A process that has just started may have read each batch late, so that its estimate of the broker's time is behind. For
 * this long, a better estimate moves the clock LOG forward.
 */
const correctMs = 5_000;
/** A smaller step of the wall clock doesn't count for `isWallSetBack`. */
const wallStepMs = 1_000;

/** What timers read of a shard's state. */
export interface LogTimes {
  readonly logClock: LogClock;
  readonly appendMs: number;
}

export class Timers {
  /** True if the last `observe` has found the wall clock set back. */
  isWallSetBack = false;
  /** The broker's time at the last `observe`. It is never ahead. */
  logMs = 0;
  readonly #log: LogTimes;
  readonly #sets: { readonly clock: Follows; readonly nextDueMs: () => number | undefined }[] = [];
  readonly #jumps = new JumpDetector(0, 0);
  #wallMs: number | undefined;
  #logAheadMs: number = Number.NEGATIVE_INFINITY;
  #correctUntilMs: number | undefined;
  #lookAgainMs: number = Number.POSITIVE_INFINITY;

  constructor(log: LogTimes) {
    this.#log = log;
  }

  /** Call this before each round of decisions. */
  observe(wallMs: number, monoMs: number): void {
    const { logClock, appendMs } = this.#log;
    logClock.monoMs = monoMs;
    const { elapsedMs, nowMs } = logClock;
    this.#wallMs = wallMs;
    this.#lookAgainMs = Number.POSITIVE_INFINITY;
    this.isWallSetBack = this.#jumps.observe(wallMs, monoMs) < -wallStepMs;
    // Each of the two estimates can be ahead.
    this.logMs = Math.max(appendMs, Math.min(nowMs, wallMs));
    this.#correctUntilMs ??= elapsedMs + correctMs;
    if (elapsedMs <= this.#correctUntilMs) this.#logAheadMs = Math.max(this.#logAheadMs, this.logMs - elapsedMs);
  }

  /** WALL is the time of the last `observe`. Until the first, WALL and LOG are the time of the latest record. */
  now(clock: Follows): number {
    const { logClock, appendMs } = this.#log;
    return this.#timeAt(clock, this.#wallMs ?? appendMs, logClock.monoMs);
  }

  #timeAt(clock: Follows, wallMs: number, monoMs: number): number {
    if (clock === Follows.MONO) return monoMs;
    if (clock === Follows.WALL) return wallMs;
    const elapsedMs = this.#log.logClock.elapsedAt(monoMs);
    if (clock === Follows.ELAPSED) return elapsedMs;
    return this.#wallMs === undefined ? this.#log.appendMs : elapsedMs + this.#logAheadMs;
  }

  /**
   * When a period that the log has recorded ends, by `clock`. What the latest record leaves of it counts from now, so a
   * late read can only prolong it. For periods that must not be prolonged, see deadline-timers.ts.
   */
  endOf(clock: Follows, sinceMs: number, untilMs: number): number {
    return this.now(clock) + remainingMs(sinceMs, untilMs, this.#log.appendMs);
  }

  /** Asks for another round of decisions within `delayMs`. The next round, whenever it comes, must ask again. */
  lookAgainIn(delayMs: number): void {
    this.#lookAgainMs = Math.min(this.#lookAgainMs, this.#log.logClock.elapsedMs + delayMs);
  }

  /** A new set of timers for rows or other indexes. */
  indexed(clock: Follows): IndexedTimers {
    const timers = new IndexedTimers(() => this.now(clock));
    this.#sets.push({ clock, nextDueMs: () => timers.nextDueMs() });
    return timers;
  }

  /** A new set of timers for things without an index. They follow ELAPSED. */
  named<Name extends string | number, T>(): NamedTimers<Name, T> {
    const timers = new NamedTimers<Name, T>(this.#log.logClock);
    this.#sets.push({ clock: Follows.ELAPSED, nextDueMs: () => timers.nextDueMs() });
    return timers;
  }

  /** The time until the next round of decisions is needed. Undefined if only input can make one necessary. */
  nextWakeMs(wallMs: number, monoMs: number): number | undefined {
    let waitMs = this.#lookAgainMs - this.#log.logClock.elapsedAt(monoMs);
    for (const { clock, nextDueMs } of this.#sets) {
      const dueMs = nextDueMs();
      if (dueMs !== undefined) waitMs = Math.min(waitMs, dueMs - this.#timeAt(clock, wallMs, monoMs));
    }
    return waitMs === Number.POSITIVE_INFINITY ? undefined : Math.max(0, waitMs);
  }
}
