import { assert } from './errors.js';

/** Upper end of a bucket divided by its lower end. */
const growth = 1.1;
/** Upper end of the first bucket. For milliseconds, that is one microsecond. */
const smallest = 0.001;
/** With values in milliseconds, the buckets reach up to almost ten hours. */
const buckets = 256;

/**
 * Percentiles of recent values. Each time the sum of all counts reaches `countMax`, all counts are halved. So a
 * percentile depends mostly on the last `countMax` values. The result is at most 10 % too high.
 */
export class DecayingHistogram {
  readonly #counts = new Float64Array(buckets);
  readonly #countMax: number;
  #count = 0;
  /** Result of the last `percentile` call; cleared by `record`. */
  #known: { readonly percent: number; readonly value: number } | undefined;

  constructor(countMax: number) {
    assert(countMax > 1, 'countMax of a histogram must be above 1');
    this.#countMax = countMax;
  }

  /** Decayed number of recorded values: grows by 1 per value, and is halved when it reaches `countMax`. */
  get count(): number {
    return this.#count;
  }

  record(value: number): void {
    const bucket = value <= smallest ? 0 : Math.ceil(Math.log(value / smallest) / Math.log(growth));
    this.#counts[Math.min(buckets - 1, bucket)]!++;
    this.#count++;
    this.#known = undefined;
    if (this.#count < this.#countMax) return;
    this.#count = 0;
    for (let i = 0; i < buckets; i++) {
      this.#counts[i]! /= 2;
      this.#count += this.#counts[i]!;
    }
  }

  /**
   * Returns a percentile, rounded up to the end of its bucket. For example, 99 % of the values are at most
   * `percentile(99)`. Returns 0 if there are no values.
   */
  percentile(percent: number): number {
    if (this.#known?.percent === percent) return this.#known.value;
    const value = this.#percentile(percent);
    this.#known = { percent, value };
    return value;
  }

  #percentile(percent: number): number {
    if (this.#count === 0) return 0;
    let left = (this.#count * percent) / 100;
    let bucket = 0;
    while (bucket < buckets - 1 && (left -= this.#counts[bucket]!) > 0) bucket++;
    return smallest * growth ** bucket;
  }
}
