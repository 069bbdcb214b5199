import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { Worker } from '../../../src/worker/worker.js';
import { Histogram } from '../../bench/histogram.js';

const app = 'good';
const submitMs = 20;
const connectMs = 1_000;

/**
 * Submits 50 runs a second and executes them. Each second, it also opens a new connection, like a program that starts.
 */
export class GoodClient {
  readonly #servers: string;
  readonly #client: TaskdClient;
  readonly #worker: Worker;
  readonly #timers: NodeJS.Timeout[];
  readonly #unfinished = new Set<Promise<void>>();
  #times = new Histogram();
  #failures: string[] = [];

  private constructor(servers: string) {
    this.#servers = servers;
    this.#client = new TaskdClient({ servers, runtime: nodeRuntime(silentLogger) });
    this.#worker = new Worker({ servers, app, processors: { work: () => 'done' }, logger: silentLogger });
    this.#timers = [
      setInterval(() => this.#track(this.#submit(this.#client, this.#times)), submitMs),
      setInterval(() => this.#track(this.#connect()), connectMs),
    ];
  }

  static async start(servers: string): Promise<GoodClient> {
    const client = new GoodClient(servers);
    await client.#worker.start();
    return client;
  }

  /** Begins a new measurement. */
  reset(): void {
    this.#times = new Histogram();
    this.#failures = [];
  }

  /** Waits for everything that has begun, and resolves with the results since `reset`. */
  async measured(): Promise<{ runs: number; p99Ms: number; failures: readonly string[] }> {
    const [times, failures] = [this.#times, this.#failures];
    this.reset();
    await Promise.all(this.#unfinished);
    return { runs: times.total, p99Ms: times.percentile(99) / 1_000, failures };
  }

  async stop(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    await Promise.all(this.#unfinished);
    await this.#worker.stop();
    await this.#client.close();
  }

  #track(work: Promise<void>): void {
    const failures = this.#failures;
    const tracked = work
      .catch((error: unknown) => {
        failures.push(String(error));
      })
      .finally(() => this.#unfinished.delete(tracked));
    this.#unfinished.add(tracked);
  }

  async #submit(client: TaskdClient, times: Histogram | undefined): Promise<void> {
    const fromMs = performance.now();
    const { id } = await client.runs.submit(app, { processor: 'work' });
    await client.runs.result(id);
    times?.record((performance.now() - fromMs) * 1_000);
  }

  async #connect(): Promise<void> {
    const client = new TaskdClient({ servers: this.#servers, runtime: nodeRuntime(silentLogger) });
    try {
      await this.#submit(client, undefined);
    } finally {
      await client.close();
    }
  }
}
