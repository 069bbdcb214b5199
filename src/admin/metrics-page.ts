import type { Histogram } from 'node:perf_hooks';
import { Counter, collectDefaultMetrics, Gauge, Registry } from 'prom-client';
import type { Metric, MetricSet } from '../base/counters.js';
import type { LoopDelays } from './loop-delays.js';
import { familyText } from './metric-text.js';

/** prom-client's monitor of the event loop can't be turned off, but with this interval it sleeps for weeks. */
const neverMs = 0x7fff_ffff;

/** The gauges `nodejs_eventloop_lag_NAME_seconds`. */
const delayFigures: readonly (readonly [name: string, help: string, read: (samples: Histogram) => number])[] = [
  ['min', 'The minimum recorded event loop delay.', ({ min }) => min],
  ['max', 'The maximum recorded event loop delay.', ({ max }) => max],
  ['mean', 'The mean of the recorded event loop delays.', ({ mean }) => mean],
  ['stddev', 'The standard deviation of the recorded event loop delays.', ({ stddev }) => stddev],
  ['p50', 'The 50th percentile of the recorded event loop delays.', (samples) => samples.percentile(50)],
  ['p90', 'The 90th percentile of the recorded event loop delays.', (samples) => samples.percentile(90)],
  ['p99', 'The 99th percentile of the recorded event loop delays.', (samples) => samples.percentile(99)],
];

/** The text of `/metrics`: prom-client's metrics of the process, and taskd's own. */
export class MetricsPage {
  readonly #registry: Registry = new Registry();
  readonly #metrics: MetricSet;
  readonly #delays: LoopDelays;
  readonly #delayGauges: readonly Gauge[];
  /** The metrics that were added to prom-client's registry. */
  #shown: readonly Metric[] = [];

  constructor(metrics: MetricSet, delays: LoopDelays) {
    const registry = this.#registry;
    this.#metrics = metrics;
    this.#delays = delays;
    // prom-client counts CPU time only from here on.
    const { user, system } = process.cpuUsage();
    collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: neverMs });
    for (const [name, usedUs] of Object.entries({ cpu_user: user, cpu_system: system, cpu: user + system })) {
      (registry.getSingleMetric(`process_${name}_seconds_total`) as Counter).inc(usedUs / 1e6);
    }
    this.#delayGauges = delayFigures.map(([figure, help]) => {
      const name = `nodejs_eventloop_lag_${figure}_seconds`;
      registry.removeSingleMetric(name);
      return new Gauge({ name, help, registers: [registry] });
    });
  }

  get contentType(): string {
    return this.#registry.contentType;
  }

  async read(): Promise<Buffer[]> {
    this.#delays.take((samples) => {
      for (const [i, [, , read]] of delayFigures.entries()) this.#delayGauges[i]!.set(read(samples) / 1e9);
    });
    // Roles add metrics while they start, and a broker's metrics come and go with its leadership.
    const all = this.#metrics.all();
    if (all.length !== this.#shown.length || all.some((metric, i) => metric !== this.#shown[i])) this.#show(all);
    const parts: Buffer[] = [Buffer.from(await this.#registry.metrics())];
    for (const family of this.#metrics.families()) parts.push(...familyText(family));
    return parts;
  }

  #show(all: readonly Metric[]): void {
    for (const { name } of this.#shown) this.#registry.removeSingleMetric(`taskd_${name}`);
    this.#shown = all;
    const byName = new Map<string, Metric[]>();
    for (const metric of all) {
      const name = `taskd_${metric.name}`;
      const same = byName.get(name);
      if (same === undefined) byName.set(name, [metric]);
      else same.push(metric);
    }
    for (const [name, same] of byName) {
      const first = same[0]!;
      const common = {
        name,
        help: first.help,
        labelNames: [...new Set(same.flatMap((metric) => Object.keys(metric.labels)))],
        registers: [this.#registry],
      };
      if (first.kind === 'gauge') {
        const gauge: Gauge = new Gauge({
          ...common,
          collect() {
            for (const metric of same) gauge.set(metric.labels, metric.read());
          },
        });
      } else {
        const counter: Counter = new Counter({
          ...common,
          collect() {
            counter.reset();
            for (const metric of same) counter.inc(metric.labels, metric.read());
          },
        });
      }
    }
  }
}
