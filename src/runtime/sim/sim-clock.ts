import type { Clock, Timer } from '../clock.js';
import type { EventLoop } from './event-loop.js';
import type { SimIncarnation } from './sim-incarnation.js';

/** How far a simulated host's wall clock deviates from the true time. */
export interface WallClock {
  offsetMs: number;
  /** Clock drift, in parts per million. */
  driftPpm: number;
  /** The part of `offsetMs` that comes from suspensions of the host. */
  suspendedMs: number;
}

/** The wall clock at virtual time 0 (2026-01-01, UTC). */
export const worldEpochMs: number = 1_767_225_600_000;

/** The clocks of one simulated process. */
export class SimClock implements Clock {
  readonly breakMs: () => number;
  readonly #loop: EventLoop;
  readonly #owner: SimIncarnation;
  readonly #wall: WallClock;
  readonly #startMs: number;

  constructor(loop: EventLoop, owner: SimIncarnation, wall: WallClock, startMs: number, breakMs: () => number) {
    this.breakMs = breakMs;
    this.#loop = loop;
    this.#owner = owner;
    this.#wall = wall;
    this.#startMs = startMs;
  }

  monotonicMs(): number {
    return this.#startMs + this.#loop.nowMs;
  }

  wallMs(): number {
    const nowMs = this.#loop.nowMs;
    return Math.floor(worldEpochMs + nowMs + this.#wall.offsetMs + (nowMs * this.#wall.driftPpm) / 1_000_000);
  }

  suspendedMs(): number {
    return this.#wall.suspendedMs;
  }

  timer(delayMs: number, callback: () => void): Timer {
    // Behave like the real clock: round the due time up to a whole millisecond, and never fire within the current
    // millisecond.
    const { nowMs } = this.#loop;
    const dueMs = Math.max(Math.ceil(nowMs + delayMs), Math.floor(nowMs) + 1);
    return this.#loop.at(dueMs - nowMs, this.#owner, callback);
  }

  defer(callback: () => void): void {
    this.#owner.defer(callback);
  }
}
