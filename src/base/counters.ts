/**
 * Metrics are plain number fields, so that hot code only needs `counters.framesIn++`. A `MetricSet` gives these fields
 * names, and reads their values when the metrics are requested.
 */

export type MetricKind = 'counter' | 'gauge';

export interface Metric {
  /** Prometheus name without the `taskd_` prefix, such as `rpc_frames_in_total`. */
  readonly name: string;
  readonly help: string;
  readonly kind: MetricKind;
  readonly labels: Readonly<Record<string, string>>;
  /** Returns the current value. */
  readonly read: () => number;
}

/**
 * A metric with a varying set of rows, one per combination of labels. The code that registers the family must limit the
 * number of rows.
 */
export interface MetricFamily {
  readonly name: string;
  readonly help: string;
  readonly kind: MetricKind | 'histogram';
  readonly read: () => Iterable<MetricRow>;
}

export interface MetricRow {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
  /** Only for histograms: the suffix of the metric's name, which is `_bucket`, `_sum` or `_count`. */
  readonly suffix?: string;
  /** Only for rows with the suffix `_bucket`: the bucket's upper bound. */
  readonly le?: string;
}

/**
 * A gauge with one row per label value, for example one per consumer group. Rows may appear and disappear. The code
 * that registers the family must limit their number.
 */
export interface GaugeFamily {
  readonly name: string;
  readonly help: string;
  /** The label that distinguishes the rows. */
  readonly label: string;
  /** Returns the current rows: pairs of a label value and the gauge's reading. */
  readonly read: () => Iterable<readonly [string, number]>;
}

/** The metrics of one process. Each component registers its own. */
export class MetricSet {
  readonly #metrics: Metric[] = [];
  readonly #families: MetricFamily[] = [];
  readonly #included: (() => MetricSet)[] = [];

  counter(name: string, help: string, read: () => number, labels: Record<string, string> = {}): void {
    this.#metrics.push({ name, help, kind: 'counter', labels, read });
  }

  gauge(name: string, help: string, read: () => number, labels: Record<string, string> = {}): void {
    this.#metrics.push({ name, help, kind: 'gauge', labels, read });
  }

  family(family: MetricFamily): void {
    this.#families.push(family);
  }

  gauges({ name, help, label, read }: GaugeFamily): void {
    const rows = (): MetricRow[] => Array.from(read(), ([row, value]) => ({ labels: { [label]: row }, value }));
    this.family({ name, help, kind: 'gauge', read: rows });
  }

  /**
   * Adds the metrics of a component that can be replaced at run time. `read` is called each time the metrics are
   * requested, and returns the `MetricSet` of the current component.
   */
  include(read: () => MetricSet): void {
    this.#included.push(read);
  }

  all(): readonly Metric[] {
    return [...this.#metrics, ...this.#included.flatMap((read) => read().all())];
  }

  families(): readonly MetricFamily[] {
    return [...this.#families, ...this.#included.flatMap((read) => read().families())];
  }
}
