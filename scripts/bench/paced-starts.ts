/** Measures the time from submit to start at 200 runs per second. The load processes of all systems share this code. */
import { setTimeout as wait } from 'node:timers/promises';
import { percentile, steadyLoad } from './steady-load.js';

const runsPerSecond = 200;

export class PacedStarts {
  readonly #submit: (atMs: number) => void;
  #times: number[] = [];

  /** `submit` submits a run. When that run starts, it must call `started` with `atMs`. */
  constructor(submit: (atMs: number) => void) {
    this.#submit = submit;
  }

  started(atMs: number): void {
    this.#times.push(performance.now() - atMs);
  }

  async figures(seconds: number): Promise<{ startP50ms: number; startP99ms: number }> {
    const times = await this.#measure(seconds);
    return { startP50ms: percentile(times, 50), startP99ms: percentile(times, 99) };
  }

  /**
   * Prints an empty JSON array. Then measures for one second at each SIGUSR2, and prints the times as a JSON array.
   * Never resolves.
   */
  measureOnSignal(): Promise<never> {
    process.on('SIGUSR2', async () => process.stdout.write(`${JSON.stringify(await this.#measure(1))}\n`));
    process.stdout.write('[]\n');
    return new Promise(() => {});
  }

  async #measure(seconds: number): Promise<number[]> {
    this.#times = [];
    await steadyLoad(runsPerSecond, seconds, async () => this.#submit(performance.now()));
    while (this.#times.length < seconds * runsPerSecond) await wait(20);
    return this.#times;
  }
}
