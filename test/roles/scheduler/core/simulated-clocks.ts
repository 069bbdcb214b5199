import { SeededRandom } from '../../../../src/runtime/seeded-random.js';
import type { EventQueue } from './event-queue.js';
import { epochMs } from './simulated-scheduler.js';

const hourMs = 3_600_000;
const stepsMs = [-hourMs, -5_000, 5_000, hourMs, 8 * 24 * hourMs, 730 * 24 * hourMs];
const wrongMsMax = 28_000;

/**
 * The wall clocks of the broker, which stamps the records, and of the schedulers. In a third of the seeds, they jump
 * forward or back, and are set right after up to 28 s.
 */
export class SimClocks {
  readonly #events: EventQueue;
  readonly #random: SeededRandom;
  readonly #aheadMs: Map<string, number> = new Map();
  /** Number of times that a clock jumped. */
  steps = 0;

  constructor(seed: number, events: EventQueue) {
    this.#events = events;
    // A generator of its own: the other faults of a seed don't depend on the clocks.
    this.#random = new SeededRandom(seed + 1_000_000);
  }

  wallMs(host: string): number {
    return epochMs + this.#events.nowMs + (this.#aheadMs.get(host) ?? 0);
  }

  start(hosts: readonly string[], untilMs: number): void {
    if (this.#random.below(3) === 0) this.#events.at(this.#random.below(10_000), () => this.#step(hosts, untilMs));
  }

  #step(hosts: readonly string[], untilMs: number): void {
    const random = this.#random;
    if (this.#events.nowMs + wrongMsMax > untilMs) return;
    const host = hosts[random.below(hosts.length)]!;
    const wrongMs = random.below(wrongMsMax);
    this.steps++;
    this.#aheadMs.set(host, stepsMs[random.below(stepsMs.length)]!);
    this.#events.at(wrongMs, () => {
      this.#aheadMs.delete(host);
      this.#events.at(random.below(10_000), () => this.#step(hosts, untilMs));
    });
  }
}
