/**
 * Every scheduler holds all shards, so the cluster refuses new runs while the memory of any scheduler is low. A
 * scheduler says so in its registration, which brokers and other schedulers watch anyway.
 */
import type { TaskdError } from '../base/errors.js';
import { cacheBytesOf } from '../base/memory-budget.js';
import type { Instance } from '../discovery/instance.js';
import type { RunAdmission } from '../model/new-work.js';
import { memoryRefusal } from '../roles/scheduler/memory/memory-texts.js';
import { MemoryWatch } from '../roles/scheduler/memory/memory-watch.js';
import type { Clock } from '../runtime/clock.js';
import type { MemoryGauge } from '../runtime/memory.js';
import type { Runtime } from '../runtime/runtime.js';

/** The metadata key. It has the figures while memory is low, and `no` afterwards. Before that, it is absent. */
const lowKey = 'memoryLow';
/** A scheduler that went away with low memory has this long to load its shards and say so again. */
const restartMs = 15_000;

export const memoryMetadata = (fill: string | undefined): Record<string, string> => ({ [lowKey]: fill ?? 'no' });

export class ClusterMemory implements RunAdmission {
  /** The watch of this server's scheduler. */
  readonly own: MemoryWatch | undefined;
  readonly cacheBytes: number | undefined;
  readonly #clock: Clock;
  readonly #nodeId: string;
  /** The other schedulers whose memory is low, by node id. */
  readonly #low = new Map<string, { readonly refusal: TaskdError; untilMs: number }>();

  constructor(runtime: Runtime, nodeId: string, gauge: MemoryGauge | undefined, isScheduler: boolean) {
    this.#clock = runtime.clock;
    this.#nodeId = nodeId;
    this.cacheBytes = gauge && cacheBytesOf(gauge.limits());
    if (gauge === undefined || !isScheduler) return;
    this.own = new MemoryWatch(runtime, gauge, nodeId);
    this.own.peerRefusal = () => this.#peerRefusal();
  }

  /** Call this with each new list of schedulers. */
  listed(schedulers: readonly Pick<Instance, 'instanceId' | 'metadata'>[]): void {
    // Without a scheduler, the backlog can't have become smaller.
    if (schedulers.length === 0) return;
    for (const low of this.#low.values()) low.untilMs = Math.min(low.untilMs, this.#clock.monotonicMs() + restartMs);
    for (const { instanceId, metadata } of schedulers) {
      const fill = metadata[lowKey];
      if (fill === undefined || instanceId === this.#nodeId) continue;
      if (fill === 'no') this.#low.delete(instanceId);
      else this.#low.set(instanceId, { refusal: memoryRefusal(instanceId, fill), untilMs: Number.POSITIVE_INFINITY });
    }
  }

  admit(newRuns: () => number): void {
    const refusal = this.#peerRefusal();
    if (refusal !== undefined && newRuns() > 0) throw refusal;
    this.own?.admit(newRuns);
  }

  #peerRefusal(): TaskdError | undefined {
    if (this.#low.size === 0) return undefined;
    for (const [nodeId, { refusal, untilMs }] of this.#low) {
      if (this.#clock.monotonicMs() < untilMs) return refusal;
      this.#low.delete(nodeId);
    }
    return undefined;
  }
}
