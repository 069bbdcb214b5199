/**
 * Produces Raft's ticks with few wake-ups of the process. A tick is due every `tickMs`, but an idle broker doesn't wake
 * for each one. It performs the due ticks together, when its timer fires or a frame arrives.
 *
 * Call `catchUp` before each frame is processed. A tick that was due before a heartbeat then never counts as time after
 * that heartbeat. The leader's lease depends on this: a follower ignores vote requests for a number of ticks.
 */
import { tickMs } from '../../raft/raft.js';
import type { Clock, Timer } from '../../runtime/clock.js';

/** If the timer is late by more than this, assume that the process was paused. */
const lateMs = 200;

export class Ticks {
  readonly #clock: Clock;
  readonly #tick: (isLate: boolean) => void;
  readonly #ticksToSleep: () => number;
  #timer: Timer | undefined;
  /** When the last performed tick was due. */
  #tickedMs = 0;
  #wakeMs = 0;

  /** `ticksToSleep` returns for how many ticks the timer may be set. After a pause, there is one tick with `isLate`. */
  constructor(clock: Clock, tick: (isLate: boolean) => void, ticksToSleep: () => number) {
    this.#clock = clock;
    this.#tick = tick;
    this.#ticksToSleep = ticksToSleep;
  }

  get isRunning(): boolean {
    return this.#timer !== undefined;
  }

  start(): void {
    this.#arm(1);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Call this after a frame was processed. Shortens the sleep if the broker is no longer idle. */
  review(): void {
    if (!this.isRunning || this.#wakeMs <= this.#tickedMs + tickMs || this.#ticksToSleep() > 1) return;
    this.#timer!.cancel();
    this.#arm(1);
  }

  /** Performs the ticks that are due. */
  catchUp(): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.isRunning && nowMs - this.#wakeMs > lateMs) {
      this.#tickedMs = this.#wakeMs = nowMs;
      this.#tick(true);
    }
    while (this.isRunning && this.#tickedMs + tickMs <= Math.min(nowMs, this.#wakeMs)) {
      this.#tickedMs += tickMs;
      this.#tick(false);
    }
  }

  /** Counts from now. So Raft's time runs slower while the process is overloaded, and no timeout expires too soon. */
  #arm(ticks: number): void {
    this.#tickedMs = Math.ceil(this.#clock.monotonicMs());
    this.#wakeMs = this.#tickedMs + ticks * tickMs;
    this.#timer = this.#clock.timer(this.#wakeMs - this.#clock.monotonicMs(), () => {
      this.catchUp();
      if (this.isRunning) this.#arm(this.#ticksToSleep());
    });
  }
}
