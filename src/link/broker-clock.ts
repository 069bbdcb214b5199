import type { Clock } from '../runtime/clock.js';

/** A point in time, read from both the wall clock and the monotonic clock of this process. */
export interface Moment {
  readonly wallMs: number;
  readonly monoMs: number;
  /** See `Clock.suspendedMs`. */
  readonly suspendedMs: number;
}

interface Sample {
  /** The broker's time, minus the suspensions of this host until then. */
  readonly brokerMs: number;
  readonly monoMs: number;
  /** Uncertainty of `monoMs` in either direction: half the round-trip time. */
  readonly errorMs: number;
}

/** Clock skew up to this value is ignored. */
const agreeMs = 20;
/**
 * Skew above this value means that one of the clocks is wrong and could be corrected at any moment. With such a skew, a
 * sample of the broker's time is trusted only for `freshMs`.
 */
const doubtMs = 1_000;
/** If the brokers' clock is ahead by more than this, `delayFrom` trusts the local clock instead. */
const aheadMsMax = 2 * 3_600_000;
/** How long a reading of the broker's time stays valid when the skew exceeds `doubtMs`. */
const freshMs = 500;
/** How long a reading stays valid for new delays if the clocks agreed. The broker's clock may have jumped since. */
const oldMs = 2_000;

/**
 * Estimates the brokers' clock from their responses. A client sends timestamps to brokers: when a delayed record is
 * due, or from which time a consumer wants to read. Brokers interpret these timestamps by their own clock. So if the
 * local clock disagrees, the client computes them from this estimate.
 */
export class BrokerClock {
  readonly #clock: Clock;
  #sample: Sample | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  now(): Moment {
    return {
      wallMs: this.#clock.wallMs(),
      monoMs: this.#clock.monotonicMs(),
      suspendedMs: this.#clock.suspendedMs?.() ?? 0,
    };
  }

  /**
   * Records `timeMs`, the broker's time in a response that has just arrived. `askedMs` is the local monotonic time at
   * which the request was sent.
   */
  heard(timeMs: number, askedMs: number): void {
    const { monoMs: nowMs, suspendedMs } = this.now();
    const brokerMs = timeMs - suspendedMs;
    const errorMs = (nowMs - askedMs) / 2;
    const monoMs = askedMs + errorMs;
    const known = this.#sample;
    const isSame =
      known !== undefined &&
      Math.abs(known.brokerMs + monoMs - known.monoMs - brokerMs) <= errorMs + known.errorMs + agreeMs;
    // If both samples agree, keep the one with the shorter round trip, because it is more accurate. If they disagree,
    // the broker's clock has jumped, so use the new sample.
    if (isSame && known.errorMs <= errorMs)
      this.#sample = { ...known, brokerMs: known.brokerMs + monoMs - known.monoMs, monoMs };
    else this.#sample = { brokerMs, monoMs, errorMs };
  }

  /**
   * True if the caller should get a new sample of the broker's time: the skew exceeds `doubtMs`, and the last sample is
   * older than `freshMs`.
   */
  get isDoubtful(): boolean {
    const now = this.now();
    if (this.#sample === undefined || now.monoMs - this.#sample.monoMs <= freshMs) return false;
    return Math.abs(this.at(now) - now.wallMs) > doubtMs;
  }

  get isOld(): boolean {
    return this.#sample !== undefined && this.#clock.monotonicMs() - this.#sample.monoMs > oldMs;
  }

  /** Converts a moment to the brokers' time. Returns `wallMs` unchanged if the clocks agree. */
  at({ wallMs, monoMs, suspendedMs }: Moment): number {
    if (this.#sample === undefined) return wallMs;
    const { brokerMs, errorMs, monoMs: heardMs } = this.#sample;
    const atMs = Math.floor(brokerMs + suspendedMs + monoMs - heardMs);
    return Math.abs(atMs - wallMs) <= errorMs + agreeMs ? wallMs : atMs;
  }

  /**
   * Returns the timestamp to which a record's delay is added. Normally this is `moment` in broker time.
   *
   * If the brokers' clock is more than `aheadMsMax` ahead, returns local time instead. This protects against a broker's
   * clock that is, say, years ahead. If a due time were based on that clock, and the clock were then corrected, the
   * record would wait for years.
   */
  delayFrom(moment: Moment): number {
    const atMs = this.at(moment);
    return atMs - moment.wallMs > aheadMsMax ? moment.wallMs : atMs;
  }
}
