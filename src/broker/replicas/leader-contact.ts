import type { Clock } from '../../runtime/clock.js';

/** After this long without a heartbeat, a follower no longer sends clients to its leader. */
const doubtMs = 300;

/** When this broker last had contact with the leading broker, and with the ones before it. */
export class LeaderContact {
  readonly #clock: Clock;
  #term = 0;
  #latestMs: number;
  #formerMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    // This broker may have followed a leader until its restart.
    this.#latestMs = this.#formerMs = clock.monotonicMs();
  }

  get isRecent(): boolean {
    return this.#clock.monotonicMs() - this.#latestMs < doubtMs;
  }

  /** Time since the last heartbeat of an earlier term that this broker has followed, or that another one has reported. */
  get formerSilentMs(): number {
    return this.#clock.monotonicMs() - this.#formerMs;
  }

  /** This broker has followed a heartbeat of `term`, or leads in it. */
  heard(term: number): void {
    if (term > this.#term) this.#formerMs = Math.max(this.#formerMs, this.#latestMs);
    this.#term = term;
    this.#latestMs = this.#clock.monotonicMs();
  }

  /** Another broker has reported its `formerSilentMs`. */
  reported(silentMs: number): void {
    this.#formerMs = Math.max(this.#formerMs, this.#clock.monotonicMs() - silentMs);
  }
}
