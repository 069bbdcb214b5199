import type { MetricRow, MetricSet } from '../../../base/counters.js';

const boundsMs = [1, 2, 5, 10, 20, 50, 100, 1_000, 10_000] as const;

/** A histogram of how late delayed records were delivered. */
export class Lateness {
  readonly #counts: number[] = new Array(boundsMs.length + 1).fill(0);
  #sumMs = 0;
  #count = 0;

  get count(): number {
    return this.#count;
  }

  add(lateMs: number): void {
    let at = 0;
    while (at < boundsMs.length && lateMs > boundsMs[at]!) at++;
    this.#counts[at]!++;
    this.#sumMs += Math.max(0, lateMs);
    this.#count++;
  }

  /** Number of records that were at most `boundsMs[index]` late. */
  #within(index: number): number {
    let sum = 0;
    for (let i = 0; i <= index; i++) sum += this.#counts[i]!;
    return sum;
  }

  register(metrics: MetricSet): void {
    const help = 'Time by which delayed records were delivered late';
    metrics.family({ name: 'delay_late_seconds', help, kind: 'histogram', read: () => this.#rows() });
  }

  #rows(): MetricRow[] {
    const labels = {};
    const bounds = [...boundsMs.map((ms) => String(ms / 1_000)), '+Inf'];
    return [
      ...bounds.map((le, index) => ({ labels, suffix: '_bucket', le, value: this.#within(index) })),
      { labels, suffix: '_sum', value: this.#sumMs / 1_000 },
      { labels, suffix: '_count', value: this.#count },
    ];
  }
}
