import type { Clock } from '../runtime/clock.js';

/** A point in time, read from both the wall clock and the monotonic clock of this process. */
export interface Moment {
  readonly wallMs: number;
  readonly monoMs: number;
}

interface Sample {
  readonly brokerMs: number;
  readonly monoMs: number;
  /** Uncertainty of `monoMs` in either direction: half the round-trip time. */
  readonly errorMs: number;
}

/** Clock skew up to this value is ignored. */
const agreeMs = 20;
/**
 * Skew above this value means that one of the clocks is wrong and may be corrected at any moment. The broker's time
 * must then be sampled again.
 */
const doubtMs = 1_000;
/** If the brokers' clock is ahead by more than this, `delayFrom` trusts the local clock instead. */
const aheadMsMax = 2 * 3_600_000;
/** How long a reading of the broker's time stays valid when the skew exceeds `doubtMs`. */
const freshMs = 500;

/**
 * Estimates the brokers' clock from their responses. Brokers evaluate the start times of consumers and the due times of
 * delayed records against their own clock, so the client uses this estimate when the local clock disagrees.
 */
export class BrokerClock {
  readonly #clock: Clock;
  #sample: Sample | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  now(): Moment {
    return { wallMs: this.#clock.wallMs(), monoMs: this.#clock.monotonicMs() };
  }

  /**
   * Records the broker's time from the response to a request sent at `askedMs` (monotonic). Older brokers don't send
   * `brokerMs`.
   */
  heard(brokerMs: number | null | undefined, askedMs: number): void {
    if (!brokerMs) return;
    const nowMs = this.#clock.monotonicMs();
    const errorMs = (nowMs - askedMs) / 2;
    const monoMs = askedMs + errorMs;
    const known = this.#sample;
    const isSame =
      known !== undefined &&
      Math.abs(known.brokerMs + monoMs - known.monoMs - brokerMs) <= errorMs + known.errorMs + agreeMs;
    // Keep the sample with the shorter round trip, which is more accurate, unless the broker's clock has jumped.
    if (isSame && known.errorMs <= errorMs)
      this.#sample = { ...known, brokerMs: known.brokerMs + monoMs - known.monoMs, monoMs };
    else this.#sample = { brokerMs, monoMs, errorMs };
  }

  /** True if the skew exceeds `doubtMs` and the last sample is older than `freshMs`. */
  get isDoubtful(): boolean {
    const now = this.now();
    if (this.#sample === undefined || now.monoMs - this.#sample.monoMs <= freshMs) return false;
    return Math.abs(this.at(now) - now.wallMs) > doubtMs;
  }

  /** Converts a moment to the brokers' time. Returns `wallMs` unchanged if the clocks agree. */
  at({ wallMs, monoMs }: Moment): number {
    if (this.#sample === undefined) return wallMs;
    const { brokerMs, errorMs, monoMs: heardMs } = this.#sample;
    const atMs = Math.floor(brokerMs + monoMs - heardMs);
    return Math.abs(atMs - wallMs) <= errorMs + agreeMs ? wallMs : atMs;
  }

  /**
   * Returns the timestamp to which a record's delay is added. Normally this is `moment` in broker time.
   *
   * If the brokers' clock is more than `aheadMsMax` ahead, local time is used instead. With broker time, if that
   * clock were years ahead and then corrected, the record's due time would still be years away.
   */
  delayFrom(moment: Moment): number {
    const atMs = this.at(moment);
    return atMs - moment.wallMs > aheadMsMax ? moment.wallMs : atMs;
  }
}
