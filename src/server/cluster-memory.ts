/**
 * Every scheduler holds all shards, so the cluster refuses new runs while the memory of any scheduler is low. A
 * scheduler says so in its registration, which brokers and other schedulers watch anyway.
 */

import { cacheBytesOf } from '../base/memory-budget.js';
import type { Instance } from '../discovery/instance.js';
import { MemoryLevel, type StateAdmission, type TypedRecord } from '../model/state-growth.js';
import { memoryRefusal } from '../roles/scheduler/memory/memory-texts.js';
import { MemoryWatch } from '../roles/scheduler/memory/memory-watch.js';
import { assertRoom, type Pressure } from '../roles/scheduler/memory/refusals.js';
import type { Clock } from '../runtime/clock.js';
import type { MemoryGauge } from '../runtime/memory.js';
import type { Runtime } from '../runtime/runtime.js';

/** The metadata key. It has the figures while memory is low, and `no` afterwards. Before that, it is absent. */
const lowKey = 'memoryLow';
/** The key of the `MemoryLevel`. Releases up to 0.3.0 don't set it. */
const levelKey = 'memoryLevel';
/** A scheduler that went away with low memory has this long to load its shards and say so again. */
const restartMs = 15_000;

export function memoryMetadata(level: MemoryLevel, fill: string): Record<string, string> {
  return { [lowKey]: level === MemoryLevel.ENOUGH ? 'no' : fill, [levelKey]: String(level) };
}

export class ClusterMemory implements StateAdmission {
  /** The watch of this server's scheduler. */
  readonly own: MemoryWatch | undefined;
  readonly cacheBytes: number | undefined;
  readonly #clock: Clock;
  readonly #nodeId: string;
  /** The other schedulers whose memory is low, by node id. */
  readonly #low = new Map<string, Pressure & { untilMs: number }>();

  constructor(runtime: Runtime, nodeId: string, gauge: MemoryGauge | undefined, isScheduler: boolean) {
    this.#clock = runtime.clock;
    this.#nodeId = nodeId;
    this.cacheBytes = gauge && cacheBytesOf(gauge.limits());
    if (gauge === undefined || !isScheduler) return;
    this.own = new MemoryWatch(runtime, gauge, nodeId);
    this.own.peerPressure = () => this.#peerPressure();
  }

  /** Call this with each new list of schedulers. */
  listed(schedulers: readonly Pick<Instance, 'instanceId' | 'metadata'>[]): void {
    // Without a scheduler, the backlog can't have become smaller.
    if (schedulers.length === 0) return;
    for (const low of this.#low.values()) low.untilMs = Math.min(low.untilMs, this.#clock.monotonicMs() + restartMs);
    for (const { instanceId, metadata } of schedulers) {
      const fill = metadata[lowKey];
      if (fill === undefined || instanceId === this.#nodeId) continue;
      const level = Number(metadata[levelKey] ?? MemoryLevel.LOW) as MemoryLevel;
      const refusal: Pressure['refusal'] = () => memoryRefusal(instanceId, fill);
      if (fill === 'no') this.#low.delete(instanceId);
      else this.#low.set(instanceId, { level, refusal, untilMs: Number.POSITIVE_INFINITY });
    }
  }

  admit(shard: number, records: readonly TypedRecord[]): void {
    if (this.own === undefined) assertRoom(this.#peerPressure(), records);
    else this.own.admit(shard, records);
  }

  /** That of the fullest other scheduler. */
  #peerPressure(): Pressure | undefined {
    if (this.#low.size === 0) return undefined;
    let fullest: Pressure | undefined;
    for (const [nodeId, low] of this.#low) {
      if (this.#clock.monotonicMs() >= low.untilMs) this.#low.delete(nodeId);
      else if (fullest === undefined || low.level > fullest.level) fullest = low;
    }
    return fullest;
  }
}
